//! Hot reload: copies configuration from files to the store, and from the store to this node.
//!
//! ```text
//! config-watch thread: files ─ debounce ─ plan ─▶ Store::write ─▶ (replicated to every node)
//! config thread:       Store::view, FileStatus and local revocations ─ revise ─▶ ActiveConfig
//! ```
//!
//! The threads are separate so that stored changes still take effect while a write waits for a leader.
//!
//! To *plan* is to compute the changes that make the store match the files. To *revise* is to compile the stored
//! resources.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep;
use tollgate_cluster::run::Changes;
use tollgate_telemetry::metrics::Gauges;
use tollgate_upstream::Upstreams;

use super::batches::split_changes;
use super::debounce::{Debouncer, PollResult};
use super::entry::Source;
use super::file_edit::Synced;
use super::file_history::FileHistory;
use super::plan::{FileText, Plan, PlanInput, is_in_directory, plan};
use super::publisher::{FileStatus, Publisher, parse_generated};
use super::store::{Store, StoreView, StoreWriteError};
use super::watch::{DEBOUNCE_INTERVAL, Watcher};
use super::{Config, files};
use crate::revocation::Revocation;

/// Max wait at startup for this node's replica to catch up. After that, the node serves what it has.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The same in a partitioned region, where the node has already waited for the leader in vain.
const PARTITIONED_STARTUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one call to the cluster.
const RPC_TIMEOUT: Duration = Duration::from_secs(5);
/// Max immediate attempts of a write that conflicts with other writers.
const MAX_CONFLICTS: usize = 5;
/// Max pause after a reload. This bounds the delay that the pause adds to a key revocation.
const MAX_RELOAD_PAUSE: Duration = Duration::from_millis(250);
/// Interval between retries while the published configuration may be incomplete.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// From this total size of the files, a reload plans only the edited documents. Smaller files are planned in full,
/// which also updates the stored line numbers of documents that have moved.
const MIN_LARGE_BYTES: usize = 1 << 20;

/// This node's local configuration sources.
pub struct ConfigSources {
    /// Files and directories.
    pub files: Vec<PathBuf>,
    /// Manifests generated from the environment at startup. Empty if routes are defined elsewhere.
    pub generated: String,
    /// The node's data directory.
    pub data: PathBuf,
}

/// The inputs needed to start reloading.
pub struct Setup {
    pub sources: ConfigSources,
    pub store: Arc<Store>,
    pub config: Config,
    pub gauges: Gauges,
    pub upstreams: Upstreams,
}

/// Watches the files and the store until it is dropped.
pub struct Reloader {
    _files: Option<Watcher>,
    /// The config thread ends when this channel closes.
    _file_status: watch::Sender<FileStatus>,
}

/// Why reloading did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot start the configuration thread: {0}")]
    Spawn(#[source] io::Error),
    #[error("the configuration thread exited")]
    Exited,
}

/// The receivers for changes of the replicated state and of this node's own key revocations.
struct Changed<'a> {
    resources: &'a mut watch::Receiver<Changes>,
    revocations: &'a mut watch::Receiver<Vec<Revocation>>,
}

impl Setup {
    /// Starts the threads. Blocks until the first revision is active or the initial load times out.
    pub fn start(self) -> Result<Reloader, StartError> {
        let Self { sources, store, config, gauges, upstreams } = self;
        let ConfigSources { files: paths, generated: manifest, data } = sources;
        let (generated, problems) = parse_generated(&manifest);
        for problem in problems {
            tracing::error!("{problem}");
        }
        let status = watch::Sender::new(FileStatus { is_stored: paths.is_empty(), ..FileStatus::default() });
        let publisher = Publisher {
            store: Arc::clone(&store),
            config,
            gauges,
            upstreams,
            generated,
            published: None,
            has_deferred_budget: false,
            unusable_backends: 0,
        };
        let source = FileSource {
            paths,
            store,
            status: status.clone(),
            loaded: Vec::new(),
            history: FileHistory::open(&data),
            synced: None,
            needs_retry: true,
        };

        let (ready_tx, ready_rx) = mpsc::sync_channel(1);
        let status_rx = status.subscribe();
        std::thread::Builder::new()
            .name("config".to_owned())
            .spawn(move || run_publisher(publisher, source, &ready_tx, status_rx))
            .map_err(StartError::Spawn)?;
        let source = ready_rx.recv().map_err(|_| StartError::Exited)?;
        let watcher = (!source.paths.is_empty()).then(|| Watcher::start(source));
        Ok(Reloader { _files: watcher, _file_status: status })
    }
}

/// The config thread: loads the first revision, hands `source` back through `ready_tx`, and then publishes each change.
fn run_publisher(
    mut publisher: Publisher,
    mut source: FileSource,
    ready_tx: &SyncSender<FileSource>,
    mut status_rx: watch::Receiver<FileStatus>,
) {
    let store = Arc::clone(&publisher.store);
    let timeout = if store.is_partitioned() { PARTITIONED_STARTUP_TIMEOUT } else { STARTUP_TIMEOUT };
    if let Err(error) = store.runtime().block_on(store.catch_up(timeout)) {
        tracing::warn!("cannot fetch the latest configuration from the cluster yet: {error}");
    }
    if !source.paths.is_empty() {
        let texts = source.read_stable();
        source.apply(texts);
    }

    let mut changes = store.changes();
    // The first load below covers all changes so far.
    changes.mark_unchanged();
    let mut revocations = publisher.config.revocations.subscribe();
    let mut is_complete = publisher.load(&status_rx.borrow_and_update().clone());
    let _receiver_may_be_gone = ready_tx.send(source);
    drop(store);

    while wait_for_change(
        &publisher.store,
        Changed { resources: &mut changes, revocations: &mut revocations },
        &mut status_rx,
        is_complete,
    ) {
        let started = Instant::now();
        is_complete = publisher.load(&status_rx.borrow_and_update().clone());
        // Leave CPU time for other work during a burst of writes. Changes made meanwhile are loaded together.
        std::thread::sleep(started.elapsed().min(MAX_RELOAD_PAUSE));
    }
}

