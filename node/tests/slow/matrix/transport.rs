//! Runs every entry point against every fault of the connection to its upstream.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::price_list;
use tollgate_harness::system_faults::SystemFaults;
use tollgate_harness::tls::Authority;
use tollgate_harness::{Gateway, TestRequest};

use super::caller::{Caller, TESTED_KEY};
use super::entry::Entry;
use super::front::{Fault, Front, HOST};
use super::policy::Policy;
use super::requests::Content;
use super::{CONCURRENT_GATEWAYS, Column, LATECOMER, PRICES, check, consumers, name};
use crate::every_route::upstream::Upstream;
use crate::every_route::{backend, consumer, resource, routes, signed};

const FAULTS: [Fault; 7] = [
    Fault::GoAway,
    Fault::RefusedStream,
    Fault::ResetBefore,
    Fault::ResetAfter,
    Fault::ClosedIdle,
    Fault::DnsChange,
    Fault::ExpiredCertificate,
];
/// The time for the gateway to notice that its pooled connections are closed.
const CLOSE_DELAY: Duration = Duration::from_millis(200);
/// More connections than the gateway's polls of batches take at once.
const SPARE_CONNECTIONS: usize = 8;

/// How the call of an entry point reaches the upstream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Over pooled connections, and with the retries of a model call.
    ModelCall,
    /// Over pooled connections, once.
    Request,
    /// Over a new HTTP/1.1 connection, which then carries WebSocket messages.
    Handshake,
    /// Over a connection that is already open, or not at all.
    NoRequest,
}

/// What a column has found.
struct Outcome {
    fault: Option<Fault>,
    failures: Vec<String>,
    /// What each entry point was charged.
    charges: BTreeMap<String, Value>,
}

/// The upstream's side of a column.
struct Provider {
    front: Front,
    system: SystemFaults,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_entry_point_survives_every_transport_fault() {
    let control = column(None).await;
    let columns = stream::iter(FAULTS.map(Some)).map(column).buffer_unordered(CONCURRENT_GATEWAYS);
    let mut failures = control.failures;
    for Outcome { fault, failures: of_column, charges } in columns.collect::<Vec<_>>().await {
        failures.extend(of_column.into_iter().map(|failure| format!("{fault:?}: {failure}")));
        for (entry, charge) in charges {
            let expected = control.charges.get(&entry);
            if expected != Some(&charge) {
                failures
                    .push(format!("{fault:?}: {entry} was charged {charge}, and without it {expected:?}"));
            }
        }
    }
    failures.sort();
    assert!(failures.is_empty(), "{} cells failed:\n{}", failures.len(), failures.join("\n"));
}

async fn column(fault: Option<Fault>) -> Outcome {
    let upstream = Upstream::start().await;
    let authority = Authority::new();
    let protocols: &[&str] =
        if fault == Some(Fault::ClosedIdle) { &["http/1.1"] } else { &["h2", "http/1.1"] };
    let front = Front::start(&authority, upstream.address, protocols).await;
    let system = SystemFaults::build();
    system.resolve(HOST, front.address.ip());
    let roots = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&roots, authority.pem()).unwrap();
    let variables = [&system.variables()[..], &[("SSL_CERT_FILE", roots.path().to_str().unwrap())]].concat();
    let manifest = manifest(&upstream, front.address.port());
    // With one worker, a call uses the pooled connection of the previous one.
    let settings = Settings { manifest: &manifest, arguments: &["--workers", "1"], variables: &variables };
    let gateway = Gateway::with(settings).await;
    if fault == Some(Fault::ClosedIdle) {
        fill_pools(&gateway, &front).await;
    }

