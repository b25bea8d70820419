//! Tests which request fields are rejected, with which message, and which are dropped.

use super::{
    ChatFields, Codec, EncodeTarget, anthropic_messages, bedrock_converse, cohere_chat, gemini, openai_chat,
    openai_responses,
};
use crate::endpoint::Schema;
use crate::model_rules::ModelRules;

fn target() -> EncodeTarget<'static> {
    EncodeTarget {
        model: "claude-sonnet-4-5",
        rules: ModelRules::built_in(Schema::OpenAi, "claude-sonnet-4-5"),
        output_cap: None,
        model_max_output: None,
        fields: ChatFields::OPENAI,
        capacity: 0,
    }
}

/// Returns the rejected path and the error message. The path is `-` if the request is accepted.
fn refused(client: &Codec, upstream: &Codec, body: &str) -> (String, String) {
    let request = (client.decode_request)(body.as_bytes());
    match request.and_then(|request| (upstream.encode_request)(&request, &target())) {
        Ok(_) => ("-".to_owned(), String::new()),
        Err(error) => (error.param.unwrap_or_default(), error.message),
    }
}

/// Each row has a field to add to a valid request, the rejected path, and part of the error message.
fn check(client: &Codec, upstream: &Codec, valid: &str, rows: &[(&str, &str, &str)]) {
    assert_eq!(refused(client, upstream, &format!("{{{valid}}}")).0, "-");
    for (member, path, word) in rows {
        let body = format!("{{{valid},{member}}}");
        let (refused_path, message) = refused(client, upstream, &body);
        assert_eq!(refused_path, *path, "{member}: {message}");
        assert!(message.contains(word), "{member}: {message}");
        assert!(message.is_empty() || message.contains(path), "{member}: {message}");
    }
}

