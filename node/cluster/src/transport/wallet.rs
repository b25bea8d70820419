//! The stream between a node's wallet and the leader. The wallet sends batches; the leader sends responses and lease
//! notifications. Payloads use the wire encoding of `tollgate-ratelimit`.
//!
//! A message consists of a type byte, the sender's version of this stream, and the payload. A batch is encoded as a log
//! command, so it has the same version as the log.
//!
//! Releases up to 0.3.0 send the version 0, and ignore the one that they receive. The leader responds in the version of
//! the batch. From version 1 on, a response's payload starts with its [`Conditions`], as two big-endian numbers.

use std::time::Duration;

use bytes::{Buf as _, Bytes};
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

/// Whether the responses to a wallet have [`Conditions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamVersion {
    /// They do not, because the wallet's release cannot decode that.
    WithoutConditions = 0,
    /// They do.
    WithConditions = 1,
}

/// What decides how long the receiver of a response may go on with the configuration that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conditions {
    /// The revision of the configuration when the batch was applied, or a later one. A regional group has none, and
    /// sends 0.
    pub revision: u64,
    /// The partition timeout, as far as the leader knows.
    pub partition_ms: u64,
}

/// A message from a wallet to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalletMessage {
    /// The version in which the wallet wants its response.
    pub version: StreamVersion,
    /// The wallet's lease requests and usage.
    pub batch: Batch,
}

/// A message from the leader to a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderMessage {
    /// The response to a batch.
    Response {
        /// The leader's response.
        response: BatchResponse,
        /// `None` if the leader or the wallet runs an older release.
        conditions: Option<Conditions>,
    },
    /// A hint that a lease has changed, for example that quota may be available again.
    Notification(LeaseNotification),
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
    Ok(encode_frame(BATCH_TAG, request.version, &command))
}

fn decode_wallet_message(message: &[u8]) -> Result<WalletMessage, Refusal> {
    let (kind, version, payload) = decode_frame(message)?;
    if kind != BATCH_TAG {
        return Err(Refusal::malformed(format!("expected a batch ({BATCH_TAG:#04x}), got type {kind:#04x}")));
    }
    let Command::Batches(batches) = decode_command(payload).map_err(Refusal::malformed)? else {
        return Err(Refusal::malformed("expected a batch, got another command"));
    };
    let [batch] = <[Batch; 1]>::try_from(batches)
        .map_err(|batches| Refusal::malformed(format!("expected one batch, got {}", batches.len())))?;
    Ok(WalletMessage { version, batch })
}

fn encode_leader_message(reply: &LeaderMessage) -> Result<Bytes, Refusal> {
    match reply {
        LeaderMessage::Response { response, conditions } => {
            let response = encode_response(response).map_err(Refusal::malformed)?;
            let Some(Conditions { revision, partition_ms }) = conditions else {
                return Ok(encode_frame(RESPONSE_TAG, StreamVersion::WithoutConditions, &response));
            };
            let payload = [&revision.to_be_bytes()[..], &partition_ms.to_be_bytes(), &response].concat();
            Ok(encode_frame(RESPONSE_TAG, StreamVersion::WithConditions, &payload))
        }
        LeaderMessage::Notification(notification) => {
            let payload = encode_notification(notification).map_err(Refusal::malformed)?;
            Ok(encode_frame(NOTIFICATION_TAG, StreamVersion::WithoutConditions, &payload))
        }
    }
}

fn decode_leader_message(message: &[u8]) -> Result<LeaderMessage, Refusal> {
    let (kind, version, payload) = decode_frame(message)?;
    match kind {
        RESPONSE_TAG => decode_response_message(version, payload),
        NOTIFICATION_TAG => {
            Ok(LeaderMessage::Notification(decode_notification(payload).map_err(Refusal::malformed)?))
        }
        other => {
            Err(Refusal::malformed(format!("expected a response or a notification, got type {other:#04x}")))
        }
    }
}

fn decode_response_message(version: StreamVersion, mut payload: &[u8]) -> Result<LeaderMessage, Refusal> {
    let conditions = match version {
        StreamVersion::WithoutConditions => None,
        StreamVersion::WithConditions => {
            let revision = payload.try_get_u64().map_err(Refusal::malformed)?;
            let partition_ms = payload.try_get_u64().map_err(Refusal::malformed)?;
            Some(Conditions { revision, partition_ms })
        }
    };
    let response = decode_response(payload).map_err(Refusal::malformed)?;
    Ok(LeaderMessage::Response { response, conditions })
}

/// Joins the type byte, the version as four big-endian bytes, and the payload.
fn encode_frame(kind: u8, version: StreamVersion, payload: &[u8]) -> Bytes {
    [&[kind][..], &(version as u32).to_be_bytes(), payload].concat().into()
}

/// A version that is newer than this release counts as the newest that it knows.
fn decode_frame(message: &[u8]) -> Result<(u8, StreamVersion, &[u8]), Refusal> {
    let ([kind, version @ ..], payload) = message.split_first_chunk::<5>().ok_or_else(|| {
        Refusal::malformed(format!("expected a type and a version, got {} bytes", message.len()))
    })?;
    let version = match u32::from_be_bytes(*version) {
        0 => StreamVersion::WithoutConditions,
        1.. => StreamVersion::WithConditions,
    };
    Ok((*kind, version, payload))
}

#[cfg(test)]
#[path = "wallet_test.rs"]
mod tests;
