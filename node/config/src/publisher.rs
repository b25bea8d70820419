//! Compiles the stored resources into the next configuration revision, publishes it and logs its problems.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use tollgate_api::bound;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{CompiledBudget, Loaded, Problem, ReservationMode, Severity};
use tollgate_ratelimit::unit::Unit;
use tollgate_runtime::clock;
use tollgate_telemetry::metrics::Gauges;
use tollgate_upstream::Upstreams;

use super::defaults::{ENVIRONMENT_FILE, with_defaults};
use super::entry::{Entry, ResourceMap, Source, StoredResource, key_of};
use super::fail_closed::AUTH_KINDS;
use super::revision::{Revision, revise};
use super::store::{Store, StoreView};
use super::{ActiveConfig, Config, environment, read_files, revoked_keys};
use crate::revocation::Revocation;

/// Kinds that do not define model routing, and so do not replace the routes generated from the environment.
const NON_ROUTING_KINDS: [&str; 10] = [
    "Consumer",
    "Budget",
    "PriceList",
    "SignIn",
    "AdminToken",
    "Secret",
    "ConfigMap",
    "MCPRoute",
    "Backend",
    "BackendTLSPolicy",
];

/// The state of this node's files that is not recorded in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FileStatus {
    pub(super) problems: Vec<Problem>,
    /// Number of stored resources that are kept because their file or definition cannot be read.
    pub(super) retained: usize,
    /// Whether the files have been written to the store.
    pub(super) is_stored: bool,
}

/// The only writer of `Config`.
pub(super) struct Publisher {
    pub(super) store: Arc<Store>,
    pub(super) config: Config,
    pub(super) gauges: Gauges,
    pub(super) upstreams: Upstreams,
    /// Resources generated from the environment, used while no stored resource defines routing.
    pub(super) generated: ResourceMap,
    pub(super) published: Option<(Arc<StoreView>, FileStatus, Vec<Revocation>)>,
    /// The published revision omits a budget that the ledger may accept soon.
    pub(super) has_deferred_budget: bool,
}

impl Publisher {
    /// Publishes a new revision if anything changed. Returns `false` if the configuration may be incomplete and the
    /// caller should retry.
    pub(super) fn load(&mut self, file_status: &FileStatus) -> bool {
        let view = self.store.view();
        let is_complete = self.store.has_caught_up() && file_status.is_stored;
        if !is_complete && view.resources.is_empty() {
            return false;
        }
        let revocations = self.config.revocations.all();
        let is_published =
            self.published.as_ref().is_some_and(|(last_view, last_status, last_revocations)| {
                Arc::ptr_eq(last_view, &view)
                    && last_status == file_status
                    && *last_revocations == revocations
            });
        if is_published && !self.has_deferred_budget {
            return is_complete;
        }
        self.store.persist();
        let resources = if self.generated.is_empty() || defines_routing(&view) {
            with_defaults(&view.resources, &self.store.defaults)
        } else {
            let mut resources = self.generated.clone();
            resources.extend(view.resources.iter().map(|(key, stored)| (key.clone(), Arc::clone(stored))));
            Some(resources)
        };
        let serving =
            resources.map_or_else(|| Arc::clone(&view), |resources| Arc::new(view.with_resources(resources)));
        let mut revision = self.store.with_context(&view, |context| revise(&serving.resources, context));
        let local = revocations.iter().map(|revocation| revocation.hash.as_str());
        for hash in local.chain(revoked_keys::hashes(&view.resources)) {
            revision.snapshot.quota.consumers.revoke(hash);
        }
        let has_deferred_budget = revision.has_deferred_budget;
        if !(is_published && has_deferred_budget) {
            self.publish(revision, &serving, file_status);
            self.published = Some((view, file_status.clone(), revocations));
            self.has_deferred_budget = has_deferred_budget;
        }
        is_complete && !has_deferred_budget
    }

