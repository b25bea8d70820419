//! Non-resumable snapshot transfer in a single stream, for nodes of older versions that do not support `Fetch`.

use std::io::{self, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::error::{NetworkError, RPCError, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::SnapshotResponse;
use openraft::{ErrorSubject, ErrorVerb, RPCTypes, StorageError};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::RaftClient;
use super::chunks::{self, CHUNK_BYTES, ChunkVerifier, Message, TransferHeader};
use crate::raft::types::Types;
use crate::snapshots::{SnapshotFile, SnapshotStore, SnapshotWriter};
use crate::transport::envelope::unpack;
use crate::transport::handlers::Messages;
use crate::transport::{CallError, Method, Refusal, progress};

/// Where a stream of chunks leaves its read error for the sender to find.
pub(super) type SharedError = Arc<Mutex<Option<io::Error>>>;

/// Sends a snapshot and waits until it is installed.
pub(super) async fn send(
    client: &RaftClient,
    vote: VoteOf<Types>,
    snapshot: SnapshotOf<Types, SnapshotFile>,
    option: RPCOption,
) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
    let SnapshotOf::<Types, SnapshotFile> { meta, snapshot: file } = snapshot;
    let signature = meta.signature();
    let header = chunks::encode_header(&TransferHeader { vote, meta, bytes: file.length() });
    let read_error = SharedError::default();
    let messages =
        stream::once(std::future::ready(header)).chain(chunk_stream(file, Arc::clone(&read_error)));
    let within = option.soft_ttl();
    let response = async {
        let mut responses = client.peers.stream(&client.target, Method::Snapshot, messages, within).await?;
        responses.next().await.unwrap_or_else(|| Err(CallError::broken("no response to the snapshot")))
    };
    // The timeout restarts whenever a part of a large message arrives over the connection.
    let response = progress::timeout(&[&client.peers.progress(&client.target)], within, response).await;
    let response = response.unwrap_or(Err(CallError::TimedOut { within }));
    if let Some(error) = read_error.lock().take() {
        let subject = ErrorSubject::Snapshot(Some(signature));
        return Err(StorageError::from_io_error(subject, ErrorVerb::Read, error).into());
    }
    let response = response
        .map_err(|error| to_streaming_error(client.to_rpc_error(RPCTypes::InstallSnapshot, error)))?;
    unpack(&response).map_err(|error| NetworkError::from_string(error).into())
}

/// The state of `chunk_stream` between two chunks.
struct ChunkReader {
    file: SnapshotFile,
    total_bytes: u64,
    checksum: crc32fast::Hasher,
    read_error: SharedError,
}

/// Streams the chunks and the trailer. On a read error, stores it in `read_error` and ends without a trailer.
pub(super) fn chunk_stream(
    file: SnapshotFile,
    read_error: SharedError,
) -> impl Stream<Item = Bytes> + Send + 'static {
    let reader = ChunkReader { file, total_bytes: 0, checksum: crc32fast::Hasher::new(), read_error };
    stream::unfold(Some(reader), |reader| async move {
        let ChunkReader { file, mut total_bytes, mut checksum, read_error } = reader?;
        match read_chunk(file).await {
            Ok((_file, chunk)) if chunk.is_empty() => {
                Some((chunks::encode_end(total_bytes, checksum.finalize()), None))
            }
            Ok((file, chunk)) => {
                checksum.update(&chunk);
                total_bytes += chunk.len() as u64;
                let reader = ChunkReader { file, total_bytes, checksum, read_error };
                Some((chunks::encode_chunk(&chunk), Some(reader)))
            }
            Err(error) => {
                *read_error.lock() = Some(error);
                None
            }
        }
    })
}

async fn read_chunk(mut file: SnapshotFile) -> io::Result<(SnapshotFile, Vec<u8>)> {
    spawn_blocking(move || {
        let mut chunk = Vec::new();
        file.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk)?;
        Ok((file, chunk))
    })
    .await?
}

fn to_streaming_error(error: RPCError<Types>) -> StreamingError<Types> {
    match error {
        RPCError::Timeout(error) => error.into(),
        RPCError::Unreachable(error) => error.into(),
        RPCError::Network(error) => error.into(),
        // This variant holds an empty enum, so it cannot occur.
        RPCError::RemoteError(error) => match error.source {},
    }
}

/// Receives a snapshot into a temporary file of the snapshot store. The file becomes permanent only when it is
/// installed.
pub(super) async fn receive(
    mut messages: Messages,
    snapshots: &SnapshotStore,
) -> Result<(TransferHeader, SnapshotFile), Refusal> {
    let Message::Header(header) = next_message(&mut messages).await? else {
        return Err(Refusal::malformed("expected the snapshot header first"));
    };
    let snapshots = snapshots.clone();
    let mut writer = blocking(move || snapshots.begin()).await?;
    let mut verifier = ChunkVerifier::new(header.bytes);
    loop {
        match next_message(&mut messages).await? {
            Message::Chunk(bytes) => {
                verifier.add(&bytes)?;
                writer = blocking(move || write(writer, &bytes)).await?;
            }
            Message::End { bytes, checksum } => {
                verifier.finish(bytes, checksum)?;
                return Ok((*header, blocking(move || writer.finish()).await?));
            }
            Message::Header(_) => return Err(Refusal::malformed("received the snapshot header twice")),
        }
    }
}

async fn next_message(messages: &mut Messages) -> Result<Message, Refusal> {
    let truncated = || Refusal::malformed("the snapshot stream ended early");
    let message = messages.next().await.ok_or_else(truncated)??;
    chunks::decode(&message)
}

/// Appends a chunk. Takes and returns the writer, so that it can move to a blocking thread and back.
pub(super) fn write(mut writer: SnapshotWriter, bytes: &[u8]) -> io::Result<SnapshotWriter> {
    writer.write_all(bytes)?;
    Ok(writer)
}

/// Runs file I/O for an incoming snapshot on a blocking thread.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    let done = spawn_blocking(work).await.map_err(Refusal::failed)?;
    done.map_err(|error| Refusal::failed(format!("cannot receive the snapshot: {error}")))
}

#[cfg(test)]
#[path = "snapshot_test.rs"]
mod tests;
