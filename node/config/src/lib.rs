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
pub mod batches;
pub mod budgets;
mod calendars;
pub mod clusters;
pub mod created_keys;
mod debounce;
mod defaults;
pub mod disabled;
pub mod edit;
pub mod entry;
pub mod environment;
pub mod expiry;
pub mod exports;
pub mod fail_closed;
pub mod fields;
mod file_edit;
mod file_history;
mod file_source;
mod files;
mod hold;
mod identities;
pub mod key_budgets;
mod lifted;
pub mod litellm_fields;
mod local_file;
mod local_objects;
pub mod mcp_servers;
mod parallel;
pub mod people;
pub mod plan;
mod preview;
mod provider_keys;
mod publisher;
pub mod records;
mod reload;
pub mod replacement;
pub mod resource_map;
pub mod revision;
pub mod revived;
pub mod revocation;
pub mod revoked_keys;
pub mod rollback;
pub mod store;
mod watch;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;
use hashbrown::HashMap;
use tokio::sync::watch::{Receiver, Sender};
use tollgate_crds::{Candidate, Problem, ResourceName, Snapshot};
use tollgate_crds::{Consumer, KeyRecord};
use tollgate_upstream::Upstream;

use crate::revocation::{RevocationError, RevocationList};

pub use file_source::NODE_FILES;
pub use files::{FileError, read as read_files, read_as_is as read_files_as_is};
pub use publisher::{add_defaults, default_resources, omits_routing};
pub use reload::{ConfigSources, Reloader, Setup, StartError};
pub use store::Store;

/// One revision of the configuration, with the runtime state of its backends.
#[derive(Default)]
pub struct ActiveConfig {
    /// The compiled configuration.
    pub snapshot: Snapshot,
    /// The runtime state of each backend.
    pub upstreams: Arc<HashMap<ResourceName, Arc<Upstream>>>,
    /// Incremented each time this node publishes a configuration.
    pub revision: u64,
    /// The recent changes to budgets, which may not have been written to the quota state yet.
    pub(crate) recent_budgets: budgets::RecentChanges,
    /// The resources that it was compiled from.
    pub view: Arc<store::StoreView>,
    /// Who has been offboarded, and when the identity provider last confirmed each user.
    pub people: people::People,
    /// The backends that get no new requests.
    pub disabled: disabled::DisabledBackends,
    /// When the newest manifest other than a Consumer, Budget or Secret was written, in Unix seconds. Without one, when
    /// this revision was built.
    pub written_at_s: u64,
    /// Problems in the latest resources. An invalid resource is served in its last valid version.
    pub problems: Vec<Problem>,
}

impl ActiveConfig {
    /// Checks that the user of an authenticated client was not offboarded. For an API key, also checks that it is not
    /// suspended, and that the identity provider has confirmed the user recently enough. `is_personal` tells whether a
    /// Consumer holds its user's personal keys. Such a key is refused even if its user has never been confirmed.
    pub fn check_active(
        &self,
        KeyRecord { consumer, key, is_suspended, .. }: &KeyRecord,
        is_personal: fn(&Consumer) -> bool,
    ) -> Result<(), people::Inactive> {
        if *is_suspended {
            return Err(people::Inactive::Suspended);
        }
        let Some(user) = &consumer.user else { return Ok(()) };
        self.people.check_user(user)?;
        // The key's name is empty if the client did not use an API key.
        if key.is_empty() {
            return Ok(());
        }
        let Some(sign_in) = &self.snapshot.sign_in else { return Ok(()) };
        self.people
            .check_confirmed(sign_in, user, tollgate_runtime::clock::unix_ms(), || is_personal(consumer))
    }

    /// Returns the upstream of a candidate's backend.
    pub fn upstream(&self, candidate: &Candidate) -> Option<&Upstream> {
        self.upstreams.get(&candidate.backend.name).map(Arc::as_ref)
    }
}

/// A shared handle to the active configuration.
#[derive(Clone)]
pub struct Config {
    active: Arc<ArcSwap<ActiveConfig>>,
    published: Sender<()>,
    /// The API keys that are disabled in every revision, although the store still has them.
    pub revocations: Arc<RevocationList>,
    /// Set from startup until the store is known to have followed a Kubernetes API server that can be reached.
    pub is_awaiting_kubernetes: Arc<AtomicBool>,
}

impl Config {
    /// Creates an empty configuration, with the revocations in the data directory.
    pub fn open(data: &Path) -> Result<Self, RevocationError> {
        Ok(Self {
            active: Arc::default(),
            published: Sender::default(),
            revocations: Arc::new(RevocationList::open(data)?),
            is_awaiting_kubernetes: Arc::default(),
        })
    }

    /// Returns the newest revision.
    pub fn latest(&self) -> Arc<ActiveConfig> {
        self.active.load_full()
    }

    /// Signals the current revision, and then each new one.
    pub fn revisions(&self) -> Receiver<()> {
        let mut revisions = self.published.subscribe();
        revisions.mark_changed();
        revisions
    }

    fn publish(&self, active: ActiveConfig) {
        self.active.store(Arc::new(active));
        self.published.send_replace(());
    }
}
