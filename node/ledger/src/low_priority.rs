//! Runs the ledger's CPU-heavy work without slowing down requests.

use std::fmt::Display;

/// The nice increment. Under CPU contention, request threads get about 90% of a core.
const NICE_INCREMENT: i32 = 10;

/// Runs `work` on a low-priority thread and waits for it. `work` must not take the state lock, which would cause
/// priority inversion.
pub(crate) fn run_low_priority<T: Send, E: Display>(
    work: impl FnOnce() -> Result<T, E> + Send,
) -> Result<T, String> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("ledger".to_owned()).spawn_scoped(scope, || {
            // On other systems, `nice` would lower the priority of the whole process.
            if cfg!(target_os = "linux") {
                let _best_effort = rustix::process::nice(NICE_INCREMENT);
            }
            work().map_err(|error| error.to_string())
        });
        let thread = thread.map_err(|error| format!("cannot spawn a thread: {error}"))?;
        thread.join().map_err(|_panic| "a ledger thread panicked; see the node's log".to_owned())?
    })
}
