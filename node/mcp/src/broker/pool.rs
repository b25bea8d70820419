//! The connections of this node. They are opened on demand, limited in number, and closed when they are idle.
//!
//! A connection leads to an MCP server, over HTTP or to a child process (*stdio*). It belongs to one *principal*, which
//! is a client's identity at that server, unless the server is configured as shared.
//!
//! A request looks up the [`PoolEntry`] for its [`Key`], and asks the pool entry for a connection. The pool entry opens
//! one if it has none that is usable, and concurrent requests wait for the same attempt.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{sleep, timeout};
use tollgate_crds::McpTransport;

use super::programs::{Installed, Programs};
use super::subscriptions::Subscriptions;
use super::{Broker, Closed, Connection, Spec, open, process};
use crate::session::BackendSession;
use crate::transport::{Failure, Target};

/// The max number of connections on one node.
const MAX_CONNECTIONS: usize = 10_000;
/// The max number of processes of one stdio server for one principal. Each set of client capabilities needs its own.
const MAX_PROCESSES_PER_PRINCIPAL: usize = 4;
/// How long an unused HTTP connection stays open.
const IDLE_TIMEOUT: Duration = Duration::from_mins(30);
/// How often `Pool::maintain` runs.
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// All connections that the gateway owns on this node.
pub struct Pool {
    entries: Mutex<HashMap<Key, Arc<PoolEntry>>>,
    /// All open connections, including those that their pool entry has already replaced.
    connections: Mutex<Vec<(Key, Weak<Connection>)>>,
    /// The configured stdio servers.
    pub(super) programs: Programs,
    /// Each task that runs a process or an HTTP session holds a clone. `shut_down` waits until all are dropped.
    pub(super) transports: Arc<()>,
    /// Each running request from another node holds a clone, so the reference count tells whether there are any.
    pub(super) peer_requests: Arc<()>,
}

/// Determines who may share a connection.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    server: String,
    /// Empty for a shared process.
    principal: String,
    /// The capabilities that the connection declares to the server.
    pub(super) capabilities: String,
    /// The client's session, if the connection is for that session alone.
    session: Option<String>,
    /// The protocol version, if the client has negotiated it with the server.
    version: Option<String>,
}

/// Holds the current connection for one key. The pool entry and its subscriptions remain when the connection is
/// replaced.
pub(super) struct PoolEntry {
    pub(super) key: Key,
    phase: watch::Sender<Phase>,
    pub(super) subscriptions: Subscriptions,
}

/// The state of a pool entry's connection.
#[derive(Clone)]
enum Phase {
    /// No connection has been attempted yet.
    New,
    Opening,
    /// The connection may have closed since.
    Open(Arc<Connection>),
    Failed(Failure),
}

/// What a request that needs a pool entry's connection must do.
enum Step {
    /// Use the current connection.
    Use(Arc<Connection>),
    /// Open a connection, which may be the pool entry's first.
    Open { is_first: bool },
    /// Wait, because another request is opening a connection.
    Wait,
}

impl Pool {
    pub(crate) fn new(files: Vec<PathBuf>) -> Self {
        Self {
            entries: Mutex::default(),
            connections: Mutex::default(),
            programs: Programs::new(files),
            transports: Arc::default(),
            peer_requests: Arc::default(),
        }
    }

    /// Finds or creates the pool entry for a client's connection.
    pub(super) fn pool_entry(&self, spec: &Spec) -> Result<Arc<PoolEntry>, Failure> {
        let mut key = Key {
            server: spec.target.key.clone(),
            principal: spec.client.principal.clone(),
            capabilities: spec.client.capabilities.clone(),
            session: spec.session.clone(),
            version: spec.negotiated.as_ref().and_then(|session| session.version.clone()),
        };
        if spec.target.transport == McpTransport::Stdio
            && self.programs.require(&spec.target.server)?.program.is_shared
        {
            // All clients of a shared process get the same key.
            key.principal = String::new();
            key.capabilities = String::new();
        }

        let mut entries = self.entries.lock();
        let pool_entry = entries.entry(key).or_insert_with_key(|key| {
            let phase = watch::Sender::new(Phase::New);
            let subscriptions = Subscriptions::default();
            Arc::new(PoolEntry { key: key.clone(), phase, subscriptions })
        });
        Ok(Arc::clone(pool_entry))
    }

    pub(super) fn add(&self, key: &Key, connection: &Arc<Connection>) {
        self.connections.lock().push((key.clone(), Arc::downgrade(connection)));
    }

