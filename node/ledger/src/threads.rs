//! Threads for work that may take long.

use std::time::{Duration, Instant};

/// Requests get about nine tenths of a core that both want.
const NICER_BY: i32 = 10;
/// After failures, the pause doubles up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
const LOG_EVERY: Duration = Duration::from_mins(1);

/// Runs `round` for as long as the process lives. Failures are logged once a minute.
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
    started.map(drop).map_err(|error| format!("no thread for {name}: {error}"))
}

/// Does `work` at a low priority, and waits for it. It must not take the state's lock: others would wait at its priority.
pub(crate) fn gently<T: Send>(work: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("ledger".to_owned()).spawn_scoped(scope, || {
            // Elsewhere it would be the whole process's priority.
            if cfg!(target_os = "linux") {
                let _it_works_at_any_priority = rustix::process::nice(NICER_BY);
            }
            work()
        });
        let thread = thread.map_err(|error| format!("no thread: {error}"))?;
        thread.join().map_err(|_panic| "work on a volume broke off; the node's log says why".to_owned())?
    })
}
