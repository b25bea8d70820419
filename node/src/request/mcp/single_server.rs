//! Forwards a message to one MCP server and relays the response. Only tool calls are charged.

use bytes::Bytes;
use http::{HeaderMap, Response, StatusCode, header};
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tollgate_api::mcp::{JsonRpcError, Message, Relay, Subject};

use super::context::{McpContext, SESSION_HEADER};
use super::fan_out::session_not_found;
use super::interactive::{InteractiveCall, PreviousInputs};
use super::response::{id_of, set_sse_headers};
use super::response_stream::{self, McpStream, Source};
use super::server_request::{self, CALL_TIMEOUT, ServerRequest};
use super::state::BackendSession;
use crate::request::admit::Admission;
use crate::request::forward::send::PermitBody;
use crate::request::refusal::Refusal;
use crate::request::stream::relay::Unmetered;
use crate::request::translate::hop;
use crate::telemetry::context::RequestContext;

/// The max number of events queued for a slow client.
const EVENT_QUEUE_CAPACITY: usize = 16;

/// A client message and the server that it is for.
pub(super) struct RoutedMessage<'a> {
    pub(super) server_index: usize,
    /// The tool, prompt, resource or task, under the name that the server uses.
    pub(super) subject: Option<&'a Subject>,
    pub(super) message: &'a Message,
    /// The message as the client sent it.
    pub(super) body: &'a Bytes,
}

