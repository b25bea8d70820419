//! Learns how long a model normally takes to its first output, separately for each class of request. An attempt that
//! waits much longer is *overdue*, which `Record` counts as a fault. The picker also compares the latest times.
//!
//! Fast responses arrive first, so the first samples of a busy class would hide its slow ones. A class therefore
//! learns only from its first attempts, the *cohort*, until all of those have ended. It is *mature* from then on.

use crate::picker::RecentLatency;
use crate::stable_hash;

/// An attempt is overdue after this many times the 95th percentile.
const OVERDUE_FACTOR: u64 = 3;
/// Few samples underestimate the 95th percentile, so the factor grows by this number divided by the sample count.
const FEW_SAMPLES_FACTOR: u64 = 12;
const MIN_SAMPLES: usize = 3;
/// No attempt is overdue before this time. A shorter wait is not worth moving requests and losing their prompt cache.
const MIN_OVERDUE_MS: u64 = 3_000;
const COHORT_SIZE: u32 = 30;
const MAX_SAMPLES: usize = 256;
/// A full history takes one sample in this time, so that it spans 20 minutes at any request rate.
const SAMPLE_INTERVAL_MS: u64 = 5_000;
/// The max number of classes per model. A limit is needed because clients choose the reasoning settings.
const MAX_CLASSES: usize = 32;
/// The number of latest times that the picker compares between replicas.
const RECENT_COUNT: usize = 5;
/// The number of latest responses from which the usual time per token is taken.
const PACE_COUNT: usize = 32;
/// The latest times stop counting when a replica has been unused for this long, so that one request tries it again.
const RECENT_LIFETIME_MS: u64 = 20_000;
/// Prompts of up to this size form one class, and each further class ends at four times the size of the last.
const SMALL_PROMPT_BYTES: usize = 4 * 1024;

/// Requests that can be expected to take about equally long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestClass(u32);

/// The histories of one model's classes.
#[derive(Debug, Default)]
pub(super) struct Latencies(Vec<History>);

/// What the history says about an attempt that begins.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expectation {
    class: RequestClass,
    /// `None` while too little is known.
    pub(super) overdue_after_ms: Option<u64>,
    pub(super) is_mature: bool,
    is_in_cohort: bool,
}

/// The times to first output of one class.
#[derive(Debug)]
struct History {
    class: RequestClass,
    /// The number of attempts that have begun.
    begun: u32,
    /// The attempts of the cohort that still wait for their first output.
    running_in_cohort: u32,
    /// The times that count as normal. `overdue_after_ms` is computed from them.
    samples: Ring<MAX_SAMPLES>,
    last_sample_ms: u64,
    overdue_after_ms: Option<u64>,
    /// The latest times, normal or not, for the picker.
    recent: Ring<RECENT_COUNT>,
    /// The microseconds per output token of responses that arrive whole.
    paces: Ring<PACE_COUNT>,
    last_used_ms: u64,
}

/// The last `N` times, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct Ring<const N: usize> {
    times: Vec<u32>,
    oldest: usize,
}

impl RequestClass {
    /// `kind` stands for whatever else changes the time to first output, such as streaming and the reasoning effort.
    pub fn new(kind: u32, prompt_bytes: usize) -> Self {
        let size = (prompt_bytes / SMALL_PROMPT_BYTES).checked_ilog(4).map_or(0, |power| power + 1);
        Self(stable_hash(kind.to_le_bytes().into_iter().chain(size.to_le_bytes())))
    }
}

impl Latencies {
    /// Registers a new attempt, and returns when it will be overdue.
    pub(super) fn begin(&mut self, class: RequestClass, now_ms: u64) -> Expectation {
        let index = self.0.iter().position(|history| history.class == class);
        let index = index.unwrap_or_else(|| self.add(class));
        let history = &mut self.0[index];
        history.last_used_ms = now_ms;
        let is_in_cohort = history.begun < COHORT_SIZE;
        history.begun = history.begun.saturating_add(1);
        history.running_in_cohort += u32::from(is_in_cohort);
        let is_mature = history.running_in_cohort == 0;
        Expectation { class, overdue_after_ms: history.overdue_after_ms, is_mature, is_in_cohort }
    }

    /// Notes a time to first output for the picker.
    pub(super) fn observe(&mut self, expectation: &Expectation, waited_ms: u32, now_ms: u64) {
        if let Some(history) = self.find(expectation.class) {
            history.recent.push(waited_ms);
            history.last_used_ms = now_ms;
        }
    }

