//! Settle: returns the response to the client, and settles the reservation when the response ends for any reason.

use std::task::{Context, Poll};

use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use tollgate_api::exchange::Mode;
use tollgate_crds::{Cost, CostInputs};
use tollgate_ratelimit::Certainty;
use tollgate_ratelimit::money::format_dollars;
use tollgate_telemetry::context::{EndReason, RequestContext};

use super::accept::MAX_MODEL_BYTES;
use super::admit::Funds;
use super::admit::{Admission, AttemptState, Charged};
use super::forward::Content;
use super::gateway::Gateway;
use super::mcp::Charge;
use super::meter::Metered;
use super::objects::background::Poller;
use super::refusal::Refusal;
use super::stream::relay::{Relay, Source, Unmetered};
use super::stream::{ModelStream, ResponseBody};
use super::translate::hop;

/// The cost of the request, in US dollars.
const COST_HEADER: HeaderName = HeaderName::from_static("x-tollgate-cost-usd");
/// The budget that truncated the response.
const ENDED_BY_HEADER: HeaderName = HeaderName::from_static("x-tollgate-ended-by");
/// Capacity for the headers that are added to the upstream's: those of one or two budgets, and of the connection.
const EXTRA_HEADERS: usize = 13;

/// Settles a request when its response ends. It also settles on drop, so a client that disconnects is charged for the
/// usage so far.
pub(crate) struct SettlementGuard {
    admission: Option<Admission>,
    /// Takes over the reservation if the provider continues the response in the background.
    poller: Option<Box<Poller>>,
    context: RequestContext,
}

