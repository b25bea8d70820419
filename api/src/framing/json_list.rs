//! Encodes events as the elements of one JSON array, which is how Google's API streams without `alt=sse`.

use bytes::Bytes;

use super::sse::Splitter;
use crate::error::Malformed;

/// A JSON array that is written incrementally.
pub(crate) struct JsonList {
    splitter: Splitter,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Empty,
    Open,
    Closed,
}

impl JsonList {
    pub(crate) fn new() -> Self {
        Self { splitter: Splitter::new(), state: State::Empty }
    }

    /// Writes the data of each complete event as an array element.
    pub(crate) fn extend(&mut self, events: &[Bytes], out: &mut Vec<Bytes>) -> Result<(), Malformed> {
        let mut text = Vec::new();
        for chunk in events {
            let mut at = 0;
            while let Some(event) = self.splitter.next(chunk, &mut at)? {
                if event.data.is_empty() || self.state == State::Closed {
                    continue;
                }
                text.extend_from_slice(if self.state == State::Empty { b"[" } else { b",\r\n" });
                text.extend_from_slice(&event.data);
                self.state = State::Open;
            }
        }
        if !text.is_empty() {
            out.push(Bytes::from(text));
        }
        Ok(())
    }

    /// Ends the array.
    pub(crate) fn close(&mut self, out: &mut Vec<Bytes>) {
        match std::mem::replace(&mut self.state, State::Closed) {
            State::Empty => out.push(Bytes::from_static(b"[]")),
            State::Open => out.push(Bytes::from_static(b"]")),
            State::Closed => {}
        }
    }
}
