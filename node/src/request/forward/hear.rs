//! What an upstream says: a good answer, of which the first bytes are waited for, or a no.

use std::time::Duration;

use http::response::Parts;
use http::{HeaderMap, HeaderValue, Response, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::Body as _;
use tollgate_api::exchange;
use tollgate_api::exchange::{Mode, Replies, Reply as Reading};
use tollgate_runtime::clock;
use tollgate_upstream::Endpoint;
use tollgate_upstream::answer::Answer;
use tollgate_upstream::retry::pause_asked;

use super::prove::Call;
use super::{Attempt, COLLECT_LIMIT, Content, Did, Failed, Reply, Taken, within};
use crate::request::hop;
use crate::request::translate::Prepared;

/// Answers in text are shorter.
const SHORT: usize = 256 * 1024;
/// An upstream's error message.
const ERROR_LIMIT: usize = 1024 * 1024;
/// An upstream that began an error gets this long to finish it.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

impl Attempt<'_> {
    /// A good answer begins: wait for its first bytes, since until then another candidate can take over.
    pub(super) async fn read(
        &self,
        response: Response<Answer>,
        call: &Call<'_>,
        replies: Replies,
    ) -> Result<Reply, Failed> {
        let endpoint = call.endpoint;
        let (head, mut body) = response.into_parts();
        if let Some(encoding) = head.headers.get(header::CONTENT_ENCODING) {
            let reason = format!("it answered in an encoding that nobody asked for: {encoding:?}");
            return Err(self.broken(endpoint, &reason));
        }
        let replies = replies.at(clock::unix_ms() / 1_000).headed(&head.headers);
        let mut reading = replies.begin_as(content_type(&head.headers));
        if replies.wants_stream() {
            let did = matches!(reading.mode(), Mode::Stream | Mode::Gather);
            call.upstream.learned.asked_to_stream(did);
        }
        let content = match reading.mode() {
            // One of no bytes has nothing to be read.
            Mode::Pass
                if !body.is_end_stream() && content_type(&head.headers).starts_with("application/json") =>
            {
                self.short(endpoint, &mut reading, body).await?
            }
            Mode::Pass | Mode::Gather => Content::Flowing(Vec::new(), body),
            Mode::Stream => {
                let mut ready = Vec::new();
                while ready.is_empty() {
                    let frame = within(self.limit(), body.frame())
                        .await
                        .ok_or_else(|| self.timed_out(endpoint).half_way())?;
                    match frame {
                        Some(Ok(frame)) => {
                            let Ok(data) = frame.into_data() else {
                                continue;
                            };
                            reading
                                .feed(data, &mut ready)
                                .map_err(|error| self.broken(endpoint, &error.message).half_way())?;
                            if let (Some(said), 0) = (&reading.seen().failure, reading.seen().output_events) {
                                return Err(self.error_event(&endpoint.breaker, call.proof.key(), said));
                            }
                        }
                        Some(Err(_)) => {
                            return Err(self.broken(endpoint, "it broke before its first event").half_way());
                        }
                        None => {
                            reading
                                .finish(&mut ready)
                                .map_err(|error| self.broken(endpoint, &error.message).half_way())?;
                            return Ok(self.reply(head, reading, Content::Whole(ready)));
                        }
                    }
                }
                Content::Flowing(ready, body)
            }
            Mode::Collect => {
                let collected = within(self.limit(), Limited::new(body, COLLECT_LIMIT).collect()).await;
                let collected = collected.ok_or_else(|| self.timed_out(endpoint).half_way())?;
                let whole =
                    collected.map_err(|_| self.broken(endpoint, "it broke off").half_way())?.to_bytes();
                let mut ready = Vec::new();
                let read = reading.feed(whole, &mut ready).and_then(|()| reading.finish(&mut ready));
                read.map_err(|error| self.broken(endpoint, &error.message).half_way())?;
                Content::Whole(ready)
            }
        };
        self.succeeded(&endpoint.breaker);
        Ok(self.reply(head, reading, content))
    }

    /// An answer that is short is read to its end, so that its client can be told at once what it cost.
    async fn short(
        &self,
        endpoint: &Endpoint,
        reading: &mut Reading,
        mut body: Answer,
    ) -> Result<Content, Failed> {
        let mut ready = Vec::new();
        let mut length = 0;
        while length <= SHORT {
            // A body of known length is over with its last byte: nobody asks for more of it.
            let frame =
                if body.is_end_stream() { Some(None) } else { within(self.limit(), body.frame()).await };
            let frame = frame.ok_or_else(|| self.timed_out(endpoint).half_way())?;
            let read = match frame {
                Some(Ok(frame)) => frame.into_data().map_or(Ok(()), |data| {
                    length += data.len();
                    reading.feed(data, &mut ready)
                }),
                Some(Err(_)) => return Err(self.broken(endpoint, "it broke off").half_way()),
                None => {
                    let whole = reading.finish(&mut ready);
                    whole.map_err(|error| self.broken(endpoint, &error.message).half_way())?;
                    return Ok(Content::Whole(ready));
                }
            };
            read.map_err(|error| self.broken(endpoint, &error.message).half_way())?;
        }
        Ok(Content::Flowing(ready, body))
    }

    fn reply(&self, head: Parts, reading: Reading, content: Content) -> Reply {
        let Parts { status, mut headers, .. } = head;
        // Whatever framing the upstream has, clients get theirs.
        if let Some(said) = reading.content_type()
            && !content_type(&headers).trim_start().starts_with(said)
        {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(said));
        }
        let idle = self.plan.rule.stream_idle_timeout;
        let deadline = self.deadline;
        Reply { status, headers, reading, content, deadline, idle, cut_by: None, _taken: Taken::default() }
    }

    /// The upstream said no: keep its words, in the client's dialect, and what they mean for its health.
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
