//! Authentication with the keys of Consumers and SecurityPolicies, in every location that clients use. A client's key
//! never reaches an upstream or a log.

use std::fs;

use serde_json::{Value, json};

use tokio::task::JoinSet;

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::tokens::{key_pair, keys, token};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, TestResponse, until};

/// Three consumers: one with keys in a Secret, one with the hash of `abc`, and one with an expired key.
const CONSUMERS: &str = "---
apiVersion: v1
kind: Secret
metadata: {name: alice}
stringData: {k1: sk-alice-1, k2: sk-alice-2}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: alice}
spec:
  organization: acme
  user: alice
  apiKeys:
  - {name: laptop, secretRef: {name: alice, key: k1}}
  - {name: phone, secretRef: {name: alice, key: k2}}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: service}
spec:
  apiKeys:
  - {name: by-hash, hash: \"sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad\"}
---
apiVersion: v1
kind: Secret
metadata: {name: old}
stringData: {k: sk-old}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {name: old}
spec: {apiKeys: [{name: gone, secretRef: {name: old, key: k}, notAfter: 2020-01-01T00:00:00Z}]}
";

/// A SecurityPolicy for a single route.
const POLICY: &str = "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {name: keys}
spec:
  targetRefs: [{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: guarded}]
  apiKeyAuth:
    credentialRefs: [{name: clients}]
    extractFrom: [{headers: [X-Client-Key]}, {params: [key]}, {cookies: [key]}]
    forwardClientIDHeader: X-Client
---
apiVersion: v1
kind: Secret
metadata: {name: clients}
stringData: {carol: sk-carol}
";

fn models(mock_provider: &MockProvider) -> String {
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("open", "", &(rule("gpt", "{name: openai}", "") + &rule("other", "{name: openai}", "")))
        + &route("guarded", "", &rule("guarded", "{name: openai}", ""))
}

fn code(response: &TestResponse) -> Value {
    let error = &response.json()["error"];
    if error["code"].is_null() { error["type"].clone() } else { error["code"].clone() }
}

#[tokio::test]
async fn an_invalid_consumer_still_requires_authentication() {
    let mock_provider = MockProvider::start(&[]).await;
    let consumer = |spec: &str| {
        format!(
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: a}}\nspec: {spec}\n"
        )
    };
    #[rustfmt::skip]
    let rows = [
        (String::new(),                                                             200, "no Consumer: anybody may call"),
        (consumer("{organisation: acme}"),                                          401, "a misspelt field"),
        (consumer("{apiKeys: [{name: a, hash: '${NO_SUCH_VARIABLE}'}]}"),           401, "an unset variable"),
        (consumer("{apiKeys: [{name: a, hash: 'SHA256:abc'}]}"),                    401, "a hash in capitals"),
        (consumer("{apiKeys: [{name: a, hash: 'sha256:"),                           401, "half a file"),
        (consumer("{}").replace("v1alpha1", "v1"),                                  401, "no such version"),
    ];
    for (consumer, status, why) in rows {
        let gateway = Gateway::start(&(models(&mock_provider) + &consumer)).await;
        assert_eq!(gateway.send(&TestRequest::chat("gpt")).await.status, status, "{why}");
    }
}

#[tokio::test]
async fn consumers_protect_routes_from_the_environment() {
    let soon = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24);
    let hash = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let consumer = format!(
        "apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: a}}\n\
         spec: {{apiKeys: [{{name: b, hash: '{hash}', notAfter: '{soon}'}}]}}\n"
    );
    let gateway = Gateway::start(&consumer).await;
    let request = TestRequest::chat("tollgate-demo");
    gateway.send(&request).await.expect(401);
    gateway.send(&request.header("authorization", "Bearer abc")).await.expect(200);

    let ready = gateway.admin.send(&TestRequest::get("/readyz")).await.expect(200).text().to_owned();
    assert!(ready.starts_with("ready\n") && ready.contains("1 expired or expiring soon"), "{ready}");
    assert!(!ready.contains("default/a"), "/readyz is unauthenticated: {ready}");
    assert_eq!(gateway.admin_json("/v1/status").await["ending"][0]["what"], "key default/a/b");
}

#[tokio::test]
async fn deleting_the_last_consumer_keeps_authentication_on() {
    let mock_provider = MockProvider::start(&[]).await;
    let open = models(&mock_provider);
    let consumer = "---\napiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {name: a}\nspec: {}\n";
    let gateway = Gateway::start(&(open.clone() + consumer)).await;
    fs::write(gateway.file(), open.clone()).unwrap();
    until("the Consumer that stays", async || {
        gateway.admin_json("/v1/resources").await.to_string().contains("nobody").then_some(())
    })
    .await;
    gateway.send(&TestRequest::chat("gpt")).await.expect(401);
    let delete = TestRequest {
        method: http::Method::DELETE,
        ..TestRequest::get("/v1/resources/Consumer/default/nobody")
    };
    gateway.admin.send(&delete).await.expect(200);
    gateway.send(&TestRequest::chat("gpt")).await.expect(200);
}

