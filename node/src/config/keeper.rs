//! Compiles the stored resources into the next configuration revision, publishes it and logs its problems.

use std::path::PathBuf;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Loaded, Problem, Severity};
use tollgate_runtime::clock;
use tollgate_upstream::Upstreams;

use super::closed::CONSUMER;
use super::entry::{Entry, Held, Holdings, Source, key_of};
use super::implied::{ENVIRONMENT, complete};
use super::revision::{Known, Revision, revise};
use super::store::{Standing, Store};
use super::{Active, Config, environment, read_files};
use crate::telemetry::metrics::Gauges;

/// Kinds that do not define model routing, and so do not replace the routes generated from the environment.
const BESIDE_ROUTES: [&str; 8] =
    ["Consumer", "Budget", "PriceList", "Secret", "ConfigMap", "MCPRoute", "Backend", "BackendTLSPolicy"];

/// The state of this node's files that is not recorded in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Local {
    pub(super) problems: Vec<Problem>,
    /// Number of stored resources that are kept because their file or definition cannot be read.
    pub(super) kept: usize,
    /// Whether the files have been written to the store.
    pub(super) is_stored: bool,
}

/// The only writer of `Config`.
pub(super) struct Keeper {
    pub(super) store: Arc<Store>,
    pub(super) config: Config,
    pub(super) gauges: Gauges,
    pub(super) upstreams: Upstreams,
    /// Resources generated from the environment, used while no stored resource defines routing.
    pub(super) made: Holdings,
    pub(super) published: Option<(Arc<Standing>, Local)>,
    /// The published revision omits a budget that the ledger may accept soon.
    pub(super) waits: bool,
}

impl Keeper {
    /// Publishes a new revision if anything changed. Returns `false` if the configuration may be incomplete and the
    /// caller should retry.
    pub(super) fn load(&mut self, local: &Local) -> bool {
        let standing = self.store.standing();
        let is_known = self.store.has_caught_up() && local.is_stored;
        if !is_known && standing.holdings.is_empty() {
            return false;
        }
        let known = self.published.as_ref();
        let is_published = known.is_some_and(|(known, said)| Arc::ptr_eq(known, &standing) && said == local);
        if is_published && !self.waits {
            return is_known;
        }
        let holdings = if self.made.is_empty() || says_what_serves(&standing) {
            complete(&standing.holdings, &self.store.offered)
        } else {
            let mut holdings = self.made.clone();
            holdings.extend(standing.holdings.iter().map(|(key, held)| (key.clone(), Arc::clone(held))));
            Some(holdings)
        };
        let serving = holdings.map_or_else(
            || Arc::clone(&standing),
            |holdings| {
                Arc::new(Standing { revision: standing.revision, holdings, unread: standing.unread.clone() })
            },
        );
        let known = Known { counted: &|kept| self.store.counted(kept), offered: &self.store.offered };
        let revision = revise(&serving.holdings, known);
        let waits = revision.waits;
        if !(is_published && waits) {
            self.publish(revision, &serving, local);
            self.published = Some((standing, local.clone()));
            self.waits = waits;
        }
        is_known && !waits
    }

    fn publish(&self, revision: Revision, standing: &Arc<Standing>, local: &Local) {
        let Revision { mut snapshot, problems: found, bad: _, kept_back, referred: _, waits: _ } = revision;
        let is_caller = |problem: &Problem| problem.resource.starts_with(CONSUMER);
        if standing.unread.iter().any(is_caller) {
            snapshot.quota.consumers.close();
        }
        let was_closed = !self.config.latest().snapshot.quota.consumers.is_open();
        if was_closed && snapshot.quota.consumers.is_open() {
            tracing::warn!(
                "no Consumer is left: authentication is now disabled and requests need no API key"
            );
        }
        let problems = [local.problems.clone(), standing.unread.clone(), found].concat();
        let (upstreams, unusable) = self.upstreams.resolve(&snapshot);
        for one in &unusable {
            tracing::error!(backend = %one.backend, "backend is unusable: {}", one.reason);
        }
        for problem in &problems {
            match problem.severity {
                Severity::Rejected => tracing::error!("{problem}"),
                Severity::NotHonoured => tracing::warn!("{problem}"),
            }
        }
        let kept_back = kept_back + local.kept;
        if kept_back > 0 {
            tracing::error!(
                resources = kept_back,
                "the last valid version of invalid resources stays active"
            );
        }
        let number = self.config.latest().revision + 1;
        #[expect(clippy::cast_precision_loss, reason = "both stay far below 2^52")]
        {
            self.gauges.config_problems.set((problems.len() + unusable.len()) as f64);
            self.gauges.config_revision.set(number as f64);
        }
        tracing::info!(
            revision = number,
            stored = standing.revision,
            backends = snapshot.backends.len(),
            problems = problems.len(),
            "configuration loaded"
        );
        let written =
            standing.holdings.values().map(|held| held.entry.written_at_s).filter(|at| *at > 0).max();
        self.config.publish(Active {
            snapshot,
            upstreams,
            revision: number,
            standing: Arc::clone(standing),
            written_at_s: written.unwrap_or_else(|| clock::unix_ms() / 1_000),
            problems,
        });
    }
}

