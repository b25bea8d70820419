//! Content other than a model's text: files, batch results and tools.

use serde_json::{Value, json};
use tollgate_harness::TestRequest;
use tollgate_harness::gateway::{Gateway, Settings};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::request::form;

use super::{EMAIL, MASK_EMAIL, chat, guardrail, placeholder, results, start, start_with};
use crate::every_route::upstream::Upstream;
use crate::every_route::{post, routes, upload};

#[tokio::test]
async fn the_log_never_says_that_an_image_was_checked() {
    let upstream = Upstream::start().await;
    let image = json!({"type": "image_url", "image_url": {"url": "data:image/png;base64,iVBORw0KGgoAAAA="}});
    let with_image = chat(&[]).with("messages", json!([{"role": "user", "content": [image]}]));
    let requests = [
        with_image,
        form("/v1/files", &[], ("file", b"%PDF-1.7")),
        form("/v1/audio/transcriptions", &[("model", "gpt-test")], ("file", b"RIFF\0\0")),
    ];
    for (setting, status, result) in [("Allow", 200, "request unreadable"), ("Block", 400, "request blocked")]
    {
        let gateway =
            start(&upstream, &guardrail(&format!("{{name: a, detect: [secrets], unreadable: {setting}}}")))
                .await;
        for request in &requests {
            assert_eq!(results(&gateway, &gateway.send(request).await.expect(status)).await, [result]);
        }
    }
}

#[tokio::test]
async fn a_document_is_checked_or_called_too_large() {
    let upstream = Upstream::start().await;
    let file = |content: &[u8]| form("/v1/files", &[], ("file", content));
    let word = file(include_bytes!("../../../../api/documents/testdata/form.docx"));
    let huge = file(format!("%PDF-1.7\n1 0 obj [{}] endobj", " ".repeat(5 << 20)).as_bytes());

    let gateway = start(&upstream, &guardrail("{name: a, detect: [usSsn]}")).await;
    assert!(gateway.send(&word).await.expect(400).text().contains("SSN"));
    let passed = gateway.send(&huge).await.expect(200);
    assert_eq!(results(&gateway, &passed).await[..2], ["request unreadable", "request too_large"]);

    let gateway = start(&upstream, &guardrail("{name: a, detect: [iban], unreadable: Block}")).await;
    gateway.send(&word).await.expect(200);
    assert!(gateway.send(&huge).await.expect(400).text().contains("a file that is too large to check"));
}

#[tokio::test]
async fn only_a_binary_upload_may_exceed_what_can_be_checked() {
    let upstream = Upstream::start().await;
    let manifest = routes(&upstream) + &guardrail(MASK_EMAIL);
    let gateway = Gateway::with(Settings {
        manifest: &manifest,
        arguments: &["--max-body", "65536"],
        ..Settings::default()
    })
    .await;
    let file = |start: &str| {
        form("/v1/files", &[], ("file", format!("{start}{} end", "a ".repeat(50_000)).as_bytes()))
    };
    gateway.send(&file("text")).await.expect(413);
    assert_eq!(upstream.received_count(), 0);
    assert_eq!(
        results(&gateway, &gateway.send(&file("%PDF")).await.expect(200)).await[0],
        "request unreadable"
    );
    assert!(upstream.has_received(&format!("%PDF{} end", "a ".repeat(50_000))));
}

#[tokio::test]
async fn a_blocked_result_does_not_withhold_the_rest_of_its_batch() {
    let upstream = Upstream::start().await;
    let gateway = start(
        &upstream,
        &guardrail(&format!("{MASK_EMAIL}, {{name: word, words: [plans], applyTo: Responses}}")),
    )
    .await;
    let id = gateway.send(&upload("file-out")).await.expect(200).json()["id"].take();
    let line =
        |id, text: &str| json!({"custom_id": id, "response": {"body": {"text": text}}}).to_string() + "\n";
    upstream.store("file-out", line("a", EMAIL) + &line("b", "the plans") + &line("c", "fine"));
    let download = TestRequest::get(&format!("/v1/files/{}/content", super::text(&id)));
    let file = gateway.send(&download).await.expect(200);
    let lines: Vec<&str> = file.text().split_inclusive('\n').collect();
    assert_eq!([lines[0], lines[2]], [line("a", placeholder(lines[0])), line("c", "fine")]);
    let blocked: Value = serde_json::from_str(lines[1]).unwrap();
    assert_eq!(json!([blocked["custom_id"], blocked["error"]["code"]]), json!(["b", "content_filter"]));

    upstream.store("file-out", format!("name;mail\r\nAnn;{EMAIL}\r\n"));
    let file = gateway.send(&download).await.expect(200);
    assert_eq!(file.text(), format!("name;mail\r\nAnn;{}\r\n", placeholder(file.text())));
}

