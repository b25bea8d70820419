//! The configuration that this node serves: an immutable value that is replaced atomically.
//!
//! ```text
//! files, admin API ─▶ cluster store ─ revise ─▶ compile ─▶ ActiveConfig ─ swap ─▶ new requests
//! ```
//!
//! Each node writes its files to the store ([`plan`]) and serves the store's contents ([`revision`]). If no routes are
//! defined, it serves routes generated from its environment.
//!
//! A request keeps the `ActiveConfig` that it started with. Changes apply only to later requests.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod audit;
pub mod budgets;
pub mod clusters;
pub mod created_keys;
mod debounce;
mod defaults;
pub mod edit;
pub mod entry;
pub mod environment;
pub mod expiry;
mod fail_closed;
mod files;
mod local_objects;
pub mod mcp_servers;
pub mod plan;
mod publisher;
mod reload;
pub mod revision;
pub mod revocation;
pub mod revoked_keys;
pub mod store;
mod watch;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use arc_swap::ArcSwap;
use hashbrown::HashMap;
use tollgate_crds::{Candidate, Problem, ResourceName, Snapshot};
use tollgate_upstream::Upstream;

use crate::revocation::{RevocationError, RevocationList};

pub use files::{FileError, read as read_files, read_as_is as read_files_as_is};
pub use publisher::{add_defaults, default_resources, omits_routing};
pub use reload::{ConfigSources, Reloader, Setup, StartError};
pub use store::Store;

/// One revision of the configuration, with the runtime state of its backends.
#[derive(Default)]
pub struct ActiveConfig {
    pub snapshot: Snapshot,
    pub upstreams: HashMap<ResourceName, Arc<Upstream>>,
    /// Incremented each time this node publishes a configuration.
    pub revision: u64,
    /// `None` before the first revision.
    pub(crate) published_at: Option<Instant>,
    /// The resources that it was compiled from.
    pub view: Arc<store::StoreView>,
    /// When the newest manifest was written, in Unix seconds. Without manifests, when this revision was built.
    pub written_at_s: u64,
    /// Problems in the latest resources. An invalid resource is served in its last valid version.
    pub problems: Vec<Problem>,
}

impl ActiveConfig {
    /// Returns the upstream of a candidate's backend.
    pub fn upstream(&self, candidate: &Candidate) -> Option<&Upstream> {
        self.upstreams.get(&candidate.backend.name).map(Arc::as_ref)
    }
}

/// A shared handle to the active configuration.
#[derive(Clone)]
pub struct Config {
    active: Arc<ArcSwap<ActiveConfig>>,
    /// The API keys that are disabled in every revision, although the store still has them.
    pub revocations: Arc<RevocationList>,
}

impl Config {
    /// Creates an empty configuration, with the revocations in the data folder.
    pub fn open(data: &Path) -> Result<Self, RevocationError> {
        Ok(Self { active: Arc::default(), revocations: Arc::new(RevocationList::open(data)?) })
    }

    /// Returns the newest revision.
    pub fn latest(&self) -> Arc<ActiveConfig> {
        self.active.load_full()
    }

    fn publish(&self, active: ActiveConfig) {
        self.active.store(Arc::new(active));
    }
}
