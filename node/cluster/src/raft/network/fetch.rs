//! Resumable snapshot downloads. After a connection failure, the download continues with the next chunk.

use std::future::ready;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::offer::Offer;
use super::parts::{self, Head, Message, Tally};
use super::serve::Served;
use super::snapshot::{Failed, blocking, contents, write};
use crate::raft::snapshot::place;
use crate::raft::types::SnapshotHead;
use crate::snapshots::{Part, Shelf, SnapshotFile};
use crate::transport::envelope::{pack, unpack};
use crate::transport::handlers::Messages;
use crate::transport::{CallError, Handlers, Method, Peers, Refusal, Target};

/// Maximum wait for the next chunk.
const SILENCE: Duration = Duration::from_secs(30);
/// Delay between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// If a source sends no chunk for this long, the download is abandoned and its data discarded.
const GIVE_UP: Duration = Duration::from_mins(1);

/// The request of a `Fetch` call.
#[derive(Debug, Serialize, Deserialize)]
struct Wish {
    /// The requested snapshot. The source may send a newer one if no chunk has been received yet.
    of: Offer,
    /// The number of chunks already received.
    parts: usize,
}

/// The state of a download, which is preserved across reconnects.
struct Download {
    wish: Wish,
    begun: Option<(Part, Tally)>,
    heard_at: Instant,
}

/// Downloads a snapshot from `source` that is at least as new as the offered one.
pub(super) async fn from(
    peers: &Peers,
    source: &Target,
    offer: &Offer,
    onto: &Shelf,
) -> Result<(SnapshotHead, SnapshotFile), CallError> {
    let mut download =
        Download { wish: Wish { of: offer.clone(), parts: 0 }, begun: None, heard_at: Instant::now() };
    loop {
        let error = match download.go_on(peers, source, onto).await {
            Ok(file) => return Ok((download.wish.of.meta, file)),
            Err(error) => error,
        };
        let may_pass = if let CallError::Refused(refusal) = &error {
            matches!(refusal, Refusal::Busy { .. })
        } else {
            download.wish.parts > 0
        };
        if !may_pass || download.heard_at.elapsed() > GIVE_UP {
            return Err(error);
        }
        sleep(PAUSE).await;
    }
}

impl Download {
    async fn go_on(
        &mut self,
        peers: &Peers,
        source: &Target,
        onto: &Shelf,
    ) -> Result<SnapshotFile, CallError> {
        let wish = stream::once(ready(pack(&self.wish)));
        let mut messages = peers.stream(source, Method::Fetch, wish, SILENCE).await?;
        while let Ok(Some(message)) = timeout(SILENCE, messages.next()).await {
            self.begun = Some(match (parts::read(&message?)?, self.begun.take()) {
                (Message::Head(_), Some(begun)) if self.wish.parts > 0 => begun,
                (Message::Head(head), _) => {
                    self.wish.of.meta = head.meta;
                    let onto = onto.clone();
                    (blocking(move || onto.begin()).await?, Tally::new(head.bytes))
                }
                (Message::Part(bytes), Some((part, mut tally))) => {
                    tally.add(&bytes)?;
                    (self.wish.parts, self.heard_at) = (self.wish.parts + 1, Instant::now());
                    (blocking(move || write(part, &bytes)).await?, tally)
                }
                (Message::End { bytes, checksum }, Some((part, tally))) => {
                    tally.close(bytes, checksum)?;
                    return Ok(blocking(move || part.finish()).await?);
                }
                (_, None) => return Err(Refusal::malformed("expected the snapshot header first").into()),
            });
        }
        Err(CallError::Broken { why: "the snapshot stream ended early".to_owned() })
    }
}

/// Registers the handler that serves this node's snapshots.
pub(super) fn serve(handlers: &mut Handlers, served: &Served) {
    let served = served.clone();
    handlers.streamed(Method::Fetch, move |_caller, mut messages: Messages| {
        let served = served.clone();
        async move {
            let first =
                messages.next().await.ok_or_else(|| Refusal::malformed("the fetch request is missing"))?;
            let mut wish: Wish = unpack(&first?)?;
            if wish.parts == 0 {
                wish.of.meta = as_new_as(&served, &wish.of.meta).await?;
            }
            rest(&served.shelf, wish)
        }
    });
}

/// Returns this node's newest snapshot if it is at least as new as `wanted`. Otherwise, if this node has applied enough
/// entries, triggers a snapshot and refuses with `Busy`.
async fn as_new_as(Served { raft, .. }: &Served, wanted: &SnapshotHead) -> Result<SnapshotHead, Refusal> {
    if raft.metrics().borrow_watched().last_applied < wanted.last_log_id {
        return Err(Refusal::failed("this node has not applied the requested entries either"));
    }
    let newest = raft.with_raft_state(|state| state.snapshot_meta.clone()).await.map_err(Refusal::failed)?;
    if newest.last_log_id >= wanted.last_log_id {
        return Ok(newest);
    }
    raft.trigger().snapshot().await.map_err(Refusal::failed)?;
    Err(Refusal::Busy { what: "a snapshot is being written".to_owned() })
}

/// Streams the header and the chunks not yet received. Earlier chunks are still read, to compute the overall checksum.
fn rest(shelf: &Shelf, Wish { of: Offer { vote, meta }, parts }: Wish) -> Result<Messages, Refusal> {
    let file = shelf.snapshot(place(&meta)).map_err(Refusal::failed)?;
    let head = parts::head(&Head { vote, meta, bytes: file.length() });
    Ok(stream::once(ready(head)).chain(contents(file, Failed::default()).skip(parts)).map(Ok).boxed())
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::sync::{Arc, Mutex};

    use super::*;
    use crate::snapshots::folder::Disk;
    use crate::transport::testing::{Cluster, target};

    #[tokio::test]
    async fn a_transfer_that_breaks_goes_on_where_it_was() {
        let data = tempfile::tempdir().unwrap();
        let shelf = |name| Shelf::open(Arc::new(Disk::open(data.path().join(name)).unwrap())).unwrap();
        let (theirs, ours) = (shelf("theirs"), shelf("ours"));
        let offer = Offer { vote: openraft::Vote::new_committed(7, 1), meta: SnapshotHead::default() };
        let content: Vec<u8> = (0..1_200_000_u32).flat_map(u32::to_be_bytes).collect();
        let mut part = theirs.begin().unwrap();
        part.write_all(&content).unwrap();
        theirs.keep(part.finish().unwrap(), place(&offer.meta)).unwrap();

        let (mut handlers, asked) = (Handlers::default(), Arc::new(Mutex::new(Vec::new())));
        let noted = Arc::clone(&asked);
        handlers.streamed(Method::Fetch, move |_, mut messages: Messages| {
            let (theirs, noted) = (theirs.clone(), Arc::clone(&noted));
            async move {
                let wish: Wish = unpack(&messages.next().await.unwrap()?)?;
                noted.lock().unwrap().push(wish.parts);
                Ok(rest(&theirs, wish)?.take(3).boxed()) // The head and two more.
            }
        });
        let cluster = Cluster::new();
        let server = cluster.serve(1, handlers).await;
        let (_, mut file) =
            from(&cluster.peers(2), &target(1, server.address()), &offer, &ours).await.unwrap();
        let mut came = Vec::new();
        file.read_to_end(&mut came).unwrap();
        assert!(came == content);
        assert_eq!(*asked.lock().unwrap(), [0, 2, 4]);
    }
}
