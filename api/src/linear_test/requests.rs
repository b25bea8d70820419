//! A small request of each kind, with the members whose handling differs. `@` marks where a copy gets its number.

use crate::endpoint::Endpoint;

pub(super) const CHAT: &str = r##"{"model":"m","stream":true,"stream_options":{"include_usage":true},"max_tokens":9,"user":"u",
"stop":["s"],"service_tier":"auto","messages":[{"role":"system","content":"s"},
{"role":"user","content":[{"type":"text","text":"t"},{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]},
{"role":"assistant","content":"a","reasoning_content":"r","tool_calls":[{"id":"c@","type":"function","function":{"name":"f","arguments":"a"}}]},
{"role":"tool","tool_call_id":"c@","content":"r"},{"role":"system","content":"later"},{"role":"user","content":"u"}],
"tools":[{"type":"function","function":{"name":"f@","description":"d","strict":true,"parameters":{"type":"object",
"properties":{"p@":{"$ref":"#/$defs/d"}},"$defs":{"d":{"type":"string","description":"d","enum":["e"]}},"additionalProperties":false}}}]}"##;

/// Only Google accepts these.
pub(super) const EXTENSIONS: &str = r#"{"model":"m","messages":[{"role":"user","content":"u"}],
"tools":[{"type":"google_search"}],"generationConfig":{"k@":0},"labels":{"a":"b"}}"#;

pub(super) const MESSAGES: &str = r#"{"model":"m","max_tokens":2000,"metadata":{"user_id":"u"},
"system":[{"type":"text","text":"x-anthropic-billing-header: a\nb","cache_control":{"type":"ephemeral"}}],
"messages":[{"role":"user","content":[{"type":"document","title":"t","source":{"type":"text","media_type":"text/plain","data":"d"}}]},
{"role":"assistant","content":[{"type":"thinking","thinking":"t","signature":""},{"type":"text","text":"a"},
{"type":"tool_use","id":":@","name":"f","input":{"text":"v"}}]},
{"role":"user","content":[{"type":"tool_result","tool_use_id":":@","content":[{"type":"text","text":"r"}]}]}],
"tools":[{"name":"f@","input_schema":{"type":"object"}}]}"#;

pub(super) const RESPONSES: &str = r#"{"model":"m","instructions":"i","store":false,"input":[
{"role":"user","content":[{"type":"input_text","text":"t"}]},
{"type":"reasoning","id":"rs_tgi1x@","summary":[{"type":"summary_text","text":"s"}],"encrypted_content":"e"},
{"type":"custom_tool_call","id":"ct_tgi1x@","call_id":"c@","name":"g","input":"i"},{"type":"custom_tool_call_output","call_id":"c@","output":"o"}],
"tools":[{"type":"namespace","name":"n","tools":[{"type":"custom","name":"g@"}]}],
"text":{"format":{"type":"json_schema","name":"n","schema":{"type":"object","properties":{"text":{"const":"c"}}}}}}"#;

/// These cannot be translated.
pub(super) const STORED: &str = r#"{"prompt":{"id":"p","variables":{"v@":{"type":"input_file","file_id":"f@"}}},"background":true,
"background_options":{"completion_window":"2h"},"input":[{"id":"msg_tgi1x@"}],"tools":[{"type":"file_search","vector_store_ids":["v@"]}]}"#;

pub(super) const GEMINI: &str = r#"{"generationConfig":{"maxOutputTokens":9},"systemInstruction":{"parts":[{"text":"s"}]},
"contents":[{"role":"user","parts":[{"text":"t"},{"inlineData":{"mimeType":"image/png","data":"AAAA"}}]},
{"role":"model","parts":[{"text":"t","thought":true,"thoughtSignature":"AAAA"},{"functionCall":{"id":"c@","name":"f","args":{"a":1}}}]},
{"parts":[{"functionResponse":{"name":"f","response":{"output":"o"}}}]}],
"tools":[{"functionDeclarations":[{"name":"f@","parameters":{"type":"OBJECT","properties":{"p@":{"type":"INTEGER","enum":["1"]}}}}]}]}"#;

pub(super) const COHERE: &str = r#"{"model":"m","messages":[{"role":"user","content":"u"}],"documents":["d",{"data":{"title":"t","text":"x"}}]}"#;
pub(super) const EMBEDDINGS: &str = r#"{"model":"m","user":"u","input_type":"search_query","input":["t"]}"#;
const IMAGE_EDIT: &str =
    r#"{"model":"m","prompt":"p","n":1,"images":[{"file_id":"f@"}],"mask":{"file_id":"f"}}"#;

/// Each request with its endpoint. The first five can be translated for every chat target.
pub(super) const MODEL_REQUESTS: [(Endpoint, &str); 13] = [
    (Endpoint::ChatCompletions, CHAT),
    (Endpoint::Messages, MESSAGES),
    (Endpoint::Responses, RESPONSES),
    (Endpoint::GenerateContent, GEMINI),
    (Endpoint::CohereChat, COHERE),
    (Endpoint::ChatCompletions, EXTENSIONS),
    (Endpoint::Responses, STORED),
    (Endpoint::Tokenize, CHAT),
    (Endpoint::CountTokens, MESSAGES),
    (Endpoint::InputTokens, RESPONSES),
    (Endpoint::CountContents, GEMINI),
    (Endpoint::Embeddings, EMBEDDINGS),
    (Endpoint::ImageEdits, IMAGE_EDIT),
];

/// An MCP message, a batch in each format, a line of a batch, and a new object, all in one.
pub(super) const OTHER: &str = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"n","arguments":{"a@":["v"]}},
"requests":[{"params":{}}],"batch":{"inputConfig":{"requests":{"requests":[{"request":{}}]}}},"endpoint":"/v1/responses",
"input_file_id":"f","url":"/v1/responses","body":{},"name":"n","file":{"displayName":"n"}}"#;

pub(super) const CONVERSE: &str = r#"{"system":[{"text":"s"}],"messages":[{"role":"user","content":[{"text":"t"},
{"image":{"format":"png","source":{"bytes":"AAAA"}}}]},{"role":"assistant","content":[{"text":"a"}]}],"inferenceConfig":{"maxTokens":9}}"#;
