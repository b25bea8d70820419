//! Maps a stream's block indexes to canonical tool call indexes, which count only tool calls.

use std::collections::BTreeMap;

use crate::canonical::{Event, ToolsCalled};

/// The tool calls that have started but not ended.
#[derive(Default)]
pub(super) struct OpenCalls {
    /// The number of calls that have started, including those that have ended.
    started: usize,
    open: BTreeMap<u64, OpenCall>,
}

struct OpenCall {
    index: usize,
    has_arguments: bool,
}

impl OpenCalls {
    /// Starts a tool call in the block with index `block`.
    pub(super) fn start(&mut self, block: u64, id: String, name: String) -> Event {
        let index = self.started;
        self.started += 1;
        self.open.insert(block, OpenCall { index, has_arguments: false });
        Event::ToolCallStarted { index, id, name }
    }

    /// Appends an arguments fragment. Returns `None` if the block is not an open call or there is no text.
    pub(super) fn append_arguments(&mut self, block: u64, text: Option<String>) -> Option<Event> {
        let call = self.open.get_mut(&block)?;
        let text = text?;
        call.has_arguments = true;
        Some(Event::ToolCallArguments { index: call.index, text })
    }

    /// Ends a call. A call without arguments gets `{}`, because clients expect JSON.
    pub(super) fn end(&mut self, block: u64) -> Option<Event> {
        let OpenCall { index, has_arguments } = self.open.remove(&block)?;
        (!has_arguments).then(|| Event::ToolCallArguments { index, text: "{}".to_owned() })
    }

    /// Whether the stream had any tool call.
    pub(super) const fn tool_use(&self) -> ToolsCalled {
        if self.started > 0 { ToolsCalled::Some } else { ToolsCalled::None }
    }
}
