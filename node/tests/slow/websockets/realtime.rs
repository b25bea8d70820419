//! The Realtime API, against a mock provider.

use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, openai, price_list, route, rule};
use tollgate_harness::tls::{Authority, indented};
use tollgate_harness::{Gateway, until};

use super::provider::{END_OF_SPEECH, Provider};
use super::{CONSUMERS, Client, budget, numbers, revoke, settled_row};

const MODEL: &str = "gpt-voice";
const PATH: &str = "/v1/realtime?model=gpt-voice";
const PRICES: &str = r#"
    {models: [voice], maxOutputTokens: 32000, perMillionTokens: {input: "4", cachedInput: "1", output: "16", audioInput: "32", cachedAudioInput: "2", audioOutput: "64"}},
    {models: [scribe], perMillionTokens: {input: "1", output: "5"}}"#;
/// The cost of one response: text, cached text, audio and cached audio input, then text and audio output.
const COST_NANO_USD: u64 = (30 * 4 + 10 + 40 * 32 + 20 * 2 + 10 * 16 + 40 * 64) * 1_000;

/// The preferred backend refuses connections.
async fn start(resources: &str) -> (Provider, Gateway) {
    let provider = Provider::start(None).await;
    let backends = openai("one", &provider.address)
        + &openai("down", "127.0.0.1:1")
        + &anthropic("claude", &provider.address)
        + &backend("azure", "{name: AzureOpenAI, version: 2025-04-01-preview}", &provider.address);
    let rules = rule(MODEL, "{name: down}, {name: one, priority: 1, modelNameOverride: voice}", "")
        + &rule("claude", "{name: claude}", "")
        + &rule("azure", "{name: azure}", "");
    let prices = price_list(
        "own",
        &format!("{PRICES}, {{models: [{MODEL}], perMillionTokens: {{input: \"1\", output: \"1\"}}}}"),
    );
    let manifest = [GATEWAY, &backends, &route("all", "", &rules), CONSUMERS, &prices, resources].concat();
    (provider, Gateway::start(&manifest).await)
}

fn create(instructions: &str) -> Value {
    json!({"type": "response.create", "event_id": "mine", "response": {"instructions": instructions}})
}

fn audio(audio: &str) -> Value {
    json!({"type": "input_audio_buffer.append", "audio": audio})
}

fn update(session: Value) -> Value {
    let mut event = json!({"type": "session.update"});
    event["session"] = session;
    event
}

fn transcribe(model: &str) -> Value {
    update(json!({"audio": {"input": {"transcription": {"model": model}}}}))
}

async fn respond(client: &mut Client, event: Value) {
    client.send(event).await;
    client.expect("response.done").await;
}

#[tokio::test]
async fn requested_and_spoken_turns_are_charged_exactly() {
    let (provider, gateway) = start(&budget("limit: 100 USD")).await;
    let protocols = [("sec-websocket-protocol", "realtime, openai-insecure-api-key.sk-ann")];
    let mut client = Client::try_open(&gateway, PATH, &protocols).await.unwrap();
    respond(&mut client, create("")).await;
    respond(&mut client, audio(END_OF_SPEECH)).await;
    client.send(create("invalid")).await;
    assert_eq!(client.expect("error").await["error"]["event_id"], "mine");
    client.send(audio("silence")).await;
    drop(client);
    until("the session to end", async || provider.received("input_audio_buffer.clear").pop()).await;

    let row = settled_row(&gateway, MODEL, 2).await;
    assert_eq!(numbers(&row["usage"], ["input", "cached_input", "output"]), [200, 60, 100]);
    assert_eq!(numbers(&row, ["cost_nano_usd", "estimated_requests"]), [2 * COST_NANO_USD, 0]);
    gateway.logged_where(|line| line["status"] == 400).await;
    assert_eq!(gateway.log().iter().filter(|line| line["output_tokens"] == 50).count(), 2);
    let handshake = &provider.received("handshake")[0];
    assert_eq!(handshake["uri"], "/v1/realtime?model=voice");
    let headers = handshake["headers"].as_str().unwrap();
    assert!(headers.contains("authorization") && !headers.contains("sk-ann"), "{headers}");
}

