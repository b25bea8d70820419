//! The route step for MCP: reads the message and the session, finds the target server and authorizes the request.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, StatusCode};
use tollgate_api::mcp::{
    CAPABILITIES_META, Fault, Kind, Message, Naming, Subject, VERSION_META, is_stateless,
};
use tollgate_crds::McpRoute;

use super::all::ended;
use super::state::Session;
use super::visit::{Client, SESSION, VERSION, Visit, text};
use crate::request::accept::Accepted;
use crate::request::accept::body_memory::Held;
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::{Plan, Routed};
use crate::telemetry::context::Trail;
use crate::telemetry::tools::Said;

/// A request to an MCP endpoint, ready to be admitted and forwarded.
pub(crate) struct McpRequest {
    pub(super) route: Arc<McpRoute>,
    pub(super) namings: Vec<Naming>,
    pub(super) client: Client,
    /// `None` for GET and DELETE.
    pub(super) posted: Option<Posted>,
}

/// The message in a POST request.
pub(super) struct Posted {
    pub(super) message: Message,
    /// The message as the client sent it.
    pub(super) body: Bytes,
    /// The index of the server that owns the message's tool, prompt, resource or task, and the server's name for it.
    pub(super) owner: Option<(usize, Subject)>,
    pub(super) _memory: Held,
}

impl McpRequest {
    /// Reads and validates a request. For a tool call, points `plan` at the tool's server and uses the tool name as the
    /// request's model, so that budgets and prices apply. All other messages are free.
    pub(crate) async fn read(
        gateway: &Gateway,
        route: &Arc<McpRoute>,
        plan: &mut Plan,
        accepted: &mut Accepted,
        trail: &mut Trail,
    ) -> Result<Self, Refusal> {
        plan.is_free = true;
        let subject = plan.caller.consumer.name().to_owned();
        let session = text(&accepted.headers, SESSION).map(|id| {
            let session = gateway.mcp.vault.open::<Session>(&route.name.to_string(), id);
            session.filter(|session| session.subject == subject).ok_or_else(ended)
        });
        let session = session.transpose()?;
        let client = Client { subject, session, is_stateless: false, capabilities: String::new() };
        let mut request =
            Self { route: Arc::clone(route), namings: route.namings().collect(), client, posted: None };
        let Some(unread) = accepted.unread_body.take().filter(|_| accepted.method == Method::POST) else {
            return Ok(request);
        };

        let (body, memory) = unread.read(gateway, &plan.config, accepted.door).await?;
        trail.request_bytes = body.len();
        let message = Message::read(&body)?;
        let method = if *message.kind() == Kind::Answer { "response" } else { message.method() };
        let id = message.id().map(ToOwned::to_owned);
        trail.tools = Some(Box::new(Said { method: method.to_owned(), id, ..Said::default() }));
        request.client.look_at(&message, &accepted.headers);
        let owner = request.visit(Routed { gateway, plan, accepted }).resolve(&message).await?;
        if let Some((server, Subject::Tool(tool))) = &owner {
            (plan.rule, plan.is_free) = (Arc::clone(&route.rules[*server]), false);
            accepted.peek.model.clone_from(tool);
            trail.original_model.clone_from(tool);
            trail.routed(&plan.rule);
        }
        request.posted = Some(Posted { message, body, owner, _memory: memory });
        Ok(request)
    }

    pub(super) fn visit<'a>(&'a self, Routed { gateway, plan, accepted }: Routed<'a>) -> Visit<'a> {
        Visit { gateway, plan, accepted, route: &self.route, namings: &self.namings, client: &self.client }
    }
}

impl Visit<'_> {
    /// Validates a message. If it names a tool, prompt, resource or task, finds the owner and authorizes the call.
    async fn resolve(&self, message: &Message) -> Result<Option<(usize, Subject)>, Refusal> {
        // A stateless server validates the headers itself, if it receives the message unchanged.
        if self.client.is_stateless && !(self.is_plain() && self.is_understood().await?) {
            self.check_headers(message)?;
        }
        let method = message.method();
        match (message.kind(), Subject::of(message)) {
            // A JSON-RPC server would execute such a notification, bypassing authorization and billing.
            (Kind::Notification { .. }, _) if !method.starts_with("notifications/") => {
                Err(Fault::invalid("a request needs an `id`; only `notifications/` methods have none").into())
            }
            (Kind::Request { .. }, Some(subject)) => {
                let (server, inner) = self.owner(&subject).ok_or_else(|| unknown(&subject))?;
                self.may(server, message, Some(&inner))?;
                Ok(Some((server, inner)))
            }
            (Kind::Request { .. }, None) if Subject::is_needed(method) => {
                Err(Fault::params(format!("the params of {method} do not name a target")).into())
            }
            (Kind::Request { .. } | Kind::Notification { .. } | Kind::Answer, _) => Ok(None),
        }
    }

    /// Whether the client and the route's only server are both stateless or both session-based.
    pub(super) async fn is_understood(&self) -> Result<bool, Refusal> {
        let leg = self.speaking(0).await?;
        Ok(leg.is_none_or(|leg| leg.is_stateless() == self.client.is_stateless))
    }

    /// Checks that the MCP headers match the body, because intermediaries may rely on the headers alone.
    fn check_headers(&self, message: &Message) -> Result<(), Fault> {
        let headers = &self.accepted.headers;
        let lacking = |what: &str| Fault {
            status: StatusCode::BAD_REQUEST,
            ..Fault::params(format!("`_meta` is missing {what}"))
        };
        let meta = message.params().object("_meta").unwrap_or_default();
        let version = meta.text(VERSION_META).ok_or_else(|| lacking(VERSION_META))?;
        if *message.kind() != Kind::Answer && meta.get(CAPABILITIES_META).is_none() {
            return Err(lacking(CAPABILITIES_META));
        }
        if text(headers, VERSION) != Some(&version) {
            return Err(Fault::mismatch(format!("the {VERSION} header does not match `_meta`")));
        }
        if version != tollgate_api::mcp::STATELESS && is_stateless(&version) {
            return Err(Fault::version(&version, &[tollgate_api::mcp::STATELESS.to_owned()]));
        }
        if text(headers, "mcp-method") != Some(message.method()) {
            return Err(Fault::mismatch("the mcp-method header does not match the message's method"));
        }
        let subject = Subject::of(message).filter(|subject| !matches!(subject, Subject::Task(_)));
        let named = text(headers, "mcp-name").and_then(super::call::decoded);
        match subject.filter(|_| message.method() != "completion/complete") {
            Some(subject) if named.as_deref() != Some(subject.text()) => {
                Err(Fault::mismatch("the mcp-name header does not match the name or URI in params"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn unknown(subject: &Subject) -> Refusal {
    let (what, name) = match subject {
        Subject::Tool(name) => ("tool", name),
        Subject::Prompt(name) => ("prompt", name),
        Subject::Resource(name) => ("resource", name),
        Subject::Task(name) => ("task", name),
    };
    Fault::params(format!("Unknown {what}: {name}")).into()
}
