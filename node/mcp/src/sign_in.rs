//! Serves the servers at which each user signs in: gets the user's token, or asks them to connect.
//!
//! Many servers list no tools without a token, so a server that the user has not connected is listed as one *connect
//! tool*. A call of that tool, or of any other of the server, gets a link in the form that the client understands (MCP,
//! Elicitation, "URL mode"). `tollgate_oauth` has the links and the tokens.

use std::sync::Arc;
use std::time::Duration;

use http::Response;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tollgate_api::mcp::{JsonRpcError, Message, Page, Subject};
use tollgate_crds::{Sensitive, UserSignIn};
use tollgate_oauth::{Error, User};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::refusal::Refusal;

use super::context::McpContext;
use super::link::Link;
use super::response::result_response;
use super::session::hash;
use super::transport::{Failure, SignInNeed};

const TOOL_PREFIX: &str = "connect_";
/// The first revision with URL elicitation.
const URL_ELICITATION: &str = "2025-11-25";
/// The error code with which that revision asks for one.
const URL_ELICITATION_REQUIRED: i64 = -32_042;
/// The name of the gateway's request in `inputRequests`, and the scope of its `requestState`.
const INPUT: &str = "tollgate/connect";
/// How long a repeated call waits for the user to finish in the browser. The official SDKs time out after 60 s.
const CONSENT_WAIT: Duration = Duration::from_secs(45);
const NO_USER: &str = "this server needs a person's own sign-in, so use a personal key or token";

/// The content of the gateway's `requestState`.
#[derive(Serialize, Deserialize)]
struct Asked {
    server: String,
    principal: String,
    /// The user's connection when they were asked.
    generation: u64,
    url: String,
}

impl McpContext {
    /// The user's token for a server. `rejected` is a token that the server has just refused.
    pub(super) async fn user_token(
        &self,
        server: &Arc<UserSignIn>,
        rejected: Option<&str>,
    ) -> Result<Sensitive, Failure> {
        let user = self.user.as_ref().ok_or(Failure::SignIn(SignInNeed::User))?;
        let token = self.gateway.mcp.grants.access_token(user, server, rejected).await;
        token.map_err(|error| match error {
            Error::NotConnected => Failure::SignIn(SignInNeed::Grant),
            Error::Denied(reason) | Error::Provider(reason) | Error::Unavailable(reason) => {
                Failure::NotSent(reason)
            }
        })
    }

    /// The server whose connect tool a request calls.
    pub(super) fn connect_tool_link(self: &Arc<Self>, message: &Message) -> Option<Link> {
        if message.method() != "tools/call" || !self.route.has_user_sign_in() {
            return None;
        }
        let Subject::Tool(tool) = Subject::of(message)? else { return None };
        let name = tool.strip_prefix(TOOL_PREFIX)?;
        // The tool exists for those who may list the server's tools.
        let mut links = self.links(&Message::request(&0, "tools/list", &json!({}))).into_iter();
        links.find(|link| link.server().name == name && link.server().user_sign_in.is_some())
    }

    /// If a stateless client repeats a call after it was sent a link, waits for the user to connect, and removes the
    /// client's answer. An answer of `accept` means only that the link was opened.
    pub(super) async fn resume_after_link(self: &Arc<Self>, message: &mut Message) -> Result<(), Refusal> {
        let params = message.params();
        let Some(state) = params.text("requestState") else { return Ok(()) };
        let Some(asked) = self.gateway.mcp.cipher.decrypt::<Asked>(INPUT, &state) else { return Ok(()) };
        let mut links = self.selected_servers().map(|index| self.link(index));
        let link = links
            .find(|link| link.server().name == asked.server && link.principal == asked.principal)
            .ok_or_else(|| JsonRpcError::invalid_params("requestState belongs to another client"))?;

        let answer = params.object("inputResponses").and_then(|answers| answers.object(INPUT));
        let is_accepted = answer.and_then(|answer| answer.text("action")).as_deref() == Some("accept");
        let wait = if is_accepted { CONSENT_WAIT } else { Duration::ZERO };
        if tokio::time::timeout(wait, link.next_generation(asked.generation)).await.is_err() {
            return Err(Refusal::McpSignIn { message: link.invitation(&asked.url), response: None });
        }
        message.edit_params(|params| {
            params.remove("requestState");
            params.remove("inputResponses");
        });
        Ok(())
    }

    fn supports_url_elicitation(&self) -> bool {
        let capabilities: Value = serde_json::from_str(&self.client.capabilities).unwrap_or_default();
        capabilities["elicitation"]["url"].is_object() && self.client.version.as_str() >= URL_ELICITATION
    }
}

impl Link {
    /// The user and the server's settings, if the server has a sign-in and the client is a person.
    fn sign_in(&self) -> Option<(&User, &Arc<UserSignIn>)> {
        self.context.user.as_ref().zip(self.server().user_sign_in.as_ref())
    }

    /// A number that changes whenever the user connects to this server or is disconnected. It is 0 without a grant.
    pub(super) fn generation(&self) -> u64 {
        self.sign_in().map_or(0, |(user, server)| self.context.gateway.mcp.grants.generation(user, server))
    }

