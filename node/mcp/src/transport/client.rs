//! The HTTP client for MCP servers, and what it has learned about each server.

use std::time::Duration;

use tollgate_pipeline::state::gateway::Gateway;

use crate::cache::Cache;

/// How long a fact about a server is cached. The server may later be replaced by a different version.
pub(crate) const SERVER_TTL: Duration = Duration::from_mins(5);

/// What is needed to send a request to a server.
#[derive(Clone, Copy)]
pub(crate) struct HttpClient<'a> {
    pub(crate) pipeline: &'a Gateway,
    pub(crate) servers: &'a ServerCaches,
}

/// Facts about HTTP servers, by `Target::key`.
pub(crate) struct ServerCaches {
    /// For each server, whether it is stateless.
    pub(crate) is_stateless: Cache<String, bool>,
    /// For each server, the path to which it redirects.
    pub(super) redirects: Cache<String, String>,
    /// The servers whose configured `Authorization` value works only with `Bearer ` in front.
    pub(super) needs_bearer: Cache<String, ()>,
}

impl ServerCaches {
    pub(crate) fn new() -> Self {
        Self {
            is_stateless: Cache::new(SERVER_TTL),
            redirects: Cache::new(SERVER_TTL),
            needs_bearer: Cache::new(SERVER_TTL),
        }
    }
}
