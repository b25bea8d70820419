//! A full disk: no acknowledged entry is lost, and every later operation returns the error.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use tollgate_cluster::engine::sled::SledEngine;

use crate::log::bodies::{OWNER, verify};
use crate::log::child::{self, ChildReport, Mode, Purge, Store};
use crate::log::rig::{self, Rig};

const TIMEOUT: Duration = Duration::from_mins(2);

const DISK_BYTES: u64 = 24 << 20;

/// The size of a filler file that the test deletes to free space.
const BALLAST_BYTES: usize = 4 << 20;

#[test]
fn file_size_limit_fails_the_log_without_data_loss() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log");
    // Limit files to a few MiB, and get an error instead of a signal at the limit.
    let report = fill(&log, Some("trap '' XFSZ && ulimit -f 8192"));
    assert_nothing_lost(&log, &report);
}

#[test]
fn full_disk_fails_the_log_without_data_loss() {
    let rig = match Rig::new(DISK_BYTES) {
        Ok(rig) => rig,
        Err(reason) => return rig::skip(&reason),
    };
    let log = rig.inner().join("log");
    let ballast = rig.inner().join("ballast");
    fs::write(&ballast, vec![1; BALLAST_BYTES]).unwrap();
    let report = fill(&log, None);
    // sled needs free space to open. Without it, nothing is lost and the error names the cause.
    if let Err(error) = SledEngine::open(&log, OWNER) {
        assert!(error.to_string().contains("No space left"), "{error}");
    }
    fs::remove_file(ballast).unwrap();
    assert_nothing_lost(&log, &report);
}

/// Writes until the log fails.
fn fill(log: &Path, limit: Option<&str>) -> ChildReport {
    drop(SledEngine::create(log, OWNER).unwrap());
    let mode = Mode { batch: 16, purge: Purge::Never, store: Store::Log };
    let mut running = child::run(log, mode, limit);
    let started = Instant::now();
    while !running.has_ended() {
        assert!(started.elapsed() < TIMEOUT, "the child has not ended: {:?}", running.report());
        thread::sleep(Duration::from_millis(20));
    }
    let report = running.kill();
    assert!(report.acknowledged > 0 && report.failed.is_some(), "{report:?}");
    assert_eq!(report.refused, report.failed, "later operations return the first error");
    report
}

fn assert_nothing_lost(log: &Path, report: &ChildReport) {
    let engine = SledEngine::open(log, OWNER).unwrap();
    let last = verify(&engine).map_or(0, |(_, last)| last);
    assert!(last >= report.acknowledged, "{last} is left, {report:?}");
}
