//! Background threads for long-running work.

use std::time::{Duration, Instant};

/// The nice increment. Under CPU contention, request threads get about 90% of a core.
const NICER_BY: i32 = 10;
/// After each failure, the delay doubles up to this limit.
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
const LOG_EVERY: Duration = Duration::from_mins(1);

/// Spawns a thread that calls `tick` repeatedly until the process exits. Failures are logged at most once a minute.
pub fn repeat(
    name: &'static str,
    pause: Duration,
    mut round: impl FnMut() -> Result<(), String> + Send + 'static,
) -> Result<(), String> {
    let run = move || {
        let (mut logged, mut wait) = (None::<Instant>, pause);
        loop {
            std::thread::sleep(wait);
            let failure = round().err();
            if let Some(why) = failure.as_ref().filter(|_| logged.is_none_or(|at| at.elapsed() > LOG_EVERY)) {
                logged = Some(Instant::now());
                tracing::warn!("{name}: {why}");
            }
            wait = if failure.is_some() { (wait * 2).min(LONGEST_PAUSE) } else { pause };
        }
    };
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map(drop).map_err(|error| format!("cannot spawn the {name} thread: {error}"))
}

/// Runs `work` on a low-priority thread and waits for it. `work` must not take the state lock, which would cause
/// priority inversion.
pub(crate) fn gently<T: Send>(work: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("ledger".to_owned()).spawn_scoped(scope, || {
            // On other systems, `nice` would lower the priority of the whole process.
            if cfg!(target_os = "linux") {
                let _it_works_at_any_priority = rustix::process::nice(NICER_BY);
            }
            work()
        });
        let thread = thread.map_err(|error| format!("cannot spawn a thread: {error}"))?;
        thread.join().map_err(|_panic| "a ledger thread panicked; see the node's log".to_owned())?
    })
}
