//! Accept: reads a request's body, once, and parses only the fields that routing and admission need.

mod body;
mod encoding;
mod turn;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Uri, header};
use hyper::body::Incoming as IncomingBody;
use tollgate_api::dropped::Dropped;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::{Malformed, Untranslatable};
use tollgate_api::peek::{PathParams, Peek};
use tollgate_config::ActiveConfig;
use tollgate_crds::ListenerId;
use tollgate_telemetry::context::RequestContext;

use crate::authenticate;
use crate::body_memory::MemoryPermit;
use crate::call::kind::Kind;
use crate::call::{
    Call, Incoming, Ingress, MAX_MODEL_BYTES, MODEL_HEADER, UnreadBody, Upgrade, host_of, max_body_bytes,
};
use crate::gateway::Gateway;
use crate::protocols::model::UpstreamTarget;
use crate::refusal::Refusal;
use encoding::Encoding;

/// Splits the request into its parts. For a model call, also reads and inspects the body.
pub async fn read(
    incoming: Incoming,
    UpstreamTarget { kind, path_params, adapter }: UpstreamTarget,
    ingress: Ingress<'_>,
    context: &mut RequestContext,
) -> Result<Call, Refusal> {
    let (mut parts, body) = incoming.request.into_parts();
    let (body, permit, peek, unread_body) = if let Kind::Model(endpoint) = kind {
        context.operation = endpoint.operation();
        let (mut body, permit) = read_model_body(ingress, &mut parts, body).await?;
        context.request_bytes = body.len();
        let mut dropped = Dropped::default();
        if let Some(adapter) = &adapter {
            // Translation takes CPU and memory, so authenticate the client first.
            Box::pin(authenticate::authenticate_for_listener(ingress, (&parts.headers, &parts.uri), None))
                .await?;
            if parts.headers.contains_key("x-amzn-bedrock-guardrailidentifier") {
                let message = "a guardrail cannot be applied, because another provider may serve the request";
                return Err(Refusal::Malformed(Malformed::at("guardrailIdentifier", message)));
            }
            let adapted = adapter.request(&mut parts.headers, body, &mut dropped);
            body = adapted.map_err(|Untranslatable { message, param }| {
                Refusal::Malformed(Malformed { message, param })
            })?;
        }
        let mut peek = Peek { dropped, ..peek(endpoint, path_params.as_ref(), &parts, &body)? };
        adapter.inspect(|adapter| adapter.mark(&mut peek));
        context.original_model.clone_from(&peek.model);
        context.streamed = peek.stream;
        set_model(&mut parts.headers, &peek.model)?;
        (body, permit, peek, None)
    } else {
        let unread = Box::new(UnreadBody { body, upgrade: Upgrade::from_request(&mut parts) });
        (Bytes::new(), ingress.gateway.limits.body_memory.empty_permit(), Peek::default(), Some(unread))
    };
    Ok(Call {
        kind,
        host: host_of(&parts.uri, &parts.headers),
        method: parts.method,
        headers: parts.headers,
        uri: parts.uri,
        source: incoming.peer.ip(),
        inbound_port: incoming.inbound_port,
        listener: ingress.listener,
        body,
        unread_body,
        peek,
        session_tokens: None,
        _permit: permit,
    })
}

async fn read_model_body(
    ingress @ Ingress { gateway, config, listener }: Ingress<'_>,
    parts: &mut Parts,
    body: IncomingBody,
) -> Result<(Bytes, MemoryPermit), Refusal> {
    let encoding = Encoding::take(&mut parts.headers)?;
    let (limits, max_bytes) = (&gateway.limits, max_body_bytes(gateway, config, listener));
    let request = (&parts.headers, &parts.uri);
    let authenticate =
        async || Box::pin(authenticate::authenticate_for_listener(ingress, request, None)).await.map(drop);
    let (body, permit) = body::read(body, limits, max_bytes, authenticate).await?;
    match encoding {
        Encoding::Identity => Ok((body, permit)),
        Encoding::Gzip => {
            // A small body can expand up to the limit, so authenticate the client before decompressing.
            authenticate().await?;
            Box::pin(encoding::gunzip(body, max_bytes, limits.body_memory.empty_permit())).await
        }
    }
}

pub(crate) fn peek(
    endpoint: Endpoint,
    path_params: Option<&PathParams>,
    parts: &Parts,
    body: &Bytes,
) -> Result<Peek, Refusal> {
    let peek = if let Some(path_params) = path_params {
        let as_list = path_params.stream && !requests_sse(&parts.uri);
        tollgate_api::peek::peek_gemini(path_params, body).map(|peek| Peek { as_list, ..peek })
    } else {
        let content_type = parts.headers.get(header::CONTENT_TYPE);
        let content_type = content_type.and_then(|value| value.to_str().ok()).unwrap_or_default();
        tollgate_api::peek::peek_by_content_type(endpoint, content_type, body)
    };
    let peek = peek.map_err(Refusal::Malformed)?;
    if peek.model.len() > MAX_MODEL_BYTES {
        let message = format!("`model` has {} bytes; the limit is {MAX_MODEL_BYTES}", peek.model.len());
        return Err(Refusal::Malformed(Malformed::at("model", message)));
    }
    Ok(peek)
}

/// Whether the query has `alt=sse`. Without it, Google's API streams one JSON array instead of events.
fn requests_sse(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|pair| pair == "alt=sse")
}

/// A model name that is not a valid header value cannot match any rule, so it is an unknown model.
pub(crate) fn set_model(headers: &mut HeaderMap, model: &str) -> Result<(), Refusal> {
    let value = HeaderValue::from_str(model)
        .map_err(|_| Refusal::UnknownModel { model: model.escape_default().to_string() })?;
    headers.insert(MODEL_HEADER, value);
    Ok(())
}

impl UnreadBody {
    /// Reads the body of an authenticated request, up to the listener's limit.
    pub(crate) async fn read(
        self,
        gateway: &Gateway,
        config: &ActiveConfig,
        listener: Option<ListenerId>,
    ) -> Result<(Bytes, MemoryPermit), Refusal> {
        body::read(self.body, &gateway.limits, max_body_bytes(gateway, config, listener), async || Ok(()))
            .await
    }
}
