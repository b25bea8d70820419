//! Makes polling loops wake up together. On an idle node, each wakeup of a thread costs far more than the poll itself.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use tokio::time::{Sleep, sleep};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps for at most `interval`, until the time that all loops with this interval, or a divisor of it, wake up.
pub fn next_tick(interval: Duration) -> Sleep {
    sleep(until_next(ORIGIN.elapsed(), interval))
}

fn until_next(now: Duration, interval: Duration) -> Duration {
    let since_last = now.as_nanos() % interval.as_nanos();
    interval.saturating_sub(Duration::from_nanos_u128(since_last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tick_is_at_a_multiple_of_its_interval() {
        for (now_ms, interval_ms, wait_ms) in
            [(0, 50, 50), (1_030, 50, 20), (1_030, 200, 170), (1_049, 10, 1)]
        {
            let wait = until_next(Duration::from_millis(now_ms), Duration::from_millis(interval_ms));
            assert_eq!(wait, Duration::from_millis(wait_ms));
        }
    }
}
