//! `--join-store`: a shared directory or bucket through which machines with one command line form one cluster.
//!
//! An empty disk cannot tell a first boot from a partition, so the decision is made outside the node. The store has
//! three files:
//!
//! - `founder` is created once, atomically. Only its creator founds a cluster.
//! - `token` is the join token. The node that has the current one writes it.
//! - `addresses` lists nodes to join through. The leader keeps it current.

mod first_start;
mod upkeep;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tollgate_cluster::identity::token::JoinToken;
use tollgate_upstream::store::Store;

pub(crate) use self::first_start::{FirstStart, Founding, OpenStore};

/// The subdirectory with the three files. In a shared directory, only its owner can read it.
const DIRECTORY: &str = "join";
const FOUNDER: &str = "founder";
const TOKEN: &str = "token";
const ADDRESSES: &str = "addresses";
const MAX_ADDRESSES: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the leader and the node with the token look whether the store has lost their files.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// An existing member starts without the store if that takes longer than this to respond.
const MEMBER_START_TIMEOUT: Duration = Duration::from_secs(2);

/// The store of one cluster.
pub(crate) struct JoinStore {
    location: String,
    store: Store,
}

impl JoinStore {
    /// Opens the store. A directory must exist, so that a typo does not give each machine a store of its own.
    pub(crate) fn open(location: &str) -> Result<Arc<Self>, String> {
        let failed = |error| format!("--join-store: {error}");
        // This only checks that the location exists.
        Store::open(location).map_err(failed)?;
        let store = create_directory(location).map_err(failed)?;
        Ok(Arc::new(Self { location: location.to_owned(), store }))
    }

    /// The addresses through which an existing member finds its peers, even if all that it knows are gone.
    pub(crate) async fn seeds(self: &Arc<Self>) -> Vec<String> {
        let this = Arc::clone(self);
        let read = timeout(MEMBER_START_TIMEOUT, spawn_blocking(move || this.addresses())).await;
        // A timeout, a panic and a read error all give no addresses.
        if let Ok(Ok(Ok(addresses))) = read { addresses } else { Vec::new() }
    }

    fn token(&self) -> io::Result<Option<JoinToken>> {
        let Some(text) = self.text(TOKEN)? else { return Ok(None) };
        text.parse().map(Some).map_err(|error| io::Error::other(format!("{DIRECTORY}/{TOKEN}: {error}")))
    }

    fn addresses(&self) -> io::Result<Vec<String>> {
        let text = self.text(ADDRESSES)?.unwrap_or_default();
        Ok(text.split_whitespace().take(MAX_ADDRESSES).map(str::to_owned).collect())
    }

    fn text(&self, name: &str) -> io::Result<Option<String>> {
        Ok(self.store.get(name)?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
    }
}

/// Creates the store's subdirectory if it is missing.
fn create_directory(location: &str) -> Result<Store, String> {
    Store::create(&format!("{}/{DIRECTORY}", location.trim_end_matches('/')), 0o700)
}
