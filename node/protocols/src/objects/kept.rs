//! Deletes a Responses API response that the gateway stores itself, because the provider does not store it.

use http::Response;
use serde_json::json;
use tollgate_pipeline::call::{Call, Ingress};
use tollgate_pipeline::driver::Wanted;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::{Checked, ResponseBody};
use tollgate_telemetry::context::RequestContext;

/// Serves `DELETE /v1/responses/{id}`.
pub(super) async fn delete(
    ingress: Ingress<'_>,
    mut call: Call,
    id: &str,
    context: &mut RequestContext,
) -> Result<Checked<Response<ResponseBody>>, Refusal> {
    // The client may authenticate as a different consumer for each group of routes, so each identity (grant) is tried.
    for grant in ingress.grants(&mut call, Wanted::ALL, context).await? {
        if grant.delete_turn(id).await? {
            let deleted = json!({"id": id, "object": "response", "deleted": true});
            let steps = grant.admit(context).await?.response_steps(context);
            return steps.apply(Ok(crate::json(deleted.to_string().into()))).await;
        }
    }
    Err(Refusal::unknown_object(id, None))
}
