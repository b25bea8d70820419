//! Hot reload: copies configuration from files to the store, and from the store to this node.
//!
//! ```text
//! config-watch thread: files ─ debounce ─ plan ─▶ Store::write ─▶ (replicated to every node)
//! config thread:       Store::view and FileStatus ─ revise ─▶ ActiveConfig
//! ```
//!
//! The threads are separate so that stored changes still take effect while a write waits for a leader.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep;
use tollgate_cluster::run::Changes;
use tollgate_upstream::Upstreams;

use super::keeper::{Keeper, Local, made};
use super::plan::{Files, Plan, Text, plan};
use super::revision::Known;
use super::settling::{Look, Settling};
use super::store::{Store, Unwritten};
use super::watch::{SETTLE, Watcher};
use super::{Config, files};
use crate::telemetry::metrics::Gauges;

/// Max wait at startup for this node's replica to catch up. After that, the node serves what it has.
const START: Duration = Duration::from_secs(10);
/// Timeout for one call to the cluster.
const TRY: Duration = Duration::from_secs(5);
/// Max immediate attempts of a write that conflicts with other writers.
const MOST_CONFLICTS: usize = 5;
/// Max pause after a reload. This bounds the delay that the pause adds to a key revocation.
const MOST_PAUSE: Duration = Duration::from_millis(250);
/// Interval between retries while the published configuration may be incomplete.
const AGAIN: Duration = Duration::from_secs(1);

/// This node's local configuration sources.
pub(crate) struct Given {
    /// Files and directories.
    pub(crate) files: Vec<PathBuf>,
    /// Manifests generated from the environment at startup. Empty if routes are defined elsewhere.
    pub(crate) made: String,
}

/// The inputs needed to start reloading.
pub(crate) struct Setup {
    pub(crate) given: Given,
    pub(crate) store: Arc<Store>,
    pub(crate) config: Config,
    pub(crate) gauges: Gauges,
    pub(crate) upstreams: Upstreams,
}

/// Watches the files and the store until it is dropped.
pub(crate) struct Follower {
    _files: Option<Watcher>,
    _local: watch::Sender<Local>,
}

impl Setup {
    /// Starts the threads. Blocks until the first revision is active or the initial load times out.
    pub(crate) fn start(self) -> Result<Follower, String> {
        let Self { given, store, config, gauges, upstreams } = self;
        let Given { files: paths, made: manifest } = given;
        let (made, problems) = made(&manifest);
        for problem in problems {
            tracing::error!("{problem}");
        }
        let local = watch::Sender::new(Local { is_stored: paths.is_empty(), ..Local::default() });
        let keeper = Keeper {
            store: Arc::clone(&store),
            config,
            gauges,
            upstreams,
            made,
            published: None,
            waits: false,
        };
        let source =
            FileSource { paths, store, local: local.clone(), loaded: Vec::new(), is_unfinished: true };
        let (tell, told) = mpsc::sync_channel(1);
        let said = local.subscribe();
        std::thread::Builder::new()
            .name("config".to_owned())
            .spawn(move || begin(keeper, source, (&tell, said)))
            .map_err(|error| format!("cannot start the configuration thread: {error}"))?;
        let source = told.recv().map_err(|_| "the configuration thread exited".to_owned())?;
        let watcher = (!source.paths.is_empty()).then(|| Watcher::start(source));
        Ok(Follower { _files: watcher, _local: local })
    }
}

fn begin(
    mut keeper: Keeper,
    mut source: FileSource,
    (tell, mut said): (&SyncSender<FileSource>, watch::Receiver<Local>),
) {
    let store = Arc::clone(&keeper.store);
    if let Err(error) = store.runtime().block_on(store.catch_up(START)) {
        tracing::warn!("cannot fetch the latest configuration from the cluster yet: {error}");
    }
    if !source.paths.is_empty() {
        let texts = source.settled();
        source.take(texts);
    }
    let mut changes = store.changes();
    changes.mark_unchanged();
    let mut is_known = keeper.load(&said.borrow_and_update().clone());
    let _nobody_waits_any_more = tell.send(source);
    drop(store);
    while wait(&keeper.store, &mut changes, (&mut said, is_known)) {
        let begun = Instant::now();
        is_known = keeper.load(&said.borrow_and_update().clone());
        // Leave CPU time for other work during a burst of writes. Changes made meanwhile are loaded together.
        std::thread::sleep(begun.elapsed().min(MOST_PAUSE));
    }
}

