//! Hands the requests that the admin thread answers to it: see [`ClientCalls`].

use http::{HeaderMap, HeaderName, Request, Response};
use tollgate_admin::ClientCalls;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::{Incoming, Ingress};
use tollgate_pipeline::refusal::Refusal;
use tollgate_protocols::key_info;
use tollgate_telemetry::context::RequestContext;

use super::classify::Target;

const COST_HEADER: HeaderName = HeaderName::from_static("x-tollgate-cost-usd");
const LITELLM_COST_HEADER: HeaderName = HeaderName::from_static("x-litellm-response-cost");

/// Recognizes LiteLLM's management calls among the requests that no route serves. A lookup is one only with an admin's
/// token.
pub(super) fn take_over<B>(
    admin: &ClientCalls,
    request: &Request<B>,
    target: Result<Target, Refusal>,
) -> Result<Target, Refusal> {
    match target {
        Err(Refusal::UnknownPath { .. }) if admin.is_litellm_call(request) => Ok(Target::Management),
        Ok(Target::Info(_)) if admin.is_litellm_call(request) && admin.has_admin_token(request) => {
            Ok(Target::Management)
        }
        other => other,
    }
}

pub(super) async fn serve(admin: &ClientCalls, incoming: Incoming) -> Response<ResponseBody> {
    admin.litellm(incoming.request, incoming.peer).await.map(ResponseBody::from_bytes)
}

pub(super) async fn own_requests(
    admin: &ClientCalls,
    ingress: Ingress<'_>,
    incoming: Incoming,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let (key, query) = key_info::holder(ingress, incoming, context).await?;
    Ok(admin.own_requests(key, query).await.map(ResponseBody::from_bytes))
}

/// Repeats a response's cost under LiteLLM's name, if its API is on.
pub(super) fn add_cost_header(admin: &ClientCalls, headers: &mut HeaderMap) {
    if admin.serves_litellm()
        && let Some(cost) = headers.get(COST_HEADER).cloned()
    {
        headers.insert(LITELLM_COST_HEADER, cost);
    }
}
