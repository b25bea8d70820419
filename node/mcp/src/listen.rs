//! Merges the messages that a route's MCP servers send on their own, such as notifications, into one stream for a
//! client.
//!
//! A client opens the stream with GET (`listen`) or, if it uses the stateless MCP version, with `subscriptions/listen`
//! (`subscribe`). For each server, `Link::follow` keeps a stream open and reconnects after failures. It reads directly
//! from the server, or from a connection that the gateway's broker holds. The [`Merger`] passes the updates of all
//! servers through their [`Relay`]s, which rewrite names and IDs for the client.
//!
//! The client's stream stays open when a server fails. When the server is back, the gateway *announces* its lists of
//! tools, prompts and resources: it sends `list_changed` notifications, so that the client fetches them again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::{Response, StatusCode};
use serde_json::json;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, timeout_at};
use tollgate_api::mcp::{
    ACKNOWLEDGED, Block, EventCursor, Fields, JsonRpcError, LISTEN, Message, REFUSED, Relay,
    SUBSCRIPTION_META,
};
use tollgate_pipeline::CheckedMessage;
use tollgate_telemetry::context::RequestContext;

use super::broker::{Action, Event, selects_list_change};
use super::context::McpContext;
use super::link::Link;
use super::relayed::Relayed;
use super::response::{empty_response, method_not_allowed, sse_event};
use super::response_stream::{Chunk, McpStream, Sink, generate};
use super::session::BackendSession;
use super::transport::{Backoff, CALL_TIMEOUT, EventReader, Failure, Outgoing, header_str, is_event_stream};
use super::watchdog::{self, Invalid};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::driver::Watched;
use tollgate_pipeline::refusal::Refusal;

/// How long a subscription's acknowledgement waits for the servers. If a server takes longer, the client gets
/// `list_changed` notifications once it is ready.
const READY_WAIT: Duration = Duration::from_secs(1);
/// Announcing any one server makes the client fetch its lists, which cover all servers. This is the position of the
/// link that is used for that.
const ANY_POSITION: usize = 0;
const LIST_CHANGES: [&str; 3] = [
    "notifications/tools/list_changed",
    "notifications/prompts/list_changed",
    "notifications/resources/list_changed",
];

/// What happens on one server's stream.
enum Update {
    /// The stream is open. The value is the node that holds the connection, or `None` for a direct stream.
    Open(Option<u64>),
    /// The stream has ended or could not be opened. The client is not told, but a subscription's acknowledgement stops
    /// waiting for this server.
    Unavailable,
    /// The server's lists must be announced, for example because it is back after a failure.
    Announce,
    /// The server has sent an event.
    Event(Block),
}

impl McpContext {
    /// Handles GET, which either resumes the interrupted response to a call or opens the merged stream.
    pub(super) async fn listen(
        self: &Arc<Self>,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        // A GET has no message, so authorize it like a `subscriptions/listen` request. The ID 0 is a placeholder.
        let links = self.links(&Message::request(&0, LISTEN, &json!({})));
        let cursor = self.requested_cursor();

        // If `Last-Event-ID` belongs to the response to a call, resume that response at its server.
        let resumed =
            links.iter().find(|link| cursor.is_response && cursor.last_ids.contains_key(&link.index));
        if let Some(link) = resumed
            && let Some(session) = link.own_session()
        {
            let outgoing = Outgoing::get(session, cursor.last_ids.get(&link.index).map(String::as_str));
            match link.send(session, &outgoing, CALL_TIMEOUT).await {
                Ok(response) if is_event_stream(response.headers()) => {
                    context.streamed = true;
                    return Ok(Relayed::new(link, None)
                        .stream_body(response.into_body())
                        .into_sse_response());
                }
                Ok(response) => return Ok(empty_response(response.status())),
                Err(Failure::SessionLost) => {}
                Err(failure) => return Err(link.refusal(failure)),
            }
        }
        // No response was resumed. A route that passes one server's IDs through only guessed that the ID belonged to a
        // response, so it starts a new stream instead of failing.
        if cursor.is_response && !self.is_passthrough() {
            return Err(
                JsonRpcError::invalid("the response cannot be resumed: its server has restarted").into()
            );
        }
        let cursor = if cursor.is_response { EventCursor::default() } else { cursor };
        self.merge(links, None, cursor, context)
    }