#[tokio::test]
async fn api_keys_authenticate_consumers() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&(models(&mock_provider) + CONSUMERS)).await;
    let chat = |name: &str, value: &str| TestRequest::chat("gpt").header(name, value);
    #[rustfmt::skip]
    let cases = [
        // request                                           whose, or the code of its 401    why
        (chat("authorization", "Bearer sk-alice-1"),         Ok("default/alice"),             "as OpenAI's SDK sends it"),
        (chat("authorization", "bearer  sk-alice-2"),        Ok("default/alice"),             "another key, loosely written"),
        (chat("x-api-key", "sk-alice-1"),                    Ok("default/alice"),             "as Anthropic's did"),
        (chat("api-key", "abc"),                             Ok("default/service"),           "as Azure's does; by its hash"),
        (chat("x-api-key", "abc").header("authorization", "Bearer other"), Ok("default/service"), "one of two is known"),
        (chat("x-none", "sk-alice-1"),                       Err("invalid_api_key"),          "no place for a key"),
        (chat("authorization", "Bearer sk-mallory"),         Err("invalid_api_key"),          "nobody's"),
        (chat("authorization", "Bearer"),                    Err("invalid_api_key"),          "empty"),
        (chat("authorization", "Bearer sk-old"),             Err("invalid_api_key"),          "expired"),
        (TestRequest::messages("gpt").header("x-api-key", "sk-x"),   Err("authentication_error"),     "in Anthropic's words"),
        (TestRequest::chat("unserved"),                              Err("invalid_api_key"),          "models can't be tried out without a key"),
        (TestRequest::get("/v1/models"),                             Err("invalid_api_key"),          "nor read"),
    ];
    for (request, whose, why) in cases {
        let response = gateway.send(&request).await;
        match whose {
            Ok(name) => {
                let response = response.expect(200);
                assert_eq!(gateway.logged(&response).await["consumer"], name, "{why}");
                let seen = mock_provider.last_request().await.to_string();
                assert!(seen.contains("key-of-the-backend"), "{why}: {seen}");
                assert!(!seen.contains("sk-alice") && !seen.contains("\"abc\""), "{why}: {seen}");
            }
            Err(expected) => {
                let response = response.expect(401);
                assert_eq!(code(&response), expected, "{why}");
                assert_eq!(response.header("x-should-retry"), Some("false"), "{why}");
            }
        }
    }
    let listed =
        gateway.send(&TestRequest::get("/v1/models").header("authorization", "Bearer sk-alice-1")).await;
    listed.expect(200);
    until("both in the ledger", async || {
        let rows = gateway.admin_json("/v1/ledger").await.to_string();
        (rows.contains("default/alice") && rows.contains("default/service")).then_some(())
    })
    .await;
    let secrets = ["sk-alice", "sk-mallory", "sk-old", "\"abc\""];
    let log =
        fs::read_to_string(gateway.directory.path().join("access.log")).unwrap() + &gateway.process.output();
    assert!(!secrets.iter().any(|secret| log.contains(secret)), "{log}");
}

#[tokio::test]
async fn a_policy_has_clients_of_its_own() {
    let mock_provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&(models(&mock_provider) + CONSUMERS + POLICY)).await;
    let guarded = || TestRequest::chat("guarded");
    let by_query = TestRequest { path: "/v1/chat/completions?a=b&key=sk%2Dcarol".to_owned(), ..guarded() };
    #[rustfmt::skip]
    let cases = [
        (guarded().header("x-client-key", "sk-carol"),                 200, "its header"),
        (by_query,                                                     200, "its parameter"),
        (guarded().header("cookie", "a=b; key=sk-carol"),              200, "its cookie"),
        (guarded().header("authorization", "Bearer sk-carol"),         401, "no place of its own"),
        (guarded().header("authorization", "Bearer sk-alice-1"),       401, "a Consumer is no client of the policy"),
        (guarded().header("x-client-key", "sk-alice-1"),               401, "wherever the key stands"),
        (TestRequest::chat("other").header("x-client-key", "sk-carol"),      401, "nor is its client a Consumer elsewhere"),
    ];
    for (request, status, why) in cases {
        let response = gateway.send(&request.header("x-client", "eve")).await;
        assert_eq!(response.status, status, "{why}: {response:?}");
        if status == 200 {
            assert_eq!(gateway.logged(&response).await["consumer"], "default/keys/carol", "{why}");
            let seen = mock_provider.last_request().await.to_string();
            assert!(seen.contains("\"carol\"") && !seen.contains("eve"), "its name goes on: {why}: {seen}");
            assert!(!seen.contains("sk-carol"), "its key does not: {why}: {seen}");
        }
    }
}

