//! Sends a response body at the configured rate, and injects the faults that the script specifies.
//!
//! Tokens are counted when the connection takes the frame that carries them, so a client that disconnects is charged
//! for the output produced so far. Hyper signals a disconnect by dropping the body.
//!
//! A *frame* is one event of a stream, or a part of another body. A *chunk* is a frame with visible output, which is
//! what the script counts. `chunk_bytes` is unrelated: it is the script's `bytes=` option, the max size of one write.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Frame as BodyFrame;
use tokio::time::{Instant, Sleep, sleep_until};

use super::connection::ResetFlag;
use super::generate::Usage;
use super::reply::{Events, Frame, TokenCount};
use super::script::{BodyFault, FaultKind, ResponseOptions};
use super::stats::{Outcome, RequestTracker};

/// Time for sent data to arrive before a reset, because a TCP reset discards unsent bytes.
const FLUSH_DELAY: Duration = Duration::from_millis(10);
const COMMENT: &[u8] = b": simulated heartbeat\n\n";
const GARBAGE: &[u8] = b"data: {\"simulated\": \"garbage\n\n";

/// The timing, fault and accounting state for sending one body.
pub(crate) struct PlaybackConfig {
    pub(crate) tracker: RequestTracker,
    pub(crate) reset_flag: ResetFlag,
    /// Time per token.
    pub(crate) token_interval: Duration,
    pub(crate) options: ResponseOptions,
    pub(crate) fault: Option<BodyFault>,
}

/// A response body that is paced or has an injected fault.
pub(crate) struct Playback {
    frames: Arc<[Frame]>,
    /// The index of the next frame to send.
    next: usize,
    /// The fault that has yet to be injected.
    fault: Option<PendingFault>,
    /// The protocol's error event. It is empty unless the body is an event stream.
    error: Bytes,
    config: PlaybackConfig,
    /// The time at which to send the frame `due_for`.
    due: Instant,
    /// The index of the last frame whose delay was added to `due`.
    due_for: Option<usize>,
    sleep: Option<Pin<Box<Sleep>>>,
    /// Bytes that are ready to send, already split as the `bytes=` option requires.
    outbox: VecDeque<Bytes>,
    /// Whether the next poll returns `Pending` once, so that the previous write is flushed.
    should_yield: bool,
    stage: Stage,
}

#[derive(Clone, Copy)]
struct PendingFault {
    /// The index of the frame before which the fault occurs.
    before_frame: usize,
    kind: FaultKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Playing,
    Stalled,
    /// The connection is closed once [`FLUSH_DELAY`] has passed.
    Aborting(FaultKind),
    Ended,
}

/// What the body does next.
enum Step {
    Send(Bytes),
    Wait(Instant),
    /// Send nothing more, but keep the connection open.
    Never,
    Abort,
    End,
}

impl Playback {
    pub(crate) fn events(events: Events, mut config: PlaybackConfig) -> Self {
        config.tracker.begin_stream();
        let fault = config.fault.map(|fault| PendingFault {
            before_frame: fault_index(&events.frames, fault.after_chunks),
            kind: fault.kind,
        });
        Self::new(events.frames, fault, events.error, config)
    }

    /// Sends a non-streamed body in two halves, with an optional fault between them.
    pub(crate) fn in_halves(body: &Bytes, usage: &Usage, config: PlaybackConfig) -> Self {
        config.tracker.record_output(usage);
        let first = body.slice(..body.len() / 2);
        let second = body.slice(body.len() / 2..);
        let frames: Arc<[Frame]> = Arc::new([
            Frame { bytes: first, token_count: TokenCount::Zero },
            Frame { bytes: second, token_count: TokenCount::Zero },
        ]);
        let fault = config.fault.map(|fault| PendingFault { before_frame: 1, kind: fault.kind });
        Self::new(frames, fault, Bytes::new(), config)
    }

    fn new(
        frames: Arc<[Frame]>,
        fault: Option<PendingFault>,
        error: Bytes,
        mut config: PlaybackConfig,
    ) -> Self {
        if error.is_empty() {
            // Only event streams have lines and SSE comments. Raw audio and non-streamed bodies do not.
            config.options.comments = false;
            config.options.crlf = false;
        }
        Self {
            frames,
            next: 0,
            fault,
            error,
            config,
            due: Instant::now(),
            due_for: None,
            sleep: None,
            outbox: VecDeque::new(),
            should_yield: false,
            stage: Stage::Playing,
        }
    }

    /// Advances by one frame, or injects the fault if it is due.
    fn step(&mut self) -> Step {
        match self.stage {
            Stage::Playing => {}
            Stage::Stalled => return Step::Never,
            Stage::Ended => return Step::End,
            Stage::Aborting(kind) => {
                if kind == FaultKind::Reset {
                    self.config.reset_flag.reset();
                }
                self.stage = Stage::Ended;
                return Step::Abort;
            }
        }
        if let Some(fault) = self.fault
            && fault.before_frame == self.next
        {
            self.fault = None;
            return self.inject_fault(fault.kind);
        }
        let Some(frame) = self.frames.get(self.next) else {
            self.end(Outcome::Completed);
            return Step::End;
        };
        let bytes = frame.bytes.clone();
        let token_count = frame.token_count;
        if let Some(due) = self.schedule_next_frame(token_count) {
            return Step::Wait(due);
        }
        self.next += 1;
        self.config.tracker.record_frame(token_count);
        if self.next == self.frames.len() && self.fault.is_none() {
            // Count the request before the last bytes are sent, so that a client that has read them sees it counted.
            self.end(Outcome::Completed);
        }
        Step::Send(self.apply_sse_options(bytes))
    }

