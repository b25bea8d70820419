//! Nothing of one principal reaches another, and nobody keeps access that has been taken away.

use futures_util::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::stub::StubServer;
use tollgate_harness::tokens::{key_pair, keys, token};
use tollgate_harness::{Gateway, until};

use super::fixture::{
    SESSIONS, STATELESS, User, consumer, files, has_python, http_server, program, start, text, url,
};
use super::{backend, route};

const NAMES: [&str; 3] = ["ann", "bob", "cyd"];
const SERVERS: [&str; 6] = ["http", "modern", "legacy", "stdio", "modern-stdio", "shared"];

/// Three users, each with a client of each era, use the same request IDs on three nodes. Set `TOLLGATE_TEST_SEED` for
/// other runs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_marker_reaches_another_user() {
    if !has_python() {
        return;
    }
    let seed = std::env::var("TOLLGATE_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(seed);
    let http = [&["http"][..], &["http", "--stateless"], &["sse"]].map(http_server);
    let servers = json!({
        "http": url(&http[0]), "modern": url(&http[1]), "legacy": url(&http[2]), "stdio": program(&[], json!({})),
        "modern-stdio": program(&["--stateless"], json!({})), "shared": program(&[], json!({"shared": true})),
    });
    let directory = files(&servers, "");
    let mut cluster =
        Cluster::with_arguments(vec!["-f", directory.path().to_str().unwrap().to_owned().leak()]).await;
    let nodes = |cluster: &Cluster| cluster.running().map(|node| node.client).collect::<Vec<_>>();
    let clients = NAMES.into_iter().flat_map(|name| [(name, SESSIONS), (name, STATELESS)]);
    let mut users =
        join_all(clients.map(|(name, version)| User::unconnected(nodes(&cluster), name, version).connect()))
            .await;
    let mut tasks: Vec<(&str, Value)> = Vec::new();
    for round in 0..8 {
        if round % 3 == 1 {
            let node = rng.random_range(0..3);
            cluster.kill(node);
            cluster.restart(node).await;
            for user in &mut users {
                user.nodes = nodes(&cluster);
            }
        } else if round > 0 {
            let server = SERVERS[rng.random_range(0..SERVERS.len())];
            users[rng.random_range(0..users.len())].call(&format!("{server}__restart"), json!({})).await;
        }
        let listeners =
            join_all(users.iter().map(|user| user.listen(json!({"toolsListChanged": true})))).await;
        let steps = users.iter().map(|user| {
            let plan: Vec<_> = (0..5)
                .map(|_| (SERVERS[rng.random_range(0..SERVERS.len())], rng.random_range(0..3)))
                .collect();
            run_steps(user, plan, format!("marker-of-{}-{}-{round}", user.name, user.version))
        });
        tasks.extend(join_all(steps.collect::<Vec<_>>()).await.into_iter().flatten());
        listeners.iter().for_each(tokio::task::JoinHandle::abort);
    }
    assert!(tasks.len() > 20, "seed {seed}");
    for (owner, task) in tasks.iter().rev().take(20) {
        for thief in users.iter().filter(|user| user.name != *owner) {
            assert_eq!(
                thief.send("tasks/result", json!({"taskId": task})).await["error"]["code"],
                -32_602,
                "seed {seed}"
            );
        }
    }
    for user in &users {
        let heard = json!(*user.heard.lock()).to_string();
        for name in NAMES {
            let has_marker = heard.contains(&format!("marker-of-{name}"))
                || heard.contains(&format!("by\\\": \\\"{name}"));
            assert_eq!(has_marker, name == user.name, "seed {seed}: {} and {name}'s markers", user.name);
        }
    }
}