/// Whether the store defines routing, or may do so in an unreadable entry. Other resources, such as a Budget, are added
/// to the generated routes instead of replacing them.
fn says_what_serves(standing: &Standing) -> bool {
    let mut kinds = standing.holdings.keys().map(|key| key.kind.as_str());
    !standing.unread.is_empty()
        || kinds.any(|kind| matches!(kind, "Gateway" | "AIGatewayRoute" | "HTTPRoute"))
}

/// Whether the files contain only `NON_ROUTING_KINDS`, so that routes are generated from the environment as if there
/// were no files. An unreadable file counts as defining routes.
pub(crate) fn leaves_routes_out(files: &[PathBuf]) -> bool {
    let mut count = 0;
    let all_do = read_files(files).into_iter().all(|file| {
        let Ok(text) = file.text else { return false };
        let any = |_name: &str| Some("0".to_owned()); // Only the kinds matter, not the values.
        let (resources, problems) = tollgate_crds::parse(&file.path.display().to_string(), &text, &any);
        count += resources.len();
        let named = problems.iter().map(|problem| problem.resource.split(' ').next().unwrap_or_default());
        resources.iter().map(|one| one.kind).chain(named).all(|kind| BESIDE_ROUTES.contains(&kind))
    });
    all_do && count > 0
}

/// Parses manifests that were generated from the environment.
pub(super) fn made(manifest: &str) -> (Holdings, Vec<Problem>) {
    let variable = |name: &str| std::env::var(name).ok();
    let (loaded, problems) = tollgate_crds::parse(ENVIRONMENT, manifest, &variable);
    let held = |one: &Loaded| -> (ResourceKey, Arc<Held>) {
        let source = Source::Environment;
        let entry = Entry { source, written_at_s: 0, written: one.written().clone(), good: None };
        (key_of(one), Arc::new(Held::read(0, entry)))
    };
    (loaded.iter().map(held).collect(), problems)
}

/// Returns the default resources for this node's environment: see `defaults`.
pub(crate) fn offered() -> Holdings {
    let (offered, problems) = made(&environment::offered(&|name| std::env::var(name).ok()));
    for problem in problems {
        tracing::warn!("invalid resource generated from environment variables: {problem}");
    }
    offered
}

/// Returns `loaded` plus the default resources that a node with this environment would add.
pub(crate) fn with_lacking(loaded: Vec<Loaded>) -> Vec<Arc<Loaded>> {
    let loaded: Vec<Arc<Loaded>> = loaded.into_iter().map(Arc::new).collect();
    let held = |one: &Arc<Loaded>| {
        let entry =
            Entry { source: Source::Files, written_at_s: 0, written: one.written().clone(), good: None };
        let written = Some(Arc::clone(one));
        (key_of(one), Arc::new(Held { revision: 0, entry, written, good: None, problems: Vec::new() }))
    };
    let held: Holdings = loaded.iter().map(held).collect();
    let complete = complete(&held, &offered()).unwrap_or_default();
    let added = complete.iter().filter(|(key, _)| !held.contains_key(key));
    loaded.into_iter().chain(added.filter_map(|(_, one)| one.written.clone())).collect()
}
