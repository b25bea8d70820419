//! Which texts a rule reads, and what happens to a tool result or a document.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tollgate_harness::TestRequest;
use tollgate_harness::request::form;

use super::{EMAIL, KEY, chat, guardrail, results, start};
use crate::every_route::post;
use crate::every_route::upstream::Upstream;

fn with_messages(messages: Value) -> TestRequest {
    chat(&[]).with("messages", messages)
}

fn with_part(part: &Value) -> TestRequest {
    with_messages(json!([{"role": "user", "content": [part]}]))
}

/// A file with one line of text. The reader rebuilds the index that it lacks.
fn pdf(text: &str) -> String {
    let content = format!("BT /F 9 Tf ({text}) Tj ET");
    format!(
        "%PDF-1.4\n1 0 obj <</Type/Catalog/Pages 2 0 R>> endobj\n2 0 obj <</Type/Pages/Kids[3 0 R]/Count 1>> endobj\n\
         3 0 obj <</Type/Page/Parent 2 0 R/Contents 4 0 R/Resources<</Font<</F<</Type/Font>>>>>>>> endobj\n\
         4 0 obj <</Length {}>> stream\n{content}\nendstream endobj\ntrailer <</Root 1 0 R/Size 5>>\n%%EOF\n",
        content.len()
    )
}

fn pdf_part(text: &str) -> Value {
    let data = format!("data:application/pdf;base64,{}", BASE64_STANDARD.encode(pdf(text)));
    json!({"type": "file", "file": {"file_data": data}})
}

#[tokio::test]
async fn parameters_are_read_only_by_a_rule_that_selects_them() {
    let upstream = Upstream::start().await;
    let url = format!("https://example.com/a.png?credential={KEY}");
    let tool = json!({"type": "mcp", "server_label": "a", "server_url": "https://example.com", "authorization": KEY});
    let requests = [
        with_part(&json!({"type": "image_url", "image_url": {"url": url}})),
        post("/v1/responses", &json!({"model": "gpt-test", "input": "Hi", "tools": [tool]})),
        chat(&["Hi"]).with("reasoning_effort", "high"),
    ];
    for (roles, status) in [("[]", 200), ("[Parameter]", 400)] {
        let rule = format!("{{name: a, detect: [secrets], words: [high], roles: {roles}}}");
        let gateway = start(&upstream, &guardrail(&rule)).await;
        for request in &requests {
            gateway.send(request).await.expect(status);
        }
    }
    assert!(upstream.has_received(&url));
}

#[tokio::test]
async fn a_rule_reads_only_its_roles_and_a_refusal_says_where() {
    let upstream = Upstream::start().await;
    let gateway = start(&upstream, &guardrail("{name: mail, detect: [email], roles: [ToolResult]}")).await;
    let message = |role: &str| json!({"role": role, "content": format!("one\ntwo {EMAIL}")});
    gateway.send(&with_messages(json!([message("system"), message("user")]))).await.expect(200);
    let error =
        gateway.send(&with_messages(json!([message("user"), message("tool")]))).await.expect(400).json();
    let place = "EMAIL in line 2 of a tool result, at messages[1].content";
    assert_eq!(
        error["error"]["message"],
        format!("guardrail rule default/g/mail blocked the request: {place}")
    );
    assert_eq!(error["error"]["param"], "messages[1].content");
}

#[tokio::test]
async fn one_tool_result_is_withheld_and_the_call_goes_on() {
    let upstream = Upstream::start().await;
    let gateway = start(&upstream, &guardrail("{name: keys, detect: [secrets], action: Withhold}")).await;
    let bodies = |path: &str, text: &str| match path {
        "/v1/chat/completions" => json!({"role": "tool", "tool_call_id": "c", "content": text}),
        "/v1/messages" => {
            json!({"role": "user", "content": [{"type": "tool_result", "tool_use_id": "c", "content": text}]})
        }
        "/v1/responses" => json!({"type": "function_call_output", "call_id": "c", "output": text}),
        _ => json!({"parts": [{"functionResponse": {"name": "f", "response": {"text": text}}}]}),
    };
    for (path, model, list) in [
        ("/v1/chat/completions", "gpt-test", "messages"),
        ("/v1/messages", "claude-test", "messages"),
        ("/v1/responses", "gpt-test", "input"),
        ("/v1beta/models/gemini-test:generateContent", "gemini-test", "contents"),
    ] {
        let clean = format!("clean at {path}");
        let items = [bodies(path, &format!("neighbour\n{KEY}")), bodies(path, &clean)];
        let response = gateway
            .send(&post(path, &json!({"model": model, "max_tokens": 9, list: items})))
            .await
            .expect(200);
        assert_eq!(results(&gateway, &response).await, ["request withheld"], "{path}");
        assert!(upstream.has_received(&clean), "{path}");
    }
    assert!(
        upstream.has_received("guardrail rule default/g/keys withheld its result. It has: SECRET in line 2.")
    );

    gateway.send(&chat(&[&format!("typed {KEY}")])).await.expect(200);
    assert!(upstream.has_received("typed [SECRET_"));
    assert!(!upstream.has_received(KEY) && !upstream.has_received("neighbour"));
}

#[tokio::test]
async fn the_text_of_a_document_is_checked() {
    let upstream = Upstream::start().await;
    let in_result = json!([{"role": "tool", "tool_call_id": "c", "content": [pdf_part(EMAIL)]}]);
    #[rustfmt::skip]
    let rows = [
        ("unreadable: Block",                     with_part(&pdf_part("Hello")),                           200, "passed"),
        ("action: Block",                         with_part(&pdf_part(EMAIL)),                             400, "blocked"),
        ("action: Block",                         form("/v1/files", &[], ("file", pdf(EMAIL).as_bytes())), 400, "blocked"),
        ("action: Mask",                          with_part(&pdf_part(EMAIL)),                             200, "unmasked"),
        ("action: Mask, unreadable: AllowImages", with_part(&pdf_part(EMAIL)),                             400, "blocked"),
        ("action: Withhold",                      with_part(&pdf_part(EMAIL)),                             400, "blocked"),
        ("action: Withhold",                      with_messages(in_result),                                200, "withheld"),
    ];
    for (settings, request, status, result) in rows {
        let gateway =
            start(&upstream, &guardrail(&format!("{{name: a, detect: [email], {settings}}}"))).await;
        let response = gateway.send(&request).await.expect(status);
        assert_eq!(results(&gateway, &response).await, [format!("request {result}")], "{settings}");
    }
}

#[tokio::test]
async fn images_can_be_the_only_unreadable_content_that_passes() {
    let upstream = Upstream::start().await;
    let gateway = start(&upstream, &guardrail("{name: a, detect: [secrets], unreadable: AllowImages}")).await;
    let image = |url: &str| json!({"type": "image_url", "image_url": {"url": url}});
    for (part, status) in [
        (image("data:image/png;base64,iVBORw0KGgoAAAA="), 200),
        (image("https://example.com/a.png"), 200),
        (image("data:image/png;base64,UEsDBAAAAAA="), 400), // An archive that claims to be an image.
        (json!({"type": "input_audio", "input_audio": {"data": "UklGRgAAAABXQVZF", "format": "wav"}}), 400),
    ] {
        assert_eq!(gateway.send(&with_part(&part)).await.status, status, "{part}");
    }
}
