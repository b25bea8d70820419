//! This crate's integration tests, as one binary. Each file or folder next to this one is a module of it.

mod efficiency;
mod model;
mod model_faults;
mod raft_sim;
mod real;
mod sim;
mod tidy;