    /// Decodes the client's `Last-Event-ID` header into a *cursor*: the last event ID of each server, and whether the
    /// interrupted stream was the response to a call.
    fn requested_cursor(&self) -> EventCursor {
        let last_event_id = header_str(&self.head.headers, "last-event-id");
        if !self.is_passthrough() {
            return last_event_id.and_then(EventCursor::decode).unwrap_or_default();
        }
        // The route has one server, at index 0, and its event IDs pass unchanged. The gateway cannot tell which stream
        // an ID belongs to, so it treats it as that of a call's response, which the server resumes.
        EventCursor {
            last_ids: last_event_id.map(|id| (0, id.to_owned())).into_iter().collect(),
            is_response: last_event_id.is_some(),
        }
    }

    /// Handles `subscriptions/listen`, in which the client selects its notifications.
    pub(super) fn subscribe(
        self: &Arc<Self>,
        request: &CheckedMessage,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(request);
        if links.is_empty() {
            // With an empty list of outcomes, `first_failure` reports that the client has no server to use.
            return self.first_failure::<()>(&links, Vec::new(), request);
        }
        self.merge(links, Some(request.clone()), EventCursor::default(), context)
    }

    /// Responds with one stream of the messages of all `links`, until the client may no longer listen.
    fn merge(
        self: &Arc<Self>,
        links: Vec<Link>,
        request: Option<CheckedMessage>,
        cursor: EventCursor,
        context: &mut RequestContext,
    ) -> Result<Response<Unmetered>, Refusal> {
        if links.is_empty() {
            return Ok(method_not_allowed());
        }
        let permit = self.gateway.mcp.streams.take(self.head.memory.principal());
        let permit = permit.map_err(|_| {
            JsonRpcError::new(StatusCode::SERVICE_UNAVAILABLE, REFUSED, "too many open streams")
        })?;
        context.streamed = true;
        let relays = links.iter().map(|link| link.listener_relay(request.as_ref(), None)).collect();
        let mcp = Arc::clone(self);
        let mut merger = Merger { links, relays, request, cursor };
        let stream = McpStream::new(|out| async move {
            let end_reason = tokio::select! {
                () = merger.run(&out) => Invalid::Closed,
                invalid = watchdog::until_invalid(&mcp, Watched::Listener) => invalid,
            };
            // The client's permissions have changed, so make it fetch its lists again.
            if end_reason == Invalid::Changed {
                out.send(merger.update(ANY_POSITION, Update::Announce).into()).await;
            }
            drop(permit);
        });
        Ok(stream.into_sse_response())
    }
}

/// Rewrites the updates of all servers for one client.
struct Merger {
    /// The servers that this client may use. A *position* is an index into this list, whereas `link.index` is the
    /// server's index in the route.
    links: Vec<Link>,
    /// One relay for each of `links`.
    relays: Vec<Relay>,
    /// A stateless client's `subscriptions/listen`.
    request: Option<CheckedMessage>,
    /// The last event ID of each server, by `link.index`.
    cursor: EventCursor,
}

impl Merger {
    /// Follows every server, and sends their updates to `out`.
    async fn run(&mut self, out: &Sink<Chunk>) {
        let mut sources = vec![self.recoveries()];
        for (position, link) in self.links.iter().enumerate() {
            let request = self.request.as_ref().map(|request| link.allowed_subscription(request));
            let last_event_id = self.cursor.last_ids.get(&link.index).cloned();
            let link = link.clone();
            let updates =
                generate(
                    |out| async move { link.follow_each_grant(request.as_ref(), last_event_id, &out).await },
                );
            sources.push(updates.map(move |update| (position, update)).boxed());
        }

        let mut updates = stream::select_all(sources);
        if let Some(acknowledgement) = self.acknowledgement() {
            // The acknowledgement promises that no later change is missed, so wait for the servers' streams to open.
            // It must also be the first message, so updates that arrive meanwhile are buffered behind it.
            let mut bytes = acknowledgement;
            let mut is_awaited = vec![true; self.links.len()];
            let deadline = Instant::now() + READY_WAIT;
            while is_awaited.contains(&true) && Instant::now() < deadline {
                let Ok(Some((position, update))) = timeout_at(deadline, updates.next()).await else { break };
                is_awaited[position] = false;
                bytes.extend(self.update(position, update));
            }
            out.send(bytes.into()).await;
        }
        while let Some((position, update)) = updates.next().await {
            let bytes = self.update(position, update);
            // The number of progress notifications in these bytes.
            let progress = std::mem::take(&mut self.relays[position].progress);
            out.send(Chunk { progress, ..bytes.into() }).await;
        }
    }

