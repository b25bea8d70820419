//! Reorders interleaved tool calls for stream formats in which each block must end before the next starts. Events
//! that cannot be emitted yet are queued:
//!
//! ```text
//! in:   call 0 {"a":   call 1 {   call 0 1}              call 1 }
//! out:  call 0 {"a":   (queued)   call 0 1} · call 1 {   call 1 }
//! ```

use super::json_depth::JsonDepth;
use crate::canonical::Event;

/// Queues other events until the arguments of the open tool call are complete.
#[derive(Default)]
pub(super) struct CallSequencer {
    open: Option<OpenCall>,
    /// Events that wait for the open call to complete.
    queued: Vec<Event>,
}

/// The tool call whose arguments are being emitted.
#[derive(Debug)]
struct OpenCall {
    index: usize,
    /// Follows the nesting of the arguments, which are complete once their outer bracket closes.
    arguments: JsonDepth,
}

impl CallSequencer {
    /// Emits or queues a content event, then emits any events that it unblocks.
    pub(super) fn push(&mut self, event: &Event, emit: &mut impl FnMut(&Event)) {
        self.content(event, emit);
        self.release(emit);
    }

    /// Flushes the queue at the end of the stream, so that incomplete calls do not block the others.
    pub(super) fn finish(&mut self, emit: &mut impl FnMut(&Event)) {
        while !self.queued.is_empty() {
            // The open call will get no more arguments, so it stops blocking the queue.
            self.open = None;
            self.replay_queued(emit);
        }
    }

    /// Emits or queues one event, and tracks which call is open.
    fn content(&mut self, event: &Event, emit: &mut impl FnMut(&Event)) {
        if self.must_wait(event) {
            self.queued.push(event.clone());
            return;
        }
        match (event, &mut self.open) {
            (Event::ToolCallStarted { index, .. }, open) => {
                *open = Some(OpenCall { index: *index, arguments: JsonDepth::default() });
            }
            (Event::ToolCallArguments { index, text }, Some(open)) if *index == open.index => {
                open.arguments.feed(text);
            }
            // Further arguments for a completed call can only be whitespace.
            (Event::ToolCallArguments { .. }, _) => return,
            // Any other content ends the open call. `must_wait` let it through, so that call is complete.
            (_, open) => *open = None,
        }
        emit(event);
    }

    /// While a call is incomplete, only its own arguments are emitted. Other events never overtake queued ones.
    fn must_wait(&self, event: &Event) -> bool {
        let Some(open) = &self.open else { return false };
        let is_open_call = matches!(event, Event::ToolCallArguments { index, .. } if *index == open.index);
        !is_open_call && (!open.arguments.is_complete() || !self.queued.is_empty())
    }

    /// Replays the queue if the open call's arguments have become complete.
    fn release(&mut self, emit: &mut impl FnMut(&Event)) {
        let is_complete = self.open.as_ref().is_some_and(|open| open.arguments.is_complete());
        if is_complete && !self.queued.is_empty() {
            self.replay_queued(emit);
        }
    }

    /// Replays the queue. Events can be queued again behind another call, and are released if that call completes.
    fn replay_queued(&mut self, emit: &mut impl FnMut(&Event)) {
        for event in std::mem::take(&mut self.queued) {
            self.content(&event, emit);
        }
        // Each round completes a call, so the recursion terminates.
        self.release(emit);
    }
}
