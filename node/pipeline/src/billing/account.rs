//! Finds the account that a request is charged to: the budgets that cover it, its price and its ledger row.

use std::sync::Arc;

use tollgate_runtime::clock::{unix_hour, unix_ms};
use tollgate_upstream::credentials;

use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::quota::{self, Account, LocalBucketError};
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};

/// Looks up the budgets and the price that currently apply to the request at `candidate`, and the budgets of the
/// `other_models` that it names.
pub(crate) fn account(
    routed: Routed<'_>,
    candidate: usize,
    other_models: &[String],
) -> Result<Arc<Account>, Refusal> {
    let Routed { gateway, plan, call } = routed;
    let facts = routed.budget_request(candidate);
    let hour = unix_hour(unix_ms());
    // Without a region, the ledger row gets only the basic columns.
    let region = gateway.history.is_detailed().then_some(&*gateway.member.node.member().region);
    let is_cache_hit = call.kind == Kind::CacheHit;
    let row =
        quota::RowContext { hour, region, is_model_call: is_cache_hit || call.kind.endpoint().is_some() };
    let source = quota::AccountSource {
        member: &gateway.member,
        config: &plan.config,
        usage_stats: &gateway.usage_stats,
    };
    let request = quota::AccountRequest { request: &facts, other_models };
    let account = quota::account(source, request, row).map_err(refusal_for)?;
    if is_cache_hit {
        return Ok(Arc::new(account.for_cache_hit()));
    }

    let backend = &facts.candidate.backend;
    // If the client brings its own provider credential, the ledger attributes the usage to that credential.
    let is_client_paid = credentials::client_key(backend, &call.headers).is_some()
        || credentials::client_aws_keys(backend, &call.headers).is_ok_and(|keys| keys.is_some());
    Ok(if is_client_paid { Arc::new(account.for_client(backend)) } else { account })
}

fn refusal_for(error: LocalBucketError) -> Refusal {
    Refusal::Budget(match error {
        LocalBucketError::KeyTooLong { budget } => BudgetRefusal::KeyTooLong { budget },
        LocalBucketError::NoSession { budget } => BudgetRefusal::NoSession { budget },
        LocalBucketError::NotRegistered { budget } => {
            BudgetRefusal::Unavailable { budget: Some(budget), cause: Unavailable::NotRegistered }
        }
        LocalBucketError::InvalidBudget { budget } => BudgetRefusal::InvalidBudget { budget },
        LocalBucketError::TooManyBuckets { .. } => {
            BudgetRefusal::Unavailable { budget: None, cause: Unavailable::BucketLimit }
        }
    })
}
