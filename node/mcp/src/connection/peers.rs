//! Runs an operation on the node that holds its connection, so that a client's requests can arrive at any node.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::value::RawValue;
use tokio::task::JoinHandle;
use tollgate_api::mcp::Message;
use tollgate_cluster::run::RelayHandler;
use tollgate_crds::McpTransport;

use super::waiters::Reply;
use super::{Action, Event, Events, Operation, QuestionId};
use crate::session::hash;
use crate::state::McpGateway;
use crate::transport::Failure;
use tollgate_pipeline::peer::{McpNotice, PeerRequest};

/// How long another node has to accept an operation or a notice.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The first response of a node that accepts an operation. One that declines sends nothing.
const ACCEPTED: Bytes = Bytes::from_static(b"accepted");

/// Where an operation runs.
#[derive(Clone, Copy)]
pub(crate) enum Placement {
    /// On this node if it is available, and otherwise on the local one.
    Prefer(Option<u64>),
    /// Only this node has the state.
    Require(u64),
}

/// The node of this region that holds a principal's session. Rendezvous hashing moves few sessions when nodes change.
pub(crate) fn node_of_principal(gateway: &McpGateway, principal: &str) -> Option<u64> {
    let local = &gateway.member.node;
    let nearby = local.presumed_live(|_, member| member.region == local.member().region).into_iter();
    nearby.max_by_key(|node| hash([principal.as_bytes(), &node.to_le_bytes()]))
}

/// Starts an operation.
pub(crate) async fn dispatch(
    gateway: &Arc<McpGateway>,
    operation: Operation,
    placement: Placement,
) -> Events {
    let local = gateway.member.node.id();
    let (Placement::Prefer(Some(home)) | Placement::Require(home)) = placement else {
        return start_anywhere(gateway, operation).await;
    };
    let is_required = matches!(placement, Placement::Require(_));
    if home == local {
        return if is_required { operation.start(gateway) } else { start_anywhere(gateway, operation).await };
    }
    let is_live = || !gateway.member.node.presumed_live(|node, _| node == home).is_empty();
    if (is_required || is_live())
        && let Some(events) = Box::pin(start_on(gateway, home, &operation)).await
    {
        return events;
    }
    if is_required {
        return failed(Failure::NotSent("the node that has this task or call is unavailable".to_owned()));
    }
    start_anywhere(gateway, operation).await
}

/// Starts an operation locally or, if this node lacks the stdio server, on the first node that has it.
async fn start_anywhere(gateway: &Arc<McpGateway>, operation: Operation) -> Events {
    if !can_serve(gateway, &operation) {
        let local = &gateway.member.node;
        for node in local.presumed_live(|node, _| node != local.id()) {
            if let Some(events) = Box::pin(start_on(gateway, node, &operation)).await {
                return events;
            }
        }
    }
    operation.start(gateway)
}

fn can_serve(gateway: &McpGateway, operation: &Operation) -> bool {
    let Operation::Use(spec, _) = operation else { return true };
    spec.target.transport != McpTransport::Stdio
        || gateway.mcp.pool.programs.require(&spec.target.server).is_ok()
}

/// Returns `None` if the operation may be tried elsewhere.
async fn start_on(gateway: &McpGateway, node: u64, operation: &Operation) -> Option<Events> {
    let interrupted = || Failure::Interrupted("the node that holds its connection failed".to_owned());
    let request = Bytes::from(serde_json::to_vec(operation).expect("an operation is plain JSON"));
    let peer_query = gateway.member.node.peer_query().clone();
    // The connections between nodes belong to the cluster's runtime.
    let opening = gateway.member.runtime().spawn(async move {
        let mut responses = peer_query.relay(node, request, PEER_TIMEOUT).await?;
        responses.next().await.transpose().map(|first| first.map(|_| responses))
    });
    let responses = match opening.await.ok()? {
        Ok(responses) => responses?,
        Err(error) if error.is_definite_failure() || operation.is_idempotent() => return None,
        Err(_) => return Some(failed(interrupted())),
    };
    let decode = move |response: Result<Bytes, _>| {
        let event = response.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        event.unwrap_or_else(|| Event::Failed(interrupted()))
    };
    Some(responses.map(decode).boxed())
}

fn failed(failure: Failure) -> Events {
    stream::iter([Event::Failed(failure)]).boxed()
}

/// Serves the operations of other nodes.
pub fn relay_handler(gateway: Arc<McpGateway>) -> RelayHandler {
    Arc::new(move |request| {
        let operation = serde_json::from_slice::<Operation>(&request).ok().filter(|operation| {
            can_serve(&gateway, operation)
                && !(matches!(operation, Operation::Use(..)) && gateway.mcp.is_draining())
        });
        let Some(operation) = operation else { return stream::empty().boxed() };
        let is_listener = matches!(operation, Operation::Use(_, Action::Listen(_)));
        let in_flight = (!is_listener).then(|| Arc::clone(&gateway.mcp.pool.peer_requests));
        let encode = |event: Event| Bytes::from(serde_json::to_vec(&event).expect("an event is plain JSON"));
        let end = stream::once(async move { drop(in_flight) }).flat_map(|()| stream::empty());
        stream::iter([ACCEPTED]).chain(operation.start(&gateway).map(encode)).chain(end).boxed()
    })
}

/// Applies a notice on this node. Returns whether it concerned something here.
pub fn apply_notice(gateway: &McpGateway, notice: McpNotice) -> bool {
    match notice {
        McpNotice::Cancelled { session, request } => gateway.mcp.waiters.cancel(&session, &request),
        McpNotice::SessionEnded(session) => {
            gateway.mcp.waiters.cancel_all(&session);
            gateway.mcp.pool.end_session(&session);
            gateway.mcp.ended_sessions.insert(session, ());
            true
        }
    }
}

/// Delivers a client's response that a released node has received. That node does not say whose it is.
pub fn deliver_response(gateway: &McpGateway, response: &RawValue) -> bool {
    Message::read(response.get().as_bytes()).is_ok_and(|message| {
        let id = QuestionId::of_message(&message);
        let reply = Reply { message, events: None };
        id.is_some_and(|id| gateway.mcp.waiters.deliver(id, |_| true, reply))
    })
}

/// Sends a request to all other nodes, also if the result is not awaited. The result is whether it concerned one.
pub(crate) fn broadcast(gateway: &McpGateway, request: &PeerRequest) -> JoinHandle<bool> {
    let query = gateway.member.node.peer_query().clone().query_all(request.encode(), PEER_TIMEOUT);
    gateway.member.runtime().spawn(async {
        query.await.iter().any(|reply| reply.response.as_ref().is_ok_and(|response| response == "true"))
    })
}
