//! The roles of texts, the replacement of tool results, and the paths of values, in each dialect.

use serde_json::{Value, json};

use crate::spans::{self, Format, Kind, Replacement, Span};

/// Each text that starts with a capital is the name of its own role.
fn bodies() -> Vec<Value> {
    vec![
        json!({"user": "Other", "reasoning_effort": "Parameter", "messages": [
            {"content": "System", "role": "developer"},
            {"role": "user", "content": [{"type": "text", "text": "User"}, {"type": "file", "file": {"filename": "File"}}]},
            {"role": "assistant", "content": "Assistant", "tool_calls": [{"type": "function", "function": {"name": "ToolCall"}}]},
            {"role": "tool", "content": "ToolResult"},
        ], "tools": [{"function": {"description": "ToolDefinition", "parameters": {"authorization": "ToolDefinition"}}}]}),
        json!({"instructions": "System", "reasoning": {"summary": "Parameter"}, "input": [
            {"type": "message", "role": "assistant", "content": [{"type": "output_text", "text": "Assistant"}]},
            {"type": "custom_tool_call", "input": "ToolCall"},
            {"output": [{"type": "input_text", "text": "ToolResult"}], "type": "function_call_output"},
        ], "tools": [{"type": "mcp", "authorization": "Parameter", "headers": {"x-key": "Parameter"}}]}),
        json!({"system": [{"text": "System"}], "mcp_servers": [{"authorization_token": "Parameter"}], "messages": [
            {"role": "assistant", "content": [{"type": "tool_use", "input": {"format": "ToolCall"}}]},
            {"role": "user", "content": [
                {"tool_use_id": "c", "type": "tool_result", "content": [{"type": "document", "title": "ToolResult"}]},
                {"type": "text", "text": "User"},
            ]},
        ]}),
        json!({"systemInstruction": {"parts": [{"text": "System"}]}, "contents": [
            {"parts": [{"text": "User"}, {"functionResponse": {"response": {"a": "ToolResult"}}}]},
            {"role": "model", "parts": [{"text": "Assistant"}, {"functionCall": {"args": {"a": "ToolCall"}}}]},
        ]}),
        json!({"result": {"content": [{"type": "text", "text": "ToolResult"}], "structuredContent": {"a": "ToolResult"}}}),
        json!({"method": "tools/call", "params": {"arguments": {"a": "ToolCall"}}}),
        json!({"result": {"tools": [{"description": "ToolDefinition"}]}}),
        json!({"input": ["User"], "metadata": {"size": "Other"}}),
    ]
}

fn visit(body: &Value, mut visitor: impl FnMut(Span<'_>) -> Option<&'static str>) -> Value {
    let replace = |text: &str| Replacement { range: 0..0, text: text.to_owned() };
    let new = spans::visit(body.to_string().as_bytes(), Format::API, &mut |span| {
        Vec::from_iter(visitor(span).map(replace))
    });
    new.map_or_else(|| body.clone(), |new| serde_json::from_slice(&new).unwrap())
}

#[test]
fn each_text_has_its_role() {
    for body in bodies() {
        let mut count = 0;
        visit(&body, |span| {
            if span.text.starts_with(char::is_uppercase) {
                assert_eq!(format!("{:?}", span.origin.role), span.text, "{body}");
                count += 1;
            }
            None
        });
        assert_eq!(
            count,
            body.to_string().split('"').filter(|text| text.starts_with(char::is_uppercase)).count()
        );
    }
}

#[test]
fn only_what_the_provider_needs_unchanged_is_a_parameter() {
    let url = "https://example.com/a.png?key=1";
    for (part, is_parameter) in [
        (json!({"image_url": {"url": url}}), true),
        (json!({"source": {"type": "url", "url": url}}), true),
        (json!({"fileData": {"fileUri": url}}), true),
        (json!({"citation": {"url": url}}), false),
        (json!({"text": url}), false),
        (json!({"detail": url}), false),
        (json!({"arguments": {"image_url": url}}), false),
    ] {
        let mut roles = Vec::new();
        visit(&part, |span| {
            roles.extend((span.text == url).then_some(span.origin.role == spans::Role::Parameter));
            None
        });
        assert_eq!(roles, [is_parameter], "{part}");
    }
}

#[test]
fn a_tool_result_is_replaced_whole_and_nothing_else_is() {
    #[rustfmt::skip]
    let rows = [
        ("/messages/3/content",                             json!("no")),
        ("/input/2/output",                                 json!("no")),
        ("/messages/1/content/0/content",                   json!("no")),
        ("/contents/0/parts/1/functionResponse/response",   json!({"error": "no"})),
        ("/result", json!({"content": [{"type": "text", "text": "no"}], "isError": true, "resultType": "complete"})),
    ];
    for (mut body, (pointer, notice)) in bodies().into_iter().zip(rows) {
        let new = visit(&body, |span| {
            span.origin.is_in_result.then_some(if span.kind == Kind::ToolResult { "no" } else { "x" })
        });
        *body.pointer_mut(pointer).unwrap() = notice;
        assert_eq!(new, body);
    }
}

#[test]
fn a_path_ends_before_the_names_that_a_client_has_chosen() {
    let mut paths = Vec::new();
    let body = &bodies()[2];
    visit(body, |span| {
        if matches!(span.text, "ToolCall" | "User") {
            paths.push(spans::path_at(body.to_string().as_bytes(), span.origin.offset.unwrap()));
        }
        None
    });
    assert_eq!(paths, ["messages[0].content[0].input", "messages[1].content[1].text"]);
}
