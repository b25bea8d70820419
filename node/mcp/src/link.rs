//! A [`Link`] sends one MCP client's messages to one of the servers behind a route. It chooses between two paths:
//!
//! - *Direct*: an HTTP request to the server, in the session that the client's own `initialize` opened there. See
//!   `direct_session`, `post` and `send`.
//! - Over a *connection*: a session or a child process that the gateway's *broker* holds, possibly on another node. See
//!   `connect`. This is also the fallback if a server has forgotten the client's session, so that the client keeps its
//!   session with the other servers.
//!
//! A *stateless* client or server uses the MCP version without sessions. A *sessionless* server is any HTTP server that
//! issues no session ID. A *task* is MCP's handle for a request whose result the client fetches later.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use http::Response;
use tollgate_api::mcp::{Kind, Message, Naming, Relay};
use tollgate_crds::{McpServer, McpTransport};
use tollgate_pipeline::CheckedMessage;

use super::broker::{self, Action, Client, Event, Events, Operation, Placement, Spec};
use super::context::McpContext;
use super::response_stream::generate;
use super::session::{BackendSession, random_id};
use super::transport::{
    Failure, METHOD_HEADER, NAME_HEADER, Outgoing, SESSION_HEADER, SHORT_TIMEOUT, Target, negotiate,
    read_response, within,
};
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::refusal::Refusal;

/// How often a request is repeated with a user's newer token. The first may come from a replica that lags.
const MAX_GRANT_RETRIES: usize = 2;

/// One server of the route, as the client of one request uses it.
#[derive(Clone)]
pub(crate) struct Link {
    pub(super) context: Arc<McpContext>,
    /// The server's index in the route.
    pub(super) index: usize,
    /// Who the client is at this server: the route, the consumer and the forwarded credentials. Sessions, connections,
    /// tasks and cached lists belong to one principal.
    pub(super) principal: String,
}

impl McpContext {
    pub(super) fn link(self: &Arc<Self>, index: usize) -> Link {
        Link { context: Arc::clone(self), index, principal: self.principal(index) }
    }

    /// The links to the servers to which the client may send this message.
    pub(super) fn links(self: &Arc<Self>, message: &Message) -> Vec<Link> {
        let allowed = self.selected_servers().filter(|index| self.authorize(*index, message, None).is_ok());
        allowed.map(|index| self.link(index)).collect()
    }
}

impl Link {
    pub(super) fn server(&self) -> &McpServer {
        &self.context.route.servers[self.index]
    }

    /// How this server's names, such as those of its tools, are shown to the client.
    pub(super) fn naming(&self) -> &Naming {
        &self.context.namings[self.index]
    }

    /// Identifies the server in this node's caches.
    pub(super) fn server_key(&self) -> String {
        self.context.server_key(self.index)
    }

    /// Converts a failure to a refusal that names the server's backend. The route has one rule for each server.
    pub(super) fn refusal(&self, failure: Failure) -> Refusal {
        if let Failure::SignIn(need) = &failure {
            return self.ask_to_sign_in(need, None);
        }
        failure.into_refusal(self.context.route.rules[self.index].candidates[0].backend.name.to_string())
    }

    /// This server's part (its *leg*) of the client's session, as the client's `initialize` recorded it.
    pub(super) fn leg(&self) -> Option<&BackendSession> {
        self.context.client.session.as_ref()?.legs.iter().find(|leg| leg.server == self.server().name)
    }

    /// The client's own session with the server, unless it is lost or another principal opened it.
    pub(super) fn own_session(&self) -> Option<&BackendSession> {
        let leg = self.leg()?;
        let is_owner = leg.principal.as_ref().is_none_or(|owner| *owner == self.principal);
        let has_session_id = leg.id.is_some();
        if !has_session_id || !is_owner {
            return None;
        }
        let is_lost = self.context.gateway.mcp.lost_sessions.get(&self.lost_session_key()?).is_some();
        if is_lost { None } else { Some(leg) }
    }

    /// The key in `lost_sessions`: the client's session and the server's name.
    fn lost_session_key(&self) -> Option<(String, String)> {
        Some((self.context.client.session.as_ref()?.id.clone(), self.server().name.clone()))
    }

