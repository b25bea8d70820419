//! Splits a request with more inputs than the backend accepts, such as texts to embed, into subrequests. Sends a few at
//! a time, and joins the responses. If a subrequest fails, the entire request fails over to the next candidate, and the
//! successful subrequests are still charged.

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http::{HeaderValue, header};
use http_body_util::{BodyExt, Limited};
use tollgate_api::bound::Bound;
use tollgate_api::exchange;
use tollgate_ratelimit::Usage;
use tollgate_runtime::compute::Effort;

use super::receipt::{Receipt, Receipts};
use crate::billing::meter;
use crate::call::response::{Content, ModelResponse};
use crate::refusal::Refusal;
use crate::steps::retry::Cause;
use crate::steps::send::error::{AttemptError, Reported};
use crate::steps::send::{Attempt, MAX_COLLECTED_BYTES, with_timeout};

/// High enough to hide the latency of a call, and low enough to stay within a provider's rate limits.
const MAX_CONCURRENT_SUBREQUESTS: usize = 8;
/// The max total size of all responses. It fits the largest embeddings for the largest allowed batch.
const MAX_JOINED_BYTES: usize = 4 * MAX_COLLECTED_BYTES;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The complete response to one subrequest.
struct SubrequestResponse {
    /// The subrequest's position in the request.
    index: usize,
    processor: exchange::ResponseProcessor,
    body: Bytes,
}

impl Attempt<'_> {
    /// Sends the subrequests, and joins their responses in order.
    ///
    /// After a failure no more subrequests are sent. In-flight subrequests are read to the end, because they must be
    /// charged.
    pub(super) async fn call_in_subrequests(
        &self,
        subrequests: &[Bytes],
        receipt: &mut Receipt,
    ) -> Result<ModelResponse, AttemptError> {
        let mut receipts = Receipts::new(receipt, subrequests.len());
        let mut unsent = Vec::from_iter(subrequests.iter().zip(&mut receipts.parts).enumerate()).into_iter();
        let send =
            |(index, (body, receipt))| async move { (index, self.call_subrequest(body, receipt).await) };
        let mut in_flight: FuturesUnordered<_> =
            unsent.by_ref().take(MAX_CONCURRENT_SUBREQUESTS).map(send).collect();
        let mut responses = Vec::with_capacity(subrequests.len());
        // The joined response gets the status and headers of the subrequest that arrives first.
        let mut first_head = None;
        let mut failure = None;
        let mut total_bytes = 0;
        while let Some((index, result)) = in_flight.next().await {
            match result {
                Ok((response, body)) => {
                    total_bytes += body.len();
                    let ModelResponse { processor, status, headers, .. } = response;
                    responses.push(SubrequestResponse { index, processor: *processor, body });
                    first_head.get_or_insert((status, headers));
                }
                Err(error) => {
                    failure.get_or_insert(error);
                }
            }
            if total_bytes > MAX_JOINED_BYTES {
                failure.get_or_insert_with(|| self.join_error("the joined response is too large"));
            }
            if failure.is_none() {
                in_flight.extend(unsent.next().map(send));
            }
        }

        responses.sort_by_key(|response| response.index);
        let spent = total_usage(&responses, subrequests);
        let with_spent = |error| match spent {
            Some(usage) => AttemptError { reported: Some(Box::new(Reported::Usage(usage))), ..error },
            None => error,
        };
        if let Some(error) = failure {
            return Err(with_spent(error));
        }

        let responses: Vec<(exchange::ResponseProcessor, Bytes)> =
            responses.into_iter().map(|response| (response.processor, response.body)).collect();
        let join = move || exchange::join(&responses);
        let joined = self.call.memory.owner().run_sized(Effort::Parse, total_bytes, join).await;
        let (processor, body) = joined.map_err(|error| with_spent(self.join_error(&error.message)))?;
        let (status, mut headers) = first_head.ok_or_else(|| self.join_error("the batch is empty"))?;
        headers.insert(header::CONTENT_TYPE, JSON);
        let content = Content::Complete(vec![body]);
        Ok(ModelResponse {
            status,
            headers,
            processor: Box::new(processor),
            content,
            owner: self.call.memory.owner(),
            truncated_by: None,
            key: None,
            guards: None,
        })
    }

    /// Sends one subrequest and reads its complete response.
    async fn call_subrequest(
        &self,
        subrequest: &Bytes,
        receipt: &mut Receipt,
    ) -> Result<(ModelResponse, Bytes), AttemptError> {
        let mut response = self.send_subrequest(subrequest, receipt).await?;
        let content = std::mem::replace(&mut response.content, Content::Complete(Vec::new()));
        let (mut chunks, rest) = match content {
            Content::Complete(chunks) => (chunks, None),
            Content::Streaming(chunks, rest) => (chunks, Some(rest)),
        };
        // The processor meters the unread rest of the body, and appends the result to `chunks`.
        if let Some(rest) = rest {
            let collected =
                with_timeout(self.read_timeout(), Limited::new(rest, MAX_COLLECTED_BYTES).collect()).await;
            let bytes =
                collected.and_then(Result::ok).ok_or_else(|| self.join_error("a body is incomplete"))?;
            let result = response.processor.feed(bytes.to_bytes(), &mut chunks);
            result
                .and_then(|()| response.processor.finish(&mut chunks))
                .map_err(|error| self.join_error(&error.message))?;
        }
        let body = if chunks.len() == 1 { chunks.swap_remove(0) } else { Bytes::from(chunks.concat()) };
        Ok((response, body))
    }

    fn join_error(&self, reason: &str) -> AttemptError {
        let refusal = Refusal::InvalidResponse { backend: self.backend_name(), reason: reason.to_owned() };
        AttemptError::new(refusal, Cause::Backend)
    }
}

/// The usage of the subrequests that have succeeded, or `None` if none has. If a subrequest reported no usage, its
/// input is estimated from its size.
fn total_usage(responses: &[SubrequestResponse], subrequests: &[Bytes]) -> Option<Usage> {
    let usages = responses.iter().map(|response| {
        let typical_input = Bound::default().typical_input(subrequests[response.index].len());
        meter::count(response.processor.stats(), typical_input).usage
    });
    usages.reduce(Usage::plus)
}
