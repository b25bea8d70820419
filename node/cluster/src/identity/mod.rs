//! Node identity and authentication: cluster ID, node ID, certificates, the join token and the directory that stores
//! them.
//!
//! ```text
//!  data directory (0700, one process)
//!    lock        held while a process runs; contains its PID
//!    identity    cluster, node, incarnation, cluster secret, certificate and key; replaced atomically
//!    later-keys  the versions of the cluster secret after the first, if there are any
//!    joining     request ID and key of a join in progress, so that a retry is recognized as the same node
//!    join-token  the token that other nodes use to join; named join-token.wrapped if there is a wrapping key
//!    restored    the state from a backup, until the node's first start
//! ```
//!
//! **Certificate authority.** The first node creates the cluster CA. Any node must be able to admit a new one, so the
//! CA key is in the replicated state. It is encrypted with a key derived from the cluster secret, which each node
//! receives when it joins. A node can therefore renew its own certificate. A compromised node can impersonate all
//! others, but it already has the full replicated state.

pub mod authority;
mod cluster_id;
pub mod directory;
pub(crate) mod envelope;
mod joining;
mod leaf;
mod name;
pub mod node_identity;
mod record;
pub mod secret;
pub mod token;
mod token_file;
pub mod wrapping;

pub use self::cluster_id::ClusterId;
pub use self::joining::{Admitted, JoinGrant, JoiningNode};
pub use self::leaf::Leaf;
pub use self::name::NodeName;
pub(crate) use self::name::{join_server_name, requested_cluster};

/// Decodes exactly `N` bytes. Rejects uppercase digits, so that an id or a token has only one spelling.
fn decode_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    if text.bytes().any(|digit| digit.is_ascii_uppercase()) {
        return None;
    }
    Some(bytes)
}
