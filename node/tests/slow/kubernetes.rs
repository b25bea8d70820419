//! Manifests applied with kubectl to a real API server take effect on every node. An invalid object keeps its last good
//! version and reports the error in its status. A deleted object is removed, even if the event was missed.

mod changes;
mod chart_upgrade;
mod clusters;
mod endpoints;
mod gateway_api;
mod gateway_services;
mod pods;
mod tenants;
mod three_regions;
use tollgate_harness::programs::{from_conda_forge, on_path};
use tollgate_harness::skip;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::kubernetes::{Kubernetes, NEEDS, create};
use tollgate_harness::manifest::{GATEWAY, backend, openai, rule};
use tollgate_harness::{Client, Gateway, MockProvider, TestRequest, until};

/// Starts an API server, or reports the test as skipped and returns `None`.
async fn started() -> Option<Kubernetes> {
    let started = Kubernetes::start().await;
    started.map_err(|reason| skip::skip(&reason, NEEDS)).ok()
}

async fn gateway(kubernetes: &Kubernetes) -> Gateway {
    gateway_with(&kubernetes.kubeconfig()).await
}

async fn gateway_with(kubeconfig: &str) -> Gateway {
    let variables = [("KUBECONFIG", kubeconfig)];
    let settings = Settings { arguments: &["--kubernetes"], variables: &variables, ..Settings::default() };
    Gateway::with(settings).await
}

fn route(name: &str, (gateway, model, backend): (&str, &str, &str)) -> String {
    format!(
        "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIGatewayRoute\nmetadata: {{name: {name}}}\nspec:\n  \
         parentRefs: [{{name: {gateway}}}]\n  rules:\n{}",
        rule(model, &format!("{{name: {backend}}}"), "")
    )
}

/// A configuration for one model.
fn base_manifest(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("provider", &mock_provider.address())
        + &route("all", ("tollgate", "sim", "provider"))
}

/// Waits until a request for `model` returns `status`.
async fn wait_for_status(client: &Client, model: &str, status: u16) {
    until(&format!("{status} for {model}"), async || {
        let response = client.try_send(&TestRequest::chat(model)).await?;
        (response.status == status).then_some(())
    })
    .await;
}

/// The sum of a metric's values, rounded down.
async fn count(gateway: &Gateway, metric: &str) -> u64 {
    let metrics = gateway.metrics().await;
    let counted = metrics.lines().filter(|line| line.starts_with(metric));
    let whole = |line: &str| line.rsplit_once(' ').unwrap().1.split('.').next().unwrap().parse::<u64>();
    counted.map(|line| whole(line).unwrap()).sum()
}

#[tokio::test]
async fn windows_are_refused_when_they_are_applied() {
    let Some(kubernetes) = started().await else { return };
    #[rustfmt::skip]
    let rows = [
        ("{every: month, day: 15, hour: 9}",            None),
        ("{every: week, day: Wednesday}",               None),
        ("{every: year, month: 4, day: 6, hour: 0}",    None),
        ("{every: day, hour: 23, timeZone: Asia/Tokyo}", None),
        ("{rolling: 1h, burst: 10k}",                   None),
        ("{every: day}, reserved: {eu: 2, us: '1'}",    None),
        ("{every: day, day: 3}",                        Some("day must be a weekday name")),
        ("{every: month, day: Monday}",                 Some("day must be a weekday name")),
        ("{every: month, day: 32}",                     Some("must be a day of the month from 1 to 31")),
        ("{every: hour, hour: 3}",                      Some("hour can only be set with every: day, week, month or year")),
        ("{every: month, month: 4}",                    Some("month can only be set with every: year")),
        ("{every: day, hour: 24}",                      Some("less than or equal to 23")),
        ("{lifetime: true, hour: 3}",                   Some("hour can only be set with every")),
    ];
    for (window, refused) in rows {
        let budget = format!(
            "apiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: tried}}\n\
             spec: {{unit: requests, limit: 5, window: {window}}}\n"
        );
        let reported = kubernetes.try_kubectl(&["apply", "--dry-run=server", "-f", "-"], &budget);
        match refused {
            None => assert!(reported.is_ok(), "{window}: {reported:?}"),
            Some(why) => assert!(
                reported.as_ref().is_err_and(|reported| reported.contains(why)),
                "{window}: {reported:?}"
            ),
        }
    }
}

