//! Stops a newly founded cluster from serving if members of another cluster call it.
//!
//! A member that loses its disk and starts without `--join` founds a new, empty cluster at its old address. That
//! cluster has none of the keys and budgets, but load balancers still send it traffic. Its former peers keep calling,
//! which gives it away.
//!
//! Those calls cannot be authenticated, because the new cluster does not have the old one's CA. They therefore count
//! only during a *probation*. It ends after ten minutes, or as soon as a second node joins or an operator changes the
//! configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use parking_lot::Mutex;
use tokio::sync::watch;
use tollgate_ratelimit::time::Timestamp;

use crate::clock;
use crate::raft::replica::Replica;
use crate::transport::ForeignCall;

/// The file that has the time of founding, in Unix milliseconds. It exists during the probation.
const FOUNDED: &str = "founded";
/// The file that has the reason why the node does not serve. It exists until an operator confirms the cluster.
const UNCONFIRMED: &str = "unconfirmed";
const PROBATION: Duration = Duration::from_mins(10);

/// Whether this node's cluster is new, and whether it waits for an operator's confirmation.
#[derive(Debug)]
pub struct Probation {
    data: PathBuf,
    /// Whether `reason` is set. Every request reads this.
    is_unconfirmed: AtomicBool,
    reason: Mutex<Option<String>>,
}

impl Probation {
    pub(super) fn load(data: &Path) -> Self {
        let reason = fs::read_to_string(data.join(UNCONFIRMED)).ok();
        Self {
            data: data.to_owned(),
            is_unconfirmed: AtomicBool::new(reason.is_some()),
            reason: Mutex::new(reason),
        }
    }

    /// Starts the probation of a cluster that this node has just founded without being told that it may.
    pub fn begin(&self) -> io::Result<()> {
        fs::write(self.data.join(FOUNDED), clock::stamp().0.to_string())
    }

    /// Ends the probation, because the cluster is evidently wanted. A node that already refuses requests keeps doing so
    /// until `confirm` is called.
    pub fn end(&self) {
        let _usually_absent = fs::remove_file(self.data.join(FOUNDED));
    }

    /// Whether the node must refuse all requests until an operator confirms its cluster. Costs one atomic load.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed.load(Ordering::Relaxed)
    }

    /// Why the node refuses all requests, if it does.
    pub fn reason(&self) -> Option<String> {
        self.reason.lock().clone()
    }

    /// Records that an operator wants this cluster, so that the node serves from now on.
    pub fn confirm(&self) -> io::Result<()> {
        self.end();
        let mut reason = self.reason.lock();
        match fs::remove_file(self.data.join(UNCONFIRMED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        *reason = None;
        self.is_unconfirmed.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Watches the calls from other clusters, for as long as the node runs.
    pub(super) async fn watch(
        self: Arc<Self>,
        mut calls: watch::Receiver<Option<ForeignCall>>,
        replica: Replica,
    ) {
        while calls.changed().await.is_ok() {
            let Some(call) = *calls.borrow_and_update() else { continue };
            let was_always_alone = replica.with_state(|state| state.nodes().has_only_first_node());
            let is_on_probation = was_always_alone && self.was_founded_recently();
            if !is_on_probation {
                tracing::debug!("ignoring a call from {} for another cluster", call.from.ip());
                continue;
            }
            if !self.is_unconfirmed() {
                self.require_confirmation(call);
            }
        }
    }

    /// Whether the probation began less than `PROBATION` ago, and was not ended early.
    fn was_founded_recently(&self) -> bool {
        let Ok(text) = fs::read_to_string(self.data.join(FOUNDED)) else { return false };
        let Ok(founded_at) = text.parse().map(Timestamp) else { return false };
        Duration::from_millis(clock::stamp().0.abs_diff(founded_at.0)) < PROBATION
    }

    fn require_confirmation(&self, call: ForeignCall) {
        let ForeignCall { from, called } = call;
        let reason = format!(
            "this node has just founded a new cluster, but {} calls it as node {} of cluster {}. If it lost its disk, start it with an empty --data folder and --join. If the new cluster is intended, run `tollgate node confirm`",
            from.ip(),
            called.node,
            called.cluster
        );
        tracing::error!("refusing all requests: {reason}");
        if let Err(error) = fs::write(self.data.join(UNCONFIRMED), &reason) {
            tracing::warn!("cannot record that the cluster needs a confirmation: {error}");
        }
        *self.reason.lock() = Some(reason);
        self.is_unconfirmed.store(true, Ordering::Relaxed);
    }
}
