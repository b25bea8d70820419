//! Runs the scenarios in `testdata/scenarios/*.txt` against real wallets, real quota states and real journals, and
//! compares the output. The scenarios also serve as documentation.
//!
//! A file has a title, a line `shows: <rule>, ...`, a paragraph, and then blocks of commands, `----`, the expected
//! output and an empty line. `UPDATE_GOLDEN=1` rewrites the output; review the diff afterwards. A command addresses the
//! global quota state, unless it begins with a region or with one of its nodes.
//!
//! ```text
//!  script: blocks of a file ─▶ world: time, replicas, nodes ─▶ lines ─▶ script: compared, or written
//!                                │ operator · traffic · exchange · regions · show
//!                                └─ node: wallet, holds ─ disk: journal ─ recovery: after a crash
//! ```

mod batch_text;
mod disk;
mod exchange;
mod node;
mod operator;
mod recovery;
mod regions;
mod replica;
mod script;
mod show;
mod texts;
mod traffic;
mod usage;
mod words;
mod world;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use script::Script;
use world::World;

/// Every rule that must have a scenario, by topic.
const RULES: [&str; 56] = [
    "budgets: requests",
    "budgets: tokens by kind",
    "budgets: cost",
    "budgets: expressions",
    "budgets: calendar windows",
    "budgets: daylight saving",
    "budgets: calendars run out",
    "budgets: rolling windows",
    "budgets: lifetime",
    "budgets: strict",
    "budgets: bounded",
    "budgets: shadow",
    "budgets: stacked budgets",
    "budgets: on exhaustion",
    "budgets: retention",
    "invariants: conservation",
    "invariants: leases bound what a node spends",
    "invariants: leases belong to windows",
    "invariants: settled once",
    "invariants: same commands, same bytes",
    "invariants: one end for each reservation",
    "batches: one batch in flight",
    "batches: sequence numbers",
    "leasing: sizing",
    "leasing: shrinking tail",
    "leasing: recall",
    "leasing: refusal cache",
    "leasing: idle leases",
    "leasing: extension",
    "leasing: wait or never",
    "leasing: debt",
    "leasing: roll-over",
    "leasing: draining",
    "operators: limits change",
    "operators: budgets are deleted",
    "operators: credits and corrections",
    "recovery: crash and replay",
    "recovery: unknown",
    "recovery: power loss",
    "recovery: torn journal",
    "recovery: lost disk",
    "recovery: validity",
    "recovery: forget",
    "failures: a node",
    "failures: the leader",
    "failures: a minority partition",
    "failures: quorum lost",
    "failures: disk failing",
    "failures: a node's clock jumps",
    "fast limits: shares",
    "fast limits: exact leases",
    "regions: advances",
    "regions: claims",
    "regions: recalls",
    "regions: partitions",
    "regions: grant permits",
];

const INDEX_HEAD: &str = "# Rules, and the scenarios that show them\n\n\
    The [protocol page](../../PROTOCOL.md) explains the rules.\n\n";

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/scenarios")
}

#[expect(clippy::disallowed_methods, reason = "golden data are files, renewed on request")]
fn updating() -> bool {
    std::env::var("UPDATE_GOLDEN").is_ok()
}

#[expect(clippy::disallowed_methods, reason = "golden data are files")]
fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[expect(clippy::disallowed_methods, reason = "golden data are files, renewed on request")]
fn renew(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

/// Every scenario by its name, in order.
fn scenarios() -> BTreeMap<String, String> {
    let files = std::fs::read_dir(directory()).expect("the directory of scenarios");
    let paths = files.map(|file| file.expect("an entry of the directory").path());
    let texts = paths.filter(|path| path.extension().is_some_and(|ending| ending == "txt"));
    let named = |path: &PathBuf| path.file_name().map(|name| name.to_string_lossy().into_owned());
    texts.filter_map(|path| Some((named(&path)?, read(&path)))).collect()
}

#[test]
fn every_scenario_matches_its_expected_output() {
    let mut wrong = Vec::new();
    for (name, text) in scenarios() {
        match Script::parse(&text).and_then(|script| script.run(&mut World::new())) {
            Ok(got) if got == text => {}
            Ok(got) if updating() => renew(&directory().join(&name), &got),
            Ok(got) => wrong.push(script::difference(&name, &text, &got)),
            Err((line, problem)) => wrong.push(format!("{name}:{line}: {problem}")),
        }
    }
    assert!(wrong.is_empty(), "UPDATE_GOLDEN=1 writes what happened anew\n{}", wrong.join("\n"));
}

#[test]
fn the_index_names_every_scenario_and_every_rule_has_one() {
    let mut shown: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let scenarios = scenarios();
    for (name, text) in &scenarios {
        let script = Script::parse(text).unwrap_or_else(|(line, problem)| panic!("{name}:{line}: {problem}"));
        for rule in script.shows {
            assert!(RULES.contains(&rule.as_str()), "{name}: {rule:?} is not a rule; add it to RULES");
            shown.entry(rule).or_default().push(format!("[{}]({name})", script.title));
        }
    }
    let mut index = INDEX_HEAD.to_owned();
    for rule in RULES {
        let files = shown.get(rule).unwrap_or_else(|| panic!("no scenario shows {rule:?}"));
        writeln!(index, "- **{rule}**: {}", files.join("; ")).expect("a String takes all that is written");
    }
    let path = directory().join("INDEX.md");
    if updating() {
        renew(&path, &index);
    }
    assert_eq!(read(&path), index, "INDEX.md is not current; UPDATE_GOLDEN=1 writes it anew");
}

/// A script error is reported with its line number and stops the run.
#[test]
fn script_errors_report_their_line() {
    let rows = [
        ("node A\nA flies", 6, "unknown command \"flies\"", "a command that is none"),
        ("A syncs", 5, "no node A", "a node that is none"),
        ("node A\nA reserve x 1 as r", 6, "no budget x", "a budget that is none"),
        ("budget b limit=1 window=day colour=red", 5, "unknown argument colour=red", "an argument"),
        ("budget b limit=x", 5, "limit: expected a number, not \"x\"", "a number"),
        ("node A now", 5, "unexpected \"now\"", "a word too many"),
        ("node", 5, "expected a node's name, the line ends", "a word too few"),
        ("at 09:00\nat 08:00", 6, "time does not run backwards", "time"),
        ("+5x", 5, "expected a duration such as 1h30m, not \"5x\"", "a duration"),
    ];
    for (commands, line, problem, why) in rows {
        let text =
            format!("title\nshows: budgets: strict\n\nWords.\n{commands}\n----\n").replace("Words.\n", "");
        let result = Script::parse(&text).and_then(|script| script.run(&mut World::new()));
        let (at, told) = result.expect_err(why);
        assert_eq!((at, told.contains(problem)), (line - 1, true), "{why}: line {at}: {told}");
    }
}

/// The runner must be able to fail: output is compared exactly.
#[test]
fn a_wrong_outcome_is_shown_with_its_line() {
    let text = "title\nshows: budgets: strict\n\nnode A\n----\nA serves as session 2\n";
    let got = Script::parse(text).and_then(|script| script.run(&mut World::new())).expect("it runs");
    assert_ne!(got, text);
    let shown = script::difference("file.txt", text, &got);
    assert_eq!(shown, "file.txt:6:\n  - A serves as session 2\n  + A serves as session 1");
}
