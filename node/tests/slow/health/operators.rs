//! What operators see of a backend's health, and how they take a backend out of service.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::SetOnce;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, until, until_within};

use super::{FIRST_OUTPUT, answer, backend, body, error, provider, route, status_of, tollgate};

/// A provider that fails while the flag is set.
async fn switchable(status: u16) -> (Mock, Arc<AtomicBool>) {
    let is_broken = Arc::new(AtomicBool::new(false));
    let is_seen_broken = Arc::clone(&is_broken);
    let mock = Mock::start(move |request| {
        if is_seen_broken.load(Ordering::Relaxed) { error(status) } else { answer(request, "PRIMARY") }
    });
    (mock.await, is_broken)
}

async fn wait_until_serving(cluster: &Cluster) {
    for node in cluster.running() {
        let serves = async || (node.send(&TestRequest::chat("m")).await.status == 200).then_some(());
        until("each node to serve", serves).await;
    }
}

#[tokio::test]
async fn a_backend_whose_requests_all_fail_is_shown_as_down_everywhere() {
    for status in [500, 503, 401] {
        let (mock, is_broken) = switchable(status).await;
        let gateway = Gateway::start(&(backend("b", &[&mock]) + &route("m", &["b"], ""))).await;
        assert_eq!(status_of(&gateway, "b").await["state"], "unknown");
        is_broken.store(true, Ordering::Relaxed);
        for _ in 0..11 {
            gateway.send(&TestRequest::chat("m")).await;
        }
        let shown = status_of(&gateway, "b").await;
        assert_eq!(
            [&shown["state"], &shown["health"], &shown["reason"]],
            ["down", "broken", "requests fail"]
        );
        assert_eq!(shown["error_rate"], 1.0);
        let model = gateway.admin_json("/v1/models").await["models"][0].take();
        assert_eq!([&model["state"], &model["health"]], ["down", "unavailable"]);
        let metrics = gateway.metrics().await;
        assert!(
            metrics.contains(r#"tollgate_backend_state{backend="default/b",state="down"} 1"#),
            "{metrics}"
        );
        for command in ["status", "backend list", "explain --model m"] {
            let (_, output) = tollgate(&gateway, command).await;
            assert!(["down", "100 %", "requests fail"].iter().all(|text| output.contains(text)), "{output}");
        }
    }
}

#[tokio::test]
async fn a_refused_model_is_shown_only_if_the_operator_has_named_it() {
    for (status, models, is_shown) in [(403, "[m]", true), (404, "[m]", true), (404, "['*']", false)] {
        let mock = Mock::start(move |_| error(status)).await;
        let route = route("m", &["b"], "").replace("[m]", models);
        let gateway = Gateway::start(&(backend("b", &[&mock]) + &route)).await;
        gateway.send(&TestRequest::chat("m")).await.expect(status);
        let shown = status_of(&gateway, "b").await;
        assert_eq!(shown["state"] == "degraded", is_shown, "{status} {models}: {shown}");
    }
}

#[tokio::test]
async fn a_disabled_backend_finishes_its_requests_and_gets_no_new_ones_on_any_node() {
    let gate = Arc::new(SetOnce::new());
    let waits_for = Arc::clone(&gate);
    let primary = Mock::start(move |request| {
        let script = answer(request, "PRIMARY");
        let is_stream = body(request)["stream"] == true;
        if is_stream { script.with(FIRST_OUTPUT + 1, Step::Gate(Arc::clone(&waits_for))) } else { script }
    })
    .await;
    let fallback = provider("FALLBACK").await;
    let manifest = backend("primary", &[&primary])
        + &backend("fallback", &[&fallback])
        + &route("m", &["primary", "fallback"], "");
    let mut cluster = Cluster::start(3, &manifest).await;
    wait_until_serving(&cluster).await;
    let all_answer = async |cluster: &Cluster, text: &str| {
        for node in cluster.running() {
            let response = node.send(&TestRequest::chat("m")).await;
            assert!(response.text().contains(text), "{response:?}");
        }
    };
    let expect = async |cluster: &Cluster, command: &str, code: i32, text: &str| {
        let (got, output) = tollgate(cluster.running().next().unwrap(), command).await;
        assert!(got == code && output.contains(text), "{command}: {got} {output}");
    };

    let running = cluster.running().last().unwrap().client.open(&TestRequest::chat("m").streamed()).await;
    expect(&cluster, "backend disable primary", 0, "default/primary is disabled").await;
    all_answer(&cluster, "FALLBACK").await;
    gate.set(()).unwrap();
    assert!(running.rest().await.text().contains("[DONE]"));
    cluster.stop(2).await;
    cluster.restart(2).await;
    wait_until_serving(&cluster).await;
    all_answer(&cluster, "FALLBACK").await;

    expect(&cluster, "status", 0, "disabled").await;
    expect(&cluster, "audit", 0, "backend default/primary").await;
    expect(&cluster, "backend disable primry", 1, "there is no AIServiceBackend").await;
    expect(&cluster, "backend disable fallback", 1, "the last backend of a rule in default/m").await;
    expect(&cluster, "backend disable default/fallback --force", 0, "is disabled").await;
    all_answer(&cluster, "an operator has disabled the backends of route default/m").await;
    expect(&cluster, "backend enable primary", 0, "is enabled").await;
    all_answer(&cluster, "PRIMARY").await;
}

#[tokio::test]
async fn the_webhook_hears_once_of_an_incident_and_of_its_end() {
    let (primary, is_broken) = switchable(500).await;
    let fallback = provider("FALLBACK").await;
    let webhook = Mock::start(|_| Script::json(200, "{}")).await;
    let manifest = backend("primary", &[&primary])
        + &backend("fallback", &[&fallback])
        + &route("m", &["primary", "fallback"], "");
    let url = format!("http://{}/", webhook.address);
    let variables = [("TOLLGATE_BUDGET_WEBHOOK", url.as_str()), ("TOLLGATE_HEALTH_ALERTS", "true")];
    let cluster = Cluster::with(&manifest, &variables).await;
    wait_until_serving(&cluster).await;

    let mut alerts: Vec<Value> = Vec::new();
    for is_incident in [true, false] {
        is_broken.store(is_incident, Ordering::Relaxed);
        until_within(Duration::from_mins(2), "an alert", async || {
            for node in cluster.running() {
                node.send(&TestRequest::chat("m")).await.expect(200);
            }
            alerts.extend(webhook.take_requests().iter().map(body));
            alerts.last().filter(|alert| (alert["state"] != "healthy") == is_incident).map(drop)
        })
        .await;
    }
    assert!(
        alerts.iter().all(|alert| alert["type"] == "backend_health" && alert["backend"] == "default/primary")
    );
    assert!(alerts.iter().all(|alert| alert["node"] == alerts[0]["node"]), "one node reports: {alerts:#?}");
    assert_eq!(alerts[0]["reason"], "requests fail");
}

#[tokio::test]
async fn nodes_hear_only_of_the_faults_in_their_own_region() {
    let (mock, is_broken) = switchable(500).await;
    let cluster =
        Cluster::in_regions(&["eu", "eu", "us"], &(backend("b", &[&mock]) + &route("m", &["b"], ""))).await;
    wait_until_serving(&cluster).await;
    let nodes: Vec<&Gateway> = cluster.running().collect();
    is_broken.store(true, Ordering::Relaxed);
    for _ in 0..10 {
        until("the neighbor to hear of it", async || {
            nodes[0].send(&TestRequest::chat("m")).await;
            (status_of(nodes[1], "b").await["health"] == "doubted").then_some(())
        })
        .await;
        assert_eq!(status_of(nodes[2], "b").await["health"], "ready");
    }
}
