//! Tells the reachable nodes to serve strict budgets without a quorum. This operation needs no quorum itself.

use std::time::Duration;

use http::StatusCode;
use tollgate_admin_types::budgets::{FailOpenRequest, FailOpenResult};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::run::{FailOpenOrder, FailOpenReceipt, MAX_FAIL_OPEN};

use super::admin_request::AdminRequest;
use super::reply::{Json, JsonResult};

/// Handles `/v1/budgets/fail-open`. Each node that gets the order writes its own audit record.
pub(super) async fn order(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
) -> JsonResult<FailOpenResult> {
    let FailOpenRequest { seconds } = body.json().await?;
    let duration = Duration::from_secs(seconds);
    if duration > MAX_FAIL_OPEN {
        let max = MAX_FAIL_OPEN.as_secs();
        return Err(ApiError::bad_request(format!("seconds: expected at most {max}, got {seconds}")));
    }

    let member = &admin.gateway.member;
    let ordered =
        member.runtime().spawn(member.node.order_fail_open(FailOpenOrder { duration, by: operator })).await;
    let failed =
        |error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot store the order: {error}"));
    let FailOpenReceipt { reached, unreached } = ordered.map_err(ApiError::unavailable)?.map_err(failed)?;
    Ok(Json(FailOpenResult { seconds, reached, unreached }))
}
