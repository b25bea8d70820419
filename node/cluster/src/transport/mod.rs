//! The transport between nodes: gRPC over mutual TLS 1.3 on the cluster port, with a custom message encoding.
//!
//! ```text
//!           ┌ ALPN tollgate-join/1 ─▶ join service ─▶ Join       authenticated by the join token; no other RPC
//!  accept ──┤
//!           └ ALPN tollgate/1 ──────▶ peer service ─▶ handler    authenticated by the node's certificate, which is
//!                                                                checked against the call header
//! ```
//!
//! 1. Only a caller with a certificate of this cluster reaches a handler.
//! 2. Every call names the cluster, the sender and the recipient. It is refused if any of them is wrong, because an
//!    address can be reassigned to another node.
//! 3. Connections, streams per connection, message sizes, handshakes and response times all have limits. A call times
//!    out on lack of [`progress`], not on total time. The [`monitor`] closes connections that a silent partition leaves
//!    open.
//! 4. A node that is not directly reachable is reached through another member ([`peer_relay`]), with end-to-end TLS.
//! 5. An error tells whether the call may have taken effect. After a connection error, or any refusal other than
//!    `OutcomeUnknown`, it has not.
//!
//! This module treats Raft messages as bytes. The `raft` module encodes and decodes them.

pub mod call;
mod client;
mod codec;
mod connect;
pub(crate) mod envelope;
mod frames;
pub mod handlers;
mod incoming;
mod interruptible;
pub mod join;
mod join_service;
mod lane;
mod method;
mod monitor;
pub(crate) mod peer_relay;
mod peer_service;
pub(crate) mod progress;
pub mod refusal;
pub mod rtt;
mod server;
#[cfg(test)]
pub(crate) mod testing;
pub mod tls;
#[cfg(test)]
mod trust_test;
mod verify;
pub mod wallet;

pub use self::call::CallError;
pub use self::client::Peers;
pub use self::handlers::{Caller, Handlers};
pub use self::incoming::ForeignCall;
pub use self::join_service::{Applicant, JoinCredentials, JoinHooks};
pub use self::lane::{Lane, Target};
pub use self::method::Method;
pub use self::refusal::Refusal;
pub use self::server::{Server, Setup};
pub use self::tls::{Credentials, Keys};
pub use self::verify::KnownKeys;
