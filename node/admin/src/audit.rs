//! The audit log: records what operators do through the admin API, and serves `/v1/audit`.
//!
//! Each entry names its operator. A name that a credential has verified starts with `user:` or `token:`. Operators who
//! share the admin token send their name in a header, which the node cannot verify.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use tollgate_admin_types::audit::{AuditLog, AuditRecord, OPERATOR_HEADER};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::AppliedAdjustment;
use tollgate_ratelimit::selector::matches;
use tollgate_ratelimit::unit::Unit;

use super::Admin;
use super::admin_request::AdminRequest;
use super::params::{self, ParamError, Parameter, Values, decoded, pairs, parse_time_ms};
use super::principal::Principal;
use super::reply::{Json, JsonResult};

const MAX_NAME_BYTES: usize = 100;
const DEFAULT_LIMIT: usize = 100;

pub(super) const PARAMETERS: [Parameter; 6] = [
    Parameter::new("resource", Values::Text, "Only changes whose resource contains this text."),
    Parameter::new("by", Values::Text, "Only changes whose operator contains this text."),
    params::SINCE,
    params::UNTIL,
    params::TIME_ZONE,
    Parameter::new("limit", Values::PositiveInteger, "The maximum number of changes. The default is 100."),
];

/// The caller's name and address. The name in the request's header is used only if the credential has none.
pub(super) fn operator(principal: &Principal, headers: &HeaderMap, client: IpAddr) -> String {
    let sent =
        decoded(headers.get(OPERATOR_HEADER).and_then(|name| name.to_str().ok()).unwrap_or("somebody"));
    format!("{} from {}", principal.audit_name(&sent[..sent.floor_char_boundary(MAX_NAME_BYTES)]), client)
}

/// Records an operation in the audit log. The last segment of `path` is the action and the rest is the resource, as in
/// `/v1/nodes/7/promote`. A path with one segment after `/v1/` is not recorded.
pub(super) fn record_operation(admin: &Admin, path: &str, by: String) {
    let Some((resource, action)) = path.trim_start_matches("/v1/").rsplit_once('/') else { return };
    let detail = format!("on node {}", admin.gateway.member.node.member().name);
    record(admin, Operation { by, action, resource, detail });
}

/// Something that an operator has done.
pub(super) struct Operation<'a> {
    pub(super) by: String,
    pub(super) action: &'a str,
    pub(super) resource: &'a str,
    pub(super) detail: String,
}

/// Records an operation in the audit log.
pub(super) fn record(admin: &Admin, Operation { by, action, resource, detail }: Operation<'_>) {
    let history = &admin.gateway.history;
    let entry = AuditEntry {
        at: clock::stamp(),
        by,
        action: action.to_owned(),
        resource: resource.to_owned(),
        detail,
    };
    // A cluster with an old data format has no audit log.
    let has_audit_log = history.is_detailed();
    if has_audit_log && let Err(error) = history.cluster.record(Record::Audit(entry.truncated())) {
        tracing::warn!("{action} of {resource} succeeded, but the audit log write failed: {error}");
    }
}

/// Handles `/v1/audit`.
pub(super) async fn list(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<AuditLog> {
    let cluster = &admin.gateway.history.cluster;
    cluster
        .catch_up()
        .map_err(|error| ApiError::unavailable(format!("cannot read the latest state: {error}")))?;

    let mut all: Vec<Arc<AuditEntry>> = cluster.with_state(|state| {
        // Budget adjustments are recorded in the quota state and not in the audit log, so they are merged in here.
        let adjustments =
            state.quota().adjustments().filter_map(|recorded| audit_record(state.quota(), recorded));
        state.history().audit.iter().cloned().chain(adjustments.map(Arc::new)).collect()
    });
    all.sort_by_key(|item| item.at);

    let limit = filter(&mut all, uri.query()).map_err(ApiError::bad_request)?;
    let records = all.iter().rev().take(limit).map(|item| {
        let AuditEntry { at, by, action, resource, detail } = AuditEntry::clone(item);
        AuditRecord { at_ms: at.0, by, action, resource, detail }
    });
    Ok(Json(AuditLog { changes: records.collect(), more: all.len() > limit }))
}

/// Retains the records that match the query, and returns the query's limit.
fn filter(all: &mut Vec<Arc<AuditEntry>>, query: Option<&str>) -> Result<usize, ParamError> {
    let pairs = pairs(query);
    let now = params::now(&pairs)?;
    let mut limit = DEFAULT_LIMIT;
    for (name, value) in &pairs {
        // For `resource` and `by`, the words must occur in this order: `Budget search` becomes `*budget*search*`.
        let pattern = format!("*{}*", params::pattern(name, value)?.to_lowercase().replace([' ', '/'], "*"));
        match name.as_str() {
            "resource" => all.retain(|item| matches(&pattern, &item.resource.to_lowercase())),
            "by" => all.retain(|item| matches(&pattern, &item.by.to_lowercase())),
            "since" => {
                let at = parse_time_ms(name, value, &now)?;
                all.retain(|item| item.at.0 >= at);
            }
            "until" => {
                let at = parse_time_ms(name, value, &now)?;
                all.retain(|item| item.at.0 < at);
            }
            "limit" => limit = params::count(name, value)?,
            "time_zone" => {}
            _ => {
                return Err(ParamError::unknown_name(name, "resource, by, since, until, time_zone or limit"));
            }
        }
    }
    Ok(limit)
}

/// Describes a budget adjustment as an audit entry. Returns `None` if it has no bucket or its budget is gone.
fn audit_record(
    quota_state: &QuotaState,
    AppliedAdjustment { at, entry }: &AppliedAdjustment,
) -> Option<AuditEntry> {
    let first = entry.buckets.first()?;
    let budget = quota_state.budget_by_id(first.bucket.budget)?;
    let sum = entry.buckets.iter().map(|item| item.amount).fold(0, i64::saturating_add);
    let amount = sum.unsigned_abs();
    let amount = if budget.unit == Unit::Cost { format_usd(amount) } else { amount.to_string() };
    let target = if entry.buckets.len() == 1 {
        first.bucket.key.describe(&budget.per)
    } else {
        format!("{} buckets", entry.buckets.len())
    };

    Some(AuditEntry {
        at: *at,
        by: entry.by.clone(),
        action: if sum < 0 { "took" } else { "gave" }.to_owned(),
        resource: format!("Budget {}", budget.name),
        detail: format!("{amount} for {target}: {}", entry.reason),
    })
}
