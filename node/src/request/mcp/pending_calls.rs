//! Routes MCP clients' responses to the calls that wait for them.
//!
//! The gateway sends requests, such as elicitations, to clients with sessions on behalf of stateless servers. Each
//! response is a separate HTTP request that can arrive at any node.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::Message;

use crate::member::Member;
use crate::peer::PeerRequest;

/// Prefix of the IDs of requests that the gateway sends to clients.
const ID_PREFIX: &str = "tollgate:";
/// How long other nodes have to report whether one of their calls was waiting for a client's response.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// A client's response: the index of the request within its call, and the message.
type IndexedResponse = (usize, Message);

/// The calls on this node that are waiting for client responses.
#[derive(Clone, Default)]
pub(crate) struct PendingCalls(Arc<Mutex<HashMap<u64, mpsc::Sender<IndexedResponse>>>>);

/// Receives the client responses for one call. Dropping it unregisters the call.
pub(super) struct PendingCall {
    call: u64,
    registry: PendingCalls,
    responses: mpsc::Receiver<IndexedResponse>,
}

impl PendingCalls {
    /// Registers a call that expects `count` responses.
    pub(super) fn register(&self, count: usize) -> PendingCall {
        let (sender, responses) = mpsc::channel(count.max(1));
        let call = rand::random();
        self.lock_calls().insert(call, sender);
        PendingCall { call, registry: self.clone(), responses }
    }

    /// Whether `message` responds to a request that the gateway itself sent.
    pub(super) fn is_gateway_response(message: &Message) -> bool {
        parse_id(message).is_some()
    }

    /// Delivers a response to the waiting call, on this node or another. Returns `false` if no call is waiting for it.
    pub(super) async fn deliver(&self, message: &Message, member: &Member) -> bool {
        if self.deliver_locally(message) {
            return true;
        }
        let Ok(response) = serde_json::from_slice(&message.to_json()) else { return false };
        let request = PeerRequest::McpResponse(response).encode();
        let query = member.node.inquiry().clone().query_all(request, PEER_TIMEOUT);
        let replies = member.runtime().spawn(query).await.unwrap_or_default();
        replies.iter().any(|reply| reply.response.as_ref().is_ok_and(|response| &response[..] == DELIVERED))
    }

    /// Delivers a client's response that another node received. Returns the reply to that node.
    pub(crate) fn deliver_from_peer(&self, response: &RawValue) -> Vec<u8> {
        let is_delivered =
            Message::read(response.get().as_bytes()).is_ok_and(|message| self.deliver_locally(&message));
        if is_delivered { DELIVERED.to_vec() } else { b"false".to_vec() }
    }

    fn deliver_locally(&self, message: &Message) -> bool {
        let Some((call, number)) = parse_id(message) else { return false };
        self.lock_calls().get(&call).is_some_and(|sender| sender.try_send((number, message.clone())).is_ok())
    }

    fn lock_calls(&self) -> MutexGuard<'_, HashMap<u64, mpsc::Sender<IndexedResponse>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const DELIVERED: &[u8] = b"true";

impl PendingCall {
    /// The JSON-RPC ID for this call's request with index `number`.
    pub(super) fn id(&self, number: usize) -> String {
        format!("{ID_PREFIX}{:x}:{number}", self.call)
    }

    /// Waits for the next response.
    pub(super) async fn next(&mut self) -> Option<IndexedResponse> {
        self.responses.recv().await
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        self.registry.lock_calls().remove(&self.call);
    }
}

fn parse_id(message: &Message) -> Option<(u64, usize)> {
    let id: String = serde_json::from_str(message.id()?.get()).ok()?;
    let (call, number) = id.strip_prefix(ID_PREFIX)?.split_once(':')?;
    Some((u64::from_str_radix(call, 16).ok()?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_is_delivered_to_its_pending_call() {
        let pending = PendingCalls::default();
        let mut waiting = pending.register(2);
        let response = |id: &str| {
            let text = format!(r#"{{"jsonrpc":"2.0","id":"{id}","result":{{"action":"accept"}}}}"#);
            Message::read(text.as_bytes()).unwrap()
        };
        let deliver_from_peer = |message: &Message| {
            pending.deliver_from_peer(&serde_json::from_slice::<Box<RawValue>>(&message.to_json()).unwrap())
        };
        assert!(pending.deliver_locally(&response(&waiting.id(1))));
        assert_eq!(deliver_from_peer(&response(&waiting.id(0))), b"true");
        assert_eq!(deliver_from_peer(&response("tollgate:0:0")), b"false");
        assert_eq!([waiting.next().await.unwrap().0, waiting.next().await.unwrap().0], [1, 0]);
        let late = response(&waiting.id(0));
        drop(waiting);
        assert!(!pending.deliver_locally(&late));
    }
}
