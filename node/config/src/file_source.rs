//! Synchronizes this node's files to the store: reads them, plans the changes, writes those, and remembers the result.
//! The file watcher calls it after each edit.
//!
//! A *plan* is the list of changes that makes the store match the files. Every node has its own copy of the files, and
//! during a rollout the copies differ. So a node applies only what has changed in its own copy (see `plan::merge`), and
//! *announces* a digest of that copy to the cluster, which tracks which version of the files is the newest.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tollgate_cluster::state::file_versions::{FilesLoaded, Standing};
use tollgate_cluster::state::revisions::ChangeSource;
use tollgate_crds::{Problem, Severity};

use super::batches::split_changes;
use super::debounce::{Debouncer, PollResult};
use super::entry::{Source, StoredResource, rejection};
use super::file_edit::Synced;
use super::file_history::FileHistory;
use super::files;
use super::plan::merge::{Merged, Past};
use super::plan::{FileText, Plan, PlanInput, is_in_directory, plan};
use super::publisher::FileStatus;
use super::store::{Author, Store, StoreView, StoreWriteError};

/// Precedes a node's name where its files are the author of a change, or have a warning.
pub const NODE_FILES: &str = "files of node";
/// Timeout for one call to the cluster.
pub(super) const RPC_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between debounce polls, longer than a writer's pauses between chunks. `MAX_POLLS` bounds the total wait.
pub(super) const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(100);
/// Max immediate attempts of a write that conflicts with other writers.
const MAX_CONFLICTS: usize = 5;
/// From this total size of the files, a reload plans only the edited documents. Smaller files are planned in full,
/// which also updates the stored line numbers of documents that have moved.
const MIN_LARGE_BYTES: usize = 1 << 20;
/// How many resources a message names.
const MAX_NAMED: usize = 5;

/// This node's files.
pub(super) struct FileSource {
    /// The files and directories to watch.
    pub(super) paths: Vec<PathBuf>,
    store: Arc<Store>,
    status: watch::Sender<FileStatus>,
    /// The contents last passed to `apply`.
    pub(super) loaded: Vec<FileText>,
    history: FileHistory,
    /// The store's state right after `loaded` was written completely, if it was. The next plan can then look only at
    /// the edited documents.
    synced: Option<Synced>,
    /// An announcement of this node's files that the cluster has not stored yet.
    unannounced: Option<FilesLoaded>,
    /// Set while this node warns that its files differ from the store: the revision that they were compared with.
    difference_at: Option<u64>,
    /// Whether some of the loaded resources are not in the store yet. The `Watcher` then calls `retry`.
    pub(super) needs_retry: bool,
}

impl FileSource {
    pub(super) fn new(
        paths: Vec<PathBuf>,
        store: Arc<Store>,
        status: watch::Sender<FileStatus>,
        data: PathBuf,
    ) -> Self {
        Self {
            history: FileHistory::open(data, store.cluster_id()),
            paths,
            store,
            status,
            loaded: Vec::new(),
            synced: None,
            unannounced: None,
            difference_at: None,
            needs_retry: true,
        }
    }

    /// Reads the current contents of the files.
    pub(super) fn read(&self) -> Vec<FileText> {
        // A dangling link matters only if it had resources. Editors create such links as lock files.
        let broken =
            files::broken_entries(&self.paths).into_iter().filter(|file| self.has_resources_of(&file.path));
        let files = files::read(&self.paths).into_iter().chain(broken);
        files
            .map(|file| FileText {
                name: file.path.display().to_string(),
                text: file.text,
                server_list: file.server_list,
            })
            .collect()
    }

    /// Whether a stored resource came from a file of this name. The directory may have been spelled differently.
    fn has_resources_of(&self, path: &Path) -> bool {
        self.store.view().resources.values().any(|stored| {
            stored.entry.source == Source::Files
                && Path::new(&stored.entry.written.file).file_name() == path.file_name()
        })
    }

    /// Reads the files once they stop changing. They may be half written even at startup.
    fn read_stable(&self) -> Vec<FileText> {
        let mut debouncer = Debouncer::default();
        // There are no fingerprints while a file has been modified very recently.
        while self.fingerprints().is_none() {
            // Nothing is loaded yet, so compare with an empty list. `Unchanged` then means that there are no files.
            match debouncer.poll(&[], self.read()) {
                PollResult::Pending => std::thread::sleep(DEBOUNCE_INTERVAL),
                PollResult::Stable(texts) => return texts,
                PollResult::Unchanged => break,
            }
        }
        self.read()
    }

    /// See `files::fingerprints`.
    pub(super) fn fingerprints(&self) -> Option<Vec<files::Fingerprint>> {
        files::fingerprints(&self.paths)
    }

