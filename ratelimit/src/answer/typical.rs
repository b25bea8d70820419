//! Statistics of one model's responses: length, token rate and tokens per byte, learned from provider-reported usage.
//! All requests to the model share a few atomics, without a lock.
//!
//! The length histogram has steps of about 20%. A quantile is at most one step too high, and never too low.

use std::array;
use std::time::Duration;

use crate::wallet::sync::{AtomicU64, Ordering};

/// Each length below this has its own histogram bin. Above it, each doubling has four bins.
const EXACT: u64 = 8;
const PLACES: usize = 96;
/// After this many samples, all counts are halved.
const MOST_SEEN: u64 = 1_024;
/// Samples needed before a quantile is reported.
const LEAST_SEEN: u64 = 3;
/// Tokens per second assumed before the first sample: the rate of fast models.
const UNSEEN_PACE: u64 = 100;
/// A shorter response gives only a lower bound of the rate.
const TIMED_MS: u64 = 250;
/// Tokens per 1,024 bytes assumed before the first sample. English has 250.
const UNSEEN_DENSITY: u64 = 320;

/// Lock-free statistics of one model's responses.
#[derive(Debug)]
pub struct Typical {
    lengths: [AtomicU64; PLACES],
    seen: AtomicU64,
    pace: AtomicU64,
    /// Duration of the last response that was long enough to measure the rate.
    timed: AtomicU64,
    /// Moving average of the time from request to end of response.
    time: AtomicU64,
    piece: AtomicU64,
    density: AtomicU64,
    /// Provider-reported input tokens per 1,024 locally estimated ones.
    count: AtomicU64,
    /// The local estimate of the request that last updated `input_ratio`.
    counted: AtomicU64,
}

impl Default for Typical {
    fn default() -> Self {
        let nothing = || AtomicU64::new(0);
        let lengths = array::from_fn(|_| nothing());
        Self {
            lengths,
            seen: nothing(),
            pace: nothing(),
            timed: nothing(),
            time: nothing(),
            piece: nothing(),
            density: nothing(),
            count: nothing(),
            counted: nothing(),
        }
    }
}

impl Typical {
    /// Records the length of a finished response. A truncated response counts as twice its length.
    pub fn learn_length(&self, tokens: u64, was_cut: bool) {
        let tokens = if was_cut { tokens.saturating_mul(2) } else { tokens };
        self.lengths[place(tokens)].fetch_add(1, Ordering::Relaxed);
        if self.seen.fetch_add(1, Ordering::Relaxed) >= MOST_SEEN {
            let halve = |count: &AtomicU64| {
                let half = count.load(Ordering::Relaxed) / 2;
                count.store(half, Ordering::Relaxed);
                half
            };
            let left = self.lengths.iter().map(halve).sum();
            self.seen.store(left, Ordering::Relaxed);
        }
    }

    /// The length quantile in tokens, for example the median for 500. `None` if there are too few samples.
    pub fn length(&self, thousandths: u64) -> Option<u64> {
        let seen = self.seen.load(Ordering::Relaxed);
        if seen < LEAST_SEEN {
            return None;
        }
        let mut missing = (seen * thousandths).div_ceil(1_000);
        for (place, count) in self.lengths.iter().enumerate() {
            missing = missing.saturating_sub(count.load(Ordering::Relaxed));
            if missing == 0 {
                return Some(longest(place));
            }
        }
        None
    }

    /// Records that `tokens` arrived in `ms` milliseconds.
    pub fn learn_pace(&self, tokens: u64, ms: u64) {
        let pace = tokens.saturating_mul(1_000) / ms.max(TIMED_MS);
        if ms >= TIMED_MS {
            self.timed.store(ms, Ordering::Relaxed);
        }
        if ms >= TIMED_MS || pace > self.pace() {
            raise(&self.pace, pace);
        }
    }

    /// Whether any response took long enough to measure the rate. Shorter ones may arrive all at once.
    pub fn has_pace(&self) -> bool {
        known(&self.timed).is_some()
    }

    /// Records the time from a request to the end of its response.
    pub fn learn_time(&self, time: Duration) {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let before = known(&self.time).unwrap_or(ms);
        self.time.store(before - before / 8 + ms / 8, Ordering::Relaxed);
    }

    /// The average response time. Zero before the first sample.
    pub fn time(&self) -> Duration {
        Duration::from_millis(self.time.load(Ordering::Relaxed))
    }

    /// Output tokens per second.
    pub fn pace(&self) -> u64 {
        known(&self.pace).unwrap_or(UNSEEN_PACE)
    }

    /// Records that `tokens` arrived in `chunks` chunks.
    pub fn learn_piece(&self, tokens: u64, pieces: u64) {
        if pieces > 1 {
            raise(&self.piece, tokens.div_ceil(pieces));
        }
    }

    /// Tokens per chunk.
    pub fn piece(&self) -> u64 {
        known(&self.piece).unwrap_or(1)
    }

    /// Records that `bytes` bytes of text contained `tokens` tokens.
    pub fn learn_density(&self, tokens: u64, bytes: u64) {
        if let Some(density) = (tokens * 1_024).checked_div(bytes) {
            raise(&self.density, density);
        }
    }

