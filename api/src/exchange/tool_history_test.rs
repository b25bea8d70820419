//! Histories with hosted tool search, and with media in tool results, translate to every backend.

use serde_json::{Value, json};

use super::pairs_test::{BACKENDS, Backend};
use crate::endpoint::Endpoint::{GenerateContent, Responses};
use crate::endpoint::Schema;

#[test]
fn hosted_tool_search_leaves_only_the_tools_it_found() {
    let tool = json!({"type": "function", "name": "f", "defer_loading": true, "async": false});
    let user = json!({"role": "user", "content": "Hi"});
    let result = json!({"type": "function_call_output", "call_id": "c", "output": "4"});
    let searched = json!({"tools": [{"type": "tool_search"}], "input": [user,
        {"type": "tool_search_call", "call_id": null, "execution": "server", "arguments": {"paths": ["f"]}},
        {"type": "tool_search_output", "call_id": null, "execution": "server", "tools": [tool]},
        {"type": "function_call", "call_id": "c", "name": "f", "namespace": "f", "arguments": "{}"}, result]});
    let direct = json!({"tools": [tool], "input": [user,
        {"type": "function_call", "call_id": "c", "name": "f", "arguments": "{}"}, result]});
    for backend in BACKENDS {
        if backend.prepare(Responses, &searched).unwrap().translated {
            assert_eq!(backend.sent(Responses, &searched), backend.sent(Responses, &direct));
        }
    }
}

fn function_response(media: &Value) -> Value {
    json!({"tools": [{"functionDeclarations": [{"name": "f"}]}], "contents": [
        {"parts": [{"text": "Hi"}]},
        {"role": "model", "parts": [{"functionCall": {"name": "f"}}]},
        {"parts": [{"functionResponse": {"id": "f-1", "name": "f", "parts": [media],
            "response": {"chart": {"$ref": "a"}, "total": 4711}}}]}]})
}

#[test]
fn a_function_response_keeps_json_and_media() {
    let inline = json!({"inlineData": {"mimeType": "image/png", "data": "UElD", "displayName": "a"},
        "mediaResolution": {"level": "MEDIA_RESOLUTION_LOW"}});
    let linked = json!({"file_data": {"mime_type": "image/png", "file_uri": "https://example.com/UElD"}});
    for backend in BACKENDS {
        for media in [&inline, &linked] {
            let body = function_response(media);
            if backend.schema == Schema::AwsBedrock && *media == linked {
                assert!(
                    backend
                        .prepare(GenerateContent, &body)
                        .unwrap_err()
                        .message
                        .contains("image URLs are not supported")
                );
                continue;
            }
            let sent = backend.sent(GenerateContent, &body).to_string();
            assert!(sent.contains("4711") && sent.contains("UElD"), "{sent}");
        }
    }
    let llama =
        Backend::new(Schema::AwsBedrock, "meta.llama4").sent(GenerateContent, &function_response(&inline));
    assert_eq!(llama["messages"][2]["content"][1]["image"]["format"], "png", "outside the tool result");
}

#[test]
fn a_function_response_with_an_id_matches_a_call_without() {
    let body = function_response(&json!({"inlineData": {"mimeType": "image/png", "data": "UElD"}}));
    let messages = &Backend::chat_only("gpt-5").sent(GenerateContent, &body)["messages"];
    assert_eq!(messages[1]["tool_calls"][0]["id"], messages[2]["tool_call_id"]);
}
