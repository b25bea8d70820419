//! What each path of the admin API answers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use tollgate_cluster::figures;
use tollgate_crds::{Problem, Severity};
use tollgate_ratelimit::budget::Enforcement;

use tollgate_upstream::choice::Readiness;
use tollgate_upstream::keys::Standing;

use super::{Admin, Answer};
use crate::config::{Active, endings};

const DASHBOARD: &str = concat!(
    include_str!("dashboard/page.html"),
    "<style>",
    include_str!("dashboard/style.css"),
    "</style><script>",
    include_str!("dashboard/draw.js"),
    include_str!("dashboard/show.js"),
    "</script>"
);
/// Nothing from elsewhere, and nothing to elsewhere.
const DASHBOARD_MAY: &str = "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; \
                             frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

pub(super) fn text(text: impl Into<Bytes>) -> Answer {
    typed(StatusCode::OK, "text/plain; charset=utf-8", text.into())
}

pub(super) fn problem(status: StatusCode, message: &str) -> Answer {
    value(status, &json!({"error": {"message": message, "status": status.as_u16()}}))
}

/// Why a request is not answered; small enough to be handed up.
#[derive(Debug)]
pub(super) struct Denied {
    pub(super) status: StatusCode,
    pub(super) why: String,
}

impl Denied {
    pub(super) const fn bad(why: String) -> Self {
        Self { status: StatusCode::BAD_REQUEST, why }
    }

    pub(super) const fn unavailable(why: String) -> Self {
        Self { status: StatusCode::SERVICE_UNAVAILABLE, why }
    }
}

impl From<Denied> for Answer {
    fn from(Denied { status, why }: Denied) -> Self {
        problem(status, &why)
    }
}

/// Serving and able to admit.
pub(super) fn ready(admin: &Admin) -> Answer {
    let config = admin.gateway.config.latest();
    let slots = &admin.gateway.slots;
    let reason = if *admin.draining.borrow() {
        "draining: this node is shutting down"
    } else if config.revision == 0 {
        "no configuration yet"
    } else if slots.held() >= slots.limit() {
        "at the limit of running requests"
    } else if let Some(failure) = admin.gateway.member.failure() {
        return problem(StatusCode::SERVICE_UNAVAILABLE, &failure);
    } else {
        return match admin.gateway.member.cut_off() {
            // Others are paid from what this node holds, or not at all.
            Some(why) if has_strict_budgets(&config) && !admin.gateway.member.wallet.is_regional() => {
                problem(StatusCode::SERVICE_UNAVAILABLE, &format!("strict budgets can't be paid: {why}"))
            }
            Some(why) => text(format!("ready\n{why}\n{}", remarks(&config))),
            None => text(format!("ready\n{}", remarks(&config))),
        };
    };
    problem(StatusCode::SERVICE_UNAVAILABLE, reason)
}

fn has_strict_budgets(config: &Active) -> bool {
    config.snapshot.quota.budgets.all().iter().any(|kept| kept.budget.enforcement == Enforcement::Strict)
}

/// The process is up, and not in a state that a new start would end.
pub(super) fn healthy(admin: &Admin) -> Answer {
    match admin.gateway.member.ended() {
        Some(failure) => {
            problem(StatusCode::SERVICE_UNAVAILABLE, &format!("this node has to be started anew: {failure}"))
        }
        None => text("ok\n"),
    }
}

/// What somebody should look at, though the node serves. Anybody may ask, so there are numbers and kinds, and no names.
fn remarks(config: &Active) -> String {
    let rejected = config.problems.iter().filter(|problem| problem.severity == Severity::Rejected);
    let mut kinds: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for problem in rejected {
        let kind = problem.resource.split(' ').next().unwrap_or_default();
        kinds.entry(kind).or_default().insert(&problem.resource);
    }
    let rejected =
        kinds.into_iter().map(|(kind, all)| format!("{kind}: {} rejected in whole or in part\n", all.len()));
    let mut remarks: String = rejected.collect();
    let ending = endings::soon(&config.snapshot).len();
    if ending > 0 {
        let _strings_take_all = writeln!(remarks, "keys and certificates: {ending} end soon or have ended");
    }
    if !remarks.is_empty() {
        remarks.push_str("GET /v1/status names them\n");
    }
    remarks
}

#[expect(clippy::cast_precision_loss, reason = "running requests are far below 2^52")]
pub(super) fn metrics(admin: &Admin) -> Answer {
    admin.gauges.in_flight.set(admin.gateway.slots.held() as f64);
    let member = &admin.gateway.member;
    figures::observe(&member.node, &member.wallet);
    let body =
        Bytes::from(admin.prometheus.render() + &super::budget_metrics::render(&admin.gateway.history));
    typed(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", body)
}

pub(super) fn status(admin: &Admin) -> Answer {
    let config = admin.gateway.config.latest();
    let now_ms = admin.gateway.elapsed_ms();
    let backends = config.snapshot.backends.iter().map(|backend| {
        let upstream = config.upstreams.get(&backend.name);
        let readiness = upstream.map_or(Readiness::Broken, |upstream| upstream.readiness("", now_ms));
        let health = match readiness {
            Readiness::Ready => "ready",
            Readiness::Doubted => "doubted",
            Readiness::Resting => "resting",
            Readiness::Broken => "broken",
        };
        let keys = upstream.and_then(|upstream| upstream.proof.keys.as_ref());
        let keys: Vec<Value> = keys.iter().flat_map(|keys| keys.standings(now_ms)).map(key).collect();
        json!({
            "name": backend.name.to_string(), "usable": readiness <= Readiness::Doubted, "health": health, "keys": keys,
        })
    });
    let backends: Vec<Value> = backends.collect();
    let problems: Vec<Value> = config.problems.iter().map(described).collect();
    let ending: Vec<Value> = endings::soon(&config.snapshot).iter().map(endings::Ending::shown).collect();
    let body = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "uptime_s": now_ms / 1_000,
        "draining": *admin.draining.borrow(),
        "running_requests": admin.gateway.slots.held(),
        "most_running_requests": admin.gateway.slots.limit(),
        "config": {"revision": config.revision, "problems": problems},
        "ending": ending,
        "backends": backends,
        "cluster": super::nodes::summary(&admin.gateway.member),
    });
    value(StatusCode::OK, &body)
}