#[tokio::test]
async fn a_removed_key_is_refused() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = models(&mock_provider) + CONSUMERS;
    let gateway = Gateway::start(&manifest).await;
    let request = TestRequest::chat("gpt").header("authorization", "Bearer sk-alice-1");
    gateway.send(&request).await.expect(200);
    let without = manifest.replace("  - {name: laptop, secretRef: {name: alice, key: k1}}\n", "");
    assert_ne!(without, manifest);
    fs::write(gateway.file(), without).unwrap();
    until("the key to be refused", async || (gateway.send(&request).await.status == 401).then_some(())).await;
    gateway.send(&TestRequest::chat("gpt").header("authorization", "Bearer sk-alice-2")).await.expect(200);
}

#[tokio::test]
async fn tokens_of_an_issuer_are_verified() {
    let pair = key_pair();
    let set = keys(&pair).to_string();
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", set.len());
    let issuer = Canned::start((head + &set).leak(), Then::Close).await;
    let mock_provider = MockProvider::start(&[]).await;
    let policy = format!(
        "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: SecurityPolicy
metadata: {{name: tokens}}
spec:
  targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: guarded}}]
  jwt:
    providers:
    - name: main
      issuer: https://id.test
      audiences: [gateway]
      remoteJWKS: {{uri: \"http://{}/keys\"}}
      claimToHeaders: [{{header: X-Team, claim: org.team}}]
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {{name: alice}}
spec: {{user: alice, jwt: {{issuer: \"https://id.test\", subject: a1}}}}
",
        issuer.address
    );
    let gateway = Gateway::start(&(models(&mock_provider) + &policy)).await;
    let claims = |subject: &str| json!({"iss": "https://id.test", "aud": "gateway", "sub": subject, "exp": 4_000_000_000_u64, "org": {"team": "search"}});
    let mut for_others = claims("a1");
    for_others["aud"] = json!("others");
    let mut expired = claims("a1");
    expired["exp"] = json!(1);
    #[rustfmt::skip]
    let rows = [
        ("guarded", token(&pair, "1", &claims("a1")),         Ok("default/alice"),           "a Consumer by its subject"),
        ("guarded", token(&pair, "1", &claims("b1")),         Ok("default/tokens/main/b1"),  "a subject without a Consumer"),
        ("gpt",     token(&pair, "1", &claims("a1")),         Ok("default/alice"),           "no policy, but Consumers are required"),
        ("gpt",     token(&pair, "1", &claims("b1")),         Err("Consumer"),               "the subject is not a Consumer"),
        ("guarded", token(&key_pair(), "1", &claims("a1")),   Err("signature"),              "forged"),
        ("guarded", token(&pair, "2", &claims("a1")),         Err("key"),                    "an unknown key"),
        ("guarded", token(&pair, "3", &claims("a1")),         Err("key"),                    "another one"),
        ("guarded", token(&pair, "1", &for_others),           Err("audience"),               "for others"),
        ("guarded", token(&pair, "1", &expired),                 Err("expired"),                "expired"),
        ("guarded", "sk-1".to_owned(),                        Err("JSON Web Token"),         "a key is no token"),
    ];
    for (model, token, whose, why) in rows {
        let request = TestRequest::chat(model)
            .header("authorization", &format!("Bearer {token}"))
            .header("x-team", "eve");
        let response = gateway.send(&request).await;
        match whose {
            Ok(name) => {
                let response = response.expect(200);
                assert_eq!(gateway.logged(&response).await["consumer"], name, "{why}");
                let seen = mock_provider.last_request().await.to_string();
                assert!(!seen.contains(&token), "it goes no further: {why}: {seen}");
                assert_eq!(seen.contains("\"search\""), model == "guarded", "its claim does: {why}: {seen}");
            }
            Err(words) => {
                let response = response.expect(401);
                assert_eq!(code(&response), "invalid_api_key", "{why}");
                assert!(response.text().contains(words), "{why}: {response:?}");
            }
        }
    }
    gateway.send(&TestRequest::chat("guarded")).await.expect(401);
    assert!(issuer.served() <= 2, "clients must not trigger unlimited JWKS fetches: {}", issuer.served());
}

/// Keys created by `tollgate key` are valid on every node until they are replaced, expire or are deleted. The ledger
/// and the access log identify each key.
#[tokio::test]
async fn keys_are_created_replaced_and_deleted_on_all_nodes() {
    let mock_provider = MockProvider::start(&[]).await;
    let cluster = Cluster::start(3, &models(&mock_provider)).await;
    let nodes: Vec<_> = cluster.running().collect();
    let key = async |words: &[&str], code: i32| {
        let admin = nodes[1].admin.address.to_string();
        let (ended, output) = Process::run(&[&["key"], words, &["--admin", &admin]].concat(), &[]).await;
        assert_eq!(ended, code, "{words:?}: {output}");
        output.lines().find(|line| line.starts_with("sk-")).unwrap_or(&output).to_owned()
    };
    let wait_for_status = async |key: &str, status: u16| {
        for node in &nodes {
            let request = TestRequest::chat("gpt").header("authorization", &format!("Bearer {key}"));
            until(&format!("{status} for {key}"), async || {
                (node.send(&request).await.status == status).then_some(())
            })
            .await;
        }
    };
    wait_for_status("anything", 200).await;
    let first = key(&["create", "alice"], 0).await;
    wait_for_status("anything", 401).await;
    wait_for_status(&first, 200).await;
    let second = key(&["replace", "alice/key-1", "--until", "1h"], 0).await;
    wait_for_status(&second, 200).await;
    wait_for_status(&first, 200).await; // Both are valid for an hour.
    key(&["delete", "alice/key-1"], 0).await;
    wait_for_status(&first, 401).await;
    wait_for_status(&second, 200).await;
    for wrong in
        [&["delete", "alice/key-1"][..], &["replace", "bob/key-1"], &["create", "alice", "--name", "key-2"]]
    {
        key(wrong, 1).await;
    }
    let listed = key(&["list"], 0).await;
    assert!(listed.contains("key-2") && !listed.contains("key-1"), "{listed}");
    let logged = nodes[0].logged_where(|line| line["api_key"] == "default/alice/key-2").await;
    assert_eq!(
        (&logged["consumer"], &logged["gateway"]),
        (&json!("default/alice"), &json!("default/tollgate"))
    );
    until("both keys in the ledger", async || {
        let rows = nodes[2].admin_json("/v1/ledger?group_by=key").await["rows"].take();
        let of = |key: &str| rows.as_array()?.iter().find(|row| row["key"] == key)?["requests"].as_u64();
        (of("key-1")? >= 6 && of("key-2")? >= 6).then_some(())
    })
    .await;
}

#[tokio::test]
async fn limited_to_restricts_consumers_and_keys() {
    let mock_provider = MockProvider::start(&[]).await;
    let consumer = |name: &str, spec: &str, of_key: &str| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{{spec}apiKeys: [{{name: k, key: sk-{name}{of_key}}}]}}\n"
        )
    };
    let slow = "limitedTo: {requestsAtOnce: 2}, ";
    let manifest = models(&mock_provider)
        + &consumer("free", "", "")
        + &consumer("one", "limitedTo: {models: [\"gp*\"]}, ", "")
        + &consumer("both", "limitedTo: {models: [gpt, other]}, ", ", limitedTo: {models: [other, guarded]}")
        + &consumer("here", "limitedTo: {gateways: [tollgate], routes: [guarded]}, ", "")
        + &consumer("away", "limitedTo: {gateways: [production]}, ", "")
        + &consumer("slow", slow, "");
    let arguments = &["--admission-wait", "500ms"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    #[rustfmt::skip]
    let rows = [
        ("free", [200, 200, 200], "everything"),
        ("one",  [200, 403, 403], "models by a pattern"),
        ("both", [403, 200, 403], "what consumer and key are both for"),
        ("here", [403, 403, 200], "one route"),
        ("away", [403, 403, 403], "another Gateway"),
    ];
    for (name, want, why) in rows {
        let key = format!("Bearer sk-{name}");
        for (model, status) in ["gpt", "other", "guarded"].into_iter().zip(want) {
            let response = gateway.send(&TestRequest::chat(model).header("authorization", &key)).await;
            assert_eq!(response.status, status, "{name} {model}: {why}: {response:?}");
        }
        let listed = gateway.send(&TestRequest::get("/v1/models").header("authorization", &key)).await.json();
        let listed = listed["data"].as_array().unwrap().len();
        let by_name = want.iter().filter(|status| **status == 200).count();
        assert_eq!(listed, by_name, "the models of {name}");
    }
    let request =
        |pace: &str| TestRequest::chat("gpt").simulate(pace).header("authorization", "Bearer sk-slow");
    let mut running = JoinSet::new();
    for _ in 0..6 {
        let client = gateway.client;
        let request = request("latency=3s");
        running.spawn(async move { client.send(&request).await.status });
    }
    let mut ended = running.join_all().await;
    ended.sort_unstable();
    assert_eq!(ended, [200, 200, 429, 429, 429, 429], "two at once");
    for _ in 0..5 {
        gateway.send(&request("")).await.expect(200); // One after the other, as many as are wanted.
    }
}
