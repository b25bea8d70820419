//! Rate-limits datagrams of unknown sessions, which bounds the CPU and memory that an unauthenticated sender can use.

use std::collections::HashMap;
use std::net::IpAddr;

/// Decryption attempts per source address per second. A peer needs one attempt, but several peers may share an address.
const MAX_ATTEMPTS_PER_SOURCE: u32 = 64;
/// Source addresses tracked per second. Further addresses are rejected for the rest of that second.
const MAX_SOURCES: usize = 1_024;

/// Attempts per source address, reset every second.
#[derive(Debug, Default)]
pub(super) struct NewSessionLimiter {
    second: u64,
    attempts: HashMap<IpAddr, u32>,
}

impl NewSessionLimiter {
    /// Counts a datagram from `from`, and returns whether it may be decrypted.
    pub(super) fn admit(&mut self, from: IpAddr, now_ms: u64) -> bool {
        let second = now_ms / 1_000;
        if second != self.second {
            self.second = second;
            self.attempts.clear();
        }
        if self.attempts.len() >= MAX_SOURCES && !self.attempts.contains_key(&from) {
            return false;
        }
        let attempts = self.attempts.entry(from).or_default();
        *attempts += 1;
        *attempts <= MAX_ATTEMPTS_PER_SOURCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admitted(limiter: &mut NewSessionLimiter, from: IpAddr, tries: u32) -> u32 {
        (0..tries).map(|_| u32::from(limiter.admit(from, 5_000))).sum()
    }

    #[test]
    fn sources_are_limited_independently() {
        let mut limiter = NewSessionLimiter::default();
        assert_eq!(admitted(&mut limiter, [10, 0, 0, 1].into(), 1_000), MAX_ATTEMPTS_PER_SOURCE);
        assert_eq!(admitted(&mut limiter, [10, 0, 0, 2].into(), 1), 1, "another source is admitted");
        assert!(limiter.admit([10, 0, 0, 1].into(), 6_000), "and the first one again in the next second");
    }

    #[test]
    fn source_table_is_bounded() {
        let mut limiter = NewSessionLimiter::default();
        for number in 0..10_000_u32 {
            limiter.admit(IpAddr::V4(number.into()), 5_000);
        }
        assert_eq!(limiter.attempts.len(), MAX_SOURCES);
        assert!(
            limiter.admit(IpAddr::V4(9_999.into()), 6_000),
            "a rejected source is admitted in the next second"
        );
    }
}
