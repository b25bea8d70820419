//! The results of one load setting for all targets and rounds, with medians, ratios and differences.

use std::collections::BTreeMap;

use crate::load::Outcome;
use crate::measure::{median, micros, percentile, to_f64};
use crate::targets::TargetKind;

/// A measured quantity. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Metric {
    /// Completed requests per second.
    PerSecond,
    /// CPU time of the proxy process per request.
    Cpu,
    /// CPU time of the proxy process per stream chunk.
    ChunkCpu,
    TotalP50,
    TotalP99,
    FirstTokenP50,
    FirstTokenP99,
    DelayP50,
    DelayP99,
}

/// One measurement of one target.
pub(crate) type Sample = BTreeMap<Metric, f64>;

/// Computes the metrics of one measurement.
pub(crate) fn sample(mut outcome: Outcome) -> Sample {
    let per = |parts: usize| {
        let cpu = outcome.cpu.map(micros);
        cpu.filter(|_| parts > 0).map(|cpu| cpu / to_f64(parts))
    };
    let values = [
        (Metric::PerSecond, Some(to_f64(outcome.finished) / outcome.window.as_secs_f64())),
        (Metric::Cpu, per(outcome.finished)),
        (Metric::ChunkCpu, per(outcome.chunks)),
        (Metric::TotalP50, percentile(&mut outcome.total_us, 50)),
        (Metric::TotalP99, percentile(&mut outcome.total_us, 99)),
        (Metric::FirstTokenP50, percentile(&mut outcome.first_token_us, 50)),
        (Metric::FirstTokenP99, percentile(&mut outcome.first_token_us, 99)),
        (Metric::DelayP50, percentile(&mut outcome.delay_us, 50)),
        (Metric::DelayP99, percentile(&mut outcome.delay_us, 99)),
    ];
    values.into_iter().filter_map(|(metric, value)| Some((metric, value?))).collect()
}

/// The results of all targets under the same load.
pub(crate) struct Comparison {
    pub(crate) title: String,
    pub(crate) rows: Vec<TargetResults>,
}

/// The results of one target.
pub(crate) struct TargetResults {
    pub(crate) kind: TargetKind,
    /// One sample per round, in order.
    pub(crate) samples: Vec<Sample>,
    /// The error that stopped the measurement, if any.
    pub(crate) failure: Option<String>,
}

impl Comparison {
    /// The median over rounds.
    pub(crate) fn value(&self, kind: TargetKind, metric: Metric) -> Option<f64> {
        median(self.samples(kind).iter().filter_map(|sample| sample.get(&metric).copied()).collect())
    }

    /// The median of the per-round ratios to the bare proxy, which cancels out slow changes in machine speed.
    pub(crate) fn ratio_to_bare(&self, kind: TargetKind, metric: Metric) -> Option<f64> {
        self.against(kind, TargetKind::Bare, metric, |own, bare| own / bare)
    }

    /// The median of the per-round differences from direct requests to the provider.
    pub(crate) fn added(&self, kind: TargetKind, metric: Metric) -> Option<f64> {
        self.against(kind, TargetKind::Direct, metric, |own, direct| own - direct)
    }

    fn against(
        &self,
        kind: TargetKind,
        other: TargetKind,
        metric: Metric,
        compare: fn(f64, f64) -> f64,
    ) -> Option<f64> {
        let rounds = self.samples(kind).iter().zip(self.samples(other));
        median(
            rounds
                .filter_map(|(own, other)| Some(compare(*own.get(&metric)?, *other.get(&metric)?)))
                .collect(),
        )
    }

    fn samples(&self, kind: TargetKind) -> &[Sample] {
        let row = self.rows.iter().find(|row| row.kind == kind);
        row.map_or(&[], |row| &row.samples)
    }
}
