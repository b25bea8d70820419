//! The context of one MCP request: the client, the servers that it can see, and what it is authorized to call.

use http::HeaderMap;
use serde_json::Value;
use tollgate_api::mcp::{
    CAPABILITIES_META, Kind, Message, Naming, STATELESS, Subject, VERSION_META, is_stateless,
};
use tollgate_crds::{McpCaller, McpOperation, McpRoute, McpServer, Verdict};

use super::state::{BackendSession, ClientSession};
use crate::request::accept::Accepted;
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::Plan;

pub(super) const SESSION_HEADER: &str = "mcp-session-id";
pub(super) const VERSION_HEADER: &str = "mcp-protocol-version";

/// One client's request to the servers of an MCPRoute.
pub(super) struct McpContext<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) plan: &'a Plan,
    pub(super) accepted: &'a Accepted,
    pub(super) route: &'a McpRoute,
    /// For each server, the mapping between its own names and the names that clients see.
    pub(super) namings: &'a [Naming],
    pub(super) client: &'a McpClient,
}

/// What is known about the MCP client.
pub(super) struct McpClient {
    /// The consumer's name, to which a session is bound.
    pub(super) consumer: String,
    pub(super) session: Option<ClientSession>,
    /// Whether the client uses the stateless protocol.
    pub(super) is_stateless: bool,
    /// The client's capabilities as JSON, or empty if it has none.
    pub(super) capabilities: String,
}

/// Whether a method is allowed when no authorization rule matches, because MCP cannot work without it. A matching rule
/// still applies.
fn is_allowed_by_default(method: &str) -> bool {
    method.ends_with("/list")
        || method.starts_with("notifications/")
        || matches!(
            method,
            "initialize" | "ping" | "server/discover" | "logging/setLevel" | "subscriptions/listen"
        )
}

/// The method that uses an entry of a list, for example `tools/call` for `tools/list`.
fn access_method(list: &str) -> &'static str {
    match list {
        "tools/list" => "tools/call",
        "prompts/list" => "prompts/get",
        _ => "resources/read",
    }
}

impl McpClient {
    /// Determines whether the client is stateless, and its capabilities.
    pub(super) fn detect_protocol(&mut self, message: &Message, headers: &HeaderMap) {
        let meta = message.params().object("_meta").unwrap_or_default();
        let meta_version = meta.text(VERSION_META);
        let version = meta_version.as_deref().or_else(|| header_str(headers, VERSION_HEADER));
        self.is_stateless = self.session.is_none() && version.is_some_and(is_stateless);
        let capabilities = match &self.session {
            Some(session) => session.capabilities.clone(),
            None => meta.get(CAPABILITIES_META).map(ToString::to_string).unwrap_or_default(),
        };
        self.capabilities = if capabilities == "{}" { String::new() } else { capabilities };
        if matches!(message.kind(), Kind::Request { .. }) && message.method() == "initialize" {
            self.session = None; // `initialize` starts a new session.
        }
    }
}

