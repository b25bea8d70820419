//! Builds minimal requests and responses for each API, with a payload of any size. The JSON is written out here, so
//! that tests do not depend on the gateway's own encoders. A payload must not need JSON escaping.

use serde_json::Value;

use crate::{TestRequest, TestResponse};

/// The usage that every response reports.
pub const INPUT_TOKENS: u64 = 11;
pub const OUTPUT_TOKENS: u64 = 7;
/// The output cap of every request.
pub const MAX_TOKENS: usize = 4096;

const CHAT_USAGE: &str = r#""usage":{"prompt_tokens":11,"completion_tokens":7,"total_tokens":18}"#;
const USAGE: &str = r#""usage":{"input_tokens":11,"output_tokens":7,"total_tokens":18}"#;
const COHERE_USAGE: &str = r#""usage":{"billed_units":{"input_tokens":11,"output_tokens":7},"tokens":{"input_tokens":11,"output_tokens":7}}"#;

/// An API. The payload is text, or for embeddings the numbers of a vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Chat,
    Completions,
    Responses,
    Messages,
    Gemini,
    Cohere,
    Images,
    Transcriptions,
    Embeddings,
    /// Used only by backends.
    CohereEmbeddings,
}

impl Format {
    /// The formats that the gateway translates between.
    pub const CONVERSATIONS: [Self; 5] =
        [Self::Chat, Self::Responses, Self::Messages, Self::Gemini, Self::Cohere];

    /// The API that a backend serves at a path.
    pub fn at(path: &str) -> Self {
        #[rustfmt::skip]
        let endings = [
            ("chat/completions", Self::Chat), ("completions", Self::Completions), ("responses", Self::Responses),
            // `Content` ends both `generateContent` and `streamGenerateContent`.
            ("messages", Self::Messages), ("Content", Self::Gemini), ("chat", Self::Cohere), ("generations", Self::Images),
            ("transcriptions", Self::Transcriptions), ("embeddings", Self::Embeddings), ("embed", Self::CohereEmbeddings),
        ];
        endings.into_iter().find(|(ending, _)| path.ends_with(ending)).expect(path).1
    }

