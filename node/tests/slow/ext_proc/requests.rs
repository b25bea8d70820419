//! What a processor may see of a request, and do with it.

use futures_util::future::{Either, select};
use serde_json::json;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, ports, tokens, until};
use tollgate_upstream::ext_proc::messages::Request;

use super::server::{Processor, REQUESTS, change, pass, policy, respond, set_fields, text};
use super::{ON_AUTO, ON_GATEWAY, Site, chat, route};
use crate::every_route::socket::{RESPONSES, Socket};
use crate::every_route::upstream::Upstream;
use crate::every_route::{backend, consumer, post, resource, routes, signed};

async fn picker_of(model: &'static str) -> Processor {
    Processor::start(move |message| Some(set_fields(message, &[("model", model)]))).await
}

#[tokio::test]
async fn the_chosen_model_is_authorized_and_paid_for() {
    let picker = picker_of("large").await;
    let limited = consumer("bob", "limitedTo: {models: [auto, small]}")
        + &consumer("eve", "limitedTo: {models: [large]}");
    let site = Site::start(&(policy("pick", ON_AUTO, picker.address, REQUESTS) + &limited)).await;

    let response = site.send("ann", TestRequest::chat("auto")).await.expect(200);
    assert_eq!(response.header("x-tollgate-cost-usd").map(str::parse), Some(Ok(5.0)));
    let line = site.gateway.logged(&response).await;
    let logged = json!([line["client_model"], line["original_model"], line["route"]]);
    assert_eq!(logged, json!(["auto", "large", "default/large"]));
    assert_eq!(picker.take_received().len(), 2, "the headers and the body, once");

    site.send("ann", TestRequest::messages("auto").streamed()).await.expect(200);
    let mut socket = Socket::open(&site.gateway, &signed("ann", TestRequest::get(RESPONSES))).await.unwrap();
    let turn = json!({"type": "response.create", "model": "auto", "input": "Hi"});
    socket.exchange(&turn, "response.completed").await.unwrap();
    site.gateway.ledger_row("large", 3).await;

    assert!(site.send("bob", TestRequest::chat("auto")).await.expect(403).text().contains("`large`"));
    picker.take_received();
    site.send("eve", TestRequest::chat("auto")).await.expect(403);
    site.send("nobody", TestRequest::chat("auto")).await.expect(401);
    site.send("ann", TestRequest::chat("small")).await.expect(200);
    assert_eq!(picker.take_received(), [], "it gets only its own route's allowed requests");
    assert_eq!(
        (site.provider.request_count("large").await, site.provider.request_count("auto").await),
        (3, 0)
    );
}

#[tokio::test]
async fn the_routing_header_chooses_the_model_in_any_api() {
    let picker = Processor::start(|message| Some(change(message, &[("x-ai-eg-model", "large")], None))).await;
    let resources = policy("pick", ON_AUTO, picker.address, "processingMode: {request: {}}")
        + &consumer("bob", "limitedTo: {models: [auto]}");
    let site = Site::start(&resources).await;
    let requests = [
        TestRequest::chat("auto"),
        post("/v1beta/models/auto:generateContent", &json!({"contents": [{"parts": [{"text": "Hi"}]}]})),
        post("/model/auto/converse", &json!({"messages": [{"role": "user", "content": [{"text": "Hi"}]}]})),
    ];
    for request in requests {
        site.send("ann", request.clone()).await.expect(200);
        site.send("bob", request).await.expect(403);
    }
    assert_eq!(site.provider.request_count("large").await, 3);
}

