//! The operations that the broker runs for a client: connect, send a request, notify or listen. An operation is
//! serializable, so that it can be sent to the node that holds the connection, and it yields a stream of [`Event`]s.
//!
//! A *connection* is one that the gateway holds to an MCP server, possibly on another node than the client's. A
//! *principal* is a client's identity at one server. A *stateless* client or server uses the MCP version without
//! sessions. If a server asks a stateless client for input, the call is *suspended* until the client repeats it with
//! that input and the `requestState` that it was given.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tollgate_api::mcp::{Fields, Kind, Message};
use tollgate_pipeline::CheckedMessage;

use super::exchange::{Exchange, call_owner};
use super::waiters::Reply;
use super::{Broker, Closed, Connection, QuestionId, Transport, streamable, subscriptions};
use crate::session::BackendSession;
use crate::transport::{Failure, SHORT_TIMEOUT, Target};

/// The max number of events queued for a slow client.
const EVENT_QUEUE_CAPACITY: usize = 16;
/// The JSON-RPC error code for invalid parameters.
const INVALID_PARAMS: i64 = -32_602;

/// Work for the node that holds a connection.
#[derive(Serialize, Deserialize)]
pub(crate) enum Operation {
    /// Uses a connection, and opens it if needed.
    Use(Box<Spec>, Action),
    /// Delivers a client's response to a server's request, if that request went to one of `principals`. Produces
    /// [`Event::Ready`] if it was delivered.
    Respond { principals: Vec<String>, response: CheckedMessage },
    /// Continues a suspended call with a stateless client's input.
    Resume { principal: String, request: CheckedMessage },
}

/// What an operation does with its connection.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Only opens the connection. Produces [`Event::Ready`] and [`Event::Info`].
    Connect,
    /// Sends a request, and produces the server's messages up to its response.
    Request(CheckedMessage),
    /// Passes on a message that needs no response, if the connection is open.
    Notify(CheckedMessage),
    /// Streams the messages that belong to no request. A stateless client has a filter.
    Listen(Option<Fields>),
}

/// Describes a connection and its user.
#[derive(Serialize, Deserialize)]
pub(crate) struct Spec {
    pub target: Target,
    pub client: Client,
    /// The client's session, if the connection is for that session alone.
    pub session: Option<String>,
    /// The result of the client's own `initialize`, if the server issued no session ID. The first connection reuses it
    /// instead of repeating the handshake.
    pub(crate) negotiated: Option<BackendSession>,
}

/// A client, as one server's connection sees it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Client {
    /// The session's ID. Without a session, it differs for every request.
    pub id: String,
    pub principal: String,
    pub(crate) is_stateless: bool,
    pub version: String,
    /// As JSON, or empty if the client has none.
    pub(crate) capabilities: String,
}

/// The progress of an operation.
#[derive(Serialize, Deserialize)]
pub(crate) enum Event {
    /// The connection is open on the node with this ID.
    Ready(u64),
    /// The HTTP server has no sessions, so it does not matter which node connects to it.
    Sessionless,
    /// The server's description of itself.
    Info(Fields),
    Message(Message),
    Failed(Failure),
}

/// Dropping the stream tells the operation that its client has disconnected.
pub(crate) type Events = BoxStream<'static, Event>;

impl Operation {
    /// Starts the operation on this node.
    pub(super) fn start(self, broker: &Broker) -> Events {
        let (events, mut receiver) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let waiters = &broker.state.waiters;
        match self {
            Self::Use(spec, action) => {
                tokio::spawn(run(broker.clone(), spec, action, events));
            }
            Self::Respond { principals, response } => {
                // If nothing waits for this response, the event stream ends without an event.
                let id = QuestionId::of_message(&response);
                let reply = Reply { message: response, events: None };
                if id.is_some_and(|id| waiters.deliver(id, |owner| principals.contains(owner), reply)) {
                    return stream::iter([Event::Ready(broker.node_id())]).boxed();
                }
            }
            Self::Resume { principal, request } => {
                let state = request.params().text("requestState").unwrap_or_default();
                let id = QuestionId::of_request_state(&broker.state.cipher, &state);
                let owner = call_owner(&principal, &request);
                let expired = Message::failure(request.id_or_null(), INVALID_PARAMS, EXPIRED);
                // The suspended call takes over the sender, and produces this operation's events.
                let reply = Reply { message: request, events: Some(events) };
                if !id.is_some_and(|id| waiters.deliver(id, |other| *other == owner, reply)) {
                    return stream::iter([Event::Message(expired)]).boxed();
                }
            }
        }
        stream::poll_fn(move |cx| receiver.poll_recv(cx)).boxed()
    }

