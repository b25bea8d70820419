//! Capabilities of an upstream, learned from its responses: which gateway-added request fields it rejects, and whether
//! it supports streaming. They survive configuration changes for as long as the backend exists.

use std::sync::atomic::{AtomicU8, Ordering};

use tollgate_api::exchange::Additions;

/// Whether an upstream streams on request. Some compatible servers ignore the option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamingSupport {
    /// No stream has been requested yet.
    Unknown,
    /// The upstream streamed its response.
    Yes,
    /// The upstream returned a non-streaming response.
    No,
}

/// The learned capabilities of one backend.
#[derive(Debug, Default)]
pub struct Capabilities {
    streaming: AtomicU8,
    rejected: AtomicU8,
}

const USAGE_OPTION: u8 = 1;
const NEWER_CAP: u8 = 2;
const OLDER_CAP: u8 = 4;
const REASONING: u8 = 8;

impl Capabilities {
    pub fn streaming_support(&self) -> StreamingSupport {
        match self.streaming.load(Ordering::Relaxed) {
            0 => StreamingSupport::Unknown,
            1 => StreamingSupport::Yes,
            _ => StreamingSupport::No,
        }
    }

    /// Records whether the upstream streamed in response to a streaming request.
    pub fn record_streaming(&self, streamed: bool) {
        let state = if streamed { 1 } else { 2 };
        if self.streaming.load(Ordering::Relaxed) != state {
            self.streaming.store(state, Ordering::Relaxed);
        }
    }

    /// The additions that the upstream has rejected, which are no longer sent.
    pub fn rejected_additions(&self) -> Additions {
        let bits = self.rejected.load(Ordering::Relaxed);
        let has = |bit: u8| bits & bit != 0;
        Additions {
            stream_options: has(USAGE_OPTION),
            max_completion_tokens: has(NEWER_CAP),
            max_tokens: has(OLDER_CAP),
            reasoning_content: has(REASONING),
        }
    }

    pub fn record_rejected(&self, additions: Additions) {
        let Additions {
            stream_options: usage_option,
            max_completion_tokens: newer_cap,
            max_tokens: older_cap,
            reasoning_content: thoughts,
        } = additions;
        let bits = [
            (usage_option, USAGE_OPTION),
            (newer_cap, NEWER_CAP),
            (older_cap, OLDER_CAP),
            (thoughts, REASONING),
        ];
        let bits = bits.iter().filter(|(is_rejected, _)| *is_rejected).fold(0, |bits, (_, bit)| bits | bit);
        self.rejected.fetch_or(bits, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_features_are_remembered() {
        let learned = Capabilities::default();
        assert_eq!(
            (learned.rejected_additions(), learned.streaming_support()),
            (Additions::default(), StreamingSupport::Unknown)
        );
        let usage = Additions { stream_options: true, ..Additions::default() };
        let cap = Additions { max_completion_tokens: true, ..Additions::default() };
        learned.record_rejected(usage);
        learned.record_rejected(cap);
        assert_eq!(learned.rejected_additions(), usage.union(cap));
        learned.record_streaming(false);
        assert_eq!(learned.streaming_support(), StreamingSupport::No);
        learned.record_streaming(true);
        assert_eq!(
            learned.streaming_support(),
            StreamingSupport::Yes,
            "it was another server, or is a newer one"
        );
    }
}
