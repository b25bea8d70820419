//! Runs every entry point against every policy.
//!
//! `entry` and `way` have the rows, `policy` the columns, and `table` what each cell must do. A column has a gateway of
//! its own: its callers create what they need, the policy is turned on, and they make their calls. `transport` has
//! further columns, for the faults of the connections to the upstream.

mod caller;
mod check;
mod entry;
mod front;
mod policy;
mod requests;
mod table;
mod transport;
mod way;

use std::panic::AssertUnwindSafe;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::Request;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::price_list;
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest, WAIT_TIMEOUT, until};
use tollgate_upstream::ext_proc::messages::{self, ProcessingResponse};

use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, resource, routes, signed};
use crate::ext_proc::server::{self, Processor};
use caller::{Caller, TESTED_KEY};
use entry::Entry;
use policy::{NOTE_HEADER, Policy, Scope};
use way::{ALIAS_PREFIX, ALIASES, Way};

const CONCURRENT_GATEWAYS: usize = 4;
const PRICES: &str =
    "{models: ['*'], maxOutputTokens: 100, perRequest: '0.001', perMillionTokens: {input: '1', output: '1'}}";
/// The Consumer that comes with the policy, so that its key shows when the policy is on.
const LATECOMER: &str = "latecomer";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_policy_applies_at_every_entry_point() {
    run_columns(Policy::all(), Scope::AllCalls).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_models_policies_apply_on_every_way_to_it() {
    run_columns(
        Policy::all().into_iter().filter(|policy| policy.can_select_models()).collect(),
        Scope::Models,
    )
    .await;
}

async fn run_columns(policies: Vec<Policy>, scope: Scope) {
    let columns =
        stream::iter(policies).map(|policy| column(policy, scope)).buffer_unordered(CONCURRENT_GATEWAYS);
    let mut failures = columns.concat().await;
    failures.sort();
    assert!(failures.is_empty(), "{} cells failed:\n{}", failures.len(), failures.join("\n"));
}

/// Returns the failures of one policy.
async fn column(policy: Policy, scope: Scope) -> Vec<String> {
    let upstream = Upstream::start().await;
    let service = Mock::start(authorize).await;
    let checker = Processor::start(|message| Some(process(message))).await;
    let service_address = if policy == Policy::Processor { checker.address } else { service.address };
    let (_picker, picked_route) = way::picked_route().await;
    let routes = routes(&upstream) + &way::fallback_route() + &picked_route + &price_list("all", PRICES);
    let manifest = routes.clone() + &consumers("", "sk");
    let arguments = policy.arguments();
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    let mut callers = Vec::new();
    if scope == Scope::AllCalls {
        for entry in Entry::all() {
            callers.push(Caller::new(entry, name(callers.len()), &gateway, &upstream));
        }
    }
    for way in Way::ALL {
        callers.push(Caller::of_way(way, name(callers.len()), &gateway, &upstream));
    }
    let mut column = Column { policy, callers, failures: Vec::new() };

    column.run(async |caller| check::before(caller, policy).await).await;
    let key_prefix = if policy == Policy::Revocation { "replaced" } else { "sk" };
    let consumers = consumers(policy.consumer_fields(scope), key_prefix);
    reload(&gateway, &(policy.add_to(&routes, scope, service_address) + &consumers)).await;
    let _running = if policy == Policy::Memory {
        check::fill_memory(&gateway, &upstream, LATECOMER).await
    } else if policy == Policy::Capacity {
        vec![check::hold(&gateway, &upstream, LATECOMER, 0).await.unwrap()]
    } else {
        Vec::new()
    };
    column.run(async |caller| check::during(caller, policy).await).await;
    if [Policy::Ledger, Policy::AccessLog, Policy::RequestLog].contains(&policy) {
        column.compare_records(&gateway).await;
    }
    if upstream.has_received(ALIAS_PREFIX) {
        column.failures.push(format!("{policy:?}: the upstream was asked for an alias"));
    }
    column.failures
}

struct Column<'a> {
    policy: Policy,
    /// The callers whose cells have not failed.
    callers: Vec<Caller<'a>>,
    failures: Vec<String>,
}