    /// The open connections that `filter` accepts.
    fn find(&self, filter: impl Fn(&Key) -> bool) -> Vec<Arc<Connection>> {
        let connections = self.connections.lock();
        let found = connections.iter().filter(|(key, _)| filter(key)).filter_map(|(_, weak)| weak.upgrade());
        found.filter(|connection| connection.closed.borrow().is_none()).collect()
    }

    /// Makes room for one more connection, by closing the least recently used one if needed.
    pub(super) fn reserve_connection(&self) -> Result<(), Failure> {
        let is_full = self.connections.lock().len() >= MAX_CONNECTIONS;
        if is_full && !try_evict(&self.find(|_| true)) {
            return Err(Failure::NotSent(format!(
                "this node's {MAX_CONNECTIONS} MCP connections are all busy"
            )));
        }
        Ok(())
    }

    /// Makes room for one more process, by stopping the least recently used one if needed.
    pub(super) async fn reserve_process(
        &self,
        key: &Key,
        installed: &Installed,
    ) -> Result<OwnedSemaphorePermit, Failure> {
        let own = self.find(|other| other.server == key.server && other.principal == key.principal);
        if own.len() >= MAX_PROCESSES_PER_PRINCIPAL && !try_evict(&own) {
            return Err(Failure::NotSent(format!(
                "your {MAX_PROCESSES_PER_PRINCIPAL} processes are all busy"
            )));
        }
        if let Ok(permit) = Arc::clone(&installed.permits).try_acquire_owned() {
            return Ok(permit);
        }
        // The server is at `maxProcesses`. Stop one of its processes, and wait until that releases its permit. If none
        // can be stopped, still wait briefly, because one may already be stopping.
        let has_evicted = try_evict(&self.find(|other| other.server == key.server));
        let wait = if has_evicted { process::STOP_TIMEOUT } else { MAINTENANCE_INTERVAL };
        let permit =
            timeout(wait, Arc::clone(&installed.permits).acquire_owned()).await.ok().and_then(Result::ok);
        let limit = installed.program.max_processes;
        permit.ok_or_else(|| Failure::NotSent(format!("all {limit} processes are busy (maxProcesses)")))
    }

    /// Closes the connections and subscriptions of a client's session.
    pub(crate) fn end_session(&self, session: &str) {
        for connection in self.find(|key| key.session.as_deref() == Some(session)) {
            connection.close(Closed::Unused);
        }
        for pool_entry in self.entries.lock().values() {
            // A client with a session uses the session's ID as its own.
            pool_entry.subscriptions.remove_client(session);
        }
    }

    /// Whether requests from other nodes are in flight.
    pub fn serves_peers(&self) -> bool {
        Arc::strong_count(&self.peer_requests) > 1
    }

