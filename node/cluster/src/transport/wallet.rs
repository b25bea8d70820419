//! The stream between a node's wallet and the leader. The wallet sends batches; the leader sends responses and lease
//! notifications. Payloads use the wire encoding of `tollgate-ratelimit`.
//!
//! A message consists of a type byte, the Raft group and the payload. A batch is encoded as a log command, so it has
//! the same version as the log.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, future, stream};
use tollgate_ratelimit::quota_state::command::{Batch, Command};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, LeaseNotification};
use tollgate_ratelimit::wire::{
    decode_command, decode_notification, decode_response, encode_command, encode_notification,
    encode_response,
};

use super::handlers::{Caller, Handlers, Messages};
use super::lane::Target;
use super::progress::Progress;
use super::refusal::Refusal;
use super::{CallError, Method, Peers};

/// The value of the `group` field in every message. The call's header selects the Raft group, so this is a constant.
pub(crate) const ADDRESSED_GROUP: u32 = 0;

/// A message from a wallet to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalletMessage {
    /// The Raft group.
    pub group: u32,
    /// The wallet's lease requests and usage.
    pub batch: Batch,
}

/// A message from the leader to a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderMessage {
    /// The response to a batch.
    Response {
        /// The Raft group.
        group: u32,
        /// The leader's response.
        response: BatchResponse,
    },
    /// A hint that a lease has changed, for example that quota may be available again.
    Notification {
        /// The Raft group.
        group: u32,
        /// The notification.
        notification: LeaseNotification,
    },
}

/// The messages from the leader. The stream ends after the first error.
pub type LeaderStream = stream::BoxStream<'static, Result<LeaderMessage, CallError>>;

const BATCH_TAG: u8 = b'B';
const RESPONSE_TAG: u8 = b'A';
const NOTIFICATION_TAG: u8 = b'N';

/// A connection counts as busy with a large message for this long after its last progress.
const BUSY_TIME: Duration = Duration::from_secs(1);

/// Opens the stream to the leader. `within` applies only to opening it. The stream lasts until either side closes it,
/// the connection breaks, or a batch cannot be encoded.
pub async fn open(
    peers: &Peers,
    leader: &Target,
    requests: impl Stream<Item = WalletMessage> + Send + 'static,
    within: Duration,
) -> Result<LeaderStream, CallError> {
    let requests = without_early_copies(requests, peers.progress(leader));
    let messages = requests.map(|request| encode_wallet_message(&request)).take_while(|message| {
        if let Err(refusal) = message {
            tracing::error!("cannot encode a batch: {refusal}");
        }
        future::ready(message.is_ok())
    });
    let messages = messages.filter_map(|message| future::ready(message.ok()));
    let responses = peers.stream(leader, Method::Wallet, messages, within).await?;
    Ok(responses.map(|response| decode_leader_message(&response?).map_err(CallError::broken)).boxed())
}

/// Registers `serve` as the handler for wallet streams. It must refuse if this node is not the leader.
pub fn serve<F, L>(handlers: &mut Handlers, serve: F)
where
    F: Fn(Caller, Messages<WalletMessage>) -> L + Send + Sync + 'static,
    L: Future<Output = Result<Messages<LeaderMessage>, Refusal>> + Send + 'static,
{
    handlers.streaming(Method::Wallet, move |caller, messages: Messages| {
        let requests = messages.map(|message| decode_wallet_message(&message?));
        let replies = serve(caller, Box::pin(requests));
        async move {
            let replies = replies.await?;
            Ok(Box::pin(replies.map(|reply| encode_leader_message(&reply?))) as Messages)
        }
    });
}

/// Drops repeated batches while the connection is busy with a large message. A wallet repeats its batch until it has
/// the response. While the batch or the response may still be in transit, a copy would only delay the next batch.
fn without_early_copies(
    requests: impl Stream<Item = WalletMessage>,
    connection: Progress,
) -> impl Stream<Item = WalletMessage> {
    let mut previous = None;
    requests.filter(move |request| {
        let id = (request.batch.session, request.batch.sequence);
        let is_copy = previous == Some(id);
        previous = Some(id);
        let is_busy = connection.last_at().is_some_and(|at| at.elapsed() < BUSY_TIME);
        future::ready(!(is_copy && is_busy))
    })
}

fn encode_wallet_message(request: &WalletMessage) -> Result<Bytes, Refusal> {
    let command =
        encode_command(&Command::Batches(vec![request.batch.clone()])).map_err(Refusal::malformed)?;
    Ok(encode_frame(BATCH_TAG, request.group, &command))
}

fn decode_wallet_message(message: &[u8]) -> Result<WalletMessage, Refusal> {
    let (kind, group, payload) = decode_frame(message)?;
    if kind != BATCH_TAG {
        return Err(Refusal::malformed(format!("expected a batch ({BATCH_TAG:#04x}), got type {kind:#04x}")));
    }
    let Command::Batches(batches) = decode_command(payload).map_err(Refusal::malformed)? else {
        return Err(Refusal::malformed("expected a batch, got another command"));
    };
    let [batch] = <[Batch; 1]>::try_from(batches)
        .map_err(|batches| Refusal::malformed(format!("expected one batch, got {}", batches.len())))?;
    Ok(WalletMessage { group, batch })
}

fn encode_leader_message(reply: &LeaderMessage) -> Result<Bytes, Refusal> {
    let (kind, group, payload) = match reply {
        LeaderMessage::Response { group, response } => (RESPONSE_TAG, group, encode_response(response)),
        LeaderMessage::Notification { group, notification } => {
            (NOTIFICATION_TAG, group, encode_notification(notification))
        }
    };
    Ok(encode_frame(kind, *group, &payload.map_err(Refusal::malformed)?))
}

fn decode_leader_message(message: &[u8]) -> Result<LeaderMessage, Refusal> {
    let (kind, group, payload) = decode_frame(message)?;
    match kind {
        RESPONSE_TAG => Ok(LeaderMessage::Response {
            group,
            response: decode_response(payload).map_err(Refusal::malformed)?,
        }),
        NOTIFICATION_TAG => Ok(LeaderMessage::Notification {
            group,
            notification: decode_notification(payload).map_err(Refusal::malformed)?,
        }),
        other => {
            Err(Refusal::malformed(format!("expected a response or a notification, got type {other:#04x}")))
        }
    }
}

/// Joins the type byte, the group as four big-endian bytes, and the payload.
fn encode_frame(kind: u8, group: u32, payload: &[u8]) -> Bytes {
    [&[kind][..], &group.to_be_bytes(), payload].concat().into()
}

fn decode_frame(message: &[u8]) -> Result<(u8, u32, &[u8]), Refusal> {
    let ([kind, group @ ..], payload) = message.split_first_chunk::<5>().ok_or_else(|| {
        Refusal::malformed(format!("expected a type and a group, got {} bytes", message.len()))
    })?;
    Ok((*kind, u32::from_be_bytes(*group), payload))
}

#[cfg(test)]
#[path = "wallet_test.rs"]
mod tests;
