//! Pipelined log replication: sends the next `AppendEntries` request before the previous response arrives.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::base::BoxStream;
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendResult};
use openraft::{OptionalSend, RPCTypes};

use super::{RaftClient, RpcResult};
use crate::raft::types::Types;
use crate::transport::envelope::{pack, unpack};
use crate::transport::{CallError, Method, progress};

/// The max time without progress, in heartbeat intervals. openraft's own timeout is one interval, enough for a
/// heartbeat. Entries must also wait for the follower's disk, and resending them does not make the disk faster. A
/// longer timeout delays only this follower.
const TIMEOUT_HEARTBEATS: u32 = 3;

/// Opens the stream lazily, on the first request, and reports a connection failure as a stream item. After a failure,
/// openraft applies its backoff by delaying the first request. If this function connected earlier and returned the
/// error directly, openraft would retry immediately.
pub(super) fn stream<S>(
    client: &RaftClient,
    mut input: S,
    heartbeat: Duration,
) -> BoxStream<'_, RpcResult<AppendResult<Types>>>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    let response_timeout = heartbeat * TIMEOUT_HEARTBEATS;
    let opened = async move {
        let Some(first) = input.next().await else { return stream::empty().boxed() };
        let sent = Arc::new(AtomicU64::new(0));
        let requests = requests(stream::iter([first]).chain(input), Arc::clone(&sent));
        let outstanding = Outstanding { sent, received: 0, timeout: response_timeout };
        match client.peers.stream(&client.target, Method::Append, requests, response_timeout).await {
            Ok(responses) => with_response_timeout(client, responses, outstanding),
            Err(error) => stream::iter([Err(client.to_rpc_error(RPCTypes::AppendEntries, error))]).boxed(),
        }
    };
    Box::pin(opened.flatten_stream())
}

/// Encodes the requests, and counts them in `sent`.
fn requests<S>(input: S, sent: Arc<AtomicU64>) -> impl Stream<Item = Bytes> + Send + 'static
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    // No size check is needed: the log returns at most a few MiB, or a single entry.
    input.map(move |request| {
        sent.fetch_add(1, Ordering::Relaxed);
        pack(&request)
    })
}

/// Counts requests and responses to tell whether a response is outstanding.
struct Outstanding {
    sent: Arc<AtomicU64>,
    received: u64,
    timeout: Duration,
}

/// Yields the responses, and fails if an outstanding response times out. An idle stream never times out.
fn with_response_timeout<'s>(
    client: &'s RaftClient,
    responses: stream::BoxStream<'static, Result<Bytes, CallError>>,
    outstanding: Outstanding,
) -> BoxStream<'s, RpcResult<AppendResult<Types>>> {
    // The state `open` becomes `None` after an error, which ends the stream.
    Box::pin(stream::unfold(Some((responses, outstanding)), move |open| async move {
        let (mut responses, mut outstanding) = open?;
        let response = next_response(client, &mut responses, &mut outstanding).await?;
        match response {
            Ok(result) => Some((Ok(result.map_err(Into::into)), Some((responses, outstanding)))),
            Err(error) => Some((Err(client.to_rpc_error(RPCTypes::AppendEntries, error)), None)),
        }
    }))
}

/// Waits for the next response and decodes it. Returns `None` at the end of the stream.
async fn next_response(
    client: &RaftClient,
    responses: &mut stream::BoxStream<'static, Result<Bytes, CallError>>,
    outstanding: &mut Outstanding,
) -> Option<Result<StreamAppendResult<Types>, CallError>> {
    // The timeout restarts whenever a part of a large message arrives over this connection, so a slow link is no
    // failure.
    let connection = client.peers.progress(&client.target);
    loop {
        // Checked before the wait, so that a request sent during the wait still gets a full timeout.
        let is_outstanding = outstanding.sent.load(Ordering::Relaxed) > outstanding.received;
        match progress::timeout(&[&connection], outstanding.timeout, responses.next()).await {
            Ok(None) => return None,
            Ok(Some(Ok(response))) => {
                outstanding.received += 1;
                return Some(unpack::<StreamAppendResult<Types>>(&response).map_err(CallError::broken));
            }
            Ok(Some(Err(error))) => return Some(Err(error)),
            Err(_elapsed) if is_outstanding => {
                return Some(Err(CallError::TimedOut { within: outstanding.timeout }));
            }
            // The stream is idle, so keep waiting.
            Err(_elapsed) => {}
        }
    }
}

#[cfg(test)]
#[path = "append_test.rs"]
mod tests;
