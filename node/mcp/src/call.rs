//! Forwards a request to one MCP server and relays the response.
//!
//! A request goes either *directly* to an HTTP server, in the client's own session, or through the *broker*, on a
//! *connection* that the gateway owns and that may be on another node. A route is *passthrough* if it has one server,
//! whose names pass unchanged.
//!
//! [`Relayed`] rewrites the server's messages for the client, and tracks the call's outcome. Its `charge` is `Waived`
//! if the server did not run the call. [`Admitted`] holds the request's budget reservation, and `fail_attempt` means
//! that the attempt is not charged.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Response, StatusCode, header};
use hyper::body::Body as _;
use tokio::time::{Instant, timeout_at};
use tollgate_api::mcp::{Kind, Subject, stateless_status};
use tollgate_pipeline::CheckedMessage;
use tollgate_telemetry::context::RequestContext;

use super::broker::{self, Action, Event, Events, Operation, Placement};
use super::link::Link;
use super::relayed::{Relayed, ServerError};
use super::response::{json_response, set_sse_headers};
use super::response_stream::McpStream;
use super::session::BackendSession;
use super::transport::{
    CALL_TIMEOUT, Failure, MAX_RESPONSE_BYTES, METHOD_HEADER, NAME_HEADER, Outgoing, SESSION_HEADER,
    VERSION_HEADER, decode_header_value, encode_header_value, header_str, is_event_stream, read_body,
};
use tollgate_pipeline::call::headers::hop;
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::driver::Admitted;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::{AttemptState, Charge, Unmetered};

/// How long to wait for a connection's response, so that it can be sent as plain JSON instead of a stream.
const JSON_WAIT: Duration = Duration::from_secs(5);
/// The same wait for a stateless client. It is shorter, because such a client cancels by closing the stream.
const STATELESS_JSON_WAIT: Duration = Duration::from_millis(500);

/// A client's request for one server.
pub(crate) struct ServerCall {
    /// The server, as this client uses it.
    pub(super) link: Link,
    pub(super) message: CheckedMessage,
    /// The tool, prompt, resource or task, under the name that the server uses.
    pub(super) subject: Option<Subject>,
    /// If the subject is a task, the node whose connection started it. The request must go to that node.
    pub(super) node: Option<u64>,
    /// The node with the suspended call that this request continues. A call is suspended while its server waits for
    /// input from a stateless client.
    pub(super) resumes: Option<u64>,
}

impl ServerCall {
    /// Forwards the request as one attempt. Returns when the response headers are known.
    pub(super) async fn forward(
        mut self,
        admitted: &mut Admitted,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let link = self.link.clone();
        let rule = &link.context.route.rules[link.index];
        context.set_rule(rule);
        // The rule's first candidate is the server's backend.
        context.begin_attempt(rule, 0, &context.original_model.clone());
        let result = self.send(admitted).await;
        let response = result.map_err(|failure| {
            // A rejected attempt is not charged.
            if !failure.may_have_run() {
                admitted.fail_attempt(AttemptState::Rejected);
            }
            link.call_refusal(failure, &self.message)
        })?;
        context.streamed = is_event_stream(response.headers());
        Ok(response)
    }

    /// Sends the request directly if the client has a session with the server, and otherwise through the broker.
    async fn send(&mut self, admitted: &mut Admitted) -> Result<Response<Unmetered>, Failure> {
        let link = self.link.clone();
        // Replace the client's name for the subject with the server's, if they differ.
        let client_subject = Subject::of(&self.message);
        if let Some(subject) = &self.subject
            && self.subject != client_subject
        {
            subject.write_to(&mut self.message);
        }

        let needs_connection = self.node.or(self.resumes).is_some();
        let session = if needs_connection { None } else { link.direct_session().await? };
        admitted.start_attempt();
        if let Some(session) = session {
            match link.send(&session, &self.outgoing(&session, client_subject.as_ref()), CALL_TIMEOUT).await {
                // The server has not run the request, so it is sent again through the broker below.
                Err(Failure::SessionLost) => {}
                response => return self.relay_response(response?, admitted).await,
            }
        }

        let events = if let Some(node) = self.resumes {
            let operation =
                Operation::Resume { principal: link.principal.clone(), request: self.message.clone() };
            Box::pin(broker::dispatch(&link.context.gateway.broker(), operation, Placement::Require(node)))
                .await
        } else {
            link.connect(Action::Request(self.message.clone()), self.node)
        };
        self.relay_events(events, admitted).await
    }

    /// Builds the direct request. On a passthrough route, a stateless client's MCP headers are forwarded unchanged, so
    /// that the server can check them against the body.
    fn outgoing(&self, session: &BackendSession, client_subject: Option<&Subject>) -> Outgoing {
        let mut outgoing = self.link.post(&self.message, session);
        let headers = &self.link.context.head.headers;
        if session.is_stateless() && self.link.naming().is_passthrough {
            for name in [VERSION_HEADER, METHOD_HEADER, NAME_HEADER] {
                outgoing.headers.remove(&name);
                outgoing
                    .headers
                    .extend(headers.get_all(&name).iter().map(|value| (name.clone(), value.clone())));
            }
            let name = header_str(headers, NAME_HEADER).and_then(decode_header_value);
            // The server knows a task by another ID. Translate the header only if it matched the client's body.
            if let Some(Subject::Task(id)) = &self.subject
                && name.as_deref() == client_subject.map(Subject::text)
            {
                outgoing.set(NAME_HEADER, Some(&encode_header_value(id)));
            }
        }
        outgoing
    }

