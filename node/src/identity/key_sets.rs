//! A cache of issuers' key sets, both inline and remote. A remote set is fetched again when it is stale or a token
//! names an unknown key. Fetches are rate-limited, however many tokens name unknown keys.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hashbrown::HashMap;
use http::{Request, Uri, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tollgate_crds::{Egress, Jwks};
use tollgate_upstream::connect::{Connector, Reach};

use super::key_set::KeySet;

/// How long a fetched set stays fresh. Matches Envoy Gateway's default.
const FRESH: Duration = Duration::from_mins(5);
/// The minimum time between two fetches of the same set.
const PAUSE: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(5);
const LONGEST_SET: usize = 1024 * 1024;
/// When the cache reaches this size, it is cleared.
const MOST_SETS: usize = 1_000;

/// Key sets, indexed by their inline text or URLs.
#[derive(Default)]
pub(crate) struct KeySets {
    sets: Mutex<HashMap<String, Arc<Slot>>>,
}

/// One cached set. Callers wait for a fetch if the set is missing or lacks a key. A stale set is refreshed in the
/// background.
#[derive(Default)]
struct Slot {
    state: Mutex<State>,
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    set: Option<Arc<KeySet>>,
    /// The issuer's discovery document, if the set was found through discovery.
    metadata: Option<Bytes>,
    fetched: Option<Instant>,
    tried: Option<Instant>,
}

/// Whether the caller accepts the cached set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// Use the cached set, and refresh it in the background if it is stale.
    Any,
    /// Fetch the set again, because the cached one lacks a key.
    Newer,
}

impl KeySets {
    /// Returns an issuer's key set.
    pub(crate) async fn of(&self, jwks: &Jwks, wanted: Wanted) -> Result<Arc<KeySet>, String> {
        let slot = self.slot(jwks);
        if let Jwks::Local(text) = jwks {
            let mut state = slot.state();
            if state.set.is_none() {
                state.set = Some(Arc::new(KeySet::parse(text.as_bytes())?));
            }
        } else {
            slot.refresh(jwks, wanted).await;
        }
        let set = slot.state().set.clone();
        set.ok_or_else(|| "cannot fetch the issuer's JWKS".to_owned())
    }

    /// Returns the issuer's discovery document as JSON.
    pub(crate) async fn metadata(&self, jwks: &Jwks) -> Option<Bytes> {
        let slot = self.slot(jwks);
        slot.refresh(jwks, Wanted::Any).await;
        slot.state().metadata.clone()
    }

    fn slot(&self, jwks: &Jwks) -> Arc<Slot> {
        let name = match jwks {
            Jwks::Local(text) | Jwks::Remote { uri: text } => text.clone(),
            Jwks::Discovered { metadata } => metadata.join(" "),
        };
        let mut sets = self.sets.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(slot) = sets.get(&name) {
            return Arc::clone(slot);
        }
        if sets.len() >= MOST_SETS {
            sets.clear();
        }
        Arc::clone(sets.entry(name).or_default())
    }
}

impl Slot {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fetches the set if a fetch is due. On failure, the old set is kept.
    async fn refresh(self: &Arc<Self>, jwks: &Jwks, wanted: Wanted) {
        let has_old = {
            let mut state = self.state();
            if !state.is_due(wanted) {
                return;
            }
            let has_old = state.set.is_some() && wanted == Wanted::Any;
            if has_old {
                state.tried = Some(Instant::now());
            }
            has_old
        };
        if has_old {
            let (slot, jwks) = (Arc::clone(self), jwks.clone());
            tokio::spawn(async move { slot.fetch(&jwks).await });
            return;
        }
        let _one_at_a_time = self.fetching.lock().await;
        {
            let mut state = self.state();
            if !state.is_due(wanted) {
                return; // Another task fetched it while this one waited.
            }
            state.tried = Some(Instant::now());
        }
        self.fetch(jwks).await;
    }

    async fn fetch(&self, jwks: &Jwks) {
        let fetched = tokio::time::timeout(TIMEOUT, fetch_set(jwks)).await;
        match fetched.unwrap_or_else(|_| Err(format!("no response within {} s", TIMEOUT.as_secs()))) {
            Ok((set, metadata)) => {
                let mut state = self.state();
                (state.set, state.fetched) = (Some(Arc::new(set)), Some(Instant::now()));
                state.metadata = metadata;
            }
            Err(error) => tracing::warn!(%error, "cannot fetch the JWKS of a token issuer"),
        }
    }
}

impl State {
    fn is_due(&self, wanted: Wanted) -> bool {
        let within = |moment: Option<Instant>, span: Duration| moment.is_some_and(|at| at.elapsed() < span);
        let is_good = within(self.fetched, FRESH) && wanted == Wanted::Any;
        !is_good && !within(self.tried, PAUSE)
    }
}

/// Fetches a key set. Also returns the discovery document, if one was used.
async fn fetch_set(jwks: &Jwks) -> Result<(KeySet, Option<Bytes>), String> {
    let (uri, metadata) = match jwks {
        Jwks::Local(text) => return Ok((KeySet::parse(text.as_bytes())?, None)),
        Jwks::Remote { uri } => (uri.clone(), None),
        Jwks::Discovered { metadata } => {
            let (found, uri) = discover(metadata).await?;
            (uri, Some(found))
        }
    };
    let set = fetch(&uri).await.and_then(|set| KeySet::parse(&set));
    set.map(|set| (set, metadata)).map_err(|error| format!("{uri}: {error}"))
}

/// Returns the first discovery document that has a `jwks_uri`, and that URI.
async fn discover(places: &[String]) -> Result<(Bytes, String), String> {
    let mut faults = Vec::new();
    for place in places {
        let found = fetch(place).await.and_then(|text| {
            let metadata: Value = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
            let uri = metadata["jwks_uri"].as_str().ok_or("the discovery document has no jwks_uri")?;
            Ok((text, uri.to_owned()))
        });
        match found {
            Ok(found) => return Ok(found),
            Err(fault) => faults.push(format!("{place}: {fault}")),
        }
    }
    Err(faults.join("; "))
}

async fn fetch(uri: &str) -> Result<Bytes, String> {
    let uri: Uri = uri.parse().map_err(|error| format!("invalid URL: {error}"))?;
    let connector = Connector::new(&Reach::other(&uri, Egress::Surroundings))?;
    // No connection pooling: fetches are minutes apart and may run on different workers.
    let client: Client<_, Empty<Bytes>> =
        Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build(connector);
    let request = Request::get(uri).header(header::ACCEPT, "application/json").body(Empty::new());
    let request = request.map_err(|error| error.to_string())?;
    let response = client.request(request).await.map_err(|error| error.to_string())?;
    if !response.status().is_success() {
        return Err(format!("unexpected status {}", response.status()));
    }
    let body = Limited::new(response.into_body(), LONGEST_SET).collect().await;
    let body = body.map_err(|error| format!("cannot read the response body: {error}"))?;
    Ok(body.to_bytes())
}
