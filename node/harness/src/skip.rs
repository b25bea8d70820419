//! A test that can't run here says so loudly, and fails where skips are not allowed.

use std::io::Write;

/// Set to `deny`, a skip is a failure.
const SKIPS: &str = "TOLLGATE_TEST_SKIPS";
/// Names a file that collects the notices: nextest hides the output of tests that pass.
const SKIP_LOG: &str = "TOLLGATE_TEST_SKIP_LOG";

/// What most tests that are skipped need.
pub const PYTHON: &str = "python3 (3.11 or newer) with its venv module, and PyPI or an index like it";

/// Says on standard error, past the test harness's capture, that `test` did not run, why, and what it needs. A failure where
/// skips are not allowed.
pub fn skip(test: &str, reason: &str, needs: &str) {
    let denied = std::env::var(SKIPS).as_deref() == Ok("deny");
    assert!(!denied, "{test}: {reason}\nto run it: {needs}\n{SKIPS} is set: it may not be skipped here");
    say_skipped(test, reason, needs);
}

/// The same for a test that needs what only some have: never a failure.
pub fn say_skipped(test: &str, reason: &str, needs: &str) {
    let notice = format!("\nSKIPPED: {test}: {reason}\n         to run it: {needs}\n");
    let _nobody_reads = std::io::stderr().write_all(notice.as_bytes());
    if let Some(path) = std::env::var_os(SKIP_LOG) {
        let mut log = std::fs::File::options().create(true).append(true).open(path).unwrap();
        log.write_all(notice.trim_start().as_bytes()).unwrap();
    }
}