    /// Converts a server's HTTP response into the response for the client.
    async fn relay_response(
        &self,
        response: Response<PermitBody>,
        admitted: &mut Admitted,
    ) -> Result<Response<Unmetered>, Failure> {
        let (head, body) = response.into_parts();
        let mut headers = headers_for_client(&head.headers);
        let mut relayed = Relayed::new(&self.link, Some(&self.message));
        let mut error = None;

        let is_too_large = body.size_hint().lower() > MAX_RESPONSE_BYTES as u64;
        let body = if is_event_stream(&head.headers) {
            set_sse_headers(&mut headers);
            relayed.stream_body(body).into_body()
        } else if is_too_large && self.link.naming().is_passthrough {
            // The body is too large to buffer, so it is streamed unchanged.
            McpStream::raw(body).into_body()
        } else {
            let body = read_body(body).await?;
            let body = relayed.relay.message(body.into()).unwrap_or_default();
            error = relayed.relay.error.take();
            // What the status means if it is an error.
            let failure = Failure::Status(head.status.as_u16());
            let has_run = head.status.is_success() || failure.may_have_run();
            // If the route has several servers, an HTTP error would make the client give up on the others too. A
            // failure becomes a JSON-RPC response instead.
            if head.status.is_server_error() && self.link.context.namings.len() > 1 {
                return Err(failure);
            }
            if !has_run {
                admitted.fail_attempt(AttemptState::Rejected);
            } else if let Some(Charge::Waived(state)) = relayed.charge() {
                admitted.fail_attempt(state);
            }
            Unmetered::Complete(body.into())
        };

        let mut response = Response::new(body);
        *response.status_mut() = head.status;
        *response.headers_mut() = headers;
        response.extensions_mut().insert(ServerError(error));
        Ok(response)
    }

    /// Converts the broker's events into the response for the client. It is plain JSON if the server's first message is
    /// its response and arrives soon, and otherwise an event stream.
    async fn relay_events(
        &self,
        mut events: Events,
        admitted: &mut Admitted,
    ) -> Result<Response<Unmetered>, Failure> {
        let mut relayed = Relayed::new(&self.link, Some(&self.message));
        let mcp = &self.link.context;
        let accept = header_str(&mcp.head.headers, header::ACCEPT).unwrap_or_default();
        // A client with capabilities may get requests from the server, which only a stream can carry.
        let can_stream = accept.contains("text/event-stream") || !mcp.client.capabilities.is_empty();
        let wait = if mcp.client.is_stateless { STATELESS_JSON_WAIT } else { JSON_WAIT };
        let deadline = Instant::now() + if can_stream { wait } else { CALL_TIMEOUT };

        // The events that were read while waiting. They are replayed if the response becomes a stream.
        let mut seen = Vec::new();
        while let Ok(Some(event)) = timeout_at(deadline, events.next()).await {
            match event {
                Event::Failed(failure) => return Err(failure),
                // `node` holds the connection. The task IDs that the client gets must name it.
                Event::Ready(node) => {
                    relayed.set_node(node);
                    seen = vec![event];
                }
                Event::Message(message) if *message.kind() == Kind::Response => {
                    let status = match message.error_code() {
                        Some(code) if mcp.client.is_stateless => stateless_status(code),
                        Some(_) | None => StatusCode::OK,
                    };
                    let mut response =
                        json_response(relayed.relay.message(message.to_json()).unwrap_or_default());
                    *response.status_mut() = status;
                    response.extensions_mut().insert(ServerError(relayed.relay.error.take()));
                    if let Some(Charge::Waived(state)) = relayed.charge() {
                        admitted.fail_attempt(state);
                    }
                    return Ok(response);
                }
                Event::Message(_) if can_stream => {
                    seen.push(event);
                    break;
                }
                Event::Message(_) | Event::Sessionless | Event::Info(_) => {}
            }
        }
        Ok(relayed.stream_events(stream::iter(seen).chain(events).boxed()).into_sse_response())
    }
}

/// Filters a server's response headers for the client. The server's session ID and authentication challenges are meant
/// for the gateway, so they are removed.
fn headers_for_client(headers: &HeaderMap) -> HeaderMap {
    let forwarded = hop::client_visible(headers).filter(|(name, _)| {
        ![header::CONTENT_LENGTH, header::WWW_AUTHENTICATE, header::DATE, SESSION_HEADER].contains(name)
            && !name.as_str().starts_with("access-control-")
    });
    forwarded.map(|(name, value)| (name.clone(), value.clone())).collect()
}