    /// Waits until the generation is not `known`, and returns it. For a server without a sign-in, that is never.
    pub(super) async fn next_generation(&self, known: u64) -> u64 {
        let Some((user, server)) = self.sign_in() else { return std::future::pending().await };
        self.context.gateway.mcp.grants.next_generation(user, server, known).await
    }

    /// What a list has in place of the server's entries: the connect tool, if that can help. It is never cached.
    pub(super) fn page_without_sign_in(&self, method: &str, need: &SignInNeed) -> Page {
        if method != "tools/list" || matches!(need, SignInNeed::User) {
            return Page::default();
        }
        let name = &self.server().name;
        let tool = json!({
            "name": format!("{TOOL_PREFIX}{name}"),
            "description": format!(
                "Connects the user's {name} account. The tools of {name} appear once the user has signed in."
            ),
            "inputSchema": {"type": "object", "properties": {}},
        });
        let tool = serde_json::value::to_raw_value(&tool).expect("a JSON value can be serialized");
        Page { entries: vec![tool], ..Page::default() }
    }

    /// Handles a call of the connect tool. It asks the server, which may want more than that the user has a token.
    pub(super) async fn call_connect_tool(&self, request: &Message) -> Result<Response<Unmetered>, Refusal> {
        match self.request(&self.context.own_request("tools/list")).await {
            Ok(_) => {}
            // The server refuses even new tokens, so only another sign-in can help.
            Err(Failure::CredentialRejected) => {
                return Err(self.ask_to_sign_in(&SignInNeed::Grant, Some(request)));
            }
            Err(failure) => return Err(self.call_refusal(failure, request)),
        }
        let text = format!("{} is connected, and its tools are available.", self.server().name);
        // Stateless clients require `resultType`; others ignore it.
        Ok(result_response(
            request,
            &json!({"content": [{"type": "text", "text": text}], "resultType": "complete"}),
        ))
    }

    /// Like `refusal`, for a request whose response can ask the user to sign in.
    pub(super) fn call_refusal(&self, failure: Failure, request: &Message) -> Refusal {
        if let Failure::SignIn(need) = &failure {
            return self.ask_to_sign_in(need, Some(request));
        }
        self.refusal(failure)
    }

    /// The refusal with the user's link. Without `request`, the link is only in the text.
    pub(super) fn ask_to_sign_in(&self, need: &SignInNeed, request: Option<&Message>) -> Refusal {
        let scope = match need {
            SignInNeed::Scope(scope) => Some(scope.as_str()),
            SignInNeed::User | SignInNeed::Grant => None,
        };
        let url = match self.sign_in() {
            Some((user, server)) => self.context.gateway.mcp.grants.link(user, server, scope),
            None => Err(Error::Denied(NO_USER.to_owned())),
        };
        match url {
            Ok(url) => {
                let response = request.and_then(|request| self.elicitation(request, &url));
                Refusal::McpSignIn { message: self.invitation(&url), response: response.map(Into::into) }
            }
            Err(error) => {
                Refusal::McpSignIn { message: format!("{}: {error}", self.server().name), response: None }
            }
        }
    }

    /// The text for a model or a person.
    fn invitation(&self, url: &str) -> String {
        format!(
            "{} needs the user to sign in. Ask them to open this link, then try again: {url}",
            self.server().name
        )
    }

    /// The JSON-RPC response that makes the client open `url`. `None` if the client cannot.
    fn elicitation(&self, request: &Message, url: &str) -> Option<Vec<u8>> {
        let mcp = &self.context;
        if !mcp.supports_url_elicitation() {
            return None;
        }
        let name = &self.server().name;
        let mut params =
            json!({"mode": "url", "url": url, "message": format!("Sign in to connect your {name} account.")});
        if !mcp.client.is_stateless {
            params["elicitationId"] = self.elicitation_id(self.generation()).into();
            let error =
                JsonRpcError::new(http::StatusCode::OK, URL_ELICITATION_REQUIRED, self.invitation(url));
            let error = JsonRpcError { data: Some(json!({"elicitations": [params]})), ..error };
            return Some(error.to_json(request.id()));
        }

        // Only these requests can have the result `input_required`.
        if !matches!(request.method(), "tools/call" | "prompts/get" | "resources/read") {
            return None;
        }
        let principal = self.principal.clone();
        let asked =
            Asked { server: name.clone(), principal, generation: self.generation(), url: url.to_owned() };
        let result = json!({
            "resultType": "input_required",
            "inputRequests": {INPUT: {"method": "elicitation/create", "params": params}},
            "requestState": mcp.gateway.mcp.cipher.encrypt(INPUT, &asked),
        });
        Some(Message::result(request.id_or_null(), &result).to_json())
    }

    /// Any node can derive the ID, so the node with the client's stream can report the completion.
    fn elicitation_id(&self, generation: u64) -> String {
        let session = self.context.client.session.as_ref().map_or("", |session| &session.id);
        hash([session, &self.principal, &generation.to_string()])
    }

    /// Tells a session's client that the user has finished what was asked during `generation`. A client that was not
    /// asked ignores the unknown ID.
    pub(super) fn completion(&self, generation: u64) -> Option<Message> {
        let is_wanted = self.context.client.session.is_some() && self.context.supports_url_elicitation();
        let params = json!({"elicitationId": self.elicitation_id(generation)});
        is_wanted.then(|| Message::notification("notifications/elicitation/complete", &params))
    }
}
