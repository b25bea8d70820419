//! Correctness tests for Tollgate.
//!
//! - `model` checks the quota core (`tollgate_ratelimit`) in every reachable state of small clusters.
//! - `sim` simulates larger clusters from a seed and checks the `properties`.
//! - `region_sim` does the same for three regions with regional groups.
//! - `raft_sim` runs the real Raft code on simulated time, disks and networks.
//! - `real` injects faults into real processes.
//! - `efficiency` measures the overhead of leases.
//! - `capacity_sim` simulates how nodes share a provider's capacity.
//! - `tests/tidy.rs` enforces the source layout rules.

pub mod capacity_sim;
pub mod efficiency;
mod fixtures;
pub mod model;
mod planted;
pub mod properties;
pub mod raft_sim;
pub mod real;
pub mod region_sim;
pub mod seeds;
pub mod sim;