#[tokio::test]
async fn a_processor_neither_gets_credentials_nor_changes_the_caller() {
    let forger = Processor::start(|message| {
        let headers = [
            ("authorization", "Bearer sk-bob"),
            ("x-api-key", "sk-bob"),
            ("x-own-key", "sk-bob"),
            (":path", "/v1/chat/completions?key=sk-bob"),
        ];
        Some(if let Request::RequestHeaders(_) = message {
            change(message, &headers, None)
        } else {
            set_fields(message, &[("model", "large"), ("user", "forged")])
        })
    })
    .await;
    let keys = "apiKeyAuth: {credentialRefs: [{name: keys}], extractFrom: [{headers: [x-own-key]}]}";
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: small}]";
    let resources = [
        &policy("forge", ON_AUTO, forger.address, REQUESTS),
        "---\napiVersion: v1\nkind: Secret\nmetadata: {name: keys}\nstringData: {other: sk-other}\n",
        &resource("SecurityPolicy", "keys", &format!("{target}, {keys}")),
        &consumer("bob", ""),
        &consumer("app", "trustedForEndUsers: true"),
        &resource("Budget", "each", "per: [endUser], unit: requests, limit: 1, window: {lifetime: true}"),
    ];
    let site = Site::start(&resources.concat()).await;
    let body = |user| json!({"model": "auto", "user": user, "messages": [{"role": "user", "content": "Hi"}]});
    let in_query = post("/v1/chat/completions?key=sk-app&a=1", &body("first"));
    let secrets = ["cookie", "x-goog-api-key", "x-own-key", "x-aigw-api-key", "x-litellm-api-key"];
    let in_header = secrets.iter().fold(post("/v1/chat/completions", &body("second")), |request, name| {
        request.header(name, "sk-secret")
    });

    // Each end user may make one request.
    for request in [in_query.clone(), signed("app", in_header)] {
        let response = site.gateway.send(&request).await.expect(200);
        assert_eq!(site.gateway.logged(&response).await["consumer"], "default/app");
    }
    site.gateway.send(&in_query).await.expect(429);
    let seen = forger.take_received().iter().map(text).collect::<String>();
    assert!(seen.contains(":path: /v1/chat/completions?a=1\n") && !seen.contains("sk-"), "{seen}");
}

#[tokio::test]
async fn the_chosen_route_authenticates_the_same_caller() {
    let picker = picker_of("large").await;
    let pair = tokens::key_pair();
    let provider = json!({"name": "own", "issuer": "https://issuer.test",
        "localJWKS": {"type": "Inline", "inline": tokens::keys(&pair).to_string()}});
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: large}]";
    let resources = policy("pick", ON_AUTO, picker.address, REQUESTS)
        + &resource("SecurityPolicy", "jwt", &format!("{target}, jwt: {{providers: [{provider}]}}"))
        + &consumer("bob", "jwt: {issuer: 'https://issuer.test', subject: bob}");
    let site = Site::start(&resources).await;
    let token = tokens::token(
        &pair,
        "1",
        &json!({"iss": "https://issuer.test", "sub": "bob", "exp": 4_000_000_000_u64}),
    );
    let with_token = TestRequest::chat("auto").header("authorization", &format!("Bearer {token}"));

    site.send("ann", TestRequest::chat("auto")).await.expect(401);
    site.gateway.send(&with_token).await.expect(200);
    let two_identities = site.gateway.send(&with_token.header("x-api-key", "sk-ann")).await.expect(500);
    assert_eq!(site.gateway.logged(&two_identities).await["consumer"], "default/ann");
    assert_eq!(site.provider.request_count("large").await, 1);
}

#[tokio::test]
async fn a_gateways_policy_gets_unknown_models_and_yields_to_a_routes() {
    let picker = picker_of("large").await;
    let checker = Processor::start(|message| {
        Some(if text(message).contains("secret") { respond(451, &json!("no")) } else { pass(message) })
    })
    .await;
    let resources = [
        policy("pick", ON_GATEWAY, picker.address, REQUESTS),
        policy("check", "kind: HTTPRoute, name: large", checker.address, REQUESTS),
        resource(
            "EnvoyExtensionPolicy",
            "exempt",
            "targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: small}]",
        ),
        consumer("bob", "limitedTo: {models: [large]}"),
    ];
    let site = Site::start(&resources.concat()).await;
    #[rustfmt::skip]
    let rows = [
        // caller  model      prompt    status  messages to the picker and the checker
        ("ann",    "unknown", "Hi",     200,    (2, 2)),
        ("ann",    "auto",    "secret", 451,    (2, 2)),
        ("ann",    "large",   "Hi",     200,    (0, 2)),
        ("ann",    "small",   "secret", 200,    (0, 0)),
        ("bob",    "unknown", "Hi",     404,    (0, 0)),
        ("nobody", "unknown", "Hi",     401,    (0, 0)),
    ];
    for (caller, model, prompt, status, messages) in rows {
        let response = site.send(caller, chat(model, prompt)).await;
        let received = (picker.take_received().len(), checker.take_received().len());
        assert_eq!((response.status, received), (status, messages), "{caller} {model}: {}", response.text());
    }

    for (model, field) in [("auto", "note"), ("unknown", "refused")] {
        let request = post("/v1/explain", &json!({"model": model, "key": "sk-ann"}));
        let explanation = site.gateway.admin.send(&request).await.expect(200).json();
        assert!(
            explanation[field].to_string().contains("EnvoyExtensionPolicy default/pick"),
            "{explanation}"
        );
    }
    assert_eq!(picker.take_received(), []);
}

