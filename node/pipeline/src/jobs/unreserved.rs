//! Charges usage that a provider began by itself and that no reservation covers. For example, a Realtime provider
//! starts a response when speech ends, even if the budgets have just refused it.
//!
//! The usage is charged through a job that reserves nothing and is settled at once. Whatever its budgets cannot pay
//! becomes a debt. A [`Payer`] remembers those budgets from an earlier, admitted request.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ResponseStats;
use tollgate_crds::Rule;
use tollgate_telemetry::context::RequestContext;

use super::{Job, JobKind, ReserveError, are_supported};
use crate::billing::Admission;
use crate::billing::bill::RuleCandidate;
use crate::billing::job::{JobCost, JobMeter};
use crate::detach::detach;
use crate::jobs::JobSpec;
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

    /// Charges one response in the background. A draining node waits for it.
    pub fn charge(self, stats: ResponseStats) {
        let Self { mut job, mut cost, rule, candidate, key } = self;
        // A payer is cloned for each response, and each charge needs a job of its own.
        job.id = super::JobId(rand::random());
        // Holding a request slot makes a drain wait for this task.
        let slot = job.gateway.slots.take(None);
        detach(async move {
            // Reserving the empty cost opens the job. This is repeated until the cluster's decision is known.
            while matches!(job.reserve(&mut cost, Duration::ZERO).await, Err(ReserveError::Unknown)) {
                tokio::time::sleep(super::RETRY_INTERVAL).await;
            }

            let gateway = &job.gateway;
            let charges = &job.task.charges;
            let config = gateway.config.latest();
            // Start from zero usage for each of the job's budgets, and add this response.
            let mut usage = charges.nothing();
            let meter = JobMeter {
                usage_stats: &gateway.usage_stats,
                config: &config,
                served_by: RuleCandidate { rule: &rule, candidate },
                charges,
                is_batch: false,
                key,
            };
            meter.add(&stats, &mut usage);
            let settlement = job.settlement(&usage);
            job.commit(settlement).await;
            drop(slot);
        });
    }
}
