//! The forward step for MCP: sends a request to one server or to all servers, or handles it in the gateway.

use http::{Method, Response, StatusCode};
use serde_json::json;
use tollgate_api::mcp::{JsonRpcError, Kind, LISTEN, Naming, Relay, list_member};

use super::context::{McpContext, header_str};
use super::pending_calls::PendingCalls;
use super::request::{McpRequest, PostedMessage};
use super::response::{empty_response, method_not_allowed, result_response};
use super::server_request::CALL_TIMEOUT;
use super::single_server::RoutedMessage;
use crate::request::admit::Admission;
use crate::request::refusal::Refusal;
use crate::request::route::Routed;
use crate::request::stream::relay::Unmetered;
use crate::telemetry::context::RequestContext;

impl McpRequest {
    /// Returns when the response headers are known.
    pub(crate) async fn forward(
        &self,
        routed: Routed<'_>,
        admission: &mut Admission,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let mcp = self.mcp_context(routed);
        let has_session = self.client.session.is_some();
        match (&self.posted, &routed.accepted.method) {
            (Some(posted), _) => mcp.handle_post(posted, admission, context).await,
            (None, &(Method::GET | Method::DELETE)) if mcp.is_passthrough() => {
                mcp.forward_bodyless(context).await
            }
            (None, &Method::GET) if has_session => mcp.listen(context).await,
            (None, &Method::DELETE) if has_session => Ok(mcp.end_sessions().await),
            (None, _) => Ok(method_not_allowed()),
        }
    }
}

impl McpContext<'_> {
    async fn handle_post(
        &self,
        PostedMessage { message, body, owner, .. }: &PostedMessage,
        admission: &mut Admission,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        if let Some((server_index, subject)) = owner {
            let routed = RoutedMessage { server_index: *server_index, subject: Some(subject), message, body };
            return self.forward_to_server(routed, admission, context).await;
        }
        let (method, is_stateless) = (message.method(), self.client.is_stateless);
        let is_list = list_member(method).is_some();
        let renumbered;
        let (server_index, message) = match message.kind() {
            Kind::Response if PendingCalls::is_gateway_response(message) => {
                let is_delivered =
                    self.gateway.mcp.pending_calls.deliver(message, &self.gateway.member).await;
                let status = if is_delivered { StatusCode::ACCEPTED } else { StatusCode::NOT_FOUND };
                return Ok(empty_response(status));
            }
            Kind::Response | Kind::Notification { .. } if self.is_passthrough() => (0, message),
            Kind::Response => {
                let origin = message.id().and_then(Naming::server_id);
                let (server_index, id) = origin
                    .filter(|(server_index, _)| self.selected_servers().contains(server_index))
                    .ok_or_else(|| JsonRpcError::invalid("no server sent a request with this id"))?;
                let mut message = message.clone();
                message.set_id(&id);
                renumbered = message;
                (server_index, &renumbered)
            }
            Kind::Notification { .. } => {
                return self.broadcast(message).await.map(|()| empty_response(StatusCode::ACCEPTED));
            }
            Kind::Request { .. } if method == "initialize" && !is_stateless => {
                return self.initialize(message, context).await;
            }
            Kind::Request { .. }
                if self.is_passthrough()
                    && (!is_list || self.is_unfiltered(0))
                    && self.has_same_protocol().await? =>
            {
                (0, message)
            }
            Kind::Request { .. } => {
                return match method {
                    _ if is_list => self.list(message).await,
                    "server/discover" => self.discover_all(message).await,
                    LISTEN => self.subscribe(message, context).await,
                    "ping" if !is_stateless => Ok(result_response(message, &json!({}))),
                    "logging/setLevel" if !is_stateless => {
                        self.broadcast(message).await.map(|()| result_response(message, &json!({})))
                    }
                    _ => Err(JsonRpcError::unknown_method(method, is_stateless).into()),
                };
            }
        };
        self.authorize(server_index, message, None)?;
        let routed = RoutedMessage { server_index, subject: None, message, body };
        self.forward_to_server(routed, admission, context).await
    }

    /// Forwards a GET or DELETE to the route's only server.
    async fn forward_bodyless(&self, context: &mut RequestContext) -> Result<Response<Unmetered>, Refusal> {
        let last_event_id = header_str(&self.accepted.headers, "last-event-id");
        let outgoing =
            self.bodyless_request(0, self.accepted.method.clone(), (self.backend_session(0), last_event_id));
        let (response, _) = self.send(0, outgoing, CALL_TIMEOUT).await?;
        self.relay_response(0, response, Relay::new(self.namings[0].clone(), None), context).await
    }
}