    /// The schema of a backend that serves this API.
    pub fn schema(self) -> &'static str {
        match self {
            Self::Messages => "Anthropic",
            Self::Gemini => "GCPVertexAI",
            Self::Cohere | Self::CohereEmbeddings => "Cohere",
            Self::Chat
            | Self::Completions
            | Self::Responses
            | Self::Images
            | Self::Transcriptions
            | Self::Embeddings => "OpenAI",
        }
    }

    pub fn request(self, model: &str, prompt: &str, stream: bool) -> TestRequest {
        let messages =
            || format!(r#""max_tokens":{MAX_TOKENS},"messages":[{{"role":"user","content":"{prompt}"}}]"#);
        let usage = if stream { r#","stream_options":{"include_usage":true}"# } else { "" };
        let (path, fields) = match self {
            Self::Chat => ("/v1/chat/completions", messages() + usage),
            Self::Completions => {
                ("/v1/completions", format!(r#""max_tokens":{MAX_TOKENS},"prompt":"{prompt}"{usage}"#))
            }
            Self::Responses => {
                ("/v1/responses", format!(r#""max_output_tokens":{MAX_TOKENS},"input":"{prompt}""#))
            }
            Self::Messages => ("/v1/messages", messages()),
            Self::Cohere => ("/cohere/v2/chat", messages()),
            Self::Images => ("/v1/images/generations", format!(r#""prompt":"{prompt}""#)),
            Self::Embeddings | Self::CohereEmbeddings => {
                ("/v1/embeddings", format!(r#""input":["{prompt}"]"#))
            }
            Self::Transcriptions => {
                let fields = [("model", model), ("stream", &stream.to_string())];
                return crate::request::form(
                    "/v1/audio/transcriptions",
                    &fields,
                    ("file", prompt.as_bytes()),
                );
            }
            Self::Gemini => {
                let verb = if stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
                let config = format!(r#""generationConfig":{{"maxOutputTokens":{MAX_TOKENS}}}"#);
                let body =
                    format!(r#"{{{config},"contents":[{{"role":"user","parts":[{{"text":"{prompt}"}}]}}]}}"#);
                return TestRequest::post(&format!("/v1beta/models/{model}:{verb}"), body);
            }
        };
        let stream = if stream { r#""stream":true,"# } else { "" };
        TestRequest::post(path, format!(r#"{{"model":"{model}",{stream}{fields}}}"#))
    }

    /// A response that is not streamed. In the templates, `$` stands for the payload and `USAGE` for the usage field.
    #[rustfmt::skip]
    pub fn response(self, payload: &str) -> String {
        self.fill(payload, match self {
            Self::Chat => r#"{"id":"c","object":"chat.completion","model":"m","choices":[{"index":0,"message":{"role":"assistant","content":"$"},"finish_reason":"stop"}],USAGE}"#,
            Self::Completions => r#"{"id":"c","model":"m","choices":[{"index":0,"text":"$","finish_reason":"stop"}],USAGE}"#,
            Self::Responses => r#"{"id":"resp_1","object":"response","model":"m","status":"completed","output":[{"type":"message","id":"i","role":"assistant","content":[{"type":"output_text","text":"$"}]}],USAGE}"#,
            Self::Messages => r#"{"id":"c","type":"message","role":"assistant","model":"m","content":[{"type":"text","text":"$"}],"stop_reason":"end_turn",USAGE}"#,
            Self::Gemini => r#"{"candidates":[{"content":{"role":"model","parts":[{"text":"$"}]},"finishReason":"STOP"}],"usageMetadata":{"promptTokenCount":11,"candidatesTokenCount":7,"totalTokenCount":18}}"#,
            Self::Cohere => r#"{"id":"c","finish_reason":"COMPLETE","message":{"role":"assistant","content":[{"type":"text","text":"$"}]},USAGE}"#,
            Self::Images => r#"{"created":1,"data":[{"b64_json":"$"}],USAGE}"#,
            Self::Transcriptions => r#"{"text":"$",USAGE}"#,
            Self::Embeddings => r#"{"object":"list","data":[{"index":0,"embedding":[$]}],"model":"m","usage":{"prompt_tokens":11,"total_tokens":11}}"#,
            Self::CohereEmbeddings => r#"{"id":"c","embeddings":{"float":[[$]]},"meta":{"billed_units":{"input_tokens":11}}}"#,
        })
    }

    /// A stream: its opening events, one event per chunk, and its closing events.
    #[rustfmt::skip]
    pub fn stream(self, chunks: &[&str]) -> Vec<String> {
        let completed = format!(r#"{{"type":"response.completed","response":{}}}"#, Self::Responses.response("$"));
        let (opening, delta, closing): (&[&str], &str, &[&str]) = match self {
            Self::Chat => (
                &[r#"{"id":"c","model":"m","choices":[{"index":0,"delta":{"role":"assistant","content":""}}]}"#],
                r#"{"id":"c","model":"m","choices":[{"index":0,"delta":{"content":"$"}}]}"#,
                &[r#"{"id":"c","model":"m","choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}"#, r#"{"id":"c","model":"m","choices":[],USAGE}"#, "[DONE]"],
            ),
            Self::Completions => (&[], r#"{"id":"c","model":"m","choices":[{"index":0,"text":"$"}]}"#, &[&self.response(""), "[DONE]"]),
            Self::Responses => (
                &[r#"{"type":"response.created","response":{"id":"resp_1","model":"m","status":"in_progress","output":[]}}"#,
                  r#"{"type":"response.output_item.added","output_index":0,"item":{"type":"message","id":"i","role":"assistant","content":[]}}"#],
                r#"{"type":"response.output_text.delta","item_id":"i","output_index":0,"content_index":0,"delta":"$"}"#,
                &[&completed],
            ),
            Self::Messages => (
                &[r#"{"type":"message_start","message":{"id":"c","type":"message","role":"assistant","model":"m","content":[],"usage":{"input_tokens":11,"output_tokens":1}}}"#,
                  r#"{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}"#],
                r#"{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"$"}}"#,
                &[r#"{"type":"content_block_stop","index":0}"#, r#"{"type":"message_delta","delta":{"stop_reason":"end_turn"},USAGE}"#, r#"{"type":"message_stop"}"#],
            ),
            Self::Gemini => (&[], r#"{"candidates":[{"content":{"role":"model","parts":[{"text":"$"}]}}]}"#, &[&self.response("")]),
            Self::Cohere => (
                &[r#"{"type":"message-start","id":"c","delta":{"message":{"role":"assistant"}}}"#,
                  r#"{"type":"content-start","index":0,"delta":{"message":{"content":{"type":"text","text":""}}}}"#],
                r#"{"type":"content-delta","index":0,"delta":{"message":{"content":{"text":"$"}}}}"#,
                &[r#"{"type":"content-end","index":0}"#, r#"{"type":"message-end","delta":{"finish_reason":"COMPLETE",USAGE}}"#],
            ),
            Self::Images => (&[], r#"{"type":"image_generation.partial_image","b64_json":"$"}"#, &[r#"{"type":"image_generation.completed","b64_json":"",USAGE}"#]),
            Self::Transcriptions => (&[], r#"{"type":"transcript.text.delta","delta":"$"}"#, &[r#"{"type":"transcript.text.done","text":"$",USAGE}"#]),
            Self::Embeddings | Self::CohereEmbeddings => panic!("embeddings are not streamed"),
        };
        // Opening and closing events get the whole payload, because some APIs repeat it at the end.
        let all = chunks.concat();
        let joined = |templates: &[&str]| templates.iter().map(|template| event(&self.fill(&all, template))).collect::<String>();
        let deltas = chunks.iter().map(|chunk| event(&self.fill(chunk, delta)));
        [joined(opening)].into_iter().chain(deltas).chain([joined(closing)]).collect()
    }

    /// Extracts the payload from a response. A stream must end with its normal final event.
    #[rustfmt::skip]
    pub fn payload(self, response: &TestResponse) -> String {
        // JSON pointers to the text of a complete response and of one event, and a word that marks the stream's end.
        let (complete, delta, end) = match self {
            Self::Chat => ("/choices/0/message/content", "/choices/0/delta/content", "[DONE]"),
            Self::Completions => ("/choices/0/text", "/choices/0/text", "[DONE]"),
            Self::Responses => ("/output/0/content/0/text", "/delta", "response.completed"),
            Self::Messages => ("/content/0/text", "/delta/text", "message_stop"),
            Self::Gemini => ("/candidates/0/content/parts/0/text", "/candidates/0/content/parts/0/text", "STOP"),
            Self::Cohere => ("/message/content/0/text", "/delta/message/content/text", "COMPLETE"),
            Self::Images => ("/data/0/b64_json", "/b64_json", "completed"),
            Self::Transcriptions => ("/text", "/delta", "done"),
            Self::Embeddings | Self::CohereEmbeddings => {
                return response.json()["data"][0]["embedding"].to_string().trim_matches(['[', ']']).to_owned();
            }
        };
        let text = |json: Value, pointer| json.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        if response.header("content-type") != Some("text/event-stream") {
            return text(response.json(), complete);
        }
        let events = response.events();
        assert!(events.iter().rev().take(2).any(|event| event.data.contains(end)), "the stream ends with {:.300}", events.last().unwrap().data);
        events.iter().map(|event| text(event.json(), delta)).collect()
    }

    /// Replaces `$` in a template with the payload, and `USAGE` with this API's usage field.
    fn fill(self, payload: &str, template: &str) -> String {
        let is_chat = matches!(self, Self::Chat | Self::Completions);
        let usage = if is_chat {
            CHAT_USAGE
        } else if self == Self::Cohere {
            COHERE_USAGE
        } else {
            USAGE
        };
        template.replace("USAGE", usage).replace('$', payload)
    }
}

/// Formats a server-sent event. If the first JSON field is `type`, its value is the event name.
pub fn event(data: &str) -> String {
    let name = data.strip_prefix(r#"{"type":""#).and_then(|rest| rest.split('"').next());
    name.map_or_else(|| format!("data: {data}\n\n"), |name| format!("event: {name}\ndata: {data}\n\n"))
}
