//! Seed requests for the tests in `linear_test`, which check that reading a request takes linear time and memory.
//!
//! A test picks a seed, inflates some of its members with `shapes`, and measures the gateway's work at two sizes. A
//! seed therefore has one example of each member that the gateway handles in its own way, with the shortest possible
//! values.
//!
//! When a member or element is repeated, each `@` in it becomes the number of the copy. So `"c@"` gives the unique IDs
//! `"c00000"`, `"c00001"` and so on. Tests name members by paths such as `/messages/2/content`, so order matters.

use crate::endpoint::Endpoint;

/// OpenAI's Chat Completions, with an image, reasoning, a tool call and its result, and a tool schema with a `$ref`.
pub(super) const CHAT: &str = r##"{"model":"m","stream":true,"stream_options":{"include_usage":true},"max_tokens":9,"user":"u",
"stop":["s"],"service_tier":"auto","messages":[{"role":"system","content":"s"},
{"role":"user","content":[{"type":"text","text":"t"},{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]},
{"role":"assistant","content":"a","reasoning_content":"r","tool_calls":[{"id":"c@","type":"function","function":{"name":"f","arguments":"a"}}]},
{"role":"tool","tool_call_id":"c@","content":"r"},{"role":"system","content":"later"},{"role":"user","content":"u"}],
"tools":[{"type":"function","function":{"name":"f@","description":"d","strict":true,"parameters":{"type":"object",
"properties":{"p@":{"$ref":"#/$defs/d"}},"$defs":{"d":{"type":"string","description":"d","enum":["e"]}},"additionalProperties":false}}}]}"##;

/// Chat Completions with extension fields that only Google accepts.
pub(super) const EXTENSIONS: &str = r#"{"model":"m","messages":[{"role":"user","content":"u"}],
"tools":[{"type":"google_search"}],"generationConfig":{"k@":0},"labels":{"a":"b"}}"#;

/// Anthropic's Messages, with Claude Code's billing line, a document, unsigned thinking, and a tool call whose ID has a
/// character that must be replaced for Claude.
pub(super) const MESSAGES: &str = r#"{"model":"m","max_tokens":2000,"metadata":{"user_id":"u"},
"system":[{"type":"text","text":"x-anthropic-billing-header: a\nb","cache_control":{"type":"ephemeral"}}],
"messages":[{"role":"user","content":[{"type":"document","title":"t","source":{"type":"text","media_type":"text/plain","data":"d"}}]},
{"role":"assistant","content":[{"type":"thinking","thinking":"t","signature":""},{"type":"text","text":"a"},
{"type":"tool_use","id":":@","name":"f","input":{"text":"v"}}]},
{"role":"user","content":[{"type":"tool_result","tool_use_id":":@","content":[{"type":"text","text":"r"}]}]}],
"tools":[{"name":"f@","input_schema":{"type":"object"}}]}"#;

/// OpenAI's Responses, with reasoning, a custom tool in a namespace, and an output schema.
pub(super) const RESPONSES: &str = r#"{"model":"m","instructions":"i","store":false,"input":[
{"role":"user","content":[{"type":"input_text","text":"t"}]},
{"type":"reasoning","id":"rs_tgi1x@","summary":[{"type":"summary_text","text":"s"}],"encrypted_content":"e"},
{"type":"custom_tool_call","id":"ct_tgi1x@","call_id":"c@","name":"g","input":"i"},{"type":"custom_tool_call_output","call_id":"c@","output":"o"}],
"tools":[{"type":"namespace","name":"n","tools":[{"type":"custom","name":"g@"}]}],
"text":{"format":{"type":"json_schema","name":"n","schema":{"type":"object","properties":{"text":{"const":"c"}}}}}}"#;

/// Responses with references to objects that the provider stores: a prompt, a file, an item and a vector store. Such a
/// request cannot be translated.
pub(super) const STORED: &str = r#"{"prompt":{"id":"p","variables":{"v@":{"type":"input_file","file_id":"f@"}}},"background":true,
"background_options":{"completion_window":"2h"},"input":[{"id":"msg_tgi1x@"}],"tools":[{"type":"file_search","vector_store_ids":["v@"]}]}"#;

