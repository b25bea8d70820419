//! Translates one request body for one backend, and sends it. After a failure, `attempts::run` may have it amended and
//! sent again.
//!
//! Some OpenAI-compatible servers have only Chat Completions. If the path of the requested API is unknown to a server,
//! the request is translated to Chat Completions and sent again.
//!
//! A *hint* is an optional field that is left out if the server rejects it.

use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::carried_state::{Fingerprint, Unusable};
use tollgate_api::exchange::{ApiSupport, Target};
use tollgate_api::model_rules::{Hint, ModelRules};
use tollgate_api::objects::session;
use tollgate_routing::stable_hash;
use tollgate_runtime::compute::Effort;
use tollgate_upstream::Upstream;
use tollgate_upstream::cache_use::CacheWatch;
use tollgate_upstream::rejected_hints::RequestKind;

use super::attempts::{self, Exchange};
use super::receipt::Receipt;
use crate::billing::Admission;
use crate::call::plan::Routed;
use crate::call::response::ModelResponse;
use crate::call::upstream_request::{self, PreparedRequest, RequestOptions};
use crate::refusal::Refusal;
use crate::steps::retry::{Cause, Next, Remedy};
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;
use crate::steps::send::{Addressed, Answered, Attempt};
use crate::steps::translate::{self, ClientRequest};

/// A request body, and the changes that its backend has needed so far.
pub(super) struct ModelRequest<'a> {
    routed: Routed<'a>,
    candidate: usize,
    body: &'a Bytes,
    rules: Arc<ModelRules>,
    options: RequestOptions,
    /// The carried state that the backend has rejected in this attempt.
    rejected_state: Vec<Fingerprint>,
    cache_watch: Option<CacheWatch>,
    /// The translated request, kept for the backend's next address after one has failed.
    unsent: Option<Box<Addressed<'a>>>,
    /// The backend's "unknown path" error for the requested API. It is set while Chat Completions is tried instead.
    unknown_path: Option<Box<AttemptError>>,
}

/// One of several requests within an attempt.
struct Subrequest<'a> {
    attempt: &'a Attempt<'a>,
    request: ModelRequest<'a>,
    receipt: &'a mut Receipt,
}

impl<'a> ModelRequest<'a> {
    /// A request without a reservation of its own.
    fn new(routed: Routed<'a>, candidate: usize, body: &'a Bytes) -> Self {
        Self::with_rules(routed, candidate, body, Arc::new(routed.model_rules(candidate)))
    }

    fn with_rules(routed: Routed<'a>, candidate: usize, body: &'a Bytes, rules: Arc<ModelRules>) -> Self {
        Self {
            routed,
            candidate,
            body,
            rules,
            options: RequestOptions::default(),
            rejected_state: Vec::new(),
            cache_watch: None,
            unsent: None,
            unknown_path: None,
        }
    }

    /// The call's own request, within the reservation that `admission` has for the candidate.
    pub(super) fn reserved(routed: Routed<'a>, candidate: usize, admission: &Admission) -> Self {
        let body = &routed.call.body;
        let Some(rules) = admission.model_rules() else { return Self::new(routed, candidate, body) };
        Self { options: admission.request_options(), ..Self::with_rules(routed, candidate, body, rules) }
    }

