//! The audit log. All operators share one token, so names are self-reported and are recorded with the client's address.

use std::net::SocketAddr;
use std::sync::Arc;

use http::HeaderMap;
use schemars::JsonSchema;
use serde::Serialize;
use tollgate_cluster::state::history::{Audited, Record};
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::Ledger;
use tollgate_ratelimit::cover::matches;
use tollgate_ratelimit::ledger::Booked;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::unit::Unit;

use super::Admin;
use super::question::{self, decoded, moment_ms, pairs};
use super::reply::{ApiError, Json, JsonResult};
use super::route::{Call, Parameter, Values};

/// The header that carries the operator's name, percent-encoded.
pub(crate) const OPERATOR: &str = "x-tollgate-operator";
const MOST_NAME_BYTES: usize = 100;
const USUAL_LIMIT: usize = 100;

pub(super) const PARAMETERS: [Parameter; 6] = [
    Parameter::new("resource", Values::Text, "Only changes whose resource contains this text."),
    Parameter::new("by", Values::Text, "Only changes whose operator contains this text."),
    question::SINCE,
    question::UNTIL,
    question::TIME_ZONE,
    Parameter::new("limit", Values::PositiveInteger, "The maximum number of changes. The default is 100."),
];

#[derive(Serialize, JsonSchema)]
pub(super) struct AuditLog {
    changes: Vec<AuditRecord>,
    /// Whether the limit excluded older changes.
    more: bool,
}

#[derive(Serialize, JsonSchema)]
struct AuditRecord {
    at_ms: u64,
    by: String,
    action: String,
    resource: String,
    detail: String,
}

pub(super) fn operator(headers: &HeaderMap, peer: SocketAddr) -> String {
    let name = decoded(headers.get(OPERATOR).and_then(|name| name.to_str().ok()).unwrap_or("somebody"));
    format!("{} from {}", &name[..name.floor_char_boundary(MOST_NAME_BYTES)], peer.ip())
}

/// Records an operation in the audit log. Skips `/v1/snapshot`, which changes nothing.
pub(super) fn acted(admin: &Admin, path: &str, by: String) {
    let history = &admin.gateway.history;
    let Some((resource, action)) = path.trim_start_matches("/v1/").rsplit_once('/') else { return };
    let detail = format!("on node {}", history.cluster.node().member().name);
    let change =
        Audited { at: clock::stamp(), by, action: action.to_owned(), resource: resource.to_owned(), detail };
    if history.is_detailed()
        && let Err(why) = history.cluster.record(Record::Audit(change))
    {
        tracing::warn!("{path} succeeded, but the audit log write failed: {why}");
    }
}

/// Handles `/v1/audit`.
pub(super) async fn list(Call { admin, uri, .. }: Call) -> JsonResult<AuditLog> {
    let cluster = &admin.gateway.history.cluster;
    cluster
        .catch_up()
        .map_err(|why| ApiError::unavailable(format!("cannot read the latest state: {why}")))?;
    let mut all: Vec<Arc<Audited>> = cluster.look(|state| {
        let given = state.quota().adjustments().filter_map(|booked| given(state.quota(), booked));
        state.history().audit.iter().cloned().chain(given.map(Arc::new)).collect()
    });
    all.sort_by_key(|one| one.at);
    let limit = filter(&mut all, uri.query()).map_err(ApiError::bad_request)?;
    let shown = all.iter().rev().take(limit).map(|one| {
        let Audited { at, by, action, resource, detail } = Audited::clone(one);
        AuditRecord { at_ms: at.0, by, action, resource, detail }
    });
    Ok(Json(AuditLog { changes: shown.collect(), more: all.len() > limit }))
}

/// Retains the records that match the query, and returns the query's limit.
fn filter(all: &mut Vec<Arc<Audited>>, query: Option<&str>) -> Result<usize, String> {
    let pairs = pairs(query);
    let (now, mut limit) = (question::now(&pairs)?, USUAL_LIMIT);
    for (name, value) in &pairs {
        let pattern =
            format!("*{}*", question::pattern(name, value)?.to_lowercase().replace([' ', '/'], "*"));
        match name.as_str() {
            "resource" => all.retain(|one| matches(&pattern, &one.resource.to_lowercase())),
            "by" => all.retain(|one| matches(&pattern, &one.by.to_lowercase())),
            "since" | "until" => {
                let at = moment_ms(name, value, &now)?;
                all.retain(|one| (one.at.0 >= at) == (name == "since"));
            }
            "limit" => limit = question::count(name, value)?,
            "time_zone" => {}
            _ => {
                return Err(format!("expected resource, by, since, until, time_zone or limit, got `{name}`"));
            }
        }
    }
    Ok(limit)
}

fn given(ledger: &Ledger, Booked { at, entry }: &Booked) -> Option<Audited> {
    let first = entry.buckets.first()?;
    let budget = ledger.numbered(first.bucket.budget)?;
    let sum = entry.buckets.iter().map(|one| one.amount).fold(0, i64::saturating_add);
    let amount = if budget.unit == Unit::Cost {
        format_usd(sum.unsigned_abs())
    } else {
        sum.unsigned_abs().to_string()
    };
    let whom = if entry.buckets.len() == 1 {
        first.bucket.key.describe(&budget.per)
    } else {
        format!("{} buckets", entry.buckets.len())
    };
    Some(Audited {
        at: *at,
        by: entry.by.clone(),
        action: if sum < 0 { "took" } else { "gave" }.to_owned(),
        resource: format!("Budget {}", budget.name),
        detail: format!("{amount} for {whom}: {}", entry.reason),
    })
}