/// Every call must succeed with its own marker. Returns the owner and the ID of each task.
async fn run_steps(user: &User, plan: Vec<(&str, u8)>, marker: String) -> Vec<(&'static str, Value)> {
    let mut tasks = Vec::new();
    let arguments = json!({"marker": marker});
    for (server, step) in plan {
        let context = format!("{marker} at {server}");
        if step == 0 && server != "shared" {
            let answers = user.call(&format!("{server}__ask"), arguments.clone()).await;
            let answers: Vec<Value> =
                serde_json::from_str(&answers).unwrap_or_else(|_| panic!("{context}: {answers}"));
            assert!(answers.iter().all(|answer| answer["content"]["by"] == user.name), "{context}");
        } else if step == 1 {
            let created = user.call_for_response(&format!("{server}__task"), arguments.clone()).await;
            let task = created["result"]["task"]["taskId"].clone();
            assert_eq!(
                text(&user.send("tasks/result", json!({"taskId": task})).await),
                marker,
                "{context}: {created}"
            );
            tasks.push((user.name, task));
        } else {
            assert_eq!(user.call(&format!("{server}__echo"), arguments.clone()).await, marker, "{context}");
        }
    }
    tasks
}

#[tokio::test]
async fn an_answer_reaches_only_its_own_question_and_only_once() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let (gateway, _directory) = start(&json!({"a": url(&server)}), "").await;
    let ann = User::new(&gateway, "ann", STATELESS).await;
    let bob = User::new(&gateway, "bob", STATELESS).await;
    let mut call = json!({"name": "a__ask", "arguments": {"marker": "delete"}});
    let asked = ann.send("tools/call", call.clone()).await["result"].take();
    call["requestState"] = asked["requestState"].clone();
    call["inputResponses"] = json!({"input": {"action": "accept"}});
    let mut changed = call.clone();
    changed["arguments"]["marker"] = "delete everything".into();
    assert_eq!(bob.send("tools/call", call.clone()).await["error"]["code"], -32_602, "another user");
    assert_eq!(ann.send("tools/call", changed).await["error"]["code"], -32_602, "another request");
    let second = ann.send("tools/call", call.clone()).await["result"].take();
    assert_eq!(second["inputRequests"], asked["inputRequests"], "the same run asks again");
    assert_eq!(ann.send("tools/call", call).await["error"]["code"], -32_602, "a replay");
    assert_eq!(ann.state("a").await["asked"], 1);
}

#[tokio::test]
async fn forwarded_credentials_make_a_principal() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let forwarded = "name: a, forwardHeaders: [{name: x-token}, {name: x-request-id}]";
    let gateway =
        Gateway::start(&(GATEWAY.to_owned() + &backend("a", server.url(0)) + &route("", &[forwarded]))).await;
    let with = |user: &User, token: &str, id: &str| {
        let mut user = user.clone();
        user.headers.extend([("x-token", token.to_owned()), ("x-request-id", id.to_owned())]);
        user
    };
    for version in [SESSIONS, STATELESS] {
        let first =
            with(&User::unconnected(vec![gateway.client], "anyone", version), "one", "1").connect().await;
        let mut base = first.clone();
        base.headers.retain(|(name, _)| !name.starts_with("x-"));
        let same = with(&base, "one", "2");
        let other = with(&base, "two", "1");
        let session = async |user: &User| user.state("a").await["headers"]["mcp-session-id"].take();
        assert_eq!(session(&first).await, session(&same).await, "{version}");
        assert_ne!(session(&first).await, session(&other).await, "{version}");
        let task =
            first.send("tools/call", json!({"name": "a__task"})).await["result"]["task"]["taskId"].take();
        assert!(other.send("tasks/result", json!({"taskId": task})).await["error"].is_object(), "{version}");
        assert_ne!(first.send("tools/list", json!({})).await["result"]["cacheScope"], "public", "{version}");
    }
}