    pub(super) fn target<'t>(&'t self, attempt: &'t Attempt<'_>) -> Target<'t> {
        upstream_request::target(attempt.candidate(), &attempt.model, &self.rules, self.options)
    }

    /// Translates the request, unless it is kept in `unsent`, and sends it. Returns when the response has started.
    pub(super) async fn send(
        &mut self,
        attempt: &Attempt<'_>,
        receipt: &mut Receipt,
    ) -> Result<ModelResponse, AttemptError> {
        let upstream = self.upstream().ok_or_else(|| attempt.unreachable("its configuration is invalid"))?;
        let mut addressed = match self.unsent.take() {
            Some(unsent) => *unsent,
            None => attempt.address(upstream, self.translate(attempt, upstream).await?).await?,
        };
        let answered = match send_to_next_address(attempt, &mut addressed, receipt).await {
            Err(error) if addressed.may_try_next_address(&error) => {
                self.unsent = Some(Box::new(addressed));
                return Err(AttemptError { remedy: Some(Remedy::Address), ..error });
            }
            answered => answered?,
        };
        match attempt.read(addressed, answered).await {
            Ok(mut response) => {
                // Chat Completions worked where the requested API did not, so later calls go there directly. The
                // compaction endpoint is an exception, because many servers lack it and have the rest of its API.
                if self.unknown_path.is_some() && attempt.endpoint != Endpoint::Compact {
                    upstream.mark_chat_only(attempt.gateway.elapsed_ms());
                }
                self.remember_rejected_hints(attempt, upstream);
                for state in &self.rejected_state {
                    upstream.capabilities.rejected_state.record(attempt.request_kind(), *state);
                }
                if let Some(guards) = &mut response.guards {
                    guards.cache_watch = self.cache_watch.take();
                }
                Ok(response)
            }
            // If Chat Completions is unknown too, the client gets the error for the API that it requested.
            Err(error) if error.is_unknown_path() => Err(self.first_error_or(error)),
            Err(error) => Err(error),
        }
    }

    /// Prepares the next request after `error`. `next` is the change that the attempt loop has chosen: a smaller output
    /// cap, omitting added fields or carried state, translating to Chat Completions, or another API key.
    pub(super) fn amend(&mut self, next: Next, error: AttemptError, receipt: &mut Receipt) {
        if let Next::Cap(cap) = next {
            self.options.output_cap = Some(cap);
        } else if let (Next::FewerFields, Some(Remedy::FewerFields(rejected))) = (next, error.remedy) {
            // Only a request reveals which fields a server rejects, so remember them for later calls too.
            if let Some(upstream) = self.upstream() {
                upstream.capabilities.record_rejected(rejected);
            }
            self.options.rejected_fields = self.options.rejected_fields.union(rejected);
        } else if let (Next::FewerFields, Some(Remedy::LessState(state))) = (next, error.remedy) {
            self.rejected_state.push(state);
        } else if next == Next::ChatApi {
            // `remedy` is the change that an error suggests. It is cleared, so that Chat Completions is not tried again
            // if this error is returned later.
            self.unknown_path = Some(Box::new(AttemptError { remedy: None, ..error }));
        } else if next == Next::Key {
            receipt.key_retries += 1;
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
        let mut rejected_fields =
            self.options.rejected_fields.union(upstream.capabilities.rejected_additions());
        let learned =
            upstream.capabilities.rejected_hints.of(attempt.request_kind(), attempt.gateway.elapsed_ms());
        rejected_fields.hints = rejected_fields.hints.union(learned);
        self.cache_watch = self.watch_cache(attempt, upstream).await;
        rejected_fields.last_cache_marker = self.cache_watch.as_ref().is_some_and(CacheWatch::writes_in_vain);
        let options = RequestOptions { api_support, rejected_fields, ..self.options };
        let unusable = &self.unusable_state(attempt, upstream);
        let source =
            ClientRequest { call: attempt.call, endpoint: attempt.endpoint, body: self.body, unusable };
        translate::prepare(source, &attempt.plan.rule, attempt.candidate(), &self.rules, options)
            .await
            .map_err(|refusal| {
                // Another backend may support the feature that this one lacks.
                let cause = if matches!(refusal, Refusal::Untranslatable(_)) {
                    Cause::Backend
                } else {
                    Cause::Request
                };
                self.first_error_or(AttemptError::new(refusal, cause))
            })
    }

    /// The conversation's state that came from another backend, or that this one has rejected.
    fn unusable_state(&self, attempt: &Attempt<'_>, upstream: &Upstream) -> Unusable {
        let scope = attempt.plan.objects.as_deref().map(|(scope, _)| scope);
        let learned = upstream.capabilities.rejected_state.of(attempt.request_kind());
        Unusable {
            foreign: scope.map_or_default(|scope| scope.foreign_reasoning(attempt.candidate())),
            rejected: learned.into_iter().chain(self.rejected_state.iter().copied()).collect(),
            lacks_compaction: false,
        }
    }

    /// The conversation's use of the prompt cache, if the gateway may add cache markers. Messages clients set their own.
    async fn watch_cache(&self, attempt: &Attempt<'_>, upstream: &Upstream) -> Option<CacheWatch> {
        if self.rules.needs_cache_markers != Some(true) || attempt.endpoint == Endpoint::Messages {
            return None;
        }
        let consumer = attempt.plan.caller.consumer.name();
        let hash = || session::hash(consumer, attempt.endpoint, &attempt.call.headers, self.body);
        let conversation = attempt.call.memory.owner().run_sized(Effort::Skim, self.body.len(), hash).await?;
        Some(upstream.capabilities.cache_use.watch(conversation ^ stable_hash(attempt.model.bytes())))
    }

    /// Records the optional fields without which the request has succeeded, so that later ones need no retry.
    fn remember_rejected_hints(&self, attempt: &Attempt<'_>, upstream: &Upstream) {
        let hints = self.options.rejected_fields.hints;
        if hints.is_empty() {
            return;
        }
        upstream.capabilities.rejected_hints.record(
            attempt.request_kind(),
            hints,
            attempt.gateway.elapsed_ms(),
        );
        tracing::info!(
            backend = %attempt.candidate().backend.name,
            model = &*attempt.model,
            fields = hints.iter().map(Hint::name).collect::<Vec<_>>().join(", "),
            "the backend does not support these fields; list them in `rules.rejectedFields` of a PriceList to save the retry"
        );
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

/// Sends the request to its next address, and waits for the response headers.
async fn send_to_next_address<'u>(
    attempt: &Attempt<'_>,
    addressed: &mut Addressed<'u>,
    receipt: &mut Receipt,
) -> Result<Answered<'u>, AttemptError> {
    let endpoint = addressed.next_endpoint().ok_or_else(|| attempt.unreachable("it has no address"))?;
    receipt.address = Some(endpoint.monitor.id());
    let signed = attempt.sign(addressed, endpoint).await?;
    receipt.delivery.key = signed.key_number();
    let answered = attempt.send(signed).await?;
    receipt.delivery.has_spilled = answered.has_spilled();
    if receipt.upstream_request_id.is_none() {
        receipt.upstream_request_id = answered.request_id();
    }
    Ok(answered)
}

