//! Selects the Gateway listener for a request. A request can only use the routes attached to that listener.

use tollgate_config::ActiveConfig;
use tollgate_crds::{Listener, ListenerId};

use tollgate_pipeline::call::{self, Incoming};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::gateway::Gateway;

/// Returns None if no Gateway serves the host on the port that the client connected to.
pub(super) fn find(config: &ActiveConfig, incoming: &Incoming) -> Result<Option<ListenerId>, Refusal> {
    let Incoming { request, inbound_port, sni, .. } = incoming;
    let host = call::host_of(request.uri(), request.headers());
    let listener = config.snapshot.find_listener(*inbound_port, &host);
    // Gateway API, `GatewaySpec.listeners`: the host must select the same listener as the connection's SNI.
    if listener.is_some()
        && let Some(sni) = sni
        && **sni != *host
        && config.snapshot.find_listener(*inbound_port, sni) != listener
    {
        return Err(Refusal::Misdirected { host: host.into_owned() });
    }
    Ok(listener)
}

/// Sets the client's address to the one that trusted proxies report.
pub(super) fn detect_address(
    gateway: &Gateway,
    listener: Option<&Listener>,
    incoming: &mut Incoming,
) -> Result<(), Refusal> {
    let own = listener.and_then(|listener| listener.address_detection.as_ref());
    let detection = own.unwrap_or(&gateway.reverse_proxy.address_detection);
    let missing =
        || Refusal::Denied { reason: "the proxy has not sent the client's address".to_owned(), client: None };
    incoming.remote.address =
        detection.client(incoming.peer.ip(), incoming.request.headers()).ok_or_else(missing)?;
    Ok(())
}
