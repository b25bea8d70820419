//! The Streamable HTTP transport of a connection.
//!
//! Each message to the MCP server is a POST. The response to a request is either JSON or an event stream. A GET opens
//! the session's own event stream, or resumes a broken stream. To *dispatch* a message is to pass it to the client that
//! it is for.
//!
//! A stateless server, which has no sessions, can require some arguments of a tool to be repeated in `Mcp-Param-*`
//! headers. The tool's schema says which.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{HeaderName, Response};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tollgate_api::mcp::{Kind, Message, ParamHeaders};
use tollgate_pipeline::CheckedMessage;

use super::{Closed, Connection, Transport};
use crate::session::BackendSession;
use crate::transport::{
    Backoff, CALL_TIMEOUT, EventReader, Failure, Outgoing, SHORT_TIMEOUT, encode_header_value,
    is_event_stream, read_response,
};
use tollgate_pipeline::call::response::PermitBody;

/// The delay before resuming a stream, unless the server sets one.
const DEFAULT_RESUME_DELAY_MS: u64 = 1_000;
/// The range of delays that a server can set.
const MIN_RESUME_DELAY_MS: u64 = 50;
const MAX_RESUME_DELAY_MS: u64 = 60_000;
/// How long a new session waits for its event stream. Some servers send the headers only with the first event.
const STREAM_WAIT: Duration = Duration::from_millis(250);
const DELETE_TIMEOUT: Duration = Duration::from_secs(2);
/// The max number of pages that are read of a tool list.
const MAX_TOOL_PAGES: usize = 100;
/// The max number of tools whose headers are remembered.
const MAX_TOOLS_WITH_HEADERS: usize = 10_000;

/// A position in an event stream.
#[derive(Default)]
struct Position {
    last_event_id: Option<String>,
    /// The reconnection delay that the server has set.
    retry_ms: Option<u64>,
}

/// Sends a message. `call` is the ID of a request, or `None` for a message that gets no response. For a request, this
/// dispatches messages until the response, and resumes the stream if needed.
pub(super) async fn post(
    connection: &Arc<Connection>,
    session: &BackendSession,
    message: &CheckedMessage,
    call: Option<u64>,
) -> Result<(), Failure> {
    let mut outgoing = Outgoing::post(message, session);
    add_param_headers(connection, message, &mut outgoing);
    let mut response = send(connection, session, &outgoing).await?;
    if call.is_none() {
        let status = response.status();
        return if status.is_success() { Ok(()) } else { Err(Failure::Status(status.as_u16())) };
    }
    if !is_event_stream(response.headers()) {
        let status = response.status();
        let response = read_response(response, message.id_or_null()).await?;
        // Return these statuses as failures, even with a JSON-RPC body. The caller needs the status, which a dispatched
        // message would lose.
        if matches!(status.as_u16(), 403 | 429 | 500..) {
            return Err(Failure::Status(status.as_u16()));
        }
        connection.dispatch(response, call);
        return Ok(());
    }
    let mut position = Position::default();
    let interrupted = || Failure::Interrupted("the stream ended without a response".to_owned());
    while !read(connection, response, call, &mut position).await? {
        // The stream ended before the response. Resuming it needs a session and an event ID.
        if session.is_stateless() || position.last_event_id.is_none() {
            return Err(interrupted());
        }
        let outgoing = Outgoing::get(session, position.last_event_id.as_deref());
        let delay_ms = position.retry_ms.unwrap_or(DEFAULT_RESUME_DELAY_MS);
        sleep(Duration::from_millis(delay_ms.clamp(MIN_RESUME_DELAY_MS, MAX_RESUME_DELAY_MS))).await;
        let resumed = send(connection, session, &outgoing).await.ok();
        response = resumed.filter(|response| is_event_stream(response.headers())).ok_or_else(interrupted)?;
    }
    Ok(())
}

/// Sends a request in the session, and closes the connection if the server has forgotten that session.
async fn send(
    connection: &Connection,
    session: &BackendSession,
    outgoing: &Outgoing,
) -> Result<Response<PermitBody>, Failure> {
    let response =
        connection.target().send_in(connection.broker.http(), session, outgoing, CALL_TIMEOUT).await;
    if matches!(response, Err(Failure::SessionLost)) {
        connection.close(Closed::Failed("the server has forgotten the session".to_owned()));
    }
    response
}

/// Dispatches the events of a stream. Returns whether it ended with the response to `call`.
async fn read(
    connection: &Arc<Connection>,
    response: Response<PermitBody>,
    call: Option<u64>,
    position: &mut Position,
) -> Result<bool, Failure> {
    let mut events = EventReader::new(response.into_body());
    loop {
        let block = match events.next().await {
            Ok(Some(block)) => block,
            Ok(None) | Err(Failure::Interrupted(_)) => return Ok(false),
            Err(failure) => return Err(failure),
        };
        if block.id.is_some() {
            position.last_event_id = block.id;
        }
        position.retry_ms = block.retry.or(position.retry_ms);
        let Ok(mut message) = Message::read(&block.data) else { continue };
        if let Some(call) = call
            && *message.kind() == Kind::Response
        {
            // A response on a call's own stream belongs to that call, whatever ID the server gave it.
            message.set_id(&call);
            connection.dispatch(message, Some(call));
            events.drain();
            return Ok(true);
        }
        connection.dispatch(message, call);
        tokio::task::coop::consume_budget().await; // Lets the call empty its inbox during a burst.
    }
}

