//! Keeps the deadline that a revocation prints: after it, no node admits the key under a strict budget.
//!
//! That takes two checks. The node's configuration must be recent, and it must still accept the caller, who may have
//! been authenticated with an earlier one before the request had to wait.

use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::wallet::{ConfigAge, NodeWallet};
use tollgate_config::ActiveConfig;
use tollgate_config::people::Inactive;
use tollgate_ratelimit::budget::Enforcement;

use crate::call::plan::{Plan, Routed};
use crate::quota::RequestBucket;
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};

/// The time between two looks at a configuration that is catching up.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Call this once `wallet` has its leases, because their grant names the revision that the node must serve.
pub(super) async fn check(
    routed: Routed<'_>,
    buckets: &[RequestBucket],
    wallet: &NodeWallet,
) -> Result<(), Refusal> {
    let Routed { gateway, plan, .. } = routed;
    let is_strict = |bucket: &&RequestBucket| bucket.budget.budget.enforcement == Enforcement::Strict;
    let Some(strict) = buckets.iter().find(is_strict) else { return Ok(()) };

    // An operator's order to serve without a quorum also means serving without news of the configuration.
    while !gateway.member.wallet.is_failing_open() {
        match wallet.config_age() {
            ConfigAge::Current => break,
            // The box keeps the timer out of the future of every request.
            ConfigAge::CatchingUp => Box::pin(tokio::time::sleep(POLL_INTERVAL)).await,
            ConfigAge::Outdated => {
                let budget = Some(strict.budget.resource.clone());
                return Err(BudgetRefusal::Unavailable { budget, cause: Unavailable::OutdatedConfig }.into());
            }
        }
    }

    let latest = gateway.config.latest();
    if Arc::ptr_eq(&latest, &plan.config) { Ok(()) } else { check_caller(plan, &latest) }
}

/// Fails if `latest` has revoked or suspended the caller's key, or has offboarded its user.
fn check_caller(Plan { config, caller, .. }: &Plan, latest: &ActiveConfig) -> Result<(), Refusal> {
    let hash = caller.api_key.as_ref().and_then(|key| config.snapshot.consumers.hash_of(key));
    if let Some(hash) = hash {
        let consumers = &latest.snapshot.consumers;
        if !consumers.is_enabled(&hash) {
            return Err(Refusal::UnknownKey);
        }
        if consumers.by_hash(&hash).is_some_and(|record| record.is_suspended) {
            return Err(Inactive::Suspended.into());
        }
    }
    if let Some(user) = caller.consumer.authenticated().and_then(|consumer| consumer.user.as_ref()) {
        latest.people.check_user(user)?;
    }
    Ok(())
}