    /// Ends all sessions and stops all processes.
    pub async fn shut_down(&self) {
        let started = Instant::now();
        // Close in a loop, because a connection may finish opening meanwhile.
        while Arc::strong_count(&self.transports) > 1 && started.elapsed() < process::STOP_TIMEOUT {
            let reason = Closed::Failed("the node is stopping".to_owned());
            self.find(|_| true).iter().for_each(|connection| connection.close(reason.clone()));
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Closes idle connections, and stops the processes whose configuration has changed.
    pub(crate) fn maintain(&self) {
        self.programs.reload();
        self.close_unneeded();
    }

    /// Closes the outdated, unresponsive and idle connections, and forgets closed connections and unused pool entries.
    fn close_unneeded(&self) {
        for connection in self.find(|_| true) {
            // The stdio server's configuration, or `None` for an HTTP connection.
            let installed = connection.program();
            let idle_timeout = installed.map_or(IDLE_TIMEOUT, |installed| installed.program.idle_timeout);
            let is_unused = connection.mux.lock().unused_since().is_some();
            let is_outdated = installed.is_some_and(|installed| !self.programs.is_current(installed));
            if is_outdated {
                connection.close(Closed::Failed("its configuration has changed".to_owned()));
            } else if is_unused && !connection.is_usable() {
                connection.close(Closed::Failed("it stopped responding".to_owned()));
            } else if is_past_handshake(&connection) && connection.is_idle(idle_timeout) {
                connection.close(Closed::Unused);
            }
        }

        let is_open =
            |weak: &Weak<Connection>| weak.upgrade().is_some_and(|open| open.closed.borrow().is_none());
        self.connections.lock().retain(|(_, weak)| is_open(weak));
        // Keep a pool entry while a request holds it or its connection is usable.
        self.entries
            .lock()
            .retain(|_, pool_entry| Arc::strong_count(pool_entry) > 1 || pool_entry.current().is_some());
    }
}

/// Closes the least recently used connection that has no calls. Returns `false` if there is none.
fn try_evict(connections: &[Arc<Connection>]) -> bool {
    let open = connections.iter().filter(|connection| is_past_handshake(connection));
    let unused = open.filter_map(|connection| Some((connection.mux.lock().unused_since()?, connection)));
    let Some((_, oldest)) = unused.min_by_key(|(since, _)| *since) else { return false };
    oldest.close(Closed::Unused);
    true
}

/// Whether the MCP handshake has ended. Until then, a connection is not closed for being unused.
fn is_past_handshake(connection: &Connection) -> bool {
    connection.negotiated.get().is_some()
}

impl PoolEntry {
    /// The connection, if it is usable.
    pub(super) fn current(&self) -> Option<Arc<Connection>> {
        self.phase.borrow().usable()
    }

    /// Returns the connection, and opens it if needed. Opening continues if the caller stops waiting.
    pub(super) async fn connect(
        self: &Arc<Self>,
        broker: &Broker,
        spec: &Spec,
    ) -> Result<Arc<Connection>, Failure> {
        match self.next_step() {
            Step::Use(connection) => {
                // The address or the credentials may have changed since the connection was opened.
                *connection.target.lock() = Arc::new(spec.target.clone());
                return Ok(connection);
            }
            Step::Open { is_first } => {
                // Only the pool entry's first connection reuses the client's handshake. A later one negotiates again,
                // because the server may have restarted with another protocol.
                let negotiated = if is_first { spec.negotiated.clone() } else { None };
                self.open_in_background(broker, spec.target.clone(), negotiated);
            }
            Step::Wait => {}
        }

        // Wait for the attempt, whichever caller has started it.
        let mut phase = self.phase.subscribe();
        let opened =
            phase.wait_for(|phase| !matches!(phase, Phase::Opening)).await.map(|phase| phase.clone());
        match opened {
            Ok(Phase::Open(connection)) => Ok(connection),
            Ok(Phase::Failed(failure)) => Err(failure),
            Ok(Phase::New | Phase::Opening) | Err(_) => Err(Failure::SessionLost),
        }
    }

    /// Inspects the phase, and changes it to `Opening` if the caller must open the connection. Both happen under one
    /// lock, so only one of several callers gets [`Step::Open`].
    fn next_step(&self) -> Step {
        let mut step = Step::Wait;
        // The closure returns whether it has changed the phase.
        self.phase.send_if_modified(|phase| {
            if let Some(connection) = phase.usable() {
                step = Step::Use(connection);
                return false;
            }
            if matches!(phase, Phase::Opening) {
                return false;
            }
            step = Step::Open { is_first: matches!(phase, Phase::New) };
            *phase = Phase::Opening;
            true
        });
        step
    }

    /// Spawns the task that opens the connection and then sets the phase to `Open` or `Failed`.
    fn open_in_background(
        self: &Arc<Self>,
        broker: &Broker,
        target: Target,
        negotiated: Option<BackendSession>,
    ) {
        let pool_entry = Arc::clone(self);
        let broker = broker.clone();
        tokio::spawn(async move {
            let server = target.server.clone();
            let opened = open::open(&broker, &pool_entry, target, negotiated).await;
            let opened = opened.inspect_err(|failure| {
                tracing::warn!(server, ?failure, "cannot connect to an MCP server");
            });
            pool_entry.phase.send_replace(opened.map_or_else(Phase::Failed, Phase::Open));
        });
    }

    /// Waits until another request opens the connection.
    pub(super) async fn next_connection(&self) -> Arc<Connection> {
        let mut phase = self.phase.subscribe();
        loop {
            let current = phase.borrow_and_update().usable();
            if let Some(connection) = current {
                return connection;
            }
            let _self_holds_the_sender = phase.changed().await;
        }
    }
}

impl Phase {
    fn usable(&self) -> Option<Arc<Connection>> {
        match self {
            Self::Open(connection) if connection.is_usable() => Some(Arc::clone(connection)),
            Self::New | Self::Opening | Self::Open(_) | Self::Failed(_) => None,
        }
    }
}
