//! Tests the detection of hosted tools, fallbacks and compaction, and of their limits.

use super::ToolKind::{self, Call, Fetch, FileSearch, Image, Other, WebSearch};
use super::{HostedTool, MAX_TOOLS};
use crate::bound::{Bound, ImageRule, bound};
use crate::endpoint::Endpoint::{
    self, ChatCompletions as Chat, GenerateContent as Gemini, Messages, Responses,
};

fn bounded(endpoint: Endpoint, fields: &str) -> Bound {
    bound(endpoint, format!("{{{fields}}}").as_bytes(), ImageRule::UNKNOWN)
}

fn unlimited(kind: ToolKind) -> HostedTool {
    HostedTool { kind, max_uses: None }
}

fn at_most(uses: u64, kind: ToolKind) -> HostedTool {
    HostedTool { kind, max_uses: Some(uses) }
}

fn call(model: Option<&str>, max_tokens: Option<u64>) -> ToolKind {
    Call { model: model.map(str::to_owned), max_tokens }
}

#[test]
fn finds_the_tools_that_the_provider_runs() {
    let image = |model: &str| unlimited(Image { model: model.to_owned() });
    #[rustfmt::skip]
    let rows = [
        (Chat,      r#"{"type":"function","function":{"name":"web_search"}}"#,            vec![],                      "a function, whatever its name"),
        (Messages,  r#"{"name":"web_fetch","input_schema":{"type":"object"}}"#,           vec![],                      "Anthropic's have no type"),
        (Gemini,    r#"{"functionDeclarations":[{"name":"f"}],"googleSearch":null}"#,     vec![],                      "Google's"),
        (Messages,  r#"{"type":"bash_20250124","name":"bash"}"#,                          vec![],                      "the client runs it"),
        (Responses, r#"{"type":"shell","environment":{"type":"local"}}"#,                 vec![],                      "a local shell"),
        (Responses, r#"{"type":"shell","environment":{"type":"container_auto"}}"#,        vec![unlimited(Other)],      "a hosted shell"),
        (Responses, r#"{"type":"web_search_preview_2025_03_11"},{"type":"file_search"}"#, vec![unlimited(WebSearch), unlimited(FileSearch)], "searches"),
        (Gemini,    r#"{"google_search":{},"urlContext":{}}"#,                            vec![unlimited(WebSearch), unlimited(Other)], "two in one object"),
        (Responses, r#"{"type":"code_interpreter"},{"type":"mcp"}"#,                      vec![unlimited(Other)],      "results of unknown size"),
        (Responses, r#"{"type":"image_generation"}"#,                                     vec![image("gpt-image-1")],  "OpenAI's default model"),
        (Responses, r#"{"type":"image_generation","model":"gpt-image-2"}"#,               vec![image("gpt-image-2")],  "a named model"),
        (Responses, r#"{"type":"time_travel"}"#,                                          vec![unlimited(Other)],      "an unknown tool may be hosted"),
        (Gemini,    r#"{"timeTravel":{}}"#,                                               vec![unlimited(Other)],      "also at Google"),
        (Messages,  r#"{"type":"time_travel_20270101","name":"t","max_uses":2}"#,         vec![at_most(2, Other)],     "also at Anthropic"),
        (Messages,  r#"{"type":"web_search_20250305","max_uses":3}"#,                     vec![at_most(3, WebSearch)], "max_uses"),
        (Responses, r#"{"type":"web_search","max_uses":3}"#,                              vec![unlimited(WebSearch)],  "OpenAI has no max_uses"),
        (Messages,  r#"{"type":"web_search_20250305","max_uses":-1}"#,                    vec![unlimited(WebSearch)],  "an invalid limit is none"),
        (Messages,  r#"{"type":"web_search_20250305","max_uses":3},{"type":"web_search_20260209","max_uses":2}"#, vec![at_most(5, WebSearch)], "limits add up"),
        (Messages,  r#"{"type":"web_search_20250305","max_uses":3},{"type":"web_search_20260209"}"#, vec![unlimited(WebSearch)], "unless one is missing"),
        (Messages,  r#"{"type":"web_fetch_20250910","max_uses":2,"max_content_tokens":900}"#, vec![at_most(2, Fetch { max_tokens: Some(900) })], "pages of limited size"),
        (Messages,  r#"{"type":"advisor_20260301","model":"opus","max_tokens":70}"#,      vec![unlimited(call(Some("opus"), Some(70)))], "a second model"),
    ];
    for (endpoint, tools, expected, why) in rows {
        assert_eq!(bounded(endpoint, &format!(r#""tools":[{tools}]"#)).hosted, expected, "{why}");
    }
}

#[test]
fn finds_hosted_work_outside_the_tools_field() {
    let once = |model| at_most(1, call(model, None));
    #[rustfmt::skip]
    let rows = [
        (Chat,      r#""web_search_options":{}"#,                                          vec![at_most(1, WebSearch)], "search models search once"),
        (Chat,      r#""plugins":[{"id":"web"}]"#,                                         vec![unlimited(Other)],      "OpenRouter's plugins"),
        (Chat,      r#""models":["a","b"]"#,                                               vec![once(Some("a")), once(Some("b"))], "OpenRouter's fallbacks"),
        (Messages,  r#""fallbacks":[{"model":"a","max_tokens":70}]"#,                      vec![at_most(1, call(Some("a"), Some(70)))], "Anthropic's fallbacks"),
        (Messages,  r#""mcp_servers":[{"type":"url","url":"https://a/b"}]"#,               vec![unlimited(Other)],      "remote tools"),
        (Messages,  r#""mcp_servers":[],"fallbacks":[],"container":null"#,                 vec![],                      "empty fields"),
        (Messages,  r#""container":{"skills":[]}"#,                                        vec![unlimited(Other)],      "a container"),
        (Messages,  r#""context_management":{"edits":[{"type":"compact_20260112"}]}"#,     vec![once(None)],            "compaction is another call"),
        (Responses, r#""context_management":[{"type":"compaction"}]"#,                     vec![once(None)],            "also at OpenAI"),
        (Messages,  r#""context_management":{"edits":[{"type":"clear_thinking_20251015"}]}"#, vec![],                   "clearing is free"),
        (Responses, r#""input":[{"type":"additional_tools","tools":[{"type":"web_search"}]}]"#, vec![unlimited(WebSearch)], "added in the conversation"),
        (Messages,  r#""messages":[{"content":[{"type":"tool_addition","tool":{"type":"tool_definition","definition":{"type":"web_search_20250305"}}}]}]"#,
            vec![unlimited(WebSearch)], "also at Anthropic"),
        (Responses, r#""input":"web_search""#,                                             vec![],                      "only text"),
    ];
    for (endpoint, fields, expected, why) in rows {
        assert_eq!(bounded(endpoint, fields).hosted, expected, "{why}");
    }
}

#[test]
fn max_tool_calls_limits_every_hosted_tool() {
    let tools = r#""tools":[{"type":"web_search"},{"type":"file_search"},{"type":"time_travel"}]"#;
    #[rustfmt::skip]
    let rows = [
        (Responses, "2",    Some(2), "each tool may use all calls"),
        (Responses, "null", None,    "no limit"),
        (Responses, "2.5",  None,    "an invalid limit is none"),
        (Chat,      "2",    None,    "only the Responses API enforces it"),
    ];
    for (endpoint, limit, max_uses, why) in rows {
        let expected = [WebSearch, FileSearch, Other].map(|kind| HostedTool { kind, max_uses });
        assert_eq!(
            bounded(endpoint, &format!(r#"{tools},"max_tool_calls":{limit}"#)).hosted,
            expected,
            "{why}"
        );
    }
    let compacts = bounded(Responses, r#""max_tool_calls":0,"context_management":[{"type":"compaction"}]"#);
    assert_eq!(compacts.hosted, [at_most(1, call(None, None))], "compaction is not a tool call");
}

#[test]
fn predefined_tools_add_their_definition_to_the_input() {
    // Anthropic's pricing page lists these tokens for each tool's definition.
    for (kind, tokens) in [("bash_20250124", 245), ("text_editor_20250429", 700), ("computer_20250124", 735)]
    {
        let input = |kind: &str| bounded(Messages, &format!(r#""tools":[{{"type":"{kind}"}}]"#)).input;
        assert!(input(kind) >= input("custom") + tokens, "{kind}");
    }
}

#[test]
fn lists_every_other_model_that_a_request_names() {
    #[rustfmt::skip]
    let rows: [(Endpoint, &str, &[&str], &str); 4] = [
        (Messages,  r#""tools":[{"type":"advisor_20260301","model":"a"}],"fallbacks":[{"model":"b"}]"#, &["a", "b"], "an advisor and a fallback"),
        (Responses, r#""tools":[{"type":"image_generation"},{"type":"web_search"}]"#,      &["gpt-image-1"], "an implied image model"),
        (Messages,  r#""tools":[{"type":"advisor_20260301","mod\u0065l":"\u0061"}]"#,      &["a"],           "escapes do not hide it"),
        (Messages,  r#""model":"m","compaction":{},"tools":[{"name":"f","model":"a"}]"#,   &[],              "only the main model"),
    ];
    for (endpoint, fields, expected, why) in rows {
        assert_eq!(bounded(endpoint, fields).other_models().collect::<Vec<_>>(), expected, "{why}");
    }
}

#[test]
fn too_many_models_are_not_silently_dropped() {
    let names: Vec<String> = (0..1_000).map(|number| format!("m{number}")).collect();
    let found = bounded(Chat, &format!(r#""models":{names:?}"#));
    assert_eq!(found.hosted.len(), MAX_TOOLS + 1);
    let last = found.other_models().last().unwrap();
    assert!(!names.iter().any(|name| name == last), "the rest must count as a model that nobody allows");
}
