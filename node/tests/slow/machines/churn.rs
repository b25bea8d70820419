//! A short run of the campaign in `jepsen-style-tests/churn`, which replaces machines under load.

use std::io::ErrorKind;
use std::process::Command;

use tollgate_harness::binary;
use tollgate_harness::skip::{PYTHON, skip};

const CAMPAIGN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../jepsen-style-tests/churn/run.py");

/// This takes about two minutes, because a dead node is never removed before the shortest partition timeout.
#[test]
fn machines_are_replaced_without_an_operator() {
    let mut campaign = Command::new("python3");
    campaign.arg(CAMPAIGN).arg(binary()).args(["--machines", "6", "--regions", "1"]);

    // The campaign has its own timeouts. Killing it from here would leave its nodes running.
    let output = match campaign.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            skip(&format!("python3: {error}"), PYTHON);
            return;
        }
        result => result.unwrap(),
    };

    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{stderr}");
}