#[tokio::test]
async fn the_handshake_is_authorized_and_routed() {
    let (provider, gateway) = start("").await;
    for (path, key, expected) in [
        (PATH, "sk-nobody", Err(401)),
        ("/v1/realtime?model=azure", "sk-eve", Err(403)),
        ("/v1/realtime?model=unknown", "sk-ann", Err(404)),
        ("/v1/realtime?model=claude", "sk-ann", Err(422)),
        ("/v1/realtime", "sk-ann", Err(400)),
        ("/v1/realtime?model=gpt-voice&call_id=1", "sk-ann", Err(400)),
        ("/openai/realtime?api-version=1&deployment=azure", "sk-ann", Ok(())),
    ] {
        assert_eq!(Client::try_open(&gateway, path, &[("api-key", key)]).await.map(drop), expected, "{path}");
    }
    let uris: Vec<_> =
        provider.received("handshake").into_iter().map(|mut seen| seen["uri"].take()).collect();
    assert_eq!(uris, ["/openai/realtime?api-version=2025-04-01-preview&deployment=azure"]);
}

#[tokio::test]
async fn azure_gets_the_protocol_that_the_client_speaks() {
    let (provider, gateway) = start("").await;
    let current = "/openai/v1/realtime?model=azure";
    let preview = "/openai/realtime?api-version=2025-04-01-preview&deployment=azure";
    for (path, header, expected) in [
        ("/v1/realtime?model=azure", ("accept", "*/*"), current),
        (current, ("accept", "*/*"), current),
        (preview, ("accept", "*/*"), preview),
        ("/v1/realtime?model=azure", ("openai-beta", "realtime=v1"), preview),
        (
            "/v1/realtime?model=azure",
            ("sec-websocket-protocol", "realtime, openai-beta.realtime-v1"),
            preview,
        ),
    ] {
        Client::try_open(&gateway, path, &[("api-key", "sk-ann"), header]).await.unwrap();
        assert_eq!(provider.received("handshake").pop().unwrap()["uri"], expected, "{path} {header:?}");
    }
}

#[tokio::test]
async fn a_browser_may_send_its_key_in_the_query() {
    let (provider, gateway) = start("").await;
    for name in ["api-key=", "Authorization=Bearer+"] {
        let path = |key| format!("/openai/realtime?api-version=1&deployment=azure&{name}{key}");
        assert_eq!(Client::try_open(&gateway, &path("sk-nobody"), &[]).await.map(drop), Err(401));
        respond(&mut Client::try_open(&gateway, &path("sk-ann"), &[]).await.unwrap(), create("")).await;
    }
    settled_row(&gateway, "azure", 2).await;
    let seen = json!([provider.received("handshake"), gateway.log()]).to_string();
    assert!(!seen.contains("sk-ann"), "{seen}");
}

#[tokio::test]
async fn no_event_selects_another_model() {
    let (provider, gateway) = start("").await;
    let mut eve = Client::open(&gateway, PATH, "eve").await;
    for (event, status) in [
        (update(json!({"model": "gpt-other"})), 400),
        (json!({"type": "response.create", "response": {"model": "gpt-other"}}), 400),
        (transcribe("scribe"), 403),
        (json!("text"), 400),
    ] {
        eve.send(event).await;
        eve.error(status).await;
    }
    eve.send(update(json!({"model": MODEL, "instructions": "hi"}))).await;
    eve.expect("session.updated").await;
    assert_eq!(provider.received("session.update"), [update(json!({"instructions": "hi"}))]);
    assert!(provider.received("response.create").is_empty());
}

