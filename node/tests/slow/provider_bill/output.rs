//! Output that the gateway cannot see or stop, output caps, and clients that disconnect.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};

use tollgate_harness::client::StreamingResponse;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule, stoppable};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::schemas::{TestBed, bed};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{AMPLE, FULL, OVERRUN, account, authenticated, bill, counter, ledger, number, open, send};

const BEDROCK: &str = "us.anthropic.claude-sonnet-5";
#[rustfmt::skip]
const MODELS: [(&str, &str); 9] = [
    ("gpt-4.1", "openai"), ("gpt-5", "openai"), ("gpt-5.5", "openai"),
    ("unknown", "openai"), ("stops", "openai"), ("continues", "openai"),
    ("claude-opus-5", "anthropic"), ("gemini-3.5-flash", "gemini"), (BEDROCK, "bedrock"),
];

async fn setup(resources: &str) -> TestBed {
    let facts =
        stoppable("stops") + &price_list("continues", "{models: [continues], onDisconnect: Continues}");
    bed(&MODELS, &(facts + resources)).await
}

/// The output cap in the body of a chat request.
fn cap(body: &[u8]) -> u64 {
    let body: Value = serde_json::from_slice(body).unwrap();
    number(&body["max_tokens"]).max(number(&body["max_completion_tokens"]))
}

/// Disconnects after the opening event of a chat stream and its first output.
async fn leave(mut stream: StreamingResponse) {
    assert_eq!(stream.head.status, 200);
    let mut seen = String::new();
    while seen.matches("data:").count() < 2 {
        seen += std::str::from_utf8(&stream.next_chunk().await.unwrap().unwrap()).unwrap();
    }
}

#[tokio::test]
async fn output_that_cannot_be_stopped_stays_within_the_budget() {
    const LIMIT: u64 = 600;
    let reasons = "reasoning=1500,tokens=20";
    let continues = "tokens=4000,ignore-disconnect";
    #[rustfmt::skip]
    let rows = [
        ("chat",      TestRequest::chat("gpt-5").streamed(),                                        reasons),
        ("responses", TestRequest::responses("gpt-5.5"),                                            reasons),
        ("claude",    TestRequest::messages("claude-opus-5").with("max_tokens", 32_000).streamed(), reasons),
        ("unknown",   TestRequest::chat("unknown").streamed(),                                      reasons),
        ("gemini",    TestRequest::chat("gemini-3.5-flash").streamed(),                             continues),
        ("bedrock",   TestRequest::chat(BEDROCK).with("max_tokens", 4_000).streamed(),              continues),
    ];
    let spec = format!("unit: totalTokens, limit: {LIMIT}");
    let accounts: String = rows.iter().map(|(name, ..)| account(name, &spec)).collect();
    let TestBed { mock_provider, gateway, .. } = &setup(&accounts).await;
    for (name, request, script) in &rows {
        mock_provider.play("").await;
        // After an ordinary response, a small reservation seems enough.
        send(gateway, name, &request.clone().simulate("tokens=80")).await.expect(200);
        send(gateway, name, &request.clone().simulate(script)).await.expect(200);
        let billed = bill(mock_provider).await;
        assert!((LIMIT * 9 / 10..=LIMIT).contains(&billed), "{name}: {billed} of {LIMIT}");
        let row = ledger(gateway, name, 2).await;
        assert_eq!([&row["usage"]["total"], &row["estimated_requests"]], [billed, 0], "{name}: {row}");
    }
    assert_eq!(counter(gateway, OVERRUN, &[]).await, 0);
}

