//! Content follows the same rules in every store and view: its permission, its residency, and its erasure.

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::formats::Format;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{anthropic, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest, until};

use super::{READER, chat, content_reader, files_with, manifest, provider, read_content, record, run, send};
use crate::every_route::{consumer, post, resource, signed};
use crate::kept_turns::reference;

/// Like [`provider`], but its errors quote the prompt.
fn quoting(request: &Request<Bytes>) -> Script {
    if request.uri().path().ends_with("/messages") {
        return Script::json(200, Format::at(request.uri().path()).response("Rest your lumbago"));
    }
    let body: Value = serde_json::from_slice(request.body()).unwrap();
    let message = format!("Cannot read {}", body["messages"][0]["content"].as_str().unwrap());
    let error =
        json!({"error": {"message": message, "type": "bad_input", "code": "c7", "param": "messages"}})
            .to_string();
    match body["model"].as_str().unwrap() {
        "invalid" => Script::json(400, error),
        "broken" => Script::json(500, error),
        _ => provider(request),
    }
}

async fn view(node: &Gateway, path: &str, token: Option<&str>) -> String {
    let mut request = TestRequest::get(path);
    if let Some(token) = token {
        request = request.header("authorization", &format!("Bearer {token}"));
    }
    node.admin.send(&request).await.text().to_owned()
}

#[tokio::test]
async fn an_error_that_quotes_the_prompt_needs_the_content_permission() {
    let mock = Mock::start(quoting).await;
    let gateway = Gateway::start(&(manifest(&mock) + &content_reader(""))).await;
    let refused = gateway.send(&chat("ann", "invalid", "the dismissal")).await.expect(400);
    assert_eq!(refused.json()["error"]["message"], "Cannot read the dismissal");
    record(&gateway, &send(&gateway, &chat("ann", "backed", "the dismissal"), 200).await).await;

    for path in ["/v1/requests", "/v1/incidents", "/v1/refusals"] {
        let hidden = view(&gateway, path, None).await;
        assert!(
            !hidden.contains("dismissal") && hidden.contains("(type bad_input, code c7, parameter messages)"),
            "{hidden}"
        );
        assert!(view(&gateway, path, Some(READER)).await.contains("Cannot read the dismissal"), "{path}");
    }
    let (_, audit) = run(&gateway, "audit", "").await;
    assert_eq!(audit.matches("errors that may quote content").count(), 1, "{audit}");
}

#[tokio::test]
async fn a_node_in_another_region_stores_no_content_of_a_limited_caller() {
    let mock = Mock::start(quoting).await;
    let labelled =
        |name: &str, region: &str| format!("metadata: {{name: {name}, labels: {{region: {region}}}}}");
    let routes = manifest(&mock)
        .replace("metadata: {name: one}", &labelled("one", "eu"))
        .replace("metadata: {name: two}", &labelled("two", "us"));
    let callers = consumer("eve", "limitedTo: {backendLabels: {region: eu}}") + &content_reader("");
    for (arguments, on_full, status, is_stored) in [
        (["--region", "eu"], "Drop", 400, true),
        (["--region", "us"], "Drop", 400, false),
        (["--region", "virginia"], "Drop", 400, true),
        (["--content-labels", "region=asia"], "Refuse", 503, false),
    ] {
        let manifest =
            &format!("{routes}{callers}{}", resource("ContentLog", "all", &format!("onFull: {on_full}")));
        let gateway =
            Gateway::with(Settings { manifest, arguments: &arguments, ..Settings::default() }).await;
        let id = send(&gateway, &chat("eve", "invalid", "the diagnosis"), status).await;
        record(&gateway, &id).await;
        let has_error = view(&gateway, "/v1/requests", Some(READER)).await.contains("diagnosis");
        let has_content = read_content(&gateway, &id).await.status == 200;
        assert_eq!([has_content, has_error], [is_stored; 2], "{arguments:?}");
        read_content(&gateway, &send(&gateway, &chat("ann", "good", "Hi"), 200).await).await.expect(200);
    }
}

/// A route to a backend that stores no responses, so that the nodes keep its turns.
fn stateless_route(mock: &Mock) -> String {
    anthropic("claude", &mock.address.to_string()) + &route("kept", "", &rule("claude", "{name: claude}", ""))
}

async fn respond(node: &Gateway, request: TestRequest) -> Value {
    node.client.send_with_retries(&signed("app", request)).await.expect(200).json()
}

/// Has the first node keep a turn of `end_user`, and each node copy and quote it in requests that name no end user. Returns the
/// responses.
async fn keep_everywhere(cluster: &Cluster, end_user: &str) -> Vec<Value> {
    let home = cluster.running().next().unwrap();
    let own = respond(home, TestRequest::responses("claude").with("user", end_user)).await;
    let mut responses = Vec::new();
    for node in cluster.running() {
        responses.push(respond(node, reference(&own)).await);
        responses.push(respond(node, continuation(&own)).await);
    }
    responses.push(own);
    responses
}

fn continuation(response: &Value) -> TestRequest {
    TestRequest::responses("claude").with("previous_response_id", response["id"].clone())
}

