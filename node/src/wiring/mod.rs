//! Assembles, starts and stops a node.
//!
//! ```text
//! settings ─▶ telemetry ─▶ cluster member ─▶ configuration ─▶ gateway ─▶ admin (its own thread) ─▶ listeners ─▶ SIGTERM ─▶ drain
//! ```

mod backups;
mod drain;
mod node;
mod peer_queries;
mod ports;
mod sources;
mod telemetry;
mod warnings;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};
use tollgate_cluster::member::Member;
use tollgate_kubernetes::{self as kubernetes};
use tollgate_runtime::stop::shutdown_signal;

use self::node::Node;
use self::ports::BoundListeners;
use crate::settings::Run;
use crate::startup::{self, Started};

/// Why a node stopped.
pub(crate) enum ExitReason {
    /// It received a stop signal or was asked to leave.
    Stopped,
    /// It had a failure that a restart repairs.
    Restart,
}

/// Runs a node until it is stopped or needs a restart.
pub(crate) fn run(settings: &Run) -> Result<ExitReason, String> {
    // This runtime only accepts connections and watches the configuration. Requests run on the workers.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the async runtime: {error}"))?;
    let started = Instant::now();
    // Install the signal handlers before serving, so that a stop signal is never missed.
    let stop = runtime.block_on(async { shutdown_signal() })?;
    let _sigxfsz_handler = runtime.block_on(async { signal(SignalKind::from_raw(SIGXFSZ)) });

    let listeners = runtime.block_on(async { BoundListeners::bind(settings) })?;
    // A temporary server responds on both ports while the node waits for its cluster.
    let starting = listeners.starting(settings).map_err(|error| error.to_string())?;
    let Started { member, join_secret, join_store } = match startup::start(settings, &starting) {
        Ok(started) => started,
        Err(message) => return runtime.block_on(restart_if_disk_full(message, stop)),
    };
    drop(starting);

    let outcome = runtime.block_on(async {
        let node = match Node::start(settings, listeners, Arc::clone(&member), join_secret, started) {
            Ok(node) => node,
            Err(error) => return restart_if_disk_full(error.to_string(), stop).await,
        };
        if let Some(store) = join_store {
            store.maintain(Arc::downgrade(&member))?;
        }
        tracing::info!(ready_ms = started.elapsed().as_millis(), "ready");
        let exit_reason = tokio::select! {
            () = stop => {
                leave_if_scaled_down(settings, &member).await;
                if settings.leave_on_stop {
                    node.leave_on_stop().await;
                }
                Ok(ExitReason::Stopped)
            }
            () = member.wait_for_leave() => Ok(ExitReason::Stopped),
            reason = member.wait_for_duplicate() => Err(reason),
            failure = member.wait_for_restart() => {
                tracing::error!("restarting to recover from a failure: {failure}");
                Ok(ExitReason::Restart)
            }
        };
        member.announce_draining();
        node.drain(settings.drain_timeout).await;
        exit_reason
    });

    runtime.shutdown_background();
    member.stop(STOP_TIMEOUT);
    outcome
}

/// Requests a restart if startup failed because the disk was full.
async fn restart_if_disk_full(message: String, stop: impl Future<Output = ()>) -> Result<ExitReason, String> {
    if !message.contains(&std::io::Error::from_raw_os_error(ENOSPC).to_string()) {
        return Err(message);
    }
    tracing::error!("restarting because the disk is full: {message}");
    // The pause keeps the node from restarting in a tight loop.
    let stopped = tokio::time::timeout(Duration::from_secs(1), stop).await;
    Ok(if stopped.is_ok() { ExitReason::Stopped } else { ExitReason::Restart })
}

/// The error number for "No space left on device".
const ENOSPC: i32 = 28;
/// SIGXFSZ. It is handled so that a file size limit fails the write instead of killing the node.
const SIGXFSZ: i32 = 25;
/// Time allowed for reporting usage to the cluster after draining.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Makes the node leave the cluster if its pod will not be restarted.
async fn leave_if_scaled_down(settings: &Run, member: &Member) {
    if let Some(pod) = &settings.in_kubernetes.pod
        && kubernetes::pod::is_scaled_down(pod).await
    {
        match member.request_leave() {
            Ok(()) => tracing::info!("this pod was scaled down: leaving the cluster"),
            Err(reason) => {
                tracing::error!("this pod was scaled down, but cannot leave the cluster: {reason}");
            }
        }
    }
}
