//! Decides which of a connection's calls and listeners receives a message from the server.
//!
//! A *call* is a client's open request. A *listener* is a client's stream for the messages that belong to no request. A
//! *question* is a request from the server to a client, such as elicitation.
//!
//! A *task* is long-running work that a server continues after its response. A *principal* is a client's identity at
//! one server. A *stateless* client uses the MCP version without sessions, in which it cannot receive requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::{ACKNOWLEDGED, Fields, Message, SUBSCRIPTION_META};

use super::subscriptions::Subscriptions;
use super::{Client, MAX_QUESTIONS, QuestionId, Transport};
use crate::transport::negotiate::request_id;

/// The max number of open calls on one connection.
const MAX_CALLS: usize = 1_000;
/// The max number of messages queued for one call or listener. A slower client loses notifications.
const INBOX_CAPACITY: usize = 1_024;
/// The max time that a task keeps its connection open.
const MAX_TASK_TTL: Duration = Duration::from_hours(1);
/// A call counts as recent for this long after the server got its request, or the answer to its question. See
/// `guess_call`.
const RECENT_WORK: Duration = Duration::from_secs(1);

/// The calls and listeners of one connection, by their request ID at the server.
pub(super) struct Mux {
    next_id: u64,
    calls: BTreeMap<u64, CallEntry>,
    listeners: BTreeMap<u64, Listener>,
    /// The server's open requests, by the server's ID.
    questions: BTreeMap<String, Question>,
    /// When each task whose result has not been fetched expires. The connection stays open for it.
    tasks: BTreeMap<String, Instant>,
    last_used: Instant,
    /// Whether the connection is to a stdio server that several principals use.
    is_shared: bool,
}

/// A server's request that waits for a client's response.
struct Question {
    recipient: Recipient,
    /// The ID under which the client got the request.
    id: QuestionId,
}

/// A client's request that waits for the server's response.
struct CallEntry {
    /// Set if the client can receive the server's requests and logs during this call.
    client: Option<Arc<Client>>,
    inbox: mpsc::Sender<Message>,
    /// When the server got this call's request, or the latest answer to a question. `None` while a question is open.
    working_since: Option<Instant>,
    /// Whether this is the gateway's own subscription to notifications, which does not keep the connection in use.
    is_background: bool,
}

/// A client's stream for the messages that belong to no request.
struct Listener {
    client: Arc<Client>,
    inbox: mpsc::Sender<Message>,
    /// The notifications that a stateless client has selected.
    filter: Option<Fields>,
}

/// The call or listener that receives a request from the server.
pub(super) struct Recipient {
    pub(super) id: u64,
    pub(super) client: Arc<Client>,
    pub(super) inbox: mpsc::Sender<Message>,
}

impl Mux {
    pub(super) fn new(transport: &Transport) -> Self {
        let (next_id, is_shared) = match transport {
            Transport::Stdio(_, installed) => (0, installed.program.is_shared),
            // A server without sessions cannot tell connections apart, so each one starts at a random request ID.
            Transport::Sse(_) | Transport::Http(_) => (request_id(), false),
        };
        Self {
            next_id,
            calls: BTreeMap::new(),
            listeners: BTreeMap::new(),
            questions: BTreeMap::new(),
            tasks: BTreeMap::new(),
            last_used: Instant::now(),
            is_shared,
        }
    }

    /// Returns the call's ID and its messages, or `None` at the limit.
    pub(super) fn add_call(
        &mut self,
        method: &str,
        client: Option<Arc<Client>>,
    ) -> Option<(u64, mpsc::Receiver<Message>)> {
        if self.calls.len() >= MAX_CALLS {
            return None;
        }
        let (inbox, messages) = mpsc::channel(INBOX_CAPACITY);
        let is_background = method == tollgate_api::mcp::LISTEN;
        self.next_id += 1;
        self.calls.insert(
            self.next_id,
            CallEntry { client, inbox, working_since: Some(Instant::now()), is_background },
        );
        Some((self.next_id, messages))
    }

    pub(super) fn add_listener(
        &mut self,
        client: Arc<Client>,
        filter: Option<Fields>,
    ) -> (u64, mpsc::Receiver<Message>) {
        let (inbox, messages) = mpsc::channel(INBOX_CAPACITY);
        self.next_id += 1;
        self.listeners.insert(self.next_id, Listener { client, inbox, filter });
        (self.next_id, messages)
    }

    /// Removes a call or a listener.
    pub(super) fn remove(&mut self, id: u64) {
        if self.calls.remove(&id).is_some() {
            self.last_used = Instant::now();
        }
        self.listeners.remove(&id);
    }

