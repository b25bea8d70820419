//! Answers another node's lookup, and holds the claim that it gets for as long as that node is alive.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::wire::{FromCaller, FromHome, HEARTBEAT_INTERVAL, MAX_SILENCE, Message as _};
use super::{Cache, Found};

/// The streams of one lookup. Its methods return `None` if the caller is gone.
struct Caller {
    messages: BoxStream<'static, Bytes>,
    replies: mpsc::Sender<Bytes>,
}

impl Cache {
    /// Returns the replies to the messages of one lookup.
    pub(super) fn serve(self: &Arc<Self>, messages: BoxStream<'static, Bytes>) -> BoxStream<'static, Bytes> {
        // There is room for `Accepted` and the result, so that a hit leaves in one write.
        let (replies, mut outgoing) = mpsc::channel(2);
        let cache = Arc::clone(self);
        tokio::spawn(async move { cache.answer(Caller { messages, replies }).await });
        stream::poll_fn(move |cx| outgoing.poll_recv(cx)).boxed()
    }

    async fn answer(&self, mut caller: Caller) -> Option<()> {
        let FromCaller::Lookup(lookup) = caller.receive().await? else { return None };
        if !self.accepts(&lookup) {
            return caller.send(FromHome::Declined).await;
        }
        caller.send(FromHome::Accepted).await?;

        let mut looking = pin!(self.store.look_up(lookup));
        let found = loop {
            match timeout(HEARTBEAT_INTERVAL, &mut looking).await {
                Ok(found) => break found,
                Err(_elapsed) => {
                    caller.send(FromHome::Waiting).await?;
                    caller.skip_heartbeats()?;
                }
            }
        };
        let (miss, claim) = match found {
            Found::Hit(hit) => return caller.send(FromHome::Hit(hit)).await,
            Found::Miss(miss, claim) => (miss, claim),
        };
        caller.send(FromHome::Miss { miss, has_claim: claim.is_some() }).await?;

        let claim = claim?;
        loop {
            if let FromCaller::Finished(entry) = caller.receive().await? {
                claim.finish(entry);
                return Some(());
            }
        }
    }
}

impl Caller {
    async fn receive(&mut self) -> Option<FromCaller> {
        FromCaller::decode(&timeout(MAX_SILENCE, self.messages.next()).await.ok()??)
    }

    async fn send(&mut self, reply: FromHome) -> Option<()> {
        self.replies.send_timeout(reply.encode(), MAX_SILENCE).await.ok()
    }

    /// Reads what has arrived, because unread messages use up the connection's flow control window.
    fn skip_heartbeats(&mut self) -> Option<()> {
        while let Some(message) = self.messages.next().now_or_never() {
            message?;
        }
        Some(())
    }
}
