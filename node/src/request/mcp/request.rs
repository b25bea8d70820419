//! The route step for MCP: reads the message and the session, finds the target server and authorizes the request.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use tollgate_api::mcp::{
    CAPABILITIES_META, JsonRpcError, Kind, Message, Naming, STATELESS, Subject, VERSION_META, is_stateless,
};
use tollgate_crds::McpRoute;

use super::context::{McpClient, McpContext, SESSION_HEADER, VERSION_HEADER, header_str};
use super::fan_out::session_not_found;
use super::server_request::decode_header_value;
use super::state::ClientSession;
use crate::request::accept::Accepted;
use crate::request::accept::body_memory::MemoryPermit;
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::{Plan, Routed};
use crate::telemetry::context::RequestContext;
use crate::telemetry::mcp::McpMessageInfo;

/// A request to an MCP endpoint, ready to be admitted and forwarded.
pub(crate) struct McpRequest {
    pub(super) route: Arc<McpRoute>,
    pub(super) namings: Vec<Naming>,
    pub(super) client: McpClient,
    /// `None` for GET and DELETE.
    pub(super) posted: Option<PostedMessage>,
}

/// The message in a POST request.
pub(super) struct PostedMessage {
    pub(super) message: Message,
    /// The message as the client sent it.
    pub(super) body: Bytes,
    /// The index of the server that owns the message's tool, prompt, resource or task, and the server's name for it.
    pub(super) owner: Option<(usize, Subject)>,
    pub(super) _memory: MemoryPermit,
}

impl McpRequest {
    /// Reads and validates a request. For a tool call, points `plan` at the tool's server and uses the tool name as the
    /// request's model, so that budgets and prices apply. All other messages are free.
    pub(crate) async fn read(
        gateway: &Gateway,
        route: &Arc<McpRoute>,
        plan: &mut Plan,
        accepted: &mut Accepted,
        context: &mut RequestContext,
    ) -> Result<Self, Refusal> {
        plan.is_free = true;
        let consumer = plan.caller.consumer.name().to_owned();
        let session = header_str(&accepted.headers, SESSION_HEADER).map(|id| {
            let session = gateway.mcp.cipher.decrypt::<ClientSession>(&route.name.to_string(), id);
            session.filter(|session| session.subject == consumer).ok_or_else(session_not_found)
        });
        let session = session.transpose()?;
        let client = McpClient { consumer, session, is_stateless: false, capabilities: String::new() };
        let mut request =
            Self { route: Arc::clone(route), namings: route.namings().collect(), client, posted: None };
        let Some(unread) = accepted.unread_body.take().filter(|_| accepted.method == Method::POST) else {
            return Ok(request);
        };

        let (body, memory) = unread.read(gateway, &plan.config, accepted.listener).await?;
        context.request_bytes = body.len();
        let message = Message::read(&body)?;
        let method = if *message.kind() == Kind::Response { "response" } else { message.method() };
        let id = message.id().map(ToOwned::to_owned);
        context.mcp =
            Some(Box::new(McpMessageInfo { method: method.to_owned(), id, ..McpMessageInfo::default() }));
        request.client.detect_protocol(&message, &accepted.headers);
        let owner = request.mcp_context(Routed { gateway, plan, accepted }).resolve(&message).await?;
        if let Some((server_index, Subject::Tool(tool))) = &owner {
            (plan.rule, plan.is_free) = (Arc::clone(&route.rules[*server_index]), false);
            accepted.peek.model.clone_from(tool);
            context.original_model.clone_from(tool);
            context.set_rule(&plan.rule);
        }
        request.posted = Some(PostedMessage { message, body, owner, _memory: memory });
        Ok(request)
    }

    pub(super) fn mcp_context<'a>(
        &'a self,
        Routed { gateway, plan, accepted }: Routed<'a>,
    ) -> McpContext<'a> {
        let Self { route, namings, client, .. } = self;
        McpContext { gateway, plan, accepted, route, namings, client }
    }
}