/// Gemini's `generateContent`, with an inline image, a signed thought, and a function call and its result.
pub(super) const GEMINI: &str = r#"{"generationConfig":{"maxOutputTokens":9},"systemInstruction":{"parts":[{"text":"s"}]},
"contents":[{"role":"user","parts":[{"text":"t"},{"inlineData":{"mimeType":"image/png","data":"AAAA"}}]},
{"role":"model","parts":[{"text":"t","thought":true,"thoughtSignature":"AAAA"},{"functionCall":{"id":"c@","name":"f","args":{"a":1}}}]},
{"parts":[{"functionResponse":{"name":"f","response":{"output":"o"}}}]}],
"tools":[{"functionDeclarations":[{"name":"f@","parameters":{"type":"OBJECT","properties":{"p@":{"type":"INTEGER","enum":["1"]}}}}]}]}"#;

/// Cohere's chat, with a document in each of its two forms.
pub(super) const COHERE: &str = r#"{"model":"m","messages":[{"role":"user","content":"u"}],"documents":["d",{"data":{"title":"t","text":"x"}}]}"#;

/// OpenAI's embeddings.
pub(super) const EMBEDDINGS: &str = r#"{"model":"m","user":"u","input_type":"search_query","input":["t"]}"#;

/// An image edit that refers to stored files.
const IMAGE_EDIT: &str =
    r#"{"model":"m","prompt":"p","n":1,"images":[{"file_id":"f@"}],"mask":{"file_id":"f"}}"#;

/// How many of the first [`MODEL_REQUESTS`] can be translated for every chat upstream.
pub(super) const TRANSLATABLE_COUNT: usize = 5;

/// The seeds that call a model, each with the endpoint to which it is sent.
pub(super) const MODEL_REQUESTS: [(Endpoint, &str); 13] = [
    // One chat request in each format. These are the translatable ones.
    (Endpoint::ChatCompletions, CHAT),
    (Endpoint::Messages, MESSAGES),
    (Endpoint::Responses, RESPONSES),
    (Endpoint::GenerateContent, GEMINI),
    (Endpoint::CohereChat, COHERE),
    // Chat requests that only some upstreams accept.
    (Endpoint::ChatCompletions, EXTENSIONS),
    (Endpoint::Responses, STORED),
    // Token counting, which takes the body of a chat request.
    (Endpoint::Tokenize, CHAT),
    (Endpoint::CountTokens, MESSAGES),
    (Endpoint::InputTokens, RESPONSES),
    (Endpoint::CountContents, GEMINI),
    // Other kinds of model.
    (Endpoint::Embeddings, EMBEDDINGS),
    (Endpoint::ImageEdits, IMAGE_EDIT),
];

/// One seed for all the parsers that `Meter::other_request` runs, each of which finds its own members here:
///
/// - An MCP message: `jsonrpc`, `id`, `method` and `params`.
/// - A batch: `requests` for Anthropic, `batch` for Gemini, and `endpoint` and `input_file_id` for OpenAI.
/// - A line of a batch's input file: `url` and `body`.
/// - The name of a new stored object: `name` and `file`.
pub(super) const OTHER: &str = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"n","arguments":{"a@":["v"]}},
"requests":[{"params":{}}],"batch":{"inputConfig":{"requests":{"requests":[{"request":{}}]}}},"endpoint":"/v1/responses",
"input_file_id":"f","url":"/v1/responses","body":{},"name":"n","file":{"displayName":"n"}}"#;

/// Bedrock's Converse, with an image.
pub(super) const CONVERSE: &str = r#"{"system":[{"text":"s"}],"messages":[{"role":"user","content":[{"text":"t"},
{"image":{"format":"png","source":{"bytes":"AAAA"}}}]},{"role":"assistant","content":[{"text":"a"}]}],"inferenceConfig":{"maxTokens":9}}"#;
