//! Tests provider-specific fields sent by clients of other dialects.

use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};

use super::{Additions, ApiSupport, Project, Target, prepare};
use crate::edit::BodyEdits;
use crate::endpoint::Endpoint::{self, ChatCompletions, Responses};
use crate::endpoint::Schema::{self, Anthropic, Cohere, GcpVertexAi};
use crate::peek::peek;

/// The body that is sent, or the path that is refused.
fn sent(endpoint: Endpoint, schema: Schema, members: &Value) -> Result<Value, String> {
    let messages = json!([{"role": "user", "content": "Hello?"}]);
    let mut body = json!({"model": "m", "temperature": 0.5});
    body[if endpoint == Responses { "input" } else { "messages" }] = messages;
    body.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    let body = Bytes::from(body.to_string());
    let target = Target {
        schema,
        version: None,
        prefix: None,
        project: Some(Project { name: "p", region: "global" }),
        model: if schema == Anthropic { "claude-sonnet-4-5" } else { "gemini-2.5-flash" },
        edits: &BodyEdits::default(),
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    };
    match prepare(endpoint, &HeaderMap::new(), &body, &peek(endpoint, &body).unwrap(), &target) {
        Ok(request) => Ok(serde_json::from_slice(&request.body.concat()).unwrap()),
        Err(refused) => Err(refused.param.unwrap()),
    }
}

#[test]
#[rustfmt::skip]
fn provider_fields_reach_only_their_provider() {
    let off = json!([{"category": "HARM_CATEGORY_HARASSMENT", "threshold": "OFF"}]);
    let function = json!({"type": "function", "function": {"name": "f", "parameters": {"type": "object"}}});
    let search = json!({"type": "web_search_20250305", "name": "web_search", "max_uses": 2});
    let rows = [
        // a client sends                                                    to           where it goes                              what is there
        (json!({"safetySettings": off}),                                     GcpVertexAi, "/safetySettings",                         Ok(off.clone())),
        (json!({"safety_settings": off}),                                    GcpVertexAi, "/safetySettings",                         Ok(off.clone())),
        (json!({"generationConfig": {"media_resolution": "LOW"}}),           GcpVertexAi, "/generationConfig",                       Ok(json!({"temperature": 0.5, "mediaResolution": "LOW"}))),
        (json!({"generation_config": {"temperature": 1}}),                   GcpVertexAi, "/generationConfig/temperature",           Ok(json!(1))),
        (json!({"extra_body": {"google": {"thinking_config": {"thinking_budget": 9}, "cached_content": "c"}}}), GcpVertexAi, "/cachedContent", Ok(json!("c"))),
        (json!({"extra_body": {"google": {"thinking_config": {"thinking_budget": 9}}}}), GcpVertexAi, "/generationConfig/thinkingConfig", Ok(json!({"thinking_budget": 9}))),
        (json!({"tools": [{"type": "google_search"}]}),                      GcpVertexAi, "/tools",                                  Ok(json!([{"googleSearch": {}}]))),
        (json!({"tools": [{"type": "enterprise_search"}]}),                  GcpVertexAi, "/tools/0",                                Ok(json!({"enterpriseWebSearch": {}}))),
        (json!({"tools": [{"googleSearch": {"excludeDomains": ["a"]}}, function]}), GcpVertexAi, "/tools/1",                         Ok(json!({"googleSearch": {"excludeDomains": ["a"]}}))),
        (json!({"tools": [search, function]}),                               Anthropic,   "/tools/1",                                Ok(search.clone())),
        (json!({"container": "c"}),                                          Anthropic,   "/container",                              Ok(json!("c"))),
        (json!({"documents": ["a"]}),                                        Cohere,      "/documents",                              Ok(json!(["a"]))),
        (json!({"safety_mode": "STRICT"}),                                   Cohere,      "/safety_mode",                            Ok(json!("STRICT"))),
        (json!({"safety_mode": "STRICT"}),                                   Anthropic,   "/safety_mode",                            Ok(Value::Null)),
        (json!({"documents": ["a"]}),                                        GcpVertexAi, "",                                        Err("documents")),
        (json!({"safetySettings": off, "labels": {"a": "b"}}),               Anthropic,   "/safetySettings",                         Ok(Value::Null)),
        (json!({"tools": [{"type": "google_search"}]}),                      Anthropic,   "",                                        Err("tools[0]")),
        (json!({"cachedContent": "c"}),                                      Anthropic,   "",                                        Err("cachedContent")),
        (json!({"tools": [function, search]}),                               GcpVertexAi, "",                                        Err("tools[1]")),
        (json!({"extra_body": {"regex": "a"}}),                              GcpVertexAi, "",                                        Err("extra_body.regex")),
    ];
    for (members, schema, pointer, want) in rows {
        let got = sent(ChatCompletions, schema, &members);
        let got = got.map(|body| body.pointer(pointer).cloned().unwrap_or_default());
        assert_eq!(got, want.map_err(str::to_owned), "{members} to {schema:?}");
    }
}

#[test]
fn responses_clients_can_send_provider_fields() {
    let fields = json!({"tools": [{"type": "google_search"}], "safetySettings": []});
    let body = sent(Responses, GcpVertexAi, &fields).unwrap();
    assert_eq!((&body["tools"], &body["safetySettings"]), (&json!([{"googleSearch": {}}]), &json!([])));
    assert_eq!(sent(Responses, Anthropic, &fields), Err("tools[0]".to_owned()));
}