    /// An upper estimate of the tokens in `bytes` bytes of response text.
    pub fn tokens(&self, bytes: u64) -> u64 {
        let density = known(&self.density).unwrap_or(UNSEEN_DENSITY);
        (bytes.saturating_mul(density) / 1_024).min(bytes)
    }

    /// Records that the provider reported `tokens` input tokens where the local estimate was `estimated`.
    pub fn learn_count(&self, tokens: u64, counted: u64) {
        if let Some(count) = (tokens * 1_024).checked_div(counted) {
            raise(&self.count, count.max(1));
            self.counted.store(counted, Ordering::Relaxed);
        }
    }

    /// Converts a local input estimate to an upper estimate of the provider's count. Before the first sample, the ratio
    /// is `default_permille` thousandths.
    pub fn recount(&self, counted: u64, unseen: u64) -> u64 {
        match known(&self.count) {
            Some(count) if self.counted.load(Ordering::Relaxed) == counted => {
                counted.saturating_mul(count).div_ceil(1_024)
            }
            // An overestimate of one request (templates, tools, options) need not apply to another.
            Some(count) => counted.saturating_mul(count).div_ceil(1_024).max(counted),
            None => counted.saturating_mul(unseen).div_ceil(1_000),
        }
    }
}

/// Keeps the maximum, and lets it decay slowly.
fn raise(figure: &AtomicU64, seen: u64) {
    let before = figure.load(Ordering::Relaxed);
    figure.store(seen.max(before - before / 32), Ordering::Relaxed);
}

fn known(figure: &AtomicU64) -> Option<u64> {
    Some(figure.load(Ordering::Relaxed)).filter(|figure| *figure > 0)
}

fn place(tokens: u64) -> usize {
    if tokens < EXACT {
        return usize::try_from(tokens).unwrap_or(0);
    }
    let doublings = tokens.ilog2();
    let quarter = (tokens >> (doublings - 2)) & 3;
    let place = u64::from(doublings - EXACT.ilog2()) * 4 + quarter + EXACT;
    usize::try_from(place).unwrap_or(PLACES).min(PLACES - 1)
}

/// The greatest length in a histogram bin.
fn longest(place: usize) -> u64 {
    let place = place as u64;
    if place < EXACT {
        return place;
    }
    let (doublings, quarter) = ((place - EXACT) / 4 + u64::from(EXACT.ilog2()), (place - EXACT) % 4);
    ((5 + quarter) << (doublings - 2)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_that_was_too_high_lowers_only_its_like() {
        let typical = Typical::default();
        typical.learn_count(12, 24);
        assert_eq!([24, 20, 5_000].map(|counted| typical.recount(counted, 1_500)), [12, 20, 5_000]);
    }

    #[test]
    fn quantiles_are_never_below_the_truth_and_near_it() {
        for tokens in (0..2_000).chain([4_095, 4_096, 16_384, 100_000]) {
            let typical = Typical::default();
            (0..LEAST_SEEN).for_each(|_| typical.learn_length(tokens, false));
            let length = typical.length(900).unwrap();
            assert!(length >= tokens && length <= tokens + tokens / 4, "{tokens}: {length}");
        }
    }

    #[test]
    fn what_answers_take_is_learned() {
        let typical = Typical::default();
        assert_eq!(typical.length(500), None, "nothing was seen");
        (0..90).for_each(|_| typical.learn_length(100, false));
        (0..10).for_each(|_| typical.learn_length(3_000, false));
        let lengths = [500, 900, 950].map(|thousandths| typical.length(thousandths).unwrap());
        assert_eq!(lengths, [111, 111, 3_071]);
        (0..5_000).for_each(|_| typical.learn_length(7, true));
        assert_eq!(
            typical.length(990),
            Some(15),
            "old ones are forgotten, and a cut one would have been longer"
        );
    }

    #[test]
    fn figures_go_up_at_once_and_down_slowly() {
        let typical = Typical::default();
        assert_eq!(
            (typical.pace(), typical.tokens(1_024), typical.recount(100, 1_500)),
            (100, 320, 150),
            "guesses"
        );
        typical.learn_pace(2, 5);
        assert_eq!((typical.pace(), typical.has_pace()), (100, false), "a moment says nothing of a slow one");
        typical.learn_pace(100, 400);
        assert!(typical.has_pace());
        typical.learn_density(256, 1_024);
        typical.learn_count(110, 100);
        assert_eq!((typical.pace(), typical.tokens(1_024), typical.recount(100, 1_500)), (250, 256, 110));
        typical.learn_pace(1, 1_000);
        assert_eq!(typical.pace(), 243);
        typical.learn_pace(1_000, 5);
        assert_eq!(typical.pace(), 4_000, "but of a fast one");
        assert_eq!(typical.tokens(0), 0);
        typical.learn_density(9, 1);
        assert_eq!(typical.tokens(10), 10, "no byte is more than one token");
    }

    #[test]
    fn answers_take_what_the_last_ones_took() {
        let typical = Typical::default();
        assert_eq!(typical.time(), Duration::ZERO);
        typical.learn_time(Duration::from_millis(800));
        assert_eq!(typical.time(), Duration::from_millis(800));
        (0..50).for_each(|_| typical.learn_time(Duration::from_secs(8)));
        assert!((7_900..=8_000).contains(&typical.time().as_millis()), "{:?}", typical.time());
    }
}
