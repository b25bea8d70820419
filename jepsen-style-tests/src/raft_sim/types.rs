//! The openraft type configuration with simulated time. Everything else matches a real node.

use openraft::impls::leader_id_std::LeaderId;
use tollgate_cluster::raft::types::Member;
use tollgate_cluster::state::{Applied, Proposal};

use super::observer::ObservedStateMachine;
use super::runtime::SimRuntime;

openraft::declare_raft_types!(
    /// Like [`Types`](tollgate_cluster::raft::types::Types), but on simulated time.
    pub SimTypes:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = Member,
        LeaderId = LeaderId<u64, u64>,
        AsyncRuntime = SimRuntime,
);

/// A simulated node's Raft instance.
pub(super) type SimRaft = openraft::Raft<SimTypes, ObservedStateMachine>;
