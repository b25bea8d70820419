//! Compiles the stored resources into the next configuration revision, publishes it and logs its problems.
//!
//! Two sets of resources come from this node's environment variables. The *generated* ones include routes, and are used
//! while nothing stored defines routing. Otherwise the *default* ones are added as needed: a Gateway, and the providers
//! that routes refer to.
//!
//! A budget is *deferred* if it conflicts with an earlier budget of its name that the quota state still has. It is left
//! out, and compiled again until the conflict ends.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{ConsumerTable, Loaded, Problem, ResourceName, Severity, Snapshot};
use tollgate_runtime::clock;
use tollgate_telemetry::metrics::Gauges;
use tollgate_upstream::{Upstream, Upstreams};

use super::defaults::{ENVIRONMENT_FILE, with_defaults};
use super::entry::{Entry, ResourceMap, Source, StoredResource, key_of, rejection};
use super::fail_closed::AUTH_KINDS;
use super::file_source::NODE_FILES;
use super::resource_map::{differences, infrastructure};
use super::revision::{Revision, revise};
use super::store::{Store, StoreView};
use super::{ActiveConfig, Config, environment, read_files, revoked_keys};
use crate::revocation::Revocation;

/// Kinds that do not define model routing, and so do not replace the routes generated from the environment.
const NON_ROUTING_KINDS: [&str; 17] = [
    "Team",
    "BillMapping",
    "BillingAccount",
    "Consumer",
    "Budget",
    "Capacity",
    "Guardrail",
    "ContentLog",
    "ResponseCache",
    "PriceList",
    "SignIn",
    "AdminToken",
    "Secret",
    "ConfigMap",
    "MCPRoute",
    "Backend",
    "BackendTLSPolicy",
];

const MAX_LOGGED_PROBLEMS: usize = 1_000;

/// The state of this node's files that is not recorded in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FileStatus {
    pub(super) problems: Vec<Problem>,
    /// Number of stored resources that are kept because their file or definition cannot be read.
    pub(super) retained: usize,
    /// Whether the files have been written to the store.
    pub(super) is_stored: bool,
}

/// What the active configuration was compiled from.
pub(super) struct Published {
    view: Arc<StoreView>,
    file_status: FileStatus,
    revocations: Vec<Revocation>,
    /// The Unix time in seconds at which the next temporary override of a budget ends.
    override_end_s: Option<u64>,
}

/// The only writer of `Config`.
pub(super) struct Publisher {
    pub(super) store: Arc<Store>,
    pub(super) config: Config,
    pub(super) gauges: Gauges,
    pub(super) upstreams: Upstreams,
    /// The names of the nodes whose files were not the newest at the last load.
    pub(super) differing_nodes: Vec<String>,
    pub(super) published: Option<Published>,
    /// The published revision omits a budget that the quota state may accept soon.
    pub(super) has_deferred_budget: bool,
    /// The number of backends that cannot be used.
    pub(super) unusable_backends: usize,
}

impl Publisher {
    /// Publishes a new revision if anything changed. Returns `false` if the caller should retry: the replica has not
    /// caught up, the files are not stored yet, or a budget is deferred.
    pub(super) fn load(&mut self, file_status: &FileStatus) -> bool {
        let view = self.store.view();
        let is_complete = self.store.has_caught_up() && file_status.is_stored;
        if !is_complete && view.resources.is_empty() {
            return false;
        }

        let revocations = self.config.revocations.all();
        let differing_nodes = self.store.nodes_with_other_files();
        let now_s = clock::unix_ms() / 1_000;
        let is_published = self.published.as_ref().is_some_and(|last| {
            Arc::ptr_eq(&last.view, &view)
                && self.differing_nodes == differing_nodes
                && last.file_status == *file_status
                && last.revocations == revocations
                && last.override_end_s.is_none_or(|end_s| now_s < end_s)
        });
        if is_published && !self.has_deferred_budget {
            return is_complete;
        }

        // Make the state durable before it takes effect, so that a crash cannot bring back a deleted key.
        self.store.persist();
        self.differing_nodes = differing_nodes;
        let serving = self.store.with_environment(&view);

        let mut revision = self.store.with_context(&view, |context| revise(&serving.resources, context));
        self.revoke(&mut revision.snapshot.consumers, &view, &revocations);
        let override_end_s = revision.snapshot.quota.budgets.apply_temporary(now_s);
        let has_deferred_budget = revision.has_deferred_budget;
        // With unchanged inputs, this compilation only retried a deferred budget. If that is still deferred, there is
        // nothing new to publish.
        let is_failed_retry = is_published && has_deferred_budget;
        if !is_failed_retry {
            self.publish(revision, &serving, file_status);
            self.store.mark_served(&view);
            self.published =
                Some(Published { view, file_status: file_status.clone(), revocations, override_end_s });
            self.has_deferred_budget = has_deferred_budget;
        }
        is_complete && !has_deferred_budget
    }

