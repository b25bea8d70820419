//! External checks, against scripted services.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tokio::sync::SetOnce;
use tollgate_harness::Gateway;
use tollgate_harness::manifest_builder::{Backend as Aws, Key, Manifest};
use tollgate_harness::mock::{Mock, Script, Step};

use super::streams::{Backend, chat_content, chat_stream};
use super::{EMAIL, MASK_EMAIL, chat, guardrail, results, start, start_with, text};
use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, signed};

const SECRET: &str = "---\nkind: Secret\nmetadata: {name: guard}\nstringData: {key: key-of-the-guard}\n";

fn rule(name: &str, (kind, service): (&str, &Mock), settings: &str, fields: &str) -> String {
    format!(
        "{{name: {name}, service: {{type: {kind}, url: 'http://{}', {settings}}}, {fields}}}",
        service.address
    )
}

fn body(request: &Request<Bytes>) -> Value {
    serde_json::from_slice(request.body()).unwrap()
}

/// A vendor that blocks one word, and replaces a name.
fn vendor(request: &Request<Bytes>) -> Script {
    let texts = body(request)["texts"].to_string();
    let new: Value = serde_json::from_str(&texts.replace("Ann Smith", "<NAME>")).unwrap();
    let action = if texts.contains("jailbreak") { "BLOCKED" } else { "GUARDRAIL_INTERVENED" };
    Script::json(200, json!({"action": action, "texts": new, "blocked_reason": texts}).to_string())
}

#[tokio::test]
async fn a_service_gets_only_new_messages_and_no_masked_value() {
    let upstream = Upstream::start().await;
    let service = Mock::start(vendor).await;
    let rule = rule("vendor", ("Generic", &service), "apiKeyRef: {name: guard, key: key}", "action: Mask");
    let gateway = start(&upstream, &(guardrail(&format!("{MASK_EMAIL}, {rule}")) + SECRET)).await;
    let second = format!("Mail {EMAIL}");
    gateway.send(&chat(&["I am Ann Smith"])).await.expect(200);
    gateway.send(&chat(&["I am Ann Smith", &second])).await.expect(200);
    let refused = gateway.send(&chat(&["jailbreak", "I am Ann Smith"])).await.expect(400);
    assert!(
        !refused.text().contains("jailbreak")
            && !upstream.has_received("Ann Smith")
            && upstream.has_received("I am <NAME>")
    );
    let requests = service.take_requests();
    let texts: Vec<_> = requests.iter().map(|request| body(request)["texts"].take()).collect();
    assert_eq!(
        texts,
        [
            json!(["I am Ann Smith"]),
            json!([format!("Mail {}", "*".repeat(EMAIL.len()))]),
            json!(["jailbreak"])
        ]
    );
    assert_eq!(
        (requests[0].uri().path(), requests[0].headers()["x-api-key"].to_str().unwrap()),
        ("/beta/litellm_basic_guardrail_api", "key-of-the-guard")
    );
    gateway.send(&chat(&["jailbreak"])).await.expect(400); // A rejected text is not cached as clean.
}

