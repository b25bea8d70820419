//! The context of one MCP request: the client, the servers that it can see, and what it is authorized to call.

use http::HeaderMap;
use serde_json::Value;
use tollgate_api::mcp::{
    CAPABILITIES_META, Kind, Message, Naming, STATELESS, Subject, VERSION_META, is_stateless,
};
use tollgate_crds::{McpAsked, McpCaller, McpRoute, McpServer, Verdict};

use super::state::{Leg, Session};
use crate::request::accept::Accepted;
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::Plan;

pub(super) const SESSION: &str = "mcp-session-id";
pub(super) const VERSION: &str = "mcp-protocol-version";

/// One client's request to the servers of an MCPRoute.
pub(super) struct Visit<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) plan: &'a Plan,
    pub(super) accepted: &'a Accepted,
    pub(super) route: &'a McpRoute,
    pub(super) namings: &'a [Naming],
    pub(super) client: &'a Client,
}

/// What is known about the MCP client.
pub(super) struct Client {
    /// The consumer's name, to which a session is bound.
    pub(super) subject: String,
    pub(super) session: Option<Session>,
    /// Whether the client uses the stateless protocol.
    pub(super) is_stateless: bool,
    /// The client's capabilities as JSON, or empty if it has none.
    pub(super) capabilities: String,
}

/// Whether a method is allowed when no authorization rule matches, because MCP cannot work without it. A matching rule
/// still applies.
fn is_open(method: &str) -> bool {
    method.ends_with("/list")
        || method.starts_with("notifications/")
        || matches!(
            method,
            "initialize" | "ping" | "server/discover" | "logging/setLevel" | "subscriptions/listen"
        )
}

/// The method that accesses the entries of a list.
fn use_of(list: &str) -> &'static str {
    match list {
        "tools/list" => "tools/call",
        "prompts/list" => "prompts/get",
        _ => "resources/read",
    }
}

impl Client {
    /// Determines whether the client is stateless, and its capabilities.
    pub(super) fn look_at(&mut self, message: &Message, headers: &HeaderMap) {
        let meta_version = message.params().object("_meta").and_then(|meta| meta.text(VERSION_META));
        let header = text(headers, VERSION);
        let version = meta_version.as_deref().or(header);
        self.is_stateless = self.session.is_none() && version.is_some_and(is_stateless);
        let meta = message.params().object("_meta").unwrap_or_default();
        let said = match &self.session {
            Some(session) => session.capabilities.clone(),
            None => meta.get(CAPABILITIES_META).map(ToString::to_string).unwrap_or_default(),
        };
        self.capabilities = if said == "{}" { String::new() } else { said };
        if matches!(message.kind(), Kind::Request { .. }) && message.method() == "initialize" {
            self.session = None; // `initialize` starts a new session.
        }
    }
}