    /// The time until a temporary override of a budget ends, and `load` must run although nothing has changed.
    pub(super) fn time_until_outdated(&self) -> Option<Duration> {
        let end_s = self.published.as_ref()?.override_end_s?;
        Some(Duration::from_millis(end_s.saturating_mul(1_000).saturating_sub(clock::unix_ms())))
    }

    /// Disables the keys that are revoked in the store, or only on this node (`local`).
    fn revoke(&self, consumers: &mut ConsumerTable, view: &StoreView, local: &[Revocation]) {
        let is_unchanged = self.published.as_ref().is_some_and(|last| {
            let mut changed = differences(&last.view.resources, &view.resources);
            last.revocations == local && !changed.any(|change| revoked_keys::is_revocation(change.key))
        });
        if is_unchanged {
            // Copy the revoked keys from the active configuration.
            return consumers.revoke_like(&self.config.latest().snapshot.consumers);
        }
        for hash in local
            .iter()
            .map(|revocation| revocation.hash.as_str())
            .chain(revoked_keys::hashes(&view.resources))
        {
            consumers.revoke(hash);
        }
    }

    /// Makes a compiled revision the active configuration, and reports it in logs and metrics.
    fn publish(&mut self, revision: Revision, view: &Arc<StoreView>, file_status: &FileStatus) {
        let Revision { mut snapshot, problems: found, fallbacks, .. } = revision;
        // An entry that cannot be decoded may be the only Consumer or SignIn (`AUTH_KINDS`), so it keeps authentication
        // enabled.
        let is_consumer =
            |problem: &Problem| AUTH_KINDS.iter().any(|kind| problem.resource.starts_with(kind));
        if view.unreadable.iter().any(is_consumer) {
            snapshot.consumers.require_auth();
        }
        let previous = self.config.latest();
        let required_auth = !previous.snapshot.consumers.allows_anonymous();
        if required_auth && snapshot.consumers.allows_anonymous() {
            tracing::warn!(
                "no Consumer is left: authentication is now disabled and requests need no API key"
            );
        }

        let mut problems = [file_status.problems.clone(), view.unreadable.clone(), found].concat();
        problems.extend(self.differing_nodes.iter().map(|name| other_files_warning(name)));
        let upstreams = self.resolve_upstreams(&snapshot, &previous);

        log_new_problems(&problems, &previous.problems);
        // Count the resources that run on an older version, because the latest is invalid or cannot be read.
        let fallbacks = fallbacks + file_status.retained;
        if fallbacks > 0 {
            tracing::error!(
                resources = fallbacks,
                "the last valid version of invalid resources stays active"
            );
        }

        let changed_budgets = self.changed_budgets(&snapshot, &previous);

        let number = previous.revision + 1;
        #[expect(clippy::cast_precision_loss, reason = "both stay far below 2^52")]
        {
            self.gauges.config_problems.set((problems.len() + self.unusable_backends) as f64);
            self.gauges.config_revision.set(number as f64);
        }
        tracing::info!(
            revision = number,
            stored = view.revision,
            backends = snapshot.backends.len(),
            problems = problems.len(),
            "configuration loaded"
        );
        // The time of the last change, ignoring Consumers, Budgets and Secrets. Generated resources have the time 0.
        let written = infrastructure(&view.resources)
            .map(|(_, stored)| stored.entry.written_at_s)
            .filter(|at| *at > 0)
            .max();
        self.config.publish(ActiveConfig {
            snapshot,
            upstreams,
            revision: number,
            recent_budgets: previous.recent_budgets.with(changed_budgets),
            view: Arc::clone(view),
            people: previous.people.update(&previous.view.resources, &view.resources),
            disabled: previous.disabled.update(&previous.view.resources, &view.resources),
            written_at_s: written.unwrap_or_else(|| clock::unix_ms() / 1_000),
            problems,
        });
    }

    /// Returns the runtime state of each backend. Reuses that of `previous` if the routes are unchanged.
    fn resolve_upstreams(
        &mut self,
        snapshot: &Snapshot,
        previous: &ActiveConfig,
    ) -> Arc<HashMap<ResourceName, Arc<Upstream>>> {
        // Revision 0 is the empty initial configuration.
        if previous.revision > 0 && Arc::ptr_eq(&previous.snapshot.routes, &snapshot.routes) {
            return Arc::clone(&previous.upstreams);
        }
        let (upstreams, unusable) = self.upstreams.resolve(snapshot);
        for entry in &unusable {
            tracing::error!(backend = %entry.backend, "backend is unusable: {}", entry.reason);
        }
        self.unusable_backends = unusable.len();
        Arc::new(upstreams)
    }

