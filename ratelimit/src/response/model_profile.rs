//! Statistics of one model's responses: length, token rate and tokens per byte, learned from provider-reported usage.
//! All requests to the model share a few atomics, without a lock.
//!
//! The length histogram has steps of about 20%. A quantile is at most one step too high, and never too low.
//!
//! Ratios are stored as integers, multiplied by 1,024. A statistic is 0 until its first sample. Concurrent updates can
//! overwrite each other, which is acceptable for estimates.

use std::array;
use std::time::Duration;

use crate::wallet::sync::{AtomicU64, Ordering};

/// Each length below this has its own histogram bin. Above it, each doubling has four bins: 8-9, 10-11, 12-13 and
/// 14-15, then 16-19, 20-23, 24-27 and 28-31, and so on.
const EXACT_BINS: u64 = 8;
/// The number of bins. The last one ends at 2^25 tokens, and also counts all longer responses.
const BINS: usize = 96;
/// After this many samples, all counts are halved.
/// Larger: lengths follow a new workload late. Smaller: high quantiles are noisy.
const MAX_SAMPLES: u64 = 1_024;
/// Samples needed before a quantile is reported.
/// Larger: default lengths are used longer. Smaller: one response sizes the next.
const MIN_SAMPLES: u64 = 3;
/// Samples needed before the lengths can count as uniform.
/// Larger: uniform workloads reserve too much for longer. Smaller: chance makes a cap too low.
const MIN_UNIFORM_SAMPLES: u64 = 8;
/// Tokens per second assumed before the first sample: the rate of fast models.
/// Larger: first streams reserve more. Smaller: they outrun their leads.
const DEFAULT_RATE: u64 = 100;
/// A response that takes less time than this gives only a lower bound of the token rate.
/// Larger: short responses leave the rate unknown. Smaller: one burst inflates it.
const MIN_TIMED_MS: u64 = 250;
/// Tokens per 1,024 bytes assumed before the first sample. English text has about 250.
/// Larger: first streams are cut early. Smaller: they overrun their reservations.
const DEFAULT_DENSITY: u64 = 320;
/// The weight of a new sample in the average duration is 1 divided by this.
/// Larger: `Retry-After` follows a change late. Smaller: one outlier sets it.
const DURATION_WEIGHT_DIVISOR: u64 = 8;
/// A tracked maximum falls by one part in this many with each lower sample.
/// Larger: an outlier inflates reservations for long. Smaller: the next one overruns.
const DECAY_DIVISOR: u64 = 32;

/// Lock-free statistics of one model's responses.
#[derive(Debug)]
pub struct ModelProfile {
    /// The histogram of response lengths.
    lengths: [AtomicU64; BINS],
    /// The number of responses in the histogram.
    samples: AtomicU64,
    /// Output tokens per second.
    rate: AtomicU64,
    /// Duration of the last response that was long enough to measure the rate. Only whether it is 0 matters.
    last_timed_ms: AtomicU64,
    /// Moving average of the time from request to end of response.
    duration_ms: AtomicU64,
    /// Tokens per chunk of a stream.
    chunk_tokens: AtomicU64,
    /// Output tokens per 1,024 bytes of text.
    density: AtomicU64,
    /// Provider-reported input tokens per 1,024 locally estimated ones.
    input_ratio: AtomicU64,
    /// The local estimate of the request that last updated `input_ratio`.
    last_estimate: AtomicU64,
}

impl Default for ModelProfile {
    fn default() -> Self {
        let zero = || AtomicU64::new(0);
        let lengths = array::from_fn(|_| zero());
        Self {
            lengths,
            samples: zero(),
            rate: zero(),
            last_timed_ms: zero(),
            duration_ms: zero(),
            chunk_tokens: zero(),
            density: zero(),
            input_ratio: zero(),
            last_estimate: zero(),
        }
    }
}

impl ModelProfile {
    /// Records the length of a finished response. A truncated response would have been longer by an unknown amount, so
    /// it counts as twice its length.
    pub fn record_length(&self, tokens: u64, was_truncated: bool) {
        let tokens = if was_truncated { tokens.saturating_mul(2) } else { tokens };
        self.lengths[bin_index(tokens)].fetch_add(1, Ordering::Relaxed);
        let samples_before = self.samples.fetch_add(1, Ordering::Relaxed);
        if samples_before >= MAX_SAMPLES {
            self.halve_histogram();
        }
    }

    /// Halves all counts, so that old responses weigh less than new ones.
    fn halve_histogram(&self) {
        let mut samples = 0;
        for count in &self.lengths {
            let half = count.load(Ordering::Relaxed) / 2;
            count.store(half, Ordering::Relaxed);
            samples += half;
        }
        self.samples.store(samples, Ordering::Relaxed);
    }

