//! Opens a connection: selects the transport and negotiates the protocol revision, independent of the client's.
//!
//! A *pool entry* is the pool's place for one connection. It keeps the clients' capabilities and resource subscriptions
//! when that connection is replaced.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api::mcp::Fields;
use tollgate_crds::McpTransport;

use super::operation::start_receiving;
use super::pool::PoolEntry;
use super::{
    Broker, Closed, Connection, Handshake, Transport, legacy_sse, process, streamable, subscriptions,
};
use crate::session::BackendSession;
use crate::transport::negotiate::{self, Negotiated};
use crate::transport::{Failure, SHORT_TIMEOUT, Target, within};

/// The timeout for a process's first response. It is long because the first start may download a package.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// Opens the connection of a pool entry. If `negotiated` is set, it replaces the handshake with a Streamable HTTP
/// server.
pub(super) async fn open(
    broker: &Broker,
    pool_entry: &PoolEntry,
    target: Target,
    negotiated: Option<BackendSession>,
) -> Result<Arc<Connection>, Failure> {
    let pool = &broker.state.pool;
    pool.reserve_connection()?;
    let create = |transport| {
        let connection = Connection::new(broker, transport, target.clone(), pool_entry.subscriptions.clone());
        pool.add(&pool_entry.key, &connection);
        connection
    };
    let open_sse = || async {
        let (endpoint, events) = within(SHORT_TIMEOUT, legacy_sse::connect(broker, &target)).await?;
        let connection = create(Transport::Sse(endpoint));
        tokio::spawn(legacy_sse::receive(Arc::clone(&connection), events));
        handshake(connection, pool_entry, SHORT_TIMEOUT).await
    };

    let connection = match (target.transport, negotiated) {
        (McpTransport::Stdio, _) => {
            let installed = pool.programs.require(&target.server)?;
            let permit = pool.reserve_process(&pool_entry.key, &installed).await?;
            let (stdin, process) = process::spawn(&installed.program, permit)?;
            let connection = create(Transport::Stdio(stdin, installed));
            tokio::spawn(process.supervise(Arc::clone(&connection), Arc::clone(&pool.transports)));
            handshake(connection, pool_entry, START_TIMEOUT).await?
        }
        (McpTransport::Sse, _) => open_sse().await?,
        (McpTransport::Http, Some(session)) => {
            let handshake = Handshake { info: Fields::default(), is_stateless: session.is_stateless() };
            let connection = create(Transport::Http(session));
            connection.negotiated.get_or_init(|| handshake);
            connection
        }
        (McpTransport::Http, None) => {
            let request = negotiate::initialize_request(&pool_entry.key.capabilities);
            match negotiate::initialize(broker.http(), &target, &request).await {
                Ok(Negotiated { session, info }) => {
                    let handshake = Handshake { info, is_stateless: session.is_stateless() };
                    finish_http(create(Transport::Http(session)), handshake).await?
                }
                // MCP 2025-03-26, "Transports", "Backwards compatibility". The server may have only the legacy SSE
                // transport. If that fails too, report the first failure.
                Err(failure @ Failure::Status(400 | 404 | 405)) => open_sse().await.map_err(|_| failure)?,
                Err(failure) => return Err(failure),
            }
        }
    };

    // Renew the subscriptions of the pool entry's previous connection. A stateless server gets them with
    // `subscriptions/listen` instead.
    if !connection.is_stateless() {
        subscriptions::subscribe(&connection, pool_entry.subscriptions.uris()).await;
    }
    Ok(connection)
}

/// Completes the handshake of a Streamable HTTP connection, and starts its background tasks.
async fn finish_http(connection: Arc<Connection>, handshake: Handshake) -> Result<Arc<Connection>, Failure> {
    let has_session = matches!(&connection.transport, Transport::Http(session) if session.id.is_some());
    if has_session {
        let transports = Arc::clone(&connection.broker.state.pool.transports);
        tokio::spawn(streamable::end_when_closed(Arc::clone(&connection), transports));
    }
    if !handshake.is_stateless {
        let sent = within(SHORT_TIMEOUT, connection.write(&negotiate::initialized(), None)).await;
        sent.inspect_err(|_| connection.close(Closed::Unused))?;
    }
    connection.negotiated.get_or_init(|| handshake);
    // Open the session's GET stream now, because the server may send a request on it during a call.
    if has_session {
        start_receiving(&connection).await;
    }
    Ok(connection)
}

/// Sends `initialize` or, if the server rejects that, `server/discover` (MCP 2026-07-28, stdio, "Backward
/// compatibility").
async fn handshake(
    connection: Arc<Connection>,
    pool_entry: &PoolEntry,
    timeout: Duration,
) -> Result<Arc<Connection>, Failure> {
    let negotiate = async {
        let response =
            connection.request(negotiate::initialize_request(&pool_entry.key.capabilities), timeout).await?;
        if let Some(info) = response.result_fields() {
            within(SHORT_TIMEOUT, connection.write(&negotiate::initialized(), None)).await?;
            return Ok::<_, Failure>(Handshake { info, is_stateless: false });
        }
        let discovered = connection.request(negotiate::discover_request(), SHORT_TIMEOUT).await.ok();
        let info = discovered.as_ref().and_then(negotiate::stateless_info);
        Ok(Handshake { info: info.ok_or(Failure::Rejected(response))?, is_stateless: true })
    };
    let handshake = negotiate.await.inspect_err(|_| connection.close(Closed::Unused))?;
    connection.negotiated.get_or_init(|| handshake);
    Ok(connection)
}
