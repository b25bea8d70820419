//! Replaces the crate `base2histogram` with histograms that record nothing.
//!
//! openraft fills histograms for its runtime statistics even without its feature `runtime-stats`, when nothing can read
//! them. The first histogram of `base2histogram` 0.2.4 builds the lookup tables of all 16 precisions, which keeps 25
//! MiB resident. This crate has only what openraft needs to compile. Remove it when either crate stops doing that.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that stays empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

/// The percentiles of an empty histogram: all are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say which percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

/// A chart without series.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a value.
    pub const fn record(&mut self, _value: u64) {}

    /// Discards `_count` equal values.
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns zeros.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

impl AsciiChart {
    /// Creates a chart.
    pub const fn new() -> Self {
        Self
    }

    /// Discards a series.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    /// Returns the empty text of the chart.
    pub const fn detailed(&self) -> &'static str {
        ""
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not recorded")
    }
}