#[tokio::test]
async fn a_transcription_is_charged_at_its_own_price() {
    let (_provider, gateway) = start("").await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    for event in [transcribe("scribe"), audio("speech"), json!({"type": "input_audio_buffer.commit"})] {
        client.send(event).await;
    }
    let row = settled_row(&gateway, MODEL, 1).await;
    assert_eq!(numbers(&row["usage"], ["input", "output"]), [7, 3]);
    assert_eq!(row["cost_nano_usd"], (7 + 3 * 5) * 1_000);
}

#[tokio::test]
async fn the_budget_of_a_transcription_model_binds_only_sessions_that_use_it() {
    let closed = "---\nkind: Budget\nmetadata: {name: closed}\n\
                  spec: {match: {models: [scribe]}, limit: 0 USD, window: {every: day}}\n";
    let (_provider, gateway) = start(closed).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    respond(&mut client, create("")).await;
    client.send(transcribe("scribe")).await;
    client.expect("session.updated").await;
    client.send(audio("speech")).await;
    client.error(429).await;
}

#[tokio::test]
async fn a_model_may_be_priced_by_duration() {
    let timed = price_list("timed", r#"{backends: [one], models: [voice], perAudioMinute: "0.06"}"#);
    let (provider, gateway) = start(&timed).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    let seconds = |count: usize| audio(&"B".repeat(count * 64_000));
    client.send(seconds(3)).await;
    respond(&mut client, create("")).await;
    assert_eq!(settled_row(&gateway, MODEL, 1).await["cost_nano_usd"], (3 + 10) * 1_000_000);
    client.send(seconds(2)).await;
    until("the audio", async || (provider.received("input_audio_buffer.append").len() == 2).then_some(()))
        .await;
    drop(client);
    assert_eq!(
        settled_row(&gateway, MODEL, 2).await["cost_nano_usd"],
        15_000_000,
        "audio without a response"
    );
}

#[tokio::test]
async fn an_exhausted_budget_ends_the_session_before_the_provider_gets_more() {
    for event in [create(""), audio(END_OF_SPEECH)] {
        let (provider, gateway) = start(&budget("unit: requests, limit: 2")).await;
        let mut client = Client::open(&gateway, PATH, "ann").await;
        for _ in 0..2 {
            respond(&mut client, event.clone()).await;
        }
        client.send(event.clone()).await;
        assert_eq!(client.error(429).await["code"], "insufficient_quota");
        assert_eq!(client.close_code().await, 1008);
        assert_eq!(provider.received(event["type"].as_str().unwrap()).len(), 2);
        assert_eq!(Client::try_open(&gateway, PATH, &[("api-key", "sk-ann")]).await.map(drop), Err(429));
    }
}

#[tokio::test]
async fn a_response_that_the_provider_starts_beyond_the_budget_is_cancelled_and_charged() {
    let (_provider, gateway) = start(&budget("unit: requests, limit: 1")).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    client.send(create("hold")).await;
    client.expect("response.created").await;
    client.send(audio("interruption")).await;
    client.error(429).await;
    assert_eq!(client.close_code().await, 1008);
    let row = settled_row(&gateway, MODEL, 2).await;
    assert_eq!(numbers(&row, ["cost_nano_usd", "estimated_requests"]), [2 * COST_NANO_USD, 0]);
}

/// If the new budgets cannot be looked up, those of the last turn are charged, of which one no longer exists.
#[tokio::test]
async fn a_refused_response_is_charged_and_logged_after_a_budget_was_replaced() {
    let tokens = |name: &str, more: &str| {
        budget(&format!("unit: outputTokens, limit: 900000{more}"))
            .replace("name: cap", &format!("name: {name}"))
    };
    #[rustfmt::skip]
    let rows: [(_, _, &[_]); 2] = [
        // the new budget, the status, and the tokens that are charged
        ("", 429, &[("lasting", 100), ("second", 50)]),
        (", per: [session], sessions: {withoutSession: Refuse}", 400, &[("lasting", 100)]),
    ];
    for (more, status, charged) in rows {
        let first = tokens("first", "");
        let (_provider, gateway) =
            start(&(budget("unit: requests, limit: 1") + &tokens("lasting", "") + &first)).await;
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(create("hold")).await;
        client.expect("response.created").await;

        let manifest = std::fs::read_to_string(gateway.file()).unwrap();
        std::fs::write(gateway.file(), manifest.replace(&first, &tokens("second", more))).unwrap();
        let budgets = async || gateway.admin_json("/v1/budgets").await.to_string();
        until("the change", async || (!budgets().await.contains("first")).then_some(())).await;
        client.send(audio("interruption")).await;
        client.error(status).await;

        assert_eq!(settled_row(&gateway, MODEL, 2).await["cost_nano_usd"], 2 * COST_NANO_USD);
        let logged = || gateway.log().iter().filter_map(|line| line["cost_nano_usd"].as_u64()).sum::<u64>();
        until("the log lines", async || (logged() == 2 * COST_NANO_USD).then_some(())).await;
        for (name, tokens) in charged {
            until(name, async || {
                let budgets = gateway.admin_json("/v1/budgets").await;
                let budget =
                    budgets["budgets"].as_array()?.iter().find(|budget| budget.to_string().contains(name))?;
                (budget["buckets"][0]["spent"] == *tokens).then_some(())
            })
            .await;
        }
    }
}

#[tokio::test]
async fn a_low_budget_limits_the_output() {
    let (provider, gateway) = start(&budget("unit: outputTokens, limit: 190")).await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    respond(&mut client, create("")).await;
    let cap = provider.received("response.create")[0]["response"]["max_output_tokens"].as_u64();
    assert!(cap.is_some_and(|cap| cap <= 190), "{cap:?}");
    client.send(update(json!({"instructions": "hold"}))).await;
    respond(&mut client, audio(END_OF_SPEECH)).await;
    assert_eq!(provider.received("response.cancel").len(), 1, "the provider started this response");
}

#[tokio::test]
async fn a_response_without_a_cap_may_be_as_long_as_the_model_allows() {
    #[rustfmt::skip]
    let rows = [
        // limit    session's     response's    sent          why
        (1_000_000, Value::Null,  Value::Null,  Value::Null,  "the default is the model's maximum"),
        (1_000_000, json!(100),   json!("inf"), json!("inf"), "a response overrides the session"),
        (1_000_000, json!(100),   Value::Null,  json!(100),   "the session's cap"),
        (100_000,   json!("inf"), Value::Null,  json!(4_096), "the highest cap that the API takes"),
    ];
    for (limit, of_session, of_response, sent, why) in rows {
        let (provider, gateway) = start(&budget(&format!("unit: outputTokens, limit: {limit}"))).await;
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(update(json!({"max_output_tokens": of_session}))).await;
        client.expect("session.updated").await;
        respond(
            &mut client,
            json!({"type": "response.create", "response": {"max_output_tokens": of_response}}),
        )
        .await;
        assert_eq!(provider.received("response.create")[0]["response"]["max_output_tokens"], sent, "{why}");
    }
}

#[tokio::test]
async fn sessions_without_a_cap_share_a_budget_that_has_room_for_few_of_the_longest_responses() {
    let (_provider, gateway) = start(&budget("unit: outputTokens, limit: 140000")).await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(create("hold")).await;
        client.expect("response.created").await;
        clients.push(client);
    }
}

