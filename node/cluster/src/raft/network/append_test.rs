//! Tests of log replication to a node that is slow or does not respond.

use std::time::Instant;

use openraft::Vote;
use openraft::entry::RaftEntry;
use openraft::error::RPCError;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::*;
use crate::raft::types::Member;
use crate::transport::handlers::Messages;
use crate::transport::testing::{Cluster, LARGE_BYTES, slow_link, target};
use crate::transport::{Handlers, Lane, Target};

/// The timeout that openraft passes. It is too short for a disk write, so the stream multiplies it.
const TTL: Duration = Duration::from_millis(170);

/// A node that responds only to the first request of a stream.
fn respond_once() -> Handlers {
    let mut handlers = Handlers::default();
    handlers.streaming(Method::Append, async |_, messages: Messages| {
        let response = pack(&StreamAppendResult::<Types>::Ok(None));
        let responses = messages.take(1).map(move |_| Ok(response.clone())).chain(stream::pending());
        Ok(Box::pin(responses) as Messages)
    });
    handlers
}

fn request() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(1, 2),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

#[tokio::test]
async fn stream_times_out_only_with_an_outstanding_request() {
    let cluster = Cluster::new();
    let server = cluster.serve(1, respond_once()).await;
    let target = Target { lane: Lane::Log, ..target(1, server.address()) };
    let client = RaftClient { peers: cluster.peers(2), target };
    let (sender, receiver) = tokio::sync::mpsc::channel(4);
    let input =
        Box::pin(stream::unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) }));
    let mut responses = super::stream(&client, input, TTL);
    sender.send(request()).await.unwrap();
    assert_eq!(responses.next().await.unwrap().unwrap(), Ok(None));

    // No request is outstanding, so there is no timeout.
    let idle: Result<_, Elapsed> = timeout(3 * TIMEOUT_HEARTBEATS * TTL, responses.next()).await;
    assert!(idle.is_err(), "{idle:?}");

    let began = Instant::now();
    sender.send(request()).await.unwrap();
    let silent = timeout(Duration::from_mins(1), responses.next()).await.expect("it is noticed").unwrap();
    assert!(matches!(silent, Err(RPCError::Timeout(_))), "{silent:?}");
    // The timer may have started just before the request.
    assert!(began.elapsed() >= TIMEOUT_HEARTBEATS * TTL, "{:?}", began.elapsed());
    assert!(responses.next().await.is_none());
}

/// openraft applies its backoff when it yields the first request. A stream that fails without polling for one would be
/// retried in a busy loop.
#[tokio::test]
async fn stream_connects_only_after_the_first_request() {
    let cluster = Cluster::new();
    let closed_port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let target = Target { lane: Lane::Log, ..target(1, closed_port) };
    let client = RaftClient { peers: cluster.peers(2), target };
    let (sender, receiver) = tokio::sync::mpsc::channel(4);
    let input =
        Box::pin(stream::unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) }));
    let mut responses = super::stream(&client, input, TTL);
    let waits: Result<_, Elapsed> = timeout(2 * TTL, responses.next()).await;
    assert!(waits.is_err(), "{waits:?}");

    sender.send(request()).await.unwrap();
    let failed = responses.next().await.expect("the failure is reported");
    assert!(matches!(failed, Err(RPCError::Unreachable(_))), "{failed:?}");
    assert!(responses.next().await.is_none());
}

#[tokio::test]
async fn a_large_entry_crosses_a_slow_link() {
    let cluster = Cluster::new();
    let handlers = respond_once();
    let received = handlers.replication.clone();
    let server = cluster.serve(1, handlers).await;
    let target = Target { lane: Lane::Log, ..target(1, slow_link(server.address(), u64::MAX).await) };
    let client = RaftClient { peers: cluster.peers(2), target };

    let member = Member { name: "x".repeat(LARGE_BYTES), ..Member::default() };
    let members =
        openraft::Membership::new(vec![[1].into()], std::collections::BTreeMap::from([(1, member)]));
    let entry = RaftEntry::new_membership(openraft::testing::log_id::<Types>(1, 2, 1), members.unwrap());
    let input = stream::iter([AppendEntriesRequest { entries: vec![entry], ..request() }]);
    let mut responses = super::stream(&client, input, Duration::from_secs(1));

    // The leader's writes and the follower's reads wait for the entry too.
    let within = Duration::from_secs(4);
    let write = async { progress::timeout(&[client.peers.replication()], within, responses.next()).await };
    let read = progress::timeout(&[&received], within, write).await;
    assert!(matches!(read, Ok(Ok(Some(Ok(Ok(None)))))), "{read:?}");
}
