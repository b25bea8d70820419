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

use super::list_cache::ListCache;
use super::pending_calls::PendingCalls;
use crate::member::Member;

/// The max number of open streams for server-initiated messages.
const MAX_STREAMS: usize = 10_000;
/// How long a server's protocol is cached. The server may later be replaced by a different version.
const PROTOCOL_CACHE_TTL: Duration = Duration::from_mins(5);
/// The max size of each cache. A full protocol or session cache is cleared; a full token cache drops expired tokens.
const MAX_CACHE_ENTRIES: usize = 10_000;
/// A token is treated as expired this long before its real expiry.
const TOKEN_EXPIRY_MARGIN: Duration = Duration::from_secs(30);
/// The max length of a session ID. The gateway never issues a longer one.
const MAX_ID_BYTES: usize = 64 * 1024;

/// Identifies a session that the gateway opened itself: the server, then the consumer and its client capabilities.
pub(super) type SessionKey = (String, String);

/// Encrypts and authenticates the state that clients store for the gateway.
#[derive(Clone)]
pub(super) struct StateCipher {
    secret: ClusterSecret,
    cluster: ClusterId,
}

/// The MCP state that all requests on a node share.
pub(crate) struct McpState {
    pub(super) cipher: StateCipher,
    /// The calls that are waiting for a client's response, for example to an elicitation.
    pub(crate) pending_calls: PendingCalls,
    pub(super) list_cache: ListCache,
    streams: Arc<Semaphore>,
    /// For each server: whether it is stateless, and when that was cached.
    stateless: Mutex<HashMap<String, (bool, Instant)>>,
    /// The sessions that the gateway opened itself, for clients that have none with the server.
    sessions: Mutex<HashMap<SessionKey, BackendSession>>,
    /// Exchanged access tokens and their expiry, keyed by a hash of the exchange settings and the user's token.
    tokens: Mutex<HashMap<Vec<u8>, (String, Instant)>>,
}

/// A client's session, which is encrypted into its session ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClientSession {
    /// The consumer that opened the session. No other consumer may use it.
    pub(super) subject: String,
    /// The client's session with each server that initialized successfully.
    pub(super) legs: Vec<BackendSession>,
    /// The client's capabilities, as JSON.
    #[serde(default)]
    pub(super) capabilities: String,
}

/// A session with one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackendSession {
    /// The server's name.
    pub(super) server: String,
    /// The server's session ID. `None` if the server issued none.
    pub(super) id: Option<String>,
    /// The negotiated protocol version. `None` means the client's version.
    pub(super) version: Option<String>,
    /// The address of the endpoint that opened the session. Other replicas of the server do not know the session.
    pub(super) address: String,
}

impl StateCipher {
    /// Encrypts a session or a call's `requestState`. The result is valid only for `scope`, which includes the route.
    pub(super) fn encrypt(&self, scope: &str, value: &impl Serialize) -> String {
        let plaintext = serde_json::to_vec(value).expect("serializing to JSON cannot fail");
        BASE64.encode(self.secret.encrypt_named(self.cluster, Purpose::Sessions, (&plaintext, scope)))
    }

    /// Decrypts a value. Returns `None` if it is malformed or was encrypted by another cluster or for another scope.
    pub(super) fn decrypt<T: DeserializeOwned>(&self, scope: &str, id: &str) -> Option<T> {
        let ciphertext = BASE64.decode(id).ok().filter(|_| id.len() <= MAX_ID_BYTES)?;
        let plaintext =
            self.secret.decrypt_named(self.cluster, Purpose::Sessions, (&ciphertext, scope)).ok()?;
        serde_json::from_slice(&plaintext).ok()
    }
}

impl McpState {
    pub(crate) fn new(member: &Member) -> Self {
        let identity = member.node.identity();
        Self {
            cipher: StateCipher { secret: identity.secret().clone(), cluster: identity.name().cluster },
            pending_calls: PendingCalls::default(),
            list_cache: ListCache::default(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            stateless: Mutex::default(),
            sessions: Mutex::default(),
            tokens: Mutex::default(),
        }
    }

    /// Exchanges a user's token for an access token to a server (RFC 8693), and caches the result.
    pub(super) async fn exchange_token(
        &self,
        exchange: &TokenExchange,
        token: &str,
    ) -> Result<String, String> {
        let TokenExchange { endpoint, client, fields, .. } = exchange;
        let client = client.as_ref().map_or("", |(id, _)| id);
        let key =
            digest(&SHA256, format!("{endpoint} {client} {fields:?} {token}").as_bytes()).as_ref().to_vec();
        let now = Instant::now();
        let cache = || self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((token, _)) = cache().get(&key).filter(|(_, expires_at)| *expires_at > now) {
            return Ok(token.clone());
        }
        let (token, lifetime) = tollgate_upstream::exchange_token(exchange, token).await?;
        let mut cache = cache();
        if cache.len() >= MAX_CACHE_ENTRIES {
            cache.retain(|_, (_, expires_at)| *expires_at > now);
        }
        if cache.len() < MAX_CACHE_ENTRIES {
            cache.insert(key, (token.clone(), now + lifetime.saturating_sub(TOKEN_EXPIRY_MARGIN)));
        }
        Ok(token)
    }

    /// Returns a permit for one more open stream, or `None` at the limit.
    pub(super) fn try_acquire_stream(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.streams).try_acquire_owned().ok()
    }

    /// Whether a server is stateless, or `None` if that is not cached.
    pub(super) fn is_stateless(&self, server: &str) -> Option<bool> {
        let cache = self.stateless.lock().unwrap_or_else(PoisonError::into_inner);
        let (is_stateless, cached_at) = cache.get(server)?;
        (cached_at.elapsed() < PROTOCOL_CACHE_TTL).then_some(*is_stateless)
    }

    /// Caches whether a server is stateless.
    pub(super) fn record_protocol(&self, server: String, is_stateless: bool) {
        let mut cache = self.stateless.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.len() >= MAX_CACHE_ENTRIES {
            cache.clear();
        }
        cache.insert(server, (is_stateless, Instant::now()));
    }

    /// Returns the cached gateway-owned session with a server.
    pub(super) fn gateway_session(&self, key: &SessionKey) -> Option<BackendSession> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// Caches a gateway-owned session, or removes it if `session` is `None`.
    pub(super) fn set_gateway_session(&self, key: SessionKey, session: Option<BackendSession>) {
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        if sessions.len() >= MAX_CACHE_ENTRIES {
            sessions.clear();
        }
        match session {
            Some(session) => sessions.insert(key, session),
            None => sessions.remove(&key),
        };
    }
}
