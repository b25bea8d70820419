//! Settle: returns the response to the client, and settles the reservation when the response ends for any reason.

use std::task::{Context, Poll};

use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use tollgate_api::exchange::{Mode, Seen};
use tollgate_crds::{Cost, CostFacts};
use tollgate_ratelimit::Certainty;
use tollgate_ratelimit::money::format_usd;

use super::accept::LONGEST_MODEL;
use super::admit::Funds;
use super::admit::{Admission, Work};
use super::forward::Content;
use super::gateway::Gateway;
use super::meter::{self, Counted, Metered};
use super::refusal::Refusal;
use super::stream::relay::{Relay, Unmetered};
use super::stream::{Flow, ReplyBody};
use super::translate::hop;
use crate::telemetry::context::{End, Trail};

/// The cost of the request, in US dollars.
const COST: HeaderName = HeaderName::from_static("x-tollgate-cost-usd");
/// The budget that truncated the response.
const ENDED_BY: HeaderName = HeaderName::from_static("x-tollgate-ended-by");
/// Capacity for the headers that are added to the upstream's: those of one or two budgets, and of the connection.
const TOLD: usize = 8;

/// Settles a request when its response ends. It also settles on drop, so a client that disconnects is charged for the
/// usage so far.
pub(crate) struct Settling {
    admission: Option<Admission>,
    trail: Trail,
}

