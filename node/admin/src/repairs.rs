//! Two repairs that need an operator's confirmation.
//!
//! - A newly founded cluster stops serving if members of another cluster contact it, because it may have been founded
//!   by accident. [`confirm`] declares it intended.
//! - Cluster time only moves forward, so a node with a wrong clock can leave it far ahead. [`repair_time`] sets it
//!   back.

use http::StatusCode;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::nodes::{Confirmed, TimeRepair};
use tollgate_cluster::clock;
use tollgate_runtime::clock::format_time;

use super::admin_request::AdminRequest;
use super::audit;
use super::params::{ParamError, Parameter, Values, pairs};
use super::reply::{Json, JsonResult};

pub(super) const REPAIR_TIME_PARAMETERS: [Parameter; 1] =
    [Parameter::new("confirm", Values::Boolean, "Set the time back. Without this, nothing changes.")];

/// Lets a newly founded cluster serve, although members of another cluster call it.
pub(super) async fn confirm(AdminRequest { admin, .. }: AdminRequest) -> JsonResult<Confirmed> {
    let node = &admin.gateway.member.node;
    let failed = |error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot store the confirmation: {error}"))
    };
    node.probation().confirm().map_err(failed)?;
    Ok(Json(Confirmed { confirmed: node.name().cluster.to_string() }))
}

/// Compares cluster time with the clock. With `?confirm=true`, sets it back if it is far ahead.
pub(super) async fn repair_time(
    AdminRequest { admin, uri, operator, .. }: AdminRequest,
) -> JsonResult<TimeRepair> {
    let is_confirmed = is_confirmed(uri.query()).map_err(ApiError::bad_request)?;
    let member = &admin.gateway.member;
    let report = TimeRepair {
        cluster_time_ms: member.node.replica().with_state(|state| state.quota().now().0),
        clock_ms: clock::stamp().0,
        needed: member.node.needs_time_repair(),
        repaired: false,
    };
    if !report.needed || !is_confirmed {
        return Ok(Json(report));
    }

    let repaired = member.runtime().spawn(member.node.repair_time()).await;
    repaired.map_err(ApiError::unavailable)?.map_err(ApiError::conflict)?;
    let detail = format!("from {} to {}", format_time(report.cluster_time_ms), format_time(report.clock_ms));
    audit::record(
        &admin,
        audit::Operation { by: operator, action: "repair-time", resource: "cluster", detail },
    );
    Ok(Json(TimeRepair { repaired: true, ..report }))
}

fn is_confirmed(query: Option<&str>) -> Result<bool, ParamError> {
    let mut is_confirmed = false;
    for (name, value) in pairs(query) {
        if name != "confirm" {
            return Err(ParamError::unknown_name(&name, "confirm"));
        }
        is_confirmed =
            value.parse().map_err(|_| ParamError::invalid_value(&name, &value, "true or false"))?;
    }
    Ok(is_confirmed)
}
