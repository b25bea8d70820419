//! The choice among the addresses of one backend.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use tokio::sync::SetOnce;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, until};

use super::{FIRST_OUTPUT, FOREVER, answer, backend, error, policy, provider, route, status_of};
use crate::every_route::resource;

async fn served_by(node: &Gateway, request: &TestRequest) -> String {
    let response = node.send(request).await.expect(200);
    response.json()["choices"][0]["message"]["content"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn all_nodes_agree_on_a_conversations_first_and_second_replica() {
    let mut replicas = join_all(["a", "b", "c", "d"].map(provider)).await;
    let manifest = backend("fleet", &replicas.iter().collect::<Vec<_>>()) + &route("m", &["fleet"], "");
    let cluster = Cluster::start(3, &manifest).await;
    for node in cluster.running() {
        until("each node to serve", async || {
            (node.send(&TestRequest::chat("m")).await.status == 200).then_some(())
        })
        .await;
    }
    let homes = async || {
        let mut homes = Vec::new();
        for session in 0..40 {
            let request = TestRequest::chat("m").header("x-session-id", &session.to_string());
            let mut seen = BTreeSet::new();
            for node in cluster.running() {
                seen.insert(served_by(node, &request).await);
            }
            assert_eq!(seen.len(), 1, "session {session} was served by {seen:?}");
            homes.extend(seen);
        }
        homes
    };
    let before = homes().await;
    assert!(BTreeSet::from_iter(&before).len() >= 3, "{before:?}");
    replicas.pop();
    for (before, after) in before.iter().zip(homes().await) {
        assert!(*before == after || before == "d", "only the lost replica's conversations move");
    }
}

#[tokio::test]
async fn a_busy_replica_gets_no_further_requests() {
    let gate = Arc::new(SetOnce::new());
    let waits_for = Arc::clone(&gate);
    let stuck =
        Mock::start(move |request| answer(request, "stuck").with(0, Step::Gate(Arc::clone(&waits_for))))
            .await;
    let free = provider("free").await;
    let gateway = Gateway::start(&(backend("fleet", &[&stuck, &free]) + &route("m", &["fleet"], ""))).await;
    let request = TestRequest::chat("m");
    let others = async {
        until("the first request to arrive", async || stuck.take_requests().pop()).await;
        for _ in 0..10 {
            let response =
                tokio::time::timeout(std::time::Duration::from_secs(20), served_by(&gateway, &request)).await;
            assert_eq!(response.as_deref(), Ok("free"));
        }
        gate.set(()).unwrap();
    };
    tokio::join!(served_by(&gateway, &request), others);
}

#[tokio::test]
async fn a_retry_avoids_the_replica_that_has_just_failed() {
    let broken = Mock::start(|_| error(500)).await;
    let working = provider("working").await;
    let gateway =
        Gateway::start(&(backend("fleet", &[&broken, &working]) + &route("m", &["fleet"], ""))).await;
    for session in 0..30 {
        let request = TestRequest::chat("m").header("x-session-id", &session.to_string());
        assert_eq!(served_by(&gateway, &request).await, "working");
    }
    assert!(!broken.take_requests().is_empty());
}

#[tokio::test]
async fn another_replica_comes_before_a_fallback() {
    // The status 0 stands for a stream without output.
    join_all([500, 429, 404, 0].map(async |status| {
        let broken = Mock::start(move |request| {
            if status == 0 {
                answer(request, "").with(FIRST_OUTPUT, Step::Pause(FOREVER))
            } else {
                error(status)
            }
        })
        .await;
        let working = provider("REPLICA").await;
        let fallback = provider("FALLBACK").await;
        let manifest = backend("fleet", &[&broken, &working])
            + &backend("fallback", &[&fallback])
            + &route("m", &["fleet", "fallback"], "firstOutputTimeout: 2s")
            + &route("alone", &["fleet"], "firstOutputTimeout: 2s");
        let gateway = Gateway::start(&manifest).await;
        for model in ["m", "m", "alone", "alone"] {
            let response = gateway.send(&TestRequest::chat(model).streamed()).await;
            assert!(response.text().contains("REPLICA"), "{status} {model}: {response:?}");
        }
        assert!(!broken.take_requests().is_empty());
    }))
    .await;
}

#[tokio::test]
async fn a_policy_chooses_the_algorithm() {
    let replicas = join_all(["a", "b", "c", "d"].map(provider)).await;
    let hash = |key| format!("loadBalancer: {{type: ConsistentHash, consistentHash: {{{key}}}}}");
    #[rustfmt::skip]
    let rows = [
        // policy                                                       replicas used
        ("loadBalancer: {type: RoundRobin}".to_owned(),                 4),
        ("loadBalancer: {type: LeastRequest}".to_owned(),               4),
        ("loadBalancer: {type: Random}".to_owned(),                     4),
        (hash("type: Header, header: {name: x-user}"),                  1),
        (hash("type: Cookie, cookie: {name: id}"),                      1),
        (hash("type: QueryParams, queryParams: [{name: user}]"),        1),
        (hash("type: SourceIP"),                                        1),
        (hash("type: Header, header: {name: x-absent}"),                4),
    ];
    let mut manifest = backend("fleet", &replicas.iter().collect::<Vec<_>>());
    for (index, (fields, _)) in rows.iter().enumerate() {
        manifest += &(route(&format!("m{index}"), &["fleet"], "") + &policy(&format!("m{index}"), fields));
    }
    let gateway = Gateway::start(&manifest).await;
    assert_eq!(gateway.admin_json("/v1/status").await["config"]["problems"], serde_json::json!([]));
    for (index, (fields, expected)) in rows.iter().enumerate() {
        let mut seen = BTreeSet::new();
        for number in 0..60 {
            // Without the policy, the session would decide the opposite.
            let session = if *expected == 1 { number } else { 0 };
            let mut request = TestRequest::chat(&format!("m{index}"))
                .header("x-session-id", &session.to_string())
                .header("x-user", "ann")
                .header("cookie", &format!("other={number}; id=7"));
            request.path += "?user=ann";
            seen.insert(served_by(&gateway, &request).await);
        }
        assert_eq!(seen.len(), *expected, "{fields}");
    }
}

#[tokio::test]
async fn an_active_check_removes_a_replica_without_costing_a_request() {
    let is_up = Arc::new(AtomicBool::new(true));
    let is_seen_up = Arc::clone(&is_up);
    let checked = Mock::start(move |request| match request.uri().path() {
        "/health" if is_seen_up.load(Ordering::Relaxed) => Script::json(200, r#"{"status": "ok"}"#),
        "/health" => Script::json(200, r#"{"status": "loading"}"#),
        _ => answer(request, "checked"),
    })
    .await;
    let other = provider("ok").await;
    let check = "healthCheck: {active: {type: HTTP, interval: 100ms, timeout: 10s, \
                 http: {path: /health, expectedResponse: {type: Text, text: ok}}}}";
    let manifest = backend("fleet", &[&checked, &other]) + &route("m", &["fleet"], "") + &policy("m", check);
    let gateway = Gateway::start(&manifest).await;
    let becomes = async |state: &str| {
        let has_state =
            async || (status_of(&gateway, "fleet").await["addresses"][0]["state"] == state).then_some(());
        until(state, has_state).await;
    };
    becomes("healthy").await;
    is_up.store(false, Ordering::Relaxed);
    becomes("down").await;
    for _ in 0..6 {
        assert_eq!(served_by(&gateway, &TestRequest::chat("m")).await, "ok");
    }
    for probe in checked.take_requests() {
        assert_eq!((probe.method().as_str(), probe.uri().path()), ("GET", "/health"));
        assert_eq!(probe.headers()["authorization"], "Bearer sk-provider");
    }
    is_up.store(true, Ordering::Relaxed);
    becomes("healthy").await;
}

#[tokio::test]
async fn errors_on_an_http_route_move_requests_only_under_a_policy() {
    let passive = resource(
        "BackendTrafficPolicy",
        "web",
        "targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: web}], \
         healthCheck: {passive: {consecutive5XxErrors: 2, baseEjectionTime: 5m}}",
    );
    for (policy, expected) in [("", 9..=11), (passive.as_str(), 2..=2)] {
        let broken = Mock::start(|_| error(500)).await;
        let working = provider("working").await;
        let endpoint = |mock: &Mock| format!("{{ip: {{address: 127.0.0.1, port: {}}}}}", mock.address.port());
        let manifest = resource(
            "Backend",
            "web",
            &format!("endpoints: [{}, {}]", endpoint(&broken), endpoint(&working)),
        ) + &resource(
            "HTTPRoute",
            "web",
            "rules: [{backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: web}]}]",
        ) + policy;
        let gateway = Gateway::start(&manifest).await;
        for _ in 0..20 {
            gateway.send(&TestRequest::get("/page")).await;
        }
        let errors = broken.take_requests().len();
        assert!(expected.contains(&errors), "{errors} errors with {policy}");
    }
}
