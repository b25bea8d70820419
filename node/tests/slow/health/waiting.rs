//! How long a call waits: for its first output, and before a retry.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, select_all};
use tokio::time::{sleep, timeout};
use tollgate_harness::mock::{Mock, Step};
use tollgate_harness::{Gateway, TestRequest, until};

use super::{
    FIRST_OUTPUT, FOREVER, answer, backend, error, policy, provider, route, status_of, tollgate,
    with_keep_alives,
};
use crate::every_route::resource;

#[tokio::test]
async fn keep_alives_are_no_output_while_another_backend_is_left() {
    let waits =
        Mock::start(|request| with_keep_alives(answer(request, "LATE"), Duration::from_secs(4))).await;
    let pauses_later = Mock::start(|request| {
        let mut script = with_keep_alives(answer(request, "PAUSED"), Duration::from_secs(4));
        // The output comes before the keep-alives.
        let output = script.steps.remove(script.steps.len() - 2);
        script.with(FIRST_OUTPUT, output)
    })
    .await;
    let fallback = provider("FALLBACK").await;
    let broken = Mock::start(|_| error(500)).await;
    let idle = "streamIdleTimeout: 2s";
    let deadline = "firstOutputTimeout: 2s";
    #[rustfmt::skip]
    let rows: [(&[&str], &str, &str, &str); 8] = [
        (&["waits", "fallback"],  "",       "LATE",     "no limit is set"),
        (&["waits", "fallback"],  idle,     "FALLBACK", "keep-alives do not restart the idle timeout"),
        (&["waits", "fallback"],  deadline, "FALLBACK", "nor do they meet the deadline"),
        (&["waits"],              idle,     "LATE",     "on the last backend they restart it"),
        (&["waits"],              deadline, "LATE",     "and the deadline does not apply"),
        (&["waits", "broken"],    deadline, "LATE",     "a broken fallback takes nothing away"),
        (&["pauses", "fallback"], idle,     "PAUSED",   "after the first output they restart it too"),
        (&["pauses", "fallback"], deadline, "PAUSED",   "and the deadline is met"),
    ];
    let mut manifest = backend("waits", &[&waits])
        + &backend("pauses", &[&pauses_later])
        + &backend("fallback", &[&fallback])
        + &backend("broken", &[&broken]);
    for (index, (backends, fields, ..)) in rows.iter().enumerate() {
        manifest += &route(&format!("m{index}"), backends, fields);
    }
    let gateway = Gateway::start(&manifest).await;
    join_all(rows.iter().enumerate().map(async |(index, (_, _, expected, why))| {
        let response = gateway.send(&TestRequest::chat(&format!("m{index}")).streamed()).await;
        assert!(
            response.text().contains(expected) && response.text().contains("[DONE]"),
            "{why}: {response:?}"
        );
    }))
    .await;
}

#[tokio::test]
async fn a_retry_waits_for_retry_after_unless_that_is_too_long() {
    let retries_429 = "retry: {retryOn: {httpStatusCodes: [429]}, perRetry: {backOff: {baseInterval: 10ms}}}";
    #[rustfmt::skip]
    let rows = [
        // status  retry-after  policy       result  calls  least wait
        (503,      "2",         "",          200,    2,     2),
        (429,      "2",         retries_429, 200,    2,     2),
        (503,      "30",        "",          503,    1,     0),
        (429,      "30",        retries_429, 429,    1,     0),
    ];
    join_all(rows.map(async |(status, retry_after, fields, result, calls, seconds)| {
        let count = AtomicU32::new(0);
        let mock = Mock::start(move |request| {
            let mut refusal = error(status);
            refusal.headers.push(("retry-after", retry_after));
            if count.fetch_add(1, Ordering::Relaxed) == 0 { refusal } else { answer(request, "OK") }
        })
        .await;
        let gateway =
            Gateway::start(&(backend("b", &[&mock]) + &route("m", &["b"], "") + &policy("m", fields))).await;
        let started = Instant::now();
        let response = gateway.send(&TestRequest::chat("m")).await;
        assert_eq!((response.status, mock.take_requests().len()), (result, calls), "{status} {retry_after}");
        assert!(started.elapsed() >= Duration::from_secs(seconds));
    }))
    .await;
}

