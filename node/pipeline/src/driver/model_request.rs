//! Translates one request body for one backend, and sends it. After a failure, `attempts::run` may have it amended and
//! sent again.
//!
//! Some OpenAI-compatible servers have only Chat Completions. If the path of the requested API is unknown to a server,
//! the request is translated to that API instead.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tollgate_api::exchange::ApiSupport;
use tollgate_upstream::Upstream;

use super::attempts::{self, Exchange};
use crate::call::plan::Routed;
use crate::call::response::ModelResponse;
use crate::call::upstream_request::{PreparedRequest, RequestOptions};
use crate::refusal::Refusal;
use crate::steps::retry::{Cause, Next};
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::{Addressed, Attempt, Tracking};
use crate::steps::translate::{self, ClientRequest};

/// A request body, and the changes that its backend has needed so far.
pub(super) struct ModelRequest<'a> {
    routed: Routed<'a>,
    candidate: usize,
    body: &'a Bytes,
    options: RequestOptions,
    /// The translated request, kept for the backend's next address after one has failed.
    unsent: Option<Box<Addressed<'a>>>,
    /// The backend's "unknown path" error for the requested API. It is set while Chat Completions is tried instead.
    unknown_path: Option<Box<AttemptError>>,
}

/// One of several requests within an attempt.
struct Part<'a> {
    attempt: &'a Attempt<'a>,
    request: ModelRequest<'a>,
}

impl<'a> ModelRequest<'a> {
    pub(super) const fn new(
        routed: Routed<'a>,
        candidate: usize,
        body: &'a Bytes,
        options: RequestOptions,
    ) -> Self {
        Self { routed, candidate, body, options, unsent: None, unknown_path: None }
    }

    pub(super) const fn options(&self) -> RequestOptions {
        self.options
    }

    /// Translates the request, unless it is kept in `unsent`, and sends it. Returns when the response has started.
    pub(super) async fn send(&mut self, attempt: &Attempt<'_>) -> Result<ModelResponse, AttemptError> {
        let upstream = self.upstream().ok_or_else(|| attempt.unreachable("its configuration is invalid"))?;
        let addressed = match self.unsent.take() {
            Some(unsent) => *unsent,
            None => attempt.address(upstream, self.translate(attempt, upstream).await?).await?,
        };
        // If the address fails and the backend has another, this leaves the request in `self.unsent`.
        match attempt.request(addressed, &mut self.unsent).await {
            Ok(response) => {
                // Chat Completions worked where the requested API did not, so later calls go there directly.
                if self.unknown_path.is_some() {
                    upstream.mark_chat_only(attempt.gateway.elapsed_ms());
                }
                Ok(response)
            }
            // If Chat Completions is unknown too, the client gets the error for the API that it requested.
            Err(error) if error.is_unknown_path() => Err(self.first_error_or(error)),
            Err(error) => Err(error),
        }
    }

    /// Prepares the next request after `error`. `next` is the change that the attempt loop has chosen: a smaller output
    /// cap, omitting the fields that the gateway added, translating to Chat Completions, or another API key.
    pub(super) fn amend(&mut self, next: Next, error: AttemptError, tracking: &Tracking) {
        if let Next::Cap(cap) = next {
            self.options.output_cap = Some(cap);
        } else if next == Next::FewerFields {
            // Only a request reveals which fields a server rejects, so remember them for later calls too.
            if let Some(upstream) = self.upstream() {
                upstream.capabilities.record_rejected(error.rejected_fields);
            }
            self.options.rejected_fields = self.options.rejected_fields.union(error.rejected_fields);
        } else if next == Next::ChatApi {
            // `remedy` is the change that an error suggests. It is cleared, so that Chat Completions is not tried again
            // if this error is returned later.
            self.unknown_path = Some(Box::new(AttemptError { remedy: None, ..error }));
        } else if next == Next::Key {
            tracking.key_retries.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn translate(
        &mut self,
        attempt: &Attempt<'_>,
        upstream: &Upstream,
    ) -> Result<PreparedRequest, AttemptError> {
        let api_support = match self.unknown_path {
            Some(_) => ApiSupport::ChatOnly,
            None => upstream.api_support(attempt.gateway.elapsed_ms()),
        };
        let rejected_fields = self.options.rejected_fields.union(upstream.capabilities.rejected_additions());
        let options = RequestOptions { api_support, rejected_fields, ..self.options };
        let source = ClientRequest { call: attempt.call, endpoint: attempt.endpoint, body: self.body };
        translate::prepare(source, &attempt.plan.rule, attempt.candidate(), options).await.map_err(
            |refusal| {
                // Another backend may support the feature that this one lacks.
                let cause = if matches!(refusal, Refusal::Untranslatable(_)) {
                    Cause::Backend
                } else {
                    Cause::Request
                };
                self.first_error_or(AttemptError::new(refusal, cause))
            },
        )
    }

    /// The error for the requested API if Chat Completions was tried in its place, and otherwise `error`.
    fn first_error_or(&mut self, error: AttemptError) -> AttemptError {
        match self.unknown_path.take() {
            Some(first) => *first,
            None => error,
        }
    }

    fn upstream(&self) -> Option<&'a Upstream> {
        let plan = self.routed.plan;
        plan.config.upstream(&plan.rule.candidates[self.candidate])
    }
}

impl Attempt<'_> {
    /// Sends `body` to this attempt's backend, with its other keys and addresses if needed.
    pub(super) async fn send_part(&self, body: &Bytes) -> Result<ModelResponse, AttemptError> {
        let Failover { routed, index, .. } = *self.failover;
        let mut part = Part {
            attempt: self,
            request: ModelRequest::new(routed, index, body, RequestOptions::default()),
        };
        attempts::run(&mut part, self.failover.for_part()).await.map_err(AttemptError::of_part)
    }
}

impl Exchange for Part<'_> {
    type Output = ModelResponse;

    async fn send(&mut self, _: &Failover<'_>) -> Result<ModelResponse, AttemptError> {
        self.request.send(self.attempt).await
    }

    fn amend(&mut self, next: Next, error: AttemptError) {
        self.request.amend(next, error, self.attempt.tracking);
    }

    /// The attempt that the part belongs to is charged as a whole.
    fn end_attempt(&mut self, _: usize, _: &AttemptError) {}

    /// A part has only one candidate.
    fn report_earlier(&mut self, _: usize, _: &AttemptError) {}
}
