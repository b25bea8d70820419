//! Runs real nodes in CI: each kind of fault once, and each planted bug. Timing properties are printed but not
//! asserted, because a busy machine can violate them without any bug. The `real` command checks those too.

use tollgate_harness::skip;

use std::path::Path;
use std::process::Command;

const REAL: &str = env!("CARGO_BIN_EXE_real");
/// The environment variable with the path of an older binary. If it is unset, nodes are upgraded to the same version.
const OLDER: &str = "TOLLGATE_TEST_OLDER";

const SAFETY_PROPERTIES: [&str; 8] = [
    "nothing is overspent",
    "the ledger is true",
    "batches are booked once",
    "acknowledged settings stay",
    "current means current",
    "what is ended ends",
    "printed deadlines hold",
    "no secret is logged",
];

/// Runs `real` and returns its output, or `None` if this machine lacks a prerequisite.
fn run(line: &str, extra_args: &[&str]) -> Option<String> {
    let out = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("real{}", line.replace([' ', ','], "-")));
    let _may_not_exist = std::fs::remove_dir_all(&out);
    let finished = Command::new(REAL).args(line.split(' ')).args(extra_args).arg("--out").arg(out).output();
    let finished = finished.expect("the command starts");
    let [printed, stderr] =
        [finished.stdout, finished.stderr].map(|text| String::from_utf8_lossy(&text).into_owned());
    println!("{printed}{stderr}");
    if !printed.contains("logs in") {
        skip::skip(
            stderr.trim_end(),
            "Linux, root, iproute2, e2fsprogs, libfaketime, and the binaries that deploy/test builds",
        );
        return None;
    }
    Some(printed)
}

fn assert_holds(line: &str, extra_args: &[&str], expected: &[&str]) {
    let Some(printed) = run(line, extra_args) else { return };
    for property in SAFETY_PROPERTIES {
        assert!(printed.contains(&format!("holds  {property}")), "{property}");
    }
    // The oldest releases have no batches.
    assert!(std::env::var_os(OLDER).is_some() || !printed.contains("accepted 0 batches"));
    for text in expected {
        assert!(printed.contains(text), "missing from the output: {text}");
    }
}

#[test]
fn network_clock_and_process_faults_violate_no_property() {
    assert_holds(
        "--seconds 80 --seed 138 --faults partition,link,clock,kill,pause",
        &[],
        &["alone", "ms away", "s  clock", "killed", "paused"],
    );
}

/// The rule lasts for 45 s, which is past the deadline of the keys that are revoked early in it.
#[test]
fn a_leader_behind_a_firewall_violates_no_property() {
    assert_holds("--seconds 75 --seed 5 --faults firewall", &[], &["inbound TCP blocked at the leader"]);
}

#[test]
fn disk_faults_violate_no_property() {
    assert_holds(
        "--seconds 75 --seed 3149 --faults disk,torn",
        &[],
        &["disk full", "disk failing", "lost its end"],
    );
}

#[test]
fn slow_disks_violate_no_property() {
    assert_holds("--seconds 55 --seed 1 --faults slow", &[], &["ms per flush"]);
}

#[test]
fn operators_violate_no_property() {
    let own = Path::new(REAL).with_file_name("tollgate").display().to_string();
    let older = std::env::var(OLDER).unwrap_or(own);
    assert_holds(
        "--seconds 65 --seed 9 --faults restart,members,upgrade",
        &["--older", &older],
        &["in turn", "left", "upgraded"],
    );
}

/// Nodes 0, 3 and 6 form the group. Their region is cut off while node 6 boots a day ahead, and then node 3 leaves.
#[test]
fn faults_of_a_regional_group_violate_no_property() {
    assert_holds(
        "--nodes 7 --distance 20 --seconds 40 --seed 240768 --together 2 --faults partition,members,boot",
        &[],
        &[
            "regional groups are open in eu",
            "region cut off: node-0, node-3, node-6",
            "ended (booted a day ahead): node-6",
            "left and was replaced: node-3",
            "holds  groups are open",
        ],
    );
}

fn assert_violates(line: &str, property: &str) {
    if !crate::has_planted_faults() {
        return;
    }
    let Some(printed) = run(line, &[]) else { return };
    assert!(printed.contains(&format!("BROKEN {property}")), "{line}");
}

#[test]
fn planted_early_acknowledgement_is_caught() {
    assert_violates(
        "--planted AcknowledgedEarly --seconds 40 --seed 3 --faults partition",
        "current means current",
    );
}

#[test]
fn planted_stale_read_is_caught() {
    assert_violates("--planted StaleRead --seconds 40 --seed 3 --faults partition", "current means current");
}

#[test]
fn planted_duplicate_batch_is_caught() {
    assert_violates(
        "--planted SequenceUnchecked --seconds 35 --faults none --distance 200",
        "the ledger is true",
    );
}

#[test]
fn planted_spending_without_a_lease_is_caught() {
    assert_violates("--planted LimitByHearsay --seconds 35 --faults none", "nothing is overspent");
}

#[test]
fn the_version_says_whether_faults_are_planted() {
    let Ok(output) = Command::new(tollgate_harness::binary()).arg("--version").output() else {
        return skip::skip("`tollgate` is not built", "--workspace");
    };
    let version = String::from_utf8_lossy(&output.stdout);
    assert_eq!(version.contains("planted faults"), cfg!(feature = "planted-faults"), "{version}");
}
