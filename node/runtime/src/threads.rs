//! Background threads that repeat a job.

use std::io;
use std::time::{Duration, Instant};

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
            match tick() {
                Ok(()) => delay = interval,
                Err(error) => {
                    if logged.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
                        logged = Some(Instant::now());
                        tracing::warn!("{name}: {error}");
                    }
                    delay = (delay * 2).min(MAX_BACKOFF);
                }
            }
        }
    };
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map(drop).map_err(|source| SpawnError { name, source })
}