impl McpContext<'_> {
    /// Whether the route has one server, whose names and messages pass unchanged.
    pub(super) fn is_passthrough(&self) -> bool {
        self.namings.first().is_some_and(|naming| naming.is_passthrough)
    }

    /// The indexes of the servers that the route's backend selector allows for this client.
    pub(super) fn selected_servers(&self) -> Vec<usize> {
        let servers = self.route.servers.iter().enumerate();
        servers.filter(|(_, server)| self.is_selected(server)).map(|(server_index, _)| server_index).collect()
    }

    fn is_selected(&self, server: &McpServer) -> bool {
        let Some(selector) = &self.route.selector else { return true };
        let operation =
            McpOperation { method: "initialize", server: &server.name, tool: None, params: &Value::Null };
        selector.verdict(&self.caller(), &operation) == Verdict::Allow
    }

    /// Returns the index of the server that owns `subject` (a tool, prompt, resource or task), and that server's name
    /// for it.
    pub(super) fn find_owner(&self, subject: &Subject) -> Option<(usize, Subject)> {
        let servers = self.selected_servers().into_iter();
        let matches = servers.filter_map(|server_index| {
            Some((server_index, self.namings[server_index].server_subject(subject)?))
        });
        let is_exposed = |(server_index, server_subject): &(usize, Subject)| match server_subject {
            Subject::Tool(name) => self.route.servers[*server_index].tools.allows(name),
            Subject::Prompt(name) => self.route.servers[*server_index].prompts.allows(name),
            Subject::Resource(_) | Subject::Task(_) => true,
        };
        // Prefer the server whose prefix matches, then one that lists names explicitly, then one that accepts any name.
        let rank = |(server_index, server_subject): &(usize, Subject)| {
            let (naming, server) = (&self.namings[*server_index], &self.route.servers[*server_index]);
            let is_listed = match server_subject {
                Subject::Prompt(_) => server.prompts.is_explicit_list(),
                Subject::Tool(_) | Subject::Resource(_) | Subject::Task(_) => server.tools.is_explicit_list(),
            };
            (!naming.is_prefixed, !is_listed)
        };
        matches.filter(is_exposed).min_by_key(rank)
    }

    /// Checks that the client may send this message to a server.
    pub(super) fn authorize(
        &self,
        server_index: usize,
        message: &Message,
        subject: Option<&Subject>,
    ) -> Result<(), Refusal> {
        let needs_check = *message.kind() != Kind::Response; // Responses to a server's requests are always allowed.
        let Some(authorization) = self.route.authorization.as_ref().filter(|_| needs_check) else {
            return Ok(());
        };
        let params = serde_json::to_value(message.params()).unwrap_or_default();
        let server = &self.route.servers[server_index].name;
        let tool = match subject {
            Some(Subject::Tool(name)) => Some(name.as_str()),
            Some(Subject::Prompt(_) | Subject::Resource(_) | Subject::Task(_)) | None => None,
        };
        let method = message.method();
        let operation = McpOperation { method, server, tool, params: &params };
        let caller = self.caller();
        let verdict = match authorization.rule_verdict(&caller, &operation) {
            Some(verdict) => verdict,
            None if is_allowed_by_default(method) => Verdict::Allow,
            None => authorization.verdict(&caller, &operation),
        };
        if verdict == Verdict::Allow {
            return Ok(());
        }
        let scopes =
            authorization.missing_scopes(&caller, &operation).into_iter().map(str::to_owned).collect();
        let tool_suffix = tool.map_or_else(String::new, |tool| format!(" for the tool {tool}"));
        Err(Refusal::McpForbidden {
            message: format!("not authorized to call {method}{tool_suffix} on server {server}"),
            scopes,
        })
    }

    /// Whether the client may see this entry of a server's list.
    pub(super) fn is_visible(&self, server_index: usize, list: &str, name: &str) -> bool {
        let server = &self.route.servers[server_index];
        let is_selected = match list {
            "tools/list" => server.tools.allows(name),
            "prompts/list" => server.prompts.allows(name),
            _ => true,
        };
        let Some(authorization) = self.route.authorization.as_ref().filter(|_| is_selected) else {
            return is_selected;
        };
        let tool = (list == "tools/list").then_some(name);
        let operation =
            McpOperation { method: access_method(list), server: &server.name, tool, params: &Value::Null };
        authorization.could_allow(&self.caller(), &operation)
    }

    /// Whether a server's lists are passed to clients without filtering.
    pub(super) fn is_unfiltered(&self, server_index: usize) -> bool {
        let server = &self.route.servers[server_index];
        self.route.authorization.is_none() && server.tools.allows_all() && server.prompts.allows_all()
    }

    /// The client's session with a server.
    pub(super) fn backend_session(&self, server_index: usize) -> Option<&BackendSession> {
        let server = &self.route.servers[server_index].name;
        self.client.session.as_ref()?.legs.iter().find(|session| session.server == *server)
    }

    fn caller(&self) -> McpCaller<'_> {
        let Accepted { method, uri, headers, .. } = &self.accepted;
        McpCaller { claims: &self.plan.caller.claims, method: method.as_str(), path: uri.path(), headers }
    }
}

impl BackendSession {
    /// A placeholder session for a stateless server, which has no real sessions.
    pub(super) fn stateless(server: String) -> Self {
        Self { server, version: Some(STATELESS.to_owned()), ..Self::default() }
    }

    /// Whether the server uses the stateless protocol.
    pub(super) fn is_stateless(&self) -> bool {
        self.version.as_deref() == Some(STATELESS)
    }
}

/// Returns a header's value as a string.
pub(super) fn header_str<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}