#[tokio::test]
async fn a_service_that_fails_refuses_the_request_unless_it_fails_open() {
    let upstream = Upstream::start().await;
    let service = Backend::start().await;
    let slow = Script::json(200, r#"{"action": "NONE"}"#).with(0, Step::Pause(Duration::from_mins(1)));
    for (fails_open, status) in [(false, 503), (true, 200)] {
        let rule = rule(
            "vendor",
            ("Generic", &service.mock),
            &format!("timeout: 300ms, failOpen: {fails_open}"),
            "",
        );
        let gateway = start(&upstream, &guardrail(&rule)).await;
        for script in [Script::json(500, "{}"), Script::json(200, "<html>"), slow.clone()] {
            service.play(script);
            assert_eq!(
                results(&gateway, &gateway.send(&chat(&["Hello"])).await.expect(status)).await,
                ["request failed"]
            );
        }
    }
}

/// An analyzer that finds one name, or its first word at the end of a text.
fn analyzer(request: &Request<Bytes>) -> Script {
    let body = body(request);
    let text = body["text"].as_str().unwrap();
    let entity = |(start, _)| json!({"entity_type": "PERSON", "start": start, "end": text.len().min(start + "Ann Smith".len())});
    Script::json(200, text.match_indices("Ann").map(entity).collect::<Value>().to_string())
}

#[tokio::test]
async fn presidio_gets_small_pieces_and_a_name_between_two_is_masked_whole() {
    let backend = Backend::start().await;
    let service = Mock::start(analyzer).await;
    let rule = rule("names", ("Presidio", &service), "", "action: Mask");
    let gateway = start_with(&backend.mock, &guardrail(&rule)).await;
    // A line has 17 bytes, so the 17 cuts fall on each of its positions.
    let lines: Vec<_> = (0..8200).map(|number| format!("{number:06} Ann Smith;")).collect();
    backend.play(chat_stream(&["Hello"]));
    gateway.send(&chat(&[&lines.concat()]).streamed()).await.expect(200);

    let sizes = service.take_requests().into_iter().map(|call| body(&call)["text"].as_str().unwrap().len());
    assert_eq!(sizes.max(), Some(8192 + 256));
    let sent = body(&backend.mock.take_requests()[0]);
    let sent = sent["messages"][0]["content"].as_str().unwrap();
    let placeholder = &sent[sent.find("[PERSON_").unwrap()..sent.find(';').unwrap()];
    assert_eq!(sent, lines.concat().replace("Ann Smith", placeholder));
}

#[tokio::test]
async fn a_retry_after_a_timeout_sends_only_the_unanswered_texts() {
    let gate = Arc::new(SetOnce::new());
    let slow = Step::Gate(Arc::clone(&gate));
    let service = Mock::start(move |request| {
        let script = analyzer(request);
        if body(request)["text"] == "slow" { script.with(0, slow.clone()) } else { script }
    })
    .await;
    let upstream = Upstream::start().await;
    let rule = rule("names", ("Presidio", &service), "", "action: Mask");
    let gateway = start(&upstream, &guardrail(&rule)).await;
    let request = chat(&["slow", "quick", "I am Ann Smith"]);
    gateway.send(&request).await.expect(503);
    service.take_requests();

    gate.set(()).unwrap();
    gateway.send(&request).await.expect(200);
    let texts: Vec<_> = service.take_requests().iter().map(|call| body(call)["text"].take()).collect();
    assert_eq!(texts, ["slow"]);
    assert!(upstream.has_received("I am [PERSON_"));
}

#[tokio::test]
async fn services_run_side_by_side() {
    let gates: [_; 2] = std::array::from_fn(|_| Arc::new(SetOnce::new()));
    // Each responds only when the other has been asked.
    let service = async |own: usize, response: Value| {
        let gates = gates.clone();
        Mock::start(move |_| {
            gates[own].set(()).unwrap();
            Script::json(200, response.to_string()).with(0, Step::Gate(Arc::clone(&gates[1 - own])))
        })
        .await
    };
    let one = service(0, json!({"action": "NONE"})).await;
    let other = service(1, json!({"results": [{"flagged": true}]})).await;
    let rules = [rule("a", ("Generic", &one), "", ""), rule("b", ("OpenAIModeration", &other), "", "")];
    let upstream = Upstream::start().await;
    let refused =
        start(&upstream, &guardrail(&rules.join(", "))).await.send(&chat(&["Hello"])).await.expect(400);
    assert!(refused.text().contains("default/g/b"), "{refused:?}");
    assert_eq!(
        body(&other.take_requests()[0]),
        json!({"model": "omni-moderation-latest", "input": ["Hello"]})
    );
}

#[tokio::test]
async fn bedrock_gets_a_signed_call_and_its_mask_is_applied() {
    let entity = json!({"match": "Ann", "type": "NAME", "action": "ANONYMIZED"});
    let verdict = json!({"action": "GUARDRAIL_INTERVENED", "assessments": [{"sensitiveInformationPolicy": {"piiEntities": [entity]}}]});
    let upstream = Upstream::start().await;
    let service = Mock::start(move |_| Script::json(200, verdict.to_string())).await;
    let urls = [upstream.address, service.address].map(|address| format!("http://{address}"));
    let manifest = Manifest::new()
        .backend(&Aws { name: "openai", schema: "OpenAI", url: &urls[0], key: Key::Bearer("k") })
        .backend(&Aws { name: "aws", schema: "AWSBedrock", url: &urls[1], key: Key::Amazon("secret") })
        .rule("gpt-test", &["openai"], "");
    let settings = "type: Bedrock, backend: aws, guardrailIdentifier: 'arn:aws:g/1', guardrailVersion: DRAFT";
    let gateway = Gateway::start(
        &(manifest.text() + &guardrail(&format!("{{name: a, action: Mask, service: {{{settings}}}}}"))),
    )
    .await;
    gateway.send(&chat(&["I am Ann"])).await.expect(200);
    let request = service.take_requests().remove(0);
    assert_eq!(request.uri().path(), "/guardrail/arn%3Aaws%3Ag%2F1/version/DRAFT/apply");
    assert_eq!(body(&request), json!({"source": "INPUT", "content": [{"text": {"text": "I am Ann"}}]}));
    assert!(request.headers()["authorization"].to_str().unwrap().contains("/us-east-1/bedrock/aws4_request"));
    assert!(upstream.has_received("I am [NAME_"));
}

#[tokio::test]
async fn a_stream_is_checked_in_windows_that_overlap() {
    let backend = Backend::start().await;
    let service = Mock::start(vendor).await;
    let gateway = start_with(
        &backend.mock,
        &guardrail(&rule("vendor", ("Generic", &service), "", "action: Mask, applyTo: Responses")),
    )
    .await;
    for offset in (370..530).step_by(3) {
        let whole = format!("{}Ann Smith{}", ".".repeat(offset), "-".repeat(1_500));
        let fragments: Vec<_> =
            whole.as_bytes().chunks(16).map(|chunk| std::str::from_utf8(chunk).unwrap()).collect();
        backend.play(chat_stream(&fragments));
        let response = gateway.send(&chat(&["Hello"]).streamed()).await.expect(200);
        assert_eq!(chat_content(&response), whole.replace("Ann Smith", "<NAME>"), "at {offset}");
    }
    let longest = service.take_requests().iter().map(|request| text(&body(request)["texts"][0]).len()).max();
    assert!(longest < Some(1_000), "{longest:?}");

    backend.play(chat_stream(&[&"a ".repeat(400), &"b ".repeat(400), "jail", "break"]));
    let response = gateway.send(&chat(&["Hello"]).streamed()).await.expect(200);
    assert!(
        chat_content(&response) == "a ".repeat(400) && response.text().contains("content_filter"),
        "{response:?}"
    );
}

#[tokio::test]
async fn a_service_that_answers_429_is_asked_again() {
    let calls = AtomicUsize::new(0);
    let service = Mock::start(move |request| {
        if calls.fetch_add(1, Ordering::SeqCst) < 2 { Script::json(429, "{}") } else { vendor(request) }
    })
    .await;
    let upstream = Upstream::start().await;
    let gateway = start(&upstream, &guardrail(&rule("vendor", ("Generic", &service), "", ""))).await;
    assert_eq!(
        results(&gateway, &gateway.send(&chat(&["Hello"])).await.expect(200)).await,
        ["request passed"]
    );
}

#[tokio::test]
async fn a_generic_service_gets_whole_tool_calls_without_masked_values() {
    let service = Mock::start(|request| {
        let function = body(request)["tool_calls"][0]["function"].clone();
        let arguments: Value = serde_json::from_str(text(&function["arguments"])).unwrap_or_default();
        let is_forbidden = function["name"] == "sql" && arguments["query"] == "DROP\n\"orders\"";
        Script::json(200, json!({"action": if is_forbidden { "BLOCKED" } else { "NONE" }}).to_string())
    })
    .await;
    let backend = Backend::start().await;
    let rules = format!("{MASK_EMAIL}, {}", rule("vendor", ("Generic", &service), "", "applyTo: Responses"));
    let gateway = start_with(&backend.mock, &guardrail(&rules)).await;
    let arguments = json!({"for": EMAIL, "query": "DROP\n\"orders\""}).to_string();
    let calls = |function: Value| json!({"role": "assistant", "tool_calls": [{"index": 0, "type": "function", "function": function}]});

    let message = calls(json!({"name": "sql", "arguments": arguments}));
    backend.play(Script::json(
        200,
        json!({"choices": [{"index": 0, "message": message, "finish_reason": "tool_calls"}]}).to_string(),
    ));
    gateway.send(&chat(&["Hello"])).await.expect(400);

    let event = |choice: Value| {
        format!("data: {}\n\n", json!({"object": "chat.completion.chunk", "choices": [choice]}))
    };
    let functions =
        [json!({"name": "sql", "arguments": &arguments[..9]}), json!({"arguments": &arguments[9..]})];
    let mut events =
        Vec::from(functions.map(|function| event(json!({"index": 0, "delta": calls(function)}))));
    events.extend([
        event(json!({"index": 0, "delta": {}, "finish_reason": "tool_calls"})),
        "data: [DONE]\n\n".to_owned(),
    ]);
    backend.play(Script::stream(events));
    let stream = gateway.send(&chat(&["Hello"]).streamed()).await.expect(200);
    assert!(stream.text().contains("content_filter") && !stream.text().contains("orders"), "{stream:?}");

    let sent: Vec<_> = service.take_requests().iter().map(body).collect();
    assert!(
        sent[0]["texts"].to_string().contains("DROP") && !json!(sent).to_string().contains(EMAIL),
        "{sent:?}"
    );
}

#[tokio::test]
async fn a_service_withholds_only_the_tool_result_that_it_rejects() {
    let upstream = Upstream::start().await;
    let service = Mock::start(vendor).await;
    let gateway =
        start(&upstream, &guardrail(&rule("vendor", ("Generic", &service), "", "action: Withhold"))).await;
    let result = |text: &str| json!({"role": "tool", "tool_call_id": "c", "content": text});
    gateway
        .send(&chat(&[]).with("messages", json!([result("a jailbreak"), result("the weather")])))
        .await
        .expect(200);
    assert!(upstream.has_received("the weather") && !upstream.has_received("jailbreak"));
    gateway.send(&chat(&["a jailbreak"])).await.expect(400);
}

#[tokio::test]
async fn a_check_for_what_its_service_does_not_know_is_never_logged_as_passed() {
    let upstream = Upstream::start().await;
    let service = Mock::start(|request| match request.uri().path() {
        "/supportedentities" => Script::json(200, r#"["PERSON", "TICKET"]"#),
        "/analyze" => Script::json(200, "[]"),
        _ => Script::json(200, r#"{"results": [{"flagged": false}]}"#),
    })
    .await;
    for (kind, names, result) in [
        ("Presidio", "entities: [person, TICKET]", "request passed"),
        ("Presidio", "entities: [PERSON, EMAIL]", "request incomplete"),
        ("OpenAIModeration", "categories: [self_harm]", "request passed"),
        ("OpenAIModeration", "categories: [hate, violnce]", "request incomplete"),
    ] {
        let gateway = start(&upstream, &guardrail(&rule("a", (kind, &service), names, ""))).await;
        assert_eq!(
            results(&gateway, &gateway.send(&chat(&["Hello"])).await.expect(200)).await,
            [result],
            "{names}"
        );
    }
}

#[tokio::test]
async fn a_service_gets_no_content_that_the_caller_may_not_send_there() {
    let upstream = Upstream::start().await;
    let service = Mock::start(vendor).await;
    let routes = crate::every_route::routes(&upstream)
        .replace("{name: openai}\nspec", "{name: openai, labels: {region: eu}}\nspec");
    let callers = consumer("eve", "limitedTo: {backendLabels: {region: eu}}") + &consumer("bob", "");
    let at = |labels: &str| format!("type: Generic, url: 'http://{}', labels: {{{labels}}}", service.address);
    for (settings, fields, status, calls) in [
        (at("region: eu"), "", 200, 1),
        (at(""), "", 200, 1),
        (at("region: us"), "", 403, 0),
        (at("Region: us"), "", 403, 0),
        (at("region: us"), "applyTo: Responses", 403, 0),
        (at("region: us"), "action: Monitor", 200, 0),
        ("type: OpenAIModeration, backend: google".to_owned(), "", 403, 0),
    ] {
        let rule = guardrail(&format!("{{name: a, service: {{{settings}}}, {fields}}}"));
        let gateway = Gateway::start(&format!("{routes}{callers}{rule}")).await;
        let before = upstream.received_count();
        gateway.send(&signed("eve", chat(&["Hello"]))).await.expect(status);
        let seen = (service.take_requests().len(), upstream.received_count() > before);
        assert_eq!(seen, (calls, status == 200), "{settings} {fields}");
    }
}
