//! Pipelined log replication: sends the next `AppendEntries` request before the previous response arrives.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::base::BoxStream;
use openraft::error::{NetworkError, RPCError, Timeout};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use openraft::{OptionalSend, RPCTypes};
use tokio::time::timeout;

use super::{Answered, Way};
use crate::raft::types::Types;
use crate::transport::envelope::{pack, unpack};
use crate::transport::{CallError, Method};

/// The response timeout, in heartbeat intervals. openraft allows one, which suits a heartbeat. Entries also wait for
/// the disk, and resending them does not make it faster. A longer timeout delays only this follower.
const HEARTBEATS: u32 = 3;

/// Opens the stream lazily, on the first request, and reports a connection failure as a stream item. After a failure,
/// openraft applies its backoff only to the first request; an error returned directly would be retried immediately.
pub(super) fn stream<S>(
    way: &Way,
    mut input: S,
    heartbeat: Duration,
) -> BoxStream<'_, Answered<StreamAppendResult<Types>>>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
{
    let patience = heartbeat * HEARTBEATS;
    let opened = async move {
        let Some(first) = input.next().await else { return stream::empty().boxed() };
        let sent = Arc::new(AtomicU64::new(0));
        let requests = requests(stream::iter([first]).chain(input), Arc::clone(&sent));
        match way.peers.stream(&way.target, Method::Append, requests, patience).await {
            Ok(answers) => watched(way, answers, Clock { sent, answered: 0, patience }),
            Err(error) => stream::iter([Err(way.failed(RPCTypes::AppendEntries, error))]).boxed(),
        }
    };
    Box::pin(opened.flatten_stream())
}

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
struct Clock {
    sent: Arc<AtomicU64>,
    answered: u64,
    patience: Duration,
}

/// Yields the responses, and fails if an outstanding response times out. An idle stream never times out.
fn watched<'s>(
    way: &'s Way,
    answers: stream::BoxStream<'static, Result<Bytes, CallError>>,
    clock: Clock,
) -> BoxStream<'s, Answered<StreamAppendResult<Types>>> {
    Box::pin(stream::unfold(Some((answers, clock)), move |open| async move {
        let (mut answers, mut clock) = open?;
        loop {
            let owed = clock.sent.load(Ordering::Relaxed) > clock.answered;
            match timeout(clock.patience, answers.next()).await {
                Ok(None) => return None,
                Ok(Some(Ok(answer))) => {
                    clock.answered += 1;
                    return Some(match unpack(&answer) {
                        Ok(result) => (Ok(result), Some((answers, clock))),
                        Err(why) => (Err(NetworkError::from_string(why).into()), None),
                    });
                }
                Ok(Some(Err(error))) => return Some((Err(way.failed(RPCTypes::AppendEntries, error)), None)),
                Err(_elapsed) if owed => return Some((Err(silent(way, clock.patience)), None)),
                Err(_elapsed) => {}
            }
        }
    }))
}

fn silent(way: &Way, timeout: Duration) -> RPCError<Types> {
    let (id, target) = (way.peers.here(), way.target.node);
    Timeout { action: RPCTypes::AppendEntries, id, target, timeout }.into()
}

#[cfg(test)]
#[path = "append_test.rs"]
mod tests;
