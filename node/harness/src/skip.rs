//! Reports tests that cannot run on this machine, and fails them where skipping is not allowed.

use std::io::Write;

/// If this variable is `deny`, a skipped test fails.
const SKIPS: &str = "TOLLGATE_TEST_SKIPS";
/// If this variable names a file, skip notices are appended to that file, because nextest hides the output of tests
/// that pass.
const SKIP_LOG: &str = "TOLLGATE_TEST_SKIP_LOG";

/// The requirements of most tests that can be skipped.
pub const PYTHON: &str = "python3 (3.11 or newer) with its venv module, and PyPI or a mirror";

/// Reports that the current test was skipped, with the reason and its requirements. Writes directly to stderr to bypass
/// output capture. Panics if skipping is not allowed.
pub fn skip(reason: &str, needs: &str) {
    let denied = std::env::var(SKIPS).as_deref() == Ok("deny");
    assert!(!denied, "{reason}\nto run it: {needs}\n{SKIPS} is `deny`, so the test cannot be skipped");
    report_skip(reason, needs);
}

/// Like `skip`, but never panics. For tests whose requirements are rarely available.
pub fn report_skip(reason: &str, needs: &str) {
    // `cargo test` names each thread after its test.
    let test = std::env::var("NEXTEST_TEST_NAME")
        .unwrap_or_else(|_| std::thread::current().name().unwrap_or("unnamed test").to_owned());
    let notice = format!("\nSKIPPED: {test}: {reason}\n         to run it: {needs}\n");
    let _stderr_may_be_closed = std::io::stderr().write_all(notice.as_bytes());
    if let Some(path) = std::env::var_os(SKIP_LOG) {
        let mut log = std::fs::File::options().create(true).append(true).open(path).unwrap();
        log.write_all(notice.trim_start().as_bytes()).unwrap();
    }
}
