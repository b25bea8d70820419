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
const MARK: &str = "tollgate:";
/// How long other nodes have to report whether they are waiting for a response.
const WITHIN: Duration = Duration::from_secs(2);

/// A client's response: the index of the request within its call, and the message.
type Answered = (usize, Message);

/// The calls on this node that are waiting for client responses.
#[derive(Clone, Default)]
pub(crate) struct Questions(Arc<Mutex<HashMap<u64, mpsc::Sender<Answered>>>>);

/// Receives the client responses for one call. Dropping it unregisters the call.
pub(super) struct Waiting {
    call: u64,
    questions: Questions,
    answers: mpsc::Receiver<Answered>,
}

impl Questions {
    /// Registers a call that expects `count` responses.
    pub(super) fn wait(&self, count: usize) -> Waiting {
        let (to, answers) = mpsc::channel(count.max(1));
        let call = rand::random();
        self.all().insert(call, to);
        Waiting { call, questions: self.clone(), answers }
    }

    /// Whether `message` responds to a request that the gateway itself sent.
    pub(super) fn are_meant(message: &Message) -> bool {
        place_of(message).is_some()
    }

    /// Delivers a response to the waiting call, on this node or another. Returns `false` if no call is waiting for it.
    pub(super) async fn deliver(&self, message: &Message, member: &Member) -> bool {
        if self.take(message) {
            return true;
        }
        let Ok(response) = serde_json::from_slice(&message.to_json()) else { return false };
        let asked = member.node.inquiry().clone().ask(PeerRequest::McpResponse(response).encode(), WITHIN);
        let heard = member.runtime().spawn(asked).await.unwrap_or_default();
        heard.iter().any(|one| one.answer.as_ref().is_ok_and(|answer| &answer[..] == TAKEN))
    }

    /// Delivers a client's response that another node received. Returns the reply to that node.
    pub(crate) fn deliver_from_peer(&self, response: &RawValue) -> Vec<u8> {
        let is_taken = Message::read(response.get().as_bytes()).is_ok_and(|message| self.take(&message));
        if is_taken { TAKEN.to_vec() } else { b"false".to_vec() }
    }

    fn take(&self, message: &Message) -> bool {
        let Some((call, number)) = place_of(message) else { return false };
        self.all().get(&call).is_some_and(|to| to.try_send((number, message.clone())).is_ok())
    }

    fn all(&self) -> MutexGuard<'_, HashMap<u64, mpsc::Sender<Answered>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const TAKEN: &[u8] = b"true";

impl Waiting {
    /// The JSON-RPC ID for this call's request with index `number`.
    pub(super) fn id(&self, number: usize) -> String {
        format!("{MARK}{:x}:{number}", self.call)
    }

    /// Waits for the next response.
    pub(super) async fn next(&mut self) -> Option<Answered> {
        self.answers.recv().await
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.questions.all().remove(&self.call);
    }
}

fn place_of(message: &Message) -> Option<(u64, usize)> {
    let id: String = serde_json::from_str(message.id()?.get()).ok()?;
    let (call, number) = id.strip_prefix(MARK)?.split_once(':')?;
    Some((u64::from_str_radix(call, 16).ok()?, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_finds_the_call_that_waits() {
        let questions = Questions::default();
        let mut waiting = questions.wait(2);
        let answer = |id: &str| {
            let text = format!(r#"{{"jsonrpc":"2.0","id":"{id}","result":{{"action":"accept"}}}}"#);
            Message::read(text.as_bytes()).unwrap()
        };
        let told = |message: &Message| {
            questions.deliver_from_peer(&serde_json::from_slice::<Box<RawValue>>(&message.to_json()).unwrap())
        };
        assert!(questions.take(&answer(&waiting.id(1))));
        assert_eq!(told(&answer(&waiting.id(0))), b"true");
        assert_eq!(told(&answer("tollgate:0:0")), b"false");
        assert_eq!([waiting.next().await.unwrap().0, waiting.next().await.unwrap().0], [1, 0]);
        let late = answer(&waiting.id(0));
        drop(waiting);
        assert!(!questions.take(&late));
    }
}
