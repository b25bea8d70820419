//! The type configuration for openraft.

use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::impls::leader_id_std::LeaderId;
use openraft::{ChangeMembers, EntryPayload, Membership, RaftTypeConfig};

use crate::snapshots::SnapshotFile;
pub use crate::state::nodes::Member;
use crate::state::{Applied, Proposal};

openraft::declare_raft_types!(
    /// The production type configuration. It allows one leader per term, as in the Raft paper, because that is what
    /// correctness checkers and people who know Raft expect.
    pub Types:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Member,
        LeaderId = LeaderId<u64, u64>,
);

/// The types that production and the simulator share. The two differ only in the async runtime.
pub trait RaftTypes:
    RaftTypeConfig<
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Member,
        Term = u64,
        LeaderId = LeaderId<u64, u64>,
        Membership = Membership<u64, Member>,
        MembershipEdit = ChangeMembers<u64, Member>,
        Payload = EntryPayload<Proposal, Membership<u64, Member>>,
        Entry = LogEntry,
    >
{
}

impl<C> RaftTypes for C where
    C: RaftTypeConfig<
            D = Proposal,
            R = Applied,
            NodeId = u64,
            Node = Member,
            Term = u64,
            LeaderId = LeaderId<u64, u64>,
            Membership = Membership<u64, Member>,
            MembershipEdit = ChangeMembers<u64, Member>,
            Payload = EntryPayload<Proposal, Membership<u64, Member>>,
            Entry = LogEntry,
        >
{
}

/// A log entry.
pub type LogEntry = EntryOf<Types>;
/// A log id: index and term.
pub type LogPosition = LogIdOf<Types>;
/// A membership with the id of the entry that set it.
pub type Memberships = StoredMembershipOf<Types>;
/// The metadata of a snapshot: its last log id and membership.
pub type SnapshotMetadata = SnapshotMetaOf<Types>;
/// A snapshot file with its metadata.
pub type StateSnapshot = SnapshotOf<Types, SnapshotFile>;