    let rows = Entry::all().into_iter().enumerate();
    let callers = rows.map(|(row, entry)| Caller::new(entry, name(row), &gateway, &upstream)).collect();
    let mut column = Column { policy: Policy::Ledger, callers, failures: Vec::new() };
    column.run(async |caller| caller.prepare().await).await;
    // The lock makes the calls take turns, so that each fault strikes the call that it is meant for.
    let provider = Mutex::new(Provider { front, system });
    column.run(async |caller| cell(caller, &mut *provider.lock().await, fault).await).await;

    let mut charges = BTreeMap::new();
    if !matches!(fault, Some(Fault::ResetAfter | Fault::ExpiredCertificate)) {
        column.compare_records(&gateway).await;
        let rows = check::records(&gateway, Policy::Ledger).await;
        charges.extend(
            column.callers.iter().map(|caller| (format!("{:?}", caller.entry), charge(caller, &rows))),
        );
    }
    // A restart of the front can really fail one of the gateway's background requests, such as the poll of a batch.
    let is_harmless = fault.is_none_or(|fault| fault != Fault::ResetAfter && !needs_restart(fault));
    if is_harmless && gateway.metrics().await.contains("tollgate_upstream_failures_total{") {
        column.failures.push(format!("a failure was counted:\n{}", gateway.process.output()));
    }
    Outcome { fault, failures: column.failures, charges }
}

/// Leaves the gateway a used connection for each cell to close. With an empty pool, a poll of a batch would open a new
/// one, which the call under test might get. The fault strikes only used connections.
async fn fill_pools(gateway: &Gateway, front: &Front) {
    let count = Entry::all().len() + SPARE_CONNECTIONS;
    front.hold_in_groups(Some(count));
    for request in warm_up_requests() {
        for response in join_all((0..count).map(|_| gateway.send(&request))).await {
            response.expect(200);
        }
    }
    front.hold_in_groups(None);
}

/// One request for each of the gateway's pools.
fn warm_up_requests() -> [TestRequest; 2] {
    [TestRequest::chat("gpt-warm"), TestRequest::post("/plain/warm", "")]
        .map(|request| signed(LATECOMER, request))
}

/// The usual routes, but over TLS to the front.
fn manifest(upstream: &Upstream, port: u16) -> String {
    let by_name = format!("endpoints: [{{fqdn: {{hostname: {HOST}, port: {port}}}}}]");
    let tls = format!(
        "targetRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: upstream}}], \
         validation: {{hostname: {HOST}, wellKnownCACertificates: System}}"
    );
    let routes = routes(upstream)
        .replace(&format!("http://{}", upstream.address), &format!("https://{HOST}:{port}"))
        .replace(&backend("upstream", upstream.address), &resource("Backend", "upstream", &by_name));
    let policy = resource("BackendTLSPolicy", "upstream", &tls);
    [routes, policy, price_list("all", PRICES), consumers("", "sk"), consumer(LATECOMER, "")].concat()
}

async fn cell(caller: &mut Caller<'_>, provider: &mut Provider, fault: Option<Fault>) {
    let way = Way::of(caller.entry);
    let content = Content::new("");
    if let Some(fault) = fault {
        provider.prepare(caller, fault, &content.marker).await;
    }
    let outcome = caller.send(&content).await;
    let has_struck = provider.front.disarm();
    caller.disconnect();

    let copies = provider.front.copies();
    match fault {
        Some(Fault::ExpiredCertificate) if way != Way::NoRequest => {
            let message = outcome.expect_err("it was served").message;
            assert!(message.contains("its certificate is expired"), "{message}");
            assert!(!caller.upstream.has_received(&content.marker));
        }
        // Only a model call is repeated, because anything else may have had an effect.
        Some(Fault::ResetAfter) if has_struck && way == Way::ModelCall => {
            assert!(outcome.is_ok() && copies == 2, "{copies} copies: {outcome:?}");
        }
        Some(Fault::ResetAfter) if has_struck => {
            let message = outcome.expect_err("it was served").message;
            let cause = "may have processed the request: the connection closed before a response";
            assert!(message.contains(cause) && copies == 1, "{copies} copies: {message}");
        }
        Some(_) | None => {
            outcome.unwrap();
            assert!(copies <= 1, "the upstream got {copies} copies");
            assert!(has_struck || !fault.is_some_and(|fault| way.meets(fault)), "the fault did not strike");
        }
    }
}

