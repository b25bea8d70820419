//! A cache of issuers' key sets, both inline and remote. A remote set is fetched again when it is stale or a token
//! names an unknown key. Fetches are rate-limited, however many tokens name unknown keys.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::uri::InvalidUri;
use http::{Request, StatusCode, Uri, header};
use lru::LruCache;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tollgate_crds::{Egress, Jwks};
use tollgate_upstream::SendOnceError;

use super::key_set::{InvalidKeySet, KeySet};

/// How long a fetched set stays fresh. Matches Envoy Gateway's default.
const CACHE_TTL: Duration = Duration::from_mins(5);
/// The minimum time between two fetches of the same set.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
/// The max number of cached sets. Beyond this, the least recently used is evicted.
const MAX_SETS: usize = 1_000;

/// Key sets, indexed by their inline text or URLs.
pub struct KeySetCache {
    sets: Mutex<LruCache<String, Arc<CacheEntry>>>,
}

/// One cached set. Callers wait for a fetch if the set is missing or lacks a key. A stale set is refreshed in the
/// background.
#[derive(Default)]
struct CacheEntry {
    state: Mutex<State>,
    /// Held for the duration of a fetch, so that concurrent callers wait for it instead of starting their own.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
struct State {
    set: Option<Arc<KeySet>>,
    /// The issuer's discovery document, if the set was found through discovery.
    metadata: Option<Bytes>,
    /// When the last successful fetch ended.
    fetched_at: Option<Instant>,
    /// When the last fetch started, whatever its outcome.
    attempted_at: Option<Instant>,
}

/// Whether the caller accepts the cached set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Use the cached set, and refresh it in the background if it is stale.
    Cached,
    /// Fetch the set again, because the cached one lacks a key.
    Refetch,
}