/// Keeps the session's event stream open, if the server offers one. Returns when it is first open.
pub(super) async fn start_receiving(connection: &Arc<Connection>, session: &BackendSession) {
    let connection = Arc::clone(connection);
    let session = session.clone();
    // Nothing is sent on this channel. Dropping `opening` is the signal.
    let (opening, opened) = oneshot::channel::<()>();
    tokio::spawn(async move {
        tokio::select! {
            () = receive(&connection, &session, Some(opening)) => {}
            _ = connection.closed() => {}
        }
    });
    let _opened_or_slow = timeout(STREAM_WAIT, opened).await;
}

/// Reads the session's event stream, and reopens it with backoff. Drops `opening` after the first attempt.
async fn receive(
    connection: &Arc<Connection>,
    session: &BackendSession,
    mut opening: Option<oneshot::Sender<()>>,
) {
    let mut position = Position::default();
    let mut backoff = Backoff::new();
    loop {
        let started = Instant::now();
        let response =
            send(connection, session, &Outgoing::get(session, position.last_event_id.as_deref())).await;
        drop(opening.take());
        match response {
            Ok(response) if is_event_stream(response.headers()) => {
                let _is_retried = read(connection, response, None, &mut position).await;
            }
            // Unless the status is a temporary error, the server offers no event stream. 501 (Not Implemented) is
            // permanent.
            Ok(response) if !matches!(response.status().as_u16(), 408 | 409 | 429 | 500 | 502..) => return,
            Ok(_) | Err(_) => {}
        }
        backoff.wait(started.elapsed()).await;
    }
}

/// Ends the session at the server once the connection is closed. Holding `_running` makes the pool's shutdown wait for
/// this task.
pub(super) async fn end_when_closed(connection: Arc<Connection>, _running: Arc<()>) {
    connection.closed().await;
    let Transport::Http(session) = &connection.transport else { return };
    let target = connection.target();
    let outgoing = Outgoing::delete(session);
    if let Err(failure) =
        target.send(connection.broker.http(), &session.address, &outgoing, DELETE_TIMEOUT).await
    {
        tracing::debug!(?failure, "cannot end the session on an MCP server");
    }
}

/// Copies a tool call's arguments into the `Mcp-Param-*` headers that the tool declares.
fn add_param_headers(connection: &Connection, message: &Message, outgoing: &mut Outgoing) {
    let known = connection.param_headers.lock();
    if known.is_empty() || message.method() != "tools/call" {
        return;
    }
    let params = message.params();
    let Some(headers) = params.text("name").and_then(|name| known.get(&name)) else { return };
    let arguments = params.get("arguments").map_or("null", |arguments| arguments.get());
    for (name, value) in headers.values(arguments) {
        if let Ok(name) = HeaderName::try_from(name) {
            outgoing.set(name, Some(&encode_header_value(&value)));
        }
    }
}

/// Remembers the headers that the tools in a stateless server's list need.
pub(super) fn learn_param_headers(connection: &Connection, method: &str, response: &Message) {
    // A connection with a `program` is to a child process, which has no HTTP headers.
    if method != "tools/list" || !connection.is_stateless() || connection.program().is_some() {
        return;
    }
    let tools = response.result_fields().and_then(|result| result.list("tools")).unwrap_or_default();
    let mut known = connection.param_headers.lock();
    for tool in tools.iter().filter_map(|tool| serde_json::from_str::<Value>(tool.get()).ok()) {
        let name = tool["name"].as_str().unwrap_or_default();
        let headers = ParamHeaders::read(&tool["inputSchema"]);
        known.remove(name);
        if !headers.is_empty() && known.len() < MAX_TOOLS_WITH_HEADERS {
            known.insert(name.to_owned(), headers);
        }
    }
}

/// Lists the server's tools to learn their headers. This is needed if the client got its tool list over another
/// connection, or if the tools have changed.
pub(super) async fn fetch_param_headers(connection: &Arc<Connection>) {
    let mut params = json!({});
    for _ in 0..MAX_TOOL_PAGES {
        // The connection replaces the request ID 0 with its own.
        let Ok(page) =
            connection.request(CheckedMessage::request(&0, "tools/list", &params), SHORT_TIMEOUT).await
        else {
            return;
        };
        learn_param_headers(connection, "tools/list", &page);
        let Some(cursor) = page.result_fields().and_then(|result| result.text("nextCursor")) else { return };
        params = json!({"cursor": cursor});
    }
}
