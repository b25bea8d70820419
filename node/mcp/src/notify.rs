//! Forwards the client's messages that get no JSON-RPC response: notifications, responses to a server's requests, and
//! the `DELETE` that ends its session.
//!
//! A [`Link`] is one server as this client uses it. The client either has its *own session* with that server, or uses a
//! *connection* that the broker holds, possibly on another node. A *passthrough* route has one server, whose names and
//! IDs pass unchanged. On other routes, a server's request IDs and progress tokens reach the client with a prefix that
//! identifies the server: the ID `7` of the server at index 2 becomes `"2:7"`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use http::{Response, StatusCode};
use serde_json::value::RawValue;
use tokio::time::timeout;
use tollgate_api::mcp::{JsonRpcError, Naming, rewrite_related_task};
use tollgate_history::peer::{McpNotice, PeerRequest};
use tollgate_pipeline::CheckedMessage;

use super::broker::{self, Action, Event, Operation, Placement, QuestionId};
use super::connection::apply_notice;
use super::context::McpContext;
use super::link::Link;
use super::response::empty_response;
use super::session::BackendSession;
use super::transport::{Outgoing, SHORT_TIMEOUT, Target};
use tollgate_pipeline::Unmetered;
use tollgate_pipeline::refusal::Refusal;

/// How long the client waits for a message to be delivered. Delivery to a slower server continues in the background.
const DELIVERY_WAIT: Duration = Duration::from_secs(2);
/// The max length of a request ID that is sent to other nodes.
const MAX_ID_BYTES: usize = 1_024;

/// A server that waits for the client's response to its request.
struct Requester<'a> {
    link: &'a Link,
    /// The client's own session with the server.
    session: &'a BackendSession,
    /// The ID that the server gave its request.
    id: Box<RawValue>,
}

impl McpContext {
    /// Forwards a notification. Without a session it is dropped, because its IDs could match another client's.
    pub(super) async fn notify(self: &Arc<Self>, mut message: CheckedMessage) -> Response<Unmetered> {
        let mut links = self.links(&message);
        if self.client.session.is_none() || links.is_empty() {
            return empty_response(StatusCode::ACCEPTED);
        }

        if message.method() == "notifications/cancelled" {
            let was_cancelled_here =
                message.params().get("requestId").is_some_and(|request| self.cancel(request));
            if was_cancelled_here {
                // The connection that ran the request notifies its server itself.
                return empty_response(StatusCode::ACCEPTED);
            }
        } else if message.method() == "notifications/progress" && !self.is_passthrough() {
            // Progress goes only to the server that the token's prefix names, and without that prefix.
            let Some((index, token)) = message.params().get("progressToken").and_then(Naming::server_id)
            else {
                return empty_response(StatusCode::ACCEPTED);
            };
            links.retain(|link| link.index == index);
            message.edit_params(|params| params.set("progressToken", &token));
        }
        send_to_each(links, &message).await;
        empty_response(StatusCode::ACCEPTED)
    }

    /// Cancels one of the session's requests, if it runs on a connection. Returns `true` if it was found on this node.
    /// Otherwise the other nodes are told to cancel it, without waiting for their responses.
    pub(super) fn cancel(&self, request: &RawValue) -> bool {
        let Some(session) = &self.client.session else { return false };
        if request.get().len() > MAX_ID_BYTES {
            return false;
        }
        let notice = McpNotice::Cancelled { session: session.id.clone(), request: request.get().to_owned() };
        let is_local = apply_notice(&self.gateway, notice.clone());
        // `broker::broadcast` spawns a task, which continues when its handle is dropped.
        if !is_local {
            broker::broadcast(&self.gateway.broker(), &PeerRequest::McpNotice(notice));
        }
        is_local
    }

    /// Sends a message to every server that the client may send it to, and ignores the responses.
    pub(super) async fn send_to_all_servers(self: &Arc<Self>, message: &CheckedMessage) {
        send_to_each(self.links(message), message).await;
    }

    /// Forwards the client's response to the server that sent the request.
    pub(super) async fn forward_response(
        self: &Arc<Self>,
        mut response: CheckedMessage,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(&response);
        restore_task_id(&mut response, &links);

        // If the server's request came over a connection, the broker has replaced its ID with a `QuestionId`.
        if let Some(question) = QuestionId::of_message(&response)
            && self.respond_via_broker(question, &links, &response).await
        {
            return Ok(empty_response(StatusCode::ACCEPTED));
        }

        // Otherwise the request came in the client's own session with a server.
        let Requester { link, session, id } = self
            .find_requester(&links, response.id_or_null())
            .ok_or_else(|| JsonRpcError::invalid("no server waits for a response with this id"))?;
        response.set_id(&id);
        let sent = link.send(session, &link.post(&response, session), SHORT_TIMEOUT).await;
        Ok(empty_response(sent.map_err(|failure| link.refusal(failure))?.status()))
    }

