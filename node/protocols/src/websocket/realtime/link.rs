//! Reads the model and the protocol version from a Realtime handshake, and connects the session to a backend.

use bytes::Bytes;
use tollgate_api::objects::routes::RealtimeProtocol;
use tollgate_telemetry::context::RequestContext;

use crate::websocket::BETA_HEADER;
use crate::websocket::client::Client;
use crate::websocket::event::invalid;
use tollgate_pipeline::call::{Call, Ingress};
use tollgate_pipeline::driver::{RealtimeLink, session_content};
use tollgate_pipeline::refusal::Refusal;

/// The operation under which a session's turns are logged.
pub(super) const OPERATION: &str = "realtime";

/// Connects the client to a backend.
pub(crate) async fn open(
    client: &Client,
    ingress: Ingress<'_>,
    context: &mut RequestContext,
) -> Result<RealtimeLink, Refusal> {
    let mut call = client.handshake.without_body();
    call.set_content(session_content(&requested_model(&client.handshake)?, Bytes::new()))?;
    context.original_model.clone_from(&call.peek.written_model);
    ingress.authorize(call, context).await?.connect(protocol(&client.handshake), context).await
}

/// Reads the model from the query. Azure's SDKs name that parameter `deployment`.
fn requested_model(handshake: &Call) -> Result<String, Refusal> {
    let query = handshake.uri.query().unwrap_or_default();
    let find = |wanted: &str| {
        let (_, value) = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted)?;
        Some(value.into_owned())
    };
    if let Some(name) = ["call_id", "intent"].into_iter().find(|name| find(name).is_some()) {
        return Err(invalid(name, format!("the query parameter `{name}` is not supported")));
    }
    find("model")
        .or_else(|| find("deployment"))
        .ok_or_else(|| invalid("model", "the query parameter `model` is required"))
}

/// A client chooses the preview with OpenAI's beta header, or with Azure's dated path.
fn protocol(Call { headers, uri, .. }: &Call) -> RealtimeProtocol {
    let mut betas = headers.get_all(BETA_HEADER).iter().filter_map(|list| list.to_str().ok());
    let is_dated = !uri.path().contains("/v1/")
        && uri.query().unwrap_or_default().split('&').any(|pair| pair.starts_with("api-version="));
    if is_dated || betas.any(|list| list.contains("realtime=v1")) {
        RealtimeProtocol::Preview
    } else {
        RealtimeProtocol::Current
    }
}