impl Visit<'_> {
    /// Whether the route has one server, whose names and messages pass unchanged.
    pub(super) fn is_plain(&self) -> bool {
        self.namings.first().is_some_and(|naming| naming.is_plain)
    }

    /// The indexes of the servers that the route's backend selector allows for this client.
    pub(super) fn served(&self) -> Vec<usize> {
        let all = self.route.servers.iter().enumerate();
        all.filter(|(_, server)| self.is_selected(server)).map(|(place, _)| place).collect()
    }

    fn is_selected(&self, server: &McpServer) -> bool {
        let Some(selector) = &self.route.selector else { return true };
        let asked = McpAsked { method: "initialize", server: &server.name, tool: None, params: &Value::Null };
        selector.verdict(&self.caller(), &asked) == Verdict::Allow
    }

    /// Returns the index of the server that owns `subject`, and that server's name for it.
    pub(super) fn owner(&self, subject: &Subject) -> Option<(usize, Subject)> {
        let all = self.served().into_iter();
        let named = all.filter_map(|place| Some((place, self.namings[place].inner(subject)?)));
        let shows = |(place, inner): &(usize, Subject)| match (inner, &self.route.servers[*place]) {
            (Subject::Tool(name), server) => server.tools.shows(name),
            (Subject::Prompt(name), server) => server.prompts.shows(name),
            (Subject::Resource(_) | Subject::Task(_), _) => true,
        };
        // Prefer the server whose prefix matches, then one that lists names explicitly, then one that accepts any name.
        let rank = |(place, inner): &(usize, Subject)| {
            let (naming, server) = (&self.namings[*place], &self.route.servers[*place]);
            let is_listed = match inner {
                Subject::Prompt(_) => server.prompts.is_a_list(),
                Subject::Tool(_) | Subject::Resource(_) | Subject::Task(_) => server.tools.is_a_list(),
            };
            (!naming.is_prefixed, !is_listed)
        };
        named.filter(shows).min_by_key(rank)
    }

    /// Checks that the client may send this message to a server.
    pub(super) fn may(
        &self,
        place: usize,
        message: &Message,
        inner: Option<&Subject>,
    ) -> Result<(), Refusal> {
        let asks = *message.kind() != Kind::Answer; // Responses to a server's requests are always allowed.
        let Some(authorization) = self.route.authorization.as_ref().filter(|_| asks) else { return Ok(()) };
        let params = message.params();
        let params = serde_json::to_value(&params).unwrap_or_default();
        let server = &self.route.servers[place].name;
        let tool = match inner {
            Some(Subject::Tool(name)) => Some(name.as_str()),
            Some(Subject::Prompt(_) | Subject::Resource(_) | Subject::Task(_)) | None => None,
        };
        let method = message.method();
        let asked = McpAsked { method, server, tool, params: &params };
        let caller = self.caller();
        let said = authorization.said(&caller, &asked);
        let verdict = said.unwrap_or_else(|| {
            if is_open(method) { Verdict::Allow } else { authorization.verdict(&caller, &asked) }
        });
        if verdict == Verdict::Allow {
            return Ok(());
        }
        let scopes = authorization.missing_scopes(&caller, &asked).into_iter().map(str::to_owned).collect();
        let about = tool.map_or_else(String::new, |tool| format!(" for the tool {tool}"));
        Err(Refusal::McpForbidden {
            message: format!("not authorized to call {method}{about} on server {server}"),
            scopes,
        })
    }

    /// Whether the client may see this entry of a server's list.
    pub(super) fn shows(&self, place: usize, list: &str, name: &str) -> bool {
        let server = &self.route.servers[place];
        let is_selected = match list {
            "tools/list" => server.tools.shows(name),
            "prompts/list" => server.prompts.shows(name),
            _ => true,
        };
        let Some(authorization) = self.route.authorization.as_ref().filter(|_| is_selected) else {
            return is_selected;
        };
        let tool = (list == "tools/list").then_some(name);
        let asked = McpAsked { method: use_of(list), server: &server.name, tool, params: &Value::Null };
        authorization.could_allow(&self.caller(), &asked)
    }

    /// Whether a server's lists are passed to clients without filtering.
    pub(super) fn shows_all(&self, place: usize) -> bool {
        let server = &self.route.servers[place];
        self.route.authorization.is_none() && server.tools.shows_all() && server.prompts.shows_all()
    }

    /// The client's session with a server.
    pub(super) fn leg(&self, place: usize) -> Option<&Leg> {
        let server = &self.route.servers[place].name;
        self.client.session.as_ref()?.legs.iter().find(|leg| leg.server == *server)
    }

    fn caller(&self) -> McpCaller<'_> {
        let Accepted { method, uri, headers, .. } = &self.accepted;
        McpCaller { claims: &self.plan.caller.claims, method: method.as_str(), path: uri.path(), headers }
    }
}

impl Leg {
    /// Whether the server uses the stateless protocol.
    pub(super) fn is_stateless(&self) -> bool {
        self.version.as_deref() == Some(STATELESS)
    }
}

/// Returns a header's value as a string.
pub(super) fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}
