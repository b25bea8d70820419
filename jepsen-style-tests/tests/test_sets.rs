//! Every test is in one of two sets. `deploy/test` runs those in a `tests/slow` directory, and `cargo test` all others.

use std::fs;
use std::path::{Path, PathBuf};

use crate::tidy::{check, root, sources};

const INTEGRATION_TARGET: &str = "[[test]]\nname = \"integration\"\npath = \"tests/main.rs\"\n\n";
const SLOW_TARGET: &str = "[[test]]\nname = \"slow\"\npath = \"tests/slow/main.rs\"\ntest = false\n\n";
/// Cargo runs no tests in these directories.
const UNTESTED: [&str; 3] = ["/src/bin/", "/benches/", "/examples/"];
/// The reasons for which a test may be in neither set. The contributor's page has the command for each.
const REASONS_TO_IGNORE: [&str; 3] = ["long campaign", "`deploy/test clients`", "runs as a child process"];

/// Every Rust file's path from the repository's root, with a leading slash, and its text.
fn files() -> Vec<(String, String)> {
    let relative = |path: PathBuf| Path::new("/").join(path.strip_prefix(root()).expect("it is inside"));
    sources().into_iter().map(|(path, text)| (relative(path).display().to_string(), text)).collect()
}

fn manifest(directory: &str) -> String {
    fs::read_to_string(root().join(format!(".{directory}/Cargo.toml"))).expect("a manifest")
}

fn has_tests(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

#[test]
fn cargo_test_selects_every_crate() {
    assert!(!manifest("").contains("default-members"));
}

#[test]
fn every_test_directory_has_its_target() {
    let mut offenders = Vec::new();
    for (path, _) in files() {
        let Some((package, file)) = path.split_once("/tests/") else { continue };
        let target = if file.starts_with("slow/") { SLOW_TARGET } else { INTEGRATION_TARGET };
        if !manifest(package).contains(target) {
            offenders.push(format!("{path} needs this in its Cargo.toml:\n{target}"));
        }
    }
    check("a crate has at most the test targets `integration` and `slow`", &offenders);
}

#[test]
fn no_test_is_in_an_untested_target() {
    let is_untested = |path: &str| match path.split_once("/src/") {
        Some((package, _)) if manifest(package).contains("[lib]\ntest = false") => true,
        _ => UNTESTED.iter().any(|directory| path.contains(directory)),
    };
    let offenders = files().into_iter().filter(|(path, text)| has_tests(text) && is_untested(path));
    check("nothing would run these tests", &offenders.map(|(path, _)| path).collect::<Vec<_>>());
}

#[test]
fn a_test_is_ignored_only_for_another_command() {
    let mut offenders = Vec::new();
    for (path, text) in files() {
        let ignored = text.lines().map(str::trim).filter(|line| line.starts_with("#[ignore"));
        let unexplained =
            ignored.filter(|line| !REASONS_TO_IGNORE.iter().any(|reason| line.contains(reason)));
        offenders.extend(unexplained.map(|line| format!("{path}: {line}")));
    }
    check("move a slow test to `tests/slow`", &offenders);
}

#[test]
fn only_slow_tests_have_requirements() {
    let marks = [concat!("skip", "::"), concat!("#[cfg(feature", " = \"planted-faults\")]")];
    let is_exempt = |path: &str| path.contains("/tests/slow/") || path.starts_with("/node/harness/");
    let has_requirement = |text: &str| marks.iter().any(|mark| text.contains(mark));
    let offenders = files().into_iter().filter(|(path, text)| !is_exempt(path) && has_requirement(text));
    check("move these tests to `tests/slow`", &offenders.map(|(path, _)| path).collect::<Vec<_>>());
}
