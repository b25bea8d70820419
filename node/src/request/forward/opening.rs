//! Handles a stream between its first bytes and its first output.
//!
//! Providers open a stream (`response.created`, `message_start`) and may report an overload in the next event. The
//! opening events are therefore held back, so that a fallback can restart the stream.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tollgate_api::exchange::Seen;

use super::gather::{Next, poll_next};
use super::{Attempt, Content, Failed, Reply};
use crate::request::admit::Admission;
use crate::request::settle;
use crate::request::stream::patience::Patience;

/// After this delay the client receives the response headers and, if there is no fallback, the opening events.
const GRACE: Duration = Duration::from_secs(1);
/// The max size of the held-back events. In the Responses API they repeat the instructions and tools.
const MAX_HELD_BYTES: usize = 4 * 1024 * 1024;

enum Wake {
    Upstream(Next),
    GraceEnded,
    TimedOut,
}

impl Attempt<'_> {
    /// Reads until the stream has output, ends or fails.
    pub(super) async fn await_output(
        &self,
        mut reply: Reply,
        admission: &mut Admission,
    ) -> Result<Reply, Failed> {
        let Reply { content, reading, headers, taken, deadline, idle, .. } = &mut reply;
        let (Content::Flowing(held, body), Some(taken)) = (&mut *content, taken) else {
            return Ok(reply);
        };
        let (breaker, now) = (&taken.breaker, Instant::now());
        let mut timeout = Patience::new(*deadline, *idle, now);
        let mut grace = Patience::new(Some(now + GRACE), None, now);
        let mut held_bytes: usize = held.iter().map(Bytes::len).sum();
        // A background response outlives its stream, so the client needs its ID immediately.
        while is_opening(reading.seen()) && held_bytes <= MAX_HELD_BYTES && !self.accepted.peek.background {
            let seen = reading.seen();
            admission.reported(seen);
            let wake = poll_fn(|context| {
                if timeout.poll_over(context).is_ready() {
                    Poll::Ready(Wake::TimedOut)
                } else if let Poll::Ready(next) = poll_next(context, body, admission, seen) {
                    Poll::Ready(Wake::Upstream(next))
                } else {
                    grace.poll_over(context).map(|()| Wake::GraceEnded)
                }
            });
            match wake.await {
                Wake::TimedOut => return Err(self.timed_out_after(breaker, *idle).half_way()),
                Wake::Upstream(Next::Short) => break,
                Wake::Upstream(Next::Frame(frame)) => {
                    timeout.heard(Instant::now());
                    let before = held.len();
                    if !self.feed(breaker, frame, reading, held)? {
                        *content = Content::Whole(std::mem::take(held));
                        break;
                    }
                    held_bytes += held[before..].iter().map(Bytes::len).sum::<usize>();
                }
                Wake::GraceEnded => {
                    let has_fallback =
                        self.failover.fallback().is_some() || self.failover.has_context_fallback();
                    let Some(early) = self.failover.early_headers.filter(|_| has_fallback) else { break };
                    let mut headers = settle::answer_headers(headers, reading.mode());
                    admission.tell(self.gateway, self.endpoint.dialect(), &mut headers);
                    let _an_earlier_attempt_may_have_set_them = early.set(headers);
                    grace = Patience::new(None, None, now);
                }
            }
        }
        let seen = reading.seen();
        let Some(error) = seen.failure.as_ref().filter(|_| !seen.has_output()) else {
            self.succeeded(breaker);
            return Ok(reply);
        };
        let failed = self.error_event(breaker, taken.key.as_ref(), error);
        // An error is not charged, unless the provider reports usage with it.
        admission.reported(seen);
        let is_billed = seen.complete && seen.usage.is_some_and(|usage| usage.total > 0);
        let failed = if is_billed { failed.half_way() } else { failed };
        Err(Failed { response: Some(Box::new(reply)), ..failed })
    }
}

const fn is_opening(seen: &Seen) -> bool {
    !(seen.has_output() || seen.written || seen.complete || seen.failed)
}
