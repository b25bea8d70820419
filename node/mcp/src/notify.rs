//! The client's messages that get no JSON-RPC response: notifications, responses, and the end of its session.
//!
//! A `Link` is one server as this client uses it. The client has either its own session there, or uses a *connection*
//! that the gateway owns, possibly on another node. A *passthrough* route has one server, whose names and IDs pass
//! unchanged.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use http::{Response, StatusCode};
use serde_json::value::RawValue;
use tokio::time::timeout;
use tollgate_api::mcp::{JsonRpcError, Naming, rewrite_related_task};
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
use tollgate_pipeline::state::peer::{McpNotice, PeerRequest};

/// How long the client waits for a message to be delivered. Delivery to a slower server continues in the background.
const DELIVERY_WAIT: Duration = Duration::from_secs(2);
/// The max length of a request ID that is sent to other nodes.
const MAX_ID_BYTES: usize = 1_024;

impl McpContext {
    /// Forwards a notification. Without a session it is dropped, because its IDs could match another client's.
    pub(super) async fn notify(self: &Arc<Self>, mut message: CheckedMessage) -> Response<Unmetered> {
        let mut links = self.links(&message);
        let params = message.params();
        match (message.method(), &self.client.session) {
            (_, None) => links.clear(),
            ("notifications/cancelled", _) if !links.is_empty() => {
                let is_cancelled = params.get("requestId").is_some_and(|request| self.cancel(request));
                // The connection that ran the request notifies its server itself, so nothing is forwarded here.
                if is_cancelled {
                    links.clear();
                }
            }
            // Progress belongs to a request of one server, which the token names.
            ("notifications/progress", _) if !self.is_passthrough() => {
                let origin = params.get("progressToken").and_then(Naming::server_id);
                links.retain(|link| origin.as_ref().is_some_and(|(index, _)| *index == link.index));
                message.edit_params(|params| params.set("progressToken", &origin.map(|(_, token)| token)));
            }
            _ => {}
        }
        deliver(links, &message).await;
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
        // `broadcast` spawns a task, which continues when its handle is dropped.
        if !is_local {
            broker::broadcast(&self.gateway.broker(), &PeerRequest::McpNotice(notice));
        }
        is_local
    }

    /// Sends a message to every server that has a session with this client, and ignores the responses.
    pub(super) async fn broadcast(self: &Arc<Self>, message: &CheckedMessage) {
        deliver(self.links(message), message).await;
    }

    /// Forwards the client's response to the server that sent the request.
    pub(super) async fn forward_response(
        self: &Arc<Self>,
        mut response: CheckedMessage,
    ) -> Result<Response<Unmetered>, Refusal> {
        let links = self.links(&response);
        // Translate the ID of the task that the response belongs to. A task that is not this client's gets an empty ID.
        rewrite_related_task(&mut response, &|id| {
            links.iter().find_map(|link| link.own_task(id)).map(|(id, _)| id).unwrap_or_default()
        });
        // A question is a server's request that came over a connection, and so has an ID that the gateway issued.
        let question = QuestionId::of_message(&response);
        if let Some(question) = question
            && self.answer(question, &links, &response).await
        {
            return Ok(empty_response(StatusCode::ACCEPTED));
        }

        // Otherwise the request came in the client's own session. Unless the route is passthrough, its ID is the
        // server's index followed by the server's own ID.
        let id = response.id_or_null();
        let origin = if self.is_passthrough() { Some((0, id.to_owned())) } else { Naming::server_id(id) };
        let direct = origin.and_then(|(index, id)| {
            let link = links.iter().find(|link| link.index == index)?;
            Some((link, link.own_session()?, id))
        });
        let (link, session, id) =
            direct.ok_or_else(|| JsonRpcError::invalid("no server waits for a response with this id"))?;
        response.set_id(&id);
        let sent = link.send(session, &link.post(&response, session), SHORT_TIMEOUT).await;
        Ok(empty_response(sent.map_err(|failure| link.refusal(failure))?.status()))
    }

    /// Delivers the client's response to the node whose connection asked `question`. Returns whether a call was waiting
    /// for it.
    async fn answer(&self, question: QuestionId, links: &[Link], response: &CheckedMessage) -> bool {
        // The ID of an earlier release does not say which node waits, so all nodes are offered the response.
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
        let end = |link: Link| {
            let session = link.own_session().cloned()?;
            Some(tokio::spawn(async move { link.delete(&session).await }))
        };
        let deleted = join_all(links.into_iter().filter_map(end).collect::<Vec<_>>());

        let notice = McpNotice::SessionEnded(
            self.client.session.as_ref().map(|session| session.id.clone()).unwrap_or_default(),
        );
        apply_notice(&self.gateway, notice.clone());
        let told = broker::broadcast(&self.gateway.broker(), &PeerRequest::McpNotice(notice));
        let _done_or_slow = timeout(DELIVERY_WAIT, async { tokio::join!(deleted, told) }).await;
        empty_response(StatusCode::NO_CONTENT)
    }
}

/// Sends a message to each server in a task of its own, and waits for them up to `DELIVERY_WAIT`.
async fn deliver(links: Vec<Link>, message: &CheckedMessage) {
    let send = |link: Link| {
        let message = message.clone();
        tokio::spawn(async move { link.deliver(message).await })
    };
    let _done_or_slow =
        timeout(DELIVERY_WAIT, join_all(links.into_iter().map(send).collect::<Vec<_>>())).await;
}

impl Link {
    /// Sends a message in the client's own session. A connection of the gateway gets only changes of roots and log
    /// level.
    async fn deliver(&self, message: CheckedMessage) {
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
