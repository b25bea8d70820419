//! A route's settings for stored objects and for session affinity.
//!
//! A stored object is something that a provider keeps for later requests, such as a file. The gateway can give clients
//! its own ID for an object instead of the provider's, so that the object has an owner.

/// How a route treats objects that providers store, and the conversations that use them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ObjectPolicy {
    /// Which IDs clients receive and may send.
    pub ids: ObjectIds,
    /// Who owns a new object.
    pub sharing: ObjectSharing,
    /// Whether a conversation stays on one backend and key.
    pub affinity: SessionAffinity,
}

/// Which IDs clients receive and may send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObjectIds {
    /// Clients receive the gateway's IDs. Model requests may also contain the provider's IDs.
    #[default]
    Gateway,
    /// Like `Gateway`, but the provider's IDs are refused.
    GatewayOnly,
    /// Clients receive the provider's IDs, which have no owner.
    Provider,
}

/// Who owns a new object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ObjectSharing {
    /// The consumer that creates it.
    #[default]
    Consumer,
    /// That consumer's team, if it has one.
    Team,
}

/// Whether a conversation stays on one backend and key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionAffinity {
    /// A conversation stays on its backend and key while they are healthy.
    #[default]
    Enabled,
    /// All requests of a consumer or team go to the account that stores its files.
    Owner,
    /// Each request is balanced by itself.
    Disabled,
}