    /// Yields an announcement, with its position, whenever a server is back that had failed when a list was fetched.
    fn recoveries(&self) -> BoxStream<'static, (usize, Update)> {
        let mut recovered = self.links[0].context.gateway.mcp.health.recovered.subscribe();
        let principals: Vec<String> = self.links.iter().map(|link| link.principal.clone()).collect();
        generate(|out| async move {
            loop {
                let position = match recovered.recv().await {
                    Ok(principal) => principals.iter().position(|own| *own == principal),
                    // Some recoveries were missed.
                    Err(RecvError::Lagged(_)) => Some(ANY_POSITION),
                    Err(RecvError::Closed) => return,
                };
                if let Some(position) = position {
                    out.send((position, Update::Announce)).await;
                }
            }
        })
    }

    /// Confirms the part of the subscription that the client is allowed to have.
    fn acknowledgement(&self) -> Option<Vec<u8>> {
        let request = self.request.as_ref()?;
        let mut filter = filter_of(request);
        let links = || self.links.iter();
        retain_strings(&mut filter, "resourceSubscriptions", |uri| {
            links()
                .any(|link| link.context.subscribable_uri(link.index, uri).is_some())
                .then(|| uri.to_owned())
        });
        retain_strings(&mut filter, "taskIds", |id| {
            links().any(|link| link.own_task(id).is_some()).then(|| id.to_owned())
        });
        let params = json!({"notifications": filter, "_meta": {SUBSCRIPTION_META: request.id_or_null()}});
        Some(sse_event(Message::notification(ACKNOWLEDGED, &params).to_json()))
    }

    /// Applies an update from the server at `position`. Returns the bytes for the client.
    fn update(&mut self, position: usize, update: Update) -> Vec<u8> {
        let link = &self.links[position];
        let relay = &mut self.relays[position];
        let mut bytes = Vec::new();
        match update {
            Update::Open(node) => *relay = link.listener_relay(self.request.as_ref(), node),
            Update::Unavailable => {}
            Update::Event(block) => relay.block(block, &mut self.cursor, &mut bytes),
            Update::Announce => {
                let filter = self.request.as_ref().map(filter_of);
                let is_wanted =
                    |method: &&str| filter.as_ref().is_none_or(|filter| selects_list_change(filter, method));
                for method in LIST_CHANGES.into_iter().filter(is_wanted) {
                    let data = Message::notification(method, &json!({})).to_json();
                    relay.block(Block { data, ..Block::default() }, &mut self.cursor, &mut bytes);
                }
            }
        }
        if std::mem::take(&mut relay.list_changed) {
            link.context.gateway.mcp.list_cache.invalidate(&link.server_key());
        }
        bytes
    }
}

impl Link {
    /// A relay for messages that answer no request, so its method is empty. `node` holds the connection, if any.
    fn listener_relay(&self, request: Option<&CheckedMessage>, node: Option<u64>) -> Relay {
        let mut relay = self.relay("", node);
        relay.subscription = request.map(|request| request.id_or_null().to_owned());
        relay
    }

    /// Reduces a `subscriptions/listen` request to this server's resources and tasks that the client may follow.
    pub(super) fn allowed_subscription(&self, request: &CheckedMessage) -> CheckedMessage {
        let mut request = request.clone();
        request.edit_params(|params| {
            let mut filter = params.object("notifications").unwrap_or_default();
            retain_strings(&mut filter, "resourceSubscriptions", |uri| {
                self.context.subscribable_uri(self.index, uri)
            });
            retain_strings(&mut filter, "taskIds", |id| self.own_task(id).map(|(id, _)| id));
            params.set("notifications", &filter);
        });
        request
    }

    /// Like `follow`, but starts over whenever the user connects to the server or is disconnected, and tells the client.
    async fn follow_each_grant(
        &self,
        request: Option<&CheckedMessage>,
        mut last_event_id: Option<String>,
        out: &Sink<Update>,
    ) {
        if self.server().user_sign_in.is_none() {
            return self.follow(request, last_event_id, out).await;
        }
        let mut generation = self.generation();
        loop {
            let next = tokio::select! {
                next = self.next_generation(generation) => next,
                () = self.follow(request, last_event_id.take(), out) => self.next_generation(generation).await,
            };
            let is_connected = next != 0;
            if is_connected && let Some(completion) = self.completion(generation) {
                out.send(Update::Event(Block { data: completion.to_json(), ..Block::default() })).await;
            }
            out.send(Update::Announce).await;
            generation = next;
        }
    }