#[tokio::test]
async fn a_route_can_keep_its_requests_at_a_slow_backend() {
    let stays = "metadata: {annotations: {tollgate.dev/latency-failover: disabled}, ";
    join_all([("metadata: {", "degraded"), (stays, "healthy")].map(async |(metadata, expected)| {
        let count = AtomicU32::new(0);
        let slows_down = Mock::start(move |request| {
            let seconds = if count.fetch_add(1, Ordering::Relaxed) < 40 { 0 } else { 12 };
            answer(request, "PRIMARY").with(0, Step::Pause(Duration::from_secs(seconds)))
        })
        .await;
        let route = route("m", &["primary"], "").replace("metadata: {", metadata);
        let gateway = Gateway::start(&(backend("primary", &[&slows_down]) + &route)).await;
        let ask = async || gateway.send(&TestRequest::chat("m")).await.expect(200);
        for _ in 0..40 {
            ask().await;
        }
        join_all((0..8).map(|_| ask())).await;
        assert_eq!(status_of(&gateway, "primary").await["state"], expected);
    }))
    .await;
}

/// A provider that answers 40 requests, and then stops before this step of each response.
async fn stalls_at(step: usize) -> Mock {
    let count = AtomicU32::new(0);
    Mock::start(move |request| {
        let script = answer(request, "PRIMARY");
        if count.fetch_add(1, Ordering::Relaxed) < 40 {
            script
        } else {
            script.with(step, Step::Pause(FOREVER))
        }
    })
    .await
}

#[tokio::test]
async fn a_queued_request_leaves_a_backend_that_stalls_or_is_disabled() {
    let capacity =
        resource("Capacity", "c", "match: {backends: [primary]}, limits: {concurrency: 2}, maxWait: 5m");
    let stays = "metadata: {annotations: {tollgate.dev/latency-failover: disabled}, ";
    join_all([("metadata: {", false), (stays, true)].map(async |(metadata, is_disabled)| {
        let primary = stalls_at(0).await;
        let fallback = provider("FALLBACK").await;
        let manifest = backend("primary", &[&primary])
            + &backend("fallback", &[&fallback])
            + &route("m", &["primary", "fallback"], "").replace("metadata: {", metadata)
            + &capacity;
        let gateway = Gateway::start(&manifest).await;
        let request = TestRequest::chat("m");
        for _ in 0..40 {
            gateway.send(&request).await.expect(200);
        }
        let disable = async {
            if is_disabled {
                sleep(Duration::from_secs(3)).await;
                assert_eq!(tollgate(&gateway, "backend disable primary").await.0, 0);
            }
        };
        // Two requests take the slots and never end. The third waits in the queue.
        let first = select_all([(); 3].map(|()| Box::pin(gateway.send(&request))));
        let (first, ()) = tokio::join!(timeout(Duration::from_mins(1), first), disable);
        assert!(first.unwrap().0.text().contains("FALLBACK"));
    }))
    .await;
}

#[tokio::test]
async fn a_client_that_gives_up_on_a_stall_counts_against_the_backend() {
    let budget = resource("Budget", "b", "limit: 900M, unit: totalTokens, window: {every: month}");
    let rows = [
        // Nothing is known about requests of this kind, and the budget keeps the attempt running.
        (0, TestRequest::chat("m"), "the first output is overdue"),
        (FIRST_OUTPUT + 1, TestRequest::chat("m").streamed(), "responses break off"),
    ];
    join_all(rows.map(async |(step, request, reason)| {
        let primary = stalls_at(step).await;
        let gateway = Gateway::start(&(backend("b", &[&primary]) + &route("m", &["b"], "") + &budget)).await;
        for _ in 0..40 {
            gateway.send(&TestRequest::chat("m").streamed()).await.expect(200);
        }
        join_all((0..8).map(|_| timeout(Duration::from_secs(10), gateway.send(&request)))).await;
        until(reason, async || (status_of(&gateway, "b").await["reason"] == reason).then_some(())).await;
    }))
    .await;
}
