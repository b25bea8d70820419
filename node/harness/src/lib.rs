//! What the tests through the real binary stand on: the gateway and the provider simulator as child processes, a client
//! that sees every byte and every cut, and manifests as a user would write them.
//!
//! ```text
//! Ask ─▶ Client ─▶ Gateway (tollgate run) ─▶ Simulator (tollgate simulate-provider) ─▶ stats, requests
//!                      └── log lines, /v1/ledger, /v1/status, /metrics
//! ```
//!
//! Nothing sleeps to let something happen: [`until`] asks again and again, up to [`PATIENCE`].

#![expect(clippy::unwrap_used, reason = "what can't be unwrapped fails the test")]
#![expect(clippy::missing_panics_doc, reason = "a panic is how the harness fails a test")]
#![expect(
    missing_docs,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    reason = "public to this workspace's tests only"
)]

pub mod ask;
pub mod canned;
pub mod child;
pub mod client;
pub mod clouds;
pub mod cluster;
pub mod conformance;
pub mod desk;
pub mod formats;
pub mod gateway;
pub mod google;
pub mod install;
pub mod kubernetes;
pub mod manifest;
pub mod manifest_builder;
pub mod mock;
pub mod npm;
pub mod picky;
pub mod ports;
pub mod process;
pub mod programs;
pub mod proxy;
pub mod python;
pub mod schemas;
pub mod simulator;
pub mod skip;
pub mod tls;
pub mod tokens;

use std::path::PathBuf;
use std::time::{Duration, Instant};

pub use ask::Ask;
pub use client::{Answer, Client};
pub use gateway::Gateway;
pub use process::Process;
pub use simulator::Simulator;

/// What has not happened by then never will. Far above what anything takes, since tests share a busy machine.
/// Below the shortest default timeout, 60 s, so a test of a shorter timeout fails if the default applies instead.
pub const PATIENCE: Duration = Duration::from_secs(55);
const POLL: Duration = Duration::from_millis(10);

/// The `tollgate` binary that Cargo built for the running test.
pub fn binary() -> PathBuf {
    // Older runners do not set the variable at run time. Test binaries are in `deps/`, next to `tollgate`.
    let beside_deps = || std::env::current_exe().unwrap().parent().unwrap().with_file_name("tollgate");
    std::env::var_os("CARGO_BIN_EXE_tollgate").map_or_else(beside_deps, PathBuf::from)
}

/// Asks until there is an answer.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(POLL).await;
    }
}
