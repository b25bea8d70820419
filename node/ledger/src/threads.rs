//! Background threads for long-running work.

use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant};

/// The nice increment. Under CPU contention, request threads get about 90% of a core.
const NICE_INCREMENT: i32 = 10;
/// After each failure, the delay doubles up to this limit.
const MAX_BACKOFF: Duration = Duration::from_secs(8);
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// The operating system refused to start a thread.
#[derive(Debug, thiserror::Error)]
#[error("cannot spawn the {name} thread: {source}")]
pub struct SpawnError {
    name: &'static str,
    source: io::Error,
}

impl From<SpawnError> for String {
    fn from(error: SpawnError) -> Self {
        error.to_string()
    }
}

/// Spawns a thread that calls `tick` repeatedly until the process exits. Failures are logged at most once a minute.
pub fn spawn_periodic(
    name: &'static str,
    interval: Duration,
    mut tick: impl FnMut() -> Result<(), String> + Send + 'static,
) -> Result<(), SpawnError> {
    let run = move || {
        let mut logged = None::<Instant>;
        let mut delay = interval;
        loop {
            std::thread::sleep(delay);
            let failure = tick().err();
            if let Some(error) =
                failure.as_ref().filter(|_| logged.is_none_or(|at| at.elapsed() > LOG_INTERVAL))
            {
                logged = Some(Instant::now());
                tracing::warn!("{name}: {error}");
            }
            delay = if failure.is_some() { (delay * 2).min(MAX_BACKOFF) } else { interval };
        }
    };
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map(drop).map_err(|source| SpawnError { name, source })
}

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
