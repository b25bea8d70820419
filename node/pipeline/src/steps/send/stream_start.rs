//! Handles a stream between its first bytes and its first output.
//!
//! Providers open a stream (`response.created`, `message_start`) and may report an overload in the next event. The
//! opening events are therefore held back, so that a fallback can restart the stream.

use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tollgate_api::exchange::ResponseStats;
use tollgate_upstream::monitor::Observation;

use super::Attempt;
use super::error::AttemptError;
use super::gather::{BodyEvent, poll_next};
use crate::billing::{Admission, Charged};
use crate::call::headers;
use crate::call::response::{Content, ModelResponse};
use crate::call::timeouts::Timeouts;
use crate::steps::retry::Cause;

/// After this delay the client receives the response headers and, if there is no fallback, the opening events.
const GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The max size of the held-back events. In the Responses API they repeat the instructions and tools.
const MAX_BUFFERED_BYTES: usize = 4 * 1024 * 1024;
/// Opening events arrive in several pieces. Data within this time of the first does not count as a keep-alive.
const OPENING_TIME: Duration = Duration::from_millis(100);

/// The event that ends one wait for the stream.
enum Wake {
    Upstream(BodyEvent),
    GraceEnded,
    TimedOut,
}

impl Attempt<'_> {
    /// Reads until the stream has output, ends or fails. It returns earlier if holding the events back is of no use, or
    /// if they become too large.
    pub(crate) async fn await_output(
        &self,
        mut response: ModelResponse,
        admission: &mut Admission,
    ) -> Result<ModelResponse, AttemptError> {
        let ModelResponse { content, processor, headers, guards, .. } = &mut response;
        let idle_timeout = self.plan.rule.stream_idle_timeout;
        let (Content::Streaming(buffered, body), Some(guards)) = (&mut *content, guards) else {
            return Ok(response);
        };
        let observation = &guards.observation;
        let now = Instant::now();
        let mut timeout = Timeouts::new(self.deadline(), idle_timeout, now);
        // When the backend last sent something that is not output, such as a keep-alive.
        let mut last_sign_of_life = None;
        let mut grace = Timeouts::new(Some(now + GRACE_PERIOD), None, now);
        let mut buffered_bytes: usize = buffered.iter().map(Bytes::len).sum();
        // A background response outlives its stream, so the client needs its ID immediately.
        while is_opening(processor.stats())
            && buffered_bytes <= MAX_BUFFERED_BYTES
            && !self.call.peek.background
        {
            let stats = processor.stats();
            // If the attempt fails now, its charge is estimated from the usage in the opening events.
            admission.record_early_usage(stats);
            let wake = poll_fn(|cx| {
                if timeout.poll_expired(cx).is_ready() {
                    Poll::Ready(Wake::TimedOut)
                } else if let Poll::Ready(next) = poll_next(cx, body, admission, stats) {
                    Poll::Ready(Wake::Upstream(next))
                } else {
                    grace.poll_expired(cx).map(|()| Wake::GraceEnded)
                }
            });
            match wake.await {
                Wake::TimedOut => {
                    let sign_of_life = last_sign_of_life.take();
                    // Keep-alives restart the idle timeout only if no other backend could do better.
                    if let Some(at) = sign_of_life
                        && !self.failover.has_fallback()
                    {
                        timeout.record_activity(at);
                    } else {
                        return Err(self.no_output_error(observation, idle_timeout, sign_of_life));
                    }
                }
                // The relay polls the budgets again, and truncates the stream.
                Wake::Upstream(BodyEvent::BudgetExhausted) => break,
                Wake::Upstream(BodyEvent::Frame(frame)) => {
                    last_sign_of_life = Some(Instant::now());
                    let before = buffered.len();
                    // `feed` appends the processed events to `buffered`, and returns false at the end of the body.
                    if !self.feed(observation, frame, processor, buffered)? {
                        *content = Content::Complete(std::mem::take(buffered));
                        break;
                    }
                    buffered_bytes += buffered[before..].iter().map(Bytes::len).sum::<usize>();
                }
                Wake::GraceEnded => {
                    // If failover is still possible, only the headers go to the client and the events stay held back.
                    // Otherwise there is no reason to hold them any longer.
                    let has_fallback = self.first_output_deadline.is_some()
                        || self.failover.has_fallback()
                        || self.failover.has_context_fallback();
                    if !has_fallback || !self.call.peek.stream {
                        break;
                    }
                    let mut headers = headers::response_headers(headers, processor.mode());
                    if let Some(report) = admission.budget_report() {
                        report.write(self.endpoint.dialect(), Charged::No, &mut headers);
                    }
                    let _an_earlier_attempt_may_have_set_them =
                        self.failover.client.early_headers.set(headers);
                    // The grace period ends only once, so its timer is disabled.
                    grace = Timeouts::new(None, None, now);
                }
            }
        }
        let stats = processor.stats();
        // A stream that has ended normally counts as healthy even without output.
        let has_ended_normally = !stats.failed && (stats.stopped || stats.complete);
        if stats.has_output() || has_ended_normally {
            observation.output();
        }
        Ok(response)
    }

    /// Records that a stream has timed out before its first output, and returns the error.
    fn no_output_error(
        &self,
        observation: &Observation,
        idle_timeout: Option<Duration>,
        sign_of_life: Option<Instant>,
    ) -> AttemptError {
        let mut error = self.timed_out_after(observation, idle_timeout).mid_response();
        // A backend that still sends keep-alives is only slow. Without a fallback the wait would have gone on, so the
        // call may come back to this backend.
        if error.cause == Cause::Backend && sign_of_life.is_some_and(|at| is_alive(at, idle_timeout)) {
            error.cause = Cause::Slow;
        }
        error
    }
}

/// Whether the stream has had only its opening events so far: no output, stop reason, end or error.
const fn is_opening(stats: &ResponseStats) -> bool {
    !(stats.has_output() || stats.stopped || stats.complete || stats.failed)
}

/// Whether a backend that last sent something `at` this time is still within its idle timeout.
fn is_alive(at: Instant, idle_timeout: Option<Duration>) -> bool {
    idle_timeout.is_some_and(|timeout| at.elapsed() + OPENING_TIME < timeout)
}
