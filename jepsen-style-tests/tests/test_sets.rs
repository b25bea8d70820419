//! Every test is in one of two sets. `deploy/test` runs those in a `tests/slow` directory, and `cargo test` all others.
//! `tidy::no_file_is_dead` finds the files that are in neither because they lack a `mod` line.

use std::fs;
use std::path::{Path, PathBuf};

use crate::tidy::{check, root, sources};

const INTEGRATION_TARGET: &str = "[[test]]\nname = \"integration\"\npath = \"tests/main.rs\"";
const SLOW_TARGET: &str = "[[test]]\nname = \"slow\"\npath = \"tests/slow/main.rs\"\ntest = false";
/// Cargo runs no tests in these directories of a crate.
const UNTESTED: [&str; 3] = ["src/bin/", "benches/", "examples/"];
/// The reasons for which a test may be in neither set. The contributor's page has the commands.
const REASONS_TO_IGNORE: [&str; 3] = ["long campaign", "`deploy/test clients`", "runs as a child process"];
/// The modules of the harness that need more than Rust.
const WITH_REQUIREMENTS: [&str; 11] = [
    "conformance",
    "install",
    "kubernetes",
    "npm",
    "programs",
    "prometheus",
    "python",
    "skip",
    "slow_disk",
    "small_disk",
    "system_faults",
];

/// A Rust file of the workspace.
struct Source {
    path: PathBuf,
    /// The path within its crate.
    name: String,
    text: String,
    /// The crate's `Cargo.toml`.
    manifest: String,
}

impl Source {
    fn read((path, text): (PathBuf, String)) -> Self {
        let has_manifest = |directory: &&Path| directory.join("Cargo.toml").exists();
        let package = path.ancestors().find(has_manifest).expect("the workspace has one");
        let name = path.strip_prefix(package).expect("it is an ancestor").display().to_string();
        let manifest = fs::read_to_string(package.join("Cargo.toml")).expect("a manifest is text");
        Self { path, name, text, manifest }
    }

    fn is_slow(&self) -> bool {
        self.name.starts_with("tests/slow/")
    }

    fn has_line(&self, matches: impl FnMut(&str) -> bool) -> bool {
        self.text.lines().map(str::trim).any(matches)
    }

    /// The tables of the manifest, each with its header.
    fn tables(&self) -> impl Iterator<Item = &str> {
        self.manifest.split("\n\n").map(str::trim)
    }

    /// Whether the file is part of a library with this setting.
    fn is_in_library_with(&self, setting: &str) -> bool {
        let library = self.tables().find(|table| table.contains("[lib]"));
        self.name.starts_with("src/")
            && library.is_some_and(|table| table.lines().any(|line| line == setting))
    }
}

fn forbid(advice: &str, is_offender: impl Fn(&Source) -> bool) {
    let offenders = sources().into_iter().map(Source::read).filter(is_offender);
    check(advice, &offenders.map(|source| source.path.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn cargo_test_selects_every_crate() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("a manifest");
    assert!(!manifest.contains("default-members"));
}

#[test]
fn every_test_directory_has_its_target() {
    for (target, is_slow) in [(INTEGRATION_TARGET, false), (SLOW_TARGET, true)] {
        forbid(&format!("{target}\nis missing in the Cargo.toml of these files"), |source| {
            let needs_target = source.name.starts_with("tests/") && source.is_slow() == is_slow;
            needs_target && !source.tables().any(|table| table.ends_with(target))
        });
    }
}

#[test]
fn no_test_is_in_an_untested_target() {
    forbid("nothing would run these tests, so move them to a `tests` directory", |source| {
        let is_untested = source.is_in_library_with("test = false")
            || UNTESTED.iter().any(|directory| source.name.starts_with(directory));
        is_untested && source.has_line(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
    });
}

#[test]
fn no_doctest_is_in_a_library_that_runs_none() {
    forbid("remove `doctest = false` from the crate, or mark the block as `text`", |source| {
        let comments = source.text.lines().map(str::trim).filter(|line| line.starts_with("//"));
        let mut openings = comments.filter_map(|line| Some(line.split_once(" ```")?.1)).step_by(2);
        source.is_in_library_with("doctest = false") && openings.any(|info| ["", "rust"].contains(&info))
    });
}

#[test]
fn a_test_is_ignored_only_for_another_command() {
    let is_ignored = |line: &str| {
        line.starts_with("#[ignore") || (line.starts_with("#[cfg_attr(") && line.contains(", ignore"))
    };
    forbid(&format!("move the test to `tests/slow`, or give one of {REASONS_TO_IGNORE:?}"), |source| {
        source.has_line(|line| is_ignored(line) && !REASONS_TO_IGNORE.iter().any(|one| line.contains(one)))
    });
}

#[test]
fn no_code_needs_a_build_that_its_set_lacks() {
    forbid("only slow tests have planted faults, and only the quota core has loom", |source| {
        let is_quota_core = source.path.starts_with(root().join("ratelimit"));
        let is_lacking = |condition: &str| {
            condition.contains("debug_assertions")
                || (condition.contains("planted-faults") && !source.is_slow())
                || (condition.contains("loom") && !is_quota_core)
        };
        source
            .has_line(|line| (line.starts_with("#[cfg(") || line.starts_with("#![cfg(")) && is_lacking(line))
    });
}

#[test]
fn only_slow_tests_need_more_than_rust() {
    forbid("move these tests to `tests/slow`", |source| {
        let uses = |module: &&str| source.text.contains(&format!("tollgate_harness::{module}"));
        source.name.starts_with("tests/") && !source.is_slow() && WITH_REQUIREMENTS.iter().any(uses)
    });
}
