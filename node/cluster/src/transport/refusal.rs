//! The errors that a node returns to another node, and their mapping to gRPC statuses.

use std::fmt;

use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::envelope;
use crate::identity::ClusterId;
use crate::identity::token::TokenRejection;
use crate::state::nodes::Member;

/// Why a node refused or failed a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The call is addressed to another cluster.
    #[error("this is a node of cluster {local}, but the call is for cluster {requested}")]
    OtherCluster {
        /// This node's cluster.
        local: ClusterId,
        /// The cluster in the call header.
        requested: ClusterId,
    },
    /// The call is addressed to another node, which probably had this address before.
    #[error("this is node {local}, but the call is for node {requested}")]
    OtherNode {
        /// This node's id.
        local: u64,
        /// The recipient in the call header.
        requested: u64,
    },
    /// The sender in the call does not match the caller's certificate.
    #[error("the call claims to be from node {claimed}, but the certificate names node {certificate}")]
    IdentityMismatch {
        /// The node id in the certificate.
        certificate: u64,
        /// The sender in the call.
        claimed: u64,
    },
    /// The caller was removed from the cluster and must join again as a new node.
    #[error("node {node} was forgotten: it has to join again, as a new node with an empty data folder")]
    Forgotten {
        /// The caller's id.
        node: u64,
    },
    /// The join token was rejected.
    #[error("{0}")]
    TokenRejected(TokenRejection),
    /// The protocol version is not supported.
    #[error("unsupported cluster protocol version {got}; this node supports version {known}")]
    Version {
        /// The supported version.
        known: u8,
        /// The received version.
        got: u8,
    },
    /// The RPC method is unknown or has no handler.
    #[error("unknown RPC `{path}`")]
    NoSuchCall {
        /// The requested gRPC path.
        path: String,
    },
    /// The message cannot be decoded.
    #[error("malformed message: {reason}")]
    Malformed {
        /// What was expected and what was received.
        reason: String,
    },
    /// The call requires the leader, and this node is not the leader.
    #[error("not the leader{}", leader_hint(.leader.as_ref()))]
    NotLeader {
        /// The leader, if this node knows one.
        leader: Option<Leader>,
    },
    /// A quorum of the voters did not respond.
    #[error("no quorum: {reason}")]
    NoQuorum {
        /// The error from Raft, which lists the voters that responded.
        reason: String,
    },
    /// The node is overloaded or not ready, and did not start the call.
    #[error("busy: {what}")]
    Busy {
        /// The reason.
        what: String,
    },
    /// The call timed out or was interrupted. It may have taken effect.
    #[error("the outcome is unknown: {reason}")]
    OutcomeUnknown {
        /// The underlying error.
        reason: String,
    },
    /// The call failed and had no effect.
    #[error("{reason}")]
    Failed {
        /// The underlying error.
        reason: String,
    },
}

/// The current leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The leader's id.
    pub node: u64,
    /// The leader's name, address, region and zone.
    pub member: Member,
}

impl Refusal {
    pub(crate) fn malformed(reason: impl fmt::Display) -> Self {
        Self::Malformed { reason: reason.to_string() }
    }

    pub(crate) fn failed(reason: impl fmt::Display) -> Self {
        Self::Failed { reason: reason.to_string() }
    }

    pub(crate) fn busy(what: impl fmt::Display) -> Self {
        Self::Busy { what: what.to_string() }
    }

    pub(crate) fn outcome_unknown(reason: impl fmt::Display) -> Self {
        Self::OutcomeUnknown { reason: reason.to_string() }
    }

    /// Converts to a gRPC status, with the encoded refusal in the details.
    pub(crate) fn status(&self) -> Status {
        Status::with_details(self.code(), self.to_string(), envelope::pack(self))
    }

    /// Decodes the refusal from the details of a status. Returns `None` if the status was not made from a refusal.
    pub(crate) fn from_status(status: &Status) -> Option<Self> {
        envelope::unpack(status.details()).ok()
    }

    fn code(&self) -> Code {
        match self {
            Self::OtherCluster { .. }
            | Self::IdentityMismatch { .. }
            | Self::Forgotten { .. }
            | Self::TokenRejected(_) => Code::PermissionDenied,
            Self::OtherNode { .. } | Self::NotLeader { .. } => Code::FailedPrecondition,
            Self::Version { .. } | Self::NoSuchCall { .. } => Code::Unimplemented,
            Self::Malformed { .. } => Code::InvalidArgument,
            Self::NoQuorum { .. } => Code::Unavailable,
            Self::Busy { .. } => Code::ResourceExhausted,
            Self::OutcomeUnknown { .. } => Code::Aborted,
            Self::Failed { .. } => Code::Internal,
        }
    }
}

fn leader_hint(leader: Option<&Leader>) -> String {
    match leader {
        Some(Leader { node, member }) => format!("; the leader is node {node}, {member}"),
        None => ", and no leader is known".to_owned(),
    }
}
