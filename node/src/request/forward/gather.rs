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
use tollgate_api::exchange::Seen;
use tollgate_upstream::answer::{Answer, Broken};

use super::{Attempt, Content, Failed, Reply, within};
use crate::request::admit::Admission;
use crate::request::admit::Funds;
use crate::request::meter;

/// The result of polling a response body whose output is limited by budgets.
pub(super) enum Next {
    Frame(Option<Result<Frame<Bytes>, Broken>>),
    /// A budget cannot pay for more output.
    Short,
}

/// Polls the body for its next frame, once the reservation is large enough.
pub(super) fn poll_next(
    context: &mut Context<'_>,
    body: &mut Answer,
    admission: &mut Admission,
    seen: &Seen,
) -> Poll<Next> {
    match ready!(admission.poll_funds(context, seen)) {
        Funds::Enough => Pin::new(body).poll_frame(context).map(Next::Frame),
        Funds::Short => Poll::Ready(Next::Short),
    }
}

impl Attempt<'_> {
    pub(super) async fn gather(&self, mut reply: Reply, admission: &mut Admission) -> Result<Reply, Failed> {
        let Reply { content: Content::Flowing(_, body), reading, cut_by, taken: Some(taken), .. } =
            &mut reply
        else {
            return Ok(reply);
        };
        let (breaker, key) = (&taken.breaker, taken.key.as_ref());
        let mut ready = Vec::new();
        let read = async {
            loop {
                let seen = reading.seen();
                let Next::Frame(frame) = poll_fn(|context| poll_next(context, body, admission, seen)).await
                else {
                    let counted = meter::count(reading.seen(), self.accepted.body.len());
                    reading.land(&meter::reported(counted.usage), &mut ready);
                    *cut_by = Some(admission.short_of());
                    return Ok(());
                };
                if !self.feed(breaker, frame, reading, &mut ready)? {
                    return Ok(());
                }
                if let Some(error) = &reading.seen().failure {
                    let failed = self.error_event(breaker, key, error);
                    return Err(if reading.seen().has_output() { failed.half_way() } else { failed });
                }
            }
        };
        let limit = self.limit();
        within(limit, read).await.ok_or_else(|| self.timed_out_after(breaker, limit).half_way())??;
        self.succeeded(breaker);
        reply.headers.remove(header::CONTENT_LENGTH);
        reply.content = Content::Whole(ready);
        Ok(reply)
    }
}
