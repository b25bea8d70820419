//! Charges usage that a provider began by itself and that no reservation covers. For example, a Realtime provider
//! starts a response when speech ends, even if the budgets have just refused it.
//!
//! The usage is charged through a job that reserves nothing and is settled at once. Whatever its budgets cannot pay
//! becomes a debt. A [`Payer`] remembers those budgets from an earlier, admitted request.
//!
//! The quota state ignores the settlement of a job that it has refused to open, for example because one of its budgets
//! has just been deleted. The ledger and each budget then get a job of their own.

use std::sync::Arc;

use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ResponseStats;
use tollgate_crds::Rule;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};
use tollgate_ratelimit::quota_state::limits::MAX_OPEN_JOBS;
use tollgate_ratelimit::quota_state::outcome::Rejected;
use tollgate_ratelimit::unit::Amount;
use tollgate_telemetry::context::RequestContext;

use super::{Job, JobKind, RETRY_INTERVAL, are_supported, encode};
use crate::billing::Admission;
use crate::billing::bill::RuleCandidate;
use crate::billing::job::{JobCost, JobMeter, JobUsage};
use crate::detach::detach;
use crate::jobs::JobSpec;
use crate::quota::Account;
use crate::state::gateway::Gateway;

/// The budgets and the ledger row of an earlier request.
#[derive(Clone)]
pub struct Payer {
    job: Job,
    cost: JobCost,
    rule: Arc<Rule>,
    candidate: usize,
    /// The number of the API key that the request was sent with.
    key: Option<u32>,
}

impl Payer {
    /// Takes the budgets of an admitted request, with all amounts set to zero. `None` if the cluster does not support
    /// jobs yet.
    pub(crate) fn of(
        gateway: &Arc<Gateway>,
        admission: &Admission,
        request: &RequestContext,
    ) -> Option<Self> {
        if !are_supported(gateway) {
            return None;
        }
        let cost = admission.job_cost(&request.original_model)?.emptied();
        let spec = JobSpec { kind: JobKind::Response, endpoint: Endpoint::Responses, owner: None };
        let job = Job::new(gateway, spec, &cost, request);
        Some(Self {
            job,
            cost,
            rule: request.rule.clone()?,
            candidate: admission.candidate,
            key: admission.delivery.key,
        })
    }

    /// Replaces the budgets and the ledger row with those of `account`.
    pub(crate) fn update(&mut self, account: &Account) {
        self.cost.move_to(account);
    }

    /// Charges one response in the background, and logs it with `context`. A draining node waits for it.
    pub(crate) fn charge(self, stats: &ResponseStats, mut context: RequestContext) {
        let Self { mut job, cost, rule, candidate, key } = self;
        job.task.charges = cost.charges();
        let charges = &job.task.charges;
        // Start from zero usage for each of the job's budgets, and add this response.
        let mut usage = charges.nothing();
        let meter = JobMeter {
            usage_stats: &job.gateway.usage_stats,
            config: &job.gateway.config.latest(),
            served_by: RuleCandidate { rule: &rule, candidate },
            charges,
            is_batch: false,
            key,
        };
        meter.add(stats, &mut usage);
        // A payer has one model.
        if let Some(row) = usage.totals.first() {
            job.describe(&mut context, Some((&rule, candidate)), &charges.models[0].requested, row);
        }

        // Holding a request slot makes a drain wait for this task.
        let slot = job.gateway.slots.take(None);
        detach(async move {
            let portions = cost.portions();
            if job.charge(portions.clone(), &usage).await.is_err() {
                job.charge_separately(portions, usage).await;
            }
            drop((context, slot));
        });
    }
}

impl Job {
    /// Records the rows, and then charges each of `portions` that the quota state still accepts.
    async fn charge_separately(&self, portions: Vec<(BucketName, Amount)>, mut usage: JobUsage) {
        let amounts = std::mem::take(&mut usage.actual);
        if let Err(rejected) = self.charge(Vec::new(), &usage).await {
            tracing::error!(consumer = %self.task.consumer, "cannot record unreserved usage: {rejected}");
        }
        for (portion, amount) in portions.into_iter().zip(amounts) {
            let usage = JobUsage { actual: vec![amount], totals: Vec::new(), rows: Vec::new() };
            if let Err(rejected) = self.charge(vec![portion], &usage).await {
                tracing::warn!(consumer = %self.task.consumer, "cannot charge unreserved usage to a budget: {rejected}");
            }
        }
    }

    /// Opens a copy of this job with `portions`, which reserve nothing, and settles it with `usage`.
    async fn charge(&self, portions: Vec<(BucketName, Amount)>, usage: &JobUsage) -> Result<(), Rejected> {
        let job = Self { id: JobId(rand::random()), ..self.clone() };
        let has_portions = !portions.is_empty();
        let open = JobCommand::Reserve { id: job.id, portions, task: encode(&job.task) };
        loop {
            match job.write(open.clone()).await {
                Some(Ok(())) => break,
                // Wait for another job to end. With portions, it may be the table of buckets that is full.
                Some(Err(Rejected::Full { .. })) if !has_portions || job.is_table_full() => {}
                Some(Err(rejected)) => return Err(rejected),
                // The cluster's decision is unknown.
                None => {}
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let settlement = job.settlement(usage);
        job.commit(settlement).await;
        Ok(())
    }

    fn is_table_full(&self) -> bool {
        self.gateway
            .member
            .node
            .replica()
            .with_state(|state| state.quota().jobs().open.len() >= MAX_OPEN_JOBS)
    }
}
