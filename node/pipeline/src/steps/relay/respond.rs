//! Builds the client's response from the upstream's.
//!
//! A body that is already complete is settled here. Otherwise the body owns the `Request`, and settles it
//! when it ends or the client disconnects.

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use tollgate_cluster::wallet::PendingWrite;
use tollgate_history::cache::Entry;
use tollgate_ratelimit::money::format_dollars;
use tollgate_telemetry::context::{CacheUse, EndReason, RequestContext};

use super::unmetered::{Relay, Source, Unmetered};
use super::{ModelStream, ResponseBody};
use crate::billing::{Admission, AttemptState, Charged};
use crate::call::headers::response_headers;
use crate::call::response::{Content, ModelResponse};
use crate::refusal::Refusal;
use crate::request::Request;
use crate::steps::settle::{self, Charge};

/// The cost of the request, in US dollars.
const COST_HEADER: HeaderName = HeaderName::from_static("x-tollgate-cost-usd");

/// The budget that truncated the response.
const ENDED_BY_HEADER: HeaderName = HeaderName::from_static("x-tollgate-ended-by");

/// A response, and the pending journal write of its settlement, if it is already settled.
pub(crate) struct Relayed {
    pub(crate) response: Response<ResponseBody>,
    pub(crate) unwritten: Option<PendingWrite>,
}

/// Builds the client's response to a model call. The request is settled when the body is complete. If it already is,
/// the response must wait for `unwritten`.
pub(crate) fn when_done(response: ModelResponse, mut request: Box<Request>) -> Relayed {
    let mut metered = settle::observe(response);
    let status = metered.response.status;
    // Drop the upstream's headers early: each value keeps the whole read buffer alive.
    let upstream = std::mem::take(&mut metered.response.headers);
    let mut headers = response_headers(&upstream, metered.response.processor.mode());
    let report = request.admission.budget_report();
    let dialect = request.context.dialect();
    // Whether the request is settled before the budget headers are written. A stream is not.
    let mut charged = Charged::No;
    drop(upstream);
    request.context.status = status;
    request.plan.caller.forget_credentials();

    let mut unwritten = None;
    let body = match std::mem::replace(&mut metered.response.content, Content::Complete(Vec::new())) {
        Content::Complete(chunks) => {
            request.context.end = EndReason::Complete;
            if let Some(exhausted) = metered.response.truncated_by.take() {
                request.context.record_truncation(exhausted);
            }
            request.context.reply_bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
            request.capture(&chunks);
            unwritten = request.settle(&metered);
            write_cost_headers(&request.context, &mut headers);
            charged = Charged::Yes;
            ResponseBody::from_chunks(chunks)
        }
        Content::Streaming(chunks, upstream) => {
            ResponseBody::streaming(ModelStream::new(chunks, upstream, metered, request))
        }
    };
    if let Some(report) = report {
        report.write(dialect, charged, &mut headers);
    }
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Relayed { response, unwritten }
}

/// Builds the client's response from an entry of the response cache, and settles the request as one without usage.
pub(crate) fn cached(entry: Entry, mut request: Box<Request>) -> Relayed {
    let Entry { headers, savings, body, .. } = entry;
    let headers = headers.into_iter().filter_map(|(name, value)| {
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    });
    let mut headers: HeaderMap = headers.collect();
    let report = request.admission.budget_report();
    let unwritten = request.admission.settle_cache_hit(savings);

    let context = &mut request.context;
    context.status = StatusCode::OK;
    context.end = EndReason::Complete;
    context.reply_bytes = body.len() as u64;
    context.cost_nano_usd = Some(0);
    context.cache = Some(CacheUse::Hit(savings));
    write_cost_headers(context, &mut headers);
    if let Some(report) = report {
        report.write(context.dialect(), Charged::Yes, &mut headers);
    }
    let mut response = Response::new(ResponseBody::from_bytes(body));
    *response.headers_mut() = headers;
    Relayed { response, unwritten }
}

/// Records that an HTTPRoute request or an MCP message got no response. A request that the upstream may have run is
/// charged, unless the connection broke before a response. Any other counts only toward request limits.
pub(crate) fn record_refusal(refusal: &Refusal, admission: &mut Admission) {
    let is_free = matches!(
        refusal,
        Refusal::Unreachable { .. }
            | Refusal::Interrupted { .. }
            | Refusal::NoEndpoint { .. }
            | Refusal::CredentialRejected { .. }
    );
    if is_free || !admission.was_received() {
        admission.fail_attempt(AttemptState::Rejected);
    }
}

/// Like `when_done`, for an HTTPRoute request or an MCP message, which counts as one request without tokens.
pub(crate) fn unmetered(response: Response<Unmetered>, mut request: Box<Request>) -> Response<ResponseBody> {
    request.context.status = response.status();
    request.plan.caller.forget_credentials();
    // An MCP stream decides later whether its call ran.
    if !matches!(response.body(), Unmetered::Stream(Source::Mcp(_))) {
        request.decide(Charge::Due);
    }
    response.map(|body| match body {
        Unmetered::Complete(body) => {
            let context = &mut request.context;
            context.end = EndReason::Complete;
            context.reply_bytes = body.len() as u64;
            ResponseBody::from_bytes(body)
        }
        Unmetered::Stream(source) => ResponseBody::Relay(Box::new(Relay::new(source, request))),
        Unmetered::Tunnel(tunnel) => {
            // The tunnel settles the request when it closes. The 101 response itself has no body.
            tokio::spawn(tunnel.run(request));
            ResponseBody::from_chunks(Vec::new())
        }
    })
}

/// Adds the cost, and the budget that truncated the response, if any. These are known before the headers are sent only
/// if the response is buffered.
fn write_cost_headers(context: &RequestContext, headers: &mut HeaderMap) {
    let cost = context.cost_nano_usd.map(|nano_usd| HeaderValue::try_from(format_dollars(nano_usd)));
    let ended_by = context.budget.as_deref().map(|name| HeaderValue::from_bytes(name.as_bytes()));
    for (name, value) in [(COST_HEADER, cost), (ENDED_BY_HEADER, ended_by)] {
        if let Some(Ok(value)) = value {
            headers.insert(name, value);
        }
    }
}
