//! Serves one client request on a connection, and bridges requests for input if only one side is stateless.
//!
//! ```text
//! session-based client            gateway            stateless server
//!       ◀── JSON-RPC request ────────┼◀── `input_required` ────
//!       ─── JSON-RPC response ──────▶┼─── the call + input ───▶
//!
//! stateless client                gateway            session-based server
//!       ◀── `input_required` ────────┼◀── JSON-RPC request ────   the call stays open
//!       ─── the call + input ───────▶┼─── JSON-RPC response ──▶   so the tool runs once
//! ```
//!
//! MCP has two generations. In the *session-based* one, a server that needs input sends the client a request of its
//! own, here called a *question*. In the *stateless* one, it responds with `input_required`, and the client repeats its
//! request with the input and the server's opaque `requestState`. A *principal* is a client's identity at one server.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};
use tollgate_api::mcp::{
    Fields, HEADER_MISMATCH, Kind, LOG_LEVEL_META, Message, REFUSED, Subject, add_stateless_fields,
    add_stateless_meta, downgrade_content, remove_stateless_meta,
};
use tollgate_pipeline::CheckedMessage;

use super::call::OpenCall;
use super::questions::{self, INPUT_TIMEOUT};
use super::waiters::Reply;
use super::{Client, Connection, Event, roots, streamable};
use crate::session::hash;
use crate::transport::{CALL_TIMEOUT, Failure, within};

/// The max number of input rounds in one call.
const MAX_ROUNDS: usize = 32;
/// A call's arguments up to this size are normalized before they are compared, so that formatting does not matter.
/// Longer ones are compared as text, because parsing can take many times their size in memory.
const MAX_NORMALIZED_BYTES: usize = 64 * 1024;
/// How long a call stays open after its session-based client disconnects. A disconnect does not cancel the call, but
/// the client may still send a cancellation.
const DISCONNECT_GRACE: Duration = Duration::from_secs(30);
/// The key of the only entry in `inputRequests`.
const INPUT_KEY: &str = "input";

/// A client's request in progress.
pub(super) struct Exchange {
    pub(super) client: Arc<Client>,
    /// The client's latest request. Its tool or prompt name is already the one that the server uses.
    pub(super) request: CheckedMessage,
    /// The stream of messages to the client. It is closed when the client disconnects.
    pub(super) events: mpsc::Sender<Event>,
    /// Notified by `notifications/cancelled`.
    pub(super) cancelled: Arc<Notify>,
}

impl Exchange {
    /// Runs the request until its response is sent or it is cancelled.
    pub(super) async fn run(&mut self, connection: &Arc<Connection>) -> Result<(), Failure> {
        let mut outgoing = self.request.clone();
        let mut has_fetched_headers = false;
        match (self.client.is_stateless, connection.is_stateless()) {
            (false, true) => add_stateless_meta(&mut outgoing, &self.client.capabilities),
            (true, false) => remove_stateless_meta(&mut outgoing),
            (false, false) | (true, true) => {}
        }
        // Only during these requests may the server ask the client for input.
        let can_ask = matches!(outgoing.method(), "tools/call" | "prompts/get" | "resources/read")
            || (outgoing.method() == "tasks/result" && !self.client.is_stateless);

        for _ in 0..MAX_ROUNDS {
            // If the client's input lists roots (directories), remove those that this server must not get.
            outgoing.edit_params(|params| {
                params.edit("inputResponses", |inputs| {
                    inputs.edit_objects(|input| roots::restrict(connection, input));
                });
            });
            let mut call = connection.start(outgoing.clone(), can_ask.then(|| Arc::clone(&self.client)))?;
            let Some(response) = self.relay(connection, &mut call).await? else { return Ok(()) };
            streamable::learn_param_headers(connection, outgoing.method(), &response);
            if response.error_code() == Some(HEADER_MISMATCH) && !has_fetched_headers {
                // A tool can require some of its arguments to be repeated in HTTP headers. The gateway's list of them
                // is missing or stale, so fetch it and try once more.
                has_fetched_headers = true;
                streamable::fetch_param_headers(connection).await;
                continue;
            }

            // A stateless client handles `input_required` itself.
            let required = if self.client.is_stateless { None } else { response.input_required() };
            let Some(required) = required else {
                self.respond(connection, response).await;
                return Ok(());
            };
            let Some(inputs) = self.request_input(connection, &required).await? else { return Ok(()) };
            add_input(&mut outgoing, &inputs, &required);
        }
        Err(too_many_rounds())
    }

