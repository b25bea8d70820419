//! Snapshot transfers over real connections are all or nothing, and leave no temporary files.

use std::path::Path;
use std::time::Duration;

use openraft::Vote;
use openraft::alias::SnapshotMetaOf;
use tokio::sync::mpsc;

use super::*;
use crate::snapshots::directory::Disk;
use crate::transport::envelope::pack;
use crate::transport::testing::{Cluster, target};
use crate::transport::{Handlers, Peers, Server, Target};

/// A node that receives snapshots and reports their content.
struct Receiver {
    data: tempfile::TempDir,
    server: Server,
    received: mpsc::Receiver<Result<Vec<u8>, Refusal>>,
    cluster: Cluster,
}

impl Receiver {
    async fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let cluster = Cluster::new();
        let (results, received) = mpsc::channel(4);
        let store = open_store(data.path());
        let mut handlers = Handlers::default();
        handlers.streaming(Method::Snapshot, move |_, messages| {
            let store = store.clone();
            let results = results.clone();
            async move {
                let received = receive(messages, &store).await;
                let outcome = received.map(|(header, mut file)| {
                    let mut content = Vec::new();
                    file.read_to_end(&mut content).unwrap();
                    (header.vote, content)
                });
                results
                    .send(outcome.as_ref().map(|(_, content)| content.clone()).map_err(Clone::clone))
                    .await
                    .unwrap();
                let response = pack(&SnapshotResponse::<Types>::new(outcome?.0));
                Ok(Box::pin(stream::once(std::future::ready(Ok(response)))) as Messages)
            }
        });
        let server = cluster.serve(1, handlers).await;
        Self { data, server, received, cluster }
    }

    fn client(&self) -> RaftClient {
        RaftClient { peers: self.cluster.peers(2), target: target(1, self.server.address()) }
    }

    /// The number of files left after a snapshot was received and discarded.
    fn leftover_files(&self) -> usize {
        std::fs::read_dir(self.data.path()).unwrap().count()
    }
}

fn open_store(directory: &Path) -> SnapshotStore {
    SnapshotStore::open(Arc::new(Disk::open(directory.to_owned()).unwrap())).unwrap()
}

fn vote() -> VoteOf<Types> {
    Vote::new_committed(7, 2)
}

/// Creates a snapshot of the given size in which all chunks differ.
fn snapshot(store: &SnapshotStore, bytes: usize) -> (Vec<u8>, SnapshotFile) {
    let mut state = 88_172_645_463_325_252_u64;
    let words = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    });
    let content: Vec<u8> = words.take(bytes.div_ceil(8)).flatten().take(bytes).collect();
    let mut part = store.begin().unwrap();
    part.write_all(&content).unwrap();
    (content, part.finish().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_is_transferred_intact() {
    let sender = tempfile::tempdir().unwrap();
    let store = open_store(sender.path());
    for bytes in [0, 1, 1 << 20, (1 << 20) + 1, 50_000_000] {
        let mut receiver = Receiver::start().await;
        let (content, file) = snapshot(&store, bytes);
        let snapshot = SnapshotOf::<Types, _> { meta: SnapshotMetaOf::<Types>::default(), snapshot: file };
        let sent = send(&receiver.client(), vote(), snapshot, RPCOption::new(Duration::from_mins(2))).await;
        assert_eq!(sent.unwrap().vote, vote());
        assert!(receiver.received.recv().await.unwrap().unwrap() == content, "{bytes} bytes came changed");
        assert_eq!(receiver.leftover_files(), 0, "a discarded snapshot is deleted");
    }
}

#[tokio::test]
async fn corrupt_truncated_or_reordered_transfers_are_rejected() {
    let header = |bytes| {
        chunks::encode_header(&TransferHeader {
            vote: vote(),
            meta: SnapshotMetaOf::<Types>::default(),
            bytes,
        })
    };
    let one = vec![1_u8; 1000];
    let two = vec![2_u8; 500];
    let checksum = crc32fast::hash(&[&one[..], &two].concat());
    let first = chunks::encode_chunk(&one);
    let second = chunks::encode_chunk(&two);
    let end = chunks::encode_end(1500, checksum);
    let flipped = {
        let mut flipped = first.to_vec();
        flipped[500] ^= 1;
        Bytes::from(flipped)
    };
    #[rustfmt::skip]
    let cases = [
        // messages                                                        expected
        (vec![header(1500), first.clone(), second.clone(), end.clone()],     None),
        (vec![header(1500), flipped, second.clone(), end.clone()],           Some("chunk has checksum")),    // a flipped byte
        (vec![header(1500), second.clone(), first.clone(), end.clone()],     Some("with checksum")), // reordered chunks
        (vec![header(1500), first.clone(), end.clone()],                     Some("1000 with")),       // a part is missing
        (vec![header(1500), first.clone(), second.clone()],                  Some("ended early")),         // the end is missing
        (vec![header(1000), first.clone(), second.clone(), end.clone()],     Some("already got 1500")), // more than announced
        (vec![first.clone(), second.clone(), end.clone()],                 Some("header first")),      // no header
        (vec![header(1500), first.clone(), header(1500), end.clone()],         Some("header twice")),
        (vec![header(1500), first.clone(), Bytes::from_static(b"?")],        Some("cannot decode a snapshot")),
        (vec![header(1500), first.clone(), end.slice(..5)],                  Some("cannot decode a snapshot")),
        (vec![],                                                           Some("ended early")),
    ];
    for (messages, expected) in cases {
        let mut receiver = Receiver::start().await;
        let peers: Peers = receiver.client().peers;
        let one: Target = receiver.client().target;
        let within = Duration::from_secs(10);
        let messages = stream::iter(messages);
        let response = async {
            let mut responses = peers.stream(&one, Method::Snapshot, messages, within).await?;
            responses.next().await.expect("an answer")
        };
        let response = response.await;
        let snapshot = receiver.received.recv().await.unwrap();
        match expected {
            None => assert!(response.is_ok() && snapshot.is_ok(), "{response:?}"),
            Some(expected) => {
                let error = response.unwrap_err().to_string();
                assert!(error.contains(expected), "expected `{expected}`: {error}");
            }
        }
        assert_eq!(receiver.leftover_files(), 0, "a part was left behind");
    }
}

#[tokio::test]
async fn transfer_to_an_unresponsive_node_times_out() {
    let cluster = Cluster::new();
    let mut handlers = Handlers::default();
    handlers.streaming(Method::Snapshot, async |_, _: Messages| std::future::pending().await);
    let server = cluster.serve(1, handlers).await;
    let client = RaftClient { peers: cluster.peers(2), target: target(1, server.address()) };
    let directory = tempfile::tempdir().unwrap();
    let (_content, file) = snapshot(&open_store(directory.path()), 10_000_000);
    let snapshot = SnapshotOf::<Types, _> { meta: SnapshotMetaOf::<Types>::default(), snapshot: file };
    let sent = send(&client, vote(), snapshot, RPCOption::new(Duration::from_millis(400))).await;
    assert!(matches!(sent, Err(StreamingError::Timeout(_))), "{sent:?}");
}