    pub(super) fn has_listeners(&self) -> bool {
        !self.listeners.is_empty()
    }

    /// When the last call ended. `None` while a call or a task is open.
    pub(super) fn unused_since(&self) -> Option<Instant> {
        let has_task = self.tasks.values().any(|expiry| *expiry > Instant::now());
        (!has_task && self.calls.values().all(|call| call.is_background)).then_some(self.last_used)
    }

    /// Delivers a response, which is the call's last message.
    pub(super) fn respond(&mut self, response: Message) {
        if let Some(call) = number(response.id()).and_then(|id| self.calls.get_mut(&id)) {
            call.client = None;
            let _has_room_or_is_gone = call.inbox.try_send(response);
        }
    }

    /// Stops passing the server's requests and logs to a call whose client has disconnected.
    pub(super) fn disconnect(&mut self, id: u64) {
        self.calls.entry(id).and_modify(|call| call.client = None);
    }

    /// Selects the receiver of a server's request: the call that it most likely belongs to, or else the newest listener
    /// that can receive requests. A selected call is marked as waiting for an answer until `end_question`. `origin` is
    /// the call on whose stream the request arrived. Only Streamable HTTP has such streams.
    pub(super) fn recipient(&mut self, origin: Option<u64>) -> Option<Recipient> {
        if let Some(id) = self.guess_call(origin)
            && let Some(call) = self.calls.get_mut(&id)
        {
            call.working_since = None;
            return Some(Recipient { id, client: call.client.clone()?, inbox: call.inbox.clone() });
        }
        let (id, listener) = self.listeners.iter().rfind(|(_, listener)| !listener.client.is_stateless)?;
        Some(Recipient { id: *id, client: Arc::clone(&listener.client), inbox: listener.inbox.clone() })
    }

    /// The call that a server's message most likely belongs to. If it arrived on the stream of the call `origin`, it
    /// belongs to that call. Otherwise this guesses:
    /// - Among recent calls, the one that the server got first, because a server usually starts calls in order.
    /// - Without a recent call, the one that the server got last.
    /// - If all calls wait for an answer, the newest.
    fn guess_call(&self, origin: Option<u64>) -> Option<u64> {
        let mut calls = self.calls.iter().filter(|(_, call)| call.client.is_some());
        if let Some(origin) = origin {
            return calls.any(|(id, _)| *id == origin).then_some(origin);
        }
        let working = calls.clone().filter_map(|(id, call)| Some((call.working_since?, *id)));
        let recent = working.clone().filter(|(since, _)| since.elapsed() < RECENT_WORK);
        if let Some((_, oldest_recent)) = recent.min() {
            return Some(oldest_recent);
        }
        if let Some((_, newest)) = working.max() {
            return Some(newest);
        }
        calls.next_back().map(|(id, _)| *id)
    }

    /// Remembers where a server's request went, in case the server cancels it.
    pub(super) fn add_question(&mut self, server_id: &RawValue, recipient: Recipient, id: QuestionId) {
        self.questions.insert(server_id.get().to_owned(), Question { recipient, id });
    }

    /// The open requests of the server that went to a call.
    pub(super) fn questions_of(&self, call: u64) -> Vec<QuestionId> {
        self.questions
            .values()
            .filter(|question| question.recipient.id == call)
            .map(|question| question.id)
            .collect()
    }

    /// Tracks the task that a request has started or finished.
    pub(super) fn record_task(&mut self, request: &Message, response: &Message) {
        let now = Instant::now();
        if request.method().starts_with("tasks/") {
            // A session-based client fetches a task's result separately, with `tasks/result`.
            if reports_task_end(response) || request.method() == "tasks/result" {
                self.tasks.remove(&request.params().text("taskId").unwrap_or_default());
            }
            return;
        }

        // Any other request may have started a task. Protocol versions differ in whether the task's fields are nested
        // in `task`, and in the name of its lifetime.
        let Some(result) = response.result_fields() else { return };
        let task = result.object("task").unwrap_or(result);
        let Some(id) = task.text("taskId") else { return };
        let ttl = task.number("ttl").or(task.number("ttlMs")).map_or(MAX_TASK_TTL, Duration::from_millis);
        self.tasks.retain(|_, expiry| *expiry > now);
        if self.tasks.len() < MAX_CALLS {
            self.tasks.insert(id, now + ttl.min(MAX_TASK_TTL));
        }
    }

    /// Forgets a question whose answer is being sent, and marks the call `recipient` as working again.
    pub(super) fn end_question(&mut self, server_id: &RawValue, recipient: u64) {
        self.questions.remove(server_id.get());
        if let Some(call) = self.calls.get_mut(&recipient) {
            call.working_since = Some(Instant::now());
        }
    }

