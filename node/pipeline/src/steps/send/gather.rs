//! Assembles a non-streaming response from an upstream stream.
//!
//! The backend is asked to stream so that the reservation can grow with the output. The client receives nothing until
//! the stream ends, so failover remains possible.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header;
use hyper::body::{Body, Frame};
use tollgate_api::exchange::ResponseStats;
use tollgate_upstream::response::{ResponseBodyError, UpstreamResponse};

use super::error::AttemptError;
use super::{Attempt, with_timeout};
use crate::billing::{Admission, Funds, meter};
use crate::call::response::{Content, ModelResponse};

/// The result of polling a response body whose output is limited by budgets.
pub(crate) enum BodyEvent {
    Frame(Option<Result<Frame<Bytes>, ResponseBodyError>>),
    /// A budget cannot pay for more output.
    BudgetExhausted,
}

/// Polls the body for its next frame, once the reservation is large enough.
pub(crate) fn poll_next(
    cx: &mut Context<'_>,
    body: &mut UpstreamResponse,
    admission: &mut Admission,
    stats: &ResponseStats,
) -> Poll<BodyEvent> {
    match ready!(admission.poll_funds(cx, stats)) {
        Funds::Available => Pin::new(body).poll_frame(cx).map(BodyEvent::Frame),
        Funds::Exhausted => Poll::Ready(BodyEvent::BudgetExhausted),
    }
}

impl Attempt<'_> {
    /// Reads the stream to its end, or until a budget is exhausted, and returns it as a complete response.
    pub(crate) async fn gather(
        &self,
        mut response: ModelResponse,
        admission: &mut Admission,
    ) -> Result<ModelResponse, AttemptError> {
        // A response that is already complete is returned as it is. The ignored part of `Streaming` is the output so
        // far, which is empty in this mode.
        let ModelResponse {
            content: Content::Streaming(_, body),
            processor,
            truncated_by,
            guards: Some(guards),
            ..
        } = &mut response
        else {
            return Ok(response);
        };
        let observation = &guards.observation;
        let mut chunks = Vec::new();
        let read = async {
            loop {
                let stats = processor.stats();
                // Read the next frame. If a budget is exhausted, the `else` branch ends the response with the usage so
                // far.
                let BodyEvent::Frame(frame) = poll_fn(|cx| poll_next(cx, body, admission, stats)).await
                else {
                    let counted = admission.count(processor.stats());
                    processor.truncate(&meter::to_api_usage(counted.usage), &mut chunks);
                    *truncated_by = Some(admission.exhausted_budget());
                    return Ok(());
                };
                // The processor takes the frame, and appends the response to `chunks` once it is complete.
                let is_open = self.feed(observation, frame, processor, &mut chunks)?;
                if !is_open || processor.stats().failed {
                    return Ok::<_, AttemptError>(());
                }
            }
        };

        let timeout = self.read_timeout();
        let Some(result) = with_timeout(timeout, read).await else {
            return Err(self.timed_out_after(observation, timeout).mid_response());
        };
        result?;
        if !processor.stats().failed {
            observation.whole_output(processor.stats().usage.map(|usage| usage.output));
        }
        response.headers.remove(header::CONTENT_LENGTH);
        response.content = Content::Complete(chunks);
        Ok(response)
    }
}