/// A growing reservation leaves room for a second request. A full one makes it wait.
#[tokio::test]
async fn only_the_reservation_of_a_stoppable_model_grows() {
    let adaptive = "unit: totalTokens, limit: 5k";
    let full = "unit: totalTokens, limit: 5k, reservation: Full";
    #[rustfmt::skip]
    let rows = [
        // consumer    model      budget    status of the second request
        ("catalog",    "gpt-4.1", adaptive, 200),
        ("price-list", "stops",   adaptive, 200),
        ("reasoning",  "gpt-5",   adaptive, 429),
        ("full",       "gpt-4.1", full,     429),
    ];
    let accounts: String = rows.iter().map(|(name, _, spec, _)| account(name, spec)).collect();
    let TestBed { mock_provider, gateway, .. } = &setup(&accounts).await;
    for (name, model, _, status) in rows {
        let request = TestRequest::chat(model).streamed();
        let first = open(gateway, name, &request.clone().simulate("stall@1")).await;
        assert_eq!(first.head.status, 200, "{name}");
        let sent_cap = cap(mock_provider.last_request().await["body"].as_str().unwrap().as_bytes());
        let second = send(gateway, name, &request).await;
        assert_eq!(second.status, status, "{name}: {second:?}");
        if status == 429 {
            assert!((4_900..5_000).contains(&sent_cap), "{name}: {sent_cap} is not all that is left");
            assert!(second.header("retry-after").is_some(), "{name}: {second:?}");
            assert_eq!(gateway.logged(&second).await["end"], "budget_held", "{name}");
        }
    }
}

#[tokio::test]
async fn an_abandoned_response_is_read_to_its_end_if_the_provider_bills_it() {
    let file = json!([{"role": "user", "content": [{"type": "file", "file": {"file_id": "file-1"}}]}]);
    #[rustfmt::skip]
    let rows = [
        ("bedrock",    TestRequest::chat(BEDROCK),                          AMPLE),
        ("gemini",     TestRequest::chat("gemini-3.5-flash"),               AMPLE),
        ("price-list", TestRequest::chat("continues"),                      AMPLE),
        ("unlisted",   TestRequest::chat("unknown"),                        AMPLE),
        ("file",       TestRequest::chat("gpt-4.1").with("messages", file), AMPLE),
        ("full",       TestRequest::chat("gpt-4.1"),                        FULL),
    ];
    let accounts: String = rows.iter().map(|(name, _, spec)| account(name, spec)).collect();
    let TestBed { mock_provider, gateway, .. } = &setup(&accounts).await;
    for (name, request, _) in rows {
        mock_provider.play("tokens=100,slow=5ms,ignore-disconnect").await;
        leave(open(gateway, name, &request.streamed()).await).await;
        let row = ledger(gateway, name, 1).await;
        let billed = bill(mock_provider).await;
        assert_eq!([&row["usage"]["total"], &row["estimated_requests"]], [billed, 0], "{name}: {row}");
        assert_eq!(mock_provider.total().await["cancelled"], 0, "{name}");
    }
}

#[tokio::test]
async fn a_stopping_node_waits_for_the_usage_of_an_abandoned_response() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("unknown", "{name: openai}", ""))
        + &account("alice", AMPLE);
    let mut cluster = Cluster::start(2, &manifest).await;
    mock_provider.play("tokens=100,slow=30ms,ignore-disconnect").await;
    let request = TestRequest::chat("unknown").streamed();
    leave(open(cluster.nodes[1].as_ref().unwrap(), "alice", &request).await).await;
    cluster.stop(1).await;
    let row = ledger(cluster.nodes[0].as_ref().unwrap(), "alice", 1).await;
    assert_eq!(
        [&row["usage"]["total"], &row["estimated_requests"]],
        [bill(&mock_provider).await, 0],
        "{row}"
    );
}

#[tokio::test]
async fn a_cancelled_response_is_estimated_by_its_input_and_its_silence() {
    let url = format!("data:image/jpeg;base64,{}", "QUJD".repeat(200_000));
    let photo = json!([{"role": "user", "content": [{"type": "image_url", "image_url": {"url": url}}]}]);
    // A model whose rate is unknown is assumed to generate 100 tokens per second.
    #[rustfmt::skip]
    let rows = [
        // consumer   request                                               script                input       output
        ("photo",     TestRequest::chat("gpt-5.5").with("messages", photo), "media=1200,stall@1", 1_000..2_000, 1..1_001),
        ("reasoning", TestRequest::chat("gpt-5"),                           "slow=1s,stall@1",    1..50,      90..1_001),
        ("plain",     TestRequest::chat("gpt-4.1"),                         "slow=1s,stall@1",    1..50,      1..50),
    ];
    let accounts: String = rows.iter().map(|(name, ..)| account(name, "limit: 5 USD")).collect();
    let TestBed { mock_provider, gateway, .. } = &setup(&accounts).await;
    for (name, request, script, input, output) in rows {
        mock_provider.play(script).await;
        let request = request.with("max_completion_tokens", 1_000);
        leave(open(gateway, name, &request.clone().streamed()).await).await;
        until("the upstream call to be cancelled", async || {
            (mock_provider.total().await["cancelled"] == 1).then_some(())
        })
        .await;
        let row = ledger(gateway, name, 1).await;
        let estimated = &row["estimated_usage"];
        assert!(input.contains(&number(&estimated["input"])), "{name}: {row}");
        assert!(output.contains(&number(&estimated["output"])), "{name}: {row}");
        send(gateway, name, &request.simulate("ok")).await.expect(200);
    }
}