    /// Relays messages to the client until the response arrives. Returns `None` if the client has given up.
    async fn relay(
        &mut self,
        connection: &Arc<Connection>,
        call: &mut OpenCall,
    ) -> Result<Option<Message>, Failure> {
        let mut rounds = 0;
        loop {
            let message = tokio::select! {
                message = within(CALL_TIMEOUT, call.next()) => message?,
                () = self.cancelled.notified() => return Ok(None),
                () = self.events.closed() => {
                    self.wait_for_cancellation(call).await;
                    return Ok(None);
                }
            };
            match message.kind() {
                Kind::Response => return Ok(Some(message)),
                Kind::Request { .. } if self.client.is_stateless => {
                    // A stateless client cannot receive a request, so it gets the question as `input_required`.
                    let answer = self.suspend(connection, &message, &mut rounds).await;
                    questions::answer(connection, call.id, response_to(&message, answer.as_ref()));
                    if answer.is_none() {
                        return if rounds > MAX_ROUNDS { Err(too_many_rounds()) } else { Ok(None) };
                    }
                }
                Kind::Request { .. } => self.send(message).await,
                Kind::Notification { .. } => {
                    if let Some(notification) = self.notification_for_client(message) {
                        self.send(notification).await;
                    }
                }
            }
        }
    }

    /// Adapts a server's notification to the client. Returns `None` if the client does not want it.
    fn notification_for_client(&self, mut message: Message) -> Option<Message> {
        let meta = self.request.meta();
        if message.method() == "notifications/progress" {
            // Progress goes only to a client that asked for it, under the client's own token.
            let token = meta.get("progressToken")?;
            message.edit_params(|params| params.set("progressToken", token));
            return Some(message);
        }
        if !self.client.is_stateless {
            return Some(message);
        }
        // A stateless client gets only logs, and only if its request has a log level.
        let is_requested_log =
            message.method() == "notifications/message" && meta.get(LOG_LEVEL_META).is_some();
        is_requested_log.then_some(message)
    }

    /// Handles a disconnect. Dropping an open call cancels it, which is right for a stateless client. For a
    /// session-based client, this waits up to `DISCONNECT_GRACE` for the response or a cancellation. If neither comes,
    /// it abandons the call, which leaves it running at the server.
    async fn wait_for_cancellation(&self, call: &mut OpenCall) {
        call.disconnect();
        if self.client.is_stateless || call.has_ended() {
            return;
        }
        let response =
            async { while call.next().await.is_ok_and(|message| *message.kind() != Kind::Response) {} };
        tokio::select! {
            () = response => return,
            () = self.cancelled.notified() => return,
            () = sleep(DISCONNECT_GRACE) => {}
        }
        call.abandon();
    }

    /// Ends the stateless client's request with `input_required`, and waits for the client to repeat it with the
    /// answer. The repeated request replaces the current one. If it lacks the answer, the client is asked again. Each
    /// `requestState` works only once, so an answer cannot reach another question.
    ///
    /// Returns `None` if the client has given up, or if `rounds` has passed `MAX_ROUNDS`.
    async fn suspend(
        &mut self,
        connection: &Connection,
        question: &Message,
        rounds: &mut usize,
    ) -> Option<Fields> {
        let broker = &connection.broker;
        let mut request = Fields::default();
        request.set("method", question.method());
        request.set("params", &question.params());
        loop {
            *rounds += 1;
            if *rounds > MAX_ROUNDS || self.events.is_closed() {
                return None;
            }
            let waiter =
                broker.state.waiters.register(broker, call_owner(&self.client.principal, &self.request));
            let mut requests = Fields::default();
            let mut result = Fields::default();
            requests.set(INPUT_KEY, &request);
            result.set("resultType", "input_required");
            result.set("inputRequests", &requests);
            result.set("requestState", &waiter.id.to_request_state(&broker.state.cipher));
            self.send(Message::result(self.request.id_or_null(), &result)).await;

            // From now on, events go to the stream of the repeated request.
            let Reply { message, events } = timeout(INPUT_TIMEOUT, waiter.reply()).await.ok()??;
            self.events = events?;
            self.request = message;
            let _client_may_be_gone = self.events.send(Event::Ready(broker.node_id())).await;
            if let Some(answer) =
                self.request.params().object("inputResponses").and_then(|all| all.object(INPUT_KEY))
            {
                return Some(answer);
            }
        }
    }

