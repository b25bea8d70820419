//! The broker runs clients' requests on connections that the gateway owns: child processes, legacy SSE streams, and
//! Streamable HTTP sessions for clients that have none of their own with the server.
//!
//! ```text
//! Operation ─ peers ─▶ operation ─ pool ─▶ Connection ┬ process      stdio
//!   Events  ◀─ any node   exchange ◀─ mux ─┘          ├ legacy_sse   HTTP+SSE
//!                                                     └ streamable   Streamable HTTP
//! ```
//!
//! A *principal* is a client's identity at one server: its route, its consumer and the credentials that are forwarded.
//! A connection belongs to one principal, unless its stdio server is configured as shared. Several clients of that
//! principal can use it at once, so it replaces their request IDs and progress tokens with its own.
//!
//! A *question* is a request from the server to the client, such as elicitation. A *listener* is a client's stream for
//! the messages that belong to no request.

mod call;
mod exchange;
mod legacy_sse;
mod mux;
mod open;
mod operation;
mod peers;
mod pool;
mod process;
mod programs;
mod questions;
mod roots;
mod state;
mod streamable;
mod subscriptions;
mod waiters;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};
use tollgate_api::mcp::{Fields, Kind, Message, ParamHeaders};
use tollgate_pipeline::CheckedMessage;

use super::session::BackendSession;
use super::transport::{Failure, SHORT_TIMEOUT, Target, within};
use mux::Mux;
pub(crate) use operation::{Action, Client, Event, Events, Operation, Spec};
pub(crate) use peers::{
    Placement, broadcast, can_serve, deliver_response, dispatch, node_of_principal, serve_peer,
};
pub(crate) use pool::{MAINTENANCE_INTERVAL, Pool};
use programs::Installed;
pub(crate) use state::{Broker, BrokerState};
use subscriptions::Subscriptions;
pub(crate) use subscriptions::selects_list_change;
pub(crate) use waiters::{QuestionId, Waiters};

/// The max number of a server's requests that wait for a client's response.
const MAX_QUESTIONS: usize = 64;

/// One connection to a server.
struct Connection {
    broker: Broker,
    transport: Transport,
    /// The address and the credentials of the latest request.
    target: Mutex<Arc<Target>>,
    /// Set when the handshake ends.
    negotiated: OnceLock<Handshake>,
    /// The multiplexer, which matches the server's messages to the open calls and listeners.
    mux: Mutex<Mux>,
    subscriptions: Subscriptions,
    /// Limits the server's requests that wait for a client.
    questions: Arc<Semaphore>,
    /// Which client's roots (the directories that it exposes) the server currently has.
    roots: watch::Sender<roots::RootsState>,
    /// The `Mcp-Param-*` headers of each tool that has any.
    param_headers: Mutex<HashMap<String, ParamHeaders>>,
    closed: watch::Sender<Option<Closed>>,
    /// The server has stopped responding. New requests get a new connection, and this one closes after its last call.
    is_retired: AtomicBool,
    /// A ping is checking whether the server still responds.
    is_pinging: AtomicBool,
    /// A task receives the messages that belong to no request.
    is_receiving: AtomicBool,
}

enum Transport {
    /// The queue of the process's stdin, and the configuration that the process was started with.
    Stdio(mpsc::Sender<Vec<u8>>, Arc<Installed>),
    Sse(legacy_sse::MessageEndpoint),
    Http(BackendSession),
}

/// Why a connection was closed.
#[derive(Clone, Debug)]
enum Closed {
    /// It was not needed any more.
    Unused,
    Failed(String),
}

/// What the handshake revealed about a server.
struct Handshake {
    /// The server's description of itself.
    info: Fields,
    is_stateless: bool,
}

