//! Capabilities of an upstream, learned from its responses: which gateway-added request fields it rejects, and whether
//! it supports streaming. They survive configuration changes for as long as the backend exists.

use std::sync::atomic::{AtomicU8, Ordering};

use tollgate_api::exchange::Additions;

/// Whether an upstream streams on request. Some compatible servers ignore the option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Streams {
    /// No stream has been requested yet.
    Unknown,
    /// The upstream streamed its response.
    Yes,
    /// The upstream returned a non-streaming response.
    No,
}

/// The learned capabilities of one backend.
#[derive(Debug, Default)]
pub struct Learned {
    streams: AtomicU8,
    refuses: AtomicU8,
}

const USAGE_OPTION: u8 = 1;
const NEWER_CAP: u8 = 2;
const OLDER_CAP: u8 = 4;
const THOUGHTS: u8 = 8;

impl Learned {
    pub fn streams(&self) -> Streams {
        match self.streams.load(Ordering::Relaxed) {
            0 => Streams::Unknown,
            1 => Streams::Yes,
            _ => Streams::No,
        }
    }

    /// Records whether the upstream streamed in response to a streaming request.
    pub fn asked_to_stream(&self, did: bool) {
        let known = if did { 1 } else { 2 };
        if self.streams.load(Ordering::Relaxed) != known {
            self.streams.store(known, Ordering::Relaxed);
        }
    }

    /// The additions that the upstream has rejected, which are no longer sent.
    pub fn refuses(&self) -> Additions {
        let bits = self.refuses.load(Ordering::Relaxed);
        let has = |bit: u8| bits & bit != 0;
        Additions {
            usage_option: has(USAGE_OPTION),
            newer_cap: has(NEWER_CAP),
            older_cap: has(OLDER_CAP),
            thoughts: has(THOUGHTS),
        }
    }

    pub fn refused(&self, named: Additions) {
        let Additions { usage_option, newer_cap, older_cap, thoughts } = named;
        let bits = [
            (usage_option, USAGE_OPTION),
            (newer_cap, NEWER_CAP),
            (older_cap, OLDER_CAP),
            (thoughts, THOUGHTS),
        ];
        let bits = bits.iter().filter(|(is_named, _)| *is_named).fold(0, |bits, (_, bit)| bits | bit);
        self.refuses.fetch_or(bits, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_is_remembered() {
        let learned = Learned::default();
        assert_eq!((learned.refuses(), learned.streams()), (Additions::default(), Streams::Unknown));
        let usage = Additions { usage_option: true, ..Additions::default() };
        let cap = Additions { newer_cap: true, ..Additions::default() };
        learned.refused(usage);
        learned.refused(cap);
        assert_eq!(learned.refuses(), usage.and(cap));
        learned.asked_to_stream(false);
        assert_eq!(learned.streams(), Streams::No);
        learned.asked_to_stream(true);
        assert_eq!(learned.streams(), Streams::Yes, "it was another server, or is a newer one");
    }
}