/// Waits for a change or a retry. Returns `false` on shutdown.
fn wait_for_change(
    store: &Arc<Store>,
    Changed { resources, revocations }: Changed<'_>,
    status_rx: &mut watch::Receiver<FileStatus>,
    is_complete: bool,
) -> bool {
    store.runtime().block_on(async {
        // During a partition, `catch_up` takes its full timeout. It runs inside the `select`, so that a change can
        // interrupt it.
        let retry = async {
            sleep(RETRY_INTERVAL).await;
            let _retried_on_failure = store.catch_up(RPC_TIMEOUT).await;
        };
        tokio::select! {
            changed = resources.changed() => changed.is_ok(),
            changed = status_rx.changed() => changed.is_ok(),
            changed = revocations.changed() => changed.is_ok(),
            () = retry, if !is_complete => true,
        }
    })
}

/// Synchronizes this node's files to the store.
pub(super) struct FileSource {
    /// The files and directories to watch.
    pub(super) paths: Vec<PathBuf>,
    store: Arc<Store>,
    status: watch::Sender<FileStatus>,
    /// The contents last passed to `apply`.
    pub(super) loaded: Vec<FileText>,
    /// Remembers across restarts whether this node has ever had files.
    history: FileHistory,
    /// The store's state right after `loaded` was written completely, if it was. The next plan can then look only at
    /// the edited documents.
    synced: Option<Synced>,
    /// Whether some of the loaded resources are not in the store yet. The `Watcher` then calls `retry`.
    pub(super) needs_retry: bool,
}

impl FileSource {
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

    /// Applies the loaded contents again.
    pub(super) fn retry(&mut self) {
        let texts = std::mem::take(&mut self.loaded);
        self.synced = None;
        self.apply(texts);
    }

    /// Updates the store to match `texts`, and reports the outcome. After a conflict with another writer, plans again.
    pub(super) fn apply(&mut self, texts: Vec<FileText>) {
        self.history.record(&texts);
        let earlier = std::mem::replace(&mut self.loaded, texts);
        let bytes: usize = self.loaded.iter().map(|file| file.text.as_ref().map_or(0, String::len)).sum();
        // Without `synced`, the files are planned in full.
        if bytes < MIN_LARGE_BYTES {
            self.synced = None;
        }
        let synced = self.synced.take();

        for _ in 0..MAX_CONFLICTS {
            let plan = self.plan(synced.as_ref().map(|synced| (synced, &*earlier)));
            let written = self.write(&plan);
            match written {
                Ok(()) => {
                    self.synced = Synced::after(&plan, &self.store.view().resources);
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
        let author = self.store.files_author();
        let batches = split_changes(&plan.changes, &plan.after);
        for (number, batch) in (1..).zip(&batches) {
            if batches.len() > 1 {
                tracing::info!("storing the configuration files: part {number} of {}", batches.len());
            }

            self.store.runtime().block_on(self.store.write(batch, &author, RPC_TIMEOUT))?;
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
        let mut plan = self.store.with_context(&view, |context| {
            let written_at_s = files::written_at_s(&self.paths).unwrap_or_default();
            let variable = &|name: &str| std::env::var(name).ok();
            let input =
                PlanInput { texts: &self.loaded, directories: &directories, variable, written_at_s, context };
            let edit = earlier.and_then(|(synced, earlier)| synced.plan(earlier, &view.resources, &input));
            edit.unwrap_or_else(|| plan(&view.resources, &input))
        });

        self.limit_deletions(&mut plan, &view, &directories);
        plan
    }

    /// Removes from `plan` the deletions that this node must not make, because other nodes may have other files. A
    /// change without an `entry` is a deletion.
    fn limit_deletions(&self, plan: &mut Plan, view: &StoreView, directories: &[PathBuf]) {
        let is_server_list =
            |path: &PathBuf| self.loaded.iter().any(|file| file.server_list.is_some() && *path == file.name);
        // A node deletes nothing if it has never had files, or if its directory is empty and no stored resource came
        // from it. The path may be mistyped: container runtimes create a missing mount as an empty directory.
        let is_wrong_directory = self.loaded.is_empty()
            && !view
                .resources
                .values()
                .any(|stored| is_in_directory(&stored.entry.written.file, directories));
        let may_delete = self.history.has_had_files() && !is_wrong_directory;
        // Every node that runs stdio MCP servers needs their `mcpServers` file, even if it has no other configuration.
        // A node that has only such files may delete only the resources that came from them.
        if self.paths.iter().all(is_server_list) {
            let is_own =
                |file: &str| self.paths.iter().any(|path| path.file_name() == Path::new(file).file_name());
            plan.changes.retain(|change| {
                change.entry.is_some()
                    || view
                        .resources
                        .get(&change.key)
                        .is_some_and(|stored| is_own(&stored.entry.written.file))
            });
        } else if !may_delete && plan.changes.iter().any(|change| change.entry.is_none()) {
            tracing::info!(
                "this node has no configuration files, so it keeps the resources from other files"
            );
            plan.changes.retain(|change| change.entry.is_some());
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
