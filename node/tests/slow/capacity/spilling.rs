//! Requests that go to a fallback whose own Capacity is full.

use futures_util::future::join_all;

use super::*;

/// The backends `main` and `spare`. The model `both` prefers `main`, and the model `spare` has only that backend.
struct Backends {
    gateway: Gateway,
    main: MockProvider,
    spare: MockProvider,
}

impl Backends {
    /// `spare` has one slot.
    async fn start(main_arguments: &[&str], main_capacity: &str) -> Self {
        let main = MockProvider::start(main_arguments).await;
        let spare = MockProvider::start(&[]).await;
        let rules = rule("both", "{name: main}, {name: spare, priority: 1}", "")
            + &rule("spare", "{name: spare}", "");
        let manifest = [
            manifest(&main),
            openai("spare", &spare.address()),
            route("two", "", &rules),
            capacity(main_capacity),
            capacity(ONE_SLOT).replace("main", "spare"),
        ];
        Self { gateway: Gateway::start(&manifest.concat()).await, main, spare }
    }

    /// Takes the slot of `spare` until the result is dropped.
    async fn hold_spare(&self) -> StreamingResponse {
        let request = chat("other").with("model", "spare").streamed().simulate("stall@2");
        let mut response = self.gateway.client.open(&request).await;
        response.next_chunk().await.unwrap().unwrap();
        response
    }

    /// How many requests for the model `both` have reached `main` and `spare`.
    async fn request_counts(&self) -> [u64; 2] {
        [self.main.request_count("both").await, self.spare.request_count("both").await]
    }
}

fn to_both(team: &str) -> TestRequest {
    chat(team).with("model", "both")
}

#[tokio::test]
async fn a_spilled_request_goes_to_the_backend_that_has_room_first() {
    for (frees_main, expected) in [(true, [3, 0]), (false, [0, 3])] {
        let backends = Backends::start(&[], &format!("{ONE_SLOT}, onFull: Spill")).await;
        let gateway = &backends.gateway;
        let mut slots = vec![hold(gateway).await, backends.hold_spare().await];
        let mut waiting = Vec::new();
        for team in ["batch", "batch", "chat"] {
            waiting.push(enqueue(gateway, to_both(team)).await);
        }

        drop(slots.remove(usize::from(!frees_main)));
        let all = tokio::time::timeout(tollgate_harness::WAIT_TIMEOUT / 3, join_all(waiting));
        for response in all.await.expect("timed out beside an idle backend") {
            let line = gateway.logged(&response.unwrap().expect(200)).await;
            assert_eq!(line["capacity"], line["backend"]);
        }
        assert_eq!(backends.request_counts().await, expected);
        let freed = if frees_main { &backends.main } else { &backends.spare };
        assert_eq!(served(freed).await, ["chat", "batch", "batch"]);
    }
}

#[tokio::test]
async fn after_a_429_a_full_fallback_does_not_keep_the_request() {
    let backends =
        Backends::start(&["--rate-limit", "openai:rpm=20,burst=3"], "limits: {concurrency: 9}").await;
    let gateway = &backends.gateway;
    let _slot = backends.hold_spare().await;
    gateway.send(&to_both("batch")).await.expect(200);

    let response = gateway.send(&to_both("batch")).await.expect(200);
    let waited_ms = gateway.logged(&response).await["capacity_wait_ms"].as_f64().unwrap_or(0.0);
    assert!(waited_ms < 20_000.0, "it returned only after {waited_ms} ms");
    assert_eq!(backends.spare.request_count("both").await, 0);
}

#[tokio::test]
async fn a_primary_that_keeps_refusing_leaves_the_request_its_place_at_the_fallback() {
    let backends = Backends::start(&["--fail", "429"], "limits: {concurrency: 9}").await;
    let slot = backends.hold_spare().await;
    let waiting = spawn(&backends.gateway, to_both("batch"));
    until("all but one attempt", async || (backends.request_counts().await[0] >= 3).then_some(())).await;
    // A fourth attempt at `main` would follow within this time.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;

    drop(slot);
    waiting.await.unwrap().expect(200);
    assert_eq!(backends.request_counts().await, [3, 1]);
}