/// Why the cache has no key set for an issuer.
#[derive(Debug, thiserror::Error)]
pub enum KeySetError {
    #[error(transparent)]
    Invalid(#[from] InvalidKeySet),
    /// The cause was logged when the fetch failed.
    #[error("cannot fetch the issuer's JWKS")]
    Unavailable,
}

/// Why a key set was not refreshed.
#[derive(Debug, thiserror::Error)]
enum RefreshError {
    #[error("no response within {} s", TIMEOUT.as_secs())]
    TimedOut,
    #[error(transparent)]
    Inline(#[from] InvalidKeySet),
    #[error(transparent)]
    Remote(#[from] FetchError),
    /// One error for each discovery URL.
    #[error("{}", .0.iter().map(FetchError::to_string).collect::<Vec<_>>().join("; "))]
    Discovery(Vec<FetchError>),
}

/// Why a URL did not yield the expected document.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", tollgate_crds::redact_url(.url))]
struct FetchError {
    url: String,
    source: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("invalid URL: {0}")]
    Url(#[from] InvalidUri),
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Send(#[from] SendOnceError),
    #[error("unexpected status {0}")]
    Status(StatusCode),
    #[error(transparent)]
    KeySet(#[from] InvalidKeySet),
    #[error(transparent)]
    Metadata(#[from] serde_json::Error),
    #[error("the discovery document has no jwks_uri")]
    NoJwksUri,
}

impl Default for KeySetCache {
    fn default() -> Self {
        Self { sets: Mutex::new(LruCache::unbounded()) }
    }
}

impl KeySetCache {
    /// Returns an issuer's key set.
    pub async fn get(&self, jwks: &Jwks, freshness: Freshness) -> Result<Arc<KeySet>, KeySetError> {
        let cache_entry = self.cache_entry(jwks);
        if let Jwks::Local(text) = jwks {
            let mut state = cache_entry.state();
            if state.set.is_none() {
                state.set = Some(Arc::new(KeySet::parse(text.as_bytes())?));
            }
        } else {
            cache_entry.refresh(jwks, freshness).await;
        }
        let set = cache_entry.state().set.clone();
        set.ok_or(KeySetError::Unavailable)
    }

    /// Returns the issuer's discovery document as JSON.
    pub async fn metadata(&self, jwks: &Jwks) -> Option<Bytes> {
        let cache_entry = self.cache_entry(jwks);
        cache_entry.refresh(jwks, Freshness::Cached).await;
        cache_entry.state().metadata.clone()
    }

    fn cache_entry(&self, jwks: &Jwks) -> Arc<CacheEntry> {
        let name = match jwks {
            Jwks::Local(text) | Jwks::Remote { uri: text } => text.clone(),
            Jwks::Discovered { metadata } => metadata.join(" "),
        };
        let mut sets = self.sets.lock();
        let cache_entry = Arc::clone(sets.get_or_insert(name, Arc::default));
        if sets.len() > MAX_SETS {
            sets.pop_lru();
        }
        cache_entry
    }
}

impl CacheEntry {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Fetches the set if a fetch is due: in the background if the cached set will do, and otherwise before returning.
    /// On failure, the old set is kept.
    async fn refresh(self: &Arc<Self>, jwks: &Jwks, freshness: Freshness) {
        {
            let mut state = self.state();
            if state.set.is_some() && freshness == Freshness::Cached {
                if state.is_due(freshness) {
                    self.fetch_in_background(&mut state, jwks);
                }
                return; // A stale set serves in the meantime.
            }
        }
        // Take the lock even if no fetch is due, because another caller's fetch may bring the missing key.
        let _fetch_guard = self.fetching.lock().await;
        {
            let mut state = self.state();
            if !state.is_due(freshness) {
                return; // Another task has just tried.
            }
            state.attempted_at = Some(Instant::now());
        }
        self.fetch(jwks).await;
    }

    /// Starts a fetch in a new task, unless one is running.
    fn fetch_in_background(self: &Arc<Self>, state: &mut State, jwks: &Jwks) {
        let Ok(fetch_guard) = Arc::clone(&self.fetching).try_lock_owned() else { return };
        state.attempted_at = Some(Instant::now());
        let cache_entry = Arc::clone(self);
        let jwks = jwks.clone();
        tokio::spawn(async move {
            cache_entry.fetch(&jwks).await;
            drop(fetch_guard);
        });
    }

    async fn fetch(&self, jwks: &Jwks) {
        let fetched = tokio::time::timeout(TIMEOUT, fetch_set(jwks)).await;
        match fetched.unwrap_or(Err(RefreshError::TimedOut)) {
            Ok((set, metadata)) => {
                let mut state = self.state();
                state.set = Some(Arc::new(set));
                state.fetched_at = Some(Instant::now());
                state.metadata = metadata;
            }
            Err(error) => tracing::warn!(%error, "cannot fetch the JWKS of a token issuer"),
        }
    }
}

impl State {
    /// Whether to fetch now: the cached set is not good enough, and the last attempt was long enough ago.
    fn is_due(&self, freshness: Freshness) -> bool {
        let within = |moment: Option<Instant>, span: Duration| moment.is_some_and(|at| at.elapsed() < span);
        let is_fresh = within(self.fetched_at, CACHE_TTL) && freshness == Freshness::Cached;
        !is_fresh && !within(self.attempted_at, MIN_FETCH_INTERVAL)
    }
}

/// Fetches a key set. Also returns the discovery document, if one was used.
async fn fetch_set(jwks: &Jwks) -> Result<(KeySet, Option<Bytes>), RefreshError> {
    let (uri, metadata) = match jwks {
        Jwks::Local(text) => return Ok((KeySet::parse(text.as_bytes())?, None)),
        Jwks::Remote { uri } => (uri.clone(), None),
        Jwks::Discovered { metadata } => {
            let (found, uri) = discover(metadata).await?;
            (uri, Some(found))
        }
    };
    let set = fetch(&uri).await.and_then(|set| Ok(KeySet::parse(&set)?));
    Ok((set.map_err(|source| FetchError { url: uri, source })?, metadata))
}

/// Returns the first discovery document that has a `jwks_uri`, and that URI.
async fn discover(urls: &[String]) -> Result<(Bytes, String), RefreshError> {
    let mut errors = Vec::new();
    for url in urls {
        let found = fetch(url).await.and_then(|text| {
            let metadata: Value = serde_json::from_slice(&text)?;
            let uri = metadata["jwks_uri"].as_str().ok_or(Cause::NoJwksUri)?;
            Ok((text, uri.to_owned()))
        });
        match found {
            Ok(found) => return Ok(found),
            Err(source) => errors.push(FetchError { url: url.clone(), source }),
        }
    }
    Err(RefreshError::Discovery(errors))
}

async fn fetch(uri: &str) -> Result<Bytes, Cause> {
    let uri: Uri = uri.parse()?;
    let request = Request::get(uri).header(header::ACCEPT, "application/json").body(Bytes::new())?;
    let response = tollgate_upstream::send_once(request, &Egress::Environment, MAX_RESPONSE_BYTES).await?;
    if !response.status().is_success() {
        return Err(Cause::Status(response.status()));
    }
    Ok(response.into_body())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn start_issuer() -> (TcpListener, Jwks) {
        let issuer = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}/keys", issuer.local_addr().unwrap());
        (issuer, Jwks::Remote { uri })
    }

    async fn respond_once(issuer: &TcpListener) {
        let (mut connection, _) = issuer.accept().await.unwrap();
        assert!(connection.read(&mut [0; 1024]).await.unwrap() > 0);
        let response = "HTTP/1.1 200 OK\r\ncontent-length: 11\r\n\r\n{\"keys\":[]}";
        connection.write_all(response.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn a_caller_waits_for_the_first_fetch_of_another() {
        let (issuer, jwks) = start_issuer().await;
        let cache = KeySetCache::default();
        let get = || cache.get(&jwks, Freshness::Cached);

        let (first, second, ()) = tokio::join!(get(), get(), respond_once(&issuer));
        assert!(first.is_ok());
        assert!(second.is_ok());
    }

    #[tokio::test]
    async fn a_caller_that_lacks_a_key_waits_for_the_background_fetch() {
        let (issuer, jwks) = start_issuer().await;
        let cache = KeySetCache::default();
        // A set without a time of fetching is stale.
        cache.cache_entry(&jwks).state().set = Some(Arc::new(KeySet::parse(br#"{"keys":[]}"#).unwrap()));
        let stale = cache.get(&jwks, Freshness::Cached).await.unwrap();

        let (fresh, ()) = tokio::join!(cache.get(&jwks, Freshness::Refetch), respond_once(&issuer));
        assert!(!Arc::ptr_eq(&stale, &fresh.unwrap()));
    }
}
