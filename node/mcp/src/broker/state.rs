//! The state that all of the broker's connections to MCP servers share on one node, and the handle to it.

use std::sync::Arc;

use tollgate_pipeline::state::gateway::Gateway;

use super::{Pool, Waiters};
use crate::list_cache::ListCache;
use crate::session::StateCipher;
use crate::transport::{HttpClient, ServerCaches};

/// A handle to this node's connections. Every connection and running operation holds a clone.
#[derive(Clone)]
pub(crate) struct Broker {
    pub(crate) pipeline: Arc<Gateway>,
    pub(crate) state: Arc<BrokerState>,
}

/// The connections, the calls that wait on them, and the caches that they keep up to date.
pub(crate) struct BrokerState {
    pub(crate) pool: Arc<Pool>,
    pub(crate) waiters: Waiters,
    /// Encrypts the `requestState` of suspended calls.
    pub(crate) cipher: Arc<StateCipher>,
    /// A connection invalidates a server's lists when the server reports a change.
    pub(crate) list_cache: Arc<ListCache>,
    pub(crate) servers: Arc<ServerCaches>,
}

impl Broker {
    /// This node's ID in the cluster.
    pub(super) fn node_id(&self) -> u64 {
        self.pipeline.member.node.id()
    }

    pub(super) fn http(&self) -> HttpClient<'_> {
        HttpClient { pipeline: &self.pipeline, servers: &self.state.servers }
    }
}
