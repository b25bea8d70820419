//! The cluster layer of Tollgate: consensus, membership, identity and the replicated state.
//!
//! ```text
//!  transport ──▶ raft ──▶ engine          makes a proposal durable on a quorum …
//!                  └────▶ state           … then applies it identically on every node
//!                          └─▶ snapshots  allow the log to be compacted
//!  gossip ──▶ members ──▶ raft            selects voters among the live nodes
//!  identity                               authentication: cluster ID, node ID, certificates, join token
//!  keyring                                the cluster secret of a running node, which rotations extend
//!  run                                    assembles the parts into a node
//!  member                                 a running node and its wallet: health checks, leaving and shutdown
//!  wallet ──▶ transport ──▶ raft          reports this node's spending to the leader
//!  consensus                              one Raft group on this node: its log, replica and handlers
//!  regional                               a second Raft group in a large region, which grants leases there
//!  backup                                 encrypted copies of the state, and new clusters that start from one
//! ```
//!
//! This is a separate crate so that openraft's generics are compiled once, and so that it cannot depend on request
//! handling.

pub mod backup;
mod claim;
pub mod clock;
pub mod cluster_metrics;
mod consensus;
mod critical;
mod disk_probe;
mod duplicate;
pub mod engine;
pub mod formats;
pub mod gossip;
pub mod identity;
pub mod keyring;
pub mod member;
pub mod members;
pub mod planted;
pub mod raft;
mod regional;
pub mod run;
pub mod snapshots;
pub mod state;
pub mod transport;
pub mod wallet;