#[tokio::test]
async fn manifests_serve_from_kubectl_apply_to_kubectl_delete() {
    let Some(kubernetes) = started().await else {
        return;
    };
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = gateway(&kubernetes).await;
    kubernetes.apply(&base_manifest(&mock_provider));
    let theirs = "apiVersion: gateway.networking.k8s.io/v1\nkind: GatewayClass\nmetadata: {name: other}\n\
                  spec: {controllerName: example.com/other}\n---\napiVersion: v1\nkind: Secret\nmetadata: {name: theirs}\n\
                  stringData: {apiKey: secret}\n---\napiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\n\
                  metadata: {name: other}\nspec:\n  gatewayClassName: other\n  listeners: [{name: http, protocol: HTTP, port: 80}]\n";
    // Only an MCPRoute attached to our Gateway gets a status.
    let tools = |gateway: &str| {
        format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: MCPRoute\nmetadata: {{name: tools-of-{gateway}}}\n\
             spec: {{parentRefs: [{{name: {gateway}}}], backendRefs: [{{name: tools, port: 80}}]}}\n"
        )
    };
    kubernetes.apply("apiVersion: v1\nkind: Service\nmetadata: {name: tools}\nspec: {ports: [{port: 80}]}\n");
    let route_of_theirs = route("theirs", ("other", "other", "provider"));
    kubernetes.apply(&(theirs.to_owned() + &route_of_theirs + &tools("other") + &tools("tollgate")));
    wait_for_status(&gateway.client, "sim", 200).await;
    assert_eq!(gateway.send(&TestRequest::chat("other")).await.status, 404, "another controller's");

    // Every object that we own gets a status.
    kubernetes.condition(("gatewayclass", "tollgate"), ("Accepted", "True")).await;
    kubernetes.condition(("aiservicebackend", "provider"), ("Accepted", "True")).await;
    kubernetes.condition(("backendsecuritypolicy", "provider"), ("Accepted", "True")).await;
    kubernetes.condition(("aigatewayroute", "all"), ("Accepted", "True")).await;
    kubernetes.condition(("gateway", "tollgate"), ("Programmed", "True")).await;
    kubernetes.condition(("mcproute", "tools-of-tollgate"), ("Accepted", "True")).await;
    until("the AIGatewayRoute and the MCPRoute on the listener", async || {
        let listener = kubernetes.object("gateway", "tollgate")["status"]["listeners"][0].take();
        let holds = |one: &Value| one["status"] == "True";
        let all = listener["conditions"].as_array()?.iter().filter(|one| holds(one)).count();
        (listener["name"] == "http" && listener["attachedRoutes"] == 2 && all == 3).then_some(())
    })
    .await;

    // An edit, and one that breaks.
    kubernetes.apply(&route("all", ("tollgate", "edited", "provider")));
    wait_for_status(&gateway.client, "edited", 200).await;
    wait_for_status(&gateway.client, "sim", 404).await;
    kubernetes.apply(&route("all", ("tollgate", "broken", "nobody")));
    let reported = kubernetes.condition(("aigatewayroute", "all"), ("NotAccepted", "False")).await;
    let message = reported["message"].as_str().unwrap();
    assert!(
        message.contains("nobody") && message.contains("the last good version keeps serving"),
        "{message}"
    );
    assert_eq!(gateway.send(&TestRequest::chat("edited")).await.status, 200, "the last good version serves");
    kubernetes.apply(&route("all", ("tollgate", "mended", "provider")));
    wait_for_status(&gateway.client, "mended", 200).await;
    kubernetes.condition(("aigatewayroute", "all"), ("Accepted", "True")).await;

    // Another controller's objects are not loaded and get no status.
    let known = gateway.admin_json("/v1/resources").await.to_string();
    assert!(
        known.contains("provider") && !known.contains("theirs") && !known.contains("\"other\""),
        "{known}"
    );
    for (kind, name) in [
        ("gatewayclass", "other"),
        ("gateway", "other"),
        ("aigatewayroute", "theirs"),
        ("mcproute", "tools-of-other"),
    ] {
        assert_eq!(kubernetes.object(kind, name)["status"], Value::Null, "{kind} {name}");
    }
    kubernetes.kubectl(&["delete", "aigatewayroute", "all"], "");
    wait_for_status(&gateway.client, "mended", 404).await;
    assert_eq!(count(&gateway, "tollgate_kubernetes_status_writes_total{outcome=\"failed\"}").await, 0);
}

