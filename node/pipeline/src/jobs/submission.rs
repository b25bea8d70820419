//! Submits a batch whose lines have been checked: reserves its cost as a job, creates the batch at the provider, and
//! records the batch's ID in the job. If the batch was certainly not created, the reservation is released.

use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::objects::batches;

use super::{Job, ReserveError};
use crate::billing::job::JobCost;
use crate::call::checked::Checked;
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;
use crate::state::objects::ids::Origin;
use crate::steps::send::account::{AccountClient, AccountRequest, Payload};
use crate::steps::send::transport;

/// A batch whose lines have passed the driver.
pub struct Submission {
    pub account: AccountClient,
    /// The batch's owner and provider account, which are encrypted into the ID that the client gets.
    pub origin: Origin,
    pub path: Vec<String>,
    pub body: Checked<Bytes>,
    /// The provider's ID of the gateway's copy of the input file. A copy is made if any line had to be rewritten.
    pub copy: Option<String>,
    /// The API that the lines call.
    pub endpoint: Endpoint,
}

impl Submission {
    /// Reserves `cost` for `job`, creates the batch, and returns the provider's response.
    pub(crate) async fn run(self, mut job: Job, mut cost: JobCost) -> Result<Bytes, Refusal> {
        let gateway = Arc::clone(&self.account.gateway);
        // The time for the cluster to respond, plus the time for other requests to release quota.
        let max_wait = gateway.admission_wait() + gateway.limits.contention_wait;
        match job.reserve(&mut cost, max_wait).await {
            Ok(()) => {}
            Err(ReserveError::Refused(refusal)) => {
                self.delete_copy().await;
                return Err(refusal);
            }
            Err(ReserveError::Unknown) => {
                // The cluster may still apply the reservation, so it is released in any case.
                tokio::spawn(job.release());
                self.delete_copy().await;
                return Err(Unavailable::NoResponse.into());
            }
        }

        match self.send().await {
            Ok((batch, id)) => {
                job.start(gateway.cipher().encrypt(self.origin, &id)).await;
                Ok(batch)
            }
            // The batch may exist, so its reservation and its input file stay.
            Err(refusal) if transport::may_be_processed(&refusal) => Err(refusal),
            Err(refusal) => {
                job.release().await;
                self.delete_copy().await;
                Err(refusal)
            }
        }
    }

    async fn delete_copy(&self) {
        if let Some(copy) = &self.copy {
            self.account.delete_file(copy).await;
        }
    }

    /// Returns the new batch and the provider's ID of it.
    async fn send(&self) -> Result<(Bytes, String), Refusal> {
        let segments: Vec<&str> = self.path.iter().map(String::as_str).collect();
        let payload = Payload::Json(self.body.clone());
        let response = self
            .account
            .send(AccountRequest { method: Method::POST, segments: &segments, query: &[], payload })
            .await?;
        let batch = self.account.collect(response.into_body()).await?;
        let id = batches::id(&serde_json::from_slice(&batch).unwrap_or_default()).map(str::to_owned);
        Ok((batch, id.ok_or_else(|| self.account.invalid("it is not a batch"))?))
    }
}