    /// A quantile of the response length, in tokens. `thousandths` = 500 gives the median. `None` if there are too few
    /// samples.
    pub fn length_quantile(&self, thousandths: u64) -> Option<u64> {
        let samples = self.samples.load(Ordering::Relaxed);
        if samples < MIN_SAMPLES {
            return None;
        }
        // Walk up the bins until they hold the requested fraction of the samples.
        let mut samples_to_pass = (samples * thousandths).div_ceil(1_000);
        for (bin, count) in self.lengths.iter().enumerate() {
            samples_to_pass = samples_to_pass.saturating_sub(count.load(Ordering::Relaxed));
            if samples_to_pass == 0 {
                return Some(bin_max(bin));
            }
        }
        None // A concurrent update has left the bins with fewer samples than the counter.
    }

    /// Whether all responses had about the same length: the longest is at most 1.5 times the shortest. This needs more
    /// samples than a quantile, because short responses finish first and so the first few look alike.
    pub fn has_uniform_lengths(&self) -> bool {
        let Some(shortest) = self.length_quantile(1) else { return false };
        let Some(longest) = self.length_quantile(1_000) else { return false };
        let has_enough_samples = self.samples.load(Ordering::Relaxed) >= MIN_UNIFORM_SAMPLES;
        has_enough_samples && longest <= shortest.saturating_mul(3) / 2
    }

    /// Records that `tokens` arrived in `ms` milliseconds.
    pub fn record_rate(&self, tokens: u64, ms: u64) {
        let rate = tokens.saturating_mul(1_000) / ms.max(MIN_TIMED_MS);
        if ms >= MIN_TIMED_MS {
            self.last_timed_ms.store(ms, Ordering::Relaxed);
        }
        // A short response gives only a lower bound, so it may raise the rate but not lower it.
        if ms >= MIN_TIMED_MS || rate > self.rate() {
            update_decaying_max(&self.rate, rate);
        }
    }

    /// Whether any response took long enough to measure the rate. Shorter ones may arrive all at once.
    pub fn has_rate(&self) -> bool {
        load_nonzero(&self.last_timed_ms).is_some()
    }

    /// Records the time from a request to the end of its response.
    pub fn record_duration(&self, time: Duration) {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let before = load_nonzero(&self.duration_ms).unwrap_or(ms);
        let average = before - before / DURATION_WEIGHT_DIVISOR + ms / DURATION_WEIGHT_DIVISOR;
        self.duration_ms.store(average, Ordering::Relaxed);
    }

    /// The average response time. Zero before the first sample.
    pub fn average_duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms.load(Ordering::Relaxed))
    }

    /// Output tokens per second.
    pub fn rate(&self) -> u64 {
        load_nonzero(&self.rate).unwrap_or(DEFAULT_RATE)
    }

    /// Records that `tokens` arrived in `chunks` chunks. A response that came in one piece says nothing about the chunk
    /// size.
    pub fn record_chunks(&self, tokens: u64, chunks: u64) {
        if chunks > 1 {
            update_decaying_max(&self.chunk_tokens, tokens.div_ceil(chunks));
        }
    }

    /// Tokens per chunk.
    pub fn chunk_tokens(&self) -> u64 {
        load_nonzero(&self.chunk_tokens).unwrap_or(1)
    }

    /// Records that `bytes` bytes of text contained `tokens` tokens.
    pub fn record_density(&self, tokens: u64, bytes: u64) {
        if let Some(density) = (tokens * 1_024).checked_div(bytes) {
            update_decaying_max(&self.density, density);
        }
    }

    /// An upper estimate of the tokens in `bytes` bytes of response text. A token has at least one byte.
    pub fn tokens(&self, bytes: u64) -> u64 {
        let density = load_nonzero(&self.density).unwrap_or(DEFAULT_DENSITY);
        (bytes.saturating_mul(density) / 1_024).min(bytes)
    }

    /// Records that the provider reported `tokens` input tokens where the local estimate was `estimated`.
    pub fn record_input_tokens(&self, tokens: u64, estimated: u64) {
        if let Some(ratio) = (tokens * 1_024).checked_div(estimated) {
            update_decaying_max(&self.input_ratio, ratio.max(1)); // 0 would mean that there is no sample.
            self.last_estimate.store(estimated, Ordering::Relaxed);
        }
    }

    /// Converts this node's estimate of a request's input tokens to an upper estimate of the provider's count. Before
    /// the first sample, the estimate is multiplied by `default_permille` / 1,000.
    pub fn calibrate_input(&self, estimated: u64, default_permille: u64) -> u64 {
        match load_nonzero(&self.input_ratio) {
            // The same estimate as last time suggests the same request, so the ratio applies even if it is below 1.
            Some(ratio) if self.last_estimate.load(Ordering::Relaxed) == estimated => {
                estimated.saturating_mul(ratio).div_ceil(1_024)
            }
            // For a different request, the ratio may raise the estimate but not lower it. The reason for an earlier
            // overestimate, such as its tools or options, may not apply here.
            Some(ratio) => estimated.saturating_mul(ratio).div_ceil(1_024).max(estimated),
            None => estimated.saturating_mul(default_permille).div_ceil(1_000),
        }
    }
}