#[tokio::test]
async fn a_failure_refuses_the_request_unless_the_processor_fails_open() {
    let silent = Processor::start(|_| None).await;
    let garbler = Processor::start(|message| Some(change(message, &[], Some("{".to_owned())))).await;
    let mover = Processor::start(|message| Some(change(message, &[(":path", "/v1/responses")], None))).await;
    let down = ([127, 0, 0, 1], ports::reserve()).into();
    #[rustfmt::skip]
    let rows = [
        ("slow",      silent.address,  "messageTimeout: 50ms",                 504),
        ("slow-open", silent.address,  "messageTimeout: 50ms, failOpen: true", 200),
        ("down",      down,            "statusOnError: 503",                   503),
        ("down-open", down,            "failOpen: true",                       200),
        ("garbled",   garbler.address, "failOpen: true",                       500),
        ("moved",     mover.address,   "failOpen: false",                      500),
    ];
    let resources = rows.map(|(name, address, settings, _)| {
        let target = format!("kind: HTTPRoute, name: {name}");
        route(name, "small") + &policy(name, &target, address, &format!("{REQUESTS}, {settings}"))
    });
    let site = Site::start(&resources.concat()).await;
    for (name, _, _, status) in rows {
        let response = site.send("ann", TestRequest::chat(name)).await.expect(status);
        let line = site.gateway.logged(&response).await.to_string();
        assert_eq!(line.contains("ext_proc_failed"), status != 200, "{line}");
        if status != 200 {
            let cause = format!("processor default/{name}/0 failed, because");
            until("the cause in the request log", async || {
                site.gateway.admin_json("/v1/requests").await.to_string().contains(&cause).then_some(())
            })
            .await;
            assert!(!response.text().contains("because"), "{response:?}");
        }
        let counted = format!("tollgate_processor_failures_total{{processor=\"default/{name}/0\"}} 1\n");
        assert!(site.gateway.metrics().await.contains(&counted), "{name}");
    }
    assert_eq!(site.provider.request_count("small").await, 2);
}

#[tokio::test]
async fn a_backend_that_hangs_yields_to_the_next() {
    let silent = Processor::start(|_| None).await;
    let picker = picker_of("large").await;
    let second = "name: pick}, {group: gateway.envoyproxy.io, kind: Backend, name: second}]";
    let settings = format!("{REQUESTS}, messageTimeout: 3s");
    let both = policy("pick", ON_AUTO, silent.address, &settings).replacen("name: pick}]", second, 1);
    let site = Site::start(&(both + &backend("second", picker.address))).await;
    for status in [504, 200, 200] {
        site.send("ann", TestRequest::chat("auto")).await.expect(status);
    }
    assert_eq!((silent.take_received().len(), site.provider.request_count("large").await), (1, 2));
}