/// Builds the client's response to a model call. The request is settled when the body is complete.
pub(crate) fn when_done(
    gateway: &Gateway,
    mut metered: Metered,
    (admission, poller): (Admission, Option<Box<Poller>>),
    context: &mut RequestContext,
) -> Response<ResponseBody> {
    let status = metered.response.status;
    // Drop the upstream's headers early: each value keeps the whole read buffer alive.
    let upstream = std::mem::take(&mut metered.response.headers);
    let mut headers = response_headers(&upstream, metered.response.processor.mode());
    let (report, dialect, mut charged) = (admission.budget_report(), context.dialect(), Charged::No);
    drop(upstream);
    context.status = status;
    let mut settlement = SettlementGuard { admission: Some(admission), poller, context: context.take() };

    let body = match std::mem::replace(&mut metered.response.content, Content::Complete(Vec::new())) {
        Content::Complete(chunks) => {
            settlement.context.end = EndReason::Complete;
            if let Some(exhausted) = metered.response.truncated_by.take() {
                settlement.context.record_truncation(exhausted);
            }
            settlement.context.reply_bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
            settlement.finish(&metered);
            write_cost_headers(&settlement.context, &mut headers);
            charged = Charged::Yes;
            ResponseBody::from_chunks(chunks)
        }
        Content::Streaming(chunks, upstream) => {
            ResponseBody::streaming(ModelStream::new(chunks, upstream, metered, settlement))
        }
    };
    if let Some(report) = report {
        report.write(&gateway.member, dialect, charged, &mut headers);
    }
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Like `when_done`, for an HTTPRoute request or an MCP message, which counts as one request without tokens.
pub(crate) fn unmetered(
    forwarded: Result<Response<Unmetered>, Refusal>,
    mut admission: Admission,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let response = forwarded.inspect_err(|refusal| {
        // A request that the upstream may have run is charged. Any other counts only toward request limits.
        let never_ran = matches!(
            refusal,
            Refusal::Unreachable { .. } | Refusal::NoEndpoint { .. } | Refusal::CredentialRejected { .. }
        );
        if never_ran || !admission.was_received() {
            admission.fail_attempt(AttemptState::Rejected);
        }
    })?;
    context.status = response.status();
    let mut settlement =
        SettlementGuard { admission: Some(admission), poller: None, context: context.take() };
    // An MCP stream decides later whether its call ran.
    if !matches!(response.body(), Unmetered::Stream(Source::Mcp(_))) {
        settlement.decide(Charge::Due);
    }
    Ok(response.map(|body| match body {
        Unmetered::Complete(body) => {
            let context = settlement.context();
            (context.end, context.reply_bytes) = (EndReason::Complete, body.len() as u64);
            ResponseBody::from_bytes(body)
        }
        Unmetered::Stream(source) => ResponseBody::Relay(Box::new(Relay::new(source, settlement))),
        Unmetered::Tunnel(tunnel) => {
            tokio::spawn(tunnel.run(settlement));
            ResponseBody::from_chunks(Vec::new())
        }
    }))
}

impl Drop for SettlementGuard {
    /// A metered response is already settled at this point.
    fn drop(&mut self) {
        self.finish_unmetered();
    }
}

impl SettlementGuard {
    /// Settles a request that has no tokens. Later calls do nothing.
    pub(crate) fn finish_unmetered(&mut self) {
        if let Some(mut admission) = self.admission.take() {
            self.context.cost_nano_usd = admission.settle_unmetered().or(self.context.cost_nano_usd);
        }
    }

    /// Charges a request without tokens as soon as its cost is final, so that other requests do not wait for its stream
    /// to release quota before an exhausted budget refuses them.
    pub(crate) fn decide(&mut self, charge: Charge) {
        let Some(admission) = &mut self.admission else { return };
        if let Charge::Waived(state) = charge {
            admission.fail_attempt(state);
        }
        if !admission.limits_concurrency() {
            self.context.cost_nano_usd = admission.settle_unmetered().or(self.context.cost_nano_usd);
        }
    }

    /// The request context, for recording the rest of the response.
    pub(crate) fn context(&mut self) -> &mut RequestContext {
        &mut self.context
    }

    /// The reservation, unless the request is settled.
    pub(crate) const fn admission(&self) -> Option<&Admission> {
        self.admission.as_ref()
    }

    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(crate) fn poll_funds(&mut self, cx: &mut Context<'_>, metered: &Metered) -> Poll<Funds> {
        let Some(admission) = &mut self.admission else { return Poll::Ready(Funds::Available) };
        let funds = admission.poll_funds(cx, metered.response.processor.stats());
        if funds == Poll::Ready(Funds::Exhausted) {
            self.context.record_truncation(admission.exhausted_budget());
        }
        funds
    }

    /// Settles the reservation with the metered usage. Later calls do nothing.
    pub(crate) fn finish(&mut self, metered: &Metered) {
        let Some(mut admission) = self.admission.take() else { return };
        let stats = metered.response.processor.stats();
        if let Some(poller) = self.poller.take().filter(|_| stats.in_background) {
            self.context.cost_nano_usd = admission.take_cost();
            return poller.spawn(admission, stats.clone(), &self.context);
        }
        let (mut counted, rule) = (admission.count(stats), &metered.plan.rule);
        let capped_by = admission.capped_by(&counted).filter(|_| self.context.end == EndReason::Complete);
        self.context.cost_nano_usd = admission.settle(&mut counted, stats, metered.timing);
        drop(admission);
        if let Some(exhausted) = capped_by {
            self.context.record_truncation(exhausted);
        }
        if stats.failed && self.context.end == EndReason::Complete {
            self.context.end = EndReason::UpstreamClosed;
        }
        if self.context.is_abandoned {
            self.context.end = EndReason::ClientGone;
        }

        let response_model = stats.response_model.as_ref().filter(|model| model.len() <= MAX_MODEL_BYTES);
        self.context.response_model = response_model.cloned();
        self.context.record_usage(counted.usage, counted.certainty, metered.timing);
        if stats.complete && !stats.failed && counted.certainty == Certainty::Reported {
            self.context.costs = costs(&rule.costs, metered, &self.context);
        }
    }
}

/// Evaluates `llmRequestCosts`, once, at the end of a successful response.
fn costs(costs: &[Cost], metered: &Metered, context: &RequestContext) -> Vec<(String, Result<u64, String>)> {
    if costs.is_empty() {
        return Vec::new();
    }
    let rule = &metered.plan.rule;
    let backend = &rule.candidates[context.candidate].backend.name;
    let backend = format!("{}.{}", backend.name, backend.namespace);
    let facts = CostInputs {
        model: context.request_model(),
        backend: &backend,
        route_name: &rule.route.name,
        usage: metered.response.processor.stats().usage.unwrap_or_default(),
    };
    costs.iter().map(|cost| (cost.metadata_key.clone(), cost.evaluate(&facts))).collect()
}

/// Adds the cost, and the budget that truncated the response, if any. These are known before the headers are sent only
/// if the response is buffered.
fn write_cost_headers(context: &RequestContext, headers: &mut HeaderMap) {
    let cost = context.cost_nano_usd.map(|nano_usd| HeaderValue::try_from(format_dollars(nano_usd)));
    let ended_by = context.budget.as_deref().map(HeaderValue::try_from);
    for (name, value) in [(COST_HEADER, cost), (ENDED_BY_HEADER, ended_by)] {
        if let Some(Ok(value)) = value {
            headers.insert(name, value);
        }
    }
}

/// The upstream's response headers that the client receives.
pub(super) fn response_headers(upstream: &HeaderMap, mode: Mode) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(upstream.len() + EXTRA_HEADERS);
    for (name, value) in hop::client_visible(upstream) {
        if mode == Mode::Pass || *name != header::CONTENT_LENGTH {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}
