//! Looks a key up at another node, and holds a claim there.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tollgate_cluster::member::Member;

use super::wire::{FromCaller, FromHome, HEARTBEAT_INTERVAL, MAX_SILENCE, Message as _};
use super::{Entry, Found, Holder, Lookup};

/// Why a node has no result for a lookup.
pub(super) enum NoAnswer {
    Declined,
    /// It is unreachable or slow, or its release has no cache.
    Failed,
}

/// A claim at another node. Dropping it ends the stream to that node.
pub(super) struct Claim {
    finished: oneshot::Sender<Option<Entry>>,
}

type Replies = BoxStream<'static, FromHome>;

/// Asks `node`, which must accept the lookup `within` that time.
pub(super) async fn look_up(
    member: &Member,
    node: u64,
    lookup: &Lookup,
    within: Duration,
) -> Result<Found, NoAnswer> {
    let (finished, finishing) = oneshot::channel();
    let messages = stream::iter([FromCaller::Lookup(lookup.clone()).encode()]).chain(heartbeats(finishing));
    let peer_query = member.node.peer_query().clone();
    // The connections between nodes belong to the cluster's runtime.
    let opening = member.runtime().spawn(timeout(within, async move {
        let replies = peer_query.look_up(node, messages.boxed(), within).await.ok()?;
        let mut replies: Replies =
            replies.filter_map(|bytes| ready(FromHome::decode(&bytes.unwrap_or_default()))).boxed();
        Some((replies.next().await?, replies))
    }));
    let Ok(Ok(Some((mut reply, mut replies)))) = opening.await else { return Err(NoAnswer::Failed) };

    loop {
        match reply {
            FromHome::Declined => return Err(NoAnswer::Declined),
            FromHome::Accepted | FromHome::Waiting => {}
            FromHome::Hit(hit) => return Ok(Found::Hit(hit)),
            FromHome::Miss { miss, has_claim: false } => return Ok(Found::Miss(miss, None)),
            FromHome::Miss { miss, has_claim: true } => {
                // Dropping `replies` would reset the stream, and could discard the response on its way to the home.
                member.runtime().spawn(replies.count());
                return Ok(Found::Miss(miss, Some(super::Claim(Holder::Remote(Claim { finished })))));
            }
        }
        reply = timeout(MAX_SILENCE, replies.next()).await.ok().flatten().ok_or(NoAnswer::Failed)?;
    }
}

impl Claim {
    pub(super) fn finish(self, entry: Option<Entry>) {
        let _the_home_may_be_lost = self.finished.send(entry);
    }
}

/// The messages after the lookup: heartbeats until the claim ends, and then its result, if it has one.
fn heartbeats(finishing: oneshot::Receiver<Option<Entry>>) -> BoxStream<'static, Bytes> {
    let messages = stream::unfold(Some(finishing), |finishing| async move {
        let mut finishing = finishing?;
        match timeout(HEARTBEAT_INTERVAL, &mut finishing).await {
            Err(_elapsed) => Some((FromCaller::Working.encode(), Some(finishing))),
            Ok(entry) => Some((FromCaller::Finished(entry.ok()?).encode(), None)),
        }
    });
    messages.boxed()
}
