//! A request's way, one file a step, in this order:
//!
//! ```text
//!  accept → identify → route → admit → translate → forward ⇄ stream → meter → settle
//!   http     key/JWT    model   reserve   dialect    backend    bytes    usage   ledger
//! ```
//!
//! What an HTTPRoute takes goes by [`pass`] instead, what an MCPRoute takes by [`mcp`]. Each step's result is the next one's argument, so that no step can be skipped. What happened on the way is kept in
//! the [`Trail`](trail::Trail), which writes the access-log line when the request is over, however it ends.

pub(crate) mod accept;
mod admit;
pub(crate) mod forward;
pub(crate) mod gateway;
mod identify;
pub(crate) mod mcp;
mod meter;
pub(crate) mod refusal;
mod route;
mod settle;
pub(crate) mod stream;
mod translate;

use std::sync::Arc;
use std::time::Instant;

use http::Response;
use tollgate_crds::Door;

use crate::config::Active;
use crate::request::gateway::Gateway;
use crate::telemetry::context::Trail;
use accept::{Asked, Called, Incoming, Reading, cors};
use refusal::Refusal;
use stream::ReplyBody;

/// Answers one request. It never fails: a refusal is an answer too, in the client's own dialect.
pub(crate) async fn answer(gateway: &Arc<Gateway>, mut incoming: Incoming) -> Response<ReplyBody> {
    accept::path::make_plain(incoming.request.uri_mut());
    let asked = accept::asked(&incoming.request);
    let dialect = accept::dialect(&asked, incoming.request.headers());
    let mut trail = Trail::begin(&gateway.telemetry, &incoming.request, incoming.peer, dialect);
    trail.span = gateway.telemetry.begin_span(incoming.request.headers_mut());

    let config = gateway.config.latest(); // One snapshot for the whole request.
    let door = accept::listener::door(&config, &incoming);
    let active = Arc::clone(&config);
    let page = cors::of(&active, door.as_ref().ok().copied().flatten(), incoming.request.headers());
    let answered = match door {
        Err(refusal) => Err(refusal),
        Ok(_)
            if let Some(page) = &page
                && cors::is_question(incoming.request.method(), incoming.request.headers()) =>
        {
            Ok(page.answer())
        }
        Ok(Some(door)) if forward::proxy::takes(&config, door, &incoming, &asked) => {
            Box::pin(forward::proxy::on(gateway, (config, door), incoming, &mut trail)).await
        }
        Ok(door) => match asked {
            Ok(Asked::Model(called)) => {
                trail.operation = called.endpoint.operation();
                serve(gateway, (config, door), incoming, called, &mut trail).await
            }
            Ok(Asked::Models { one, .. }) => {
                route::models::list(gateway, (&config, door), incoming, (dialect, one.as_deref())).await
            }
            Err(refusal) => Err(refusal),
        },
    };
    let mut response = answered.unwrap_or_else(|refusal| refusal.into_response(dialect, &mut trail));
    if let Some(page) = page {
        page.write(response.headers_mut());
    }
    trail.label(response)
}

/// Carries one request from socket to settled bill. Start reading here.
async fn serve(
    gateway: &Arc<Gateway>,
    (config, door): (Arc<Active>, Option<Door>),
    incoming: Incoming,
    asked: Called,
    trail: &mut Trail,
) -> Result<Response<ReplyBody>, Refusal> {
    let mut accepted =
        accept::read(incoming, asked, Reading { gateway, config: &config, door }, trail).await?;
    let caller = identify::caller(&gateway.key_sets, &config, &mut accepted, trail).await?;
    let plan = route::plan(&config, caller, &accepted, trail)?;
    let begun = Instant::now();
    let mut admission = admit::reserve(gateway, &plan, &accepted, trail).await?;
    trail.admission = Some(begun.elapsed());
    if accepted.peek.stream && accepted.endpoint.has_output() {
        // The same steps as below, with keep-alives meanwhile.
        return stream::waiting::forward(Arc::clone(gateway), plan, accepted, admission, trail).await;
    }
    let failover = forward::Failover::new(gateway, &plan, &accepted, &admission);
    let reply = forward::first_output(failover, &mut admission, trail).await?;

    // The client is being answered now: nothing below may refuse.
    let metered = meter::observe(reply, plan);
    Ok(settle::when_done(gateway, metered, admission, trail))
}
