//! Returns forfeits to their budgets, at an operator's request.
//!
//! The leases of a lost node count as spent, because the node may have spent them. This endpoint makes those amounts
//! available again, for one budget or for all, and reports how much each budget got back.

use tollgate_admin_types::budgets::{ReturnForfeitsRequest, ReturnedForfeit, ReturnedForfeits};
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::clock;
use tollgate_cluster::formats;
use tollgate_cluster::state::Proposal;
use tollgate_ledger::survey::forfeited;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::unit::Unit;

use super::adjustments::Operator;
use super::admin_request::AdminRequest;
use super::consensus::{catch_up, write_idempotent};
use super::reply::{Json, JsonResult};
use super::selection::Selection;
use super::{adjustments, audit, budgets};

/// Handles `/v1/budgets/return-forfeits`.
pub(super) async fn give_back(
    AdminRequest { admin, principal, operator, body, .. }: AdminRequest,
) -> JsonResult<ReturnedForfeits> {
    let request: ReturnForfeitsRequest = body.json().await?;
    let member = &admin.gateway.member;
    let replica = member.node.replica();
    catch_up(member).await.map_err(ApiError::unavailable)?;
    if !replica.with_state(|state| state.has_format(formats::UNDO_FORFEITS)) {
        let reason =
            format!("this needs data format {}: finish upgrading all nodes first", formats::UNDO_FORFEITS);
        return Err(ApiError::conflict(reason));
    }
    let selected = match &request.budget {
        Some(name) => {
            let selection = Selection::new(&admin, &principal, Vec::new());
            let config = admin.gateway.config.latest();
            let caller =
                Operator { principal: &principal, selection: &selection, snapshot: &config.snapshot };
            let id = replica
                .with_state(|state| adjustments::find(state.quota(), caller, name).map(|(id, _)| id))?;
            Some(id)
        }
        None => None,
    };

    // The amounts are read first, for the response and the audit record.
    let now = replica.with_state(|state| clock::stamp().max(state.quota().now()));
    let mut returned = Vec::new();
    let mut details = Vec::new();
    for (id, buckets) in budgets::current_buckets(member, now) {
        let Some(budget) = replica.with_state(|state| state.quota().active_budget(id).cloned()) else {
            continue;
        };
        let amount = buckets.iter().map(|bucket| forfeited(&budget, bucket)).fold(0, u64::saturating_add);
        if amount > 0 && selected.is_none_or(|selected| selected == id) {
            let text = if budget.unit == Unit::Cost { format_usd(amount) } else { amount.to_string() };
            details.push(format!("{text} to {}", budget.name));
            returned.push(ReturnedForfeit {
                counts: budget.unit.name().to_owned(),
                name: budget.name,
                amount,
            });
        }
    }
    if returned.is_empty() {
        return Ok(Json(ReturnedForfeits::default()));
    }

    let proposal =
        Proposal::Quota { at: clock::stamp(), commands: vec![Command::ReturnForfeits { budget: selected }] };
    adjustments::check_applied(&write_idempotent(member, proposal).await.map_err(ApiError::unavailable)?)?;
    let detail = details.join(", ");
    audit::record(
        &admin,
        audit::Operation { by: operator, action: "return-forfeits", resource: "budgets", detail },
    );
    // The next `budget list` on this node should show the result.
    let _already_done = catch_up(member).await;
    Ok(Json(ReturnedForfeits { budgets: returned }))
}
