//! One request on a connection, from sending it until its response. A request that is dropped earlier is cancelled.
//!
//! Several clients share a connection. Its `mux` (multiplexer) gives each call an ID and delivers the server's messages
//! to that call's inbox. A *question* is a request from the server to the client.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use serde_json::json;
use tokio::sync::mpsc;
use tollgate_api::mcp::{Kind, LISTEN, Message, add_stateless_meta};
use tollgate_pipeline::CheckedMessage;

use super::{Client, Closed, Connection, Transport, questions, roots};
use crate::transport::{Failure, within};

/// A server that does not respond to a ping within this time is replaced.
const PING_TIMEOUT: Duration = Duration::from_secs(15);

/// An open request.
pub(super) struct OpenCall {
    connection: Arc<Connection>,
    /// The request ID that the server sees. It also replaces the client's progress token.
    pub(super) id: u64,
    inbox: mpsc::Receiver<Message>,
    /// Sends the request and, for Streamable HTTP, reads its response.
    sending: Option<BoxFuture<'static, Result<(), Failure>>>,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    /// Nobody waits for the response, but the request is not cancelled.
    Abandoned,
    /// The response or a failure has arrived.
    Ended,
}

impl Connection {
    /// Registers a request under a new ID, which replaces its own. It is sent when [`OpenCall::next`] is first polled.
    /// `client` receives the server's requests and logs meanwhile.
    pub(super) fn start(
        self: &Arc<Self>,
        mut request: CheckedMessage,
        client: Option<Arc<Client>>,
    ) -> Result<OpenCall, Failure> {
        if self.closed.borrow().is_some() {
            return Err(Failure::SessionLost);
        }

        let added = self.mux.lock().add_call(request.method(), client.clone());
        let (id, inbox) =
            added.ok_or_else(|| Failure::NotSent("it has too many open requests".to_owned()))?;
        request.set_id(&id);
        if request.meta().get("progressToken").is_some() {
            request.edit_meta(|meta| meta.set("progressToken", &id));
        }
        let connection = Arc::clone(self);

        let sending = Box::pin(async move {
            // If the server has another client's roots (exposed directories), make it ask for this client's.
            if let Some(client) = client {
                roots::refresh(&connection, &client).await;
            }
            connection.write(&request, Some(id)).await
        });
        Ok(OpenCall { connection: Arc::clone(self), id, inbox, sending: Some(sending), state: State::Open })
    }

    /// Sends one of the gateway's own requests and returns the response.
    pub(super) async fn request(
        self: &Arc<Self>,
        mut request: CheckedMessage,
        timeout: Duration,
    ) -> Result<Message, Failure> {
        if self.is_stateless() {
            // The gateway declares no capabilities of its own.
            add_stateless_meta(&mut request, "");
        }
        let is_listen = request.method() == LISTEN;
        let mut call = self.start(request, None)?;
        let response = async {
            loop {
                let message = call.next().await?;
                if *message.kind() == Kind::Response {
                    return Ok(message);
                }
            }
        };
        // A subscription stays open indefinitely, so it has no timeout.
        if is_listen { response.await } else { within(timeout, response).await }
    }

    /// Pings the server in the background. If it does not respond, the connection is retired: it takes no new calls,
    /// and closes after its last one. Its process is not killed at once, because it may only be busy with a long call.
    /// Streamable HTTP servers are not pinged.
    fn check_liveness(self: &Arc<Self>) {
        if matches!(self.transport, Transport::Http(_)) || self.is_pinging.swap(true, Ordering::Relaxed) {
            return;
        }
        let connection = Arc::clone(self);
        tokio::spawn(async move {
            let pong =
                connection.request(CheckedMessage::request(&0, "ping", &json!({})), PING_TIMEOUT).await;
            if matches!(pong, Err(Failure::Timeout(_))) {
                let target = connection.target();
                tracing::warn!(server = %target.server, "replacing an MCP server that does not respond");
                connection.is_retired.store(true, Ordering::Relaxed);
            } else {
                connection.is_pinging.store(false, Ordering::Relaxed);
            }
        });
    }
}

/// How long a call waits for the result of its POST after its connection has closed.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(5);

impl OpenCall {
    /// Waits for the next message of this call. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Message, Failure> {
        // A Streamable HTTP request has its own stream, which tells whether the server ran it.
        let has_own_stream = matches!(self.connection.transport, Transport::Http(_));
        let result = loop {
            tokio::select! {
                biased;
                Some(message) = self.inbox.recv() => break Ok(message),
                Some(sent) = OptionFuture::from(self.sending.as_mut()) => {
                    self.sending = None;
                    if let Err(failure) = sent {
                        break Err(failure);
                    }
                }
                closed = self.connection.closed(), if !has_own_stream => {
                    // The request may still be on its way. If the server rejects it for a lost session, it has not run
                    // and can be repeated, so wait briefly for that result.
                    let sending = OptionFuture::from(self.sending.as_mut());
                    let sent = tokio::time::timeout(REJECTION_TIMEOUT, sending).await;
                    self.sending = None;
                    if matches!(sent, Ok(Some(Err(Failure::SessionLost)))) {
                        break Err(Failure::SessionLost);
                    }
                    break Err(Failure::Interrupted(match closed {
                        Closed::Unused => "the gateway closed the connection".to_owned(),
                        Closed::Failed(reason) => reason,
                    }));
                }
            }
        };
        let is_last = match &result {
            Ok(message) => *message.kind() == Kind::Response,
            Err(_) => true,
        };
        if is_last {
            self.state = State::Ended;
        }
        result
    }

    /// Declines the server's requests that the client can no longer receive, so that the server does not wait for it.
    pub(super) fn disconnect(&mut self) {
        self.connection.mux.lock().disconnect(self.id);
        while let Ok(message) = self.inbox.try_recv() {
            match message.kind() {
                Kind::Request { .. } => questions::decline(&self.connection, &message),
                Kind::Response => self.state = State::Ended,
                Kind::Notification { .. } => {}
            }
        }
    }

    /// Whether the response has arrived.
    pub(super) fn has_ended(&self) -> bool {
        self.state == State::Ended
    }

    /// Stops waiting for the response, without cancelling the request.
    pub(super) fn abandon(&mut self) {
        self.state = State::Abandoned;
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        // Without an open connection and a runtime, nothing can be sent to the server any more.
        let can_send =
            self.connection.closed.borrow().is_none() && tokio::runtime::Handle::try_current().is_ok();
        if can_send {
            self.disconnect();
        }
        let connection = &self.connection;
        connection.mux.lock().remove(self.id);
        if self.has_ended() || !can_send {
            return;
        }

        // The call ends without a response, so stop waiting for the client's answers to its questions.
        let questions = connection.mux.lock().questions_of(self.id);
        for question in questions {
            connection.broker.state.waiters.withdraw(question);
        }
        // For a stateless HTTP server, closing the response stream is the cancellation, and dropping `sending` does
        // that. Any other server needs a notification.
        let is_cancelled_by_drop =
            connection.is_stateless() && matches!(connection.transport, Transport::Http(_));
        if self.state == State::Open && !is_cancelled_by_drop {
            connection.write_later(CheckedMessage::notification(
                "notifications/cancelled",
                &json!({"requestId": self.id}),
            ));
        }
        // The client may have given up because the server hangs.
        connection.check_liveness();
    }
}
