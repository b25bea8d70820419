//! Watches the configuration files and applies an edit once the contents stop changing.
//!
//! File system events only trigger a poll. Directories are registered again before each poll, so that one that was
//! moved, deleted or replaced is watched again when its path reappears. Until then, its parent is watched.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Weak};
use std::time::Duration;

use notify::{RecursiveMode, Watcher as _};

use super::follow::FileSource;
use super::settling::{Look, Settling};

/// Delay between debounce polls, longer than a writer's pauses between chunks. `MAX_POLLS` bounds the total wait.
pub(super) const SETTLE: Duration = Duration::from_millis(100);
/// Poll this often even without events, which get lost on network file systems and in full queues.
const EVEN_IF_QUIET: Duration = Duration::from_secs(30);
/// Interval between attempts to store resources that could not be stored.
const AGAIN: Duration = Duration::from_secs(2);

/// The file watcher; stops when dropped.
pub(super) struct Watcher {
    _tell: Arc<SyncSender<()>>,
}

impl Watcher {
    /// Starts the watcher on its own thread, because reading files blocks.
    pub(super) fn start(source: FileSource) -> Self {
        let (tell, changes) = mpsc::sync_channel::<()>(1);
        let tell = Arc::new(tell);
        let folders = Folders::new(Arc::downgrade(&tell));
        std::thread::Builder::new()
            .name("config-watch".to_owned())
            .spawn(move || follow(source, folders, &changes))
            .map_err(|error| tracing::error!(%error, "cannot start the file watcher"))
            .ok();
        Self { _tell: tell }
    }
}

/// Runs until the `Watcher` is dropped.
fn follow(mut source: FileSource, mut folders: Folders, changes: &Receiver<()>) {
    let mut settling = Settling::default();
    let (mut seen, mut is_told) = (None, false);
    loop {
        // Watch before reading, so that a change after the read produces an event.
        folders.watch(source.paths());
        while changes.try_recv().is_ok() {}
        let stamps = source.stamps();
        // Skip the read if the event was for an unrelated file. Logs may change constantly, and manifests may be large.
        let is_others = is_told && !source.is_unfinished() && stamps.is_some() && stamps == seen;
        let look = if is_others { Look::Unchanged } else { settling.look(source.loaded(), source.read()) };
        match look {
            Look::Again => {
                std::thread::sleep(SETTLE);
                continue;
            }
            Look::Settled(texts) => source.take(texts),
            Look::Unchanged if source.is_unfinished() => source.take_again(),
            Look::Unchanged => std::thread::sleep(SETTLE),
        }
        seen = stamps;
        let quiet = if source.is_unfinished() { AGAIN } else { EVEN_IF_QUIET };
        is_told = match changes.recv_timeout(quiet) {
            Ok(()) => true,
            Err(RecvTimeoutError::Timeout) => false,
            Err(RecvTimeoutError::Disconnected) => return,
        };
    }
}

/// Watches the files' directories. A watch on the file itself would be lost when an editor replaces it by a rename.
struct Folders {
    notify: Option<notify::RecommendedWatcher>,
    /// Directories that could not be watched, so that each failure is logged once.
    failed: BTreeSet<PathBuf>,
}

impl Folders {
    fn new(tell: Weak<SyncSender<()>>) -> Self {
        let created = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            if event.is_ok_and(|event| !event.kind.is_access())
                && let Some(tell) = tell.upgrade()
            {
                let _full_means_already_told = tell.try_send(());
            }
        });
        let every_s = EVEN_IF_QUIET.as_secs();
        let notify = created
            .map_err(|error| tracing::error!(%error, every_s, "cannot watch files, polling instead"))
            .ok();
        Self { notify, failed: BTreeSet::new() }
    }

    /// Watches the directories that are currently at these paths. Repeated calls are harmless.
    fn watch(&mut self, paths: &[PathBuf]) {
        let Some(notify) = &mut self.notify else { return };
        let folders: BTreeSet<&Path> = paths.iter().map(|path| folder(path)).collect();
        for folder in folders {
            match notify.watch(folder, RecursiveMode::NonRecursive) {
                Ok(()) => _ = self.failed.remove(folder),
                Err(error) => {
                    if self.failed.insert(folder.to_owned()) {
                        tracing::error!(folder = %folder.display(), %error, "cannot watch directory");
                    }
                }
            }
        }
    }
}

fn folder(path: &Path) -> &Path {
    if path.is_dir() {
        return path;
    }
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