#[tokio::test]
async fn subscriptions_are_authorized_and_a_revoked_keys_streams_end() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let rules = r#", securityPolicy: {authorization: {defaultAction: Allow, rules: [
        {action: Deny, cel: 'request.mcp.method.startsWith("resources/") && request.mcp.params.uri.contains("secret")'}]}}"#;
    let base =
        GATEWAY.to_owned() + &backend("a", server.url(0)) + &route(rules, &["name: a"]) + &consumer("bob");
    let gateway = Gateway::start(&(base.clone() + &consumer("ann"))).await;
    let ann = User::new(&gateway, "ann", STATELESS).await;
    let bob = User::new(&gateway, "bob", SESSIONS).await;
    let subscription =
        ann.listen(json!({"resourceSubscriptions": ["a+file:///secret", "a+file:///open"]})).await;
    let acknowledged = ann.hears("notifications/subscriptions/acknowledged").await;
    assert_eq!(acknowledged["params"]["notifications"]["resourceSubscriptions"], json!(["a+file:///open"]));
    until("an update", async || {
        bob.call("a__touch", json!({})).await;
        ann.heard("notifications/resources/updated").pop()
    })
    .await;

    let caller = User::new(&gateway, "ann", SESSIONS).await;
    let stream = caller.listen(Value::Null).await;
    let kept = bob.listen(Value::Null).await;
    let call = tokio::spawn(async move { caller.call("a__wait", json!({})).await });
    until("the call", async || (bob.state("a").await["waiting"] == 1).then_some(())).await;
    std::fs::write(gateway.file(), base).unwrap();
    until("ann's streams to end", async || {
        [subscription.is_finished(), stream.is_finished(), call.is_finished()]
            .iter()
            .all(|ended| *ended)
            .then_some(())
    })
    .await;
    assert!(call.await.unwrap().contains("revoked") && !kept.is_finished());
    assert!(!json!(ann.heard("notifications/resources/updated")).to_string().contains("secret"));
}

#[tokio::test]
async fn a_token_must_name_this_resource_and_is_exchanged_again_if_rejected() {
    if !has_python() {
        return;
    }
    let server = http_server(&["http"]);
    let pair = key_pair();
    let set = keys(&pair).to_string();
    let exchanges = std::sync::atomic::AtomicUsize::new(0);
    let issuer = StubServer::start(move |request| {
        if request.method_and_path.contains("/keys") {
            return (200, set.clone());
        }
        let is_first = exchanges.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 0;
        (
            200,
            json!({"access_token": if is_first { "rejected" } else { "good" }, "expires_in": 600})
                .to_string(),
        )
    })
    .await;
    let issuer = issuer.url();
    for resource in ["resource: \"https://tools.example/mcp\", ", ""] {
        let policy = format!(
            ", securityPolicy: {{oauth: {{issuer: \"{issuer}\", jwks: {{remoteJWKS: {{uri: \"{issuer}/keys\"}}}},
               protectedResourceMetadata: {{{resource}scopesSupported: [read]}}}}}}"
        );
        let reference =
            format!("name: a, securityPolicy: {{tokenExchange: {{stsEndpoint: \"{issuer}/token\"}}}}");
        let gateway = Gateway::start(
            &(GATEWAY.to_owned() + &backend("a", server.url(0)) + &route(&policy, &[&reference])),
        )
        .await;
        let user = |audience: &str| {
            let claims = json!({"iss": issuer, "aud": audience, "sub": "ann", "exp": 4_000_000_000_u64});
            let mut user = User::unconnected(vec![gateway.client], "ann", STATELESS);
            user.headers[0].1 = format!("Bearer {}", token(&pair, "1", &claims));
            user.headers
                .extend([("host", "tools.example".to_owned()), ("x-forwarded-proto", "https".to_owned())]);
            user
        };
        assert_eq!(
            user("https://tools.example/mcp").state("a").await["headers"]["authorization"],
            "Bearer good"
        );
        let refused =
            gateway.send(&user("https://payroll.example").request("tools/list", json!({}))).await.expect(401);
        let challenge = refused.header("www-authenticate").unwrap();
        assert!(challenge.contains(r#"error="invalid_token", scope="read""#), "{challenge}");
    }
}
