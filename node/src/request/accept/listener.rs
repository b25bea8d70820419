//! Which listener of which Gateway takes a request. What hangs at another is not to be had here.

use tollgate_crds::Door;

use super::Incoming;
use crate::config::Active;
use crate::request::refusal::Refusal;

/// None: no Gateway serves the host where the client came in.
pub(crate) fn door(config: &Active, incoming: &Incoming) -> Result<Option<Door>, Refusal> {
    let Incoming { request, entrance, named, .. } = incoming;
    let host = super::host_of(request.uri(), request.headers());
    let door = config.snapshot.door(*entrance, &host);
    // Gateway API, `GatewaySpec.listeners`: a connection that was begun for one listener leads to no other.
    let begun_for = named.as_ref().filter(|named| ***named != *host);
    match begun_for.map(|named| config.snapshot.door(*entrance, named)) {
        Some(other) if door.is_some() && other != door => Err(Refusal::Misdirected { host }),
        Some(_) | None => Ok(door),
    }
}