/// Rises to a higher sample at once, but falls only slowly. Reservations are sized from these statistics, so too high
/// is safer than too low.
fn update_decaying_max(cell: &AtomicU64, sample: u64) {
    let before = cell.load(Ordering::Relaxed);
    cell.store(sample.max(before - before / DECAY_DIVISOR), Ordering::Relaxed);
}

/// The value of a statistic. `None` if it is 0, which means that it has no sample yet.
fn load_nonzero(cell: &AtomicU64) -> Option<u64> {
    match cell.load(Ordering::Relaxed) {
        0 => None,
        value => Some(value),
    }
}

/// The histogram bin that counts responses of this length.
fn bin_index(tokens: u64) -> usize {
    if tokens < EXACT_BINS {
        return usize::try_from(tokens).unwrap_or(0);
    }
    // The two bits after the leading one select the quarter of the doubling. For example, 20 is 0b10100. It lies in the
    // doubling that starts at 2^4, in quarter 0b01.
    let exponent = tokens.ilog2();
    let quarter = (tokens >> (exponent - 2)) & 3;
    let bin = u64::from(exponent - EXACT_BINS.ilog2()) * 4 + quarter + EXACT_BINS;
    usize::try_from(bin).unwrap_or(BINS).min(BINS - 1)
}

/// The greatest length in a histogram bin.
fn bin_max(bin: usize) -> u64 {
    let bin = bin as u64;
    if bin < EXACT_BINS {
        return bin;
    }
    let exponent = (bin - EXACT_BINS) / 4 + u64::from(EXACT_BINS.ilog2());
    let quarter = (bin - EXACT_BINS) % 4;
    // A quarter is `2^(exponent - 2)` wide, and the doubling starts at four times that width. The next bin therefore
    // starts at `4 + quarter + 1` widths. For the bin 20-23, that is (4 + 1 + 1) * 4 = 24.
    let next_bin_start = (4 + quarter + 1) << (exponent - 2);
    next_bin_start - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overestimate_lowers_only_similar_inputs() {
        let profile = ModelProfile::default();
        profile.record_input_tokens(12, 24);
        assert_eq!(
            [24, 20, 5_000].map(|estimated| profile.calibrate_input(estimated, 1_500)),
            [12, 20, 5_000]
        );
    }

    #[test]
    fn quantiles_are_never_below_the_truth_and_near_it() {
        for tokens in (0..2_000).chain([4_095, 4_096, 16_384, 100_000]) {
            let profile = ModelProfile::default();
            (0..MIN_SAMPLES).for_each(|_| profile.record_length(tokens, false));
            let length = profile.length_quantile(900).unwrap();
            assert!(length >= tokens && length <= tokens + tokens / 4, "{tokens}: {length}");
        }
    }

    #[test]
    fn response_lengths_are_learned() {
        let profile = ModelProfile::default();
        assert_eq!(profile.length_quantile(500), None, "nothing was seen");
        (0..90).for_each(|_| profile.record_length(100, false));
        (0..10).for_each(|_| profile.record_length(3_000, false));
        let lengths = [500, 900, 950].map(|thousandths| profile.length_quantile(thousandths).unwrap());
        assert_eq!(lengths, [111, 111, 3_071]);
        (0..5_000).for_each(|_| profile.record_length(7, true));
        assert_eq!(
            profile.length_quantile(990),
            Some(15),
            "old ones are forgotten, and a cut one would have been longer"
        );
    }

    #[test]
    fn estimates_rise_at_once_and_decay_slowly() {
        let profile = ModelProfile::default();
        assert_eq!(
            (profile.rate(), profile.tokens(1_024), profile.calibrate_input(100, 1_500)),
            (100, 320, 150),
            "guesses"
        );
        profile.record_rate(2, 5);
        assert_eq!((profile.rate(), profile.has_rate()), (100, false), "a short, slow sample is ignored");
        profile.record_rate(100, 400);
        assert!(profile.has_rate());
        profile.record_density(256, 1_024);
        profile.record_input_tokens(110, 100);
        assert_eq!(
            (profile.rate(), profile.tokens(1_024), profile.calibrate_input(100, 1_500)),
            (250, 256, 110)
        );
        profile.record_rate(1, 1_000);
        assert_eq!(profile.rate(), 243);
        profile.record_rate(1_000, 5);
        assert_eq!(profile.rate(), 4_000, "a short, fast sample counts");
        assert_eq!(profile.tokens(0), 0);
        profile.record_density(9, 1);
        assert_eq!(profile.tokens(10), 10, "no byte is more than one token");
    }

    #[test]
    fn average_duration_follows_recent_responses() {
        let profile = ModelProfile::default();
        assert_eq!(profile.average_duration(), Duration::ZERO);
        profile.record_duration(Duration::from_millis(800));
        assert_eq!(profile.average_duration(), Duration::from_millis(800));
        (0..50).for_each(|_| profile.record_duration(Duration::from_secs(8)));
        assert!(
            (7_900..=8_000).contains(&profile.average_duration().as_millis()),
            "{:?}",
            profile.average_duration()
        );
    }
}
