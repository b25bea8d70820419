//! The test cases that generate the feature table in `api/FEATURES.md`: a sample request or response for each feature.
//!
//! A *probe* is a sample and a check. The test translates the sample to another dialect, decodes the result, and runs
//! the check to see whether the feature survived. Some checks accept an equivalent form, such as an instruction in the
//! prompt in place of JSON mode. `PROBE` is a marker text to search for, and `UFJPQkU=` is the same text in base64.

use super::{
    Codec, anthropic_messages, bedrock_converse, cohere_chat, gemini, openai_chat, openai_responses,
};
use crate::canonical::{
    Block, ChosenToken, Content, Document, Image, OutputFormat, Part, Reply, Request, Role, Source, Stop,
    StopReason, TokenLogprob, ToolChoice, Usage,
};

/// A client dialect.
pub(super) struct Client {
    pub(super) name: &'static str,
    pub(super) codec: &'static Codec,
    /// The index of this dialect in `Probe::samples`.
    pub(super) index: usize,
    /// A minimal conversation, for samples that have none.
    pub(super) default_conversation: &'static str,
    /// The JSON key of the conversation.
    pub(super) conversation_key: &'static str,
}

/// An upstream dialect and model.
pub(super) struct Upstream {
    pub(super) name: &'static str,
    pub(super) codec: &'static Codec,
    pub(super) model: &'static str,
}