    /// Sends a stateless server's `inputRequests` to a session-based client. Returns `None` if the client has given up.
    async fn request_input(
        &self,
        connection: &Connection,
        required: &Fields,
    ) -> Result<Option<Fields>, Failure> {
        let broker = &connection.broker;
        let requests = required.object("inputRequests").unwrap_or_default();
        let ask = |(name, request): (String, Fields)| async move {
            let waiter = broker.state.waiters.register(broker, self.client.principal.clone());
            let method = request.text("method");
            let params = request.object("params").unwrap_or_default();
            self.send(Message::request(&waiter.id.to_string(), &method.unwrap_or_default(), &params)).await;
            let result = waiter.reply().await.and_then(|reply| reply.message.result_fields());
            let declined = || Failure::NotSent("the client did not provide the requested input".to_owned());
            Ok((name, result.ok_or_else(declined)?))
        };
        let answers =
            try_join_all(requests.objects().take(super::MAX_QUESTIONS).map(ask).collect::<Vec<_>>());

        let answers = tokio::select! {
            answers = within(INPUT_TIMEOUT, answers) => answers?,
            () = self.cancelled.notified() => return Ok(None),
            () = self.events.closed() => return Ok(None),
        };

        let mut inputs = Fields::default();
        for (name, answer) in answers {
            inputs.set(&name, &answer);
        }
        Ok(Some(inputs))
    }

    /// Adapts the server's final response to the client's ID and protocol version, and sends it.
    async fn respond(&self, connection: &Connection, mut response: Message) {
        let method = self.request.method();
        // The subscription was recorded before the request was sent, so undo it if the server refused.
        if method == "resources/subscribe" && response.error().is_some() {
            let uri = self.request.params().text("uri").unwrap_or_default();
            connection.subscriptions.remove(&self.client.id, &uri);
        }
        connection.mux.lock().record_task(&self.request, &response);
        response.set_id(self.request.id_or_null());
        if self.client.is_stateless && !connection.is_stateless() {
            add_stateless_fields(method, &mut response);
        }
        downgrade_content(&self.client.version, &mut response);
        self.send(response).await;
    }

    /// Responds with an empty result, without the server.
    pub(super) async fn acknowledge(&self, connection: &Connection) {
        self.respond(connection, Message::result(self.request.id_or_null(), &json!({}))).await;
    }

    async fn send(&self, message: Message) {
        let _client_may_be_gone = self.events.send(Event::Message(message)).await;
    }
}

/// Prepares a request for its repetition: adds the client's `inputs`, and the `requestState` from the server's
/// `input_required` result.
fn add_input(request: &mut CheckedMessage, inputs: &Fields, required: &Fields) {
    let mut params = request.params();
    params.set("inputResponses", inputs);
    match required.get("requestState") {
        Some(state) => params.set("requestState", state),
        None => params.remove("requestState"),
    }
    request.set_params(&params);
}

/// The response to a server's question: the stateless client's answer, or an error if it gave none.
fn response_to(question: &Message, answer: Option<&Fields>) -> CheckedMessage {
    match answer {
        // The answer counts as checked, because it is a part of the checked request that has resumed the call.
        Some(result) => CheckedMessage::result(question.id_or_null(), result),
        None => CheckedMessage::failure(question.id_or_null(), REFUSED, "the client did not respond"),
    }
}

/// Identifies who may continue a suspended call: the same principal, with the same request.
pub(super) fn call_owner(principal: &str, request: &Message) -> String {
    let subject = Subject::of(request);
    let params = request.params();
    let raw = params.get("arguments").map_or("null", |raw| raw.get());
    let arguments = if raw.len() <= MAX_NORMALIZED_BYTES {
        serde_json::from_str::<Value>(raw).unwrap_or_default().to_string()
    } else {
        raw.to_owned()
    };
    hash([principal, request.method(), subject.as_ref().map_or("", Subject::text), &arguments])
}

fn too_many_rounds() -> Failure {
    Failure::Invalid(format!("it requested input more than {MAX_ROUNDS} times"))
}