#[tokio::test]
async fn a_key_is_rotated_under_load_without_a_failed_request() {
    let Some(kubernetes) = started().await else {
        return;
    };
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = gateway(&kubernetes).await;
    kubernetes.apply(&base_manifest(&mock_provider));
    wait_for_status(&gateway.client, "sim", 200).await;

    let stop = Arc::new(AtomicBool::new(false));
    let served = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for _ in 0..4 {
        let client = Client::new(&format!("http://{}", gateway.client.address));
        let stop = Arc::clone(&stop);
        let served = Arc::clone(&served);
        clients.spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                client.send(&TestRequest::chat("sim")).await.expect(200);
                served.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    for rotation in 0..5 {
        let key = format!("rotated-{rotation}");
        kubernetes.apply(&format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{name: provider}}\nstringData: {{apiKey: {key}}}\n"
        ));
        let before = served.load(Ordering::Relaxed);
        until(&key, async || {
            let request = mock_provider.last_request().await.to_string();
            (request.contains(&key) && served.load(Ordering::Relaxed) > before).then_some(())
        })
        .await;
    }
    stop.store(true, Ordering::Relaxed);
    while let Some(client) = clients.join_next().await {
        client.unwrap();
    }
    assert!(!gateway.admin_json("/v1/resources").await.to_string().contains("rotated-"));
}

