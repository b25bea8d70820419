//! Sends a request to one server or to all servers, or handles it in the gateway.
//!
//! A *passthrough* route has one server, at index 0, whose names pass unchanged. A *stateless* client uses the MCP
//! version without sessions.

use std::sync::Arc;

use http::{Method, Response};
use serde_json::json;
use tollgate_api::mcp::{JsonRpcError, Kind, LISTEN, list_member};
use tollgate_pipeline::CheckedMessage;
use tollgate_telemetry::context::RequestContext;

use super::call::ServerCall;
use super::context::McpContext;
use super::link::Link;
use super::response::{method_not_allowed, result_response};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::driver::Admitted;
use tollgate_pipeline::refusal::Refusal;

/// What an HTTP request asks for, once its message has been validated.
pub(crate) enum Content {
    /// A GET or DELETE request.
    None,
    /// A request that names a tool, prompt, resource or task.
    Call(ServerCall),
    /// Any other message.
    Other(CheckedMessage),
}

impl McpContext {
    /// Serves an admitted request. Returns when the response headers are known.
    pub(crate) async fn forward(
        self: &Arc<Self>,
        request: Content,
        admitted: &mut Admitted,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        match (request, &self.head.method) {
            (Content::Call(call), _) => call.forward(admitted, context).await,
            (Content::Other(message), _) => Box::pin(self.handle(message, admitted, context)).await,
            (Content::None, _) if self.client.session.is_none() => Ok(method_not_allowed()),
            (Content::None, &Method::GET) => Box::pin(self.listen(context)).await,
            (Content::None, &Method::DELETE) => Ok(Box::pin(self.end_session()).await),
            (Content::None, _) => Ok(method_not_allowed()),
        }
    }

    /// Handles a message that names no tool, prompt, resource or task.
    async fn handle(
        self: &Arc<Self>,
        message: CheckedMessage,
        admitted: &mut Admitted,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let is_stateless = self.client.is_stateless;
        let method = match message.kind() {
            Kind::Response => return self.forward_response(message).await,
            Kind::Notification { .. } => return Ok(self.notify(message).await),
            Kind::Request { method } => method.as_str(),
        };

        if method == "initialize" && !is_stateless {
            return self.initialize(&message, context).await;
        }
        if let Some(link) = self.connect_tool_link(&message) {
            return link.call_connect_tool(&message).await;
        }
        if let Some(link) = self.passthrough_link(method).await? {
            self.authorize(0, &message, None)?;
            // `subscriptions/listen` is reduced to what the client may subscribe to.
            let message = if method == LISTEN { link.allowed_subscription(&message) } else { message };
            return ServerCall { link, message, subject: None, node: None, resumes: None }
                .forward(admitted, context)
                .await;
        }

        // The gateway responds itself, after asking the servers if necessary.
        match method {
            _ if list_member(method).is_some() => self.list(&message).await,
            "server/discover" => self.discover(&message).await,
            LISTEN if is_stateless => self.subscribe(&message, context),
            "ping" if !is_stateless => Ok(result_response(&message, &json!({}))),
            "logging/setLevel" if !is_stateless => {
                self.send_to_all_servers(&message).await;
                Ok(result_response(&message, &json!({})))
            }
            _ => Err(JsonRpcError::unknown_method(method, is_stateless).into()),
        }
    }

    /// The link to the route's only server, if a request with this method can be forwarded to it as it is.
    async fn passthrough_link(self: &Arc<Self>, method: &str) -> Result<Option<Link>, Refusal> {
        if !self.is_passthrough() || self.selected_servers().next().is_none() {
            return Ok(None);
        }
        let link = self.link(0);
        let is_about_session =
            matches!(method, "initialize" | "server/discover" | "ping" | "logging/setLevel" | LISTEN);
        let can_forward = if list_member(method).is_some() {
            // The gateway must build a list itself in order to filter it.
            self.is_unfiltered(0)
        } else if is_about_session {
            // The client must talk to the server directly, and not over a connection that the gateway owns.
            link.direct_session().await.map_err(|failure| link.refusal(failure))?.is_some()
        } else {
            true
        };
        Ok(can_forward.then_some(link))
    }
}