    /// Whether running the operation twice does no harm.
    pub(super) fn is_idempotent(&self) -> bool {
        // Of the requests, only lists are known to have no side effects.
        if let Self::Use(_, Action::Request(request)) = self {
            return request.method().ends_with("/list");
        }
        true
    }
}

/// The error for a `requestState` that no suspended call waits for.
const EXPIRED: &str = "requestState has expired, was already used, or belongs to another request; repeat the \
                       request without it";

/// Performs an action, and reports its failure as an event.
async fn run(broker: Broker, spec: Box<Spec>, action: Action, mut events: mpsc::Sender<Event>) {
    let result = match action {
        Action::Connect => describe(&broker, &spec, &events).await,
        Action::Notify(message) => return notify(&broker, &spec, message).await,
        Action::Listen(filter) => tokio::select! {
            result = listen(&broker, &spec, filter, &events) => result,
            () = events.closed() => Ok(()),
        },
        Action::Request(request) => {
            // Register the request, so that the client can cancel it for as long as `running` is alive.
            let running = broker.state.waiters.track(&broker, &spec.client.id, request.id_or_null());
            let client = Arc::new(spec.client.clone());
            let cancelled = Arc::clone(&running.cancelled);
            let mut exchange = Exchange { client, request, events, cancelled };
            let mut result = serve(&broker, &spec, &mut exchange).await;
            // The server has not run the request, so it is safe to repeat it once on a new connection.
            if matches!(result, Err(Failure::SessionLost)) {
                result = serve(&broker, &spec, &mut exchange).await;
            }
            // If the call was suspended, this is now the sender of the repeated request.
            events = exchange.events;
            result
        }
    };
    if let Err(failure) = result {
        let _client_may_be_gone = events.send(Event::Failed(failure)).await;
    }
}

/// Opens the connection, and sends the server's description of itself.
async fn describe(broker: &Broker, spec: &Spec, events: &mpsc::Sender<Event>) -> Result<(), Failure> {
    let connection = broker.state.pool.pool_entry(spec)?.connect(broker, spec).await?;
    let info = connection.negotiated.get().map_or_default(|handshake| handshake.info.clone());
    for event in [Event::Ready(broker.node_id()), Event::Info(info)] {
        let _client_may_be_gone = events.send(event).await;
    }
    Ok(())
}

/// Serves one request. The gateway answers pings and subscription changes itself if the server need not see them.
async fn serve(broker: &Broker, spec: &Spec, exchange: &mut Exchange) -> Result<(), Failure> {
    let pool_entry = broker.state.pool.pool_entry(spec)?;
    let connection = tokio::select! {
        connection = pool_entry.connect(broker, spec) => connection?,
        () = exchange.events.closed() => return Ok(()),
        () = exchange.cancelled.notified() => return Ok(()),
    };
    let _client_may_be_gone = exchange.events.send(Event::Ready(broker.node_id())).await;
    if spec.client.is_stateless
        && matches!(&connection.transport, Transport::Http(session) if session.id.is_none())
    {
        let _client_may_be_gone = exchange.events.send(Event::Sessionless).await;
    }

    if !spec.client.is_stateless {
        let responder = apply_session_request(&connection, &spec.client.id, &exchange.request)?;
        if responder == Responder::Gateway {
            exchange.acknowledge(&connection).await;
            return Ok(());
        }
    }
    exchange.run(&connection).await
}

/// Who responds to a client's request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Responder {
    /// The gateway sends an empty result, and the server does not see the request.
    Gateway,
    Server,
}