    /// The names of the added, changed and removed budgets. `wait_until_reconciled` waits until the quota state has
    /// these changes.
    fn changed_budgets(&self, snapshot: &Snapshot, previous: &ActiveConfig) -> Vec<String> {
        let budgets = &snapshot.quota.budgets;
        let mut changed: Vec<String> =
            budgets.changed_since(&previous.snapshot.quota.budgets).map(str::to_owned).collect();
        // The first revision has no predecessor, so only the quota state shows which budgets were removed.
        if previous.revision == 0 {
            changed.extend(
                self.store.budgets_in_quota_state().into_iter().filter(|name| budgets.get(name).is_none()),
            );
        }
        changed
    }
}

fn other_files_warning(node: &str) -> Problem {
    let expected = "the same files as the node that changed them last (its own differ, and do not apply)";
    Problem { severity: Severity::Ignored, ..rejection(format!("{NODE_FILES} {node}"), expected.to_owned()) }
}

fn log_new_problems(problems: &[Problem], known: &[Problem]) {
    let known: HashSet<&Problem> = known.iter().collect();
    let mut new = problems.iter().filter(|problem| !known.contains(problem));
    for problem in new.by_ref().take(MAX_LOGGED_PROBLEMS) {
        match problem.severity {
            Severity::Rejected => tracing::error!("{problem}"),
            Severity::Ignored => tracing::warn!("{problem}"),
        }
    }
    let more = new.count();
    if more > 0 {
        tracing::error!("the configuration has {more} more new problems; `tollgate get` lists them");
    }
}

/// Whether the files have resources, and all of them are of `NON_ROUTING_KINDS`. Routes are then generated from the
/// environment as if there were no files. An unreadable file counts as defining routes.
pub fn omits_routing(files: &[PathBuf]) -> bool {
    // Only the kinds matter, so every environment variable gets a dummy value.
    let dummy_variable = |_name: &str| Some("0".to_owned());
    let mut has_resources = false;
    for file in read_files(files) {
        let Ok(text) = file.text else { return false };
        let name = file.path.display().to_string();
        for document in tollgate_crds::documents(&name, &text) {
            // There may be very many Consumers and Budgets, so recognize them without parsing.
            if document.text.lines().any(|line| matches!(line, "kind: Consumer" | "kind: Budget")) {
                has_resources = true;
                continue;
            }
            let (resources, problems) = document.parse(&dummy_variable);
            has_resources |= !resources.is_empty();
            // An invalid resource may define routing too. Its problem names it as `Kind namespace/name`.
            let invalid_kinds =
                problems.iter().map(|problem| problem.resource.split(' ').next().unwrap_or_default());
            let mut kinds = resources.iter().map(|resource| resource.kind).chain(invalid_kinds);
            if kinds.any(|kind| !NON_ROUTING_KINDS.contains(&kind)) {
                return false;
            }
        }
    }
    has_resources
}

/// Parses manifests that were generated from the environment.
pub(super) fn parse_generated(manifest: &str) -> (ResourceMap, Vec<Problem>) {
    let variable = |name: &str| std::env::var(name).ok();
    let (loaded, problems) = tollgate_crds::parse(ENVIRONMENT_FILE, manifest, &variable);
    let stored = |resource: &Loaded| -> (ResourceKey, Arc<StoredResource>) {
        let source = Source::Environment;
        let entry =
            Entry { source, written_at_s: 0, written: resource.source().clone(), good: None, hold: None };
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
        let entry = Entry {
            source: Source::Files,
            written_at_s: 0,
            written: resource.source().clone(),
            good: None,
            hold: None,
        };
        let stored = StoredResource::with_parsed(entry, Arc::clone(resource));
        (key_of(resource), Arc::new(stored))
    };
    // Consumers and Budgets need no defaults, and there may be very many.
    let stored: ResourceMap =
        loaded.iter().filter(|one| !["Consumer", "Budget"].contains(&one.kind)).map(stored).collect();
    let complete = with_defaults(&stored, &default_resources()).unwrap_or_default();
    let added = complete.iter().filter(|(key, _)| !stored.contains_key(*key));
    loaded.into_iter().chain(added.filter_map(|(_, resource)| resource.written.clone())).collect()
}
