//! Watches the background tasks without which a node cannot work. If one of them panics, the node stops being ready
//! and restarts itself. The record is kept per process, because only a new process repairs it.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::planted;

/// The name of the first task that panicked.
static DEAD_TASK: OnceLock<&'static str> = OnceLock::new();

/// How long a task runs before a planted fault makes it panic.
const PLANTED_PANIC_AFTER: Duration = Duration::from_secs(3);

/// Records its task's name if a panic drops it.
struct PanicGuard {
    task: &'static str,
}

/// Runs `task` on the current runtime, and watches it.
pub(crate) fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(watched(name, task))
}

/// Wraps `task`, so that a panic in it is reported by [`failure`].
pub(crate) async fn watched(name: &'static str, task: impl Future<Output = ()>) {
    let _guard = PanicGuard { task: name };
    if planted::panics_in(name) {
        let _still_running = tokio::time::timeout(PLANTED_PANIC_AFTER, task).await;
        panic!("a planted fault has ended the {name} task");
    }
    task.await;
}

/// Says which task has died, if one has.
pub(crate) fn failure() -> Option<String> {
    DEAD_TASK.get().map(|task| format!("internal error: the {task} task has died"))
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _an_earlier_one_wins = DEAD_TASK.set(self.task);
        }
    }
}
