//! A node's MCP state: the cipher for session IDs, and caches of server protocols, sessions and tokens. A client's
//! session is stored only in its session ID, so any node can serve it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use hashbrown::HashMap;
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tollgate_cluster::identity::ClusterId;
use tollgate_cluster::identity::secret::{ClusterSecret, Purpose};
use tollgate_crds::TokenExchange;

use super::lists::Lists;
use super::questions::Questions;
use crate::member::Member;

/// The max number of open streams for server-initiated messages.
const MOST_STREAMS: usize = 10_000;
/// How long a server's protocol is cached. The server may later be replaced by a different version.
const KNOWN_FOR: Duration = Duration::from_mins(5);
/// The max size of each cache. A full protocol or session cache is cleared; a full token cache drops expired tokens.
const MOST_KNOWN: usize = 10_000;
/// A token is treated as expired this long before its real expiry.
const SPARE: Duration = Duration::from_secs(30);
/// The gateway never issues a longer ID.
const LONGEST_ID: usize = 64 * 1024;

/// Encrypts and authenticates the state that clients store for the gateway.
#[derive(Clone)]
pub(super) struct Vault {
    secret: ClusterSecret,
    cluster: ClusterId,
}

/// The MCP state that all requests on a node share.
pub(crate) struct McpState {
    pub(super) vault: Vault,
    pub(crate) questions: Questions,
    pub(super) lists: Lists,
    streams: Arc<Semaphore>,
    stateless: Mutex<HashMap<String, (bool, Instant)>>,
    /// Gateway-owned sessions, keyed by server key and session key.
    sessions: Mutex<HashMap<(String, String), Leg>>,
    /// Exchanged access tokens and their expiry, keyed by a hash of the exchange settings and the user's token.
    tokens: Mutex<HashMap<Vec<u8>, (String, Instant)>>,
}

/// A client's session, which is encrypted into its session ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Session {
    /// The consumer that opened the session. No other consumer may use it.
    pub(super) subject: String,
    /// One session for each participating server.
    pub(super) legs: Vec<Leg>,
    /// The client's capabilities, as JSON.
    #[serde(default)]
    pub(super) capabilities: String,
}

/// A session with one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leg {
    /// The server's name.
    pub(super) server: String,
    /// The server's session ID. `None` if the server issued none.
    pub(super) id: Option<String>,
    /// The negotiated protocol version. `None` means the client's version.
    pub(super) version: Option<String>,
    /// The address of the endpoint that opened the session. Other replicas of the server do not know the session.
    pub(super) address: String,
}

impl Vault {
    /// Encrypts a session or a call's `requestState`. The result is valid only for `scope`, which includes the route.
    pub(super) fn seal(&self, route: &str, what: &impl Serialize) -> String {
        let plain = serde_json::to_vec(what).expect("serializing to JSON cannot fail");
        BASE64.encode(self.secret.seal_as(self.cluster, Purpose::Sessions, (&plain, route)))
    }

    /// Decrypts a value. Returns `None` if it is malformed or was encrypted by another cluster or for another scope.
    pub(super) fn open<T: DeserializeOwned>(&self, route: &str, id: &str) -> Option<T> {
        let sealed = BASE64.decode(id).ok().filter(|_| id.len() <= LONGEST_ID)?;
        let plain = self.secret.open_as(self.cluster, Purpose::Sessions, (&sealed, route)).ok()?;
        serde_json::from_slice(&plain).ok()
    }
}

impl McpState {
    pub(crate) fn new(member: &Member) -> Self {
        let home = member.node.home();
        Self {
            vault: Vault { secret: home.secret().clone(), cluster: home.name().cluster },
            questions: Questions::default(),
            lists: Lists::default(),
            streams: Arc::new(Semaphore::new(MOST_STREAMS)),
            stateless: Mutex::default(),
            sessions: Mutex::default(),
            tokens: Mutex::default(),
        }
    }

    /// Exchanges a user's token for an access token to a server (RFC 8693), and caches the result.
    pub(super) async fn exchanged(&self, exchange: &TokenExchange, token: &str) -> Result<String, String> {
        let TokenExchange { endpoint, client, fields, .. } = exchange;
        let client = client.as_ref().map_or("", |(id, _)| id);
        let key =
            digest(&SHA256, format!("{endpoint} {client} {fields:?} {token}").as_bytes()).as_ref().to_vec();
        let now = Instant::now();
        let all = || self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((token, _)) = all().get(&key).filter(|(_, end)| *end > now) {
            return Ok(token.clone());
        }
        let (token, life) = tollgate_upstream::exchanged(exchange, token).await?;
        let mut all = all();
        if all.len() >= MOST_KNOWN {
            all.retain(|_, (_, end)| *end > now);
        }
        if all.len() < MOST_KNOWN {
            all.insert(key, (token.clone(), now + life.saturating_sub(SPARE)));
        }
        Ok(token)
    }

    /// Returns a permit for one more open stream, or `None` at the limit.
    pub(super) fn stream(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.streams).try_acquire_owned().ok()
    }

    /// Whether a server is stateless, or `None` if that is not cached.
    pub(super) fn is_stateless(&self, server: &str) -> Option<bool> {
        let known = self.stateless.lock().unwrap_or_else(PoisonError::into_inner);
        known
            .get(server)
            .filter(|(_, since)| since.elapsed() < KNOWN_FOR)
            .map(|(is_stateless, _)| *is_stateless)
    }

    /// Caches whether a server is stateless.
    pub(super) fn learn(&self, server: String, is_stateless: bool) {
        let mut known = self.stateless.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= MOST_KNOWN {
            known.clear();
        }
        known.insert(server, (is_stateless, Instant::now()));
    }

    /// Returns the cached gateway-owned session with a server.
    pub(super) fn kept(&self, server: &str, subject: &str) -> Option<Leg> {
        let sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        sessions.get(&(server.to_owned(), subject.to_owned())).cloned()
    }

    /// Caches a gateway-owned session, or removes it if `session` is `None`.
    pub(super) fn keep(&self, server: &str, subject: &str, leg: Option<Leg>) {
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (server.to_owned(), subject.to_owned());
        if sessions.len() >= MOST_KNOWN {
            sessions.clear();
        }
        match leg {
            Some(leg) => sessions.insert(key, leg),
            None => sessions.remove(&key),
        };
    }
}
