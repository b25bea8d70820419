//! Code that the simulators use for a campaign (one run per seed in a range): running seeds in parallel, and parsing
//! options.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::properties::Violation;

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct FailedSeed {
    /// The seed.
    pub seed: u64,
    /// The violation that the run found.
    pub violation: Violation,
}

/// Calls `run` for each seed, stopping early after `max_failures` failures. Returns the failures, sorted by seed.
pub(crate) fn run_all(
    seeds: &Range<u64>,
    threads: u64,
    max_failures: usize,
    run: impl Fn(u64) -> Option<Violation> + Sync,
) -> Vec<FailedSeed> {
    // `run` catches panics and returns them as violations, so an empty hook keeps them from also being printed.
    std::panic::set_hook(Box::new(|_| {}));
    let next_seed = AtomicU64::new(seeds.start);
    let failed: Mutex<Vec<FailedSeed>> = Mutex::default();
    let lock_failed = || failed.lock();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next_seed.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || lock_failed().len() >= max_failures {
                        return;
                    }
                    if let Some(violation) = run(seed) {
                        lock_failed().push(FailedSeed { seed, violation });
                    }
                }
            });
        }
    });
    // Taking the hook restores the default one, so that the caller's own panics are printed again.
    drop(std::panic::take_hook());
    let mut failed = failed.into_inner();
    failed.sort_by_key(|failure| failure.seed);
    failed
}

/// Parses a number that may contain underscores, such as `100_000`.
pub(crate) fn parse_number(text: &str) -> Result<u64, String> {
    text.replace('_', "").parse().map_err(|_| format!("expected a number, got `{text}`"))
}

/// Parses one seed into a range that contains only that seed.
pub(crate) fn parse_seed(text: &str) -> Result<Range<u64>, String> {
    let seed = parse_number(text)?;
    Ok(seed..seed.checked_add(1).ok_or_else(|| format!("the seed `{text}` is too large"))?)
}

/// Parses a range of seeds such as `0..100`. The end is exclusive.
pub(crate) fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or_else(|| format!("expected A..B, got `{text}`"))?;
    let seeds = parse_number(from)?..parse_number(to)?;
    if seeds.is_empty() {
        return Err(format!("`{text}` contains no seeds, because the end is exclusive"));
    }
    Ok(seeds)
}

/// Finds a planted fault by its variant's name. A planted fault is a deliberate bug that a simulator must detect. Fails
/// if the program was built without them.
pub(crate) fn parse_fault<F: Copy + Debug>(name: &str, all: &[F]) -> Result<F, String> {
    crate::planted::require()?;
    let found = all.iter().copied().find(|fault| format!("{fault:?}") == name);
    found.ok_or_else(|| format!("unknown fault `{name}`; expected one of {all:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_without_seeds_is_an_error() {
        assert_eq!(parse_range("5..6"), Ok(5..6));
        for text in ["5..5", "6..5"] {
            assert!(parse_range(text).unwrap_err().contains("no seeds"), "{text}");
        }
        assert!(parse_seed(&u64::MAX.to_string()).unwrap_err().contains("too large"));
    }
}
