//! A bucket's spend over its window, and a forecast based on it.

use serde::{Deserialize, Serialize};

use crate::time::{HOUR_MS, Span, Timestamp};
use crate::unit::Amount;

/// Max samples in a history, which is enough for a chart.
const MAX_POINTS: usize = 96;

/// Samples of cumulative spend, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpendHistory(Vec<(Timestamp, Amount)>);

/// The projected result if spending continues at its current rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Forecast {
    /// Spend at the end of the window, if no request were refused.
    pub spent: Amount,
    /// When the bucket is exhausted, if that happens within the window.
    pub runs_out: Option<Timestamp>,
}

impl SpendHistory {
    /// The samples, oldest first.
    pub fn points(&self) -> &[(Timestamp, Amount)] {
        &self.0
    }

    /// Appends a sample. When the history is full, the sample with the closest neighbors is dropped, so that samples
    /// stay spread over the window.
    pub fn add(&mut self, at: Timestamp, spent: Amount) {
        if self.0.last().is_some_and(|(last, _)| *last >= at) {
            return;
        }
        self.0.push((at, spent));
        if self.0.len() > MAX_POINTS {
            let gap_without = |index: &usize| {
                let (previous, _) = self.0[index - 1];
                let (next, _) = self.0[index + 1];
                next.since(previous)
            };
            let most_crowded = (1..MAX_POINTS).min_by_key(gap_without).unwrap_or(1);
            self.0.remove(most_crowded);
        }
    }

    /// Projects the spend to the end of the window. It uses the spend rate over the most recent quarter of a window
    /// length, or over as much of that time as was sampled. Without old enough samples, it uses the rate since the
    /// window began.
    ///
    /// `spent` is the spend at `now`, and `allowed` is what the bucket may spend in the window. Returns `None` for a
    /// window that never ends, and during the first hour or first 1/24 of a window, whichever is shorter.
    pub fn forecast(
        &self,
        window: Span,
        (now, spent): (Timestamp, Amount),
        allowed: Amount,
    ) -> Option<Forecast> {
        let length_ms = window.end.since(window.start);
        let min_ms = (length_ms / 24).clamp(1, HOUR_MS);
        if window.end >= Span::ALWAYS.end || now.since(window.start) < min_ms {
            return None;
        }

        let (measured_from, spent_before) =
            self.baseline(now, length_ms / 4, min_ms).unwrap_or((window.start, 0));
        let increase = spent.saturating_sub(spent_before);
        let elapsed_ms = now.since(measured_from);

        // The spend rate is `increase` per `elapsed_ms`.
        let at_end = spent.saturating_add(scaled(window.end.since(now), increase, elapsed_ms));
        let is_exhausted_in_window = at_end > allowed || spent >= allowed;
        let ms_left = scaled(allowed.saturating_sub(spent), elapsed_ms, increase);
        Some(Forecast { spent: at_end, runs_out: is_exhausted_in_window.then_some(now.plus(ms_left)) })
    }

    /// The sample from which to measure the spend rate: the newest that is at least `wanted_age_ms` old, or else the
    /// oldest. `None` if that sample is younger than `min_age_ms`.
    fn baseline(&self, now: Timestamp, wanted_age_ms: u64, min_age_ms: u64) -> Option<(Timestamp, Amount)> {
        let old_enough = self.0.iter().rfind(|(at, _)| now.since(*at) >= wanted_age_ms);
        let &(at, spent) = old_enough.or(self.0.first())?;
        (now.since(at) >= min_age_ms).then_some((at, spent))
    }
}

/// Computes `value * times / by` without overflow.
fn scaled(value: u64, times: u64, by: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(times) / u128::from(by.max(1))).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::DAY_MS;

    #[test]
    fn forecasts_follow_the_recent_rate() {
        let day = |number: u64| Timestamp(number * DAY_MS);
        #[rustfmt::skip]
        let rows = [
            (vec![],                 (10, 20),  Some((60, None)),      "no samples: since the start"),
            (vec![],                 (10, 50),  Some((150, Some(20))), "too fast"),
            (vec![(20, 0)],          (22, 40),  Some((200, Some(25))), "a budget made in mid-month"),
            (vec![(1, 5), (2, 90)],  (15, 90),  Some((90, None)),      "a burst long ago"),
            (vec![(2, 100)],         (15, 100), Some((100, Some(15))), "all gone"),
            (vec![],                 (0, 1),    None,                  "too early to say"),
        ];
        for (points, (now, spent), want, why) in rows {
            let history = SpendHistory(points.into_iter().map(|(at, spent)| (day(at), spent)).collect());
            let got = history.forecast(Span { start: day(0), end: day(30) }, (day(now), spent), 100);
            assert_eq!(got, want.map(|(spent, out)| Forecast { spent, runs_out: out.map(day) }), "{why}");
        }
        assert_eq!(SpendHistory::default().forecast(Span::ALWAYS, (day(9), 1), 2), None);
    }

    #[test]
    fn points_stay_few_and_spread() {
        let mut history = SpendHistory::default();
        (0..10_000).for_each(|at| history.add(Timestamp(at), at));
        assert_eq!((history.0.len(), history.0[0].1, history.0[MAX_POINTS - 1].1), (MAX_POINTS, 0, 9_999));
        assert!(history.0.windows(2).all(|pair| pair[1].1 - pair[0].1 < 300));
    }
}