    /// The session in which the client's messages go to the server as they are. `None` if they need a connection.
    pub(super) async fn direct_session(&self) -> Result<Option<BackendSession>, Failure> {
        let client = &self.context.client;
        let gateway = &*self.context.gateway;
        if self.server().transport != McpTransport::Http {
            return Ok(None);
        }
        if client.session.is_some() {
            return Ok(self.own_session().cloned());
        }
        if !client.is_stateless {
            return Ok(Some(BackendSession::default())); // The client has skipped `initialize`.
        }
        // A stateless client can talk directly only to a stateless server. Only such a server answers `discover`.
        let is_server_stateless =
            if let Some(cached) = gateway.mcp.servers.is_stateless.get(&self.server_key()) {
                cached
            } else {
                let discover = |target| async move { negotiate::discover(gateway.http(), &target).await };
                Box::pin(self.with_target(discover)).await?.is_some()
            };
        Ok(is_server_stateless.then(BackendSession::stateless))
    }

    /// Runs `request` with the server's address and credentials. If the server rejects a token from a token exchange or
    /// from the user's sign-in, repeats the request with a new token.
    pub(super) async fn with_target<T, F>(&self, request: impl Fn(Target) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut retries = 0;
        let mut rejected = None;
        loop {
            let target = self.context.target(self.index, rejected.as_deref()).await?;
            let grant_token = target.grant_token().map(str::to_owned);
            let result = request(target).await;
            if !matches!(result, Err(Failure::CredentialRejected)) {
                return result;
            }
            let had_exchanged_token = self.context.forget_token(self.index);
            let max_retries =
                if grant_token.is_some() { MAX_GRANT_RETRIES } else { had_exchanged_token.into() };
            if retries == max_retries {
                return result;
            }
            retries += 1;
            rejected = grant_token;
        }
    }

    /// Builds a direct request, with the client's other `Mcp-*` headers.
    pub(super) fn post(&self, message: &CheckedMessage, session: &BackendSession) -> Outgoing {
        let mut outgoing = Outgoing::post(message, session);
        let is_copied = |name: &http::HeaderName| {
            name.as_str().starts_with("mcp-")
                && ![SESSION_HEADER, METHOD_HEADER, NAME_HEADER].contains(name)
                && !outgoing.headers.contains_key(name)
        };
        let copied: Vec<_> = self.context.head.headers.iter().filter(|(name, _)| is_copied(name)).collect();
        for (name, value) in copied {
            outgoing.headers.append(name, value.clone());
        }
        outgoing
    }

    /// Sends a direct request. If it fails with `SessionLost`, this node remembers that, so that `own_session` returns
    /// `None` from then on. The caller may then repeat the request on a connection.
    pub(super) async fn send(
        &self,
        session: &BackendSession,
        outgoing: &Outgoing,
        timeout: Duration,
    ) -> Result<Response<PermitBody>, Failure> {
        let gateway = &*self.context.gateway;
        let response = self
            .with_target(
                |target| async move { target.send_in(gateway.http(), session, outgoing, timeout).await },
            )
            .await;
        if let (Err(Failure::SessionLost), Some(key)) = (&response, self.lost_session_key()) {
            gateway.mcp.lost_sessions.insert(key, ());
        }
        response
    }

    /// Runs an action on the principal's connection. If `node` is set, the action must run there, such as for a task
    /// that lives on that node. Returns the connection's events, which end with `Event::Failed` if it fails.
    pub(super) fn connect(&self, action: Action, node: Option<u64>) -> Events {
        let link = self.clone();
        let placement = match node {
            Some(node) => Placement::Require(node),
            None => Placement::Prefer(self.preferred_node(&action)),
        };
        generate(move |out| async move {
            // `with_target` may call `forward_events` twice, so its `async move` block must capture references.
            let link = &link;
            let out = &out;
            let action = &action;
            let forward_events = |target| async move {
                let operation = Operation::Use(Box::new(link.connection_spec(target)), action.clone());
                let mut events = broker::dispatch(&link.context.gateway.broker(), operation, placement).await;
                while let Some(event) = events.next().await {
                    match event {
                        Event::Failed(failure) => return Err(failure),
                        // Remember this for `preferred_node`. The caller does not need it.
                        Event::Sessionless => {
                            link.context.gateway.mcp.sessionless.insert(link.server_key(), ());
                        }
                        Event::Ready(_) | Event::Info(_) | Event::Message(_) => out.send(event).await,
                    }
                }
                Ok(())
            };
            if let Err(failure) = link.with_target(forward_events).await {
                out.send(Event::Failed(failure)).await;
            }
        })
    }

