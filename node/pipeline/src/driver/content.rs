//! Selects the ContentLogs of a call, and records its prompt once that has passed the Guardrails.
//!
//! A *ContentLog* is a policy that stores prompts and responses. A `Recorder` writes those of one call.

use std::sync::Arc;

use tollgate_api::endpoint::Endpoint;
use tollgate_crds::ContentLog;
use tollgate_logs::content::Header;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::State;
use crate::call::kind::{Kind, Step};
use crate::refusal::Refusal;
use crate::steps::content::{self, Recorder};

impl State {
    pub(super) fn has_content_logs(&self) -> bool {
        !self.plan.config.snapshot.content_logs.is_empty() && self.call.kind.passes(Step::ContentLog)
    }

    /// The ContentLogs that cover the call and have its request in their sample.
    pub(super) fn select_recorder(&self, request_id: &str) -> Option<Recorder> {
        let Self { gateway, call, plan, .. } = self;
        if !self.has_content_logs() {
            return None;
        }

        let percentile = sample_percentile(request_id);
        let applies = |policy: &&Arc<ContentLog>| {
            percentile < policy.sample_percent.into() && self.is_within(&policy.coverage)
        };
        let policies: Vec<_> = plan.config.snapshot.content_logs.iter().filter(applies).cloned().collect();
        if policies.is_empty() {
            return None;
        }
        let [consumer, key, user, end_user] = content::author(&plan.caller).names;
        let known = plan.caller.consumer.authenticated();
        // A Realtime call is priced like the Responses API, but its events do not have that endpoint's format.
        let endpoint = if call.kind == Kind::Realtime { None } else { call.kind.endpoint() };
        let header = Header {
            request_id: request_id.to_owned(),
            consumer,
            team: known.and_then(|known| known.team.clone()).unwrap_or_default(),
            user,
            end_user,
            key,
            model: call.model.name().to_owned(),
            endpoint: endpoint.map_or_default(Endpoint::path).to_owned(),
            ..Header::default()
        };
        let residency = content::residency(gateway, &plan.config.snapshot, &plan.caller);
        Some(Recorder {
            store: Arc::clone(&gateway.history.content),
            policies,
            header,
            endpoint,
            residency,
            span: None,
        })
    }

    /// Records a prompt, and keeps the recorder for the response.
    pub(super) async fn record_request(
        &mut self,
        body: &[u8],
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        let Some(mut recorder) = self.select_recorder(context.request_id()) else { return Ok(()) };
        // If the request is traced and a ContentLog copies content to spans, the span must wait for the response. The
        // context and the recorder share a `PendingCheck`, which holds the span back and carries the content to it.
        if context.span.is_some() && recorder.policies.iter().any(|policy| !policy.spans.is_empty()) {
            let check = Arc::clone(context.pending_check.get_or_insert_default());
            recorder.span = Some((check, self.gateway.span_memory.clone()));
        }
        // `request` stores the prompt, and returns whether any ContentLog took it.
        let record = || recorder.request(body);
        context.has_content |= self.call.memory.owner().run_sized(Effort::Skim, body.len(), record).await?;
        self.recorder = Some(Arc::new(recorder));
        Ok(())
    }
}

/// A number from 0 to 99, from the last digits of a request's random ID. All parts of a request get the same number,
/// and a smaller sample lies within a larger one.
fn sample_percentile(request_id: &str) -> u32 {
    let last_digits = request_id.get(request_id.len().saturating_sub(8)..).unwrap_or_default();
    u32::from_str_radix(last_digits, 16).unwrap_or(0) % 100
}
