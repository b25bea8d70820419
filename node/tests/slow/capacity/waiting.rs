//! What happens to a request while it waits, and how its wait ends.

use std::time::Duration;

use futures_util::future::join_all;
use tollgate_harness::manifest::{openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{ONE_SLOT, capacity, chat, enqueue, hold, manifest, metric, of, served, start, until_waiting};

#[tokio::test]
async fn a_waiting_request_holds_no_budget_and_needs_it_at_its_turn() {
    let mock_provider = MockProvider::start(&[]).await;
    let budget = "---\nkind: Budget\nmetadata: {name: two}\n\
        spec: {match: {team: batch}, unit: requests, limit: 2, window: {lifetime: true}}\n";
    let gateway = Gateway::start(&(manifest(&mock_provider) + &capacity(ONE_SLOT) + budget)).await;
    let slot = hold(&gateway).await;
    let mut waiting = Vec::new();
    for _ in 0..4 {
        waiting.push(enqueue(&gateway, chat("batch")).await);
    }
    drop(slot);
    let statuses: Vec<_> = join_all(waiting).await.into_iter().map(|sent| sent.unwrap().status).collect();
    assert_eq!(statuses, [200, 200, 429, 429]);
    gateway.send(&chat("chat")).await.expect(200);
}

#[tokio::test]
async fn a_request_leaves_with_its_client() {
    let (gateway, mock_provider) = start(ONE_SLOT).await;
    let slot = hold(&gateway).await;
    for request in [chat("batch"), chat("batch").streamed()] {
        enqueue(&gateway, request).await.abort();
        until_waiting(&gateway, 0).await;
    }
    assert_eq!(metric(&gateway, "requests_total", "outcome=\"cancelled\"").await, 2);
    drop(slot);
    gateway.send(&chat("chat")).await.expect(200);
    assert_eq!(served(&mock_provider).await, ["chat"]);
    let requests =
        async || gateway.admin_json("/v1/ledger?group_by=model").await["rows"][0]["requests"].as_u64();
    assert_eq!(until("the ledger", async || requests().await.filter(|count| *count >= 2)).await, 2);
}

#[tokio::test]
async fn a_full_queue_refuses_its_last_request() {
    let (gateway, _mock_provider) = start(&format!("{ONE_SLOT}, maxQueueSize: 32Ki")).await;
    let slot = hold(&gateway).await;
    let first = enqueue(&gateway, chat("batch")).await;
    let second = enqueue(&gateway, chat("batch")).await;
    let refused = gateway.send(&chat("batch")).await.expect(429);
    assert!(refused.text().contains("its queue is full") && refused.header("retry-after").is_some());
    let urgent = super::spawn(&gateway, chat("chat"));
    second.await.unwrap().expect(429);
    drop(slot);
    urgent.await.unwrap().expect(200);
    first.await.unwrap().expect(200);
}

#[tokio::test]
async fn a_wait_ends_with_a_true_retry_after() {
    let (gateway, _mock_provider) = start("limits: {requestsPerMinute: 10}, maxWait: 1s").await;
    gateway.send(&chat("batch")).await.expect(200);
    let refused = gateway.send(&of("batch", TestRequest::messages("m"))).await.expect(429);
    assert_eq!(refused.json()["error"]["type"], "rate_limit_error");
    assert!(refused.text().contains("Capacity default/main is used up (requestsPerMinute)"), "{refused:?}");
    let seconds: u64 = refused.header("retry-after").unwrap().parse().unwrap();
    assert!((1..=6).contains(&seconds), "one request takes 6 s: {seconds}");
    assert_eq!(gateway.logged(&refused).await["end"], "no_capacity");
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    gateway.send(&chat("batch")).await.expect(200);
}

#[tokio::test]
async fn a_waiting_stream_gets_keep_alives() {
    let (gateway, _mock_provider) = start(&format!("{ONE_SLOT}, maxWait: 5m")).await;
    let slot = hold(&gateway).await;
    let mut stream = gateway.client.open(&chat("batch").streamed()).await;
    assert!(stream.next_chunk().await.unwrap().unwrap().starts_with(b":"));
    drop(slot);
    assert!(stream.rest().await.expect(200).text().ends_with("data: [DONE]\n\n"));
}

#[tokio::test]
async fn a_rule_waits_or_spills_over() {
    let main = MockProvider::start(&[]).await;
    let spare = MockProvider::start(&[]).await;
    let rule = |name: &str| {
        let backends = "{name: main}, {name: spare, priority: 1}";
        tollgate_harness::manifest::rule(name, backends, &format!("name: {name}"))
    };
    let route = tollgate_harness::manifest::route("both", "", &(rule("spills") + &rule("waits")));
    let route = route
        .replace("{name: both}", "{name: both, annotations: {tollgate.dev/on-capacity-full.waits: wait}}");
    let spills = capacity(&format!("{ONE_SLOT}, onFull: Spill"));
    let gateway =
        Gateway::start(&(manifest(&main) + &openai("spare", &spare.address()) + &route + &spills)).await;
    let to = |model: &str| chat("batch").with("model", model);
    gateway.send(&to("spills")).await.expect(200);
    assert_eq!((main.request_count("spills").await, spare.requests().await.len()), (1, 0));

    let slot = hold(&gateway).await;
    let spilled = gateway.send(&to("spills")).await.expect(200);
    assert_eq!(gateway.logged(&spilled).await["backend"], "default/spare");
    // The model `m` has no other backend.
    let waiting = [enqueue(&gateway, to("waits")).await, enqueue(&gateway, to("m")).await];
    drop(slot);
    for response in join_all(waiting).await {
        response.unwrap().expect(200);
    }
    assert_eq!(spare.requests().await.len(), 1);
}

#[tokio::test]
async fn a_request_that_spills_to_a_dead_backend_waits_after_all() {
    let main = MockProvider::start(&[]).await;
    let spare = MockProvider::start(&["--fail", "500"]).await;
    let rule = tollgate_harness::manifest::rule("spills", "{name: main}, {name: spare, priority: 1}", "");
    let route = tollgate_harness::manifest::route("both", "", &rule);
    let spills = capacity(&format!("{ONE_SLOT}, onFull: Spill"));
    let gateway =
        Gateway::start(&(manifest(&main) + &openai("spare", &spare.address()) + &route + &spills)).await;

    let slot = hold(&gateway).await;
    let waiting = super::spawn(&gateway, chat("batch").with("model", "spills"));
    until("the spillover", async || (spare.request_count("spills").await > 0).then_some(())).await;
    drop(slot);
    waiting.await.unwrap().expect(200);
}

#[tokio::test]
async fn a_removed_or_raised_limit_frees_the_waiting_requests() {
    for later in [capacity("limits: {concurrency: 2}"), String::new()] {
        let (gateway, mock_provider) = start(&format!("{ONE_SLOT}, maxWait: 5m")).await;
        let _slot = hold(&gateway).await;
        let waiting = enqueue(&gateway, chat("batch")).await;
        std::fs::write(gateway.file(), manifest(&mock_provider) + &later).unwrap();
        until("the response", async || waiting.is_finished().then_some(())).await;
        waiting.await.unwrap().expect(200);
    }
}

#[tokio::test]
async fn a_request_that_waits_for_a_rate_holds_no_slot() {
    let mock_provider = MockProvider::start(&[]).await;
    let slow = tollgate_harness::manifest::route(
        "slow",
        "",
        &tollgate_harness::manifest::rule("slow", "{name: main}", ""),
    );
    let rate = capacity("limits: {requestsPerMinute: 1}, maxWait: 5m").replace("name: main", "name: rate");
    let rate = rate.replace("[main]", "[main], models: [slow]");
    let slots = capacity("limits: {concurrency: 1}, maxWait: 10s");
    let gateway = Gateway::start(&(manifest(&mock_provider) + &slow + &slots + &rate)).await;
    let request = chat("batch").with("model", "slow");
    gateway.send(&request).await.expect(200);
    let _waiting = enqueue(&gateway, request).await;
    gateway.send(&chat("chat")).await.expect(200);
}

#[tokio::test]
async fn a_request_that_waits_for_its_model_takes_nothing_from_the_account() {
    // Capacities are entered in the order of their names, and the account's is `main`.
    for name in ["before", "past"] {
        let mock_provider = MockProvider::start(&[]).await;
        let slow = route("slow", "", &rule("slow", "{name: main}", ""));
        let model = capacity("limits: {requestsPerMinute: 1}, maxWait: 5m")
            .replace("name: main", &format!("name: {name}"))
            .replace("[main]", "[main], models: [slow]");
        let account = capacity("limits: {requestsPerMinute: 60}, maxWait: 3s");
        let gateway = Gateway::start(&(manifest(&mock_provider) + &slow + &account + &model)).await;
        let request = chat("batch").with("model", "slow");
        gateway.send(&request).await.expect(200);

        let _waiting: Vec<_> = (0..20).map(|_| super::spawn(&gateway, request.clone())).collect();
        until_waiting(&gateway, 20).await;
        gateway.send(&chat("batch")).await.expect(200);
    }
}

#[tokio::test]
async fn a_request_is_refused_before_its_sdk_gives_up() {
    let (gateway, _mock_provider) = start(&format!("{ONE_SLOT}, maxWait: 5m")).await;
    let _slot = hold(&gateway).await;
    for header in ["x-stainless-read-timeout", "x-stainless-timeout"] {
        let refused = gateway.send(&chat("batch").header(header, "2")).await.expect(429);
        assert!(refused.header("retry-after").is_some(), "{header}");
    }
}

#[tokio::test]
async fn a_stream_that_waits_in_vain_gets_a_status_that_sdks_retry() {
    let (gateway, _mock_provider) = start(ONE_SLOT).await;
    let _slot = hold(&gateway).await;
    let stream = enqueue(&gateway, chat("batch").streamed()).await;
    assert!(stream.await.unwrap().expect(429).header("retry-after").is_some());
}

#[tokio::test]
async fn a_lowered_limit_takes_effect_as_requests_end() {
    let (gateway, mock_provider) = start("limits: {concurrency: 3}, maxWait: 5m").await;
    let mut slots = vec![hold(&gateway).await, hold(&gateway).await, hold(&gateway).await];
    let waiting = enqueue(&gateway, chat("batch")).await;
    let lowered = capacity("limits: {concurrency: 1}, maxWait: 5m");
    std::fs::write(gateway.file(), manifest(&mock_provider) + &lowered).unwrap();
    let listed = async || gateway.admin_json("/v1/capacities").await.to_string();
    until("the lower limit", async || listed().await.contains(r#""concurrency":1"#).then_some(())).await;

    slots.truncate(1);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(!waiting.is_finished(), "one request still runs");
    slots.clear();
    waiting.await.unwrap().expect(200);
}
