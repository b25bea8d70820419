//! Failures inside a 200 response, from every API to every API. They never look like a complete response.

use std::fmt::Write as _;
use std::time::Duration;

use http::Request;
use hyper::body::Bytes;
use serde_json::Value;
use tollgate_harness::formats::{Format, OUTPUT_TOKENS, event};
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, route};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestResponse};

const TOO_LONG: &str = r#"{"type":"error","error":{"code":400,"message":"maximum context length is 8"}}"#;
const OVERLOADED: &str = r#"{"type":"error","error":{"type":"overloaded_error","message":"busy"}}"#;
/// Longer than the bodies that are parsed in full.
const PADDING: usize = 1_000;

/// The model `BACKEND/BEHAVIOR` selects an API and what the mock does.
async fn start() -> (Gateway, Mock) {
    let mock = Mock::start(script).await;
    let address = mock.address.to_string();
    let mut manifest = GATEWAY.to_owned();
    let mut rules = String::new();
    for (name, schema, model) in [
        ("chat", "{name: OpenAI}", "*"),
        ("responses", "{name: OpenAI}", "codex-*"),
        ("messages", "{name: Anthropic}", "*"),
        ("gemini", "{name: GCPVertexAI, prefix: v1beta}", "*"),
        ("cohere", "{name: Cohere}", "*"),
    ] {
        manifest += &backend(name, schema, &address);
        writeln!(rules, "  - {{models: ['{name}/*'], backendRefs: [{{name: {name}, model: '{model}'}}]}}")
            .unwrap();
    }
    (Gateway::start(&(manifest + &route("all", "", &rules))).await, mock)
}

