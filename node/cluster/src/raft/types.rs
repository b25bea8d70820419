//! What openraft is generic over, chosen once.

use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::impls::leader_id_std::LeaderId;
use openraft::{EntryPayload, RaftTypeConfig};

use crate::snapshots::SnapshotFile;
pub use crate::state::nodes::Member;
use crate::state::{Applied, Proposal};

openraft::declare_raft_types!(
    /// Our Raft. One leader a term, as in the paper: what checkers and people expect.
    pub Types:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Member,
        LeaderId = LeaderId<u64, u64>,
);

/// What our Raft has in common with the one that is simulated, which has another runtime and nothing else of its own.
pub trait Kind:
    RaftTypeConfig<
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Member,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
        Payload = EntryPayload<Proposal, u64, Member>,
        Entry = LogEntry,
    >
{
}

impl<C> Kind for C where
    C: RaftTypeConfig<
            D = Proposal,
            R = Applied,
            NodeId = u64,
            Node = Member,
            Term = u64,
            LeaderId = LeaderId<u64, u64>,
            Payload = EntryPayload<Proposal, u64, Member>,
            Entry = LogEntry,
        >
{
}

/// An entry of the log.
pub type LogEntry = EntryOf<Types>;
/// A place in the log: index and term.
pub type LogPosition = LogIdOf<Types>;
/// Who is a member, and which entry said so.
pub type Memberships = StoredMembershipOf<Types>;
/// What a snapshot says of itself.
pub type SnapshotHead = SnapshotMetaOf<Types>;
/// A snapshot and what it says of itself.
pub type SnapshotOfState = SnapshotOf<Types, SnapshotFile>;