    fn publish(&self, revision: Revision, view: &Arc<StoreView>, file_status: &FileStatus) {
        let Revision { mut snapshot, problems: found, fallbacks, .. } = revision;
        let is_consumer =
            |problem: &Problem| AUTH_KINDS.iter().any(|kind| problem.resource.starts_with(kind));
        if view.unreadable.iter().any(is_consumer) {
            snapshot.quota.consumers.require_auth();
        }
        let required_auth = !self.config.latest().snapshot.quota.consumers.allows_anonymous();
        if required_auth && snapshot.quota.consumers.allows_anonymous() {
            tracing::warn!(
                "no Consumer is left: authentication is now disabled and requests need no API key"
            );
        }
        let problems = [file_status.problems.clone(), view.unreadable.clone(), found].concat();
        let (upstreams, unusable) = self.upstreams.resolve(&snapshot);
        for entry in &unusable {
            tracing::error!(backend = %entry.backend, "backend is unusable: {}", entry.reason);
        }
        for problem in &problems {
            match problem.severity {
                Severity::Rejected => tracing::error!("{problem}"),
                Severity::NotHonoured => tracing::warn!("{problem}"),
            }
        }
        let fallbacks = fallbacks + file_status.retained;
        if fallbacks > 0 {
            tracing::error!(
                resources = fallbacks,
                "the last valid version of invalid resources stays active"
            );
        }
        // The node is ready with its first revision, so no request waits for this.
        if snapshot.quota.budgets.all().iter().any(counts_tokens) {
            bound::load_tokenizers();
        }
        let number = self.config.latest().revision + 1;
        #[expect(clippy::cast_precision_loss, reason = "both stay far below 2^52")]
        {
            self.gauges.config_problems.set((problems.len() + unusable.len()) as f64);
            self.gauges.config_revision.set(number as f64);
        }
        tracing::info!(
            revision = number,
            stored = view.revision,
            backends = snapshot.backends.len(),
            problems = problems.len(),
            "configuration loaded"
        );
        let written =
            view.resources.values().map(|stored| stored.entry.written_at_s).filter(|at| *at > 0).max();
        self.config.publish(ActiveConfig {
            snapshot,
            upstreams,
            revision: number,
            published_at: Some(Instant::now()),
            view: Arc::clone(view),
            written_at_s: written.unwrap_or_else(|| clock::unix_ms() / 1_000),
            problems,
        });
    }
}

/// Whether admission under this budget may count the tokens of a prompt.
fn counts_tokens(budget: &CompiledBudget) -> bool {
    budget.reservation_mode == ReservationMode::MaxCost && budget.budget.unit != Unit::Requests
}

/// Whether the store defines routing, or may do so in an unreadable entry. Other resources, such as a Budget, are added
/// to the generated routes instead of replacing them.
fn defines_routing(view: &StoreView) -> bool {
    let mut kinds = view.resources.keys().map(|key| key.kind.as_str());
    !view.unreadable.is_empty()
        || kinds.any(|kind| matches!(kind, "Gateway" | "AIGatewayRoute" | "HTTPRoute"))
}

/// Whether the files contain only `NON_ROUTING_KINDS`, so that routes are generated from the environment as if there
/// were no files. An unreadable file counts as defining routes.
pub fn omits_routing(files: &[PathBuf]) -> bool {
    let mut count = 0;
    let no_routing = read_files(files).into_iter().all(|file| {
        let Ok(text) = file.text else { return false };
        let any = |_name: &str| Some("0".to_owned()); // Only the kinds matter, not the values.
        let (resources, problems) = tollgate_crds::parse(&file.path.display().to_string(), &text, &any);
        count += resources.len();
        let named = problems.iter().map(|problem| problem.resource.split(' ').next().unwrap_or_default());
        let mut kinds = resources.iter().map(|resource| resource.kind).chain(named);
        kinds.all(|kind| NON_ROUTING_KINDS.contains(&kind))
    });
    no_routing && count > 0
}

/// Parses manifests that were generated from the environment.
pub(super) fn parse_generated(manifest: &str) -> (ResourceMap, Vec<Problem>) {
    let variable = |name: &str| std::env::var(name).ok();
    let (loaded, problems) = tollgate_crds::parse(ENVIRONMENT_FILE, manifest, &variable);
    let stored = |resource: &Loaded| -> (ResourceKey, Arc<StoredResource>) {
        let source = Source::Environment;
        let entry = Entry { source, written_at_s: 0, written: resource.source().clone(), good: None };
        (key_of(resource), Arc::new(StoredResource::parse(0, entry)))
    };
    (loaded.iter().map(stored).collect(), problems)
}

/// Returns the default resources for this node's environment: see `defaults`.
pub fn default_resources() -> ResourceMap {
    let (defaults, problems) =
        parse_generated(&environment::default_manifests(&|name| std::env::var(name).ok()));
    for problem in problems {
        tracing::warn!("invalid resource generated from environment variables: {problem}");
    }
    defaults
}

/// Returns `loaded` plus the default resources that a node with this environment would add.
pub fn add_defaults(loaded: Vec<Loaded>) -> Vec<Arc<Loaded>> {
    let loaded: Vec<Arc<Loaded>> = loaded.into_iter().map(Arc::new).collect();
    let stored = |resource: &Arc<Loaded>| {
        let entry =
            Entry { source: Source::Files, written_at_s: 0, written: resource.source().clone(), good: None };
        let written = Some(Arc::clone(resource));
        let stored = StoredResource { revision: 0, entry, written, good: None, problems: Vec::new() };
        (key_of(resource), Arc::new(stored))
    };
    let stored: ResourceMap = loaded.iter().map(stored).collect();
    let complete = with_defaults(&stored, &default_resources()).unwrap_or_default();
    let added = complete.iter().filter(|(key, _)| !stored.contains_key(key));
    loaded.into_iter().chain(added.filter_map(|(_, resource)| resource.written.clone())).collect()
}
