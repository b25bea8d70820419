//! Maps a stream's block indexes to canonical tool call indexes, which count only tool calls.

use std::collections::BTreeMap;

use crate::canonical::{Event, ToolsAsked};

/// The tool calls that have started but not ended.
#[derive(Default)]
pub(super) struct OpenCalls {
    begun: usize,
    open: BTreeMap<u64, OpenCall>,
}

struct OpenCall {
    index: usize,
    argued: bool,
}

impl OpenCalls {
    /// Starts a tool call in the block with index `block`.
    pub(super) fn begin(&mut self, number: u64, id: String, name: String) -> Event {
        let index = self.begun;
        self.begun += 1;
        self.open.insert(number, OpenCall { index, argued: false });
        Event::ToolCallStarted { index, id, name }
    }

    /// Appends an arguments fragment. Returns `None` if the block is not an open call or there is no text.
    pub(super) fn argue(&mut self, number: u64, text: Option<String>) -> Option<Event> {
        let (call, text) = (self.open.get_mut(&number)?, text?);
        call.argued = true;
        Some(Event::ToolCallArguments { index: call.index, text })
    }

    /// Ends a call. A call without arguments gets `{}`, because clients expect JSON.
    pub(super) fn end(&mut self, number: u64) -> Option<Event> {
        let OpenCall { index, argued } = self.open.remove(&number)?;
        (!argued).then(|| Event::ToolCallArguments { index, text: "{}".to_owned() })
    }

    /// Whether the stream had any tool call.
    pub(super) const fn asked(&self) -> ToolsAsked {
        if self.begun > 0 { ToolsAsked::Some } else { ToolsAsked::None }
    }
}
