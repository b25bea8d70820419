//! The promises, tried: that the house stays tidy (`tests/tidy.rs`), what the quota core promises in every state of small
//! worlds (`model`), and in large ones that run from a seed (`sim`), one promise a file (`properties`); and what real processes
//! promise under faults (`real`).

pub mod efficiency;
pub mod model;
mod planted;
pub mod properties;
pub mod raft_sim;
pub mod real;
pub mod sim;