#[tokio::test]
async fn a_disconnect_cancels_the_response_and_is_charged() {
    for (instructions, output, estimated) in [("hold", 50, 0), ("mute", 200, 1)] {
        let (provider, gateway) = start("").await;
        let mut client = Client::open(&gateway, PATH, "ann").await;
        client.send(create(instructions)).await;
        client.expect("response.output_audio.delta").await;
        drop(client);
        let row = settled_row(&gateway, MODEL, 1).await;
        assert!(numbers(&row["usage"], ["output"]) >= [output], "{row}");
        assert_eq!(row["estimated_requests"], estimated, "{row}");
        assert_eq!(provider.received("response.cancel").len(), 1);
    }
}

#[tokio::test]
async fn the_end_of_the_providers_connection_reaches_the_client() {
    let (_provider, gateway) = start("").await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    client.expect("session.created").await;
    client.send(json!({"type": "test.close"})).await;
    assert_eq!(client.close_code().await, 4321);

    let mut client = Client::open(&gateway, PATH, "ann").await;
    client.send(create("hold")).await;
    client.expect("response.output_audio.delta").await;
    client.send(json!({"type": "test.crash"})).await;
    client.error(502).await;
    assert_eq!(client.close_code().await, 1011);
    assert_eq!(settled_row(&gateway, MODEL, 1).await["estimated_requests"], 1);
}