/// Records a session-based client's subscription changes, and decides who responds to its request. The methods named
/// here exist only with sessions, so a stateless server never gets them.
fn apply_session_request(
    connection: &Connection,
    client: &str,
    request: &Message,
) -> Result<Responder, Failure> {
    let is_server_stateless = connection.is_stateless();
    let uri = || request.params().text("uri").unwrap_or_default();
    let is_handled_locally = match request.method() {
        "ping" => true,
        // One client must not set the log level of a process that others share.
        "logging/setLevel" => is_server_stateless || connection.is_shared(),
        "resources/subscribe" => {
            if !connection.subscriptions.add(client, &uri()) {
                return Err(Failure::NotSent("it has too many subscriptions".to_owned()));
            }
            is_server_stateless
        }
        "resources/unsubscribe" => {
            // The server must keep sending updates while another client is subscribed.
            let was_last_subscriber = connection.subscriptions.remove(client, &uri());
            !was_last_subscriber || is_server_stateless
        }
        _ => false,
    };
    Ok(if is_handled_locally { Responder::Gateway } else { Responder::Server })
}

/// Passes a message to the principal's own session-based connection, if one is open.
async fn notify(broker: &Broker, spec: &Spec, message: CheckedMessage) {
    let connection = broker.state.pool.pool_entry(spec).ok().and_then(|pool_entry| pool_entry.current());
    let Some(connection) =
        connection.filter(|connection| !connection.is_shared() && !connection.is_stateless())
    else {
        return;
    };
    if matches!(message.kind(), Kind::Request { .. }) {
        let _response_is_not_needed = connection.request(message, SHORT_TIMEOUT).await;
    } else {
        connection.write_later(message);
    }
}

/// Streams the server's messages that belong to no request, until a connection fails. If the connection is closed for
/// being idle, this waits until another request opens a new one, and continues there.
async fn listen(
    broker: &Broker,
    spec: &Spec,
    filter: Option<Fields>,
    events: &mpsc::Sender<Event>,
) -> Result<(), Failure> {
    let pool_entry = broker.state.pool.pool_entry(spec)?;
    let client = Arc::new(spec.client.clone());
    let uris = filter
        .as_ref()
        .and_then(|filter| serde_json::from_str(filter.get("resourceSubscriptions")?.get()).ok());
    let uris: Vec<String> = uris.unwrap_or_default();

    let mut connection = pool_entry.connect(broker, spec).await?;
    loop {
        let (id, mut inbox) = connection.mux.lock().add_listener(Arc::clone(&client), filter.clone());
        let listening = Listening { connection: Arc::clone(&connection), id, client: &client };
        // `added` has the URIs that are within the subscription limits. A session-based server must be told of each.
        let mut added = Vec::new();
        for uri in &uris {
            if connection.subscriptions.add(&client.id, uri) {
                added.push(uri.clone());
            }
        }
        start_receiving(&connection).await;
        if !connection.is_stateless() {
            subscriptions::subscribe(&connection, added).await;
        }
        let _client_may_be_gone = events.send(Event::Ready(broker.node_id())).await;
        let closed = loop {
            tokio::select! {
                // Deliver the queued messages before noticing that the connection has closed.
                biased;
                Some(message) = inbox.recv() => drop(events.send(Event::Message(message)).await),
                closed = connection.closed() => break closed,
            }
        };
        drop(listening);
        if let Closed::Failed(reason) = closed {
            return Err(Failure::Interrupted(reason));
        }
        connection = pool_entry.next_connection().await;
    }
}

/// Starts the task that receives the messages that belong to no request, once per connection. Session-based stdio and
/// legacy SSE connections need none, because all messages arrive on their one stream.
pub(super) async fn start_receiving(connection: &Arc<Connection>) {
    if connection.is_receiving.swap(true, Ordering::Relaxed) {
        return;
    }
    if connection.is_stateless() {
        let connection = Arc::clone(connection);
        tokio::spawn(async move {
            tokio::select! {
                () = subscriptions::listen(&connection) => {}
                _ = connection.closed() => {}
            }
        });
    } else if let Transport::Http(session) = &connection.transport {
        streamable::start_receiving(connection, session).await;
    }
}

/// Removes a listener on drop.
struct Listening<'a> {
    connection: Arc<Connection>,
    id: u64,
    client: &'a Client,
}

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        self.connection.mux.lock().remove(self.id);
        if self.client.is_stateless {
            self.connection.subscriptions.remove_client(&self.client.id);
        }
    }
}
