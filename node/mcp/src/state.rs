//! A node's MCP state: its connections to servers, and bounded caches.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tollgate_member::Member;
use tollgate_pipeline::gateway::Gateway;
use tollgate_pipeline::pools::{self, Resource};

use super::cache::Cache;
use super::connection::{Pool, Waiters};
use super::health::Health;
use super::list_cache::ListCache;
use super::session::StateCipher;

/// The max number of open streams for server-initiated messages.
const MAX_STREAMS: usize = 10_000;
/// How long a fact about a server is cached. The server may later be replaced by a different version.
const SERVER_TTL: Duration = Duration::from_mins(5);
/// How long a session is remembered as ended or lost.
const SESSION_TTL: Duration = Duration::from_hours(24);

/// A node's pipeline, with the state of its MCP proxy.
pub struct McpGateway {
    pub pipeline: Arc<Gateway>,
    pub mcp: McpState,
}

impl std::ops::Deref for McpGateway {
    type Target = Gateway;

    fn deref(&self) -> &Gateway {
        &self.pipeline
    }
}

/// The MCP state that all requests on a node share.
pub struct McpState {
    pub(super) cipher: StateCipher,
    pub pool: Pool,
    pub(super) waiters: Waiters,
    pub(super) health: Health,
    pub(super) list_cache: ListCache,
    pub(super) streams: Arc<pools::Pool>,
    /// For each server, whether it is stateless.
    pub(super) protocols: Cache<String, bool>,
    /// The servers that are not stateless, but issue no session IDs.
    pub(super) sessionless: Cache<String, ()>,
    /// For each server, the path to which it redirects.
    pub(super) redirects: Cache<String, String>,
    /// The servers that accept their bare token only as a bearer token.
    pub(super) needs_bearer: Cache<String, ()>,
    /// Exchanged access tokens, by a hash of the exchange settings and the user's token.
    pub(super) tokens: Cache<String, String>,
    /// The sessions that their clients have ended.
    pub(super) ended_sessions: Cache<String, ()>,
    /// The sessions that their servers have forgotten, by client session and server.
    pub(super) lost_sessions: Cache<(String, String), ()>,
    is_draining: AtomicBool,
}

impl McpState {
    /// `files` may define stdio servers.
    pub fn new(member: &Member, files: Vec<PathBuf>) -> Self {
        let identity = member.node.identity();
        Self {
            cipher: StateCipher::new(identity.secret().clone(), identity.name().cluster),
            pool: Pool::new(files),
            waiters: Waiters::default(),
            health: Health::new(),
            list_cache: ListCache::new(),
            streams: pools::Pool::new(Resource::Streams, MAX_STREAMS),
            protocols: Cache::new(SERVER_TTL),
            sessionless: Cache::new(SERVER_TTL),
            redirects: Cache::new(SERVER_TTL),
            needs_bearer: Cache::new(SERVER_TTL),
            tokens: Cache::new(Duration::ZERO),
            ended_sessions: Cache::new(SESSION_TTL),
            lost_sessions: Cache::new(SESSION_TTL),
            is_draining: AtomicBool::new(false),
        }
    }

    /// Ends the streams of server-initiated messages, and declines new work from other nodes.
    pub fn start_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }
}
