//! Decides which servers a client can see, and which messages it may send them.
//!
//! A server is identified by its index in the route, which also selects its entry in `rules` and `namings`. A *subject*
//! is the tool, prompt, resource or task that a message names. Clients may know it under a name that is prefixed with
//! the server's. A server's *naming* translates the client's name to the server's, if the name can be that server's.

use serde_json::{Value, json};
use tollgate_api::mcp::{Kind, Message, Subject};
use tollgate_crds::{McpCaller, McpOperation, Verdict};

use super::context::McpContext;
use tollgate_pipeline::refusal::Refusal;

/// Whether a method is allowed when no authorization rule matches, because MCP cannot work without it. Task methods are
/// included, because only a task's owner can name it, and starting the task was authorized.
fn is_allowed_by_default(method: &str) -> bool {
    tollgate_api::mcp::list_member(method).is_some()
        || method.starts_with("notifications/")
        || method.starts_with("tasks/")
        || matches!(
            method,
            "initialize" | "ping" | "server/discover" | "logging/setLevel" | "subscriptions/listen"
        )
}

impl McpContext {
    /// The indexes of the servers that the route's backend selector and the client's `limitedTo` allow.
    pub(super) fn selected_servers(&self) -> impl Iterator<Item = usize> {
        (0..self.route.servers.len()).filter(|index| self.is_selected(*index))
    }

    fn is_selected(&self, index: usize) -> bool {
        // Each server has a route rule, whose first candidate is the server's backend.
        if !self.caller.may_use(&self.route.rules[index].candidates[0]) {
            return false;
        }
        let Some(selector) = &self.route.selector else { return true };
        // The selector is asked whether the client may initialize this server.
        let server = &self.route.servers[index].name;
        let operation = McpOperation { method: "initialize", server, tool: None, params: &Value::Null };
        selector.verdict(&self.mcp_caller(), &operation) == Verdict::Allow
    }

    /// Returns the index of each server that may own `subject`, and that server's name for it. Only an unprefixed
    /// name can have several owners.
    pub(super) fn owners(&self, subject: &Subject) -> Vec<(usize, Subject)> {
        let matches = self
            .selected_servers()
            .filter_map(|index| Some((index, self.namings[index].server_subject(subject)?)));
        let is_exposed = |(index, server_subject): &(usize, Subject)| match server_subject {
            Subject::Tool(name) => self.route.servers[*index].tools.allows(name),
            Subject::Prompt(name) => self.route.servers[*index].prompts.allows(name),
            Subject::Resource(_) | Subject::Task(_) => true,
        };
        // Prefer the server whose prefix matches, then one that lists names explicitly, then one that accepts any name.
        let rank = |(index, server_subject): &(usize, Subject)| {
            let naming = &self.namings[*index];
            let server = &self.route.servers[*index];
            let is_listed = match server_subject {
                Subject::Prompt(_) => server.prompts.is_explicit_list(),
                Subject::Tool(_) | Subject::Resource(_) | Subject::Task(_) => server.tools.is_explicit_list(),
            };
            // The lowest rank wins, and `false` sorts first.
            (!naming.is_prefixed, !is_listed)
        };

        let mut owners: Vec<_> = matches.filter(is_exposed).collect();
        let best = owners.iter().map(rank).min();
        owners.retain(|owner| Some(rank(owner)) == best);
        owners
    }