impl<'a> Column<'a> {
    /// Runs `step` for each caller, and records its panic as the cell's failure.
    async fn run(&mut self, step: impl AsyncFn(&mut Caller<'a>)) {
        // Memory is the one limit that all consumers share.
        let at_once = if self.policy == Policy::Memory { 1 } else { self.callers.len().max(1) };
        let steps = stream::iter(std::mem::take(&mut self.callers)).map(async |mut caller| {
            let result = AssertUnwindSafe(Box::pin(step(&mut caller))).catch_unwind().await;
            (caller, result)
        });
        for (caller, result) in steps.buffer_unordered(at_once).collect::<Vec<_>>().await {
            let Err(panic) = result else {
                self.callers.push(caller);
                continue;
            };
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            let way = caller.way.map_or_default(|way| format!(" by {way:?}"));
            self.failures.push(format!("{:?} at {:?}{way}: {message:.400}", self.policy, caller.entry));
        }
    }

    /// Records are written in the background. Once all expected ones are there, and then that of a later request, a
    /// surplus one would be there too.
    async fn compare_records(&mut self, gateway: &Gateway) {
        let policy = self.policy;
        let started = Instant::now();
        let expected = |caller: &Caller<'_>| check::expected_records(caller.entry, policy);
        until("the records of all calls", async || {
            let records = check::records(gateway, policy).await;
            let is_recorded = |caller| check::count(caller, policy, &records) >= expected(caller);
            // It gives up before `until` does, so that the missing records are reported as cells.
            (self.callers.iter().all(is_recorded) || started.elapsed() > WAIT_TIMEOUT * 9 / 10).then_some(())
        })
        .await;
        let last = gateway.send(&signed(LATECOMER, TestRequest::chat("gpt-last"))).await.expect(200);
        gateway.ledger_row("gpt-last", 1).await;
        gateway.logged(&last).await;
        let records = check::records(gateway, policy).await;
        self.run(async |caller| {
            let found = check::count(caller, policy, &records);
            let expected = expected(caller);
            assert!(found == expected, "expected {expected} records, found {found}");
        })
        .await;
    }
}

fn name(row: usize) -> String {
    format!("caller-{row}")
}

/// One Consumer for each row. The key under test is `PREFIX-NAME`.
fn consumers(fields: &str, key_prefix: &str) -> String {
    let one = |name: String| {
        let keys = format!(
            "{{name: {TESTED_KEY}, key: {key_prefix}-{name}}}, {{name: setup, key: sk-{name}-setup}}"
        );
        resource("Consumer", &name, &format!("apiKeys: [{keys}], {ALIASES}, {fields}"))
    };
    (0..Entry::all().len() + Way::ALL.len()).map(name).map(one).collect()
}

async fn reload(gateway: &Gateway, manifest: &str) {
    let next = gateway.directory.path().join("next.txt");
    std::fs::write(&next, manifest.to_owned() + &consumer(LATECOMER, "")).unwrap();
    std::fs::rename(next, gateway.file()).unwrap();
    let request = signed(LATECOMER, TestRequest::get("/v1/models"));
    until("the policy to be on", async || (gateway.send(&request).await.status == 200).then_some(())).await;
}

fn authorize(request: &Request<Bytes>) -> Script {
    let note = request.headers().get(NOTE_HEADER).map_or_default(http::HeaderValue::as_bytes);
    let is_denied = [note, request.body()]
        .iter()
        .any(|text| memchr::memmem::find(text, check::DENIED.as_bytes()).is_some());
    Script::json(if is_denied { 403 } else { 200 }, "{}")
}

fn process(message: &messages::Request) -> ProcessingResponse {
    let is_denied = server::text(message).contains(check::DENIED);
    if is_denied { server::respond(403, &serde_json::json!({})) } else { server::pass(message) }
}
