//! Reads a route's settings for stored objects, such as files and responses that a provider keeps: which IDs clients
//! see, who shares the objects, and whether a session stays at one backend. The settings are annotations, because the
//! route's schema has no fields for them.

use super::annotations::choice;
use crate::snapshot::{ObjectIds, ObjectPolicy, ObjectSharing, SessionAffinity};
use crate::{Loaded, Problem};

const IDS: &str = "tollgate.dev/object-ids";
const SHARING: &str = "tollgate.dev/object-sharing";
const AFFINITY: &str = "tollgate.dev/session-affinity";

/// Reads the settings. An invalid value is reported, and the route is served with the most restrictive one.
pub(super) fn read(route: &Loaded, problems: &mut Vec<Problem>) -> ObjectPolicy {
    // An unknown annotation with a similar name is probably a typo.
    for name in route.metadata().annotations.keys() {
        let is_similar = name.starts_with("tollgate.dev/object") || name.starts_with("tollgate.dev/session");
        let is_known = [IDS, SHARING, AFFINITY].contains(&name.as_str());
        if is_similar && !is_known {
            let field = format!("metadata.annotations[{name}]");
            problems.push(route.ignored(&field, format!("{IDS}, {SHARING} or {AFFINITY}")));
        }
    }

    let ids = [
        ("gateway-only", ObjectIds::GatewayOnly),
        ("gateway", ObjectIds::Gateway),
        ("provider", ObjectIds::Provider),
    ];
    let sharing = [("consumer", ObjectSharing::Consumer), ("team", ObjectSharing::Team)];
    let affinity = [
        ("enabled", SessionAffinity::Enabled),
        ("owner", SessionAffinity::Owner),
        ("disabled", SessionAffinity::Disabled),
    ];
    ObjectPolicy {
        ids: choice(route, IDS, &ids, problems),
        sharing: choice(route, SHARING, &sharing, problems),
        affinity: choice(route, AFFINITY, &affinity, problems),
    }
}
