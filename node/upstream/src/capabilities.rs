//! Capabilities of an upstream, learned from its responses: which gateway-added request fields it rejects, whether it
//! supports streaming, and its limits on tokens. They survive configuration changes for as long as the backend exists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;
use tollgate_api::exchange::Additions;

use crate::cache_use::CacheUse;
use crate::rejected_hints::RejectedHints;
use crate::rejected_state::RejectedState;
use crate::token_limits::TokenLimits;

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
    /// One of the `STREAMING_*` constants.
    streaming: AtomicU8,
    /// The rejected fields, as a bit set of the constants below.
    rejected: AtomicU8,
    /// The clients' optional fields that the provider has called unsupported.
    pub rejected_hints: RejectedHints,
    pub rejected_state: RejectedState,
    pub cache_use: Arc<CacheUse>,
    /// For each collection of stored objects, such as `files`, whether the server has had a list of it.
    lists: Mutex<BTreeMap<String, bool>>,
    /// The limits on tokens that the provider has stated.
    pub token_limits: TokenLimits,
}

const STREAMING_UNKNOWN: u8 = 0;
const STREAMING_YES: u8 = 1;
const STREAMING_NO: u8 = 2;

// The bits of `Capabilities::rejected`.
const STREAM_OPTIONS: u8 = 1;
const MAX_COMPLETION_TOKENS: u8 = 2;
const MAX_TOKENS: u8 = 4;
const REASONING_CONTENT: u8 = 8;

impl Capabilities {
    pub fn streaming_support(&self) -> StreamingSupport {
        match self.streaming.load(Ordering::Relaxed) {
            STREAMING_UNKNOWN => StreamingSupport::Unknown,
            STREAMING_YES => StreamingSupport::Yes,
            _ => StreamingSupport::No,
        }
    }

    /// Records whether the upstream streamed in response to a streaming request.
    pub fn record_streaming(&self, streamed: bool) {
        let state = if streamed { STREAMING_YES } else { STREAMING_NO };
        if self.streaming.load(Ordering::Relaxed) != state {
            self.streaming.store(state, Ordering::Relaxed);
        }
    }

    /// Whether the server has a list of this collection, if it has ever been asked.
    pub fn has_list(&self, collection: &str) -> Option<bool> {
        self.lists.lock().get(collection).copied()
    }

    /// Records whether the server had a list. One that ever had it may still have its objects.
    pub fn record_list(&self, collection: &str, has_list: bool) {
        *self.lists.lock().entry(collection.to_owned()).or_default() |= has_list;
    }

    /// The gateway-added fields that the upstream has rejected, which are no longer sent.
    pub fn rejected_additions(&self) -> Additions {
        let bits = self.rejected.load(Ordering::Relaxed);
        let has = |bit: u8| bits & bit != 0;
        Additions {
            stream_options: has(STREAM_OPTIONS),
            max_completion_tokens: has(MAX_COMPLETION_TOKENS),
            max_tokens: has(MAX_TOKENS),
            reasoning_content: has(REASONING_CONTENT),
            ..Additions::NONE
        }
    }

    /// Records that the upstream has rejected these fields. A rejection of `signatures`, the signed reasoning of
    /// earlier turns, is not remembered, because one caller's invalid signature can cause it. The same goes for
    /// `cache_markers`. The `hints` are remembered in `rejected_hints`.
    pub fn record_rejected(&self, additions: Additions) {
        let Additions {
            stream_options,
            max_completion_tokens,
            max_tokens,
            reasoning_content,
            signatures: _,
            cache_markers: _,
            last_cache_marker: _,
            hints: _,
        } = additions;
        let bit = |is_rejected: bool, bit: u8| if is_rejected { bit } else { 0 };
        let bits = bit(stream_options, STREAM_OPTIONS)
            | bit(max_completion_tokens, MAX_COMPLETION_TOKENS)
            | bit(max_tokens, MAX_TOKENS)
            | bit(reasoning_content, REASONING_CONTENT);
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
