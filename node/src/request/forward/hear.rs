//! Reads a backend's response: the first bytes of a success response, or the body of an error response.

use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Response, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Frame};
use tollgate_api::error::ApiError;
use tollgate_api::exchange;
use tollgate_api::exchange::{Mode, Replies};
use tollgate_runtime::clock;
use tollgate_upstream::Endpoint;
use tollgate_upstream::answer::{Answer, Broken};
use tollgate_upstream::breaker::Breaker;
use tollgate_upstream::retry::pause_asked;

use super::prove::Call;
use super::{Attempt, COLLECT_LIMIT, Content, Did, Failed, Reply, within};
use crate::request::translate::Prepared;
use crate::request::translate::hop;

/// JSON responses up to this size are buffered. Text completions are smaller than this.
const SHORT: usize = 256 * 1024;
/// The max size of an error body.
const ERROR_LIMIT: usize = 1024 * 1024;
/// The timeout for reading an error body.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

impl Attempt<'_> {
    /// Reads the start of a success response. Failover is still possible if this fails.
    pub(super) async fn read(
        &self,
        response: Response<Answer>,
        call: &Call<'_>,
        replies: Replies,
    ) -> Result<Reply, Failed> {
        let endpoint = call.endpoint;
        let (head, mut body) = response.into_parts();
        if let Some(encoding) = head.headers.get(header::CONTENT_ENCODING) {
            let reason = format!("unexpected Content-Encoding {encoding:?}");
            return Err(self.broken(&endpoint.breaker, &reason));
        }
        let replies = replies.at(clock::unix_ms() / 1_000).headed(&head.headers);
        let mut reading = replies.begin_as(content_type(&head.headers));
        if replies.wants_stream() {
            let did = matches!(reading.mode(), Mode::Stream | Mode::Gather);
            call.upstream.learned.asked_to_stream(did);
        }
        let content = match reading.mode() {
            // An empty body has nothing to parse.
            Mode::Pass
                if !body.is_end_stream() && content_type(&head.headers).starts_with("application/json") =>
            {
                self.short(endpoint, &mut reading, body).await?
            }
            Mode::Pass | Mode::Gather => Content::Flowing(Vec::new(), body),
            Mode::Stream => {
                let mut ready = Vec::new();
                let frame = within(self.limit(), body.frame()).await;
                let frame = frame.ok_or_else(|| self.timed_out(endpoint).half_way())?;
                let is_open = self.feed(&endpoint.breaker, frame, &mut reading, &mut ready)?;
                if let (Some(error), false) = (&reading.seen().failure, reading.seen().has_output()) {
                    return Err(self.error_event(&endpoint.breaker, call.proof.key(), error));
                }
                if is_open { Content::Flowing(ready, body) } else { Content::Whole(ready) }
            }
            Mode::Collect => {
                let collected = within(self.limit(), Limited::new(body, COLLECT_LIMIT).collect()).await;
                let collected = collected.ok_or_else(|| self.timed_out(endpoint).half_way())?;
                let whole = collected
                    .map_err(|_| self.broken(&endpoint.breaker, "incomplete or oversized body").half_way())?
                    .to_bytes();
                let mut ready = Vec::new();
                let read = reading.feed(whole, &mut ready).and_then(|()| reading.finish(&mut ready));
                read.map_err(|error| self.broken(&endpoint.breaker, &error.message).half_way())?;
                Content::Whole(ready)
            }
        };
        // A stream counts as a success only after it has produced output.
        if matches!(reading.mode(), Mode::Pass | Mode::Collect) {
            self.succeeded(&endpoint.breaker);
        }
        Ok(self.reply(head, reading, content))
    }

    /// Buffers a short response completely, so that its cost can be reported in the response headers.
    async fn short(
        &self,
        endpoint: &Endpoint,
        reading: &mut exchange::Reply,
        mut body: Answer,
    ) -> Result<Content, Failed> {
        let mut ready = Vec::new();
        let mut length = 0;
        while length <= SHORT {
            // A body of known length ends with its last byte, so it is not polled again.
            let frame =
                if body.is_end_stream() { Some(None) } else { within(self.limit(), body.frame()).await };
            let frame = frame.ok_or_else(|| self.timed_out(endpoint).half_way())?;
            length += frame.iter().flatten().filter_map(Frame::data_ref).map(Bytes::len).sum::<usize>();
            if !self.feed(&endpoint.breaker, frame, reading, &mut ready)? {
                return Ok(Content::Whole(ready));
            }
        }
        Ok(Content::Flowing(ready, body))
    }

    /// Passes the next body frame to the response processor. Returns `false` if the body has ended.
    pub(super) fn feed(
        &self,
        breaker: &Breaker,
        frame: Option<Result<Frame<Bytes>, Broken>>,
        reading: &mut exchange::Reply,
        ready: &mut Vec<Bytes>,
    ) -> Result<bool, Failed> {
        let is_open = frame.is_some();
        let read = match frame {
            Some(Ok(frame)) => frame.into_data().map_or(Ok(()), |data| reading.feed(data, ready)),
            Some(Err(_)) => return Err(self.broken(breaker, "the body is incomplete").half_way()),
            None => reading.finish(ready),
        };
        read.map(|()| is_open).map_err(|error| self.broken(breaker, &error.message).half_way())
    }

    /// Fails if the body is a JSON error. Some proxies report failures that way with status 200.
    pub(super) fn unless_error_body(&self, reply: Reply) -> Result<Reply, Failed> {
        let seen = reply.reading.seen();
        let is_error = seen.failed && seen.usage.is_none() && !seen.has_output();
        let (true, Content::Whole(body), Some(taken)) = (is_error, &reply.content, &reply.taken) else {
            return Ok(reply);
        };
        let failed =
            self.error_event(&taken.breaker, taken.key.as_ref(), &ApiError::of_event(&body.concat()));
        Err(Failed { response: Some(Box::new(reply)), ..failed })
    }

    fn reply(&self, head: Parts, reading: exchange::Reply, content: Content) -> Reply {
        let Parts { status, mut headers, .. } = head;
        // The content type must match the client's framing, which can differ from the backend's.
        if let Some(said) = reading.content_type()
            && !content_type(&headers).trim_start().starts_with(said)
        {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(said));
        }
        let idle = self.plan.rule.stream_idle_timeout;
        let deadline = self.deadline;
        Reply { status, headers, reading, content, deadline, idle, cut_by: None, taken: None }
    }

    /// Reads an error response, translates it to the client's dialect and updates the backend's health.
    pub(super) async fn refused(
        &self,
        response: Response<Answer>,
        call: &Call<'_>,
        Prepared { replies, added, .. }: &Prepared,
    ) -> Failed {
        let status = response.status();
        let pause = pause_asked(response.headers());
        let (head, body) = response.into_parts();
        let collected = within(Some(ERROR_TIMEOUT), Limited::new(body, ERROR_LIMIT).collect()).await;
        let is_readable = !head.headers.contains_key(header::CONTENT_ENCODING);
        let body = collected.and_then(Result::ok).filter(|_| is_readable);
        let body = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
        let meant = exchange::meant(status, &body);
        let again = self.error_status(call, meant, pause);
        let is_too_long = matches!(status.as_u16(), 400 | 413 | 422) && exchange::exceeds_context(&body);
        let again = if is_too_long { self.exceeds_context(again) } else { again };
        let unwanted = added.named_in(status, &body);
        let body = replies.error(status, call.proof.hidden_in(body), self.request_id);
        let refusal = self.told(call, (status, meant), (hop::told_with_errors(&head.headers), body));
        Failed { did: Did::Refuse, unwanted, ..Failed::with(refusal, again) }
    }
}

fn content_type(headers: &HeaderMap) -> &str {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.unwrap_or_default()
}