    /// Loads the files for the first time. The node has just tried to catch up with the cluster.
    pub(super) fn start(&mut self) {
        let caught_up = if self.store.has_caught_up() {
            Ok(())
        } else {
            Err(StoreWriteError::Unreachable("this node has not reached the leader yet".to_owned()))
        };
        self.store_texts(self.read_stable(), caught_up);
    }

    /// Applies the loaded contents again.
    pub(super) fn retry(&mut self) {
        let texts = std::mem::take(&mut self.loaded);
        self.synced = None;
        self.apply(texts);
    }

    /// Updates the store to match `texts`, and reports the outcome.
    pub(super) fn apply(&mut self, texts: Vec<FileText>) {
        let caught_up = self.store.runtime().block_on(self.store.catch_up(RPC_TIMEOUT));
        self.store_texts(texts, caught_up.map_err(|error| StoreWriteError::Unreachable(error.to_string())));
    }

    /// Plans and writes the changes. After a conflict with another writer, plans again.
    fn store_texts(&mut self, texts: Vec<FileText>, caught_up: Result<(), StoreWriteError>) {
        self.history.record(&texts);
        self.difference_at = None;
        let earlier = std::mem::replace(&mut self.loaded, texts);
        let bytes: usize = self.loaded.iter().map(|file| file.text.as_ref().map_or(0, String::len)).sum();
        // Without `synced`, the files are planned in full.
        if bytes < MIN_LARGE_BYTES {
            self.synced = None;
        }
        let synced = self.synced.take();

        // An outdated replica cannot tell whether these files are old or new, so the plan only finds their problems.
        if let Err(error) = caught_up {
            let plan = self.plan(None);
            let has_changes = !plan.changes.is_empty();
            self.report(plan, has_changes.then_some(&error));
            self.needs_retry = true;
            return;
        }
        for _ in 0..MAX_CONFLICTS {
            let mut plan = self.plan(synced.as_ref().map(|synced| (synced, &*earlier)));
            match self.write(&plan) {
                Ok(()) => {
                    self.synced = Synced::after(&plan, &self.store.view().resources);
                    if let Some(merged) = plan.merged.take() {
                        self.remember(merged, &mut plan);
                    }
                    return self.report(plan, None);
                }
                Err(StoreWriteError::Conflict(reason)) => {
                    tracing::info!("conflict while storing configuration files, will retry: {reason}");
                }
                Err(error @ (StoreWriteError::Refused(_) | StoreWriteError::Unreachable(_))) => {
                    return self.report(plan, Some(&error));
                }
            }
        }
        self.needs_retry = true;
    }

    /// Stores the changes in one atomic write, or in several if they are too large for one.
    fn write(&self, plan: &Plan) -> Result<(), StoreWriteError> {
        let name = format!("{NODE_FILES} {}", self.store.node_name());
        let author = Author { name: &name, source: ChangeSource::Files };
        let batches = split_changes(&plan.changes, &plan.after);
        for (number, batch) in (1..).zip(&batches) {
            if batches.len() > 1 {
                tracing::info!("storing the configuration files: part {number} of {}", batches.len());
            }

            self.store.runtime().block_on(self.store.write(batch, author, RPC_TIMEOUT))?;
        }
        Ok(())
    }

    /// Plans the changes that store the loaded files. `earlier` is the last synced state and its files. With it, only
    /// the edited documents are planned, unless `Synced::plan` returns `None` to ask for a full plan.
    fn plan(&self, earlier: Option<(&Synced, &[FileText])>) -> Plan {
        let view = self.store.view();
        // Find the paths that are readable directories. Any other path appears in `loaded` under its own name.
        let mut directories = self.paths.clone();
        directories.retain(|path| self.loaded.iter().all(|file| *path != file.name));
        let has_only_server_lists = self.has_only_server_lists();
        let has_files = self.has_files(&view, &directories);
        // A node with only `mcpServers` files may delete what came from files of the same names. Any other node may
        // delete everything from files, unless it has no files itself.
        let may_delete = |stored: &StoredResource| {
            if !has_only_server_lists {
                return has_files;
            }
            let file = Path::new(&stored.entry.written.file);
            self.paths.iter().any(|path| path.file_name() == file.file_name())
        };
        let past = Past {
            key: &self.store.digest_key(),
            loaded: self.history.loaded(),
            standing: &|digest| {
                if has_only_server_lists { Standing::Unordered } else { self.store.standing_of_files(digest) }
            },
            may_delete: &may_delete,
        };

        let mut plan = self.store.with_context(&view, |context| {
            let input = PlanInput {
                texts: &self.loaded,
                directories: &directories,
                variable: &|name: &str| std::env::var(name).ok(),
                written_at_s: files::written_at_s(&self.paths).unwrap_or_default(),
                context,
                past: Some(past),
            };
            let edit = earlier.and_then(|(synced, earlier)| synced.plan(earlier, &view.resources, &input));
            edit.unwrap_or_else(|| plan(&view.resources, &input))
        });
        if !has_files {
            tracing::info!(
                "this node has no configuration files, so it keeps the resources from other files"
            );
            plan.merged = None;
        }
        plan
    }

