//! Serves the model APIs over HTTP: reads the request, and passes it through authorization, admission and the call to
//! a backend. Only the fields that routing and admission need are parsed here. They are called the request's `Peek`.

use std::sync::Arc;

use http::{Response, Uri, header};
use tollgate_api::dropped::Dropped;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::{Malformed, Untranslatable};
use tollgate_api::exchange::Adapter;
use tollgate_api::peek::{self, PathParams, Peek};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress};
use tollgate_pipeline::refusal::Refusal;

/// What the path determines about a model request.
pub struct ModelTarget {
    pub endpoint: Endpoint,
    /// The model and the streaming mode, for APIs that have them in the path.
    pub path_params: Option<PathParams>,
    /// Set for the paths of cloud SDKs.
    pub adapter: Option<Arc<Adapter>>,
}

impl From<Endpoint> for ModelTarget {
    fn from(endpoint: Endpoint) -> Self {
        Self { endpoint, path_params: None, adapter: None }
    }
}

/// Serves one request.
pub async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    target: &ModelTarget,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    context.operation = target.endpoint.operation();
    let mut call = Call::new(ingress, incoming, Kind::Model(target.endpoint));
    if let Err(refusal) = read(ingress, &mut call, target, context).await {
        // The request is refused before authentication. Its record still names the client, so that it can be found.
        Box::pin(ingress.attribute(&call, context)).await;
        return Err(refusal);
    }

    context.original_model.clone_from(&call.peek.written_model);
    context.streamed = call.peek.stream;
    let authorized = ingress.authorize(call, context).await?;
    authorized.call_model(context).await
}

/// Reads the body, and parses the fields that routing and admission need.
async fn read(
    ingress: Ingress<'_>,
    call: &mut Call,
    target: &ModelTarget,
    context: &mut RequestContext,
) -> Result<(), Refusal> {
    ingress.read_body(call).await?;
    context.request_bytes = call.body.len();
    let peek = match &target.adapter {
        Some(adapter) => Box::pin(adapt(ingress, call, target, adapter)).await?,
        None => call.memory.owner().run_sized(Effort::Skim, call.body.len(), || parse(call, target)).await?,
    };
    call.set_peek(peek)
}

/// Converts the request of a cloud SDK to one of the dialects.
async fn adapt(
    ingress: Ingress<'_>,
    call: &mut Call,
    target: &ModelTarget,
    adapter: &Adapter,
) -> Result<Peek, Refusal> {
    ingress.require_client(call).await?;
    if call.headers.contains_key("x-amzn-bedrock-guardrailidentifier") {
        let message = "a guardrail cannot be applied, because another provider may serve the request";
        return Err(Refusal::Malformed(Malformed::at("guardrailIdentifier", message)));
    }

    // Collects the fields that the conversion leaves out.
    let mut dropped = Dropped::default();
    let Call { memory, body, headers, .. } = call;
    let convert = || adapter.request(headers, body.clone(), &mut dropped);
    let (converted, _parsing_memory) = memory.parse(body, convert).await?;
    call.body = converted
        .map_err(|Untranslatable { message, param }| Refusal::Malformed(Malformed { message, param }))?;
    let peek = call.memory.owner().run_sized(Effort::Skim, call.body.len(), || parse(call, target)).await?;

    let mut peek = Peek { dropped, ..peek };
    // Later steps must know how this request differs from one that a client sent in the dialect itself.
    adapter.mark(&mut peek);
    Ok(peek)
}

/// Extracts the model, the streaming mode and the other routing fields from the body or the path.
fn parse(call: &Call, target: &ModelTarget) -> Result<Peek, Refusal> {
    let peek = if let Some(path_params) = &target.path_params {
        let as_list = path_params.stream && !requests_sse(&call.uri);
        peek::peek_gemini(path_params, &call.body).map(|peek| Peek { as_list, ..peek })
    } else {
        let content_type = call.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        peek::peek_by_content_type(target.endpoint, content_type.unwrap_or_default(), &call.body)
    };
    peek.map_err(Refusal::Malformed)
}

/// Whether the query has `alt=sse`. Without it, Google's API streams one JSON array instead of events.
fn requests_sse(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|pair| pair == "alt=sse")
}
