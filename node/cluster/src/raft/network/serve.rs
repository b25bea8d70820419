//! The server side of the Raft RPCs.
//!
//! In openraft, a *vote* is a term and the node that leads or campaigns in it. Every Raft request carries one.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, future, stream};
use openraft::Raft;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, TransferLeaderRequest};
use parking_lot::Mutex;
use tollgate_ratelimit::time::NodeTime;

use super::wire::{WireAppendResponse, WireVoteRequest};
use super::{fetch, offer, snapshot};
use crate::clock;
use crate::raft::abstention::Abstention;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::Types;
use crate::snapshots::SnapshotStore;
use crate::transport::envelope::{pack, unpack};
use crate::transport::handlers::Messages;
use crate::transport::{Caller, Handlers, Method, Peers, Refusal};

/// The state that the Raft RPC handlers need.
#[derive(Clone)]
pub struct HandlerContext {
    /// This node's Raft instance.
    pub raft: Raft<Types, StateMachine>,
    /// The snapshot store, which also holds snapshots while they are received.
    pub snapshots: SnapshotStore,
    /// The connections to other nodes.
    pub peers: Peers,
    /// This node's region.
    pub region: String,
    /// Keeps this node from voting until it has regained the log entries that it lost.
    pub abstention: Abstention,
    /// When a leader's heartbeat last arrived.
    pub heartbeat_at: Arc<Mutex<NodeTime>>,
}

/// Registers the handlers for all Raft RPCs.
pub fn serve(handlers: &mut Handlers, context: &HandlerContext) {
    // Let the server and the clients record the progress of log entries in one place. Calls that wait for replication
    // extend their timeouts while there is progress.
    handlers.replication = context.peers.replication().clone();
    serve_entries(handlers, context);
    serve_votes(handlers, context);
    offer::serve(handlers, context);
    fetch::serve(handlers, context);
    // Leaders of older versions push their snapshot instead of offering it.
    handlers.streaming_with(Method::Snapshot, context.clone(), |context, caller, messages| async move {
        let (header, file) = snapshot::receive(messages, &context.snapshots).await?;
        check_sender(caller, &header.vote)?;
        let snapshot = SnapshotOf::<Types, _> { meta: header.meta, snapshot: file };
        let response =
            context.raft.install_full_snapshot(header.vote, snapshot).await.map_err(Refusal::failed)?;
        Ok(Box::pin(stream::once(future::ready(Ok(pack(&response))))) as Messages)
    });
}

fn serve_entries(handlers: &mut Handlers, context: &HandlerContext) {
    handlers.unary_with(Method::AppendOnce, context.clone(), |context, caller, message| async move {
        let request = decode_append(caller, &message)?;
        *context.heartbeat_at.lock() = clock::now();
        let result = context.raft.append_entries(request).await.map_err(Refusal::failed)?;
        Ok(pack(&WireAppendResponse::from(result)))
    });
    handlers.streaming_with(Method::Append, context.raft.clone(), |raft, caller, messages| async move {
        let requests = messages.map(move |message| decode_append(caller, &message?));
        // On an error, end the stream. The sender then resends the unacknowledged entries.
        let requests = requests.take_while(move |request| {
            if let Err(refusal) = request {
                tracing::debug!(node = caller.node, "the replication stream ended: {refusal}");
            }
            future::ready(request.is_ok())
        });
        let responses = raft.stream_append(requests.filter_map(|request| future::ready(request.ok())));
        // Send errors as `StreamAppendError`. It omits openraft's conflict hint, which older releases cannot decode.
        let responses = responses.map(|response| {
            let result = response.map_err(Refusal::failed)?;
            Ok(pack(&result.map_err(StreamAppendError::from)))
        });
        Ok(Box::pin(responses) as Messages)
    });
}

fn serve_votes(handlers: &mut Handlers, context: &HandlerContext) {
    for method in [Method::Vote, Method::PreVote] {
        handlers.unary_with(method, context.clone(), move |context, caller, message| async move {
            let HandlerContext { raft, abstention, .. } = &context;
            if abstention.missing_entries(raft).is_some() {
                return Err(Refusal::busy("this node lost log entries and cannot vote yet"));
            }
            let own_vote = raft.metrics().borrow_watched().vote;
            let request = decode_vote(caller, &message)?.into_request(own_vote);
            let response =
                if method == Method::Vote { raft.vote(request).await } else { raft.pre_vote(request).await };
            Ok(pack(&response.map_err(Refusal::failed)?))
        });
    }
    handlers.unary_with(Method::TransferLeader, context.raft.clone(), |raft, caller, message| async move {
        let request: TransferLeaderRequest<Types> = unpack(&message)?;
        check_sender(caller, request.from_leader())?;
        Ok(pack(&raft.handle_transfer_leader(request).await.map_err(Refusal::failed)?))
    });
}

fn decode_append(caller: Caller, message: &Bytes) -> Result<AppendEntriesRequest<Types>, Refusal> {
    let request: AppendEntriesRequest<Types> = unpack(message)?;
    check_sender(caller, &request.vote)?;
    Ok(request)
}

fn decode_vote(caller: Caller, message: &Bytes) -> Result<WireVoteRequest, Refusal> {
    let request: WireVoteRequest = unpack(message)?;
    check_sender(caller, &request.vote)?;
    Ok(request)
}

/// Checks that the vote belongs to the authenticated caller, because openraft identifies the sender by the vote.
pub(super) fn check_sender(caller: Caller, vote: &VoteOf<Types>) -> Result<(), Refusal> {
    let claimed = vote.leader_id().voted_for;
    if claimed == caller.node {
        return Ok(());
    }
    Err(Refusal::IdentityMismatch { certificate: caller.node, claimed })
}

#[cfg(test)]
mod tests {
    use openraft::Vote;
    use openraft::raft::VoteRequest;

    use super::*;

    #[test]
    fn vote_must_match_the_callers_certificate() {
        let vote = Vote::new_committed(7, 2);
        let entries_of_two = AppendEntriesRequest::<Types> {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let entries_of_two = pack(&entries_of_two);
        let candidate_two = pack(&WireVoteRequest::from(VoteRequest::new(vote, None)));
        for (node, expected) in
            [(2, None), (3, Some(Refusal::IdentityMismatch { certificate: 3, claimed: 2 }))]
        {
            let caller = Caller { node };
            assert_eq!(decode_append(caller, &entries_of_two).err(), expected);
            assert_eq!(decode_vote(caller, &candidate_two).err(), expected);
        }
    }
}
