//! Runs an operation on the node that holds its connection, so that a client's requests can arrive at any node.
//!
//! An *operation* is a unit of work for the broker, such as one client request, and yields a stream of events. A
//! *principal* is a client's identity at one server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use serde_json::value::RawValue;
use tokio::task::JoinHandle;
use tollgate_crds::McpTransport;
use tollgate_history::peer::PeerRequest;
use tollgate_pipeline::CheckedMessage;

use super::waiters::Reply;
use super::{Action, Broker, Event, Events, Operation, QuestionId};
use crate::session::hash;
use crate::transport::Failure;
use tollgate_pipeline::state::gateway::Gateway;

/// How long another node has to accept an operation or a notice.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The first response of a node that accepts an operation. One that declines sends nothing.
const ACCEPTED: Bytes = Bytes::from_static(b"accepted");

/// Where an operation runs.
#[derive(Clone, Copy)]
pub(crate) enum Placement {
    /// On the given node if it is available, and otherwise on the local one.
    Prefer(Option<u64>),
    /// On the given node, because no other has the state.
    Require(u64),
}

/// The node of this region that holds a principal's session. Rendezvous hashing moves few sessions when nodes change.
pub(crate) fn node_of_principal(gateway: &Gateway, principal: &str) -> Option<u64> {
    let local = &gateway.member.node;
    // "Presumed live" members are those that gossip sees, or has not had the time to see.
    let nearby = local.presumed_live(|_, member| member.region == local.member().region).into_iter();
    nearby.max_by_key(|node| hash([principal.as_bytes(), &node.to_le_bytes()]))
}

/// Starts an operation on the node that `placement` selects.
pub(crate) async fn dispatch(broker: &Broker, operation: Operation, placement: Placement) -> Events {
    let local = broker.node_id();
    match placement {
        Placement::Require(node) if node == local => operation.start(broker),
        Placement::Require(node) => Box::pin(start_on(broker, node, &operation)).await.unwrap_or_else(|| {
            failed(Failure::NotSent("the node that has this task or call is unavailable".to_owned()))
        }),
        Placement::Prefer(preferred) => {
            if let Some(node) = preferred
                && node != local
                && is_presumed_live(broker, node)
                && let Some(events) = Box::pin(start_on(broker, node, &operation)).await
            {
                return events;
            }
            start_anywhere(broker, operation).await
        }
    }
}

fn is_presumed_live(broker: &Broker, node: u64) -> bool {
    !broker.pipeline.member.node.presumed_live(|other, _| other == node).is_empty()
}

/// Starts an operation locally or, if this node lacks the stdio server, on the first node that has it.
async fn start_anywhere(broker: &Broker, operation: Operation) -> Events {
    if !can_serve(broker, &operation) {
        let local = &broker.pipeline.member.node;
        for node in local.presumed_live(|node, _| node != local.id()) {
            if let Some(events) = Box::pin(start_on(broker, node, &operation)).await {
                return events;
            }
        }
    }
    operation.start(broker)
}

/// Whether this node has what the operation needs. A stdio server is defined only on some nodes.
pub(crate) fn can_serve(broker: &Broker, operation: &Operation) -> bool {
    let Operation::Use(spec, _) = operation else { return true };
    spec.target.transport != McpTransport::Stdio
        || broker.state.pool.programs.require(&spec.target.server).is_ok()
}

/// Starts an operation on another node. Returns `None` if the operation may be tried elsewhere.
async fn start_on(broker: &Broker, node: u64, operation: &Operation) -> Option<Events> {
    let interrupted = || Failure::Interrupted("the node that holds its connection failed".to_owned());
    let request = Bytes::from(serde_json::to_vec(operation).expect("an operation is plain JSON"));
    let peer_query = broker.pipeline.member.node.peer_query().clone();
    // The connections between nodes belong to the cluster's runtime.
    let opening = broker.pipeline.member.runtime().spawn(async move {
        let mut responses = peer_query.relay(node, request, PEER_TIMEOUT).await?;
        // Consume the first response, `ACCEPTED`. `Ok(None)` means that the node has declined.
        responses.next().await.transpose().map(|first| first.map(|_| responses))
    });
    let responses = match opening.await.ok()? {
        Ok(responses) => responses?,
        // Another node may be tried only if the operation has certainly not run, or if running it twice is harmless.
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

/// Runs another node's operation, and returns the encoded responses.
pub(crate) fn serve_peer(broker: &Broker, operation: Operation) -> BoxStream<'static, Bytes> {
    // `in_flight` counts as a request for as long as it exists. Listeners stay open indefinitely, so they do not count.
    let is_listener = matches!(operation, Operation::Use(_, Action::Listen(_)));
    let in_flight = (!is_listener).then(|| Arc::clone(&broker.state.pool.peer_requests));
    let encode = |event: Event| Bytes::from(serde_json::to_vec(&event).expect("an event is plain JSON"));
    // The end of the stream owns `in_flight`, so a drain waits until the whole response has been sent.
    let end = stream::once(async move { drop(in_flight) }).flat_map(|()| stream::empty());
    stream::iter([ACCEPTED]).chain(operation.start(broker).map(encode)).chain(end).boxed()
}

/// Delivers a client's response that a node of an earlier release has received. Such a node does not say which
/// principal sent it, so the owner is not checked.
pub(crate) fn deliver_response(broker: &Broker, response: &RawValue) -> bool {
    serde_json::from_str::<CheckedMessage>(response.get()).is_ok_and(|message| {
        let id = QuestionId::of_message(&message);
        let reply = Reply { message, events: None };
        id.is_some_and(|id| broker.state.waiters.deliver(id, |_| true, reply))
    })
}

/// Sends a request to all other nodes, even if the handle is dropped. The result is whether any node responded `true`,
/// which means that the request applied to it.
pub(crate) fn broadcast(broker: &Broker, request: &PeerRequest) -> JoinHandle<bool> {
    let query = broker.pipeline.member.node.peer_query().clone().query_all(request.encode(), PEER_TIMEOUT);
    broker.pipeline.member.runtime().spawn(async {
        query.await.iter().any(|reply| reply.response.as_ref().is_ok_and(|response| response == "true"))
    })
}
