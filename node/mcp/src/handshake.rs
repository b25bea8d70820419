//! Handles `initialize` and `server/discover`: asks every server to describe itself, and merges the results.
//!
//! A route can have several MCP servers, and a `Link` reaches one of them for one client. The client gets one session,
//! which contains a *leg* for each server: the session with that server. The gateway stores no session, because the
//! session ID is the encrypted session itself. A *stateless* client has no session, and sends `server/discover`
//! instead.
//!
//! Messages go to a server *directly* if possible. Otherwise they use a *connection* that the broker holds, such as a
//! child process. A *principal* is a client's identity at one server.

use std::sync::Arc;
use std::time::Duration;
use std::time::Instant;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use http::{HeaderValue, Response, header};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::oneshot;
use tollgate_api::mcp::{
    Fields, Message, SESSION_VERSIONS, STATELESS, discover_result, initialize_result, remove_task_list,
};
use tollgate_crds::McpTransport;
use tollgate_pipeline::CheckedMessage;
use tollgate_telemetry::context::RequestContext;

use super::broker::{Action, Event};
use super::context::McpContext;
use super::gather::gather;
use super::link::Link;
use super::response::{json_response, result_response};
use super::session::{BackendSession, ClientSession};
use super::transport::negotiate::{self, Negotiated};
use super::transport::{Failure, Outgoing, SESSION_HEADER, SHORT_TIMEOUT};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::refusal::Refusal;

/// Once one server has responded, the others are awaited until this long after the start. A slower server is connected
/// when it is first used.
const LATE_SERVER_WAIT: Duration = Duration::from_secs(5);

/// The client and server capabilities that are counted in metrics.
const CAPABILITIES: [&str; 10] = [
    "completions",
    "elicitation",
    "experimental",
    "logging",
    "prompts",
    "resources",
    "roots",
    "sampling",
    "tasks",
    "tools",
];

impl McpContext {
    /// Initializes all servers and combines their sessions into one client session.
    pub(super) async fn initialize(
        self: &Arc<Self>,
        request: &CheckedMessage,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(request);
        let started = Instant::now();
        let durations = Mutex::new(Vec::new());
        let timed = |link: Link| async {
            let name = link.server().name.clone();
            let server = initialize_detached(link, request.clone()).await?;
            durations.lock().push((name, started.elapsed()));
            Ok(server)
        };
        let outcomes = gather(&links, LATE_SERVER_WAIT, timed).await;
        // Record the durations and the capabilities for metrics.
        if let Some(info) = &mut context.mcp {
            info.initialized = durations.into_inner();
            info.capabilities.extend(capabilities(None, &request.params()));
            for (link, outcome) in links.iter().zip(&outcomes) {
                if let Ok(server) = outcome {
                    info.capabilities.extend(capabilities(Some(&link.server().name), &server.info));
                }
            }
        }

        if let Err(challenge) = self.check_token(&links, &outcomes) {
            // The client gets no session, so end those that servers have opened.
            let mut deletions = Vec::new();
            for (link, outcome) in links.iter().zip(&outcomes) {
                if let Ok(server) = outcome
                    && server.session.id.is_some()
                {
                    deletions.push(link.delete(&server.session));
                }
            }
            join_all(deletions).await;
            return Err(challenge);
        }
        if !outcomes.iter().any(is_usable) {
            return self.first_failure(&links, outcomes, request);
        }

        let legs: Vec<BackendSession> =
            outcomes.iter().flatten().map(|server| server.session.clone()).collect();
        let infos = infos(&links, outcomes.into_iter().map(|outcome| outcome.map(|server| server.info)));
        let result = self.merged_result(request, &infos, &legs);

        // For `initialize`, `self.client.session` is a new session that lacks only its legs.
        let session = ClientSession { legs, ..self.client.session.clone().unwrap_or_default() };
        let id = self.gateway.mcp.cipher.encrypt(&self.route.name.to_string(), &session);
        let mut response = result_response(request, &result);
        response.headers_mut().insert(
            SESSION_HEADER,
            HeaderValue::from_bytes(id.as_bytes()).expect("base64 is a valid header value"),
        );
        Ok(response)
    }

