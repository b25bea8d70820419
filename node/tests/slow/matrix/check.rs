//! How one cell is checked. A check panics if the cell is wrong.

use futures_util::future::{Either, LocalBoxFuture, select};
use serde_json::Value;
use tollgate_harness::{Gateway, TestResponse, until};

use super::caller::{Caller, TESTED_KEY};
use super::entry::Entry;
use super::policy::{Policy, SESSION_HEADER};
use super::requests::Content;
use super::table::{Expectation, expectation, is_unprocessable};
use super::way::Way;
use crate::every_route::socket::Refused;
use crate::every_route::upstream::{BATCH_LINES, EXPENSIVE, HOLD, Upstream};
use crate::every_route::{post, signed};
use crate::request_log::read_content;

/// The authorization service, the processor and the Guardrail deny what contains this word.
pub(super) const DENIED: &str = "CONFIDENTIAL";
/// Within `--max-body`, but more than [`fill_memory`] leaves free.
const LARGE_BYTES: usize = 2 << 20;

/// A request that waits for the upstream until it is dropped.
type Running<'a> = LocalBoxFuture<'a, TestResponse>;

/// Runs before the policy is turned on.
pub(super) async fn before(caller: &mut Caller<'_>, policy: Policy) {
    caller.prepare().await;
    if policy == Policy::Revocation {
        served(caller.call(&Content::new("")).await);
    }
}

/// Runs when the policy is on.
pub(super) async fn during(caller: &mut Caller<'_>, policy: Policy) {
    let expected = expectation(caller.entry, policy);
    let plain = Content::new("");
    match policy {
        Policy::Revocation => {
            caller.wait_for_end().await;
            verify(expected, &[401], caller.call(&plain).await);
        }
        Policy::ModelLimit | Policy::RouteLimit | Policy::BackendLimit => {
            verify(expected, &[403, 404], caller.call(&plain).await);
        }
        Policy::AddressLimit => {
            caller.wait_for_end().await;
            verify(expected, &[401, 403], caller.call(&plain).await);
        }
        Policy::Processor if is_unprocessable(caller.entry) => {
            verify(expected, &[403], caller.call(&plain).await);
        }
        Policy::ExtAuth | Policy::Processor => {
            served(caller.call(&plain).await);
            verify(expected, &[403], caller.call(&Content::new(DENIED)).await);
        }
        Policy::RequestBudget
        | Policy::RateLimit
        | Policy::TokenBudget
        | Policy::CostBudget
        | Policy::SessionBudget => {
            served(caller.connect().await);
            exhaust(caller, "").await;
            // A batch cannot be created without lines, so its exemption shows only where they have one too.
            let is_refused_for_lines = caller.entry == Entry::BatchCreation && policy != Policy::RateLimit;
            verify(
                if is_refused_for_lines { Expectation::Applies } else { expected },
                &[429],
                caller.call(&plain).await,
            );
        }
        Policy::EndUserBudget => {
            let spent = format!("user-of-{}", caller.name);
            exhaust(caller, &spent).await;
            served(caller.call(&plain).await);
            verify(expected, &[429], caller.call(&Content::new("").of_user(&spent)).await);
        }
        Policy::Concurrency => verify(expected, &[429], beside_a_running_request(caller).await),
        Policy::Capacity => verify(expected, &[429], caller.call(&plain).await),
        Policy::GuardrailBlock => {
            served(caller.call(&plain).await);
            verify(expected, &[400], caller.call(&Content::new(DENIED)).await);
        }
        Policy::GuardrailMask => {
            let content = Content::new(DENIED);
            let outcome = caller.call(&content).await;
            // The size of a resumable upload is declared in advance, so a part is blocked instead.
            verify(
                if caller.entry == Entry::UploadPart { expected } else { Expectation::Exempt("masks") },
                &[400],
                outcome,
            );
            let is_exempt = expected != Expectation::Applies;
            assert!(is_exempt || !caller.upstream.has_received(&content.text), "the upstream got the value");
        }
        Policy::ResponseBlock => verify(expected, &[400], caller.send(&plain).await),
        Policy::Memory => {
            served(caller.call(&plain).await);
            verify(expected, &[413, 503], caller.call(&Content::new(&"a".repeat(LARGE_BYTES))).await);
        }
        Policy::Ledger | Policy::AccessLog | Policy::RequestLog => served(caller.call(&plain).await),
        Policy::ContentLog => verify_stored(caller, expected).await,
        Policy::Cache => verify_cached(caller, expected).await,
    }
    caller.disconnect();
}

/// Repeats a call that has content, and checks whether the upstream gets that again.
async fn verify_cached(caller: &mut Caller<'_>, expected: Expectation) {
    let content = Content::new("");
    served(caller.call(&content).await);
    let first = caller.upstream.count_with(&content.marker);
    if first == 0 {
        return assert_ne!(expected, Expectation::Applies, "it has no content");
    }
    served(caller.send(&content).await);
    let is_cached = expected == Expectation::Applies && caller.way.is_none_or(Way::is_cached);
    assert_eq!(caller.upstream.count_with(&content.marker) == first, is_cached, "{expected:?}");
}

async fn verify_stored(caller: &mut Caller<'_>, expected: Expectation) {
    let content = Content::new("");
    served(caller.call(&content).await);
    caller.disconnect();
    let is_stored = async || stored_content(caller).await.contains(&content.marker);
    if expected == Expectation::Applies {
        until("the prompt to be stored", async || is_stored().await.then_some(())).await;
    } else {
        assert!(!is_stored().await, "it is exempt, but its body is stored");
    }
}