    /// Checks that the client may send this message to a server. `subject` is named as that server knows it.
    pub(super) fn authorize(
        &self,
        index: usize,
        message: &Message,
        subject: Option<&Subject>,
    ) -> Result<(), Refusal> {
        let method = message.method();
        let is_response = *message.kind() == Kind::Response;
        // A basic message is exempt from the allowlist and from the route's default verdict. A client's response counts
        // as one, because it can only answer a request that the server has sent.
        let is_basic = is_response || is_allowed_by_default(method);
        let tool = if let Some(Subject::Tool(name)) = subject { Some(name.as_str()) } else { None };
        if !is_basic {
            self.check_allowlist(index, tool)?;
        }
        if is_response {
            return Ok(());
        }
        let Some(authorization) = &self.route.authorization else { return Ok(()) };

        let params = serde_json::to_value(message.params()).unwrap_or_default();
        let server = &self.route.servers[index].name;
        let caller = self.mcp_caller();
        let operation = McpOperation { method, server, tool, params: &params };
        // A lenient verdict ignores the route's default: only a matching rule can deny.
        let verdict = if is_basic {
            authorization.lenient_verdict(&caller, &operation)
        } else {
            authorization.verdict(&caller, &operation)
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

    /// Applies `limitedTo.models`. A tool counts as a model, with or without its prefix. Prompts and resources do not,
    /// so a client that is limited to some models cannot use them.
    fn check_allowlist(&self, index: usize, tool: Option<&str>) -> Result<(), Refusal> {
        if !self.caller.limits_models() {
            return Ok(());
        }
        let check = |model: &str| self.caller.authorize(&self.route.rules[index], model);
        match tool {
            Some(tool) => {
                check(&format!("{}__{tool}", self.route.servers[index].name)).or_else(|_| check(tool))
            }
            // Without a tool there is no model name, so the allowlist is checked against the empty name.
            None => check("").map_err(|_| Refusal::McpForbidden {
                message: "this key may use only the tools in limitedTo.models".to_owned(),
                scopes: Vec::new(),
            }),
        }
    }

    /// Translates a resource's client-facing URI to the server's. Returns `None` if the resource is not this server's,
    /// or if the client may not subscribe to it.
    pub(super) fn subscribable_uri(&self, index: usize, uri: &str) -> Option<String> {
        let subject = self.namings[index].server_subject(&Subject::Resource(uri.to_owned()))?;
        // This request is only authorized and never sent, so its ID does not matter.
        let request = Message::request(&0, "resources/subscribe", &json!({"uri": uri}));
        self.authorize(index, &request, Some(&subject)).is_ok().then(|| subject.text().to_owned())
    }

    /// Whether the client may see this entry of a server's list. `list` is the list's method. An entry is visible if
    /// the client could use it with some parameters.
    pub(super) fn is_visible(&self, index: usize, list: &str, name: &str) -> bool {
        let server = &self.route.servers[index];
        // `method` is the request that uses such an entry.
        let (method, is_exposed) = match list {
            "tools/list" => ("tools/call", server.tools.allows(name)),
            "prompts/list" => ("prompts/get", server.prompts.allows(name)),
            _ => ("resources/read", true),
        };
        if !is_exposed {
            return false;
        }
        let tool = (list == "tools/list").then_some(name);

        // Several servers without a prefix may have a tool or prompt of the same name. Only its owners show it.
        let may_collide = method != "resources/read" && !server.is_prefixed && self.namings.len() > 1;
        if may_collide {
            let subject = if tool.is_some() {
                Subject::Tool(name.to_owned())
            } else {
                Subject::Prompt(name.to_owned())
            };
            if !self.owners(&subject).iter().any(|(owner, _)| *owner == index) {
                return false;
            }
        }

        let operation = McpOperation { method, server: &server.name, tool, params: &Value::Null };
        let authorization = self.route.authorization.as_ref();
        self.check_allowlist(index, tool).is_ok()
            && authorization.is_none_or(|rules| rules.could_allow(&self.mcp_caller(), &operation))
    }

    /// Whether a server's lists are passed to this client without filtering.
    pub(super) fn is_unfiltered(&self, index: usize) -> bool {
        let server = &self.route.servers[index];
        self.route.authorization.is_none()
            && !self.caller.limits_models()
            && server.tools.allows_all()
            && server.prompts.allows_all()
    }

    fn mcp_caller(&self) -> McpCaller<'_> {
        let head = &self.head;
        McpCaller {
            claims: &self.caller.claims,
            method: head.method.as_str(),
            path: head.uri.path(),
            headers: &head.headers,
        }
    }
}