    /// The result of `initialize`. `infos` has each server's name and description, and `legs` the sessions with the
    /// servers that have responded.
    fn merged_result(&self, request: &Message, infos: &[(&str, Fields)], legs: &[BackendSession]) -> Fields {
        // Use the client's version if it is supported, and otherwise the newest one with sessions.
        let requested = request.params().text("protocolVersion");
        let version = requested
            .as_deref()
            .filter(|version| SESSION_VERSIONS.contains(version))
            .unwrap_or(SESSION_VERSIONS[0]);

        // A route with one session-based server passes on that server's result. Otherwise the gateway builds one. So
        // it does if the user signs in to the server, because the client must then expect its lists to change.
        let has_one_server = self.namings.len() == 1 && !self.route.has_user_sign_in();
        match infos {
            [(_, info)] if has_one_server && info.get("protocolVersion").is_some() => {
                let mut info = info.clone();
                if legs[0].version.is_none() {
                    // A leg has no version if the gateway negotiated it for a connection. That version may differ from
                    // the client's.
                    info.set("protocolVersion", version);
                }
                remove_task_list(&mut info);
                info
            }
            _ => initialize_result(version, infos),
        }
    }

    /// Handles `server/discover`.
    pub(super) async fn discover(
        self: &Arc<Self>,
        request: &Message,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(request);
        let outcomes = gather(&links, LATE_SERVER_WAIT, |link| async move { link.discover().await }).await;
        self.check_token(&links, &outcomes)?;
        if !outcomes.iter().any(is_usable) {
            return self.first_failure(&links, outcomes, request);
        }
        let versions: Vec<String> =
            [STATELESS].into_iter().chain(SESSION_VERSIONS).map(str::to_owned).collect();
        Ok(result_response(request, &discover_result(&versions, &infos(&links, outcomes.into_iter()))))
    }

    /// Fails if a server has sent an authentication challenge, which makes the client sign in or refresh its token. The
    /// challenge is ignored, and that server skipped, in two cases: another server has accepted the client's token, or
    /// the client has no token and another server works without one.
    pub(super) fn check_token<T>(
        &self,
        links: &[Link],
        outcomes: &[Result<T, Failure>],
    ) -> Result<(), Refusal> {
        let has_token = self.head.headers.contains_key(header::AUTHORIZATION);
        let is_served = links
            .iter()
            .zip(outcomes)
            .any(|(link, outcome)| is_usable(outcome) && (!has_token || self.uses_client_token(link.index)));
        if is_served {
            return Ok(());
        }
        for (link, outcome) in links.iter().zip(outcomes) {
            if let Err(challenge @ Failure::Challenge(..)) = outcome {
                return Err(link.refusal(challenge.clone()));
            }
        }
        Ok(())
    }

    /// The response to a request for which no server has a result.
    pub(super) fn first_failure<T>(
        &self,
        links: &[Link],
        outcomes: Vec<Result<T, Failure>>,
        request: &Message,
    ) -> Result<Response<Unmetered>, Refusal> {
        match links.iter().zip(outcomes).find_map(|(link, outcome)| Some((link, outcome.err()?))) {
            Some((_, Failure::Rejected(mut response))) => {
                response.set_id(request.id_or_null());
                Ok(json_response(response.to_json()))
            }
            Some((link, failure)) => Err(link.refusal(failure)),
            None if self.route.servers.is_empty() => {
                Err(Refusal::NoBackend { route: self.route.name.to_string() })
            }
            None => Err(Refusal::McpForbidden {
                message: "not authorized to use any MCP server of this route".to_owned(),
                scopes: Vec::new(),
            }),
        }
    }
}

/// Whether a server has responded, or only waits for the user to sign in.
fn is_usable<T>(outcome: &Result<T, Failure>) -> bool {
    matches!(outcome, Ok(_) | Err(Failure::SignIn(_)))
}

