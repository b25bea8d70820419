//! Decides whether a node that accepts connections can admit requests. Both ports report this.

use tollgate_cluster::run::Refusing;
use tollgate_ratelimit::budget::Enforcement;
use tollgate_runtime::workers::WorkerStatus;

use crate::state::gateway::Gateway;

/// Whether a load balancer should send requests to this node.
pub enum Readiness {
    Ready,
    /// It serves, although it is partitioned for this reason.
    Partitioned(String),
    NotReady(String),
}

impl Gateway {
    /// Why only a restart can make this node serve again, if that is so.
    pub fn restart_reason(&self) -> Option<String> {
        self.member.restart_reason().or_else(|| self.worker_failure(WorkerStatus::is_dead))
    }

    /// Describes the first worker for which `has_failed` is true.
    fn worker_failure(&self, has_failed: fn(WorkerStatus) -> bool) -> Option<String> {
        let (index, status) = self.workers.statuses().enumerate().find(|(_, status)| has_failed(*status))?;
        Some(format!("worker {index} has been stuck for {} s", status.silent_for.as_secs()))
    }

    pub fn readiness(&self) -> Readiness {
        let config = self.config.latest();
        let wallet = &self.member.wallet;
        let has_strict_budgets = || {
            let mut budgets = config.snapshot.quota.budgets.all();
            budgets.any(|compiled| {
                compiled.budget.enforcement == Enforcement::Strict && compiled.budget.is_listed()
            })
        };
        if config.revision == 0 {
            return Readiness::NotReady("no configuration yet".to_owned());
        }
        if self.config.is_awaiting_kubernetes.load(std::sync::atomic::Ordering::Relaxed) {
            return Readiness::NotReady(
                "starting: the keys are not yet synchronized with Kubernetes".to_owned(),
            );
        }
        if let Some(failure) = self.worker_failure(WorkerStatus::is_stuck) {
            return Readiness::NotReady(failure);
        }
        if self.slots.used() >= self.slots.limit() {
            return Readiness::NotReady("at the limit of concurrent requests".to_owned());
        }
        if let Some(failure) = self.member.failure().or_else(|| self.member.stuck_replica()) {
            return Readiness::NotReady(failure);
        }
        if wallet.has_outdated_config() && !wallet.is_failing_open() && has_strict_budgets() {
            let cause = self.member.node.unreachable_reason().or_else(|| self.member.partition_reason());
            let cause = cause
                .unwrap_or_else(|| "the latest one has not arrived, or is still being compiled".to_owned());
            return Readiness::NotReady(format!("the configuration is too old for strict budgets: {cause}"));
        }
        // `partition_reason` is set if this node is cut off from the leader. `refusing` tells whether many requests
        // have failed for lack of leases.
        match (self.member.partition_reason(), wallet.refusing()) {
            (Some(cause), _) if wallet.is_failing_open() => Readiness::Partitioned(format!(
                "serving strict budgets without leases, as an operator has ordered: {cause}"
            )),
            // Without a leader, strict budgets have only this node's remaining leases.
            (Some(cause), _) if has_strict_budgets() && !wallet.is_regional() => {
                Readiness::NotReady(format!("cannot renew leases for strict budgets: {cause}"))
            }
            (Some(cause), Refusing::Recently | Refusing::Now) => {
                Readiness::NotReady(format!("this region has run out of quota for many requests: {cause}"))
            }
            (Some(cause), Refusing::No) => Readiness::Partitioned(cause),
            (None, Refusing::Now) => {
                Readiness::NotReady("many requests timed out waiting for the leader".to_owned())
            }
            (None, Refusing::Recently | Refusing::No) => Readiness::Ready,
        }
    }
}