/// Builds the client's response to a model call. The request is settled when the body is complete.
pub(crate) fn when_done(
    gateway: &Gateway,
    mut metered: Metered,
    admission: Admission,
    trail: &mut Trail,
) -> Response<ReplyBody> {
    let status = metered.reply.status;
    // Drop the upstream's headers early: each value keeps the whole read buffer alive.
    let upstream = std::mem::take(&mut metered.reply.headers);
    let mut headers = answer_headers(&upstream, metered.reply.reading.mode());
    admission.tell(gateway, trail.dialect(), &mut headers);
    drop(upstream);
    trail.status = status;
    let mut settling = Settling { admission: Some(admission), trail: trail.take() };

    let body = match std::mem::replace(&mut metered.reply.content, Content::Whole(Vec::new())) {
        Content::Whole(ready) => {
            settling.trail.end = End::Whole;
            if let Some(scarce) = metered.reply.cut_by.take() {
                settling.trail.landed(scarce);
            }
            settling.trail.reply_bytes = ready.iter().map(|piece| piece.len() as u64).sum();
            settling.finish(&metered);
            told(&settling.trail, &mut headers);
            ReplyBody::pieces(ready)
        }
        Content::Flowing(ready, upstream) => ReplyBody::flow(Flow::new(ready, upstream, metered, settling)),
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response
}

/// Like `when_done`, for an HTTPRoute request or an MCP message, which counts as one request without tokens.
pub(crate) fn unmetered(
    forwarded: Result<Response<Unmetered>, Refusal>,
    mut admission: Admission,
    trail: &mut Trail,
) -> Result<Response<ReplyBody>, Refusal> {
    let response = forwarded.inspect_err(|refusal| {
        // A request that the upstream may have run is charged. Any other counts only toward request limits.
        let never_ran = matches!(
            refusal,
            Refusal::Unreachable { .. } | Refusal::NoEndpoint { .. } | Refusal::NotTaken { .. }
        );
        if never_ran || !admission.has_worked() {
            admission.failed(Work::Refused);
        }
    })?;
    trail.status = response.status();
    let mut settling = Settling { admission: Some(admission), trail: trail.take() };
    Ok(response.map(|body| match body {
        Unmetered::Complete(body) => {
            let trail = settling.trail();
            (trail.end, trail.reply_bytes) = (End::Whole, body.len() as u64);
            ReplyBody::whole(body)
        }
        Unmetered::Stream(source) => ReplyBody::Relay(Box::new(Relay::new(source, settling))),
        Unmetered::Tunnel(tunnel) => {
            tokio::spawn(tunnel.run(settling));
            ReplyBody::pieces(Vec::new())
        }
    }))
}

impl Drop for Settling {
    /// A metered response is already settled at this point.
    fn drop(&mut self) {
        self.finish_unmetered();
    }
}

impl Settling {
    /// Settles a request that has no tokens. Later calls do nothing.
    pub(crate) fn finish_unmetered(&mut self) {
        if let Some(mut admission) = self.admission.take() {
            self.trail.cost_nano_usd = admission.settle(Counted::no_tokens(), &Seen::default());
        }
    }

    /// The request context, for recording the rest of the response.
    pub(crate) fn trail(&mut self) -> &mut Trail {
        &mut self.trail
    }

    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(crate) fn poll_funds(&mut self, context: &mut Context<'_>, metered: &Metered) -> Poll<Funds> {
        let Some(admission) = &mut self.admission else { return Poll::Ready(Funds::Enough) };
        let funds = admission.poll_funds(context, metered.reply.reading.seen());
        if funds == Poll::Ready(Funds::Short) {
            self.trail.landed(admission.short_of());
        }
        funds
    }

    /// Settles the reservation with the metered usage. Later calls do nothing.
    pub(crate) fn finish(&mut self, metered: &Metered) {
        let Some(mut admission) = self.admission.take() else { return };
        let seen = metered.reply.reading.seen();
        let counted = meter::count(seen, self.trail.request_bytes);
        let rule = &metered.plan.rule;
        if let Some(model) = &seen.response_model {
            admission.answered_by(model, &metered.plan.config.snapshot.quota.prices);
        }
        let kept_short = admission.kept_short(&counted).filter(|_| self.trail.end == End::Whole);
        self.trail.cost_nano_usd = admission.settle(counted, seen);
        drop(admission);
        if let Some(scarce) = kept_short {
            self.trail.landed(scarce);
        }

        let named = seen.response_model.as_ref().filter(|model| model.len() <= LONGEST_MODEL);
        self.trail.response_model = named.cloned();
        self.trail.metered(counted.usage, counted.certainty, metered.pace);
        if seen.complete && !seen.failed && counted.certainty == Certainty::Reported {
            self.trail.costs = costs(&rule.costs, metered, &self.trail);
        }
    }
}

/// Evaluates `llmRequestCosts`, once, at the end of a successful response.
fn costs(costs: &[Cost], metered: &Metered, trail: &Trail) -> Vec<(String, Result<u64, String>)> {
    if costs.is_empty() {
        return Vec::new();
    }
    let rule = &metered.plan.rule;
    let backend = &rule.candidates[trail.candidate].backend.name;
    let backend = format!("{}.{}", backend.name, backend.namespace);
    let facts = CostFacts {
        model: trail.request_model(),
        backend: &backend,
        route_name: &rule.route.name,
        usage: metered.reply.reading.seen().usage.unwrap_or_default(),
    };
    costs.iter().map(|cost| (cost.metadata_key.clone(), cost.evaluate(&facts))).collect()
}

/// Adds the cost, and the budget that truncated the response, if any. Only a buffered response has these in time for
/// its headers.
fn told(trail: &Trail, headers: &mut HeaderMap) {
    let cost =
        trail.cost_nano_usd.map(|cost| HeaderValue::try_from(format_usd(cost).trim_end_matches(" USD")));
    let ended_by = trail.budget.as_deref().map(HeaderValue::try_from);
    for (name, value) in [(COST, cost), (ENDED_BY, ended_by)] {
        if let Some(Ok(value)) = value {
            headers.insert(name, value);
        }
    }
}

/// The upstream's response headers that the client receives.
pub(super) fn answer_headers(upstream: &HeaderMap, mode: Mode) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(upstream.len() + TOLD);
    for (name, value) in hop::told_to_clients(upstream) {
        if mode == Mode::Pass || *name != header::CONTENT_LENGTH {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}