    /// Finds the server that sent the request which the client knows as `client_id`, in the client's own session.
    fn find_requester<'a>(&self, links: &'a [Link], client_id: &RawValue) -> Option<Requester<'a>> {
        let (index, id) =
            if self.is_passthrough() { (0, client_id.to_owned()) } else { Naming::server_id(client_id)? };
        let link = links.iter().find(|link| link.index == index)?;
        Some(Requester { link, session: link.own_session()?, id })
    }

    /// Delivers the client's response to the node whose connection waits for it. Returns whether one was waiting.
    async fn respond_via_broker(
        &self,
        question: QuestionId,
        links: &[Link],
        response: &CheckedMessage,
    ) -> bool {
        // A node that runs an earlier release does not name itself in the ID, so every node is offered the response.
        let Some(node) = question.node else {
            let Ok(response) = serde_json::value::to_raw_value(response) else { return false };
            return broker::broadcast(&self.gateway.broker(), &PeerRequest::McpResponse(response))
                .await
                .unwrap_or(false);
        };
        let principals = links.iter().map(|link| link.principal.clone()).collect();
        let operation = Operation::Respond { principals, response: response.clone() };
        let mut events = broker::dispatch(&self.gateway.broker(), operation, Placement::Require(node)).await;
        matches!(events.next().await, Some(Event::Ready(_)))
    }

    /// Ends the client's session on every node and every server.
    pub(super) async fn end_session(self: &Arc<Self>) -> Response<Unmetered> {
        let links: Vec<Link> = self.selected_servers().map(|index| self.link(index)).collect();
        let mut deletions = Vec::new();
        for link in links {
            if let Some(session) = link.own_session().cloned() {
                deletions.push(tokio::spawn(async move { link.delete(&session).await }));
            }
        }
        let deleted = join_all(deletions);

        let notice = McpNotice::SessionEnded(
            self.client.session.as_ref().map_or_default(|session| session.id.clone()),
        );
        apply_notice(&self.gateway, notice.clone());
        let told = broker::broadcast(&self.gateway.broker(), &PeerRequest::McpNotice(notice));
        let _done_or_slow = timeout(DELIVERY_WAIT, async { tokio::join!(deleted, told) }).await;
        empty_response(StatusCode::NO_CONTENT)
    }
}

/// A response can name the MCP *task* (long-running work at a server) that it belongs to. This replaces the task ID
/// that the gateway gave the client with the server's own. The ID of another client's task becomes empty.
fn restore_task_id(response: &mut CheckedMessage, links: &[Link]) {
    rewrite_related_task(response, &|client_id| {
        links.iter().find_map(|link| link.own_task(client_id)).map_or_default(|(id, _node)| id)
    });
}

/// Sends a message to each server concurrently, and waits for them up to `DELIVERY_WAIT`.
async fn send_to_each(links: Vec<Link>, message: &CheckedMessage) {
    let send = |link: Link| {
        let message = message.clone();
        tokio::spawn(async move { link.send_one_way(message).await })
    };
    let _done_or_slow =
        timeout(DELIVERY_WAIT, join_all(links.into_iter().map(send).collect::<Vec<_>>())).await;
}

impl Link {
    /// Sends a message in the client's own session, and ignores the response. Without such a session, only changes of
    /// the roots or the log level are passed to the broker's connection.
    async fn send_one_way(&self, message: CheckedMessage) {
        if let Some(session) = self.own_session() {
            if let Err(failure) = self.send(session, &self.post(&message, session), SHORT_TIMEOUT).await {
                tracing::debug!(?failure, "cannot send a message to an MCP server");
            }
        } else if matches!(message.method(), "notifications/roots/list_changed" | "logging/setLevel") {
            // The action runs only while its stream is polled, so read that to its end.
            self.connect(Action::Notify(message), None).count().await;
        }
    }

    /// Ends a session at the server.
    pub(super) async fn delete(&self, session: &BackendSession) {
        let gateway = &*self.context.gateway;
        let outgoing = &Outgoing::delete(session);
        let delete = |target: Target| async move {
            target.send(gateway.http(), &session.address, outgoing, SHORT_TIMEOUT).await.map(drop)
        };
        if let Err(failure) = self.with_target(delete).await {
            tracing::debug!(?failure, "cannot end the session on an MCP server");
        }
    }
}
