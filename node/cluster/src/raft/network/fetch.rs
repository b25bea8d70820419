//! Resumable snapshot downloads. After a connection failure, the download continues with the next chunk.
//!
//! A follower starts a download when the leader sends it an `Offer`, which says how new its snapshot must be. The
//! source responds with a header, the chunks, and a trailer (`Message::End`) with the checksum.

use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::chunks::{self, ChunkVerifier, Message, TransferHeader};
use super::offer::Offer;
use super::serve::HandlerContext;
use super::snapshot::{SharedError, blocking, chunk_stream, write};
use crate::raft::snapshot::position_of;
use crate::raft::types::SnapshotMetadata;
use crate::snapshots::{SnapshotFile, SnapshotStore, SnapshotWriter};
use crate::transport::envelope::{pack, unpack};
use crate::transport::handlers::Messages;
use crate::transport::{CallError, Handlers, Method, Peers, Refusal, Target, progress};

/// Maximum wait for more of the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// If a source sends no chunk for this long, the download is abandoned and its data discarded.
const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// The request of a `Fetch` call.
#[derive(Debug, Serialize, Deserialize)]
struct FetchRequest {
    /// The requested snapshot. The source may send a newer one if no chunk has been received yet.
    of: Offer,
    /// The number of chunks already received.
    parts: usize,
}

/// The state of a download, which is preserved across reconnects.
struct Download {
    request: FetchRequest,
    /// The file being written and the verifier of its chunks, once the header has arrived.
    partial: Option<(SnapshotWriter, ChunkVerifier)>,
    last_chunk_at: Instant,
}

/// Downloads a snapshot from `source` that is at least as new as the offered one.
pub(super) async fn download(
    peers: &Peers,
    source: &Target,
    offer: &Offer,
    snapshots: &SnapshotStore,
) -> Result<(SnapshotMetadata, SnapshotFile), CallError> {
    let mut state = Download {
        request: FetchRequest { of: offer.clone(), parts: 0 },
        partial: None,
        last_chunk_at: Instant::now(),
    };
    loop {
        let error = match state.resume(peers, source, snapshots).await {
            Ok(file) => return Ok((state.request.of.meta, file)),
            Err(error) => error,
        };
        // A busy source is asked again. After a connection failure, a retry is worthwhile only if chunks have arrived.
        let is_retryable = if let CallError::Refused(refusal) = &error {
            matches!(refusal, Refusal::Busy { .. })
        } else {
            state.request.parts > 0
        };
        if !is_retryable || state.last_chunk_at.elapsed() > STALL_TIMEOUT {
            return Err(error);
        }
        sleep(RETRY_DELAY).await;
    }
}

impl Download {
    /// Opens a stream to `source` and receives the missing chunks.
    async fn resume(
        &mut self,
        peers: &Peers,
        source: &Target,
        snapshots: &SnapshotStore,
    ) -> Result<SnapshotFile, CallError> {
        let request = stream::once(ready(pack(&self.request)));
        let mut messages = peers.stream(source, Method::Fetch, request, CHUNK_TIMEOUT).await?;
        // The timeout restarts whenever a part of a large message arrives over this connection.
        let connection = peers.progress(source);
        while let Ok(Some(message)) = progress::timeout(&[&connection], CHUNK_TIMEOUT, messages.next()).await
        {
            let message = chunks::decode(&message?)?;
            let partial = match (message, self.partial.take()) {
                // A resumed stream repeats the header.
                (Message::Header(_), Some(partial)) if self.request.parts > 0 => partial,
                // A header before any chunk starts the file anew. It may describe a newer snapshot than requested.
                (Message::Header(header), _) => {
                    self.request.of.meta = header.meta;
                    let snapshots = snapshots.clone();
                    let writer = blocking(move || snapshots.begin()).await?;
                    (writer, ChunkVerifier::new(header.bytes))
                }
                (Message::Chunk(bytes), Some((writer, mut verifier))) => {
                    verifier.add(&bytes)?;
                    self.request.parts += 1;
                    self.last_chunk_at = Instant::now();
                    let writer = blocking(move || write(writer, &bytes)).await?;
                    (writer, verifier)
                }
                (Message::End { bytes, checksum }, Some((writer, verifier))) => {
                    verifier.finish(bytes, checksum)?;
                    return Ok(blocking(move || writer.finish()).await?);
                }
                (_, None) => return Err(Refusal::malformed("expected the snapshot header first").into()),
            };
            self.partial = Some(partial);
        }
        Err(CallError::broken("the snapshot stream ended early"))
    }
}