impl McpContext<'_> {
    /// Validates a message. If it names a tool, prompt, resource or task, finds the owner and authorizes the call.
    async fn resolve(&self, message: &Message) -> Result<Option<(usize, Subject)>, Refusal> {
        // A stateless server validates the headers itself, if it receives the message unchanged.
        if self.client.is_stateless && !(self.is_passthrough() && self.has_same_protocol().await?) {
            self.check_headers(message)?;
        }
        let method = message.method();
        match (message.kind(), Subject::of(message)) {
            // A JSON-RPC server would execute such a notification, bypassing authorization and billing.
            (Kind::Notification { .. }, _) if !method.starts_with("notifications/") => {
                Err(JsonRpcError::invalid("a request needs an `id`; only `notifications/` methods have none")
                    .into())
            }
            (Kind::Request { .. }, Some(subject)) => {
                let (server_index, server_subject) =
                    self.find_owner(&subject).ok_or_else(|| unknown_subject(&subject))?;
                self.authorize(server_index, message, Some(&server_subject))?;
                Ok(Some((server_index, server_subject)))
            }
            (Kind::Request { .. }, None) if Subject::is_required(method) => {
                Err(JsonRpcError::invalid_params(format!("the params of {method} do not name a target"))
                    .into())
            }
            (Kind::Request { .. } | Kind::Notification { .. } | Kind::Response, _) => Ok(None),
        }
    }

    /// Whether the client and the route's only server are both stateless or both session-based.
    pub(super) async fn has_same_protocol(&self) -> Result<bool, Refusal> {
        let session = self.resolve_session(0).await?;
        Ok(session.is_none_or(|session| session.is_stateless() == self.client.is_stateless))
    }

    /// Checks that the MCP headers match the body, because intermediaries may rely on the headers alone.
    fn check_headers(&self, message: &Message) -> Result<(), JsonRpcError> {
        let headers = &self.accepted.headers;
        let missing = |key: &str| JsonRpcError {
            status: StatusCode::BAD_REQUEST,
            ..JsonRpcError::invalid_params(format!("`_meta` is missing {key}"))
        };
        let meta = message.params().object("_meta").unwrap_or_default();
        let version = meta.text(VERSION_META).ok_or_else(|| missing(VERSION_META))?;
        if *message.kind() != Kind::Response && meta.get(CAPABILITIES_META).is_none() {
            return Err(missing(CAPABILITIES_META));
        }
        if header_str(headers, VERSION_HEADER) != Some(&version) {
            return Err(JsonRpcError::header_mismatch(format!(
                "the {VERSION_HEADER} header does not match `_meta`"
            )));
        }
        if version != STATELESS && is_stateless(&version) {
            return Err(JsonRpcError::unsupported_version(&version, &[STATELESS.to_owned()]));
        }
        if header_str(headers, "mcp-method") != Some(message.method()) {
            return Err(JsonRpcError::header_mismatch(
                "the mcp-method header does not match the message's method",
            ));
        }
        let subject = Subject::of(message).filter(|subject| !matches!(subject, Subject::Task(_)));
        let header_name = header_str(headers, "mcp-name").and_then(decode_header_value);
        match subject.filter(|_| message.method() != "completion/complete") {
            Some(subject) if header_name.as_deref() != Some(subject.text()) => Err(
                JsonRpcError::header_mismatch("the mcp-name header does not match the name or URI in params"),
            ),
            Some(_) | None => Ok(()),
        }
    }
}

fn unknown_subject(subject: &Subject) -> Refusal {
    let (kind, name) = match subject {
        Subject::Tool(name) => ("tool", name),
        Subject::Prompt(name) => ("prompt", name),
        Subject::Resource(name) => ("resource", name),
        Subject::Task(name) => ("task", name),
    };
    JsonRpcError::invalid_params(format!("Unknown {kind}: {name}")).into()
}
