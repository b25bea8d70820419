//! The stream on which a wallet sends its batches to the leader and receives the responses.

use std::future;

use futures_util::StreamExt;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::transport::wallet::{LeaderMessage, LeaderStream, WalletMessage};

/// The state of the stream to the leader.
pub(super) enum Link {
    /// There has been no stream since this time.
    None {
        since: Instant,
    },
    /// A task is connecting. It returns `None` if that fails.
    Opening(JoinHandle<Option<OpenLink>>),
    Open(OpenLink),
}

/// An open stream to the node `leader`.
pub(super) struct OpenLink {
    pub(super) leader: u64,
    pub(super) requests: mpsc::Sender<WalletMessage>,
    pub(super) replies: LeaderStream,
}

impl Link {
    /// Returns the next message from the leader, or `None` when the link changes state. Without a stream, never
    /// completes.
    pub(super) async fn next(&mut self) -> Option<LeaderMessage> {
        match self {
            Self::None { .. } => future::pending().await,
            Self::Opening(opening) => {
                let opened = opening.await.ok().flatten();
                *self = match opened {
                    Some(open) => Self::Open(open),
                    None => Self::None { since: Instant::now() },
                };
                None
            }
            Self::Open(open) => {
                if let Some(Ok(reply)) = open.replies.next().await {
                    return Some(reply);
                }
                *self = Self::None { since: Instant::now() };
                None
            }
        }
    }
}