/// Waits for a change or a retry. Returns `false` on shutdown.
fn wait(
    store: &Arc<Store>,
    resources: &mut watch::Receiver<Changes>,
    (said, is_known): (&mut watch::Receiver<Local>, bool),
) -> bool {
    store.runtime().block_on(async {
        tokio::select! {
            news = resources.changed() => news.is_ok(),
            news = said.changed() => news.is_ok(),
            () = sleep(AGAIN), if !is_known => {
                let _tried_again_after_a_while = store.catch_up(TRY).await;
                true
            }
        }
    })
}

/// Synchronizes this node's files to the store.
pub(super) struct FileSource {
    paths: Vec<PathBuf>,
    store: Arc<Store>,
    local: watch::Sender<Local>,
    loaded: Vec<Text>,
    is_unfinished: bool,
}

impl FileSource {
    /// The files and directories to watch.
    pub(super) fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Reads the current contents of the files.
    pub(super) fn read(&self) -> Vec<Text> {
        let files = files::read(&self.paths).into_iter();
        files.map(|file| Text { name: file.path.display().to_string(), text: file.text }).collect()
    }

    /// Reads the files once they stop changing. They may be half written even at startup.
    fn settled(&self) -> Vec<Text> {
        let mut settling = Settling::default();
        while self.stamps().is_none() {
            match settling.look(&[], self.read()) {
                Look::Again => std::thread::sleep(SETTLE),
                Look::Settled(texts) => return texts,
                Look::Unchanged => break,
            }
        }
        self.read()
    }

    /// See `files::fingerprints`.
    pub(super) fn stamps(&self) -> Option<Vec<files::Stamp>> {
        files::stamps(&self.paths)
    }

    /// The contents last passed to `apply`.
    pub(super) fn loaded(&self) -> &[Text] {
        &self.loaded
    }

    /// Whether some of the loaded resources are not in the store yet.
    pub(super) fn is_unfinished(&self) -> bool {
        self.is_unfinished
    }

    /// Applies the loaded contents again.
    pub(super) fn take_again(&mut self) {
        let texts = std::mem::take(&mut self.loaded);
        self.take(texts);
    }

    /// Updates the store to match `texts`.
    pub(super) fn take(&mut self, texts: Vec<Text>) {
        self.loaded = texts;
        for _ in 0..MOST_CONFLICTS {
            let plan = self.plan();
            let written = if plan.changes.is_empty() {
                Ok(0)
            } else {
                self.store.runtime().block_on(self.store.write(&plan.changes, &self.store.by_files(), TRY))
            };
            match written {
                Ok(_) => return self.say(plan, None),
                Err(Unwritten::Conflict(why)) => {
                    tracing::info!("conflict while storing configuration files, will retry: {why}");
                }
                Err(unwritten @ (Unwritten::Refused(_) | Unwritten::Unreachable(_))) => {
                    return self.say(plan, Some(&unwritten));
                }
            }
        }
        self.is_unfinished = true;
    }

    fn plan(&self) -> Plan {
        let files = Files {
            texts: &self.loaded,
            variable: &|name| std::env::var(name).ok(),
            written_at_s: files::written_at_s(&self.paths).unwrap_or_default(),
            known: Known { counted: &|kept| self.store.counted(kept), offered: &self.store.offered },
        };
        plan(&self.store.standing().holdings, &files)
    }

    fn say(&mut self, plan: Plan, unwritten: Option<&Unwritten>) {
        let Plan { problems, kept, taken, .. } = plan;
        if let Some(why) = unwritten {
            tracing::error!("cannot store the configuration files, will retry: {why}");
        }
        self.is_unfinished = unwritten.is_some() || taken > 0;
        let is_stored = unwritten.is_none();
        self.local.send_if_modified(|local| {
            // `is_stored` stays true after the first successful write.
            let said = Local { problems, kept, is_stored: is_stored || local.is_stored };
            let is_new = *local != said;
            *local = said;
            is_new
        });
    }
}