    /// Keeps the server's stream open. Returns if the server offers none.
    async fn follow(
        &self,
        request: Option<&CheckedMessage>,
        mut last_event_id: Option<String>,
        out: &Sink<Update>,
    ) {
        // The client's lists may lack a server that was not available at `initialize`.
        let mut was_missing = self.context.client.session.is_some() && self.leg().is_none();
        let mut backoff = Backoff::new();
        loop {
            let attempt = Attempt { out, started: Instant::now(), was_missing };
            let result = match self.direct_session().await {
                Ok(Some(session)) => {
                    self.follow_directly(&session, request, &mut last_event_id, &attempt).await
                }
                Ok(None) => self.follow_connection(request.map(filter_of), &attempt).await,
                Err(failure) => Err(failure),
            };
            out.send(Update::Unavailable).await;
            match result {
                // The server offers no stream to this client, so a retry would not help. From 408 (timeout) on, a
                // status is treated as temporary. After a sign-in, `follow_each_grant` starts over.
                Err(Failure::Status(400..=407) | Failure::SignIn(_)) => return,
                // After a failure, the next successful attempt announces the server's lists.
                Err(_) => was_missing = true,
                Ok(()) => was_missing = false,
            }
            backoff.wait(attempt.started.elapsed()).await;
        }
    }

    /// Reads the server's own event stream until it ends.
    async fn follow_directly(
        &self,
        session: &BackendSession,
        request: Option<&CheckedMessage>,
        last_event_id: &mut Option<String>,
        attempt: &Attempt<'_>,
    ) -> Result<(), Failure> {
        let outgoing = match request {
            Some(request) => self.post(request, session),
            None => Outgoing::get(session, last_event_id.as_deref()),
        };
        let response = self.send(session, &outgoing, CALL_TIMEOUT).await?;
        if !is_event_stream(response.headers()) {
            return result_without_stream(response.status());
        }
        attempt.opened(None).await;
        let mut events = EventReader::new(response.into_body());
        while let Some(block) = events.next().await? {
            if block.id.is_some() {
                last_event_id.clone_from(&block.id);
            }
            attempt.out.send(Update::Event(block)).await;
        }
        Ok(())
    }

    /// Listens on the principal's connection until it fails. Unless the user must sign in, returns `SessionLost`,
    /// after which `follow` retries.
    async fn follow_connection(&self, filter: Option<Fields>, attempt: &Attempt<'_>) -> Result<(), Failure> {
        let mut events = self.connect(Action::Listen(filter), None);
        let mut is_first = true;
        while let Some(event) = events.next().await {
            match event {
                Event::Ready(node) if is_first => {
                    is_first = false;
                    attempt.opened(Some(node)).await;
                }
                Event::Message(message) => {
                    let block = Block { data: message.to_json(), ..Block::default() };
                    attempt.out.send(Update::Event(block)).await;
                }
                Event::Failed(failure @ Failure::SignIn(_)) => return Err(failure),
                // Drop the failure, because `follow` gives up on some HTTP statuses. Here they may only mean that the
                // server is still being deployed.
                Event::Failed(_) => break,
                Event::Ready(_) | Event::Sessionless | Event::Info(_) => {}
            }
        }
        Err(Failure::SessionLost)
    }
}

/// One attempt to open a server's stream.
struct Attempt<'a> {
    out: &'a Sink<Update>,
    started: Instant,
    /// Whether the server was unavailable before this attempt, so that the client's lists may lack its entries.
    was_missing: bool,
}

impl Attempt<'_> {
    /// Reports the open stream. If the client may have missed changes, also announces the server's lists.
    async fn opened(&self, node: Option<u64>) {
        self.out.send(Update::Open(node)).await;
        // A connection that took this long to open was not ready when the subscription was acknowledged.
        let is_late_connection = node.is_some() && self.started.elapsed() > READY_WAIT;
        if self.was_missing || is_late_connection {
            self.out.send(Update::Announce).await;
        }
    }
}

/// The result of an attempt whose response has this `status`, but is not an event stream.
fn result_without_stream(status: StatusCode) -> Result<(), Failure> {
    // The server has not noticed the end of the previous stream yet. `Ok` makes `follow` retry, without counting the
    // server as missing.
    if status == StatusCode::CONFLICT {
        return Ok(());
    }
    // A success without an event stream means that the server offers none, as 405 does.
    let status = if status.is_success() { StatusCode::METHOD_NOT_ALLOWED } else { status };
    Err(Failure::Status(status.as_u16()))
}

/// The notifications that a `subscriptions/listen` request selects.
fn filter_of(request: &CheckedMessage) -> Fields {
    request.params().object("notifications").unwrap_or_default()
}

/// Maps the strings in a list, and removes all other elements and those for which `map` returns `None`.
fn retain_strings(filter: &mut Fields, name: &str, map: impl Fn(&str) -> Option<String>) {
    if filter.get(name).is_some() {
        let list = filter.list(name).unwrap_or_default();
        let strings =
            list.iter().filter_map(|element| map(&serde_json::from_str::<String>(element.get()).ok()?));
        filter.set(name, &strings.collect::<Vec<_>>());
    }
}