impl Provider {
    /// Arms the fault, and leaves the gateway with the connections that it needs: an idle one, or none.
    async fn prepare(&mut self, caller: &mut Caller<'_>, fault: Fault, marker: &str) {
        let mut ip = self.front.address.ip();
        if fault == Fault::DnsChange {
            let IpAddr::V4(old) = ip else { panic!("the front listens on {ip}") };
            ip = Ipv4Addr::from_bits(old.to_bits() + 1).into();
            self.system.resolve(HOST, ip);
        } else if fault == Fault::ClosedIdle {
            for request in warm_up_requests() {
                caller.gateway.send(&request).await.expect(200);
            }
        }
        // The gateway polls batches in the background, so the fault must be armed before that can reconnect. An event
        // needs its WebSocket first.
        let is_event = Way::of(caller.entry) == Way::NoRequest;
        if !is_event {
            self.front.arm(fault, marker);
        }
        if needs_restart(fault) {
            self.front.restart(ip).await;
            tokio::time::sleep(CLOSE_DELAY).await;
        }
        if is_event {
            caller.connect().await.unwrap();
            self.front.arm(fault, marker);
        }
    }
}

impl Way {
    #[rustfmt::skip]
    const fn of(entry: Entry) -> Self {
        match entry {
            Entry::Model(_) | Entry::Cloud(_) | Entry::ResponsesTurn => Self::ModelCall,
            Entry::BatchCreation | Entry::BatchLine(_) | Entry::Upload | Entry::UploadPart | Entry::ObjectWrite(_)
            | Entry::ObjectRead(_) | Entry::HttpRequest | Entry::HttpStream | Entry::ToolCall | Entry::McpBatch => {
                Self::Request
            }
            Entry::RealtimeHandshake | Entry::TunnelHandshake => Self::Handshake,
            // The gateway responds to these MCP requests itself, also while a server is down.
            Entry::McpMessage | Entry::McpStream
            | Entry::ResponsesHandshake | Entry::WarmUp | Entry::RealtimeResponse | Entry::RealtimeAudio
            | Entry::RealtimeEvent | Entry::TunnelBytes | Entry::ModelList | Entry::KeyInfo | Entry::DryRun => {
                Self::NoRequest
            }
        }
    }

    /// Whether the fault is sure to strike a call that goes this way.
    const fn meets(self, fault: Fault) -> bool {
        match fault {
            Fault::GoAway | Fault::RefusedStream | Fault::ClosedIdle => {
                matches!(self, Self::ModelCall | Self::Request)
            }
            Fault::ResetBefore | Fault::ExpiredCertificate => !matches!(self, Self::NoRequest),
            // It needs a request with a body.
            Fault::ResetAfter => matches!(self, Self::ModelCall),
            Fault::DnsChange => false,
        }
    }
}

/// Whether the fault strikes only a new connection, so that the front must close the open ones first.
const fn needs_restart(fault: Fault) -> bool {
    matches!(fault, Fault::GoAway | Fault::ResetBefore | Fault::ExpiredCertificate | Fault::DnsChange)
}

/// The requests, tokens and cost in the ledger rows of the call under test.
fn charge(caller: &Caller<'_>, rows: &[Value]) -> Value {
    let is =
        |field: &Value, name: &str| field.as_str().and_then(|text| text.rsplit('/').next()) == Some(name);
    let own = rows.iter().filter(|row| is(&row["consumer"], &caller.name) && is(&row["key"], TESTED_KEY));
    own.map(|row| json!([row["requests"], row["usage"], row["cost_nano_usd"]])).collect()
}
