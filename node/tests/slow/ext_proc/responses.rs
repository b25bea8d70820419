//! A processor's own responses, and what it sees of a backend's.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::json;
use tokio::sync::SetOnce;
use tollgate_harness::manifest::{GATEWAY, openai};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, WAIT_TIMEOUT};
use tollgate_upstream::ext_proc::messages::{ModeOverride, ProcessingResponse, Request, body_mode};

use super::server::{Processor, REQUESTS, change, pass, policy, respond, set_fields, text};
use super::{ON_AUTO, ON_GATEWAY, Site, chat, route};
use crate::every_route::upstream::Upstream;
use crate::every_route::{post, resource, routes};

const RESPONSES: &str = "processingMode: {response: {body: Buffered}}";

#[tokio::test]
async fn an_immediate_response_is_guarded_logged_and_free() {
    let cache = Processor::start(|message| {
        let Request::RequestBody(_) = message else { return Some(pass(message)) };
        let content = if text(message).contains("block") { "FORBIDDEN" } else { "a SECRET word" };
        Some(respond(200, &json!({"choices": [{"message": {"role": "assistant", "content": content}}]})))
    })
    .await;
    let rules = "rules: [{name: mask, patterns: [SECRET], applyTo: Responses, action: Mask}, \
                 {name: block, patterns: [FORBIDDEN], applyTo: Responses}]";
    let resources =
        policy("cache", ON_GATEWAY, cache.address, REQUESTS) + &resource("Guardrail", "words", rules);
    let site = Site::start(&resources).await;
    for model in ["auto", "unknown"] {
        let response = site.send("ann", chat(model, "Hi")).await.expect(200);
        assert!(
            response.text().contains(" word") && !response.text().contains("SECRET"),
            "{}",
            response.text()
        );
        let line = site.gateway.logged(&response).await;
        assert_eq!(json!([line["status"], line["consumer"]]), json!([200, "default/ann"]));
        assert!(
            line.to_string().contains("ext_proc_response") && !line.to_string().contains("cost"),
            "{line}"
        );
        site.send("ann", chat(model, "block")).await.expect(400);
    }
    assert_eq!(site.provider.requests().await.len(), 0);
}

#[tokio::test]
async fn a_processor_gets_responses_and_errors_in_the_clients_api() {
    let editor = Processor::start(|message| {
        let is_body = matches!(message, Request::ResponseBody(_));
        let body = is_body.then(|| text(message).replace("\"type\"", "\"kind\""));
        Some(change(message, &[("x-edited", "yes")], body))
    })
    .await;
    let site = Site::start(&policy("edit", ON_AUTO, editor.address, RESPONSES)).await;
    for (script, status, kind) in [("ok", 200, "message"), ("400", 400, "error")] {
        site.provider.play(script).await;
        let response = site.send("ann", TestRequest::messages("auto")).await.expect(status);
        assert_eq!(
            (response.json()["kind"].as_str(), response.header("x-edited")),
            (Some(kind), Some("yes"))
        );
        let [headers, _body] = &editor.take_received()[..] else { panic!("expected two messages") };
        assert!(text(headers).starts_with(&format!(":status: {status}")), "{}", text(headers));
    }

    site.provider.play("ok").await;
    let stream = site.send("ann", TestRequest::messages("auto").streamed()).await.expect(200);
    assert_eq!(stream.events().last().unwrap().json()["kind"], "message_stop");
    assert_eq!(editor.take_received().len(), 2, "a stream is buffered too");
}

#[tokio::test]
async fn a_withheld_response_is_still_paid_for() {
    let censor = Processor::start(|message| {
        Some(if let Request::ResponseBody(_) = message { respond(451, &json!("no")) } else { pass(message) })
    })
    .await;
    let site = Site::start(&policy("censor", ON_AUTO, censor.address, RESPONSES)).await;
    let response = site.send("ann", TestRequest::chat("auto")).await.expect(451);
    assert_eq!(response.json(), "no");
    assert_eq!(site.gateway.logged(&response).await["status"], 451);
    site.gateway.ledger_row("auto", 1).await;
}

