//! The retry budget and `Retry-After` parsing. The budget limits retries at the same backend to a fraction of recent
//! requests, so that retries cannot overwhelm a struggling upstream.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use http::HeaderMap;

/// The credit that each request earns, in tenths of a retry: one retry for five requests.
const EARNED_TENTHS: i64 = 2;
/// The cost of one retry, in tenths.
const COST_TENTHS: i64 = 10;
/// The initial balance, in tenths.
const START_TENTHS: i64 = 500;
/// The max balance, in tenths: a burst of 200 retries.
const MAX_TENTHS: i64 = 2_000;

/// A token bucket that is refilled by requests, not by time.
#[derive(Debug)]
pub struct RetryBudget {
    tenths: AtomicI64,
}

impl Default for RetryBudget {
    fn default() -> Self {
        Self { tenths: AtomicI64::new(START_TENTHS) }
    }
}

impl RetryBudget {
    /// Adds the credit for one request.
    pub fn earn(&self) {
        if self.tenths.load(Ordering::Relaxed) < MAX_TENTHS {
            self.tenths.fetch_add(EARNED_TENTHS, Ordering::Relaxed);
        }
    }

    /// Spends one retry. Returns false if the budget is exhausted.
    pub fn spend(&self) -> bool {
        let spent = self.tenths.try_update(Ordering::Relaxed, Ordering::Relaxed, |tenths| {
            (tenths >= COST_TENTHS).then_some(tenths - COST_TENTHS)
        });
        spent.is_ok()
    }
}

/// Parses `retry-after-ms` (OpenAI), or `Retry-After` in seconds (RFC 9110, 10.2.3). The date form is ignored: no
/// provider sends it, and it would depend on the provider's clock.
pub fn parse_retry_after(headers: &HeaderMap) -> Option<Duration> {
    let number = |name: &str| headers.get(name)?.to_str().ok()?.trim().parse::<f64>().ok();
    let seconds = match number("retry-after-ms") {
        Some(milliseconds) => milliseconds / 1_000.0,
        None => number("retry-after")?,
    };
    Duration::try_from_secs_f64(seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_a_share_of_requests() {
        let budget = RetryBudget::default();
        let mut at_start = 0;
        while budget.spend() {
            at_start += 1;
        }
        assert_eq!(at_start, START_TENTHS / COST_TENTHS);
        (0..5).for_each(|_| budget.earn());
        assert!(budget.spend(), "five requests earn one retry");
        assert!(!budget.spend(), "and no more");
    }

    #[test]
    fn retry_after_headers_are_parsed() {
        let cases: [(&str, &str, Option<u64>); 6] = [
            ("retry-after", "2", Some(2_000)),
            ("retry-after-ms", "250", Some(250)),
            ("retry-after", "0.5", Some(500)),
            ("retry-after", "Wed, 21 Oct 2026 07:28:00 GMT", None),
            ("retry-after", "-1", None),
            ("retry-after", "NaN", None),
        ];
        for (name, value, expected_ms) in cases {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            assert_eq!(
                parse_retry_after(&headers),
                expected_ms.map(Duration::from_millis),
                "{name}: {value}"
            );
        }
    }
}