#[tokio::test]
async fn an_api_server_that_is_away_changes_nothing_and_what_was_missed_is_made_good() {
    let Some(mut kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = gateway(&kubernetes).await;
    let second = route("second", ("tollgate", "second", "provider"));
    kubernetes.apply(&(base_manifest(&mock_provider) + &second));
    wait_for_status(&gateway.client, "sim", 200).await;
    wait_for_status(&gateway.client, "second", 200).await;

    kubernetes.pause();
    until("errors to be counted", async || {
        (count(&gateway, "tollgate_kubernetes_errors_total").await > 0).then_some(())
    })
    .await;
    wait_for_status(&gateway.client, "sim", 200).await;
    gateway.admin.send(&TestRequest::get("/readyz")).await.expect(200);

    // No watch sees this deletion, because compaction removes the revision that the watch started from.
    kubernetes.delete_and_compact("/aigatewayroutes/default/second").await;
    kubernetes.resume().await;
    let expired = "tollgate_kubernetes_expired_total";
    until("a watch to be refused", async || (count(&gateway, expired).await > 0).then_some(())).await;
    wait_for_status(&gateway.client, "second", 404).await;
    wait_for_status(&gateway.client, "sim", 200).await;
    kubernetes.apply(&route("third", ("tollgate", "third", "provider")));
    wait_for_status(&gateway.client, "third", 200).await;
}

#[tokio::test]
async fn the_next_leader_follows_on_and_takes_nothing_away_that_is_there() {
    let Some(kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&[]).await;
    kubernetes.apply(&(base_manifest(&mock_provider) + &route("second", ("tollgate", "second", "provider"))));
    let mut cluster = Cluster::with_kubernetes([(); 3].map(|()| ("", kubernetes.kubeconfig()))).await;
    for node in cluster.running() {
        wait_for_status(&node.client, "sim", 200).await;
        wait_for_status(&node.client, "second", 200).await;
    }
    cluster.kill(cluster.leader().await);
    // These changes happen while there is no leader.
    kubernetes.kubectl(&["delete", "aigatewayroute", "second"], "");
    kubernetes.apply(&route("third", ("tollgate", "third", "provider")));
    for node in cluster.running() {
        // The unchanged route must never disappear.
        until("what is new on every node, and what is old without a break", async || {
            node.send(&TestRequest::chat("sim")).await.expect(200);
            let gone = node.send(&TestRequest::chat("second")).await.status == 404;
            let new = node.send(&TestRequest::chat("third")).await.status == 200;
            (gone && new).then_some(())
        })
        .await;
    }
    kubernetes.condition(("aigatewayroute", "third"), ("Accepted", "True")).await;
}

/// Measures the time from a write to the API server until every node serves the route. Ignored because it takes a
/// minute: `cargo test --profile slow -p tollgate --test slow kubernetes:: -- --ignored --nocapture`.
#[tokio::test]
#[ignore = "long campaign: measures how fast 2,000 routes propagate"]
async fn two_thousand_routes_are_served() {
    const AT_ONCE: usize = 2_000;
    let Some(kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&[]).await;
    kubernetes.apply(&base_manifest(&mock_provider));
    let cluster = Cluster::with_kubernetes([(); 3].map(|()| ("", kubernetes.kubeconfig()))).await;
    for node in cluster.running() {
        wait_for_status(&node.client, "sim", 200).await;
    }
    let client = kubernetes.client().await;
    let path = "/apis/aigateway.envoyproxy.io/v1beta1/namespaces/default/aigatewayroutes";
    let object = |name: &str| {
        json!({"apiVersion": "aigateway.envoyproxy.io/v1beta1", "kind": "AIGatewayRoute", "metadata": {"name": name},
            "spec": {"parentRefs": [{"name": "tollgate", "group": "gateway.networking.k8s.io", "kind": "Gateway"}],
                "rules": [{"backendRefs": [{"name": "provider"}],
                    "matches": [{"headers": [{"name": "x-ai-eg-model", "value": name}]}]}]}})
    };
    let mut one = Vec::new();
    for number in 0..20 {
        let name = format!("one-{number}");
        let begin = Instant::now();
        create(&client, path, &object(&name)).await.unwrap();
        for node in cluster.running() {
            wait_for_status(&node.client, &name, 200).await;
        }
        one.push(begin.elapsed());
    }
    one.sort();
    println!("one route, of 20: median {:?}, slowest {:?}", one[10], one[19]);

    let begin = Instant::now();
    let all = (0..AT_ONCE).map(|number| object(&format!("many-{number}")));
    let created = stream::iter(all).map(|one| {
        let client = client.clone();
        async move { create(&client, path, &one).await }
    });
    let created: Vec<_> = created.buffer_unordered(32).collect().await;
    let created_after = begin.elapsed();
    assert!(created.iter().all(Result::is_ok), "{:?}", created.iter().find(|one| one.is_err()));
    for node in cluster.running() {
        until("all to be served", async || {
            sleep(Duration::from_millis(100)).await; // The list is long.
            let models = node.send(&TestRequest::get("/v1/models")).await.json();
            (models["data"].as_array()?.len() > AT_ONCE + one.len()).then_some(())
        })
        .await;
    }
    println!(
        "{AT_ONCE} routes at once: the API server had them after {created_after:?}, every node after {:?}",
        begin.elapsed()
    );
    for number in [0, 777, AT_ONCE - 1] {
        wait_for_status(&cluster.running().next().unwrap().client, &format!("many-{number}"), 200).await;
    }
}

#[tokio::test]
async fn what_must_not_be_seen_does_not_stop_the_rest() {
    let Some(kubernetes) = started().await else { return };
    let mock_provider = MockProvider::start(&["--no-auth"]).await;
    let gateway = gateway_with(&kubernetes.kubeconfig_without_secrets()).await;
    let open = backend("open", "{name: OpenAI}", &mock_provider.address());
    kubernetes.apply(&(base_manifest(&mock_provider) + &open + &route("open", ("tollgate", "open", "open"))));
    wait_for_status(&gateway.client, "open", 200).await;
    let reported =
        kubernetes.condition(("backendsecuritypolicy", "provider"), ("NotAccepted", "False")).await;
    assert!(reported["message"].as_str().unwrap().contains("an existing Secret"), "{reported}");
    kubernetes.kubectl(&["delete", "aigatewayroute", "open"], "");
    wait_for_status(&gateway.client, "open", 404).await;
}

#[tokio::test]
async fn a_word_from_the_api_server_is_noticed() {
    let Some(mut kubernetes) = started().await else { return };
    let gateway = gateway(&kubernetes).await;
    let age = "tollgate_kubernetes_event_age{kind=\"AIGatewayRoute\"}";
    until("silence", async || (count(&gateway, age).await >= 2).then_some(())).await;
    kubernetes.apply(&route("one", ("tollgate", "one", "nobody")));
    until("an event", async || (count(&gateway, age).await < 2).then_some(())).await;
    kubernetes.pause();
    until("silence again", async || (count(&gateway, age).await >= 3).then_some(())).await;
}

/// Skips the test if Helm is unavailable.
fn helm() -> Option<std::path::PathBuf> {
    let install =
        |_| from_conda_forge("helm", &["kubernetes-helm=4"]).map(|directory| directory.join("helm"));
    on_path("helm")
        .or_else(install)
        .inspect_err(|reason| skip::skip(reason, "helm on PATH, or micromamba"))
        .ok()
}
