//! Which calls a Guardrail covers, what they cost, and what is recorded.

use std::process::Command;

use serde_json::json;
use tollgate_harness::manifest::price_list;
use tollgate_harness::{Gateway, TestRequest, until};

use super::{EMAIL, MASK_EMAIL, chat, guardrail, results, start};
use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, post, resource, signed};

#[tokio::test]
async fn a_blocked_request_is_free_and_a_blocked_response_is_charged() {
    let upstream = Upstream::start().await;
    let prices = "{models: ['*'], perMillionTokens: {input: '1', output: '1'}}";
    let rules = "{name: mail, detect: [email]}, {name: greeting, words: [hi], applyTo: Responses}";
    let gateway = start(&upstream, &(guardrail(rules) + &price_list("all", prices))).await;
    let refused = gateway.send(&chat(&[EMAIL])).await.expect(400);
    assert_eq!(
        refused.json()["error"]["message"],
        "guardrail rule default/g/mail blocked the request: EMAIL in line 1 of a user's input, at messages[0].content"
    );
    assert_eq!(
        (upstream.received_count(), results(&gateway, &refused).await),
        (0, vec!["request blocked".to_owned()])
    );

    let blocked = gateway.send(&chat(&["Hello"])).await.expect(400);
    assert_eq!(blocked.json()["error"]["code"], "content_filter");
    assert_eq!(results(&gateway, &blocked).await, ["request passed", "response blocked"]);
    let line = gateway.logged(&blocked).await;
    let row = gateway.ledger_row("gpt-test", 1).await;
    assert_eq!(
        json!([line["status"], line["end"], line["cost_nano_usd"], row["requests"]]),
        json!([400, "guardrail_blocked", 5_000, 1])
    );
    let metrics = gateway.metrics().await;
    let incidents = gateway.admin_json("/v1/incidents").await.to_string();
    assert!(
        metrics.contains(r#"rule="default/g/greeting",phase="response",result="blocked"} 1"#),
        "{metrics}"
    );
    assert!(incidents.contains("default/g/mail") && incidents.contains("default/g/greeting"), "{incidents}");
    assert!(![metrics, incidents, json!(gateway.log()).to_string()].concat().contains(EMAIL));
}

#[tokio::test]
async fn monitor_only_reports() {
    let upstream = Upstream::start().await;
    let gateway = start(&upstream, &guardrail("{name: mail, detect: [email], action: Monitor}")).await;
    let response = gateway.send(&chat(&[EMAIL])).await.expect(200);
    assert!(upstream.has_received(EMAIL) && results(&gateway, &response).await == ["request flagged"]);
    let incidents = gateway.admin_json("/v1/incidents?kind=flagged").await.to_string();
    assert!(incidents.contains("guardrail rule default/g/mail flagged the request"), "{incidents}");
}

#[tokio::test]
async fn an_invalid_guardrail_refuses_only_what_it_matches() {
    let upstream = Upstream::start().await;
    let callers = consumer("ann", "team: support") + &consumer("bob", "");
    for rule in [
        "{name: a, detect: [emial]}",
        "{name: a, patterns: ['a(']}",
        "{name: a}",
        "{name: a, detect: [email], restore: true}",
        "{name: a, service: {type: Generic, url: 'http://127.0.0.1:1', apiKeyRef: {name: gone, key: k}}}",
        "{name: a, service: {type: Bedrock, backend: gone, guardrailIdentifier: g, guardrailVersion: '1'}}",
    ] {
        let invalid = resource("Guardrail", "g", &format!("match: {{team: support}}, rules: [{rule}]"));
        let gateway = start(&upstream, &(invalid + &callers)).await;
        let refused = gateway.send(&signed("ann", chat(&["Hello"]))).await.expect(503);
        assert!(refused.text().contains("Guardrail default/g is invalid"), "{rule}: {refused:?}");
        gateway.send(&signed("bob", chat(&["Hello"]))).await.expect(200);
    }
}

#[tokio::test]
async fn a_document_that_does_not_load_refuses_requests_too() {
    let upstream = Upstream::start().await;
    let valid = guardrail("{name: a, patterns: [word]}");
    for (from, to) in [
        ("word", r#""\d+""#),
        ("name: g", "name: No_Leaks"),
        ("Guardrail", "GuardRail"),
        ("kind:", "apiVersion: tollgate.dev/v1\nkind:"),
    ] {
        assert!(valid.contains(from), "{valid}");
        let gateway = start(&upstream, &valid.replace(from, to)).await;
        assert_eq!(gateway.send(&chat(&["Hello"])).await.status, 503, "{to}");
    }
}

#[tokio::test]
async fn a_resumable_upload_keeps_the_guardrails_of_its_caller() {
    let upstream = Upstream::start().await;
    let callers = consumer("ann", "team: support") + &consumer("bob", "");
    let spec = format!("match: {{team: support, models: [gpt-test]}}, rules: [{MASK_EMAIL}]");
    let gateway = start(&upstream, &(resource("Guardrail", "g", &spec) + &callers)).await;
    for (name, status) in [("ann", 400), ("bob", 200)] {
        let start =
            post("/upload/v1beta/files", &json!({"file": {}})).header("x-goog-upload-command", "start");
        let started = gateway.send(&signed(name, start)).await.expect(200);
        let url = started.header("x-goog-upload-url").unwrap();
        let part = |text: &str| TestRequest::post(&url[url.find("/upload/").unwrap()..], text.to_owned());
        gateway.send(&part("Hello")).await.expect(200);
        gateway.send(&part(EMAIL)).await.expect(status);
    }
    assert!(!upstream.has_received("tollgate_guardrails"));
}

#[tokio::test]
async fn the_command_shows_what_a_text_triggers() {
    let gateway = Gateway::start(&guardrail(MASK_EMAIL)).await;
    let file = gateway.file().display().to_string();
    let admin = gateway.admin.address.to_string();
    for target in [["-f", &file], ["--admin", &admin]] {
        let mut command = Command::new(tollgate_harness::binary());
        let output =
            command.args(["guardrail", "test", &format!("Hello\n{EMAIL}")]).args(target).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(
            text.contains(&format!("line 2: EMAIL `{EMAIL}`: Mask by default/g/mail"))
                && text.contains("    [EMAIL_"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn two_guardrails_with_one_name_are_both_enforced() {
    let upstream = Upstream::start().await;
    let [first, second] = ["one", "two"].map(|word| guardrail(&format!("{{name: a, words: [{word}]}}")));
    let gateway = start(&upstream, &format!("{first}{second}")).await;
    gateway.send(&chat(&["one"])).await.expect(400);
    let refused = gateway.send(&chat(&["two"])).await.expect(400);
    assert!(refused.text().contains("default/g-duplicate-1/a"), "{refused:?}");

    std::fs::write(gateway.file(), crate::every_route::routes(&upstream) + &first).unwrap();
    until("the copy to end", async || (gateway.send(&chat(&["two"])).await.status == 200).then_some(()))
        .await;
}
