//! Serves `/key/requests`: the requests of the caller's own key, without what only operators should see.

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::requests::NodeRequest;
use tollgate_crds::KeyRecord;
use tollgate_logs::requests::Tokens;
use tollgate_ratelimit::money::format_dollars;

use super::keys::short_name;
use super::params::{ParamError, pairs};
use super::reply::{Json, JsonResult};
use super::{Admin, requests};

const PARAMETERS: [&str; 9] =
    ["id", "status", "model", "end_user", "since", "until", "time_zone", "limit", "before"];

/// One page of a key's requests, newest first.
#[derive(Serialize, JsonSchema)]
pub(super) struct OwnRequests {
    requests: Vec<OwnRequest>,
    next: Option<String>,
    /// False if a node has not answered.
    is_complete: bool,
}

#[derive(Serialize, JsonSchema)]
struct OwnRequest {
    request_id: String,
    time_ms: u64,
    model: String,
    end_user: String,
    status: u16,
    reason: String,
    duration_ms: u64,
    usage: Option<Tokens>,
    cost_usd: Option<String>,
}

/// Blocks.
pub(super) fn list(admin: &Admin, key: &KeyRecord, query: &str) -> JsonResult<OwnRequests> {
    if let Some((name, _)) = pairs(Some(query)).iter().find(|(name, _)| !PARAMETERS.contains(&name.as_str()))
    {
        return Err(ApiError::bad_request(ParamError::unknown_name(name, PARAMETERS.join(", "))));
    }
    let mut search = requests::parse_query(Some(query)).map_err(ApiError::bad_request)?;
    search.filters.push(("consumer".to_owned(), key.consumer.full_name.clone()));
    search.filters.push(("key".to_owned(), short_name(key).to_owned()));
    // A deleted key may have had the same name.
    search.since_ms = search.since_ms.max(key.created_s().unwrap_or(0) * 1_000);

    let found = requests::search(&admin.gateway.history, search)?;
    let requests = found.requests.into_iter().map(|NodeRequest { request, .. }| OwnRequest {
        request_id: request.request_id.into_owned(),
        time_ms: request.time_ms,
        model: request.model.into_owned(),
        end_user: request.end_user.into_owned(),
        status: request.status,
        reason: request.reason.into_owned(),
        duration_ms: request.duration_us / 1_000,
        usage: request.usage,
        cost_usd: request.cost_nano_usd.map(format_dollars),
    });
    Ok(Json(OwnRequests {
        requests: requests.collect(),
        next: found.next,
        is_complete: found.unanswered.is_empty(),
    }))
}