/// One request feature, with the JSON members that use it in each dialect. A sample is empty if the dialect lacks the
/// feature.
pub(super) struct Probe {
    pub(super) feature: &'static str,
    /// For chat, Responses, Messages, Gemini and Cohere clients, in this order.
    pub(super) samples: [&'static str; 5],
    /// Whether the translated request still has the feature. It is `|_| true` if the canonical request cannot show the
    /// feature, so that only a refusal is detected.
    pub(super) is_present: fn(&Request) -> bool,
}

#[rustfmt::skip]
pub(super) static CLIENTS: [Client; 5] = [
    Client { name: "Chat Completions client (`/v1/chat/completions`)", codec: &openai_chat::CODEC, index: 0,
        default_conversation: r#""messages":[{"role":"user","content":"hi"}]"#, conversation_key: r#""messages":"# },
    Client { name: "Responses client (`/v1/responses`)", codec: &openai_responses::CODEC, index: 1,
        default_conversation: r#""input":"hi""#, conversation_key: r#""input":"# },
    Client { name: "Anthropic Messages client (`/v1/messages`)", codec: &anthropic_messages::CODEC, index: 2,
        default_conversation: r#""messages":[{"role":"user","content":"hi"}]"#, conversation_key: r#""messages":"# },
    Client { name: "Gemini client (`:generateContent`)", codec: &gemini::CODEC, index: 3,
        default_conversation: r#""contents":[{"role":"user","parts":[{"text":"hi"}]}]"#, conversation_key: r#""contents":"# },
    Client { name: "Cohere client (`/cohere/v2/chat`)", codec: &cohere_chat::CODEC, index: 4,
        default_conversation: r#""messages":[{"role":"user","content":"hi"}]"#, conversation_key: r#""messages":"# },
];

#[rustfmt::skip]
pub(super) static UPSTREAMS: [Upstream; 6] = [
    Upstream { name: "Chat Completions",      codec: &openai_chat::CODEC,        model: "gpt-5.1" },
    Upstream { name: "OpenAI Responses",      codec: &openai_responses::CODEC,   model: "gpt-5.6" },
    Upstream { name: "Anthropic Messages",    codec: &anthropic_messages::CODEC, model: "claude-sonnet-4-5" },
    Upstream { name: "Gemini",                codec: &gemini::CODEC,             model: "gemini-2.5-flash" },
    Upstream { name: "Bedrock Converse",      codec: &bedrock_converse::CODEC,   model: "anthropic.claude-sonnet-4-5-v1:0" },
    Upstream { name: "Cohere chat",           codec: &cohere_chat::CODEC,        model: "command-a-plus-05-2026" },
];

fn image() -> Image {
    Image { media_type: "image/png".to_owned(), data: "AAECAw==".to_owned() }
}

fn parts(request: &Request) -> impl Iterator<Item = &Part> {
    request.turns.iter().flat_map(|turn| &turn.parts)
}

fn has(request: &Request, predicate: fn(&Content) -> bool) -> bool {
    parts(request).any(|part| predicate(&part.content))
}

/// Whether a text part or a tool result contains `needle`.
fn contains_text(request: &Request, needle: &str) -> bool {
    let has_needle = |part: &Part| matches!(&part.content, Content::Text(text) if text.contains(needle));
    parts(request).any(|part| {
        has_needle(part)
            || matches!(&part.content, Content::ToolResult { parts, .. } if parts.iter().any(has_needle))
    })
}

const fn probe(feature: &'static str, samples: [&'static str; 5], is_present: fn(&Request) -> bool) -> Probe {
    Probe { feature, samples, is_present }
}

#[rustfmt::skip]
pub(super) static REQUESTS: [Probe; 34] = [
    probe("system prompt", [
        r#""messages":[{"role":"system","content":"PROBE"},{"role":"user","content":"hi"}]"#,
        r#""instructions":"PROBE""#,
        r#""system":"PROBE""#,
        r#""systemInstruction":{"parts":[{"text":"PROBE"}]}"#,
        r#""messages":[{"role":"system","content":"PROBE"},{"role":"user","content":"hi"}]"#,
    ], |r| r.turns.iter().any(|turn| turn.role == Role::System) && contains_text(r, "PROBE")),
    probe("inline image", [
        r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAECAw=="}}]}]"#,
        r#""input":[{"role":"user","content":[{"type":"input_image","detail":"auto","image_url":"data:image/png;base64,AAECAw=="}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"image","source":{"type":"base64","media_type":"image/png","data":"AAECAw=="}}]}]"#,
        r#""contents":[{"role":"user","parts":[{"inlineData":{"mimeType":"image/png","data":"AAECAw=="}}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAECAw=="}}]}]"#,
    ], |r| has(r, |content| matches!(content, Content::Image(_)))),
    probe("image URL", [
        r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/a.png"}}]}]"#,
        r#""input":[{"role":"user","content":[{"type":"input_image","detail":"auto","image_url":"https://x/a.png"}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"image","source":{"type":"url","url":"https://x/a.png"}}]}]"#,
        r#""contents":[{"role":"user","parts":[{"fileData":{"mimeType":"image/png","fileUri":"https://x/a.png"}}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/a.png"}}]}]"#,
    ], |r| has(r, |content| matches!(content, Content::Image(_)))),
    probe("inline PDF", [
        r#""messages":[{"role":"user","content":[{"type":"file","file":{"filename":"a.pdf","file_data":"data:application/pdf;base64,AAECAw=="}}]}]"#,
        r#""input":[{"role":"user","content":[{"type":"input_file","filename":"a.pdf","file_data":"data:application/pdf;base64,AAECAw=="}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"document","source":{"type":"base64","media_type":"application/pdf","data":"AAECAw=="}}]}]"#,
        r#""contents":[{"role":"user","parts":[{"inlineData":{"mimeType":"application/pdf","data":"AAECAw=="}}]}]"#,
        "",
    ], |r| has(r, |content| matches!(content, Content::Document(_)))),
    probe("PDF URL", [
        "",
        r#""input":[{"role":"user","content":[{"type":"input_file","file_url":"https://x/a.pdf"}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://x/a.pdf"}}]}]"#,
        r#""contents":[{"role":"user","parts":[{"fileData":{"mimeType":"application/pdf","fileUri":"https://x/a.pdf"}}]}]"#,
        "",
    ], |r| has(r, |content| matches!(content, Content::Document(_)))),
    probe("text documents", [
        "",
        "",
        r#""messages":[{"role":"user","content":[{"type":"document","title":"t","source":{"type":"text","media_type":"text/plain","data":"PROBE"}}]}]"#,
        r#""contents":[{"role":"user","parts":[{"inlineData":{"mimeType":"text/plain","data":"UFJPQkU="}}]}]"#,
        r#""documents":["PROBE"]"#,
    ], |r| contains_text(r, "PROBE") || has(r, |content| matches!(content, Content::Document(Document { source: Source::Text(_), .. })))),
    probe("document citations", [
        "",
        "",
        r#""messages":[{"role":"user","content":[{"type":"document","citations":{"enabled":true},"source":{"type":"text","media_type":"text/plain","data":"x"}}]}]"#,
        "",
        r#""documents":["x"],"citation_options":{"mode":"ACCURATE"}"#,
    ], |_| true),
    probe("audio input", [
        r#""messages":[{"role":"user","content":[{"type":"input_audio","input_audio":{"data":"AAECAw==","format":"wav"}}]}]"#,
        r#""input":[{"role":"user","content":[{"type":"input_audio","input_audio":{"data":"AAECAw==","format":"wav"}}]}]"#,
        "",
        r#""contents":[{"role":"user","parts":[{"inlineData":{"mimeType":"audio/wav","data":"AAECAw=="}}]}]"#,
        "",
    ], |r| has(r, |content| matches!(content, Content::Audio(_)))),
    probe("function tools", [
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}]"#,
        r#""tools":[{"type":"function","name":"f","parameters":{"type":"object","properties":{}}}]"#,
        r#""tools":[{"name":"f","input_schema":{"type":"object","properties":{}}}]"#,
        r#""tools":[{"functionDeclarations":[{"name":"f"}]}]"#,
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}]"#,
    ], |r| r.tools.len() == 1),
    probe("strict function tools", [
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}},"strict":true}}]"#,
        r#""tools":[{"type":"function","name":"f","parameters":{"type":"object","properties":{}},"strict":true}]"#,
        r#""tools":[{"name":"f","input_schema":{"type":"object","properties":{}},"strict":true}]"#,
        "",
        r#""strict_tools":true,"tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{},"required":[],"additionalProperties":false}}}]"#,
    ], |r| r.tools[0].strict == Some(true)),
    probe("tool choice: named function", [
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}],"tool_choice":{"type":"function","function":{"name":"f"}}"#,
        r#""tools":[{"type":"function","name":"f","parameters":{"type":"object","properties":{}}}],"tool_choice":{"type":"function","name":"f"}"#,
        r#""tools":[{"name":"f","input_schema":{"type":"object","properties":{}}}],"tool_choice":{"type":"tool","name":"f"}"#,
        r#""tools":[{"functionDeclarations":[{"name":"f"}]}],"toolConfig":{"functionCallingConfig":{"mode":"ANY","allowedFunctionNames":["f"]}}"#,
        "",
    ], |r| r.tool_choice == Some(ToolChoice::Named("f".to_owned())) || (r.tool_choice == Some(ToolChoice::Required) && r.tools.len() == 1)),
    probe("tool choice: none", [
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}],"tool_choice":"none""#,
        r#""tools":[{"type":"function","name":"f","parameters":{"type":"object","properties":{}}}],"tool_choice":"none""#,
        r#""tools":[{"name":"f","input_schema":{"type":"object","properties":{}}}],"tool_choice":{"type":"none"}"#,
        r#""tools":[{"functionDeclarations":[{"name":"f"}]}],"toolConfig":{"functionCallingConfig":{"mode":"NONE"}}"#,
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}],"tool_choice":"NONE""#,
    ], |r| r.tool_choice == Some(ToolChoice::None) || r.tools.is_empty()),
    probe("parallel tool calls disabled", [
        r#""tools":[{"type":"function","function":{"name":"f","parameters":{"type":"object","properties":{}}}}],"parallel_tool_calls":false"#,
        r#""tools":[{"type":"function","name":"f","parameters":{"type":"object","properties":{}}}],"parallel_tool_calls":false"#,
        r#""tools":[{"name":"f","input_schema":{"type":"object","properties":{}}}],"tool_choice":{"type":"auto","disable_parallel_tool_use":true}"#,
        "",
        "",
    ], |r| r.parallel_tool_calls == Some(false)),
    probe("tool result", [
        r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{}"}}]},{"role":"tool","tool_call_id":"c","content":"PROBE"}]"#,
        r#""input":[{"type":"function_call","call_id":"c","name":"f","arguments":"{}"},{"type":"function_call_output","call_id":"c","output":"PROBE"}]"#,
        r#""messages":[{"role":"assistant","content":[{"type":"tool_use","id":"c","name":"f","input":{}}]},{"role":"user","content":[{"type":"tool_result","tool_use_id":"c","content":"PROBE"}]}]"#,
        r#""contents":[{"role":"model","parts":[{"functionCall":{"id":"c","name":"f","args":{}}}]},{"role":"user","parts":[{"functionResponse":{"id":"c","name":"f","response":{"output":"PROBE"}}}]}]"#,
        r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{}"}}]},{"role":"tool","tool_call_id":"c","content":[{"type":"document","document":{"data":{"a":"PROBE"}}}]}]"#,
    ], |r| contains_text(r, "PROBE")),
    probe("tool error", [
        r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{}"}}]},{"role":"tool","tool_call_id":"c","is_error":true,"content":"x"}]"#,
        "",
        r#""messages":[{"role":"assistant","content":[{"type":"tool_use","id":"c","name":"f","input":{}}]},{"role":"user","content":[{"type":"tool_result","tool_use_id":"c","is_error":true,"content":"x"}]}]"#,
        r#""contents":[{"role":"model","parts":[{"functionCall":{"id":"c","name":"f","args":{}}}]},{"role":"user","parts":[{"functionResponse":{"id":"c","name":"f","response":{"error":"x"}}}]}]"#,
        "",
    ], |r| contains_text(r, "Error") || has(r, |content| matches!(content, Content::ToolResult { is_error: true, .. }))),
    probe("custom (free-text) tools", [
        r#""tools":[{"type":"custom","custom":{"name":"x"}}]"#,
        r#""tools":[{"type":"custom","name":"x"}]"#,
        "",
        "",
        "",
    ], |r| r.tools.len() == 1),
    probe("web search", [
        r#""web_search_options":{}"#,
        r#""tools":[{"type":"web_search"}]"#,
        r#""tools":[{"type":"web_search_20250305","name":"web_search"}]"#,
        r#""tools":[{"googleSearch":{}}]"#,
        "",
    ], |r| r.search.is_some()),
    probe("JSON schema output", [
        r#""response_format":{"type":"json_schema","json_schema":{"name":"n","schema":{"type":"object","properties":{},"required":[],"additionalProperties":false}}}"#,
        r#""text":{"format":{"type":"json_schema","name":"n","schema":{"type":"object","properties":{},"required":[],"additionalProperties":false}}}"#,
        r#""output_config":{"format":{"type":"json_schema","schema":{"type":"object","properties":{},"required":[],"additionalProperties":false}}}"#,
        r#""generationConfig":{"responseMimeType":"application/json","responseJsonSchema":{"type":"object","properties":{},"required":[],"additionalProperties":false}}"#,
        r#""response_format":{"type":"json_object","json_schema":{"type":"object","properties":{},"required":[],"additionalProperties":false}}"#,
    ], |r| matches!(r.format, Some(OutputFormat::JsonSchema(_)))),
    probe("JSON mode", [
        r#""response_format":{"type":"json_object"}"#,
        r#""text":{"format":{"type":"json_object"}}"#,
        "",
        r#""generationConfig":{"responseMimeType":"application/json"}"#,
        r#""response_format":{"type":"json_object"}"#,
    ], |r| r.format == Some(OutputFormat::JsonObject) || contains_text(r, "JSON")),
    probe("reasoning effort", [
        r#""reasoning_effort":"high""#,
        r#""reasoning":{"effort":"high"}"#,
        r#""output_config":{"effort":"high"}"#,
        r#""generationConfig":{"thinkingConfig":{"thinkingLevel":"HIGH"}}"#,
        r#""thinking":{"type":"enabled"}"#,
    ], |r| r.reasoning.effort.is_some() || r.reasoning.mode.is_some()),
    probe("thinking budget", [
        r#""max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":2000}"#,
        "",
        r#""max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":2000}"#,
        r#""generationConfig":{"maxOutputTokens":9000,"thinkingConfig":{"thinkingBudget":2000}}"#,
        r#""max_tokens":9000,"thinking":{"type":"enabled","token_budget":2000}"#,
    ], |r| r.reasoning.effort.is_some() || r.reasoning.mode.is_some()),
    // Each upstream accepts only its own vendor's signatures, so the samples have several. `c2ln` is "sig" in base64,
    // and the values that start with `dG9sbGdhdGU6` are signatures in the gateway's own envelope.
    probe("signed thinking from earlier turns", [
        r#""messages":[{"role":"assistant","content":"x","thinking_blocks":[{"type":"thinking","thinking":"t","signature":"c2ln"},{"type":"thinking","thinking":"t","signature":"google:c2ln"},{"type":"thinking","thinking":"t","signature":"openai:rs:c2ln"}]}]"#,
        r#""input":[{"type":"reasoning","id":"a","summary":[],"encrypted_content":"dG9sbGdhdGU6c2lnbmF0dXJlOmMybG4="},{"type":"reasoning","id":"b","summary":[],"encrypted_content":"dG9sbGdhdGU6c2lnbmF0dXJlOmdvb2dsZTpjMmxu"},{"role":"assistant","content":"x"}]"#,
        r#""messages":[{"role":"assistant","content":[{"type":"thinking","thinking":"t","signature":"c2ln"},{"type":"thinking","thinking":"t","signature":"google:c2ln"},{"type":"thinking","thinking":"t","signature":"openai:rs:c2ln"},{"type":"text","text":"x"}]}]"#,
        r#""contents":[{"role":"model","parts":[{"text":"t","thought":true},{"text":"x","thoughtSignature":"dG9sbGdhdGU6c2lnbmF0dXJlOmMybG4="},{"text":"t","thought":true},{"text":"x","thoughtSignature":"dG9sbGdhdGU6c2lnbmF0dXJlOm9wZW5haTpyczpjMmxu"}]}]"#,
        "",
    ], |r| has(r, |content| matches!(content, Content::Thinking { signature: Some(_), .. }))),
    probe("prompt cache markers", [
        r#""messages":[{"role":"user","content":[{"type":"text","text":"x","cache_control":{"type":"ephemeral"}}]}]"#,
        r#""input":[{"role":"user","content":[{"type":"input_text","text":"x","cache_control":{"type":"ephemeral"}}]}]"#,
        r#""messages":[{"role":"user","content":[{"type":"text","text":"x","cache_control":{"type":"ephemeral"}}]}]"#,
        "",
        "",
    ], |r| parts(r).any(|part| part.cache.is_some())),
    probe("max output tokens", [
        r#""max_completion_tokens":90"#,
        r#""max_output_tokens":90"#,
        r#""max_tokens":90"#,
        r#""generationConfig":{"maxOutputTokens":90}"#,
        r#""max_tokens":90"#,
    ], |r| r.max_output == Some(90)),
    probe("stop sequences", [
        r#""stop":["END"]"#,
        "",
        r#""stop_sequences":["END"]"#,
        r#""generationConfig":{"stopSequences":["END"]}"#,
        r#""stop_sequences":["END"]"#,
    ], |r| r.stop == ["END"]),
    probe("`temperature`", [
        r#""temperature":0.5"#,
        r#""temperature":0.5"#,
        r#""temperature":0.5"#,
        r#""generationConfig":{"temperature":0.5}"#,
        r#""temperature":0.5"#,
    ], |r| r.sampling.temperature == Some(0.5)),
    probe("`top_p`", [
        r#""top_p":0.5"#,
        r#""top_p":0.5"#,
        r#""top_p":0.5"#,
        r#""generationConfig":{"topP":0.5}"#,
        r#""p":0.5"#,
    ], |r| r.sampling.top_p == Some(0.5)),
    probe("`top_k`", [
        r#""top_k":5"#,
        "",
        r#""top_k":5"#,
        r#""generationConfig":{"topK":5}"#,
        r#""k":5"#,
    ], |r| r.sampling.top_k == Some(5)),
    probe("penalties", [
        r#""presence_penalty":0.5"#,
        "",
        "",
        r#""generationConfig":{"presencePenalty":0.5}"#,
        r#""presence_penalty":0.5"#,
    ], |r| r.sampling.presence_penalty == Some(0.5)),
    probe("seed", [
        r#""seed":7"#,
        "",
        "",
        r#""generationConfig":{"seed":7}"#,
        r#""seed":7"#,
    ], |r| r.sampling.seed == Some(7)),
    probe("log probabilities", [
        r#""logprobs":true"#,
        r#""include":["message.output_text.logprobs"]"#,
        "",
        r#""generationConfig":{"responseLogprobs":true}"#,
        r#""logprobs":true"#,
    ], |r| r.logprobs.is_some()),
    probe("multiple choices", [
        r#""n":2"#,
        "",
        "",
        r#""generationConfig":{"candidateCount":2}"#,
        "",
    ], |r| r.choices == Some(2)),
    probe("end user ID", [
        r#""user":"u""#,
        r#""safety_identifier":"u""#,
        r#""metadata":{"user_id":"u"}"#,
        "",
        "",
    ], |r| r.user.as_deref() == Some("u")),
    probe("standard service tier", [
        r#""service_tier":"default""#,
        r#""service_tier":"default""#,
        r#""service_tier":"standard_only""#,
        "",
        "",
    ], |r| r.tier.is_some()),
];

