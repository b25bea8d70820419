//! The server side of the Raft RPCs.

use bytes::Bytes;
use futures_util::{StreamExt, future, stream};
use openraft::Raft;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::raft::TransferLeaderRequest;
use openraft::raft::{AppendEntriesRequest, VoteRequest};

use super::{fetch, offer, snapshot};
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
    /// Whether this node may vote.
    pub abstention: Abstention,
}

/// Registers the handlers for all Raft RPCs.
pub fn serve(handlers: &mut Handlers, context: &HandlerContext) {
    let HandlerContext { raft, snapshots, .. } = context;
    serve_entries(handlers, raft);
    serve_votes(handlers, context);
    offer::serve(handlers, context);
    fetch::serve(handlers, context);
    let (raft, snapshots) = (raft.clone(), snapshots.clone());
    handlers.streaming(Method::Snapshot, move |caller, messages| {
        let (raft, snapshots) = (raft.clone(), snapshots.clone());
        async move {
            let (header, file) = snapshot::receive(messages, &snapshots).await?;
            check_sender(caller, &header.vote)?;
            let snapshot = SnapshotOf::<Types, _> { meta: header.meta, snapshot: file };
            let response =
                raft.install_full_snapshot(header.vote, snapshot).await.map_err(Refusal::failed)?;
            Ok(Box::pin(stream::once(future::ready(Ok(pack(&response))))) as Messages)
        }
    });
}

fn serve_entries(handlers: &mut Handlers, raft: &Raft<Types, StateMachine>) {
    let once = raft.clone();
    handlers.unary(Method::AppendOnce, move |caller, message| {
        let raft = once.clone();
        async move {
            let request = decode_append(caller, &message)?;
            Ok(pack(&raft.append_entries(request).await.map_err(Refusal::failed)?))
        }
    });
    let streamed = raft.clone();
    handlers.streaming(Method::Append, move |caller, messages: Messages| {
        let raft = streamed.clone();
        async move {
            let requests = messages.map(move |message| decode_append(caller, &message?));
            // On an error, end the stream. The sender then resends the unacknowledged entries.
            let requests = requests.take_while(move |request| {
                if let Err(refusal) = request {
                    tracing::debug!(node = caller.node, "the replication stream ended: {refusal}");
                }
                future::ready(request.is_ok())
            });
            let responses = raft.stream_append(requests.filter_map(|request| future::ready(request.ok())));
            let responses = responses.map(|response| Ok(pack(&response.map_err(Refusal::failed)?)));
            Ok(Box::pin(responses) as Messages)
        }
    });
}

fn serve_votes(handlers: &mut Handlers, HandlerContext { raft, abstention, .. }: &HandlerContext) {
    for method in [Method::Vote, Method::PreVote] {
        let (raft, abstention) = (raft.clone(), abstention.clone());
        handlers.unary(method, move |caller, message| {
            let (raft, abstains) = (raft.clone(), abstention.missing_entries(&raft).is_some());
            async move {
                if abstains {
                    return Err(Refusal::Busy {
                        what: "this node lost log entries and cannot vote yet".to_owned(),
                    });
                }
                let vote_request = decode_vote(caller, &message)?;
                let response = if method == Method::Vote {
                    raft.vote(vote_request).await
                } else {
                    raft.pre_vote(vote_request).await
                };
                Ok(pack(&response.map_err(Refusal::failed)?))
            }
        });
    }
    let transfer = raft.clone();
    handlers.unary(Method::TransferLeader, move |caller, message| {
        let raft = transfer.clone();
        async move {
            let request: TransferLeaderRequest<Types> = unpack(&message)?;
            check_sender(caller, request.from_leader())?;
            Ok(pack(&raft.handle_transfer_leader(request).await.map_err(Refusal::failed)?))
        }
    });
}

fn decode_append(caller: Caller, message: &Bytes) -> Result<AppendEntriesRequest<Types>, Refusal> {
    let request: AppendEntriesRequest<Types> = unpack(message)?;
    check_sender(caller, &request.vote)?;
    Ok(request)
}

fn decode_vote(caller: Caller, message: &Bytes) -> Result<VoteRequest<Types>, Refusal> {
    let request: VoteRequest<Types> = unpack(message)?;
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
        let (entries_of_two, candidate_two) =
            (pack(&entries_of_two), pack(&VoteRequest::<Types>::new(vote, None)));
        for (node, expected) in
            [(2, None), (3, Some(Refusal::IdentityMismatch { certificate: 3, claimed: 2 }))]
        {
            let caller = Caller { node };
            assert_eq!(decode_append(caller, &entries_of_two).err(), expected);
            assert_eq!(decode_vote(caller, &candidate_two).err(), expected);
        }
    }
}
