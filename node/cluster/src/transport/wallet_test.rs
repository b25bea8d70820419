//! Tests of the wallet stream and its encoding.

use std::time::Duration;

use tollgate_ratelimit::quota_state::command::{LeaseId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{BatchVerdict, NotificationReason};
use tollgate_ratelimit::time::Timestamp;

use super::super::testing::{Cluster, target};
use super::*;

const SOON: Duration = Duration::from_secs(10);

fn wallet_message(sequence: u64) -> WalletMessage {
    let batch = Batch { session: SessionId(7), sequence, ..Batch::default() };
    // Both versions are in use during an upgrade.
    let is_older = sequence.is_multiple_of(2);
    let version = if is_older { StreamVersion::WithoutConditions } else { StreamVersion::WithConditions };
    WalletMessage { version, batch }
}

fn response_to(up: &WalletMessage) -> LeaderMessage {
    let WalletMessage { version, batch: Batch { session, sequence, .. } } = up;
    let response = BatchResponse {
        session: *session,
        sequence: *sequence,
        at: Timestamp(5),
        verdict: BatchVerdict::Applied,
        items: Vec::new(),
    };
    let conditions = Conditions { revision: 300, partition_ms: 60_000 };
    LeaderMessage::Response {
        response,
        conditions: (*version == StreamVersion::WithConditions).then_some(conditions),
    }
}

fn notification() -> LeaderMessage {
    let lease = LeaseId { index: 1, generation: 2 };
    let reason = NotificationReason::Recalled;
    LeaderMessage::Notification(LeaseNotification { session: SessionId(7), lease, reason })
}

#[test]
fn a_response_to_an_older_release_has_the_released_encoding() {
    let older = response_to(&wallet_message(2));
    let LeaderMessage::Response { response, .. } = &older else { panic!("{older:?}") };
    let released = [b"A\0\0\0\0".as_slice(), &encode_response(response).unwrap()].concat();
    assert_eq!(encode_leader_message(&older).unwrap(), released);
}

#[tokio::test]
async fn wallet_stream_delivers_both_directions() {
    let cluster = Cluster::new();
    let mut handlers = Handlers::default();
    // Sends a response and a notification for each batch.
    serve(&mut handlers, async |caller: Caller, ups: Messages<WalletMessage>| {
        assert_eq!(caller.node, 2);
        let downs = ups.flat_map(|up| stream::iter([up.map(|up| response_to(&up)), Ok(notification())]));
        Ok(Box::pin(downs) as Messages<LeaderMessage>)
    });
    let server = cluster.serve(1, handlers).await;
    let (sender, ups) = tokio::sync::mpsc::unbounded_channel();
    let ups = stream::unfold(ups, |mut ups| async { Some((ups.recv().await?, ups)) });
    let leader = target(1, server.address());
    let mut downs = open(&cluster.peers(2), &leader, ups, SOON).await.unwrap();
    for sequence in 1..10 {
        sender.send(wallet_message(sequence)).unwrap();
        assert_eq!(downs.next().await.unwrap().unwrap(), response_to(&wallet_message(sequence)));
        assert_eq!(downs.next().await.unwrap().unwrap(), notification());
    }
    drop(sender);
    assert!(downs.next().await.is_none(), "the stream ends with its input");
}

#[tokio::test]
async fn non_leader_refuses_the_stream() {
    let cluster = Cluster::new();
    let mut handlers = Handlers::default();
    let refusal = Refusal::NotLeader { leader: None };
    let returned = refusal.clone();
    serve(&mut handlers, move |_: Caller, _: Messages<WalletMessage>| {
        let returned = returned.clone();
        async move { Err(returned) }
    });
    let server = cluster.serve(1, handlers).await;
    let opened = open(&cluster.peers(2), &target(1, server.address()), stream::pending(), SOON).await;
    assert_eq!(opened.err(), Some(CallError::Refused(refusal)));
}

#[test]
fn malformed_batches_are_rejected() {
    let batch = encode_wallet_message(&wallet_message(1)).unwrap();
    let command = |command: &Command| {
        encode_frame(BATCH_TAG, StreamVersion::WithConditions, &encode_command(command).unwrap())
    };
    let two = Command::Batches(vec![Batch::default(), Batch::default()]);
    #[rustfmt::skip]
    let cases = [
        // message                                   expected
        (Bytes::new(),                               "got 0 bytes"),
        (batch.slice(..4),                           "got 4 bytes"),
        (batch.slice(..batch.len() - 1),             "cannot decode command version"),
        (encode_leader_message(&notification()).unwrap(),              "got type 0x4e"),
        (command(&Command::Tick),                    "expected a batch, got another"),
        (command(&two),                              "expected one batch, got 2"),
    ];
    for (message, expected) in cases {
        let error = decode_wallet_message(&message).unwrap_err().to_string();
        assert!(error.contains(expected), "expected `{expected}`: {error}");
    }
    assert!(decode_leader_message(&batch).is_err(), "a batch is not a response");
}

#[tokio::test]
async fn a_batch_is_not_repeated_while_a_large_message_is_in_transit() {
    let busy = Progress::default();
    busy.record(tokio::time::Instant::now() + Duration::from_hours(1));
    for (connection, expected) in [(busy, vec![1, 2]), (Progress::default(), vec![1, 1, 2])] {
        let sent = without_early_copies(stream::iter([1, 1, 2].map(wallet_message)), connection);
        assert_eq!(sent.map(|message| message.batch.sequence).collect::<Vec<_>>().await, expected);
    }
}
