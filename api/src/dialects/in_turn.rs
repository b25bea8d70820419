//! Reorders interleaved tool calls for stream formats in which each block must end before the next starts. Events
//! that cannot be emitted yet are queued:
//!
//! ```text
//! in:   call 0 {"a":   call 1 {   call 0 1}              call 1 }
//! out:  call 0 {"a":   (queued)   call 0 1} · call 1 {   call 1 }
//! ```

use super::balance::Balance;
use crate::canonical::Event;

/// Queues other events until the arguments of the open tool call are complete.
#[derive(Default)]
pub(super) struct InTurn {
    /// The index of the open call, and the state of its arguments.
    open: Option<(usize, Balance)>,
    /// Events that wait for the open call to complete.
    held: Vec<Event>,
}

impl InTurn {
    /// Emits or queues a content event, then emits any events that it unblocks.
    pub(super) fn take(&mut self, event: &Event, say: &mut impl FnMut(&Event)) {
        self.content(event, say);
        self.release(say);
    }

    /// Flushes the queue at the end of the stream, so that incomplete calls do not block the others.
    pub(super) fn finish(&mut self, say: &mut impl FnMut(&Event)) {
        while !self.held.is_empty() {
            self.open = None;
            self.say_held(say);
        }
    }

    fn content(&mut self, event: &Event, say: &mut impl FnMut(&Event)) {
        if self.must_wait(event) {
            self.held.push(event.clone());
            return;
        }
        match (event, &mut self.open) {
            (Event::ToolCallStarted { index, .. }, open) => *open = Some((*index, Balance::default())),
            (Event::ToolCallArguments { index, text }, Some((open, balance))) if index == open => {
                balance.feed(text);
            }
            // Further arguments for a completed call can only be whitespace.
            (Event::ToolCallArguments { .. }, _) => return,
            (_, open) => *open = None,
        }
        say(event);
    }

    /// While a call is incomplete, only its own arguments are emitted. Other events never overtake queued ones.
    fn must_wait(&self, event: &Event) -> bool {
        self.open.as_ref().is_some_and(|(index, balance)| {
            let own = matches!(event, Event::ToolCallArguments { index: of, .. } if of == index);
            !own && (!balance.is_whole() || !self.held.is_empty())
        })
    }

    fn release(&mut self, say: &mut impl FnMut(&Event)) {
        let whole = self.open.as_ref().is_some_and(|(_, balance)| balance.is_whole());
        if whole && !self.held.is_empty() {
            self.say_held(say);
        }
    }

    /// Replays the queue. Events can be queued again behind another call, and are released if that call completes.
    fn say_held(&mut self, say: &mut impl FnMut(&Event)) {
        for event in std::mem::take(&mut self.held) {
            self.content(&event, say);
        }
        // Each round completes a call, so the recursion terminates.
        self.release(say);
    }
}
