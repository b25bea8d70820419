//! Chooses the entries that leave a worker's caches: the idle ones, and the least recently used of a full cache.
//!
//! Each entry has the `Stamp` of its last use, so a cache hit reads no clock, takes no lock and allocates nothing. To
//! evict, a cache removes all entries up to a *cutoff* stamp.

use std::cell::Cell;
use std::time::Duration;

use tokio::runtime::Handle;
use tollgate_runtime::workers;

/// An entry is idle once it has not been used for two whole intervals, which takes 60 to 90 s.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);
/// A full cache evicts one in this many entries at once, so that it rarely has to look at all of them.
const EVICTION_DIVISOR: usize = 8;

thread_local! {
    static HAS_SWEEPER: Cell<bool> = const { Cell::new(false) };
}

/// The position of one use among all uses of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp(u64);

/// Issues the stamps of one cache.
#[derive(Default)]
pub(super) struct Stamps {
    latest: Stamp,
    at_last_sweep: Stamp,
    at_sweep_before: Stamp,
}

impl Stamps {
    /// Returns the stamp for an entry that is used now.
    pub(super) const fn issue(&mut self) -> Stamp {
        self.latest.0 += 1;
        self.latest
    }

    /// Records a sweep, and returns the cutoff for the idle entries.
    pub(super) const fn sweep(&mut self) -> Stamp {
        let cutoff = self.at_sweep_before;
        self.at_sweep_before = self.at_last_sweep;
        self.at_last_sweep = self.latest;
        cutoff
    }
}

/// Returns the cutoff that makes room in a full cache whose entries have these stamps.
pub(super) fn cutoff_when_full(stamps: impl Iterator<Item = Stamp>) -> Stamp {
    let mut stamps: Vec<Stamp> = stamps.collect();
    stamps.sort_unstable();
    stamps.get(stamps.len() / EVICTION_DIVISOR).copied().unwrap_or_default()
}

/// Calls `sweep` periodically on this thread, also when it gets no more requests. Later calls on the same thread do
/// nothing. The task stays on the thread, because each worker has a single-threaded runtime. The caches of a
/// helper thread need no sweeper, because they end with the thread.
pub(super) fn start_sweeper(sweep: fn()) {
    if HAS_SWEEPER.get() || workers::is_helper() {
        return;
    }
    let Ok(runtime) = Handle::try_current() else { return };
    HAS_SWEEPER.set(true);
    runtime.spawn(async move {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            sweep();
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_idle_after_two_whole_intervals() {
        let mut stamps = Stamps::default();
        let used = stamps.issue();
        assert_eq!([(); 3].map(|()| used <= stamps.sweep()), [false, false, true]);
    }

    #[test]
    fn a_full_cache_evicts_its_oldest_entries() {
        assert_eq!(cutoff_when_full((0..80).rev().map(Stamp)), Stamp(10));
    }
}
