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
use crate::snapshots::Shelf;
use crate::transport::envelope::{pack, unpack};
use crate::transport::handlers::Messages;
use crate::transport::{Caller, Handlers, Method, Peers, Refusal};

/// The state that the Raft RPC handlers need.
#[derive(Clone)]
pub struct Served {
    /// This node's Raft instance.
    pub raft: Raft<Types, StateMachine>,
    /// The snapshot store, which also holds snapshots while they are received.
    pub shelf: Shelf,
    /// The connections to other nodes.
    pub peers: Peers,
    /// This node's region.
    pub region: String,
    /// Whether this node may vote.
    pub abstention: Abstention,
}

/// Registers the handlers for all Raft RPCs.
pub fn serve(handlers: &mut Handlers, served: &Served) {
    let Served { raft, shelf, .. } = served;
    serve_entries(handlers, raft);
    serve_votes(handlers, served);
    offer::serve(handlers, served);
    fetch::serve(handlers, served);
    let (raft, shelf) = (raft.clone(), shelf.clone());
    handlers.streamed(Method::Snapshot, move |caller, messages| {
        let (raft, shelf) = (raft.clone(), shelf.clone());
        async move {
            let (head, file) = snapshot::receive(messages, &shelf).await?;
            speaks_for_itself(caller, &head.vote)?;
            let snapshot = SnapshotOf::<Types, _> { meta: head.meta, snapshot: file };
            let answer = raft.install_full_snapshot(head.vote, snapshot).await.map_err(Refusal::failed)?;
            Ok(Box::pin(stream::once(future::ready(Ok(pack(&answer))))) as Messages)
        }
    });
}

fn serve_entries(handlers: &mut Handlers, raft: &Raft<Types, StateMachine>) {
    let once = raft.clone();
    handlers.once(Method::AppendOnce, move |caller, message| {
        let raft = once.clone();
        async move {
            let request = entries(caller, &message)?;
            Ok(pack(&raft.append_entries(request).await.map_err(Refusal::failed)?))
        }
    });
    let streamed = raft.clone();
    handlers.streamed(Method::Append, move |caller, messages: Messages| {
        let raft = streamed.clone();
        async move {
            let requests = messages.map(move |message| entries(caller, &message?));
            // On an error, end the stream. The sender then resends the unacknowledged entries.
            let requests = requests.take_while(move |request| {
                if let Err(refusal) = request {
                    tracing::debug!(node = caller.node, "the replication stream ended: {refusal}");
                }
                future::ready(request.is_ok())
            });
            let answers = raft.stream_append(requests.filter_map(|request| future::ready(request.ok())));
            let answers = answers.map(|answer| Ok(pack(&answer.map_err(Refusal::failed)?)));
            Ok(Box::pin(answers) as Messages)
        }
    });
}

fn serve_votes(handlers: &mut Handlers, Served { raft, abstention, .. }: &Served) {
    for method in [Method::Vote, Method::PreVote] {
        let (raft, abstention) = (raft.clone(), abstention.clone());
        handlers.once(method, move |caller, message| {
            let (raft, abstains) = (raft.clone(), abstention.lacks(&raft).is_some());
            async move {
                if abstains {
                    return Err(Refusal::Busy {
                        what: "this node lost log entries and cannot vote yet".to_owned(),
                    });
                }
                let asked = candidacy(caller, &message)?;
                let answer =
                    if method == Method::Vote { raft.vote(asked).await } else { raft.pre_vote(asked).await };
                Ok(pack(&answer.map_err(Refusal::failed)?))
            }
        });
    }
    let transfer = raft.clone();
    handlers.once(Method::TransferLeader, move |caller, message| {
        let raft = transfer.clone();
        async move {
            let request: TransferLeaderRequest<Types> = unpack(&message)?;
            speaks_for_itself(caller, request.from_leader())?;
            Ok(pack(&raft.handle_transfer_leader(request).await.map_err(Refusal::failed)?))
        }
    });
}

fn entries(caller: Caller, message: &Bytes) -> Result<AppendEntriesRequest<Types>, Refusal> {
    let request: AppendEntriesRequest<Types> = unpack(message)?;
    speaks_for_itself(caller, &request.vote)?;
    Ok(request)
}

fn candidacy(caller: Caller, message: &Bytes) -> Result<VoteRequest<Types>, Refusal> {
    let request: VoteRequest<Types> = unpack(message)?;
    speaks_for_itself(caller, &request.vote)?;
    Ok(request)
}

/// Checks that the vote belongs to the authenticated caller, because openraft identifies the sender by the vote.
pub(super) fn speaks_for_itself(caller: Caller, vote: &VoteOf<Types>) -> Result<(), Refusal> {
    let claimed = vote.leader_id().voted_for;
    if claimed == caller.node {
        return Ok(());
    }
    Err(Refusal::NotYourName { certificate: caller.node, claimed })
}

#[cfg(test)]
mod tests {
    use openraft::Vote;

    use super::*;

    #[test]
    fn nobody_speaks_for_another() {
        let vote = Vote::new_committed(7, 2);
        let entries_of_two = AppendEntriesRequest::<Types> {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let (entries_of_two, candidate_two) =
            (pack(&entries_of_two), pack(&VoteRequest::<Types>::new(vote, None)));
        for (node, expected) in [(2, None), (3, Some(Refusal::NotYourName { certificate: 3, claimed: 2 }))] {
            let caller = Caller { node };
            assert_eq!(entries(caller, &entries_of_two).err(), expected);
            assert_eq!(candidacy(caller, &candidate_two).err(), expected);
        }
    }
}