impl Attempt<'_> {
    /// The key under which rejected hints are remembered. The backend rejects the same hints for requests of one kind.
    fn request_kind(&self) -> RequestKind<'_> {
        RequestKind {
            consumer: self.plan.caller.consumer.name(),
            model: &self.model,
            endpoint: self.endpoint,
            reasoning: self.call.peek.reasoning,
        }
    }

    /// Sends `body` to this attempt's backend, with its other keys and addresses if needed.
    pub(super) async fn send_subrequest(
        &self,
        body: &Bytes,
        receipt: &mut Receipt,
    ) -> Result<ModelResponse, AttemptError> {
        let Failover { routed, index, .. } = *self.failover;
        let mut subrequest =
            Subrequest { attempt: self, request: ModelRequest::new(routed, index, body), receipt };
        attempts::run(&mut subrequest, self.failover.for_subrequest())
            .await
            .map_err(AttemptError::of_subrequest)
    }
}

impl Exchange for Subrequest<'_> {
    type Output = ModelResponse;

    async fn send(&mut self, _: &Failover<'_>) -> Result<ModelResponse, AttemptError> {
        self.request.send(self.attempt, self.receipt).await
    }

    fn amend(&mut self, next: Next, error: AttemptError) {
        self.request.amend(next, error, self.receipt);
    }

    /// The attempt that the subrequest belongs to is charged as a whole.
    fn end_attempt(&mut self, _: usize, _: &AttemptError) {}

    /// A subrequest has only one candidate.
    fn report_earlier(&mut self, _: usize, _: &AttemptError) {}
}