#[tokio::test]
async fn a_request_that_never_reached_the_provider_costs_nothing() {
    // Once its backlog is full, this listener completes no more connections.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = socket.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    let fill = || tokio::time::timeout(Duration::from_millis(100), TcpStream::connect(address));
    let _backlog = [fill().await, fill().await, fill().await];
    let rules =
        rule("waits", "{name: busy}", "") + &rule("times-out", "{name: busy}", "timeouts: {request: 300ms}");
    let resources =
        openai("busy", &address.to_string()) + &route("busy", "", &rules) + &account("app", AMPLE);
    let TestBed { mock_provider, gateway, .. } = &setup(&resources).await;
    let served = TestRequest::chat("gpt-5");
    send(gateway, "app", &served).await.expect(200);

    let client = gateway.client;
    let request = authenticated("app", &TestRequest::chat("waits"));
    let waiting = tokio::spawn(async move { client.try_send(&request).await });
    // The first request tries to connect while this one times out.
    send(gateway, "app", &TestRequest::chat("times-out")).await.expect(504);
    waiting.abort();
    gateway.logged_where(|line| line["original_model"] == "waits").await;

    // The ledger receives a node's usage in order, so it is complete when it has this response.
    send(gateway, "app", &served.simulate("tokens=5000")).await.expect(200);
    let billed = bill(mock_provider).await;
    let recorded = until("the last response to be recorded", async || {
        let total = number(&ledger(gateway, "app", 1).await["usage"]["total"]);
        (total >= billed).then_some(total)
    })
    .await;
    assert_eq!(recorded, billed);
}

#[tokio::test]
async fn a_cap_that_fits_the_budget_is_unchanged_on_every_node() {
    let mock_provider = MockProvider::start(&[]).await;
    let names = ["first", "second", "third"];
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt-5", "{name: openai}", ""))
        + &names.map(|name| account(name, "unit: totalTokens, limit: 100k")).concat();
    let cluster = Cluster::start(names.len(), &manifest).await;
    // More than one node's share.
    let request = TestRequest::chat("gpt-5").with("max_completion_tokens", 60_000);
    for (node, name) in cluster.running().zip(names) {
        until("the node to serve", async || (send(node, name, &request).await.status == 200).then_some(()))
            .await;
        assert_eq!(
            mock_provider.last_request().await["body"],
            std::str::from_utf8(&request.body).unwrap(),
            "{name}"
        );
    }
}

#[tokio::test]
async fn an_added_cap_that_is_too_large_is_halved() {
    let mock = Mock::start(|request| match cap(request.body()) {
        0..=8_192 => Script::json(200, Format::Chat.response("ok")),
        cap => {
            let message = format!(
                "max_tokens is too large: {cap}. This model supports at most 8192 completion tokens."
            );
            let error = json!({"message": message, "type": "invalid_request_error", "param": "max_tokens"});
            Script::json(400, json!({"error": error}).to_string())
        }
    })
    .await;
    let manifest = GATEWAY.to_owned()
        + &openai("mock", &mock.address.to_string())
        + &route("all", "", &rule("unknown", "{name: mock}", ""))
        + &account("scarce", "unit: totalTokens, limit: 10k")
        + &account("ample", AMPLE);
    let gateway = Gateway::start(&manifest).await;
    let caps = || mock.take_requests().iter().map(|request| cap(request.body())).collect::<Vec<_>>();

    send(&gateway, "scarce", &TestRequest::chat("unknown")).await.expect(200);
    let sent = caps();
    assert_eq!(sent, [sent[0], sent[0] / 2]);
    send(&gateway, "ample", &TestRequest::chat("unknown").with("max_tokens", 9_000)).await.expect(400);
    assert_eq!(caps(), [9_000], "the client's own cap is not changed");
}
