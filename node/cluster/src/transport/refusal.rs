//! The ways to say no between nodes: one list, told by the server and read by the client.

use std::fmt;

use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::envelope;
use crate::identity::ClusterId;
use crate::identity::token::Barred;
use crate::state::nodes::Member;

/// Why a node did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The caller is of another cluster, or takes this for one.
    #[error("this is a node of cluster {here}, the call is for cluster {asked}")]
    OtherCluster {
        /// The one that this node belongs to.
        here: ClusterId,
        /// The one that the call names.
        asked: ClusterId,
    },
    /// Another node was meant: the address is somebody else's now.
    #[error("this is node {here}, the call is for node {asked}")]
    OtherNode {
        /// Who this is.
        here: u64,
        /// Who was meant.
        asked: u64,
    },
    /// The caller's certificate is another node's than the call claims.
    #[error("the call claims to be from node {claimed}, the certificate is node {certificate}'s")]
    NotYourName {
        /// Whose certificate it is.
        certificate: u64,
        /// Whom the call claims to be from.
        claimed: u64,
    },
    /// The caller was forgotten: it must come back as a new node.
    #[error("node {node} was forgotten: it has to join again, as a new node with an empty data folder")]
    Forgotten {
        /// Its id.
        node: u64,
    },
    /// The pass lets nobody in.
    #[error("{0}")]
    Barred(Barred),
    /// A version of the protocol that this program does not know.
    #[error("version {got} of the protocol between nodes is not known here; version {known} is")]
    Version {
        /// The one that it knows.
        known: u8,
        /// The one that came.
        got: u8,
    },
    /// No such call.
    #[error("there is no call `{path}`")]
    NoSuchCall {
        /// What was called.
        path: String,
    },
    /// What came can't be read.
    #[error("can't be read: {why}")]
    Malformed {
        /// What was expected and what came.
        why: String,
    },
    /// Only the leader can do that.
    #[error("not the leader{}", leader_hint(.leader.as_ref()))]
    NotLeader {
        /// The leader, if this node knows one.
        leader: Option<Leader>,
    },
    /// No majority of the voters answers.
    #[error("no quorum: {why}")]
    NoQuorum {
        /// Who was missing.
        why: String,
    },
    /// Too much to do already; it was not begun.
    #[error("busy: {what}")]
    Busy {
        /// With what.
        what: String,
    },
    /// It took too long, or ended in the middle. Whether it was done is not known.
    #[error("the outcome is not known: {why}")]
    OutcomeUnknown {
        /// What happened.
        why: String,
    },
    /// It was not done.
    #[error("{why}")]
    Failed {
        /// Why.
        why: String,
    },
}

/// A leader and where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// Its id.
    pub node: u64,
    /// What the membership says of it.
    pub member: Member,
}

impl Refusal {
    pub(crate) fn malformed(why: impl fmt::Display) -> Self {
        Self::Malformed { why: why.to_string() }
    }

    pub(crate) fn failed(why: impl fmt::Display) -> Self {
        Self::Failed { why: why.to_string() }
    }

    /// As gRPC says it, with the refusal itself in the details.
    pub(crate) fn status(&self) -> Status {
        Status::with_details(self.code(), self.to_string(), envelope::pack(self))
    }

    /// The refusal that a status brings, if it was one of ours that made it.
    pub(crate) fn from_status(status: &Status) -> Option<Self> {
        envelope::unpack(status.details()).ok()
    }

    fn code(&self) -> Code {
        match self {
            Self::OtherCluster { .. }
            | Self::NotYourName { .. }
            | Self::Forgotten { .. }
            | Self::Barred(_) => Code::PermissionDenied,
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
        Some(Leader { node, member }) => format!("; that is node {node}, {member}"),
        None => ", and none is known".to_owned(),
    }
}