/// One response feature: its name, a response that has it, and a check that it is still present.
pub(super) type ResponseProbe = (&'static str, fn() -> Reply, fn(&Reply) -> bool);

fn reply(blocks: Vec<Block>, reason: StopReason, usage: Usage) -> Reply {
    let stop = Stop { reason, sequence: None };
    Reply {
        id: "a".to_owned(),
        model: "m".to_owned(),
        created_s: 1,
        blocks,
        stop,
        usage: Some(usage),
        ..Reply::default()
    }
}

fn text() -> Vec<Block> {
    vec![Block::Text("PROBE".to_owned())]
}

fn calls() -> Vec<Block> {
    let call =
        |id: &str| Block::ToolCall { id: id.to_owned(), name: "f".to_owned(), arguments: "{}".to_owned() };
    vec![call("c"), call("d")]
}

fn thinking(signature: Option<&str>) -> Vec<Block> {
    let thinking = Block::Thinking { text: "t".to_owned(), signature: signature.map(str::to_owned) };
    [vec![thinking], text()].concat()
}

const USAGE: Usage = Usage {
    input: 9,
    cached_input: 4,
    cache_creation_input: 2,
    hour_cache_input: 0,
    output: 7,
    reasoning: 3,
    total: 16,
};

/// The log probabilities of one generated token, with two alternatives.
fn chosen() -> Vec<ChosenToken> {
    let token_logprob = |text: &str, logprob| TokenLogprob { text: text.to_owned(), logprob };
    vec![ChosenToken {
        token: token_logprob("PROBE", -0.5),
        alternatives: vec![token_logprob("PROBE", -0.5), token_logprob("x", -2.0)],
    }]
}

/// A text response that stopped for `reason`.
fn ended(reason: StopReason) -> Reply {
    reply(text(), reason, USAGE)
}

#[rustfmt::skip]
pub(super) static RESPONSES: [ResponseProbe; 16] = [
    ("text",                            || ended(StopReason::EndTurn),                          |r| r.blocks == text()),
    ("generated image",                 || reply(vec![Block::Image(image())], StopReason::EndTurn, USAGE), |r| r.blocks == [Block::Image(image())] || r.blocks == [Block::Text(image().markdown())]),
    ("parallel tool calls",             || reply(calls(), StopReason::ToolUse, USAGE),          |r| r.blocks.len() == 2 && r.stop.reason == StopReason::ToolUse),
    ("thinking",                        || reply(thinking(None), StopReason::EndTurn, USAGE),   |r| matches!(&r.blocks[0], Block::Thinking { text, .. } if text == "t")),
    ("thinking signature",              || reply(thinking(Some("c2ln")), StopReason::EndTurn, USAGE), |r| matches!(&r.blocks[0], Block::Thinking { signature: Some(by), .. } if by == "c2ln")),
    ("input and output tokens",         || ended(StopReason::EndTurn),                          |r| r.usage.is_some_and(|usage| (usage.input, usage.output) == (9, 7))),
    ("cache read tokens",               || ended(StopReason::EndTurn),                          |r| r.usage.is_some_and(|usage| usage.cached_input == 4)),
    ("cache write tokens",              || ended(StopReason::EndTurn),                          |r| r.usage.is_some_and(|usage| usage.cache_creation_input == 2)),
    ("reasoning tokens",                || ended(StopReason::EndTurn),                          |r| r.usage.is_some_and(|usage| usage.reasoning == 3)),
    ("log probabilities",               || Reply { logprobs: chosen(), ..ended(StopReason::EndTurn) }, |r| r.logprobs.iter().map(|chosen| &chosen.token).eq([&chosen()[0].token])),
    ("top log probabilities",           || Reply { logprobs: chosen(), ..ended(StopReason::EndTurn) }, |r| r.logprobs == chosen()),
    ("stop reason: max tokens",         || ended(StopReason::MaxTokens),                        |r| r.stop.reason == StopReason::MaxTokens),
    ("stop reason: refusal or filter",  || ended(StopReason::Refusal),                          |r| r.stop.reason == StopReason::Refusal),
    ("stop reason: stop sequence",      || ended(StopReason::StopSequence),                     |r| r.stop.reason == StopReason::StopSequence),
    ("stop reason: context window",     || ended(StopReason::ContextWindow),                    |r| r.stop.reason == StopReason::ContextWindow),
    ("stop reason: paused",             || ended(StopReason::Pause),                            |r| r.stop.reason == StopReason::Pause),
];
