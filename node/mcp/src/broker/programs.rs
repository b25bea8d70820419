//! The stdio servers (MCP servers that run as child processes) that this node's `mcpServers` files define. Their
//! commands are never replicated, so only someone who can write a node's files can make it run one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tollgate_config::mcp_servers::{self, Program};
use tollgate_config::read_files_as_is;

use crate::transport::Failure;

/// The min time between two periodic reads of the files.
const RELOAD_INTERVAL: Duration = Duration::from_millis(1_500);
/// The min time between two reads when a request names an unknown server.
const UNKNOWN_NAME_INTERVAL: Duration = Duration::from_millis(100);

/// A stdio server's configuration, and the limit on its processes.
pub(super) struct Installed {
    pub(super) program: Program,
    pub(super) permits: Arc<Semaphore>,
}

/// The stdio servers of this node, by the file that defines them.
pub(super) struct Programs {
    paths: Vec<PathBuf>,
    by_file: Mutex<BTreeMap<PathBuf, Vec<Arc<Installed>>>>,
    read_at: Mutex<Option<Instant>>,
}

impl Programs {
    pub(super) fn new(paths: Vec<PathBuf>) -> Self {
        Self { paths, by_file: Mutex::default(), read_at: Mutex::default() }
    }

    /// Finds a server. An unknown name makes it read the files again, because the route may have been reloaded before
    /// this table.
    pub(super) fn require(&self, name: &str) -> Result<Arc<Installed>, Failure> {
        if let Some(installed) = self.find(name) {
            return Ok(installed);
        }
        self.reload_after(UNKNOWN_NAME_INTERVAL);
        self.find(name).ok_or_else(|| {
            Failure::NotSent("no reachable node has its command in an mcpServers file".to_owned())
        })
    }

    /// Whether the server is still defined, with an unchanged configuration.
    pub(super) fn is_current(&self, installed: &Arc<Installed>) -> bool {
        self.find(&installed.program.name).is_some_and(|current| Arc::ptr_eq(&current, installed))
    }

    pub(super) fn reload(&self) {
        self.reload_after(RELOAD_INTERVAL);
    }

    fn find(&self, name: &str) -> Option<Arc<Installed>> {
        self.by_file.lock().values().flatten().find(|installed| installed.program.name == name).cloned()
    }

    /// Reads the files again, unless that was done within `interval`. A file that cannot be read keeps its last valid
    /// servers, as the route does.
    fn reload_after(&self, interval: Duration) {
        let mut read_at = self.read_at.lock();
        if read_at.is_some_and(|at| at.elapsed() < interval) {
            return;
        }

        let mut by_file = BTreeMap::new();
        let previous = self.by_file.lock().clone();
        for file in read_files_as_is(&self.paths) {
            let parsed = file.text.ok().and_then(|text| mcp_servers::parse(&file.path, &text)?.ok());
            let Some(parsed) = parsed else {
                // The path may be an unreadable directory, so keep all files below it.
                let kept = previous.iter().filter(|(path, _)| path.starts_with(&file.path));
                by_file.extend(kept.map(|(path, programs)| (path.clone(), programs.clone())));
                continue;
            };
            // An unchanged server keeps its `Arc`, and with it its permits. `is_current` relies on that.
            let install = |program: Program| {
                let unchanged = previous.values().flatten().find(|installed| installed.program == program);
                let permits = Arc::new(Semaphore::new(program.max_processes));
                unchanged.cloned().unwrap_or_else(|| Arc::new(Installed { program, permits }))
            };
            by_file.insert(file.path, parsed.into_programs().map(install).collect());
        }
        *self.by_file.lock() = by_file;
        *read_at = Some(Instant::now());
    }
}