    /// Whether all paths are `mcpServers` files. Every node that runs stdio MCP servers needs their file, even if it
    /// has no other configuration. Such a node may delete only the resources that came from its own files.
    fn has_only_server_lists(&self) -> bool {
        let is_server_list =
            |path: &PathBuf| self.loaded.iter().any(|file| file.server_list.is_some() && *path == file.name);
        self.paths.iter().all(is_server_list)
    }

    /// Whether this node counts as having files, and so may delete resources. It does not if it has never had any, or
    /// if its directory is empty and no stored resource came from it. That path may be mistyped: container runtimes
    /// create a missing mount as an empty directory.
    fn has_files(&self, view: &StoreView, directories: &[PathBuf]) -> bool {
        let mut stored = view.resources.values();
        let is_wrong_directory = self.loaded.is_empty()
            && !stored.any(|stored| is_in_directory(&stored.entry.written.file, directories));
        self.history.has_had_files() && !is_wrong_directory
    }

    /// Remembers the files of a plan that is stored, and announces them. `differing` names the resources in which the
    /// store still differs from the files. If necessary, adds a warning about them to `plan`.
    fn remember(&mut self, Merged { loaded, has_changes, differing }: Merged, plan: &mut Plan) {
        let digest = loaded.digest;
        let has_new_text = self.history.loaded().is_none_or(|earlier| earlier.digest.text != digest.text);
        self.history.set_loaded(loaded);
        if self.has_only_server_lists() {
            return;
        }

        // Applied files become the cluster's newest version. Files that differ from the store must not become the
        // newest only because the value of a variable has changed.
        let differs_from_store = !differing.is_empty();
        let is_applied = plan.is_complete || (has_changes && (has_new_text || !differs_from_store));
        // Files that are neither applied nor different only have unreadable parts. They are not a version of their own.
        if is_applied || differs_from_store {
            self.unannounced =
                Some(FilesLoaded { node: self.store.node_id(), digest: Some(digest), is_applied });
            self.announce();
        }
        // Warn only if these are the newest files. Otherwise the publisher of every node already warns about this node.
        if differs_from_store && self.store.newest_files().is_none_or(|newest| newest.text == digest.text) {
            plan.problems.push(self.difference_warning(&differing));
            self.difference_at = Some(self.store.view().revision);
        }
    }

    fn difference_warning(&self, differing: &[String]) -> Problem {
        let expected = format!(
            "the resources that the cluster has, but {} differ ({}). A node applies only what changes in its own \
             files; see `tollgate history`",
            differing.len(),
            differing[..differing.len().min(MAX_NAMED)].join(", ")
        );
        let resource = format!("{NODE_FILES} {}", self.store.node_name());
        Problem { severity: Severity::Ignored, ..rejection(resource, expected) }
    }

    /// Whether the store has changed since this node warned that its files differ, so that the warning may be stale.
    pub(super) fn has_outdated_difference(&self) -> bool {
        self.difference_at.is_some_and(|revision| revision != self.store.view().revision)
    }

    /// Tells the cluster which files this node has, if it does not know yet.
    pub(super) fn announce(&mut self) {
        let Some(loaded) = self.unannounced else { return };
        if self.store.runtime().block_on(self.store.announce_files(loaded, RPC_TIMEOUT)) {
            self.unannounced = None;
        }
    }

    /// Passes the outcome of a write to the publisher, and decides whether to retry.
    fn report(&mut self, plan: Plan, error: Option<&StoreWriteError>) {
        let Plan { problems, retained, conflicts, .. } = plan;
        if let Some(reason) = error {
            tracing::error!("cannot store the configuration files, will retry: {reason}");
        }
        // `conflicts` counts names that another source uses. They may become free later.
        self.needs_retry = error.is_some() || conflicts > 0;
        let is_stored = error.is_none();
        self.status.send_if_modified(|status| {
            // `is_stored` stays true after the first successful write.
            let updated = FileStatus { problems, retained, is_stored: is_stored || status.is_stored };
            let is_new = *status != updated;
            *status = updated;
            is_new
        });
    }
}
