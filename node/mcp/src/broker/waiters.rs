//! The calls on this node that wait for a separate HTTP request from their client: a cancellation, or the answer to a
//! *question*, which is a server's request for input. That HTTP request can arrive at any node.
//!
//! A stateless client cannot receive a question. Its call is *suspended* instead: it gets an `input_required` result,
//! and repeats the request with the answer and that result's `requestState`.

use std::fmt;
use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::Mutex;
use serde_json::value::RawValue;
use tokio::sync::{Notify, mpsc, oneshot};
use tollgate_api::mcp::Message;
use tollgate_pipeline::CheckedMessage;

use super::{Broker, Event};
use crate::session::StateCipher;

/// The encryption scope of `requestState`. It is not a valid route name.
const STATE_SCOPE: &str = "requestState";

/// Identifies a client's request.
#[derive(Clone, PartialEq, Eq, Hash)]
struct RequestKey {
    session: String,
    /// The request's ID, as JSON.
    request: String,
}

/// A question that waits for its reply.
struct Pending {
    /// Who may reply.
    owner: String,
    sender: oneshot::Sender<Reply>,
}

/// The open questions and the cancellable requests of this node.
#[derive(Default)]
pub(crate) struct Waiters {
    /// The open questions, by token.
    questions: Mutex<HashMap<u64, Pending>>,
    /// The signal that cancels each running request.
    running: Mutex<HashMap<RequestKey, Arc<Notify>>>,
}

/// Identifies a question to a client, as `tollgate:HEX:DECIMAL`. Nodes of earlier releases parse this text too, and
/// offer the response to every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuestionId {
    /// A random number, which is the `HEX` part. The node's ID is the `DECIMAL` part.
    token: u64,
    /// The node that waits. `None` if it runs an earlier release, whose IDs do not name the node.
    pub node: Option<u64>,
}

/// A client's response, or the request that continues a suspended call and the channel for its events.
pub(super) struct Reply {
    pub(super) message: CheckedMessage,
    pub(super) events: Option<mpsc::Sender<Event>>,
}

/// Waits for one reply. Dropping it withdraws the question.
pub(super) struct Waiter {
    pub(super) id: QuestionId,
    broker: Broker,
    reply: oneshot::Receiver<Reply>,
}

/// Makes a request cancellable until it is dropped.
pub(super) struct Running {
    pub(super) cancelled: Arc<Notify>,
    broker: Broker,
    key: RequestKey,
}

impl Waiters {
    /// Registers a question that only `owner` may answer.
    pub(super) fn register(&self, broker: &Broker, owner: String) -> Waiter {
        let id = QuestionId { token: rand::random(), node: Some(broker.node_id()) };
        let (sender, reply) = oneshot::channel();
        self.questions.lock().insert(id.token, Pending { owner, sender });
        Waiter { id, broker: broker.clone(), reply }
    }

    /// Returns `false` if no question of an accepted owner has this ID.
    pub(super) fn deliver(&self, id: QuestionId, is_owner: impl Fn(&String) -> bool, reply: Reply) -> bool {
        let mut questions = self.questions.lock();
        if !questions.get(&id.token).is_some_and(|pending| is_owner(&pending.owner)) {
            return false;
        }
        questions.remove(&id.token).is_some_and(|pending| pending.sender.send(reply).is_ok())
    }

    /// Ends the wait for a question without a reply.
    pub(super) fn withdraw(&self, id: QuestionId) {
        self.questions.lock().remove(&id.token);
    }

    /// Makes a request cancellable for as long as the result is kept.
    pub(super) fn track(&self, broker: &Broker, session: &str, request: &RawValue) -> Running {
        let key = RequestKey { session: session.to_owned(), request: request.get().to_owned() };
        let cancelled = Arc::new(Notify::new());
        self.running.lock().insert(key.clone(), Arc::clone(&cancelled));
        Running { cancelled, broker: broker.clone(), key }
    }

    /// Cancels all requests of a session that run on this node.
    pub(crate) fn cancel_all(&self, session: &str) {
        for (key, cancelled) in self.running.lock().iter() {
            if key.session == session {
                cancelled.notify_one();
            }
        }
    }

    /// Returns `false` if the request is not running on this node.
    pub(crate) fn cancel(&self, session: &str, request: &str) -> bool {
        let running = self.running.lock();
        let key = RequestKey { session: session.to_owned(), request: request.to_owned() };
        let Some(cancelled) = running.get(&key) else { return false };
        cancelled.notify_one();
        true
    }
}

impl Waiter {
    pub(super) async fn reply(mut self) -> Option<Reply> {
        (&mut self.reply).await.ok()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.broker.state.waiters.withdraw(self.id);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut running = self.broker.state.waiters.running.lock();
        // The client may have reused the ID.
        if running.get(&self.key).is_some_and(|cancelled| Arc::ptr_eq(cancelled, &self.cancelled)) {
            running.remove(&self.key);
        }
    }
}

impl QuestionId {
    /// The question that a message is or answers, if the gateway sent it.
    pub(crate) fn of_message(message: &Message) -> Option<Self> {
        Self::parse(&serde_json::from_str::<String>(message.id()?.get()).ok()?)
    }

    /// The question that a stateless client's `requestState` refers to, if the gateway issued it.
    pub(crate) fn of_request_state(cipher: &StateCipher, state: &str) -> Option<Self> {
        Self::parse(&cipher.decrypt::<String>(STATE_SCOPE, state)?)
    }

    /// The `requestState` for this question. It is encrypted, so that it differs from the state of a server that is
    /// itself a Tollgate.
    pub(super) fn to_request_state(self, cipher: &StateCipher) -> String {
        cipher.encrypt(STATE_SCOPE, &self.to_string())
    }

    fn parse(text: &str) -> Option<Self> {
        let (token, node) = text.strip_prefix("tollgate:")?.split_once(':')?;
        // A node's ID is padded to 20 digits. Earlier releases put a shorter number there.
        let node = if node.len() == 20 { node.parse().ok() } else { None };
        Some(Self { token: u64::from_str_radix(token, 16).ok()?, node })
    }
}

impl fmt::Display for QuestionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tollgate:{:x}:{:020}", self.token, self.node.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_names_its_node_unless_a_released_node_issued_it() {
        let id = QuestionId { token: 0xab, node: Some(3) };
        assert_eq!(QuestionId::parse(&id.to_string()), Some(id));
        assert_eq!(QuestionId::parse("tollgate:ab:3"), Some(QuestionId { node: None, ..id }));
        assert_eq!(QuestionId::parse("0:7"), None);
    }
}