#[tokio::test]
async fn a_waiting_request_holds_memory_but_no_reservation() {
    let silent =
        Processor::start(|message| matches!(message, Request::RequestHeaders(_)).then(|| pass(message)))
            .await;
    let resources = policy("slow", ON_AUTO, silent.address, REQUESTS)
        + &consumer("bob", "limitedTo: {requestsAtOnce: 1}")
        + &resource("Budget", "one", "per: [consumer], unit: requests, limit: 1, window: {lifetime: true}");
    let site = Site::with(&resources, &["--body-memory", "8388608", "--max-body", "4194304"]).await;
    // One caller's share is 7 MiB. Two bodies fit, but not with a copy each.
    let large = chat("auto", &"a".repeat(2 << 20));
    let has_body = until("the body at the processor", async || {
        silent.take_received().iter().any(|message| matches!(message, Request::RequestBody(_))).then_some(())
    });
    let _waiting = match select(Box::pin(site.send("bob", large.clone())), Box::pin(has_body)).await {
        Either::Left((response, _)) => panic!("{response:?}"),
        Either::Right(((), waiting)) => waiting,
    };

    site.send("bob", large).await.expect(503);
    site.send("bob", TestRequest::chat("small")).await.expect(200);
}

#[tokio::test]
async fn a_processor_outside_the_callers_region_gets_nothing() {
    let picker = picker_of("large").await;
    let in_us = |name: &str, settings: &str| {
        let resources = policy(name, &format!("kind: HTTPRoute, name: {name}"), picker.address, settings);
        let metadata = format!("kind: Backend\nmetadata: {{name: {name}");
        resources.replace(&metadata, &format!("{metadata}, labels: {{region: us}}"))
    };
    let provider = MockProvider::start(&[]).await;
    let backend = format!("url: 'http://{}/v1', apiKey: k", provider.address());
    let manifest = [
        GATEWAY,
        &resource("AIServiceBackend", "openai, labels: {region: eu}", &backend),
        &["closed", "open", "large"].map(|name| route(name, name)).concat(),
        &in_us("closed", REQUESTS),
        &in_us("open", &format!("{REQUESTS}, failOpen: true")),
        &consumer("eu", "limitedTo: {backendLabels: {region: eu}}"),
        &consumer("any", "limitedTo: {backendLabels: {region: '*'}}"),
    ];
    let gateway = Gateway::start(&manifest.concat()).await;
    for (caller, model, status, messages) in
        [("eu", "closed", 403, 0), ("eu", "open", 200, 0), ("any", "closed", 200, 2)]
    {
        gateway.send(&signed(caller, TestRequest::chat(model))).await.expect(status);
        assert_eq!(picker.take_received().len(), messages, "{caller} {model}");
    }
}

#[tokio::test]
async fn a_batch_line_is_refused_while_other_routes_keep_their_batches() {
    let upstream = Upstream::start().await;
    let picker = picker_of("claude-test").await;
    let rules = "parentRefs: [{name: tollgate}], rules: [{models: [auto], backendRefs: [{name: anthropic}]}]";
    let manifest = routes(&upstream)
        + &resource("AIGatewayRoute", "auto", rules)
        + &policy("pick", ON_AUTO, picker.address, REQUESTS);
    let gateway = Gateway::start(&manifest).await;
    let batch = |models: [&str; 2]| {
        let lines = models.map(|model| {
            let params =
                json!({"model": model, "max_tokens": 5, "messages": [{"role": "user", "content": "Hi"}]});
            json!({"custom_id": model, "params": params})
        });
        post("/v1/messages/batches", &json!({"requests": lines})).header("anthropic-version", "2023-06-01")
    };
    let refused = gateway.send(&batch(["claude-a", "auto"])).await.expect(403);
    assert!(refused.text().contains("cannot get batches"), "{}", refused.text());
    gateway.send(&batch(["claude-a", "claude-b"])).await.expect(200);
}

#[tokio::test]
async fn a_new_name_that_avoids_a_processor_is_reported() {
    let picker = picker_of("large").await;
    let site = Site::start(&policy("pick", ON_AUTO, picker.address, REQUESTS)).await;
    let file = site.gateway.directory.path().join("alias.txt");
    let admin = format!("--admin={}", site.gateway.admin.address);
    for (model, is_reported) in [("auto", true), ("small", false)] {
        std::fs::write(&file, route("alias", model)).unwrap();
        let (_, output) =
            Process::run(&["apply", "--dry-run", "-f", file.to_str().unwrap(), &admin], &[]).await;
        assert_eq!(output.contains("EnvoyExtensionPolicy default/pick"), is_reported, "{output}");
    }
}
