//! Selects the Gateway listener for a request. A request can only use the routes attached to that listener.

use tollgate_config::ActiveConfig;
use tollgate_crds::ListenerId;

use tollgate_pipeline::call::{self, Incoming};
use tollgate_pipeline::refusal::Refusal;

/// Returns None if no Gateway serves the host on the port that the client connected to.
pub(super) fn find(config: &ActiveConfig, incoming: &Incoming) -> Result<Option<ListenerId>, Refusal> {
    let Incoming { request, inbound_port, sni, .. } = incoming;
    let host = call::host_of(request.uri(), request.headers());
    let listener = config.snapshot.find_listener(*inbound_port, &host);
    // Gateway API, `GatewaySpec.listeners`: the host must select the same listener as the connection's SNI.
    let different_sni = sni.as_ref().filter(|sni| ***sni != *host);
    match different_sni.map(|sni| config.snapshot.find_listener(*inbound_port, sni)) {
        Some(other) if listener.is_some() && other != listener => Err(Refusal::Misdirected { host }),
        Some(_) | None => Ok(listener),
    }
}
