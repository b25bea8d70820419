//! Admits a batch: the cost of its lines is reserved together, as a job.
//!
//! Each *line* of a batch's input is one model request, and is authorized as a call of its own. `add_to_batch` adds its
//! max cost to a [`BatchCost`]. If the input is a file, [`BatchFile`] uploads a copy that has the checked lines.
//! `submit_batch` then reserves the total cost and creates the batch at the provider.

use bytes::Bytes;
use http::HeaderValue;
use tokio::sync::mpsc;
use tollgate_api::error::Malformed;
use tollgate_api::exchange::carried_state::Unusable;
use tollgate_api::objects::upload::FILE_TYPE_HEADER;
use tollgate_telemetry::context::RequestContext;

use super::{Admitted, Authorized};
use crate::billing::job::JobCost;
use crate::call::checked::Checked;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::call::upstream_request::RequestOptions;
use crate::jobs::JobSpec;
use crate::jobs::submission::Submission;
use crate::jobs::{self, Job, JobKind};
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;
use crate::steps::admit::{self, AddedLine};
use crate::steps::route;
use crate::steps::send::account::{AccountClient, Form, Payload};
use crate::steps::translate::{self, ClientRequest};

/// The max number of lines between the download of a file and the upload of its copy.
const QUEUED_LINES: usize = 2;

/// The max cost of the lines that have passed the driver.
#[derive(Default)]
pub struct BatchCost(JobCost);

/// Writes checked lines into the upload of a batch's input file.
pub struct BatchFile {
    sender: mpsc::Sender<Option<Bytes>>,
    /// The end of the multipart form.
    tail: Bytes,
}

impl BatchFile {
    /// Starts the form for a file of `length` bytes, with these further `fields`. Also returns the body to send.
    pub fn start(name_prefix: &str, fields: &[(&'static str, &'static str)], length: u64) -> (Self, Payload) {
        let boundary = format!("{:032x}", rand::random::<u128>());
        let part_start = format!("--{boundary}\r\nContent-Disposition: form-data; name=");
        let fields = [("purpose", "batch")].iter().chain(fields);
        let mut head: Vec<_> =
            fields.map(|(name, value)| format!("{part_start}\"{name}\"\r\n\r\n{value}\r\n")).collect();
        let name = format!("{name_prefix}batch_input.jsonl");
        head.push(format!("{part_start}\"file\"; filename=\"{name}\"\r\n{FILE_TYPE_HEADER}\r\n\r\n"));
        let head = head.concat();
        let tail = format!("\r\n--{boundary}--\r\n");
        let content_type = HeaderValue::try_from(format!("multipart/form-data; boundary={boundary}"));

        let (sender, chunks) = mpsc::channel(QUEUED_LINES);
        let form = Form {
            chunks: Checked::new(chunks),
            length: Some(length + (head.len() + tail.len()) as u64),
            content_type: Some(content_type.expect("the boundary is hexadecimal")),
        };
        sender.try_send(Some(head.into())).expect("a new channel has room");
        (Self { sender, tail: tail.into() }, Payload::Form(form))
    }

    /// Appends a line. Returns `false` if the provider has stopped reading.
    pub async fn push(&self, line: Checked<Bytes>) -> bool {
        self.sender.send(Some(line.into_inner())).await.is_ok()
    }

    /// Ends the form. Returns `false` if the provider has stopped reading.
    pub async fn finish(self) -> bool {
        let is_complete = self.sender.send(Some(self.tail)).await.is_ok();
        // `None` marks the end of the form.
        let _stopped_reading = self.sender.send(None).await;
        is_complete
    }
}

impl Authorized {
    /// Adds this line's max cost to `cost`, and returns the line as it must be sent to the candidate backend.
    pub async fn add_to_batch(
        &self,
        candidate: usize,
        cost: &mut BatchCost,
    ) -> Result<Checked<Bytes>, Refusal> {
        let routed @ Routed { plan, call, .. } = self.0.routed();
        let Kind::BatchLine(endpoint) = call.kind else { return Err(route::not_found(call)) };
        let AddedLine { output_cap, rules } = admit::add_to_job(&mut cost.0, routed, candidate).await?;
        let options = RequestOptions { output_cap, ..RequestOptions::default() };
        let source = ClientRequest { call, endpoint, body: &call.body, unusable: &Unusable::default() };
        let prepared =
            translate::prepare(source, &plan.rule, &plan.rule.candidates[candidate], &rules, options).await?;
        if prepared.is_translated {
            let message = "the backend needs this request translated, and batches are not translated";
            return Err(Refusal::Malformed(Malformed::new(message)));
        }
        Ok(Checked::new(prepared.body.concat()))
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