/// The `CAPABILITIES` that `fields` declares, each paired with `server`, which is `None` for the client's capabilities.
fn capabilities(server: Option<&String>, fields: &Fields) -> Vec<(Option<String>, &'static str)> {
    let declared = fields.object("capabilities").unwrap_or_default();
    CAPABILITIES
        .into_iter()
        .filter(|name| declared.get(name).is_some())
        .map(|name| (server.cloned(), name))
        .collect()
}

/// Each server's name and description. A server that has not responded is assumed to have tools, prompts and resources,
/// so that the client can use them once it is back.
fn infos(links: &[Link], outcomes: impl Iterator<Item = Result<Fields, Failure>>) -> Vec<(&str, Fields)> {
    let mut unknown = Fields::default();
    unknown.set("capabilities", &json!({"tools": {}, "prompts": {}, "resources": {}}));
    let names = links.iter().map(|link| link.server().name.as_str());
    names.zip(outcomes.map(|outcome| outcome.unwrap_or_else(|_| unknown.clone()))).collect()
}

/// Initializes a server in its own task, which continues if the caller stops waiting. The client then never learns of
/// the new session, so the task ends it.
async fn initialize_detached(link: Link, request: CheckedMessage) -> Result<Negotiated, Failure> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let result = link.initialize(&request).await;
        // If the caller is gone, `send` returns the result as its error.
        if let Err(Ok(Negotiated { session, .. })) = sender.send(result)
            && session.id.is_some()
        {
            link.delete(&session).await;
        }
    });
    receiver.await.unwrap_or(Err(Failure::SessionLost))
}

impl Link {
    /// Initializes one server: directly if it speaks Streamable HTTP, and otherwise through the broker.
    async fn initialize(&self, request: &CheckedMessage) -> Result<Negotiated, Failure> {
        let gateway = &*self.context.gateway;
        let server = self.server().name.clone();
        if self.server().transport == McpTransport::Http {
            let initialize =
                |target| async move { negotiate::initialize(gateway.http(), &target, request).await };
            match self.with_target(initialize).await {
                Ok(Negotiated { session, info }) => {
                    // The client's `notifications/initialized` is forwarded only to servers that issued a session ID.
                    // Send it here for the others.
                    if session.id.is_none() && !session.is_stateless() {
                        let initialized = Outgoing::post(&negotiate::initialized(), &session);
                        self.send(&session, &initialized, SHORT_TIMEOUT).await?;
                    }
                    let principal = session.id.as_ref().map(|_| self.principal.clone());
                    return Ok(Negotiated { session: BackendSession { server, principal, ..session }, info });
                }
                // The server may speak only the legacy SSE transport, which the connection below tries.
                Err(Failure::Status(400 | 404 | 405)) => {}
                Err(failure) => return Err(failure),
            }
        }
        let (info, node) = self.describe().await?;
        // The leg records the connection's node only if it is not this one.
        let node = node.filter(|node| *node != gateway.member.node.id());
        Ok(Negotiated { session: BackendSession { server, node, ..BackendSession::default() }, info })
    }

    /// Returns one server's description of itself.
    async fn discover(&self) -> Result<Fields, Failure> {
        let gateway = &*self.context.gateway;
        let may_be_stateless = gateway.mcp.servers.is_stateless.get(&self.server_key()) != Some(false);
        if self.server().transport == McpTransport::Http
            && may_be_stateless
            && let Some(info) = self
                .with_target(|target| async move { negotiate::discover(gateway.http(), &target).await })
                .await?
        {
            return Ok(info);
        }
        // A stateless client has no session in which to record the connection's node.
        self.describe().await.map(|(info, _)| info)
    }

    /// Opens the principal's connection. Returns the server's description and the connection's node.
    async fn describe(&self) -> Result<(Fields, Option<u64>), Failure> {
        let mut events = self.connect(Action::Connect, None);
        let mut node = None;
        loop {
            match events.next().await {
                Some(Event::Ready(ready)) => node = Some(ready),
                Some(Event::Info(info)) => return Ok((info, node)),
                Some(Event::Failed(failure)) => return Err(failure),
                Some(Event::Sessionless | Event::Message(_)) | None => return Err(Failure::SessionLost),
            }
        }
    }
}
