//! Sends a response body at the configured rate, and injects the faults that the script specifies.
//!
//! Tokens are counted when the connection takes the frame that carries them, so a client that disconnects is charged
//! for the output produced so far. Hyper signals a disconnect by dropping the body.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Frame as BodyFrame;
use tokio::time::{Instant, Sleep, sleep_until};

use super::answer::Usage;
use super::reply::{Events, Frame, Weight};
use super::script::{Break, How, Manner};
use super::stats::{Outcome, Ticket};
use super::wire::Fate;

/// Time for sent data to arrive before a reset, because a TCP reset discards unsent bytes.
const SETTLE: Duration = Duration::from_millis(10);
const COMMENT: &[u8] = b": simulated heartbeat\n\n";
const GARBAGE: &[u8] = b"data: {\"simulated\": \"garbage\n\n";

/// The timing, fault and accounting state for sending one body.
pub(crate) struct Staging {
    pub(crate) ticket: Ticket,
    pub(crate) fate: Fate,
    /// Time per token.
    pub(crate) pace: Duration,
    pub(crate) manner: Manner,
    pub(crate) broken: Option<Break>,
}

/// A response body that is paced or has an injected fault.
pub(crate) struct Play {
    frames: Arc<[Frame]>,
    next: usize,
    /// The index of the frame before which the fault occurs, and its kind.
    broken: Option<(usize, How)>,
    error: Bytes,
    staging: Staging,
    due: Instant,
    due_for: Option<usize>,
    sleep: Option<Pin<Box<Sleep>>>,
    outbox: VecDeque<Bytes>,
    yields: bool,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Playing,
    Stalled,
    Aborting(How),
    Ended,
}

enum Step {
    Send(Bytes),
    Wait(Instant),
    Never,
    Abort,
    End,
}

impl Play {
    pub(crate) fn events(events: Events, mut staging: Staging) -> Self {
        staging.ticket.begin_stream();
        if events.error.is_empty() {
            // Raw audio has no lines or SSE comments.
            staging.manner.comments = false;
            staging.manner.crlf = false;
        }
        let broken =
            staging.broken.map(|broken| (break_index(&events.frames, broken.after_chunks), broken.how));
        Self::new(events.frames, broken, events.error, staging)
    }

    /// Sends a non-streamed body in two halves, with an optional fault between them.
    pub(crate) fn halves(body: &Bytes, how: Option<How>, usage: &Usage, staging: Staging) -> Self {
        staging.ticket.produced_whole(usage);
        let (first, second) = (body.slice(..body.len() / 2), body.slice(body.len() / 2..));
        let frames: Arc<[Frame]> =
            [first, second].map(|bytes| Frame { bytes, weight: Weight::Nothing }).into();
        let mut staging = staging;
        // Comments and line endings apply only to event streams.
        staging.manner.comments = false;
        staging.manner.crlf = false;
        Self::new(frames, how.map(|how| (1, how)), Bytes::new(), staging)
    }

    fn new(frames: Arc<[Frame]>, broken: Option<(usize, How)>, error: Bytes, staging: Staging) -> Self {
        Self {
            frames,
            next: 0,
            broken,
            error,
            staging,
            due: Instant::now(),
            due_for: None,
            sleep: None,
            outbox: VecDeque::new(),
            yields: false,
            stage: Stage::Playing,
        }
    }

    fn step(&mut self) -> Step {
        match self.stage {
            Stage::Playing => {}
            Stage::Stalled => return Step::Never,
            Stage::Ended => return Step::End,
            Stage::Aborting(how) => {
                if how == How::Reset {
                    self.staging.fate.reset();
                }
                self.stage = Stage::Ended;
                return Step::Abort;
            }
        }
        if let Some((index, how)) = self.broken
            && index == self.next
        {
            self.broken = None;
            return self.break_off(how);
        }
        let Some(frame) = self.frames.get(self.next) else {
            self.end(Outcome::Answered);
            return Step::End;
        };
        let (bytes, weight) = (frame.bytes.clone(), frame.weight);
        if let Some(due) = self.wait(weight) {
            return Step::Wait(due);
        }
        self.next += 1;
        self.staging.ticket.produced(weight);
        if self.next == self.frames.len() && self.broken.is_none() {
            // Count the request before the last bytes are sent, so that a client that has read them sees it counted.
            self.end(Outcome::Answered);
        }
        Step::Send(self.dressed(bytes))
    }