    /// Adds a time to first output to the normal ones, and updates when attempts are overdue.
    pub(super) fn learn(&mut self, expectation: &Expectation, waited_ms: u32, now_ms: u64) {
        let Some(history) = self.find(expectation.class) else { return };
        let is_due = history.samples.times.len() < MAX_SAMPLES
            || now_ms.saturating_sub(history.last_sample_ms) >= SAMPLE_INTERVAL_MS;
        let is_mature = history.running_in_cohort == 0;
        let is_representative = expectation.is_in_cohort || is_mature;
        if !is_due || !is_representative {
            return;
        }
        history.samples.push(waited_ms);
        history.last_sample_ms = now_ms;
        let count = history.samples.times.len();
        if count >= MIN_SAMPLES {
            let usual_ms = u64::from(history.samples.percentile(95).unwrap_or(0));
            let factor = OVERDUE_FACTOR + FEW_SAMPLES_FACTOR / count as u64;
            history.overdue_after_ms = Some((usual_ms * factor).max(MIN_OVERDUE_MS));
        }
    }

    /// Whether a whole response with this many tokens has taken about as long as usual for its length.
    pub(super) fn is_usual_pace(&mut self, expectation: &Expectation, waited_ms: u32, tokens: u64) -> bool {
        let usual = self.find(expectation.class).and_then(|history| history.paces.percentile(50));
        usual.is_some_and(|usual| u64::from(pace(waited_ms, tokens)) <= u64::from(usual) * OVERDUE_FACTOR)
    }

    /// Adds a whole response's time per token to the usual ones.
    pub(super) fn learn_pace(&mut self, expectation: &Expectation, waited_ms: u32, tokens: u64) {
        if let Some(history) = self.find(expectation.class) {
            history.paces.push(pace(waited_ms, tokens));
        }
    }

    /// Records that an attempt no longer waits for its first output.
    pub(super) fn end_wait(&mut self, expectation: &Expectation) {
        if expectation.is_in_cohort
            && let Some(history) = self.find(expectation.class)
        {
            history.running_in_cohort = history.running_in_cohort.saturating_sub(1);
        }
    }

    /// The range of the class's latest times. `None` if they are too few or too old.
    pub(super) fn recent(&self, class: RequestClass, now_ms: u64) -> Option<RecentLatency> {
        let history = self.0.iter().find(|history| history.class == class)?;
        let times = &history.recent.times;
        if times.len() < RECENT_COUNT || now_ms.saturating_sub(history.last_used_ms) > RECENT_LIFETIME_MS {
            return None;
        }
        Some(RecentLatency { fastest_ms: *times.iter().min()?, slowest_ms: *times.iter().max()? })
    }

    fn find(&mut self, class: RequestClass) -> Option<&mut History> {
        self.0.iter_mut().find(|history| history.class == class)
    }

    /// Adds a class, and returns its index. If there are too many, the least used one makes room.
    fn add(&mut self, class: RequestClass) -> usize {
        if self.0.len() >= MAX_CLASSES
            && let Some(least_used) = (0..self.0.len()).min_by_key(|index| self.0[*index].begun)
        {
            self.0.swap_remove(least_used);
        }
        self.0.push(History {
            class,
            begun: 0,
            running_in_cohort: 0,
            samples: Ring::default(),
            last_sample_ms: 0,
            overdue_after_ms: None,
            recent: Ring::default(),
            paces: Ring::default(),
            last_used_ms: 0,
        });
        self.0.len() - 1
    }
}

/// Microseconds per token.
fn pace(waited_ms: u32, tokens: u64) -> u32 {
    u32::try_from(u64::from(waited_ms) * 1_000 / tokens.max(1)).unwrap_or(u32::MAX)
}

impl<const N: usize> Ring<N> {
    pub(super) fn push(&mut self, time_ms: u32) {
        if self.times.len() < N {
            self.times.push(time_ms);
        } else {
            self.times[self.oldest] = time_ms;
            self.oldest = (self.oldest + 1) % N;
        }
    }

    /// `percent` must be below 100.
    pub(super) fn percentile(&self, percent: usize) -> Option<u32> {
        let count = self.times.len();
        if count == 0 {
            return None;
        }
        let mut copy = [0; N];
        copy[..count].copy_from_slice(&self.times);
        let (_, time_ms, _) = copy[..count].select_nth_unstable(count * percent / 100);
        Some(*time_ms)
    }
}
