//! This crate's slow tests, as one binary. `deploy/test` runs them, and `cargo test` does not.

mod capacity_sim;
mod efficiency;
mod health_sim;
mod homes;
mod machine_sim;
mod model;
mod model_faults;
mod raft_sim;
mod real;
mod region_sim;
mod sim;

/// Whether this build has planted faults. If not, reports the test as skipped.
fn has_planted_faults() -> bool {
    let built = cfg!(feature = "planted-faults");
    if !built {
        tollgate_harness::skip::skip("this build has no planted faults", "--features planted-faults");
    }
    built
}
