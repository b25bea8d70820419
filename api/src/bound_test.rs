//! Tests the upper bound on a request's tokens for each endpoint and body shape.

use super::*;

/// An image of unknown size, for an unknown model.
const IMAGE_TOKENS: u64 = ImageRule::UNKNOWN.max;

fn bounded(endpoint: Endpoint, body: &str) -> Bound {
    bound(endpoint, body.as_bytes(), ImageRule::UNKNOWN)
}

#[test]
fn bound_counts_text_bytes_and_ignores_json_syntax() {
    use Endpoint::{
        ChatCompletions as Chat, CohereChat as Cohere, Completions, CountTokens, Embeddings,
        GenerateContent as Gemini, Messages, Responses,
    };
    let tokens = REQUEST_TOKENS + MESSAGE_TOKENS;
    #[rustfmt::skip]
    let rows = [
        (Chat, r#"{"model":"a-long-name","messages":[{"role":"user","content":"12345"}],"temperature":0.5}"#, tokens + 5, 1, "one text"),
        (Chat, r#"{"messages":[{"role":"system","content":"123"},{"role":"user","content":[{"type":"text","text":"45"}]}]}"#, tokens + MESSAGE_TOKENS + 3 + 2 + 2, 1, "two, one in parts"),
        (Chat, r#"{"messages":[{"role":"user","name":"bob","content":"1"}]}"#, tokens + 1 + 5, 1, "other fields count as they are"),
        (Chat, r#"{"messages":[{"role":"user","content":"\u00e4"}]}"#, tokens + 2, 1, "escapes count as what they stand for"),
        (Chat, r#"{"messages":[{"role":"assistant","content":null,"tool_calls":[1]}]}"#, tokens + 3, 1, "no text"),
        (Chat, r#"{"messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:…"}}]}]}"#, tokens + 2 + IMAGE_TOKENS, 1, "an image, whatever its bytes"),
        (Chat, r#"{"messages":[{"role":"assistant","images":[{"type":"image_url","image_url":{"url":"data:…"}}]}]}"#, tokens + 2 + IMAGE_TOKENS, 1, "a generated image"),
        (Responses, r#"{"input":[{"type":"image_generation_call","result":"AAAA"}]}"#, tokens + IMAGE_TOKENS, 1, "a generated image"),
        (Chat, r#"{"messages":[],"tools":[{"name":"f"}]}"#, REQUEST_TOKENS + TOOLS_TOKENS + 14, 1, "tools and their prompt overhead"),
        (Chat, r#"{"messages":[],"response_format":{"a":1},"stop":"end"}"#, REQUEST_TOKENS + 7 + 5, 1, "every field that is not a scalar setting"),
        (Chat, r#"{"messages":[],"n":3}"#, REQUEST_TOKENS, 3, "several choices"),
        (Chat, r#"{"messages":[],"n":0}"#, REQUEST_TOKENS, 1, "at least one choice"),
        (Chat, r#"{"messages":[{"role":"user","content":"1"},7,-7,0.5,true,null]}"#, tokens + 1 + 5 * MESSAGE_TOKENS + 1 + 2 + 3 + 4, 1, "non-messages count as raw JSON"),
        (Chat, r#"{"messages":{"role":"user","content":"1"}}"#, tokens + 1, 1, "one alone"),
        (Chat, r#"{"messages":[{"role":"user","content":"\ud800"}]}"#, tokens + 8, 1, "a lone surrogate counts as raw bytes"),
        (Chat, r#"{"messages":"text"}"#, tokens + 4, 1, "invalid: left for the upstream to reject"),
        (Completions, r#"{"prompt":"123","n":2,"best_of":4}"#, tokens + 3, 4, "counts generated choices, not returned ones"),
        (Completions, r#"{"prompt":["1","22"],"n":2}"#, tokens + MESSAGE_TOKENS + 3, 4, "for each prompt"),
        (Completions, r#"{"prompt":[1,22]}"#, tokens + MESSAGE_TOKENS + 3, 1, "one prompt, in tokens"),
        (Completions, r#"{"prompt":[[1,22],[3]]}"#, tokens + MESSAGE_TOKENS + 6 + 3, 2, "two of them"),
        (CountTokens, r#"{"messages":[]}"#, 0, 1, "nothing is spent"),
        (Embeddings, r#"{"input":["1","22"]}"#, tokens + MESSAGE_TOKENS + 3, 1, "texts to embed"),
        (Responses, r#"{"instructions":"1","input":[{"role":"user","content":[{"type":"input_text","text":"22"}]}]}"#, tokens + MESSAGE_TOKENS + 1 + 2 + 2, 1, "instructions, and a message"),
        (Messages, r#"{"system":"1","messages":[{"role":"user","content":"22"}]}"#, tokens + MESSAGE_TOKENS + 3, 1, "as Anthropic has it"),
        (Cohere, r#"{"messages":[{"role":"user","content":"1"}],"documents":["22",{"id":"d","data":{"a":"b"}}]}"#, tokens + 2 * MESSAGE_TOKENS + 1 + 2 + 3 + 9, 1, "documents count too"),
        (Gemini, r#"{"system_instruction":{"parts":[{"text":"1"}]},"contents":[{"role":"user","parts":[{"text":"22"},{"text":"3"}]}]}"#, tokens + MESSAGE_TOKENS + 2 + 1 + 4 + 3, 1, "as Google has it"),
        (Gemini, r#"{"contents":{"parts":{"text":"22"}}}"#, tokens + 2 + 2, 1, "one alone"),
        (Gemini, r#"{"contents":[{"parts":[{"inline_data":{"mimeType":"image/png","data":"…"}}]}]}"#, tokens + 2 + IMAGE_TOKENS, 1, "an image, whatever its bytes"),
        (Gemini, r#"{"contents":[{"parts":[{"functionCall":{"name":"f"}}]}]}"#, tokens + 2 + 12, 1, "other parts count as raw JSON"),
        (Gemini, r#"{"generation_config":{"candidate_count":3}}"#, REQUEST_TOKENS + 21, 3, "several choices"),
        (Messages, "no JSON", REQUEST_TOKENS + 7, 1, "all of its bytes"),
    ];
    for (endpoint, body, input, choices, why) in rows {
        let mut found = bounded(endpoint, body);
        found.input += std::mem::take(&mut found.attachments).tokens;
        assert_eq!(found, Bound { choices, ..Bound::from_input(input) }, "{why}: {body}");
    }
}

#[test]
fn padding_and_escapes_do_not_hide_costly_fields() {
    let junk = r#""a":0,"#.repeat(20_000);
    let image = r#"{"type":"im\u0061ge_url","image_url":{"url":"https://a/b"}}"#;
    let picture = r#"{"inline\u0044ata":{"mimeType":"im\u0061ge/png","data":""}}"#;
    let bodies = [
        (Endpoint::ChatCompletions, format!(r#"{{{junk}"n":100,"messages":[]}}"#)),
        (
            Endpoint::ChatCompletions,
            format!(r#"{{"messages":[{{{junk}"role":"user","content":[{image}]}}]}}"#),
        ),
        (
            Endpoint::ChatCompletions, // A key with a lone surrogate is valid JSON.
            format!(r#"{{"messages":[{{"\ud800":0,{junk}"content":[{image}]}}]}}"#),
        ),
        (Endpoint::GenerateContent, format!(r#"{{"contents":[{{{junk}"parts":[{picture}]}}]}}"#)),
        (Endpoint::GenerateContent, format!(r#"{{"generationConfig":{{{junk}"candidateCount":100}}}}"#)),
    ];
    for (endpoint, body) in bodies {
        let Bound { input, attachments, choices, .. } = bounded(endpoint, &body);
        let input = input + attachments.tokens;
        assert!(choices == 100 || input >= 20_000 + IMAGE_TOKENS, "{body:.60}: {input}, {choices}");
    }
}

#[test]
fn detects_references_to_external_content() {
    use Endpoint::{ChatCompletions as Chat, GenerateContent as Gemini, Messages, Responses};
    #[rustfmt::skip]
    let rows = [
        (Responses, r#"{"input":"go on","conversation":"c1"}"#, true, "a conversation"),
        (Responses, r#"{"input":"go on","previous_response_id":null,"conversation":null}"#, false, "none"),
        (Responses, r#"{"prompt":{"id":"p"}}"#, true, "a template"),
        (Responses, r#"{"input":[{"role":"user","content":[{"type":"input_file","file_id":"f"}]}]}"#, true, "a file"),
        (Responses, r#"{"input":[{"role":"user","content":[{"type":"input_image","file_id":"f"}]}]}"#, false, "an image is of a known size"),
        (Chat, r#"{"messages":[{"role":"user","content":[{"type":"file","file":{"file_id":"f"}}]}]}"#, true, "a file in a chat"),
        (Chat, r#"{"messages":[{"role":"user","content":[{"type":"file","file":{"file_data":"data:text/plain;base64,QUJD"}}]}]}"#, false, "inline text"),
        (Chat, r#"{"messages":[{"role":"user","content":[{"type":"video_url","video_url":{"url":"https://a/b"}}]}]}"#, true, "an unknown content type"),
        (Chat, r#"{"messages":[{"role":"assistant","audio":{"id":"audio_1"}}]}"#, true, "an earlier spoken response"),
        (Responses, r#"{"input":[{"role":"user","content":[{"type":"input_file","file_url":"https://a/b.pdf"}]}]}"#, true, "a file to download"),
        (Responses, r#"{"input":[{"type":"item_reference","id":"msg_1"}]}"#, true, "a stored item"),
        (Responses, r#"{"input":[{"id":"msg_1"}]}"#, true, "its type is optional"),
        (Responses, r#"{"input":[{"id":"msg_1","role":"assistant","content":"x"}]}"#, false, "an ID with its content"),
        (Responses, r#"{"input":[{"type":"reasoning","id":"rs_1","summary":[]}]}"#, true, "stored reasoning"),
        (Responses, r#"{"input":[{"type":"reasoning","id":"rs_1","summary":[],"encrypted_content":"AAAA"}]}"#, false, "inline reasoning"),
        (Responses, r#"{"input":[{"type":"function_call_output","output":[{"type":"input_file","file_id":"f"}]}]}"#, true, "a file in tool output"),
        (Messages, r#"{"messages":[{"role":"user","content":[{"type":"document","source":{"type":"file","file_id":"f"}}]}]}"#, true, "an uploaded file"),
        (Messages, r#"{"messages":[{"role":"user","content":[{"type":"document","source":{"type":"text","data":"x"}}]}]}"#, false, "a text document"),
        (Messages, r#"{"messages":[{"role":"user","content":[{"type":"tool_result","content":[{"type":"hologram"}]}]}]}"#, true, "an unknown type in tool output"),
        (Messages, r#"{"messages":[{"role":"assistant","content":[{"type":"tool_use","id":"t","input":{"type":"file","file_id":"f"}}]}]}"#, false, "tool arguments are only text"),
        (Gemini, r#"{"contents":[{"parts":[{"hologram":{"uri":"gs://a"}}]}]}"#, true, "an unknown part"),
        (Gemini, r#"{"contents":[{"parts":[{"text":"x","fileData":null}]}]}"#, false, "a null member"),
        (Gemini, r#"{"continuationToken":"AAAA","contents":[]}"#, true, "an unfinished response"),
        (Messages, r#"{"messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://a/b"}}]}]}"#, true, "a page"),
        (Messages, r#"{"messages":[{"role":"user","content":[{"type":"image","source":{"type":"url","url":"https://a/b"}}]}]}"#, false, "an image"),
        (Gemini, r#"{"cachedContent":"c","contents":[]}"#, true, "cached content"),
        (Gemini, r#"{"contents":[{"parts":[{"fileData":{"fileUri":"gs://a","mimeType":"application/pdf"}}]}]}"#, true, "a file of Google's"),
        (Gemini, r#"{"contents":[{"parts":[{"fileData":{"fileUri":"gs://a","mimeType":"image/png"}}]}]}"#, false, "an image of Google's"),
    ];
    for (endpoint, body, refers, why) in rows {
        assert_eq!(bounded(endpoint, body).has_references, refers, "{why}: {body}");
    }
}

#[test]
fn token_count_is_accurate_and_below_the_bound() {
    let text = "The quick brown fox jumps over the lazy dog. ".repeat(200); // 10 tokens each, and 45 bytes.
    let escaped = text.replace("quick", r"qu\u0069ck");
    for text in [text, escaped] {
        let body = format!(r#"{{"messages":[{{"role":"user","content":"{text}"}}]}}"#);
        let counted = count(Endpoint::ChatCompletions, body.as_bytes(), "gpt-4o", ImageRule::UNKNOWN).input;
        assert!((2_000..2_030).contains(&counted), "{counted}");
        assert!(counted < bounded(Endpoint::ChatCompletions, &body).input);
    }
}

#[test]
fn detects_output_that_the_stream_may_not_show() {
    #[rustfmt::skip]
    let rows = [
        (r#"{"messages":[],"temperature":1,"seed":7}"#,              false, 0,  "known settings"),
        (r#"{"messages":[],"audio":{"voice":"alloy"}}"#,             true,  0,  "speech"),
        (r#"{"messages":[],"deep_thought":true}"#,                   true,  0,  "an unknown field may enable anything"),
        (r#"{"messages":[],"deep_thought":null}"#,                   false, 0,  "unless it is null"),
        (r#"{"messages":[],"prediction":{"content":"12345"}}"#,      false, 19, "a rejected prediction is billed as output"),
    ];
    for (body, is_hidden, uncapped, why) in rows {
        let found = bounded(Endpoint::ChatCompletions, body);
        assert_eq!((found.has_hidden_output, found.uncapped_output), (is_hidden, uncapped), "{why}");
    }
    let unknown = bounded(Endpoint::ChatCompletions, r#"{"unknown":["text"]}"#);
    assert_eq!(unknown.input, REQUEST_TOKENS + 8, "an unknown field may be part of the prompt");
}

#[test]
fn reads_the_response_that_a_request_continues() {
    use Endpoint::{Messages, Responses};
    #[rustfmt::skip]
    let rows = [
        // endpoint body                                                                previous        continues thread why
        (Responses, r#"{"input":"go on","previous_response_id":"resp_1"}"#,             Some("resp_1"), true,  false, "OpenAI's"),
        (Responses, r#"{"input":"go on","previous_response_id":null}"#,                 None,           false, false, "null"),
        (Responses, r#"{"input":{"previous_response_id":"resp_1"}}"#,                   None,           false, false, "not at the top level"),
        (Messages,  r#"{"thread":{"type":"continue","previous_message_id":"msg_1"}}"#,  Some("msg_1"),  true,  true,  "Anthropic's"),
        (Messages,  r#"{"thread":{"type":"create"}}"#,                                  None,           false, true,  "a new thread has no history"),
        (Messages,  r#"{"thread":{"type":"fork","from":"msg_1"}}"#,                     None,           true,  true,  "an unknown kind may have any history"),
        (Messages,  r#"{"thread":null}"#,                                               None,           false, false, "no thread"),
    ];
    for (endpoint, body, previous, continues, is_thread, why) in rows {
        let found = bounded(endpoint, body);
        let named = previous_response(body.as_bytes());
        assert_eq!(
            (named.as_deref(), found.is_continuation, found.is_thread),
            (previous, continues, is_thread),
            "{why}"
        );
    }
}

#[test]
fn counting_requests_keep_only_the_input() {
    use Endpoint::{ChatCompletions as Chat, CountTokens, InputTokens, Messages, Responses};
    #[rustfmt::skip]
    let rows = [
        (Messages,  r#"{"model":"m","max_tokens":9,"system":"s","messages":[],"tools":[],"stream":true,"metadata":{}}"#,
            Some((CountTokens, r#"{"model":"m","system":"s","messages":[],"tools":[]}"#)), "count_tokens rejects generation settings"),
        (Responses, r#"{"store":false,"model":"m","input":"x","previous_response_id":"r","max_output_tokens":9,"service_tier":"flex"}"#,
            Some((InputTokens, r#"{"model":"m","input":"x","previous_response_id":"r"}"#)), "the history is input too"),
        (Responses, r#"{"model":"m","input":"x","attachments":["f"]}"#,
            Some((InputTokens, r#"{"model":"m","input":"x","attachments":["f"]}"#)),        "an unknown field may be input"),
        (Chat,      r#"{"model":"m","messages":[]}"#, None,                                 "OpenAI cannot count chat requests"),
    ];
    let parse = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).unwrap();
    for (endpoint, body, expected, why) in rows {
        let found = counting_request(endpoint, &Bytes::from(body)).map(|(to, body)| (to, parse(&body)));
        assert_eq!(found, expected.map(|(to, body)| (to, parse(body.as_bytes()))), "{why}");
    }
}