/// Registers the handler that serves this node's snapshots.
pub(super) fn serve(handlers: &mut Handlers, context: &HandlerContext) {
    handlers.streaming_with(Method::Fetch, context.clone(), |context, _caller, mut messages| async move {
        let first =
            messages.next().await.ok_or_else(|| Refusal::malformed("the fetch request is missing"))?;
        let mut request: FetchRequest = unpack(&first?)?;
        // A new download may get a newer snapshot. A resumed one must continue with the same snapshot.
        if request.parts == 0 {
            request.of.meta = snapshot_at_least(&context, &request.of.meta).await?;
        }
        remaining_chunks(&context.snapshots, request)
    });
}

/// Returns this node's newest snapshot if it is at least as new as `wanted`. Otherwise, if this node has applied enough
/// entries, triggers a snapshot and refuses with `Busy`.
async fn snapshot_at_least(
    HandlerContext { raft, .. }: &HandlerContext,
    wanted: &SnapshotMetadata,
) -> Result<SnapshotMetadata, Refusal> {
    // Log ids are optional, and `None` is less than any id.
    if raft.metrics().borrow_watched().last_applied < wanted.last_log_id {
        return Err(Refusal::failed("this node has not applied the requested entries yet"));
    }
    let newest = raft.with_raft_state(|state| state.snapshot_meta.clone()).await.map_err(Refusal::failed)?;
    if newest.last_log_id >= wanted.last_log_id {
        return Ok(newest);
    }
    raft.trigger().snapshot().await.map_err(Refusal::failed)?;
    Err(Refusal::busy("a snapshot is being written"))
}

/// Streams the header and the chunks not yet received. Earlier chunks are still read, to compute the overall checksum.
fn remaining_chunks(
    snapshots: &SnapshotStore,
    FetchRequest { of: Offer { vote, meta }, parts }: FetchRequest,
) -> Result<Messages, Refusal> {
    let file = snapshots.snapshot(position_of(&meta)).map_err(Refusal::failed)?;
    let header = chunks::encode_header(&TransferHeader { vote, meta, bytes: file.length() });
    // `chunk_stream` stores a read error in the `SharedError`, which is not needed here: the stream then ends without a
    // trailer, and the receiver treats that as a failure.
    let chunks = chunk_stream(file, SharedError::default()).skip(parts);
    Ok(stream::once(ready(header)).chain(chunks).map(Ok).boxed())
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use std::io::{Read as _, Write as _};
    use std::sync::Arc;

    use super::*;
    use crate::snapshots::directory::Disk;
    use crate::transport::testing::{Cluster, target};

    #[tokio::test]
    async fn interrupted_transfer_resumes() {
        let data = tempfile::tempdir().unwrap();
        let snapshots =
            |name| SnapshotStore::open(Arc::new(Disk::open(data.path().join(name)).unwrap())).unwrap();
        let theirs = snapshots("theirs");
        let ours = snapshots("ours");
        let offer = Offer { vote: openraft::Vote::new_committed(7, 1), meta: SnapshotMetadata::default() };
        let content: Vec<u8> = (0..1_200_000_u32).flat_map(u32::to_be_bytes).collect();
        let mut part = theirs.begin().unwrap();
        part.write_all(&content).unwrap();
        theirs.commit(part.finish().unwrap(), position_of(&offer.meta)).unwrap();

        let mut handlers = Handlers::default();
        let requested = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requested);
        handlers.streaming(Method::Fetch, move |_, mut messages: Messages| {
            let theirs = theirs.clone();
            let recorded = Arc::clone(&recorded);
            async move {
                let request: FetchRequest = unpack(&messages.next().await.unwrap()?)?;
                recorded.lock().push(request.parts);
                Ok(remaining_chunks(&theirs, request)?.take(3).boxed()) // The header and two chunks.
            }
        });
        let cluster = Cluster::new();
        let server = cluster.serve(1, handlers).await;
        let (_, mut file) =
            download(&cluster.peers(2), &target(1, server.address()), &offer, &ours).await.unwrap();
        let mut received = Vec::new();
        file.read_to_end(&mut received).unwrap();
        assert!(received == content);
        assert_eq!(*requested.lock(), [0, 2, 4]);
    }
}