    fn inject_fault(&mut self, kind: FaultKind) -> Step {
        match kind {
            FaultKind::Stall => {
                self.stage = Stage::Stalled;
                Step::Never
            }
            FaultKind::Reset => {
                self.config.tracker.end(Outcome::Failed);
                self.stage = Stage::Aborting(kind);
                Step::Wait(Instant::now() + FLUSH_DELAY)
            }
            FaultKind::Cut => {
                self.end(Outcome::Failed);
                if !self.is_event_stream() {
                    // Without event framing, only closing the connection shows that the body is incomplete.
                    self.stage = Stage::Aborting(kind);
                    return Step::Wait(Instant::now() + FLUSH_DELAY);
                }
                Step::End
            }
            // A body without an error event can signal failure only by closing the connection.
            FaultKind::Error | FaultKind::Garbage if !self.is_event_stream() => {
                self.inject_fault(FaultKind::Cut)
            }
            FaultKind::Error => {
                self.end(Outcome::Failed);
                Step::Send(self.apply_sse_options(self.error.clone()))
            }
            // The request counts as failed, but the stream continues.
            FaultKind::Garbage => {
                self.config.tracker.end(Outcome::Failed);
                Step::Send(self.apply_sse_options(Bytes::from_static(GARBAGE)))
            }
        }
    }

    fn is_event_stream(&self) -> bool {
        !self.error.is_empty()
    }

    fn end(&mut self, outcome: Outcome) {
        self.config.tracker.end(outcome);
        self.stage = Stage::Ended;
    }

    /// Returns the time at which the next frame is due, or `None` if it is already due.
    fn schedule_next_frame(&mut self, token_count: TokenCount) -> Option<Instant> {
        let slow = if token_count.is_chunk() { self.config.options.slow } else { Duration::ZERO };
        if self.config.token_interval.is_zero() && slow.is_zero() {
            return None;
        }
        if self.due_for != Some(self.next) {
            self.due_for = Some(self.next);
            let tokens = u32::try_from(token_count.total()).unwrap_or(u32::MAX);
            // The time is added once per frame, to the previous due time, so that late polls do not slow the stream.
            self.due += self.config.token_interval.saturating_mul(tokens) + slow;
        }
        (self.due > Instant::now()).then_some(self.due)
    }

    /// Applies the `comments` and `crlf` options to a frame.
    fn apply_sse_options(&self, bytes: Bytes) -> Bytes {
        let options = &self.config.options;
        if !options.comments && !options.crlf {
            return bytes;
        }
        let mut text = Vec::with_capacity(bytes.len() + COMMENT.len() + 8);
        let comment = if options.comments { COMMENT } else { b"" };
        for byte in comment.iter().chain(bytes.iter()) {
            // JSON contains no raw line feeds, so every line feed ends an SSE line.
            if *byte == b'\n' && options.crlf {
                text.push(b'\r');
            }
            text.push(*byte);
        }
        text.into()
    }

    fn enqueue(&mut self, mut bytes: Bytes) {
        if let Some(chunk_bytes) = self.config.options.chunk_bytes {
            while bytes.len() > chunk_bytes {
                self.outbox.push_back(bytes.split_to(chunk_bytes));
            }
        }
        if !bytes.is_empty() {
            self.outbox.push_back(bytes);
        }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<BodyFrame<Bytes>>>> {
        loop {
            if std::mem::take(&mut self.should_yield) {
                // Hyper flushes when the body is pending, so yielding here sends each write separately.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if let Some(sleep) = &mut self.sleep {
                ready!(sleep.as_mut().poll(cx));
                self.sleep = None;
            }
            if let Some(bytes) = self.outbox.pop_front() {
                self.should_yield = self.config.options.chunk_bytes.is_some();
                return Poll::Ready(Some(Ok(BodyFrame::data(bytes))));
            }
            match self.step() {
                Step::Send(bytes) => self.enqueue(bytes),
                Step::Wait(until) => self.sleep = Some(Box::pin(sleep_until(until))),
                Step::Never => return Poll::Pending,
                Step::Abort => return Poll::Ready(Some(Err(io::ErrorKind::ConnectionReset.into()))),
                Step::End => return Poll::Ready(None),
            }
        }
    }
}

/// Returns the index of the frame that follows `after_chunks` chunks, or that follows the last chunk if there are
/// fewer.
fn fault_index(frames: &[Frame], after_chunks: u64) -> usize {
    let chunks = || frames.iter().enumerate().filter(|(_, frame)| frame.token_count.is_chunk());
    let skipped = usize::try_from(after_chunks).unwrap_or(usize::MAX);
    match chunks().nth(skipped) {
        Some((index, _)) => index,
        None => chunks().last().map_or(frames.len(), |(index, _)| index + 1),
    }
}
