//! A node's MCP state: its connections to servers, and bounded caches.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::member::Member;
use tollgate_oauth::Grants;
use tollgate_pipeline::pools::{self, Resource};
use tollgate_pipeline::state::gateway::Gateway;

use super::broker::{Broker, BrokerState, Pool, Waiters};
use super::cache::Cache;
use super::health::Health;
use super::list_cache::ListCache;
use super::session::StateCipher;
use super::transport::{HttpClient, SERVER_TTL, ServerCaches};

/// The max number of open streams for server-initiated messages.
const MAX_STREAMS: usize = 10_000;
/// How long a session is remembered as ended or lost.
const SESSION_TTL: Duration = Duration::from_hours(24);

/// A node's pipeline, with the state of its MCP proxy.
pub struct McpGateway {
    pub pipeline: Arc<Gateway>,
    pub mcp: McpState,
}

impl McpGateway {
    /// A handle to the connections that the gateway owns.
    pub(crate) fn broker(&self) -> Broker {
        Broker { pipeline: Arc::clone(&self.pipeline), state: Arc::clone(&self.mcp.broker) }
    }

    /// The client for direct requests to servers.
    pub(crate) fn http(&self) -> HttpClient<'_> {
        HttpClient { pipeline: &self.pipeline, servers: &self.mcp.servers }
    }
}

impl std::ops::Deref for McpGateway {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.pipeline
    }
}

/// The MCP state that all requests on a node share.
pub struct McpState {
    pub(super) cipher: Arc<StateCipher>,
    /// The connections to servers that the gateway owns.
    pub pool: Arc<Pool>,
    pub(super) broker: Arc<BrokerState>,
    pub(super) servers: Arc<ServerCaches>,
    /// Which servers were slow or are being probed.
    pub(super) health: Health,
    pub(super) list_cache: Arc<ListCache>,
    /// Limits the open streams to `MAX_STREAMS`.
    pub(super) streams: Arc<pools::Pool>,
    /// The servers that are not stateless, but issue no session IDs.
    pub(super) sessionless: Cache<String, ()>,
    /// Exchanged access tokens, by a hash of the exchange settings and the user's token.
    pub(super) tokens: Cache<String, String>,
    /// The tokens of users who have signed in to servers.
    pub grants: Grants,
    /// The sessions that their clients have ended.
    pub(super) ended_sessions: Cache<String, ()>,
    /// The sessions that their servers have forgotten, by client session and server.
    pub(super) lost_sessions: Cache<(String, String), ()>,
}

impl McpState {
    /// `files` may define stdio servers.
    pub fn new(member: &Member, grants: Grants, files: Vec<PathBuf>) -> Self {
        let cipher = Arc::new(StateCipher::new(member.node.keyring().clone()));
        let pool = Arc::new(Pool::new(files));
        let list_cache = Arc::new(ListCache::new());
        let servers = Arc::new(ServerCaches::new());
        let broker = Arc::new(BrokerState {
            pool: Arc::clone(&pool),
            waiters: Waiters::default(),
            cipher: Arc::clone(&cipher),
            list_cache: Arc::clone(&list_cache),
            servers: Arc::clone(&servers),
        });

        Self {
            cipher,
            pool,
            broker,
            servers,
            health: Health::new(),
            list_cache,
            streams: pools::Pool::new(Resource::Streams, MAX_STREAMS),
            sessionless: Cache::new(SERVER_TTL),
            // The default TTL is unused, because each token is inserted with its own lifetime.
            tokens: Cache::new(Duration::ZERO),
            grants,
            ended_sessions: Cache::new(SESSION_TTL),
            lost_sessions: Cache::new(SESSION_TTL),
        }
    }
}
