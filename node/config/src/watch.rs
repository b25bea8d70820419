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

use super::debounce::{Debouncer, PollResult};
use super::file_source::{DEBOUNCE_INTERVAL, FileSource};

/// Poll this often even without events, which get lost on network file systems and in full queues.
const FALLBACK_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between attempts to store resources that could not be stored.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The file watcher; stops when dropped.
pub(super) struct Watcher {
    /// The only strong reference to the channel's sender. Dropping it closes the channel, which ends the thread.
    _sender: Arc<SyncSender<()>>,
}

impl Watcher {
    /// Starts the watcher on its own thread, because reading files blocks.
    pub(super) fn start(source: FileSource) -> Self {
        let (sender, changes) = mpsc::sync_channel::<()>(1);
        let sender = Arc::new(sender);
        let directories = DirectoryWatcher::new(Arc::downgrade(&sender));
        let thread = std::thread::Builder::new().name("config-watch".to_owned());
        if let Err(error) = thread.spawn(move || run(source, directories, &changes)) {
            tracing::error!(%error, "cannot start the file watcher");
        }
        Self { _sender: sender }
    }
}

/// Runs until the `Watcher` is dropped.
fn run(mut source: FileSource, mut directories: DirectoryWatcher, changes: &Receiver<()>) {
    // The debouncer reports `Pending` while the contents keep changing, and `Stable` once an edit has settled.
    let mut debouncer = Debouncer::default();
    // The files' fingerprints (inode, size and change time) at the last poll. `None` if a file was too new to trust
    // them.
    let mut seen = None;
    let mut got_event = false;
    loop {
        // Watch before reading, so that a change after the read produces an event.
        directories.watch(&source.paths);
        // Discard the pending events, because the following read covers them.
        while changes.try_recv().is_ok() {}
        let fingerprints = source.fingerprints();
        // Skip the read if the event was for an unrelated file. Logs may change constantly, and manifests may be large.
        let is_unrelated = got_event && !source.needs_retry && fingerprints.is_some() && fingerprints == seen;
        let result =
            if is_unrelated { PollResult::Unchanged } else { debouncer.poll(&source.loaded, source.read()) };
        match result {
            PollResult::Pending => {
                std::thread::sleep(DEBOUNCE_INTERVAL);
                continue;
            }
            PollResult::Stable(texts) => source.apply(texts),
            PollResult::Unchanged if source.needs_retry || source.has_outdated_difference() => source.retry(),
            PollResult::Unchanged => {
                source.announce();
                std::thread::sleep(DEBOUNCE_INTERVAL);
            }
        }
        seen = fingerprints;
        let timeout = if source.needs_retry { RETRY_INTERVAL } else { FALLBACK_POLL_INTERVAL };
        got_event = match changes.recv_timeout(timeout) {
            Ok(()) => true,
            Err(RecvTimeoutError::Timeout) => false,
            Err(RecvTimeoutError::Disconnected) => return,
        };
    }
}

/// Watches the files' directories. A watch on the file itself would be lost when an editor replaces it by a rename.
struct DirectoryWatcher {
    notify: Option<notify::RecommendedWatcher>,
    /// Directories that could not be watched, so that each failure is logged once.
    failed: BTreeSet<PathBuf>,
}

impl DirectoryWatcher {
    fn new(sender: Weak<SyncSender<()>>) -> Self {
        let created = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
            if event.is_ok_and(|event| !event.kind.is_access())
                && let Some(sender) = sender.upgrade()
            {
                let _full_means_already_notified = sender.try_send(());
            }
        });
        let every_s = FALLBACK_POLL_INTERVAL.as_secs();
        let notify = created
            .map_err(|error| tracing::error!(%error, every_s, "cannot watch files, polling instead"))
            .ok();
        Self { notify, failed: BTreeSet::new() }
    }

    /// Watches the directories that are currently at these paths. Repeated calls are harmless.
    fn watch(&mut self, paths: &[PathBuf]) {
        let Some(notify) = &mut self.notify else { return };
        let directories: BTreeSet<&Path> = paths.iter().map(|path| directory_of(path)).collect();
        for directory in directories {
            match notify.watch(directory, RecursiveMode::NonRecursive) {
                Ok(()) => _ = self.failed.remove(directory),
                Err(error) => {
                    if self.failed.insert(directory.to_owned()) {
                        tracing::error!(folder = %directory.display(), %error, "cannot watch directory");
                    }
                }
            }
        }
    }
}

fn directory_of(path: &Path) -> &Path {
    if path.is_dir() {
        return path;
    }
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
