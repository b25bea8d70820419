//! Admits a batch: the cost of its lines is reserved together, as a job.

use bytes::Bytes;
use tollgate_api::error::Malformed;
use tollgate_telemetry::context::RequestContext;

use super::{Admitted, Authorized};
use crate::billing::job::JobCost;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::upstream_request::RequestOptions;
use crate::jobs::JobSpec;
use crate::jobs::submission::Submission;
use crate::jobs::{self, Job, JobKind};
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;
use crate::steps::send::account::AccountClient;
use crate::steps::translate::{self, ClientRequest};
use crate::steps::{admit, route};

/// The max cost of the lines that have passed the driver.
#[derive(Default)]
pub struct BatchCost(JobCost);

impl Authorized {
    /// Adds a line to `cost`, and returns it as the candidate must get it.
    pub async fn add_to_batch(&self, candidate: usize, cost: &mut BatchCost) -> Result<Bytes, Refusal> {
        let routed @ Routed { plan, call, .. } = self.0.routed();
        let Kind::BatchLine(endpoint) = call.kind else { return Err(route::not_found(call)) };
        // The line gets the output cap that its cost was computed with, if it needs one.
        let output_cap = admit::add_to_job(&mut cost.0, routed, candidate).await?;
        let options = RequestOptions { output_cap, ..RequestOptions::default() };
        let source = ClientRequest { call, endpoint, body: &call.body };
        let prepared = translate::prepare(source, &plan.rule, &plan.rule.candidates[candidate], options)?;
        if prepared.is_translated {
            let message = "the backend needs this request translated, and batches are not translated";
            return Err(Refusal::Malformed(Malformed::new(message)));
        }
        Ok(prepared.body.concat())
    }
}

impl AccountClient {
    /// Fails if the cluster could not settle a batch in this account.
    pub fn check_batches(&self) -> Result<(), Refusal> {
        // During a rolling upgrade, the cluster may not support jobs yet.
        if !jobs::are_supported(&self.gateway) {
            Err(Unavailable::UpgradePending.into())
        } else if self.has_client_credentials() {
            let message = "a batch cannot use your own provider key, \
                           because the gateway could not read its usage later";
            Err(Refusal::Malformed(Malformed::new(message)))
        } else {
            Ok(())
        }
    }
}

impl Admitted {
    /// Reserves the batch's cost and creates it. Returns the provider's response.
    pub async fn submit_batch(
        self,
        submission: Submission,
        BatchCost(cost): BatchCost,
        context: &RequestContext,
    ) -> Result<Bytes, Refusal> {
        let spec = JobSpec {
            kind: JobKind::Batch,
            endpoint: submission.endpoint,
            owner: Some(submission.origin.owner),
        };
        let job = Job::new(&self.state.gateway, spec, &cost, context);
        // The submission must end even if the client disconnects. It keeps the slot, so a draining node waits for it.
        let submitted = tokio::spawn(async move {
            let result = submission.run(job, cost).await;
            drop(self);
            result
        });
        submitted.await.unwrap_or_else(|_| Err(Refusal::Draining))
    }
}