    /// Delivers a notification to the calls and listeners that it concerns. `origin` is as in `recipient`.
    pub(super) fn notify(&self, mut message: Message, origin: Option<u64>, subscriptions: &Subscriptions) {
        // This field names the gateway's own subscription, which means nothing to a client.
        message.edit_meta(|meta| meta.remove(SUBSCRIPTION_META));
        match message.method() {
            // This confirms the gateway's own subscription, so no client needs it.
            ACKNOWLEDGED => {}
            "notifications/progress" => self.notify_progress(&message),
            "notifications/cancelled" => self.withdraw_question(message),
            _ => self.notify_clients(&message, origin, subscriptions),
        }
    }

    /// Delivers progress to its call. The gateway uses a call's ID as its progress token.
    fn notify_progress(&self, message: &Message) {
        if let Some(call) = self.call_of(message.params().get("progressToken")) {
            offer(&call.inbox, message);
        }
    }

    /// Tells a client that the server has cancelled a question. The client knows that question by another ID.
    fn withdraw_question(&self, mut message: Message) {
        let question = message.params().get("requestId").and_then(|id| self.questions.get(id.get()));
        if let Some(Question { recipient, id }) = question {
            message.edit_params(|params| params.set("requestId", &id.to_string()));
            offer(&recipient.inbox, &message);
        }
    }

    /// Delivers a notification that names no call. List changes and resource updates are *public*: they concern every
    /// client. The others, such as logs and task updates, are private to one principal.
    fn notify_clients(&self, message: &Message, origin: Option<u64>, subscriptions: &Subscriptions) {
        let method = message.method();
        let is_public = method.ends_with("/list_changed") || method == "notifications/resources/updated";
        // A shared server does not say which principal a private notification belongs to, so nobody gets it.
        if self.is_shared && !is_public {
            return;
        }
        let call =
            if self.is_shared { None } else { self.guess_call(origin).and_then(|id| self.calls.get(&id)) };
        // A private notification on a call's own stream goes only to that call.
        if origin.is_some()
            && !is_public
            && let Some(call) = call
        {
            return offer(&call.inbox, message);
        }

        // Any other goes to the listeners that want it, and to the call unless its client got it as a listener.
        let mut notified: Vec<&str> = Vec::new();
        for listener in self.listeners.values().filter(|listener| listener.wants(message, subscriptions)) {
            offer(&listener.inbox, message);
            notified.push(&listener.client.id);
        }
        let Some(call) = call else { return };
        let has_heard = call.client.as_ref().is_some_and(|client| notified.contains(&client.id.as_str()));
        if !has_heard {
            offer(&call.inbox, message);
        }
    }

    fn call_of(&self, id: Option<&RawValue>) -> Option<&CallEntry> {
        self.calls.get(&number(id)?)
    }
}

impl Listener {
    fn wants(&self, message: &Message, subscriptions: &Subscriptions) -> bool {
        match (message.method(), &self.filter) {
            ("notifications/resources/updated", _) => {
                message.params().text("uri").is_some_and(|uri| subscriptions.covers(&self.client.id, &uri))
            }
            (_, None) => true,
            ("notifications/tasks" | "notifications/tasks/status", Some(filter)) => {
                let ids = filter.list("taskIds").unwrap_or_default();
                let params = message.params();
                params.get("taskId").is_some_and(|id| ids.iter().any(|wanted| wanted.get() == id.get()))
            }
            (method, Some(filter)) => super::subscriptions::selects_list_change(filter, method),
        }
    }
}

/// Whether the response to a `tasks/*` request shows that the task is over: the request has failed, the task has failed
/// or was cancelled, or the response has the task's result.
fn reports_task_end(response: &Message) -> bool {
    let Some(result) = response.result_fields() else { return true };
    result.get("result").is_some() || matches!(result.text("status").as_deref(), Some("failed" | "cancelled"))
}

/// Parses a request ID. Some servers return a numeric ID as a string.
fn number(id: Option<&RawValue>) -> Option<u64> {
    id?.get().trim_matches('"').parse().ok()
}

/// Queues a notification, or drops it if the inbox is nearly full. The last `MAX_QUESTIONS + 1` places are kept for the
/// server's questions and its one response, which must not be lost.
fn offer(inbox: &mpsc::Sender<Message>, message: &Message) {
    if inbox.capacity() > MAX_QUESTIONS + 1 {
        let _receiver_may_be_gone = inbox.try_send(message.clone());
    }
}