/// The content of all of the caller's requests.
async fn stored_content(caller: &Caller<'_>) -> String {
    let list = caller.gateway.admin_json(&format!("/v1/requests?consumer={}", caller.name)).await;
    let mut all = String::new();
    for request in
        list["requests"].as_array().unwrap().iter().filter(|request| request["has_content"] == true)
    {
        all += read_content(caller.gateway, request["request_id"].as_str().unwrap()).await.text();
    }
    all
}

/// Takes the memory that the consumer `name` may hold. An eighth stays free, which is enough for small calls.
pub(super) async fn fill_memory<'a>(
    gateway: &'a Gateway,
    upstream: &Upstream,
    name: &str,
) -> Vec<Running<'a>> {
    let mut running = Vec::new();
    loop {
        match hold(gateway, upstream, name, LARGE_BYTES / 4).await {
            Ok(request) => running.push(request),
            Err(response) => {
                response.expect(503);
                return running;
            }
        }
        assert!(running.len() < 100, "the memory does not fill");
    }
}

/// The ledger's requests or the access log's lines that the cell must leave.
pub(super) fn expected_records(entry: Entry, policy: Policy) -> usize {
    let is_batch = matches!(entry, Entry::BatchCreation | Entry::BatchLine(_));
    match (policy, entry) {
        (Policy::Ledger, _) if is_batch => BATCH_LINES, // Those of the lines, and none for the creation.
        (Policy::Ledger, Entry::TunnelBytes) => 1,      // That of the handshake.
        _ => usize::from(expectation(entry, policy) == Expectation::Applies),
    }
}

/// The ledger's rows, the access log's lines, or the request log's records.
pub(super) async fn records(gateway: &Gateway, policy: Policy) -> Vec<Value> {
    if policy == Policy::AccessLog {
        return gateway.log();
    } else if policy == Policy::RequestLog {
        let list = gateway.admin_json("/v1/requests?limit=1000").await;
        // A line has the fields that `count` tells the calls of a request apart by.
        let is_listed =
            |line: &Value| {
                list["requests"].as_array().unwrap().iter().any(|one| {
                    ["request_id", "consumer", "status"].iter().all(|field| one[field] == line[field])
                })
            };
        return gateway.log().into_iter().filter(is_listed).collect();
    }
    serde_json::from_value(gateway.admin_json("/v1/ledger?group_by=consumer,key").await["rows"].take())
        .unwrap()
}

/// Counts what the call under test has left in `records`.
pub(super) fn count(caller: &Caller<'_>, policy: Policy, records: &[Value]) -> usize {
    let is =
        |field: &Value, name: &str| field.as_str().and_then(|text| text.rsplit('/').next()) == Some(name);
    let own = records.iter().filter(|record| is(&record["consumer"], &caller.name));
    if policy == Policy::Ledger {
        let rows = own.filter(|row| is(&row["key"], TESTED_KEY));
        return rows.map(|row| serde_json::from_value::<usize>(row["requests"].clone()).unwrap()).sum();
    }
    let is_event = caller.is_event();
    let is_line = matches!(caller.entry, Entry::BatchLine(_));
    // Each message of a JSON-RPC batch has a line, and so has the request that carries them.
    own.filter(|line| is(&line["api_key"], TESTED_KEY))
        .filter(|line| caller.entry != Entry::McpBatch || line["mcp_method"] == "tools/call")
        .filter(|line| !(is_event && line["status"] == 101) && (line["operation"] == "batch") == is_line)
        .count()
}

#[track_caller]
fn served(outcome: Result<(), Refused>) {
    if let Err(Refused { status, message }) = outcome {
        panic!("a call that the policy allows got {status}: {message}");
    }
}

#[track_caller]
fn verify(expected: Expectation, statuses: &[u16], outcome: Result<(), Refused>) {
    match (expected, outcome) {
        (Expectation::Applies, Ok(())) => panic!("it was served"),
        (Expectation::Applies, Err(Refused { status, message })) => {
            assert!(statuses.contains(&status), "expected one of {statuses:?}, got {status}: {message}");
        }
        (Expectation::Exempt(_), Ok(())) => {}
        (Expectation::Exempt(reason), Err(Refused { status, message })) => {
            panic!("it is exempt ({reason}), but got {status}: {message}")
        }
    }
}

/// Sends chat requests for the end user `user` until one is refused.
async fn exhaust(caller: &Caller<'_>, user: &str) {
    let chat = post("/v1/chat/completions", &Content::new(EXPENSIVE).of_user(user).chat());
    let chat = signed(&caller.name, chat.header(SESSION_HEADER, "run"));
    until("the budget to be exhausted", async || {
        (caller.gateway.send(&chat).await.status == 429).then_some(())
    })
    .await;
}

/// Makes the call while the consumer has another request at the upstream.
async fn beside_a_running_request(caller: &mut Caller<'_>) -> Result<(), Refused> {
    served(caller.connect().await);
    let running = hold(caller.gateway, caller.upstream, &caller.name, 0).await;
    if let Err(response) = &running {
        // An open tunnel is a running request itself.
        assert_eq!((caller.entry, response.status), (Entry::TunnelBytes, 429), "{response:?}");
    }
    caller.call(&Content::new("")).await
}

/// Sends a chat request of about `bytes` to which the upstream never responds. The error is the gateway's refusal.
pub(super) async fn hold<'a>(
    gateway: &'a Gateway,
    upstream: &Upstream,
    name: &str,
    bytes: usize,
) -> Result<Running<'a>, TestResponse> {
    let content = Content::new(&(HOLD.to_owned() + &"a".repeat(bytes)));
    let chat = signed(name, post("/v1/chat/completions", &content.chat()));
    let sending: Running<'a> = Box::pin(async move { gateway.send(&chat).await });
    match select(sending, Box::pin(upstream.wait_for(&content.marker))).await {
        Either::Left((response, _)) => Err(response),
        Either::Right(((), running)) => Ok(running),
    }
}
