//! The reasons why a proposal is rejected. A rejection is a normal outcome, and is the same on every node.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A rejected proposal. No part of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// The cluster has not been bootstrapped yet.
    #[error("the cluster has not been bootstrapped yet")]
    NotBootstrapped,
    /// The cluster was already bootstrapped with another ID.
    #[error("already bootstrapped as cluster {}", hex::encode(.cluster))]
    AlreadyBootstrapped {
        /// The existing cluster's ID.
        cluster: [u8; 16],
    },
    /// The object changed after the proposer read it.
    #[error("{what} was modified concurrently: expected revision {expected}, found {got}")]
    Conflict {
        /// The object.
        what: String,
        /// The revision that the proposer read, or 0 if the object did not exist.
        expected: u64,
        /// The current revision, or 0 if the object does not exist.
        got: u64,
    },
    /// The ID was never assigned, or its node was forgotten long ago.
    #[error("no node has the ID {node}")]
    UnknownNode {
        /// The node ID.
        node: u64,
    },
    /// The node was forgotten and must rejoin as a new node.
    #[error("node {node} ({name}) was forgotten: it must rejoin as a new node")]
    ForgottenNode {
        /// The node ID.
        node: u64,
        /// The node's name.
        name: String,
    },
    /// The node announced an incarnation (run number) that is older than the known one, or the same incarnation with
    /// another address. Two processes share one identity.
    #[error(
        "node {node} started as run {got}, but run {newest} is already known: two processes may be using its data folder or a copy of it"
    )]
    OldIncarnation {
        /// The node ID.
        node: u64,
        /// The latest known incarnation.
        newest: u64,
        /// The announced incarnation.
        got: u64,
    },
    /// A value exceeds its size limit.
    #[error("{what}: {bytes} bytes exceeds the limit of {max}")]
    TooLong {
        /// The value's name.
        what: String,
        /// Its size.
        bytes: u64,
        /// The size limit.
        max: u64,
    },
    /// A count exceeds its limit.
    #[error("too many {what}: the limit is {max}")]
    Full {
        /// What is counted.
        what: String,
        /// The limit.
        max: u64,
    },
    /// A value is invalid.
    #[error("{field}: expected {expected}, got {got}")]
    Invalid {
        /// The field's name.
        field: String,
        /// A description of the valid values.
        expected: String,
        /// The actual value.
        got: String,
    },
}

impl Refused {
    pub(super) fn invalid(field: &str, expected: &str, got: impl fmt::Display) -> Self {
        Self::Invalid { field: field.to_owned(), expected: expected.to_owned(), got: got.to_string() }
    }

    pub(super) fn full(what: &str, max: usize) -> Self {
        Self::Full { what: what.to_owned(), max: max as u64 }
    }
}

/// Fails if `bytes` exceeds `max`.
pub(super) fn check_size(what: &str, bytes: usize, max: usize) -> Result<(), Refused> {
    if bytes <= max {
        return Ok(());
    }
    Err(Refused::TooLong { what: what.to_owned(), bytes: bytes as u64, max: max as u64 })
}