impl McpContext<'_> {
    /// Sends the message to its server and relays the response.
    pub(super) async fn forward_to_server(
        &self,
        RoutedMessage { server_index, subject, message, body }: RoutedMessage<'_>,
        admission: &mut Admission,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let rule = &self.route.rules[server_index];
        context.set_rule(rule);
        context.begin_attempt(rule, 0, &self.accepted.peek.model);
        let mut session = self.resolve_session(server_index).await?;
        let mut outgoing = self.translate_message(server_index, (message, subject), body, session.as_ref());
        admission.start_attempt();
        let (mut response, mut address) = self.send(server_index, outgoing.clone(), CALL_TIMEOUT).await?;
        if response.status() == StatusCode::NOT_FOUND
            && session.as_ref().is_some_and(|session| session.id.is_some())
        {
            if self.backend_session(server_index).is_some() {
                return Err(session_not_found());
            }
            // The expired session was gateway-owned, so open a new one and retry.
            self.gateway.mcp.set_gateway_session(self.session_key(server_index), None);
            session = self.resolve_session(server_index).await?;
            outgoing = self.translate_message(server_index, (message, subject), body, session.as_ref());
            (response, address) = self.send(server_index, outgoing.clone(), CALL_TIMEOUT).await?;
        }
        let has_session = session.as_ref().is_some_and(|session| !session.is_stateless());
        let meta = message.params().object("_meta");
        let wants_logs = meta.is_some_and(|meta| meta.get(server_request::LOG_LEVEL_META).is_some());
        let request = message.id().map(|_| (message.method().to_owned(), id_of(message)));
        let relay = Relay::new(self.namings[server_index].clone(), request)
            .with_stateless_client(self.client.is_stateless && has_session, wants_logs);
        let may_need_input =
            !self.client.capabilities.is_empty() && subject.is_some() && response.status().is_success();
        let protocols_differ =
            session.as_ref().is_some_and(|session| session.is_stateless() != self.client.is_stateless);
        if may_need_input && protocols_differ {
            outgoing.address = Some(address);
            return self
                .start_interactive((server_index, outgoing), message, (response, relay), context)
                .await;
        }
        self.relay_response(server_index, response, relay, context).await
    }

    fn translate_message(
        &self,
        server_index: usize,
        (message, subject): (&Message, Option<&Subject>),
        body: &Bytes,
        session: Option<&BackendSession>,
    ) -> ServerRequest {
        let naming = &self.namings[server_index];
        let server_is_stateless = session.map_or(self.client.is_stateless, BackendSession::is_stateless);
        let body = if naming.is_passthrough && server_is_stateless == self.client.is_stateless {
            body.clone()
        } else {
            let mut message = message.clone();
            if let Some(subject) = subject {
                naming.rewrite_for_server(&mut message, subject);
            }
            match (self.client.is_stateless, server_is_stateless) {
                (false, true) => server_request::add_stateless_meta(&mut message, &self.client.capabilities),
                (true, false) => server_request::remove_stateless_meta(&mut message),
                (false, false) | (true, true) => {}
            }
            message.to_json().into()
        };
        self.post_request(server_index, body, session, (message.method(), subject))
    }

    /// Starts an `InteractiveCall`, which translates requests for input when only one of client and server is
    /// stateless.
    async fn start_interactive(
        &self,
        (server_index, outgoing): (usize, ServerRequest),
        message: &Message,
        (first, relay): (Response<PermitBody>, Relay),
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let endpoint = self.endpoint(server_index, outgoing.address.as_deref())?;
        let outgoing = self.with_user_token(server_index, outgoing).await?;
        context.streamed = true;
        let (sender, receiver) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let server_message = Message::read(&outgoing.body)?;
        let call = InteractiveCall { outgoing, endpoint, message: server_message, relay, sender };
        if self.client.is_stateless {
            let scope = format!("{} {} {}", self.route.name, self.client.consumer, message.method());
            let inputs = self.previous_inputs(message, &scope)?;
            let cipher = self.gateway.mcp.cipher.clone();
            let encode_state =
                Box::new(move |responses: &[Box<RawValue>]| cipher.encrypt(&scope, &responses));
            tokio::spawn(call.run_stateless(first, PreviousInputs { responses: inputs, encode_state }));
        } else {
            tokio::spawn(call.run_with_session(first, self.gateway.mcp.pending_calls.clone()));
        }
        let sources = vec![Source::from_channel(receiver)];
        Ok(McpStream::new(sources, self.gateway.mcp.list_cache.clone()).into_sse_response())
    }

    /// Returns the inputs that a stateless client has provided in this call so far.
    fn previous_inputs(&self, message: &Message, scope: &str) -> Result<Vec<Box<RawValue>>, JsonRpcError> {
        let params = message.params();
        let Some(state) = params.text("requestState") else { return Ok(Vec::new()) };
        let previous = self.gateway.mcp.cipher.decrypt::<Vec<Box<RawValue>>>(scope, &state);
        let mut inputs = previous
            .ok_or_else(|| JsonRpcError::invalid_params("requestState was not issued by this server"))?;
        let responses = params.object("inputResponses").unwrap_or_default();
        inputs.extend(responses.get(&inputs.len().to_string()).map(ToOwned::to_owned));
        Ok(inputs)
    }

    /// Converts a server's response into the response for the client.
    pub(super) async fn relay_response(
        &self,
        server_index: usize,
        response: Response<PermitBody>,
        mut relay: Relay,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let (head, body) = response.into_parts();
        let is_stream = server_request::is_event_stream(&head.headers);
        let mut headers = headers_for_client(&head.headers);
        if is_stream {
            set_sse_headers(&mut headers);
        }
        context.streamed = is_stream;
        let body = if is_stream || relay.is_passthrough() {
            let source = Source::open(self.server_key(server_index), body, is_stream.then_some(relay));
            let mut stream = McpStream::new(vec![source], self.gateway.mcp.list_cache.clone());
            stream.cursor.is_response = true;
            stream.keep_alive = is_stream.then(response_stream::keep_alive_timer);
            stream.into_body()
        } else {
            let bytes = server_request::read_body(body).await;
            let bytes = bytes.map_err(|reason| self.invalid_response(server_index, &reason))?;
            let message = if bytes.is_empty() { None } else { relay.message(bytes.to_vec()) };
            Unmetered::Complete(message.unwrap_or_default().into())
        };
        let mut response = Response::new(body);
        *response.status_mut() = head.status;
        *response.headers_mut() = headers;
        Ok(response)
    }
}

/// Filters a server's response headers for the client. The server's session ID and authentication challenges are meant
/// for the gateway, so they are removed.
fn headers_for_client(headers: &HeaderMap) -> HeaderMap {
    let forwarded = hop::client_visible(headers).filter(|(name, _)| {
        ![header::CONTENT_LENGTH, header::WWW_AUTHENTICATE, header::DATE].contains(name)
            && name.as_str() != SESSION_HEADER
            && !name.as_str().starts_with("access-control-")
    });
    forwarded.map(|(name, value)| (name.clone(), value.clone())).collect()
}