fn script(request: &Request<Bytes>) -> Script {
    let path = request.uri().path();
    let body = serde_json::from_slice::<Value>(request.body()).unwrap();
    let format = Format::at(path);
    let stream = body["stream"] == true || path.contains(":stream");
    let is = |behavior| body["model"].as_str().unwrap_or(path).contains(behavior);
    if let Some(error) = is("too-long").then_some(TOO_LONG).or(is("busy").then_some(OVERLOADED)) {
        let events = vec![format.stream(&[]).remove(0), event(error)];
        let late = Script::stream(events).with(1, Step::Pause(Duration::from_millis(20)));
        return if stream { late } else { Script::json(200, error) };
    }
    #[rustfmt::skip]
    let reasons = [
        // normal                    failed                          unknown
        (r#""stop""#,                r#""error""#,                   r#""new""#),
        (r#""status":"completed""#,  r#""status":"failed""#,         r#""status":"new""#),
        (r#""end_turn""#,            "",                             r#""new""#),
        (r#""STOP""#,                r#""MALFORMED_FUNCTION_CALL""#, r#""NEW""#),
        (r#""COMPLETE""#,            r#""ERROR""#,                   r#""NEW""#),
    ];
    let end = |text: String| {
        reasons.iter().fold(text, |text, (normal, failed, unknown)| {
            text.replace(normal, if is("fails") { failed } else { unknown })
        })
    };
    let output = "x".repeat(PADDING);
    if stream {
        Script::stream(format.stream(&[&output]).into_iter().map(end).collect())
    } else {
        Script::json(200, end(format.response(&output)))
    }
}

fn looks_complete(response: &TestResponse) -> bool {
    let text = response.text();
    let last_response = text.rsplit_once(r#""object":"response""#).map(|(_, rest)| rest);
    let status = last_response.and_then(|rest| rest.split_once(r#""status":"#)).map(|(_, status)| status);
    status.is_some_and(|status| status.starts_with(r#""completed""#))
        || [r#""stop""#, r#""end_turn""#, r#""STOP""#, r#""COMPLETE""#].iter().any(|end| text.contains(end))
}

#[tokio::test]
async fn a_failed_generation_is_an_error_and_is_charged() {
    let (gateway, _mock) = start().await;
    for backend in ["chat", "responses", "gemini", "cohere"] {
        let model = format!("{backend}/fails");
        for client in Format::CONVERSATIONS {
            // A client of the provider's own API knows these finish reasons, and there is no fallback to try.
            let own_reasons =
                [(Format::Gemini, "gemini", "MALFORMED_FUNCTION_CALL"), (Format::Cohere, "cohere", "ERROR")];
            if let Some((.., reason)) =
                own_reasons.iter().find(|(api, name, _)| (*api, *name) == (client, backend))
            {
                for stream in [false, true] {
                    let response = gateway.send(&client.request(&model, "hi", stream)).await.expect(200);
                    assert!(response.text().contains(reason), "{response:?}");
                }
                continue;
            }
            gateway.send(&client.request(&model, "hi", false)).await.expect(502);
            let streamed = gateway.send(&client.request(&model, "hi", true)).await.expect(200);
            assert!(!looks_complete(&streamed), "{client:?} {model}: {streamed:?}");
            if client == Format::Chat {
                let last = streamed.events().pop().unwrap();
                assert!(last.json()["error"]["message"].is_string(), "{model}: {streamed:?}");
            }
            assert_eq!(gateway.logged(&streamed).await["end"], "upstream_cut", "{client:?} {model}");
        }
        let row = gateway.ledger_row(&model, 10).await;
        assert!(row["usage"]["output"].as_u64() >= Some(10 * OUTPUT_TOKENS), "{row}");
    }
}

#[tokio::test]
async fn an_unknown_finish_reason_keeps_the_output_but_is_not_complete() {
    let (gateway, _mock) = start().await;
    for backend in ["chat", "responses", "messages", "gemini", "cohere"] {
        for (client, stream) in Format::CONVERSATIONS.into_iter().flat_map(|api| [(api, false), (api, true)])
        {
            let request = client.request(&format!("{backend}/odd"), "hi", stream);
            let response = gateway.send(&request).await.expect(200);
            let has_output = response.text().contains(&"x".repeat(PADDING));
            assert!(has_output && !looks_complete(&response), "{client:?} {backend}: {response:?}");
        }
    }
}

#[tokio::test]
async fn an_error_before_any_output_has_its_own_status() {
    let (gateway, mock) = start().await;
    for backend in ["chat", "responses", "messages", "gemini"] {
        for (client, stream) in Format::CONVERSATIONS.into_iter().flat_map(|api| [(api, false), (api, true)])
        {
            let send = async |behavior| {
                gateway.send(&client.request(&format!("{backend}/{behavior}"), "hi", stream)).await
            };
            send("busy").await.expect(529);
            mock.take_requests();
            let response = send("too-long").await.expect(400);
            assert_eq!(mock.take_requests().len(), 1, "{client:?} {backend}: it is not retried");
            let error = &response.json()["error"];
            if client == Format::Messages {
                assert!(error["message"].as_str().unwrap().starts_with("prompt is too long"), "{error}");
            } else if client.schema() == "OpenAI" {
                assert_eq!(error["code"], "context_length_exceeded");
            }
        }
    }
}

#[tokio::test]
async fn an_account_at_its_spend_limit_fails_over_and_is_avoided_for_long() {
    const MONTHLY_CAP: &str = r#"{"type":"error","error":{"type":"rate_limit_error","message":"cap","details":{"error_code":"enforced_spend_limit_reached"}}}"#;
    const OWN_LIMIT: &str = r#"{"type":"error","error":{"type":"invalid_request_error","message":"You have reached your specified workspace API usage limits."}}"#;
    for (status, error) in [(429, MONTHLY_CAP), (400, OWN_LIMIT), (200, MONTHLY_CAP)] {
        let limited = Mock::start(move |_| Script::json(status, error)).await;
        let spare = Mock::start(|_| Script::json(200, Format::Messages.response("spare"))).await;
        let rules = "  - {models: ['*'], backendRefs: [{name: limited}, {name: spare, priority: 1}]}\n";
        let backends = anthropic("limited", &limited.address.to_string())
            + &anthropic("spare", &spare.address.to_string());
        let gateway = Gateway::start(&(GATEWAY.to_owned() + &backends + &route("all", "", rules))).await;
        for model in ["one", "another"] {
            let response = gateway.send(&Format::Chat.request(model, "hi", false)).await.expect(200);
            assert_eq!(Format::Chat.payload(&response), "spare");
        }
        assert_eq!(limited.take_requests().len(), 1, "{status}: the limit covers all models");
        let status = gateway.admin_json("/v1/status").await;
        let backends = status["backends"].as_array().unwrap().iter();
        let pause = backends.filter_map(|backend| backend["keys"][0]["rests_ms"].as_u64()).max();
        assert!(pause > Some(600_000), "{status}");
    }
}

#[tokio::test]
async fn the_error_shapes_of_compatible_servers_are_recognized() {
    const FLAT: &str = r#"{"object":"error","message":"bad","type":"BadRequestError","code":400}"#;
    let mock = Mock::start(|request| {
        let body: Value = serde_json::from_slice(request.body()).unwrap();
        let choice = format!(
            r#"{{"model":"m","choices":[{{"message":{{"content":"{}"}},"finish_reason":null,"error":{{"code":502}}}}],"usage":{{"prompt_tokens":1}}}}"#,
            "x".repeat(PADDING)
        );
        let cut = r#"{"id":"c","choices":[{"delta":{"tool_calls":[{"id":"c","function":{"name":"f","arguments":"{\"a\":"}}]}}]}"#;
        let stream = |first: String| Script::stream(vec![first, event("[DONE]")]);
        match (body["model"].as_str().unwrap(), body["stream"] == true) {
            ("flat", false) => Script::json(200, FLAT),
            ("flat", true) => stream(event(FLAT)),
            ("named", _) => stream("event: error\ndata: {\"message\":\"boom\"}\n\n".to_owned()),
            ("choice", _) => Script::json(200, choice),
            ("cut", _) => stream(event(cut)),
            ("empty", _) => stream(String::new()),
            _ => Script { headers: vec![("content-type", "text/html")], ..Script::json(200, "<html>") },
        }
    })
    .await;
    let rules = route("all", "", "  - {models: ['*'], backendRefs: [{name: chat}]}\n");
    let gateway = Gateway::start(
        &(GATEWAY.to_owned() + &backend("chat", "{name: OpenAI}", &mock.address.to_string()) + &rules),
    )
    .await;
    for client in [Format::Chat, Format::Messages] {
        for (model, stream, status) in [
            ("flat", false, 400),
            ("flat", true, 400),
            ("named", true, 502),
            ("choice", false, 502),
            ("page", false, 502),
        ] {
            assert_eq!(
                gateway.send(&client.request(model, "hi", stream)).await.status,
                status,
                "{client:?} {model}"
            );
        }
    }
    gateway.send(&Format::Messages.request("empty", "hi", true)).await.expect(502);
    let cut = gateway.send(&Format::Messages.request("cut", "hi", true)).await;
    assert!(cut.text().contains(r#""stop_reason":"max_tokens""#), "{cut:?}");
}