    /// The preferred node for an action, so that all of a client's requests reach the same process or session. `None`
    /// means the local node.
    fn preferred_node(&self, action: &Action) -> Option<u64> {
        let gateway = &self.context.gateway;
        if self.context.client.session.is_none() {
            // Without a client session, a child process or a sessionless server is used from this node. For any other
            // server, all of a principal's requests go to one node, so that they share a session.
            let is_local = self.server().transport == McpTransport::Stdio
                || gateway.mcp.sessionless.get(&self.server_key()).is_some();
            return if is_local { None } else { broker::node_of_principal(gateway, &self.principal) };
        }
        // A server without sessions can take a plain request from any node. Subscriptions and all other actions depend
        // on the state of one connection.
        // The suffix matches both `resources/subscribe` and `resources/unsubscribe`.
        let is_plain_request =
            matches!(action, Action::Request(request) if !request.method().ends_with("subscribe"));
        if self.sessionless_leg().is_some() && is_plain_request {
            return None;
        }
        // Use the node that holds this server's connection, or else the session's node.
        self.leg().and_then(|leg| leg.node).or(self.context.client.session.as_ref()?.node)
    }

    /// This server's leg, if it is an HTTP server that answered the client's own `initialize` without a session ID.
    fn sessionless_leg(&self) -> Option<&BackendSession> {
        let is_http = self.server().transport == McpTransport::Http;
        self.leg().filter(|leg| is_http && leg.id.is_none() && leg.version.is_some())
    }

    /// Describes to the broker the connection that this client needs.
    fn connection_spec(&self, target: Target) -> Spec {
        let client = &self.context.client;
        // A sessionless server has already answered the client's `initialize`, so the broker gets that result.
        let negotiated = self.sessionless_leg().cloned();
        let session_id = client.session.as_ref().map(|session| session.id.clone());
        let client = Client {
            id: session_id.clone().unwrap_or_else(random_id),
            principal: self.principal.clone(),
            is_stateless: client.is_stateless,
            version: client.version.clone(),
            capabilities: client.capabilities.clone(),
        };
        // An HTTP server with sessions gets one connection per client session. Others get one per principal.
        let is_per_session = target.transport != McpTransport::Stdio && negotiated.is_none();
        Spec { target, client, session: if is_per_session { session_id } else { None }, negotiated }
    }

    /// Sends a request that the server should answer at once, and returns the response.
    pub(super) async fn request(&self, request: &CheckedMessage) -> Result<Message, Failure> {
        if let Some(session) = self.direct_session().await? {
            let direct = async {
                let response = self.send(&session, &self.post(request, &session), SHORT_TIMEOUT).await?;
                read_response(response, request.id_or_null()).await
            };
            match within(SHORT_TIMEOUT, direct).await {
                Err(Failure::SessionLost) => {} // Fall back to a connection.
                result => return result,
            }
        }
        let mut events = self.connect(Action::Request(request.clone()), None);
        // Wait for the first event outside the timeout below, because opening the connection has its own. Then put that
        // event back at the front of the stream.
        let first = events.next().await;
        let mut events = futures_util::stream::iter(first).chain(events);
        let response = async {
            while let Some(event) = events.next().await {
                match event {
                    Event::Message(response) if *response.kind() == Kind::Response => return Ok(response),
                    Event::Failed(failure) => return Err(failure),
                    Event::Ready(_) | Event::Sessionless | Event::Info(_) | Event::Message(_) => {}
                }
            }
            Err(Failure::Interrupted("the request was cancelled".to_owned()))
        };
        within(SHORT_TIMEOUT, response).await
    }

    /// Creates the `Relay` that rewrites the server's messages for the client. `method` is that of the client's
    /// request. `node` holds the connection, if one is used.
    pub(super) fn relay(&self, method: &str, node: Option<u64>) -> Relay {
        let gateway = Arc::clone(&self.context.gateway);
        let principal = self.principal.clone();
        // Task IDs are signed, so that only this principal can use them, and so that they name their node.
        let sign = Box::new(move |id: &str| gateway.mcp.cipher.sign_task(&principal, id, node));
        let mut relay = Relay::new(self.naming().clone(), method, sign);
        relay.is_private = self.context.is_per_user(self.index);
        // On a connection, the gateway has already given each of the server's requests an ID of its own.
        relay.has_unique_ids = node.is_some();
        relay
    }

    /// Returns the server's ID of a task and the node that has it, if the task is the principal's.
    pub(super) fn own_task(&self, client_id: &str) -> Option<(String, Option<u64>)> {
        let signed = self.naming().server_subject(&tollgate_api::mcp::Subject::Task(client_id.to_owned()))?;
        let (id, node) = self.context.gateway.mcp.cipher.verify_task(&self.principal, signed.text())?;
        Some((id.to_owned(), node))
    }
}