/// Checks that no node has the turn or the item of any `erased` response, and that all still find `other`.
async fn assert_forgotten(cluster: &Cluster, erased: &[Value], other: &Value) {
    for node in cluster.running() {
        for request in erased.iter().flat_map(|response| [reference(response), continuation(response)]) {
            node.send(&signed("app", request)).await.expect(404);
        }
        respond(node, reference(other).with("user", "yara")).await;
        respond(node, continuation(other).with("user", "yara")).await;
    }
}

/// The end user's name is masked in the request, and a budget counts it only in the second round.
#[tokio::test]
async fn an_erased_end_user_is_in_no_store_or_view_even_of_a_node_that_was_down() {
    const NAME: &str = "zoltan@example.org";
    const MARKERS: [&str; 2] = ["zoltan", "lumbago"];
    let per_end_user = "per: [endUser], unit: requests, limit: 9, window: {every: day}";
    for budget in [String::new(), resource("Budget", "each", per_end_user)] {
        let has_buckets = !budget.is_empty();
        let mock = Mock::start(quoting).await;
        let rule = "rules: [{name: mail, detect: [email], action: Mask, restore: true}]";
        let features =
            [resource("Guardrail", "g", rule), resource("ContentLog", "all", ""), content_reader(""), budget];
        let app = consumer("app", "trustedForEndUsers: true");
        let manifest = manifest(&mock) + &stateless_route(&mock) + &app + &features.concat();
        let mut cluster = Cluster::start(3, &manifest).await;
        let kept = keep_everywhere(&cluster, NAME).await;
        let mut ids = Vec::new();
        for node in cluster.running() {
            for model in ["good", "invalid", "backed", "absent", "good"] {
                let request = chat("app", model, "my lumbago").with("user", NAME);
                let response = node.client.send_with_retries(&request).await;
                ids.push(response.header("x-tollgate-request-id").unwrap().to_owned());
            }
        }
        let leader = cluster.leader().await;
        let down = (leader + 1) % 3;
        let node = cluster.running().nth(leader).unwrap();
        let other = send(node, &chat("app", "good", "kept").with("user", "yara"), 200).await;
        let other_turn = respond(node, TestRequest::responses("claude").with("user", "yara")).await;
        read_content(node, &ids[0]).await.expect(200);
        until("the files", async || (files_with(cluster.data(down), MARKERS[0]).len() >= 2).then_some(()))
            .await;
        until("the ledger", async || {
            view(node, "/v1/ledger?group_by=model", None).await.contains("backed").then_some(())
        })
        .await;

        cluster.kill(down);
        let node = cluster.running().next().unwrap();
        let erase =
            post("/v1/ledger/pseudonymize", &json!({"names": [NAME, "zoltan@example.com"], "confirm": true}));
        let warnings = node.admin.send(&erase).await.expect(200).json()["warnings"].take();
        assert!(
            warnings[0].as_str().unwrap().contains("zoltan@example.com") && warnings[1].is_null(),
            "{warnings}"
        );

        assert_forgotten(&cluster, &kept, &other_turn).await;

        cluster.restart(down).await;
        for node in cluster.running() {
            for path in [
                "/v1/requests",
                "/v1/incidents",
                "/v1/refusals",
                "/v1/audit",
                "/v1/budgets",
                "/v1/budgets/forecast",
                "/v1/ledger?group_by=end_user",
                "/metrics",
            ] {
                let shown = view(node, path, Some(READER)).await;
                let found = shown.lines().find(|line| MARKERS.iter().any(|marker| line.contains(marker)));
                assert_eq!(found, None, "{path}");
            }
            for id in &ids {
                assert_ne!(read_content(node, id).await.status, 200);
            }
        }
        let node = cluster.running().nth(down).unwrap();
        until("all records", async || {
            (view(node, "/v1/requests", None).await.matches("\"end_user\"").count() > ids.len()).then_some(())
        })
        .await;
        read_content(node, &other).await.expect(200);
        for index in 0..3 {
            let data = cluster.data(index);
            assert_eq!(files_with(data, MARKERS[1]), [""; 0]);
            // A bucket needs its key until its window ends, and the journal and the Raft log record its leases.
            let holds_buckets = |file: &String| {
                let path = std::path::Path::new(file);
                ["log", "snapshots", "journal"].iter().any(|store| path.starts_with(data.join(store)))
            };
            let mut named = files_with(data, MARKERS[0]);
            named.retain(|file| !(has_buckets && holds_buckets(file)));
            assert_eq!(named, [""; 0]);
        }
    }
}

#[tokio::test]
async fn a_name_that_matches_nobody_gets_a_warning() {
    let mock = Mock::start(provider).await;
    let gateway = Gateway::start(&manifest(&mock)).await;
    for (command, warning) in [
        ("pseudonymize anne", Some("nothing has the name `anne`")),
        ("pseudonymize ann@example.com bob", None),
        ("offboard bob", Some("The Consumer default/bob has that name")),
        ("offboard anne@example.com", Some("no key, token or recent request has the user")),
        ("offboard ann@example.com", None),
    ] {
        let (code, output) = run(&gateway, command, "").await;
        let is_right = warning.map_or(!output.contains("warning"), |warning| output.contains(warning));
        assert!(code == 0 && is_right, "{command}: {output}");
    }
}