impl Connection {
    fn new(broker: &Broker, transport: Transport, target: Target, subscriptions: Subscriptions) -> Arc<Self> {
        Arc::new(Self {
            broker: broker.clone(),
            mux: Mutex::new(Mux::new(&transport)),
            transport,
            target: Mutex::new(Arc::new(target)),
            negotiated: OnceLock::new(),
            subscriptions,
            questions: Arc::new(Semaphore::new(MAX_QUESTIONS)),
            roots: watch::Sender::default(),
            param_headers: Mutex::default(),
            closed: watch::Sender::new(None),
            is_retired: AtomicBool::new(false),
            is_pinging: AtomicBool::new(false),
            is_receiving: AtomicBool::new(false),
        })
    }

    fn target(&self) -> Arc<Target> {
        Arc::clone(&self.target.lock())
    }

    fn is_stateless(&self) -> bool {
        self.negotiated.get().is_some_and(|handshake| handshake.is_stateless)
    }

    /// The stdio server's configuration. `None` for other transports.
    fn program(&self) -> Option<&Arc<Installed>> {
        match &self.transport {
            Transport::Stdio(_, installed) => Some(installed),
            Transport::Sse(_) | Transport::Http(_) => None,
        }
    }

    /// Whether several principals use this connection.
    fn is_shared(&self) -> bool {
        self.program().is_some_and(|installed| installed.program.is_shared)
    }

    /// Sends a message. For Streamable HTTP, also dispatches the messages that the server sends in reply to `call`.
    async fn write(self: &Arc<Self>, message: &CheckedMessage, call: Option<u64>) -> Result<(), Failure> {
        match &self.transport {
            Transport::Stdio(stdin, _) => {
                stdin.send(message.to_json()).await.map_err(|_| Failure::SessionLost)
            }
            Transport::Sse(endpoint) => Box::pin(legacy_sse::post(self, endpoint, message)).await,
            Transport::Http(session) => Box::pin(streamable::post(self, session, message, call)).await,
        }
    }

    /// Sends a notification or a response in the background.
    fn write_later(self: &Arc<Self>, message: CheckedMessage) {
        let connection = Arc::clone(self);
        let write: futures_util::future::BoxFuture<'static, ()> = Box::pin(async move {
            if let Err(failure) = within(SHORT_TIMEOUT, connection.write(&message, None)).await {
                tracing::debug!(?failure, "cannot send a message to an MCP server");
            }
            roots::note_sent(&connection, &message);
        });
        tokio::spawn(write);
    }

    /// Routes a message from the server. `origin` is the call on whose stream it arrived.
    fn dispatch(self: &Arc<Self>, message: Message, origin: Option<u64>) {
        match message.kind() {
            Kind::Response => self.mux.lock().respond(message),
            Kind::Request { .. } => questions::route(self, message, origin),
            Kind::Notification { method } => {
                if method.ends_with("/list_changed") {
                    self.broker.state.list_cache.invalidate(&self.target().key);
                }
                self.mux.lock().notify(message, origin, &self.subscriptions);
            }
        }
    }

    fn is_usable(&self) -> bool {
        self.closed.borrow().is_none() && !self.is_retired.load(Ordering::Relaxed)
    }

    /// Whether the connection has no calls and no listener that needs it, and has not been used for `timeout`. A
    /// listener alone does not keep a process running, because editors listen for as long as they are open.
    fn is_idle(&self, timeout: Duration) -> bool {
        let mux = self.mux.lock();
        let is_needed = mux.has_listeners() && (self.program().is_none() || !self.subscriptions.is_empty());
        !is_needed && mux.unused_since().is_some_and(|since| since.elapsed() >= timeout)
    }

    /// Closes the connection. Its transport's task then ends the session or stops the process.
    fn close(&self, reason: Closed) {
        self.closed.send_if_modified(|closed| {
            if closed.is_some() {
                return false; // The first reason stays.
            }
            *closed = Some(reason);
            true
        });
    }

    /// Waits until the connection is closed, and returns why.
    async fn closed(&self) -> Closed {
        let mut receiver = self.closed.subscribe();
        let closed = receiver.wait_for(Option::is_some).await;
        closed.ok().and_then(|reason| reason.clone()).unwrap_or(Closed::Unused)
    }
}
