//! Walks the request and usage types of the official SDKs, and fails on a name whose effect on the bill nobody has
//! classified. The contributing page explains how to classify one.

use std::time::Duration;

use tollgate_api::bound::classes;
use tollgate_api::usage_details;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, skip};

/// The first import of an SDK compiles its bytecode.
const TIMEOUT: Duration = Duration::from_mins(5);

#[test]
fn openai_names_are_classified() {
    check("openai", [("field", 50), ("content", 35), ("tool", 15), ("usage", 25)]);
}

#[test]
fn anthropic_names_are_classified() {
    check("anthropic", [("field", 22), ("content", 40), ("tool", 25), ("usage", 12)]);
}

#[test]
fn gemini_names_are_classified() {
    check("gemini", [("field", 8), ("part", 15), ("tool", 10), ("usage", 8)]);
}

/// `min_counts` detects a walk that no longer reaches the SDK's types.
fn check(sdk: &str, min_counts: [(&str, usize); 4]) {
    let venv = match Venv::prepare(&format!("{sdk}-current")) {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    let script = Script { name: "sdk_names.py", environment: &[("TEST_SDK", sdk)], timeout: TIMEOUT };
    let output = venv.run(&script).unwrap_or_else(|output| panic!("{output}"));
    let names: Vec<(&str, &str)> = output.lines().filter_map(|line| line.split_once(' ')).collect();
    for (kind, min) in min_counts {
        let count = names.iter().filter(|(found, _)| *found == kind).count();
        assert!(count >= min, "{sdk}: expected at least {min} `{kind}` names, found {count}:\n{output}");
    }
    let unknown = names.iter().filter(|(kind, name)| !is_classified(kind, name));
    let unknown: Vec<String> = unknown.map(|(kind, name)| format!("{kind} {name}")).collect();
    assert!(
        unknown.is_empty(),
        "{sdk} has unclassified names; see \"Classify a new SDK field\" in deploy/docs/contributing.md:\n{}",
        unknown.join("\n")
    );
}

fn is_classified(kind: &str, name: &str) -> bool {
    match kind {
        "field" => classes::request_field(name).is_some(),
        "content" => classes::content_type(name).is_some(),
        "part" => classes::gemini_part(name).is_some(),
        "tool" => classes::tool(name).is_some(),
        "usage" => usage_details::classify(name).is_some(),
        _ => panic!("unexpected output: {kind} {name}"),
    }
}
