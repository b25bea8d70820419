//! The harness for end-to-end tests: the gateway and the mock provider as child processes, a low-level HTTP
//! client, and manifest builders.
//!
//! ```text
//! TestRequest ─▶ Client ─▶ Gateway (tollgate run) ─▶ Mock provider (tollgate simulate-provider) ─▶ stats, requests
//!                              └── log lines, /v1/ledger, /v1/status, /metrics
//! ```
//!
//! Tests do not sleep to wait for an event: [`until`] polls for up to `WAIT_TIMEOUT`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
#![expect(clippy::missing_panics_doc, reason = "a panic is how the harness fails a test")]
#![expect(
    missing_docs,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    reason = "public to this workspace's tests only"
)]

pub mod binding_provider;
pub mod canned;
pub mod child;
pub mod client;
pub mod clouds;
pub mod cluster;
pub mod conformance;
pub mod formats;
pub mod gateway;
pub mod google;
pub mod install;
pub mod kubernetes;
pub mod loop_disk;
pub mod manifest;
pub mod manifest_builder;
pub mod mock;
pub mod mock_provider;
pub mod npm;
pub mod ports;
mod preload;
pub mod process;
pub mod programs;
pub mod prometheus;
pub mod proxy;
pub mod python;
pub mod request;
pub mod schemas;
pub mod skip;
pub mod slow_disk;
pub mod slow_link;
pub mod small_disk;
pub mod strict_upstream;
pub mod stub;
pub mod system_faults;
pub mod tls;
pub mod tokens;

use std::path::PathBuf;
use std::time::{Duration, Instant};

pub use client::{Client, TestResponse};
pub use gateway::Gateway;
pub use mock_provider::MockProvider;
pub use process::Process;
pub use request::TestRequest;

/// The timeout of every wait. It is generous because tests share a busy machine. It is below the gateway's shortest
/// default timeout (60 s), so a test that configures a shorter timeout fails if the gateway uses the default instead.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(55);
const POLL: Duration = Duration::from_millis(10);
const MAX_POLL: Duration = Duration::from_millis(400);

/// The `tollgate` binary that Cargo built for the running test.
pub fn binary() -> PathBuf {
    // Cargo sets the variable only for the package `tollgate`. All tests are below the directory that has the binary.
    let above_test = || {
        let test = std::env::current_exe().unwrap();
        let mut candidates = test.ancestors().map(|path| path.with_file_name("tollgate"));
        candidates.find(|path| path.is_file()).unwrap_or_else(|| test.with_file_name("tollgate"))
    };
    std::env::var_os("CARGO_BIN_EXE_tollgate").map_or_else(above_test, PathBuf::from)
}

/// Polls until `poll` returns a value. Panics after `WAIT_TIMEOUT`.
pub async fn until<T>(what: &str, poll: impl AsyncFnMut() -> Option<T>) -> T {
    until_within(WAIT_TIMEOUT, what, poll).await
}

/// Like `until`, with a custom timeout. Use it for CPU-heavy steps, which can be slow on a busy machine.
pub async fn until_within<T>(timeout: Duration, what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = poll().await {
            return found;
        }
        assert!(started.elapsed() < timeout, "timed out after {timeout:?} waiting for: {what}");
        // Many polls start a program, so a long wait backs off to leave the CPU to other tests.
        tokio::time::sleep((started.elapsed() / 4).clamp(POLL, MAX_POLL)).await;
    }
}