#[tokio::test]
async fn tool_descriptions_results_and_errors_are_masked() {
    let upstream = Upstream::with(|request| {
        let message: Value = serde_json::from_str(request.body()).ok()?;
        let mut reply = match (message["method"].as_str()?, message["params"]["arguments"]["fail"] == true) {
            ("tools/list", _) => {
                json!({"result": {"tools": [{"name": "echo", "description": EMAIL, "inputSchema": {}}]}})
            }
            ("tools/call", true) => json!({"error": {"code": 1, "message": EMAIL}}),
            ("tools/call", false) => json!({"result": {"content": [], "structuredContent": {"id": EMAIL}}}),
            _ => return None,
        };
        reply["jsonrpc"] = "2.0".into();
        reply["id"] = message["id"].clone();
        Some((200, reply))
    })
    .await;
    let gateway = start(&upstream, &guardrail(MASK_EMAIL)).await;
    let message = |method, params| {
        post("/mcp", &json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}))
            .header("accept", "application/json, text/event-stream")
    };
    let initialize =
        message("initialize", json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {}}));
    let session = gateway.send(&initialize).await.expect(200);
    let call = |fails| message("tools/call", json!({"name": "upstream__echo", "arguments": {"fail": fails}}));
    for request in [message("tools/list", json!({})), call(true), call(false)] {
        let response =
            gateway.send(&request.header("mcp-session-id", session.header("mcp-session-id").unwrap())).await;
        assert!(response.text().contains("[EMAIL_") && !response.text().contains(EMAIL), "{response:?}");
    }
}

#[tokio::test]
async fn a_backends_error_is_read_like_a_response() {
    let backend =
        Mock::start(|_| Script::json(400, json!({"error": {"message": format!("bad {EMAIL}")}}).to_string()))
            .await;
    for (action, expected) in [("Mask", "bad [EMAIL_"), ("Block", "blocked the response")] {
        let rule = format!("{{name: mail, detect: [email], action: {action}, applyTo: Responses}}");
        let gateway = start_with(&backend, &guardrail(&rule)).await;
        for request in [chat(&["Hi"]), chat(&["Hi"]).streamed(), post("/v1/vector_stores", &json!({}))] {
            let response = gateway.send(&request).await.expect(400);
            assert!(response.text().contains(expected) && !response.text().contains(EMAIL), "{response:?}");
            assert_eq!(results(&gateway, &response).await, [format!("response {}ed", action.to_lowercase())]);
        }
    }
}

#[tokio::test]
async fn a_members_name_is_context_for_its_value() {
    let upstream = Upstream::start().await;
    let key = "q7Lr2Vx9Tb4Nc8Kd1Mf6Pg3Hs5Jw0Yz+Ae/UiOoB";
    let gateway = start(&upstream, &guardrail("{name: a, detect: [secrets, phone], action: Mask}")).await;
    let response = json!({"SecretAccessKey": key, "phone": "4155552671", "count": "4155552672"});
    let body = json!({"contents": [{"parts": [{"functionResponse": {"name": "f", "response": response}}]}]});
    gateway.send(&post("/v1beta/models/gemini-test:generateContent", &body)).await.expect(200);
    assert_eq!(
        [key, "4155552671", "4155552672"].map(|value| upstream.has_received(value)),
        [false, false, true]
    );
}

#[tokio::test]
async fn an_unknown_api_has_no_opaque_member_and_its_stream_counts_as_unreadable() {
    let user = json!({"users": [{"id": EMAIL}]});
    let body = user.to_string();
    let event = format!("data: {}\n\n", json!({"token": {"text": EMAIL}}));
    let backend = Mock::start(move |request| {
        if request.uri().path().ends_with("events") {
            Script::stream(vec![event.clone()])
        } else {
            Script::json(200, body.clone())
        }
    })
    .await;
    let gateway = start_with(&backend, &guardrail(MASK_EMAIL)).await;
    let whole = gateway.send(&post("/plain/users", &user)).await.expect(200);
    placeholder(whole.text());
    placeholder(&String::from_utf8_lossy(backend.take_requests()[0].body()));
    let stream = gateway.send(&TestRequest::get("/plain/events")).await.expect(200);
    placeholder(stream.text());
    assert_eq!(results(&gateway, &stream).await, ["response unreadable", "response masked"]);
}