/// How an API key is used: by its number, never the key.
fn key(key: Standing) -> Value {
    let Standing { number, running, requests, turned_away, rest_ms } = key;
    json!({
        "key": number, "running": running, "requests": requests, "turned_away": turned_away, "rests_ms": rest_ms,
    })
}

pub(super) fn described(problem: &Problem) -> Value {
    let severity = match problem.severity {
        Severity::Rejected => "rejected",
        Severity::NotHonoured => "not honoured",
    };
    let place = problem.at.as_ref().map(|place| json!({"file": place.file, "line": place.line}));
    json!({
        "resource": problem.resource,
        "field": problem.field,
        "value": problem.value,
        "expected": problem.expected,
        "severity": severity,
        "at": place,
    })
}

const PATHS: &[(&str, &str)] = &[
    ("/", "The dashboard, for browsers; for others this list."),
    ("/healthz", "The process is up; 503 with the reason where only a new start helps."),
    ("/readyz", "The node serves and can admit; 503 with the reason otherwise."),
    ("/metrics", "Prometheus metrics."),
    ("/v1/status", "Version, configuration and its problems, health of backends."),
    (
        "/v1/ledger",
        "Who spent what: ?COLUMN=PATTERN &tag:NAME=PATTERN &since= &until= &time_zone= &group_by= &top= &partial=true &format=csv &freshness=replica.",
    ),
    ("/v1/volumes", "The files that the ledger's older rows are in, and which of them this node has."),
    ("/v1/volumes/close", "POST: all rows that are booked by now become a volume."),
    (
        "/v1/incidents",
        "Refused, cut or failed over: ?consumer= &team= &key= &model= &kind= &reason= &request_id= &at= &since= &until= &time_zone=.",
    ),
    ("/v1/explain", "POST: the route and budgets of a call: {model}, and key or consumer, host, headers."),
    ("/v1/audit", "What operators changed: ?resource= &by= &since= &until= &time_zone= &limit=."),
    ("/v1/budgets/forecast", "The scarcest buckets, how they were spent, and when they run out."),
    ("/v1/budgets", "Budgets and what is left of them."),
    (
        "/v1/budgets/give",
        "POST: more of a budget for this window: {budget, amount, reason}, and if need be for, by, id.",
    ),
    ("/v1/budgets/reset", "POST: a budget begins anew: {budget, reason}, and if need be for, by, id."),
    ("/v1/budgets/log", "What operators gave, when and why."),
    ("/v1/keys", "Keys of Consumers; POST {consumer, and add, end or remove} changes them."),
    ("/v1/refusals", "The last requests that were refused on any node, and why: ?consumer=."),
    (
        "/v1/nodes",
        "The cluster's nodes; POST /v1/nodes/leave, /v1/nodes/{id}/forget, /v1/nodes/{id}/promote.",
    ),
    ("/v1/regions", "Each region's nodes, distance and leases, and how long it could go on alone."),
    ("/v1/regions/release", "POST ?region=NAME: frees what is withheld for a region whose quota was lost."),
    ("/v1/cluster/recover", "POST: what going on without a lost majority costs; ?confirm=true does it."),
    ("/v1/cluster/join-token", "POST: another join token, instead of the one before; ?valid_hours=."),
    ("/v1/cluster/gossip-key", "POST: another key of gossip."),
    ("/v1/snapshot", "POST: this node writes all that it has applied to a snapshot."),
    (
        "/v1/resources",
        "Resources and what is wrong with them: ?kind=, /KIND/NAMESPACE/NAME; PUT and DELETE, ?dry-run=true, ?take-over=true.",
    ),
    ("/openapi.json", "This API, described."),
];

pub(super) fn openapi() -> Answer {
    let paths: serde_json::Map<String, Value> = PATHS
        .iter()
        .map(|(path, summary)| {
            let method = if summary.starts_with("POST: ") { "post" } else { "get" };
            let answer =
                json!({method: {"summary": summary, "responses": {"200": {"description": summary}}}});
            ((*path).to_owned(), answer)
        })
        .collect();
    let body = json!({
        "openapi": "3.1.0",
        "info": {"title": "Tollgate admin API", "version": env!("CARGO_PKG_VERSION")},
        "paths": paths,
    });
    value(StatusCode::OK, &body)
}

pub(super) fn index() -> Answer {
    let lines: Vec<String> = PATHS.iter().map(|(path, summary)| format!("{path:<22} {summary}\n")).collect();
    typed(StatusCode::OK, "text/plain; charset=utf-8", Bytes::from(lines.concat()))
}

/// The same for everybody, and without any figure: those it asks for, with the token that it is given.
pub(super) fn dashboard() -> Answer {
    let mut answer =
        typed(StatusCode::OK, "text/html; charset=utf-8", Bytes::from_static(DASHBOARD.as_bytes()));
    let headers = answer.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(DASHBOARD_MAY));
    headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    answer
}

pub(super) fn value(status: StatusCode, value: &Value) -> Answer {
    typed(status, "application/json", Bytes::from(format!("{value:#}\n")))
}

pub(super) fn typed(status: StatusCode, content_type: &'static str, body: Bytes) -> Answer {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}
