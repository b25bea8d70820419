//! Selects the Gateway listener for a request. A request can only use the routes attached to that listener.

use tollgate_crds::Door;

use super::Incoming;
use crate::config::Active;
use crate::request::refusal::Refusal;

/// Returns None if no Gateway serves the host on the port that the client connected to.
pub(crate) fn door(config: &Active, incoming: &Incoming) -> Result<Option<Door>, Refusal> {
    let Incoming { request, entrance, named, .. } = incoming;
    let host = super::host_of(request.uri(), request.headers());
    let door = config.snapshot.door(*entrance, &host);
    // Gateway API, `GatewaySpec.listeners`: the host must select the same listener as the connection's SNI.
    let begun_for = named.as_ref().filter(|named| ***named != *host);
    match begun_for.map(|named| config.snapshot.door(*entrance, named)) {
        Some(other) if door.is_some() && other != door => Err(Refusal::Misdirected { host }),
        Some(_) | None => Ok(door),
    }
}
