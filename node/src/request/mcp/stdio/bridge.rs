//! Exposes a stdio MCP server as Streamable HTTP on a Unix socket that only the current user can access. There are no
//! sessions: on each node, one process serves all clients.

use std::convert::Infallible;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::unfold;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{broadcast, mpsc};
use tollgate_api::mcp::{JsonRpcError, Kind, Message};

use super::process::Process;
use crate::config::mcp_servers::{Program, socket_dir};
use crate::request::mcp::response::sse_event;

type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Min and max delay before a restart. The delay doubles after each failed start.
const RESTART_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_mins(1)];
/// Max size of a client message.
const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;

/// Runs and serves a stdio server, and restarts it whenever it exits.
pub(super) async fn serve(program: Program) {
    let mut delay = RESTART_DELAYS[0];
    loop {
        match run_once(&program).await {
            Ok(()) => {
                tracing::warn!(server = %program.name, "stdio MCP server exited, restarting");
                delay = RESTART_DELAYS[0];
            }
            Err(error) => {
                tracing::warn!(server = %program.name, %error, "stdio MCP server failed to start");
                delay = (delay * 2).min(RESTART_DELAYS[1]);
            }
        }
        tokio::time::sleep(delay).await;
    }
}

async fn run_once(program: &Program) -> Result<(), String> {
    let socket = program.socket();
    // Another node on this machine may already serve the same command. Share its socket, and wait until it closes.
    while UnixStream::connect(&socket).await.is_ok() {
        tokio::time::sleep(RESTART_DELAYS[0]).await;
    }
    let (process, _child) = Process::start(program).await?;
    let listener = bind(&socket).map_err(|error| format!("{}: {error}", socket.display()))?;
    tracing::info!(server = %program.name, "stdio MCP server started");
    let accept = async {
        loop {
            let Ok((stream, _)) = listener.accept().await else { return };
            let process = Arc::clone(&process);
            tokio::spawn(async move {
                let service = service_fn(|request| {
                    let process = Arc::clone(&process);
                    async move { Ok::<_, Infallible>(handle(&process, request).await) }
                });
                let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                let mut connection = std::pin::pin!(connection);
                tokio::select! {
                    _ = connection.as_mut() => return,
                    () = process.exited() => connection.as_mut().graceful_shutdown(),
                }
                // Close the connection, so that the next request reaches the restarted process. Responses that
                // remain after the timeout are dropped.
                let _ = tokio::time::timeout(RESTART_DELAYS[0], connection).await;
            });
        }
    };
    tokio::select! {
        () = process.exited() => {}
        () = accept => {}
    }
    let _ = fs::remove_file(&socket); // Another node may have removed or replaced the socket by now.
    Ok(())
}

fn bind(socket: &Path) -> std::io::Result<UnixListener> {
    let folder = socket_dir();
    DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
    let metadata = fs::symlink_metadata(&folder)?;
    // Ownership needs no check: if only the owner has access and this user can bind, this user is the owner.
    if !metadata.is_dir() || metadata.permissions().mode() & 0o077 != 0 {
        return Err(std::io::Error::other("expected a socket directory that other users cannot access"));
    }
    let _ = fs::remove_file(socket); // There may be no stale socket.
    UnixListener::bind(socket)
}

async fn handle(process: &Process, request: Request<Incoming>) -> Response<Body> {
    match *request.method() {
        Method::GET => {
            let notifications = unfold(process.notifications.subscribe(), async |mut notifications| {
                loop {
                    match notifications.recv().await {
                        Ok(message) => return Some((Ok(event(message)), notifications)),
                        Err(broadcast::error::RecvError::Lagged(_)) => {}
                        Err(broadcast::error::RecvError::Closed) => return None,
                    }
                }
            });
            return sse_response(StreamBody::new(notifications).boxed_unsync());
        }
        Method::POST => {}
        _ => return buffered_response(StatusCode::METHOD_NOT_ALLOWED, Vec::new()),
    }
    let Ok(body) = Limited::new(request.into_body(), MAX_MESSAGE_BYTES).collect().await else {
        return buffered_response(StatusCode::PAYLOAD_TOO_LARGE, Vec::new());
    };
    let message = match Message::read(&body.to_bytes()) {
        Ok(message) => message,
        Err(error) => return buffered_response(error.status, error.to_json(None)),
    };
    let (Kind::Request { method }, Some(id)) = (message.kind(), message.id().map(ToOwned::to_owned)) else {
        return buffered_response(StatusCode::ACCEPTED, Vec::new());
    };
    if method == "initialize" {
        return buffered_response(StatusCode::OK, Message::result(&id, &process.initialize_result));
    }
    // The server was initialized with a session-based protocol version, which has no discovery.
    if method == "server/discover" {
        let error = JsonRpcError::unknown_method(method, true);
        return buffered_response(error.status, error.to_json(Some(&id)));
    }
    let wants_progress =
        message.params().object("_meta").is_some_and(|meta| meta.get("progressToken").is_some());
    let error_json = |reason: &str| JsonRpcError::new(StatusCode::OK, -32_000, reason).to_json(Some(&id));
    let mut responses = match process.request(message).await {
        Ok(responses) => responses,
        Err(reason) => return buffered_response(StatusCode::OK, error_json(&reason)),
    };
    if wants_progress {
        let responses = unfold(responses, async |mut responses: mpsc::Receiver<Vec<u8>>| {
            let message = responses.recv().await?;
            Some((Ok(event(message)), responses))
        });
        return sse_response(StreamBody::new(responses).boxed_unsync());
    }
    let exited = || error_json("the MCP server exited before responding");
    buffered_response(StatusCode::OK, responses.recv().await.unwrap_or_else(exited))
}

fn event(data: Vec<u8>) -> Frame<Bytes> {
    Frame::data(sse_event(data).into())
}

fn sse_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    response
}

fn buffered_response(status: StatusCode, body: Vec<u8>) -> Response<Body> {
    let has_body = !body.is_empty();
    let mut response = Response::new(Full::new(Bytes::from(body)).boxed_unsync());
    *response.status_mut() = status;
    if has_body {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    response
}