/// vLLM Semantic Router does this for each streamed response.
#[tokio::test]
async fn a_mode_override_lets_a_stream_flow() {
    let gate = Arc::new(SetOnce::new());
    let event =
        |text| format!("data: {}\n\n", json!({"choices": [{"index": 0, "delta": {"content": text}}]}));
    let end = json!({"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]});
    let events = vec![event("first"), event("second"), format!("data: {end}\n\ndata: [DONE]\n\n")];
    let script = Script::stream(events).with(1, Step::Gate(Arc::clone(&gate)));
    let provider = Mock::start(move |_| script.clone()).await;
    let editor = Processor::start(|message| {
        let Request::ResponseBody(_) = message else {
            let mode = ModeOverride { response_body: body_mode::STREAMED, ..ModeOverride::default() };
            return Some(ProcessingResponse { mode_override: Some(mode), ..pass(message) });
        };
        Some(change(message, &[], Some(text(message).replace("first", "FIRST").replace("second", "SECOND"))))
    })
    .await;
    let mode = "processingMode: {response: {body: Buffered}, allowModeOverride: true}";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &provider.address.to_string())
        + &route("auto", "small")
        + &policy("edit", ON_AUTO, editor.address, mode);
    let gateway = Gateway::start(&manifest).await;

    let start = async {
        let mut stream = gateway.client.open(&TestRequest::chat("auto").streamed()).await;
        while !String::from_utf8_lossy(&stream.next_chunk().await.unwrap().unwrap()).contains("FIRST") {}
        stream
    };
    let stream =
        tokio::time::timeout(WAIT_TIMEOUT, start).await.expect("the first event, before the second is sent");
    gate.set(()).unwrap();
    let rest = stream.rest().await;
    assert!(rest.text().contains("SECOND") && rest.text().ends_with("[DONE]\n\n"), "{}", rest.text());
    let received = editor.take_received();
    assert!(
        matches!(received.last(), Some(Request::ResponseBody(last)) if last.end_of_stream),
        "{received:?}"
    );
}

#[tokio::test]
async fn mcp_messages_and_their_responses_pass() {
    let upstream = Upstream::start().await;
    let editor = Processor::start(|message| {
        Some(match message {
            Request::RequestBody(_) => {
                change(message, &[], Some(text(message).replace("\"old\"", "\"new\"")))
            }
            Request::ResponseHeaders(_) => change(message, &[("x-edited", "yes")], None),
            Request::RequestHeaders(_) | Request::ResponseBody(_) => pass(message),
        })
    })
    .await;
    let mode = "processingMode: {request: {body: Buffered}, response: {}}";
    let gateway =
        Gateway::start(&(routes(&upstream) + &policy("edit", ON_GATEWAY, editor.address, mode))).await;
    let client = json!({"name": "app", "version": "1"});
    let params = json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client});
    let request =
        post("/mcp", &json!({"jsonrpc": "2.0", "id": "old", "method": "initialize", "params": params}));
    let response =
        gateway.send(&request.header("accept", "application/json, text/event-stream")).await.expect(200);
    assert!(response.text().contains("\"id\":\"new\""), "{}", response.text());
    assert_eq!(response.header("x-edited"), Some("yes"));
}

#[tokio::test]
async fn the_response_cache_is_between_a_processor_and_the_backend() {
    let requests = AtomicUsize::new(0);
    let processor = Processor::start(move |message| match message {
        Request::RequestBody(_) => {
            let is_third = requests.fetch_add(1, Ordering::SeqCst) == 2;
            Some(set_fields(message, &[("model", if is_third { "large" } else { "small" })]))
        }
        Request::ResponseBody(_) => {
            let number = requests.load(Ordering::SeqCst);
            Some(change(message, &[], Some(format!("{number} {}", text(message)))))
        }
        Request::RequestHeaders(_) | Request::ResponseHeaders(_) => Some(pass(message)),
    })
    .await;
    let modes = "processingMode: {request: {body: Buffered}, response: {body: Buffered}}";
    let resources = policy("pick", ON_AUTO, processor.address, modes) + &resource("ResponseCache", "all", "");
    let site = Site::start(&resources).await;
    for (number, status) in [(1, "fwd=miss"), (2, "hit"), (3, "fwd=miss")] {
        let response = site.send("ann", chat("auto", "Hi")).await.expect(200);
        assert!(response.header("cache-status").unwrap().contains(status), "{response:?}");
        assert!(response.text().starts_with(&format!("{number} {{")), "{response:?}");
    }
}
