//! Splits a batch that exceeds the backend's limit into parts, sends a few at a time, and joins the responses. If a
//! part fails, the entire batch fails over to the next candidate, and the successful parts are still charged.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::{HeaderValue, header};
use http_body_util::{BodyExt, Limited};
use tollgate_api::exchange;
use tollgate_ratelimit::Usage;

use super::{Again, Attempt, COLLECT_LIMIT, Content, Failed, Reply, within};
use crate::request::meter;
use crate::request::refusal::Refusal;
use crate::request::translate::Manner;

/// High enough to hide the latency of a call, and low enough to stay within a provider's rate limits.
const AT_ONCE: usize = 8;
/// The max total size of all responses. It fits the largest embeddings for the largest allowed batch.
const JOINED_LIMIT: usize = 4 * COLLECT_LIMIT;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

impl Attempt<'_> {
    /// After a failure no more parts are sent. In-flight parts are read to the end, because they must be charged.
    pub(super) async fn in_parts(&self, parts: &[Bytes]) -> Result<Reply, Failed> {
        let ask = |(index, part)| async move { (index, self.whole(part).await) };
        let mut waiting = parts.iter().enumerate();
        let mut running: FuturesUnordered<_> = waiting.by_ref().take(AT_ONCE).map(ask).collect();
        let mut answers = Vec::with_capacity(parts.len());
        let (mut first, mut failure, mut length) = (None, None, 0);
        while let Some((index, answer)) = running.next().await {
            match answer {
                Ok((reply, body)) => {
                    length += body.len();
                    let Reply { reading, status, headers, deadline, idle, .. } = reply;
                    answers.push((index, (reading, body)));
                    first.get_or_insert((status, headers, deadline, idle));
                }
                Err(failed) => {
                    failure.get_or_insert(failed);
                }
            }
            if length > JOINED_LIMIT {
                failure.get_or_insert_with(|| self.unjoined("the joined response is too large"));
            }
            if failure.is_none() {
                running.extend(waiting.next().map(ask));
            }
        }
        answers.sort_by_key(|(index, _)| *index);
        if let Some(failed) = failure {
            let spent = answers.iter().map(|(index, (reading, _))| {
                let counted = meter::count(reading.seen(), parts[*index].len());
                counted.usage
            });
            return Err(Failed { spent: spent.reduce(Usage::plus).map(Box::new), ..failed });
        }
        let answers: Vec<(exchange::Reply, Bytes)> = answers.into_iter().map(|(_, answer)| answer).collect();
        let (reading, body) = exchange::join(&answers).map_err(|error| self.unjoined(&error.message))?;
        let (status, mut headers, deadline, idle) =
            first.ok_or_else(|| self.unjoined("the batch is empty"))?;
        headers.insert(header::CONTENT_TYPE, JSON);
        let content = Content::Whole(vec![body]);
        Ok(Reply { status, headers, reading, content, deadline, idle, cut_by: None, taken: None })
    }

    /// Sends one part and reads its complete response.
    async fn whole(&self, part: &Bytes) -> Result<(Reply, Bytes), Failed> {
        let mut reply = self.ask(part, Manner::default()).await?;
        let (mut ready, rest) = match std::mem::replace(&mut reply.content, Content::Whole(Vec::new())) {
            Content::Whole(ready) => (ready, None),
            Content::Flowing(ready, rest) => (ready, Some(rest)),
        };
        if let Some(rest) = rest {
            let collected = within(self.limit(), Limited::new(rest, COLLECT_LIMIT).collect()).await;
            let whole =
                collected.and_then(Result::ok).ok_or_else(|| self.unjoined("a body is incomplete"))?;
            let read = reply.reading.feed(whole.to_bytes(), &mut ready);
            read.and_then(|()| reply.reading.finish(&mut ready))
                .map_err(|error| self.unjoined(&error.message))?;
        }
        let body = if ready.len() == 1 { ready.swap_remove(0) } else { Bytes::from(ready.concat()) };
        Ok((reply, body))
    }

    fn unjoined(&self, reason: &str) -> Failed {
        let refusal = Refusal::BrokenAnswer { backend: self.backend(), reason: reason.to_owned() };
        Failed::with(refusal, Again::Elsewhere)
    }
}