#[test]
#[rustfmt::skip]
fn a_chat_client_and_an_anthropic_upstream() {
    check(&openai_chat::CODEC, &anthropic_messages::CODEC, r#""model":"m","messages":[]"#, &[
        // member                                                path                 reason
        (r#""n":2"#,                                             "n",                 "one choice"),
        (r#""n":1"#,                                             "-",                 ""),           // the default
        (r#""logprobs":true"#,                                   "logprobs",          "log prob"),
        (r#""top_logprobs":3"#,                                  "-",                 ""),           // no effect alone
        (r#""logit_bias":{"50256":-100}"#,                       "logit_bias",        "logit bias"),
        (r#""frequency_penalty":0.5,"presence_penalty":-0.5"#,   "-",                 ""),           // Anthropic's own chat endpoint ignores them
        (r#""frequency_penalty":"x""#,                           "frequency_penalty", "expected f64"),
        (r#""temperature":1.2"#,                                 "-",                 ""),           // capped
        (r#""temperature":"hot""#,                               "temperature",       "expected f64"),
        (r#""modalities":["text","audio"]"#,                     "modalities",        "only text"),
        (r#""modalities":["text"]"#,                             "-",                 ""),
        (r#""audio":{"voice":"alloy","format":"wav"}"#,          "audio",             "no such field"),
        (r#""web_search_options":{}"#,                           "-", ""),
        (r#""moderation":{"model":"m"}"#,                        "moderation",        "no such field"),
        (r#""functions":[{"name":"f"}]"#,                        "functions",         "tools"),
        (r#""response_format":{"type":"json_object"}"#,          "-",                 ""),           // becomes an instruction
        (r#""response_format":{"type":"grammar"}"#,              "response_format.type", "grammar"),
        (r#""service_tier":"flex""#,                             "service_tier",      "flex"),       // has a price of its own
        (r#""reasoning_effort":"huge""#,                         "reasoning_effort",  "huge"),
        (r#""tool_choice":{"type":"allowed_tools","allowed_tools":{}}"#, "tool_choice.type", "allowed_tools"),
        (r#""tool_choice":"sometimes""#,                         "tool_choice",       "sometimes"),
        (r#""tools":[{"type":"custom","custom":{"name":"x"}}]"#, "tools[0].type",     "custom"),
        (r#""tools":[{"type":"function","function":{"name":"f","x":1}}]"#, "-", ""),
        (r#""chat_template_kwargs":{}"#,                         "-",                 ""),
        (r#""guided_grammar":"root ::= 'a'""#,                   "guided_grammar",    "no such field"),
        (r#""guided_regex":"a""#,                                "guided_regex",      "JSON Schema"),
        (r#""guided_json":{},"guided_choice":["a"]"#,            "guided_choice",     "another constraint"),
        (r#""system":"Be brief.""#,                              "system",            "no such field"), // another API's content
        (r#""seed":1,"store":true,"metadata":{},"prediction":{},"verbosity":"low","prompt_cache_key":"k","safety_identifier":"s","stream_options":{}"#, "-", ""),
        (r#""unheard_of":null"#,                                 "-",                 ""),           // null is ignored
        (r#""model":"twice""#,                                   "model",             ""),           // duplicate field
    ]);
}

#[test]
#[rustfmt::skip]
fn a_chat_clients_messages() {
    check(&openai_chat::CODEC, &anthropic_messages::CODEC, r#""model":"m""#, &[
        (r#""messages":"hi""#,                                                                  "messages", "expected a sequence"),
        (r#""messages":[{"role":"user","content":7}]"#,                                         "messages[0].content", "expected a string"),
        (r#""messages":[{"role":"function","name":"f","content":"x"}]"#,                        "messages[0].role", "function"),
        (r#""messages":[{"content":"x"}]"#,                                                     "messages[0].role", "missing"),
        (r#""messages":[{"role":"user","content":"a"},{"role":"user","content":[{"type":"text","text":"x"},{"type":"input_audio","input_audio":{"data":"AA==","format":"wav"}}]}]"#, "messages[1].content[1]", "audio input"),
        (r#""messages":[{"role":"user","content":[{"type":"input_audio","input_audio":{"data":"AA==","format":"flac"}}]}]"#, "messages[0].content[0].input_audio.format", "wav or mp3"),
        (r#""messages":[{"role":"user","content":[{"type":"video","video":{}}]}]"#,             "messages[0].content[0].type", "video"),
        (r#""messages":[{"role":"user","content":[{"type":"file","file":{"file_id":"f1"}}]}]"#, "messages[0].content[0].file.file_id", "file_data"),
        (r#""messages":[{"role":"user","content":[{"type":"file","file":{"file_data":"data:text/csv;base64,eA=="}}]}]"#, "messages[0].content[0].file.file_data", "application/pdf"),
        (r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"file:///etc/passwd"}}]}]"#, "messages[0].content[0].image_url.url", "data URL"),
        (r#""messages":[{"role":"system","content":[{"type":"image_url","image_url":{"url":"https://x/y.png"}}]}]"#, "messages[0].content[0]", "text only"),
        (r#""messages":[{"role":"assistant","audio":{"id":"a"}}]"#,                             "messages[0].audio", "audio"),
        (r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{\"a\":"}}]}]"#, "-", ""),
        (r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"[1]"}}]}]"#, "-", ""),
        (r#""messages":[{"role":"assistant","tool_calls":[{"id":"c","type":"custom","custom":{}}]}]"#, "messages[0].tool_calls[0].type", "custom"),
        (r#""messages":[{"role":"tool","content":"x"}]"#,                                       "messages[0].tool_call_id", "missing"),
        (r#""messages":[{"role":"assistant","content":"x","thinking_blocks":[{"index":0,"type":"thinking","thinking":"t","signature":"s"}],"annotations":[],"audio":null,"function_call":null,"name":"a"}]"#, "-", ""),  // an echoed response
    ]);
}

#[test]
#[rustfmt::skip]
fn a_messages_client_and_a_chat_upstream() {
    check(&anthropic_messages::CODEC, &openai_chat::CODEC, r#""model":"m","max_tokens":9,"messages":[]"#, &[
        (r#""top_k":5"#,                                                "-",                  ""),               // a hint
        (r#""container":"c1""#,                                         "container",          "no such field"),
        (r#""mcp_servers":[]"#,                                         "-",                  ""),               // nothing
        (r#""mcp_servers":[{"type":"url","url":"https://x"}]"#,         "mcp_servers",        "only Anthropic"),
        (r#""inference_geo":"eu""#,                                     "inference_geo",      "no such field"),  // a data residency requirement
        (r#""speed":"fast""#,                                           "speed",              "standard"),
        (r#""speed":"standard""#,                                       "-",                  ""),
        (r#""service_tier":"priority""#,                                "service_tier",       "priority"),
        (r#""thinking":{"type":"at_night"}"#,                           "thinking.type",      "at_night"),
        (r#""thinking":{"type":"enabled"}"#,                            "thinking.budget_tokens", "missing"),
        (r#""output_config":{"effort":"huge"}"#,                        "output_config.effort", "huge"),
        (r#""output_config":{"task_budget":{}}"#,                       "output_config.task_budget", "no such field"),
        (r#""output_config":{"format":{"type":"regex"}}"#,              "output_config.format.type", "regex"),
        (r#""output_format":{"type":"json_schema","schema":{}}"#,       "-",                  ""),               // the beta's spelling
        (r#""tools":[{"type":"web_search_20250305","name":"web_search"}]"#, "tools[0].type", "no web search"),
        (r#""tools":[{"name":"f","input_schema":{},"defer_loading":true},{"type":"tool_search_tool_regex_20251119","name":"s"}]"#, "-", ""), // all are given at once
        (r#""tool_choice":{"type":"some"}"#,                            "tool_choice.type",   "some"),
        (r#""system":[{"type":"image","source":{"type":"file","file_id":"f"}}]"#, "system[0].source.type", "file"),
        (r#""context_management":{"edits":[]},"cache_control":{"type":"ephemeral"},"diagnostics":{}"#, "-", ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_messages_clients_blocks() {
    let cases: &[(&str, &str, &str)] = &[
        // block                                                                                        path below messages[0].content[0]   reason
        (r#"{"type":"document","source":{"type":"url","url":"https://x/y.pdf"}}"#,                      "",                "by URL"),
        (r#"{"type":"document","source":{"type":"file","file_id":"f"}}"#,                               ".source.type",    "file"),
        (r#"{"type":"document","citations":{"enabled":true},"source":{"type":"text","data":"x"}}"#,     ".citations.enabled", "citations are not supported"),
        (r#"{"type":"document","context":"c","source":{"type":"text","data":"x"}}"#,                    ".context",        "context"),
        (r#"{"type":"image","source":{"type":"file","file_id":"f"}}"#,                                  ".source.type",    "file"),
        (r#"{"type":"search_result","source":"s","title":"t","content":[]}"#,                           ".type",           "search_result"),
        (r#"{"type":"tool_use","id":"i","name":"n","input":[]}"#,                                       ".input",          "JSON object"),
        (r#"{"type":"tool_result","tool_use_id":"i","content":[{"type":"tool_use","id":"i"}]}"#,        ".content[0].type", "tool_use"),
        (r#"{"type":"text","text":"x","content":"y"}"#,                                                 ".content",        "no such field"),
    ];
    for (block, below, word) in cases {
        let messages = format!(r#""messages":[{{"role":"user","content":[{block}]}}]"#);
        let path = format!("messages[0].content[0]{below}");
        check(&anthropic_messages::CODEC, &openai_chat::CODEC, r#""model":"m""#, &[(&messages, &path, word)]);
    }
    check(&anthropic_messages::CODEC, &openai_chat::CODEC, r#""model":"m""#, &[
        (r#""messages":[{"role":"assistant","content":[{"type":"server_tool_use","id":"i","name":"n","input":{}},{"type":"web_search_tool_result","tool_use_id":"i","content":[]},{"type":"text","text":"x"}]}]"#, "-", ""), // the text contains the outcome
        (r#""messages":[{"role":"user","content":[{"type":"tool_result","tool_use_id":"i","content":[{"type":"tool_reference","tool_name":"f"}]}]}]"#, "-", ""),
    ]);
}

#[test]
#[rustfmt::skip]
fn clients_and_a_gemini_upstream() {
    check(&openai_chat::CODEC, &gemini::CODEC, r#""model":"m""#, &[
        (r#""messages":[{"role":"tool","tool_call_id":"x","content":"1"}]"#,                    "messages[0]", "no message contains the tool call"),
        (r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/picture"}}]}]"#, "messages[0].content[0]", "send the data"),
        (r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/a.pdf"}}]}]"#, "messages[0].content[0]", "send the data"),
        (r#""messages":[{"role":"system","content":[{"type":"image_url","image_url":{"url":"https://x/y.png"}}]}]"#, "messages[0].content[0]", "text only"),
        (r#""messages":[],"parallel_tool_calls":false,"service_tier":"default","user":"u""#,   "-", ""),  // as Google's own chat endpoint does
    ]);
    check(&anthropic_messages::CODEC, &gemini::CODEC, r#""model":"m","max_tokens":9"#, &[
        (r#""messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://x/y"}}]}]"#, "messages[0].content[0]", "send the data"),
        (r#""messages":[{"role":"user","content":[{"type":"tool_result","tool_use_id":"x"}]}]"#, "messages[0].content[0]", "no message contains the tool call"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_gemini_client() {
    check(&gemini::CODEC, &openai_chat::CODEC, r#""contents":[]"#, &[
        // member                                                                       path                                     reason
        (r#""cachedContent":"projects/p/cachedContents/c""#,                            "cachedContent",                         "Google"),
        (r#""safety_settings":[],"labels":{},"model":"models/m""#,                      "-",                                     ""),
        (r#""tools":[{"googleSearch":{}}]"#,                                            "tools[0].googleSearch", "no web search"),
        (r#""tools":[{"function_declarations":[{"name":"f","behavior":"NON_BLOCKING"}]}]"#, "tools[0].function_declarations[0].behavior", "only blocking"),
        (r#""toolConfig":{"functionCallingConfig":{"allowedFunctionNames":["f","g"]}}"#, "toolConfig.functionCallingConfig.allowedFunctionNames", "ANY or VALIDATED"),
        (r#""toolConfig":{"functionCallingConfig":{"mode":"SOMETIMES"}}"#,              "toolConfig.functionCallingConfig.mode", "SOMETIMES"),
        (r#""toolConfig":{"retrievalConfig":{}}"#,                                      "toolConfig.retrievalConfig",            "no such field"),
        (r#""generationConfig":{"candidateCount":2}"#,                                  "generationConfig.candidateCount",       "one candidate"),
        (r#""generationConfig":{"candidateCount":1,"responseModalities":["TEXT"]}"#,    "-",                                     ""),
        (r#""generationConfig":{"responseModalities":["IMAGE"]}"#,                      "generationConfig.responseModalities",   "only text"),
        (r#""generation_config":{"response_logprobs":true}"#,                           "-",                                     ""),
        (r#""generationConfig":{"speechConfig":{}}"#,                                   "generationConfig.speechConfig",         "no such field"),
        (r#""generationConfig":{"topK":1.5}"#,                                          "generationConfig.topK",                 "non-negative integer"),
        (r#""generationConfig":{"responseMimeType":"text/x.enum","responseSchema":{}}"#, "generationConfig.responseMimeType",    "text/x.enum"),
        (r#""generationConfig":{"responseSchema":{}}"#,                                 "generationConfig.responseMimeType",     "application/json"),
        (r#""generationConfig":{"thinkingConfig":{"thinkingLevel":"SOME"}}"#,           "generationConfig.thinkingConfig.thinkingLevel", "SOME"),
        (r#""generationConfig":{"maxOutputTokens":-1}"#,                                "generationConfig.maxOutputTokens",      "expected u64"),
        (r#""generationConfig":{"topP":0.5,"top_p":0.7}"#,                              "generationConfig.top_p",                 ""),  // duplicate field
    ]);
    let parts: &[(&str, &str, &str)] = &[
        (r#"{"inlineData":{"mimeType":"video/mp4","data":""}}"#,                        ".inlineData.mimeType",       "video/mp4"),
        (r#"{"inline_data":{"data":""}}"#,                                              ".inline_data.mimeType",      "missing"),
        (r#"{"fileData":{"mimeType":"image/png","fileUri":"gs://b/o.png"}}"#,           ".fileData.fileUri",          "http"),
        (r#"{"executableCode":{"code":"x"}}"#,                                          ".executableCode",            "no such field"),
        (r#"{"hologram":{}}"#,                                                          ".hologram",                  "no such field"),
        (r#"{"text":"x","videoMetadata":{}}"#,                                          ".videoMetadata",             "no such field"),
        (r#"{"functionCall":{"name":"f","args":[1]}}"#,                                 ".functionCall.args",         "JSON object"),
        (r#"{"functionResponse":{"name":"f","response":{}}}"#,                          ".functionResponse.name",     "no unanswered call"),
        (r#"{"functionResponse":{"id":"i","name":"f","parts":[{"fileData":{}}]}}"#,     ".functionResponse.parts[0].fileData.fileUri", "missing"),
        (r#"{"functionResponse":{"id":"i","name":"f","parts":[{"text":"x"}]}}"#,        ".functionResponse.parts[0].inlineData", "data only"),
    ];
    for (part, below, word) in parts {
        let contents = format!(r#""contents":[{{"role":"user","parts":[{part}]}}]"#);
        let path = format!("contents[0].parts[0]{below}");
        check_body(&contents, (&path, word));
    }
    check_body(r#""labels":{}"#, ("contents", "missing"));
}

/// Checks the rejection of a Gemini request that has only `members`.
fn check_body(members: &str, (path, word): (&str, &str)) {
    let (refused_path, message) = refused(&gemini::CODEC, &openai_chat::CODEC, &format!("{{{members}}}"));
    assert_eq!(refused_path, path, "{members}: {message}");
    assert!(message.contains(word), "{members}: {message}");
}

#[test]
#[rustfmt::skip]
fn a_converse_upstream() {
    check(&openai_chat::CODEC, &bedrock_converse::CODEC, r#""model":"m""#, &[
        (r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"https://x/y.png"}}]}]"#, "messages[0].content[0]", "send the data"),
        (r#""messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/tiff;base64,eA=="}}]}]"#, "messages[0].content[0]", "image/tiff"),
        (r#""messages":[{"role":"system","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,eA=="}}]}]"#, "messages[0].content[0]", "text only"),
        (r#""messages":[],"service_tier":"scale""#,                                             "service_tier",      "scale"),
        (r#""messages":[],"frequency_penalty":1,"seed":7,"user":"u","service_tier":"auto""#,     "-",                 ""),  // as with Anthropic
    ]);
    check(&anthropic_messages::CODEC, &bedrock_converse::CODEC, r#""model":"m","max_tokens":9"#, &[
        (r#""messages":[{"role":"user","content":[{"type":"document","source":{"type":"url","url":"https://x/y.pdf"}}]}]"#, "messages[0].content[0]", "send the data"),
        (r#""messages":[{"role":"user","content":[{"type":"document","source":{"type":"base64","media_type":"image/png","data":"eA=="}}]}]"#, "messages[0].content[0]", "image/png"),
        (r#""messages":[{"role":"user","content":[{"type":"tool_result","tool_use_id":"i","content":[{"type":"image","source":{"type":"url","url":"https://x"}}]}]}]"#, "messages[0].content[0].content[0]", "send the data"),
    ]);
}

/// Converse cannot express some tool options. They are rejected unless the model's vendor has a field for them.
#[test]
fn converse_tool_options_depend_on_the_vendor() {
    let call = r#"{"role":"assistant","tool_calls":[{"id":"c","function":{"name":"f","arguments":"{}"}}]}"#;
    let claude = "anthropic.claude-x";
    let profile = "arn:aws:bedrock:r:1:p/x";
    let llama = "meta.llama3";
    #[rustfmt::skip]
    let cases = [
        // model   messages  member                            refused
        (claude,   call,     r#""tool_choice":"none""#,        None),
        (profile,  call,     r#""tool_choice":"none""#,        None),
        (llama,    "",       r#""tool_choice":"none""#,        None),  // the tools are left out
        (claude,   "",       r#""parallel_tool_calls":false"#, None),
        (llama,    "",       r#""parallel_tool_calls":false"#, Some("parallel_tool_calls")),
        (llama,    "",       r#""parallel_tool_calls":true"#,  None),
    ];
    for (model, messages, member, refused) in cases {
        let tools = r#""tools":[{"type":"function","function":{"name":"f"}}]"#;
        let body = format!(r#"{{"model":"m","messages":[{messages}],{tools},{member}}}"#);
        let request = (openai_chat::CODEC.decode_request)(body.as_bytes()).unwrap();
        let target = EncodeTarget {
            model,
            rules: ModelRules::built_in(Schema::OpenAi, model),
            output_cap: None,
            model_max_output: None,
            fields: ChatFields::OPENAI,
            capacity: 0,
        };
        let sent = (bedrock_converse::CODEC.encode_request)(&request, &target);
        let path = sent.err().map(|error| error.param.unwrap_or_default());
        assert_eq!(path.as_deref(), refused, "{model} {member}");
    }
}

/// Malformed bodies cause an error, never a panic or a stack overflow.
#[test]
fn malformed_bodies_are_rejected() {
    let nested = format!(
        r#"{{"model":"m","messages":[{{"role":"user","content":{}"x"{}}}]}}"#,
        r#"[{"type":"tool_result","tool_use_id":"i","content":"#.repeat(20_000),
        "}]".repeat(20_000),
    );
    let open = "[".repeat(100_000);
    for codec in [
        &openai_chat::CODEC,
        &anthropic_messages::CODEC,
        &gemini::CODEC,
        &bedrock_converse::CODEC,
        &cohere_chat::CODEC,
    ] {
        for body in ["", "null", "[]", "{", r#""x""#, "{}", &nested, &open] {
            assert!((codec.decode_request)(body.as_bytes()).is_err(), "{body:.40}");
        }
        for body in ["", "null", "[]", "{", "{}", &open] {
            assert!((codec.decode_reply)(body.as_bytes()).is_err(), "{body:.40}");
        }
        for data in ["", "[]x", "{", "7", &open] {
            let decoded = (codec.decoder)().decode(None, data.as_bytes(), &mut Vec::new());
            assert!(decoded.is_err(), "{data:.40}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_responses_client() {
    check(&openai_responses::CODEC, &anthropic_messages::CODEC, r#""model":"m""#, &[
        // member                                                               path                       reason
        (r#""previous_response_id":"resp_1""#,                                  "previous_response_id",    "whole conversation"),
        (r#""conversation":{"id":"c"}"#,                                        "conversation",            "whole conversation"),
        (r#""background":true"#,                                                "background",              "background"),
        (r#""background":false,"previous_response_id":null,"store":true"#,      "-",                       ""),
        (r#""prompt":{"id":"p"}"#,                                              "prompt",                  "stored"),
        (r#""moderation":{"model":"m"}"#,                                       "moderation",              "no such field"),
        (r#""top_logprobs":3"#,                                                 "-",                       ""), // no effect alone
        (r#""include":["message.output_text.logprobs"]"#,                       "include",                 "log prob"),
        (r#""include":["reasoning.encrypted_content","web_search_call.action.sources"]"#, "-",             ""),
        (r#""service_tier":"flex""#,                                            "service_tier",            "flex"),
        (r#""reasoning":{"effort":"huge"}"#,                                    "reasoning.effort",        "huge"),
        (r#""reasoning":{"mode":"pro"}"#,                                       "reasoning.mode",          "standard reasoning mode"),
        (r#""text":{"format":{"type":"grammar"}}"#,                             "text.format.type",        "grammar"),
        (r#""tools":[{"type":"web_search"}]"#,                                  "-",                       ""),
        (r#""tools":[{"type":"web_search","external_web_access":false},{"type":"tool_search"}]"#, "-",     ""), // as Codex sends it
        (r#""tools":[{"type":"function","name":"f"},{"type":"code_interpreter","container":{}}]"#, "tools[1].type", "code_interpreter"),
        (r#""tools":[{"type":"namespace","name":"n","tools":[{"type":"mcp"}]}]"#, "tools[0].tools[0].type", "mcp"),
        (r#""tools":[{"type":"function","name":"f","allowed_callers":["programmatic"]}]"#, "tools[0].allowed_callers", "only direct"),
        (r#""tools":[{"type":"function","name":"n__f"},{"type":"namespace","name":"n","tools":[{"type":"function","name":"f"}]}]"#, "tools[1].tools[0].name", "another tool"),
        (r#""tool_choice":{"type":"file_search"}"#,                             "tool_choice.type",        "file_search"),
        (r#""input":[{"type":"item_reference","id":"msg_1"}]"#,                 "input[0].type",           "does not store"),
        (r#""input":[{"type":"computer_call","id":"c"}]"#,                      "input[0].type",           "computer_call"),
        (r#""input":[{"role":"robot","content":"x"}]"#,                         "input[0].role",           "robot"),
        (r#""input":[{"role":"user","content":[{"type":"input_audio"}]}]"#,     "input[0].content[0].type", "input_audio"),
        (r#""input":[{"role":"user","content":[{"type":"input_image","file_id":"f"}]}]"#, "input[0].content[0].file_id", "image_url"),
        (r#""input":[{"role":"user","content":[{"type":"input_file","file_id":"f"}]}]"#,  "input[0].content[0].file_id", "file_data"),
        (r#""input":[{"role":"user","content":[{"type":"input_file","file_url":"gs://x"}]}]"#, "input[0].content[0].file_url", "http"),
        (r#""input":[{"type":"function_call_output","output":"x"}]"#,           "input[0].call_id",        "missing"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_cohere_client() {
    check(&cohere_chat::CODEC, &anthropic_messages::CODEC, r#""model":"m""#, &[
        // member                                                               path                       reason
        (r#""safety_mode":"STRICT","priority":1,"citation_options":{"mode":"OFF"}"#, "-",                  ""), // about Cohere's own prompts
        (r#""citation_options":{"mode":"FAST"}"#,                               "citation_options.mode",   "only Cohere models"),
        (r#""connectors":[{"id":"web-search"}]"#,                               "connectors",              "no such field"),
        (r#""tool_choice":"auto""#,                                             "tool_choice",             "REQUIRED or NONE"),
        (r#""tools":[{"type":"function"}]"#,                                    "tools[0].function",       "missing"),
        (r#""response_format":{"type":"xml"}"#,                                 "response_format.type",    "xml"),
        (r#""response_format":{"type":"json_object","schema":{"type":"object"}}"#, "-",                    ""), // as Cohere's guides have it
        (r#""thinking":{"type":"sometimes"}"#,                                  "thinking.type",           "sometimes"),
        (r#""logprobs":true"#,                                                  "logprobs",                "log prob"),
        (r#""documents":["a",{"id":"b","data":{"title":"t","text":"c"}},{"data":"d"}]"#, "-",              ""),
        (r#""documents":["a",{"id":"b"}]"#,                                     "documents[1].data",       "missing"),
        (r#""documents":[7]"#,                                                  "documents[0]",            "expected an object"),
        (r#""documents":[[[]]]"#,                                               "documents[0]",            "expected an object"),
        (r#""documents":[[]]"#,                                                 "documents[0]",            "expected an object"),
        (r#""messages":[{"role":"user","content":"\ud83d "}]"#,                 "messages[0].content",     "unpaired UTF-16 surrogate"),
        (r#""messages":[{"role":"user","content":"\udc00"}]"#,                  "messages[0].content",     "unpaired UTF-16 surrogate"),
        (r#""messages":[{"role":"chatbot","content":"x"}]"#,                    "messages[0].role",        "chatbot"),
        (r#""messages":[{"role":"tool","content":"x"}]"#,                       "messages[0].tool_call_id", "missing"),
        (r#""messages":[{"role":"user","content":[{"type":"video"}]}]"#,        "messages[0].content[0].type", "video"),
        (r#""messages":[{"role":"assistant","content":[{"type":"text","text":"x"}],"citations":[{}]}]"#, "-", ""), // sent back as it came
    ]);
}

#[test]
#[rustfmt::skip]
fn a_cohere_upstream() {
    check(&openai_chat::CODEC, &cohere_chat::CODEC, r#""model":"m""#, &[
        (r#""logprobs":true,"top_logprobs":2"#,                                 "logprobs",                "chosen tokens"),
        (r#""logprobs":true,"parallel_tool_calls":false,"user":"u","service_tier":"auto""#, "-",           ""), // as Cohere's own chat endpoint
        (r#""messages":[{"role":"user","content":[{"type":"file","file":{"file_data":"data:application/pdf;base64,eA=="}}]}]"#, "messages[0].content[0]", "send the text"),
        (r#""messages":[{"role":"user","content":[{"type":"input_audio","input_audio":{"data":"AA==","format":"wav"}}]}]"#, "messages[0].content[0]", "audio input"),
        (r#""messages":[{"role":"system","content":[{"type":"image_url","image_url":{"url":"https://x/y.png"}}]}]"#, "messages[0].content[0]", "text only"),
    ]);
}