    fn break_off(&mut self, how: How) -> Step {
        match how {
            How::Stall => {
                self.stage = Stage::Stalled;
                Step::Never
            }
            How::Reset => {
                self.staging.ticket.end(Outcome::Failed);
                self.stage = Stage::Aborting(how);
                Step::Wait(Instant::now() + SETTLE)
            }
            How::Cut => {
                self.end(Outcome::Failed);
                if self.error.is_empty() {
                    // Without event framing, only closing the connection shows that the body is incomplete.
                    self.stage = Stage::Aborting(how);
                    return Step::Wait(Instant::now() + SETTLE);
                }
                Step::End
            }
            // A body without an error event can signal failure only by closing the connection.
            How::Error | How::Garbage if self.error.is_empty() => self.break_off(How::Cut),
            How::Error => {
                self.end(Outcome::Failed);
                Step::Send(self.dressed(self.error.clone()))
            }
            How::Garbage => {
                self.staging.ticket.end(Outcome::Failed);
                Step::Send(self.dressed(Bytes::from_static(GARBAGE)))
            }
        }
    }

    fn end(&mut self, outcome: Outcome) {
        self.staging.ticket.end(outcome);
        self.stage = Stage::Ended;
    }

    /// Returns the time at which the next frame is due, or `None` if it is already due.
    fn wait(&mut self, weight: Weight) -> Option<Instant> {
        let slow = if weight.is_chunk() { self.staging.manner.slow } else { Duration::ZERO };
        if self.staging.pace.is_zero() && slow.is_zero() {
            return None;
        }
        if self.due_for != Some(self.next) {
            self.due_for = Some(self.next);
            self.due +=
                self.staging.pace.saturating_mul(u32::try_from(weight.tokens()).unwrap_or(u32::MAX)) + slow;
        }
        (self.due > Instant::now()).then_some(self.due)
    }

    /// Applies the `comments` and `crlf` options to a frame.
    fn dressed(&self, bytes: Bytes) -> Bytes {
        let manner = &self.staging.manner;
        if !manner.comments && !manner.crlf {
            return bytes;
        }
        let mut text = Vec::with_capacity(bytes.len() + COMMENT.len() + 8);
        let comment = if manner.comments { COMMENT } else { b"" };
        for byte in comment.iter().chain(bytes.iter()) {
            // JSON contains no raw line feeds, so every line feed ends an SSE line.
            if *byte == b'\n' && manner.crlf {
                text.push(b'\r');
            }
            text.push(*byte);
        }
        text.into()
    }

    fn enqueue(&mut self, mut bytes: Bytes) {
        if let Some(piece_bytes) = self.staging.manner.piece_bytes {
            while bytes.len() > piece_bytes {
                self.outbox.push_back(bytes.split_to(piece_bytes));
            }
        }
        if !bytes.is_empty() {
            self.outbox.push_back(bytes);
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<BodyFrame<Bytes>>>> {
        loop {
            if std::mem::take(&mut self.yields) {
                // Hyper flushes when the body is pending, so yielding here sends each chunk separately.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if let Some(sleep) = &mut self.sleep {
                ready!(sleep.as_mut().poll(cx));
                self.sleep = None;
            }
            if let Some(piece) = self.outbox.pop_front() {
                self.yields = self.staging.manner.piece_bytes.is_some();
                return Poll::Ready(Some(Ok(BodyFrame::data(piece))));
            }
            match self.step() {
                Step::Send(bytes) => self.enqueue(bytes),
                Step::Wait(until) => self.sleep = Some(Box::pin(sleep_until(until))),
                Step::Never => return Poll::Pending,
                Step::Abort => {
                    return Poll::Ready(Some(Err(io::ErrorKind::ConnectionReset.into())));
                }
                Step::End => return Poll::Ready(None),
            }
        }
    }
}

/// Returns the index of the frame that follows `after_chunks` chunks, or that follows the last chunk if there are
/// fewer.
fn break_index(frames: &[Frame], after_chunks: u64) -> usize {
    let chunks = || frames.iter().enumerate().filter(|(_, frame)| frame.weight.is_chunk());
    let skipped = usize::try_from(after_chunks).unwrap_or(usize::MAX);
    match chunks().nth(skipped) {
        Some((index, _)) => index,
        None => chunks().last().map_or(frames.len(), |(index, _)| index + 1),
    }
}