#[tokio::test]
async fn a_revoked_key_ends_the_session() {
    let (_provider, gateway) = start("").await;
    let mut client = Client::open(&gateway, PATH, "ann").await;
    respond(&mut client, create("")).await;
    revoke(&gateway);
    client.error(401).await;
    assert_eq!(client.close_code().await, 1008);
}

#[tokio::test]
async fn a_drain_lets_the_running_response_finish() {
    let (_provider, mut gateway) = start("").await;
    let mut idle = Client::open(&gateway, PATH, "ann").await;
    let mut busy = Client::open(&gateway, PATH, "ann").await;
    busy.send(create("hold")).await;
    busy.expect("response.created").await;
    gateway.process.terminate();
    idle.error(503).await;
    respond(&mut busy, json!({"type": "response.cancel"})).await;
    assert_eq!(busy.error(503).await["code"], "server_shutting_down");
    assert_eq!(busy.close_code().await, 1001);
    assert_eq!(gateway.process.exited().await.code(), Some(0));
    gateway.logged_where(|line| line["output_tokens"] == 50).await;
}

/// The Backend `far`, which has the address of `provider`.
fn far_backend(provider: &Provider) -> String {
    let port = provider.address.rsplit(':').next().unwrap();
    format!(
        "---\nkind: Backend\nmetadata: {{name: far}}\nspec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}\n"
    )
}

#[tokio::test]
async fn a_tls_backend_is_reached_without_http2() {
    let authority = Authority::new();
    let provider = Provider::start(Some(&authority.sign(&["up.test"]))).await;
    let resources = "---
kind: AIServiceBackend
metadata: {name: far}
spec: {schema: {name: OpenAI}, backendRef: {group: gateway.envoyproxy.io, kind: Backend, name: far}}
---
kind: BackendTLSPolicy
metadata: {name: far}
spec:
  targetRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: far}]
  validation: {caCertificateRefs: [{group: \"\", kind: ConfigMap, name: ca}], hostname: up.test}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ca}
data:
  ca.crt: |
";
    let route = route("all", "", &rule(MODEL, "{name: far}", ""));
    let manifest =
        [GATEWAY, &route, &far_backend(&provider), resources, &indented(&authority.pem())].concat();
    let gateway = Gateway::start(&manifest).await;
    respond(&mut Client::open(&gateway, PATH, "anybody").await, create("")).await;
}

#[tokio::test]
async fn an_http_route_keeps_the_paths_that_it_matches() {
    let far = Provider::start(None).await;
    let http_route = "---
kind: HTTPRoute
metadata: {name: far}
spec:
  parentRefs: [{name: tollgate}]
  rules: [{backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: far}]}]
";
    let (_provider, gateway) = start(&(far_backend(&far) + http_route)).await;
    for path in [PATH, "/v1/responses"] {
        Client::open(&gateway, path, "ann").await;
        assert_eq!(far.received("handshake").pop().unwrap()["uri"], path);
    }
}
