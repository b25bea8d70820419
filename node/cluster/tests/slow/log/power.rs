//! After a power cut at any moment, all acknowledged entries are on disk. Reports a skip if the machine cannot simulate
//! one.

use std::env;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use tollgate_cluster::engine::sled::SledEngine;
use tollgate_cluster::engine::{LogEngine, MetaKey};

use crate::log::bodies::{OWNER, Random, verify};
use crate::log::child::{self, ChildReport, Mode, Purge, Running, Store};
use crate::log::rig::{self, Rig, print_line};

/// The default number of power cuts.
const CUTS: usize = 8;
/// Power cuts per child process, whose log keeps growing.
const CUTS_EACH: usize = 4;
const DISK_BYTES: u64 = 400 << 20;
/// More entries than a child can write.
const MAX_ENTRIES: u64 = 100_000_000;
const START_TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn nothing_acknowledged_is_lost_by_a_power_cut() {
    let Some(cuts) = Cuts::from_env() else { return };
    let modes = [(1, Purge::Never), (4, Purge::Always), (16, Purge::Never), (128, Purge::Always)];
    let mut acknowledged = 0;
    for (life, (batch, purge)) in modes.into_iter().cycle().take(cuts.lives).enumerate() {
        for (number, (report, found)) in
            cuts.run_child(life, Mode { batch, purge, store: Store::Log }, recover).into_iter().enumerate()
        {
            let what = format!("life {life} of {batch} at once, cut {number}: {report:?}, found {found:?}");
            let (last, vote) = found.as_ref().unwrap_or_else(|error| panic!("{what}: {error}"));
            assert!(*last >= report.acknowledged && *vote >= report.voted, "{what}");
            acknowledged += report.acknowledged;
        }
    }
    assert!(acknowledged > 0, "no child acknowledged an entry");
    print_line(&format!("power was cut {} times: nothing acknowledged was lost", cuts.lives * CUTS_EACH));
}

/// Shows that the test above can detect data loss: plain sled lost data in 52 of 60 measured cuts.
#[test]
fn plain_sled_loses_acknowledged_entries() {
    let Some(cuts) = Cuts::from_env() else { return };
    let mode = Mode { batch: 16, purge: Purge::Never, store: Store::BareSled };
    let mut lost = 0;
    for life in 0..cuts.lives {
        for (report, found) in cuts.run_child(life, mode, recover_bare) {
            lost += usize::from(!found.as_ref().is_ok_and(|(last, _)| *last >= report.acknowledged));
        }
    }
    print_line(&format!("bare sled, power cut {} times: {lost} lost something", cuts.lives * CUTS_EACH));
    assert!(lost > 0, "the test cannot detect data loss");
}

/// The last entry and the last vote that survived a power cut.
type Recovered = Result<(u64, u64), String>;

struct Cuts {
    rig: Rig,
    lives: usize,
}

impl Cuts {
    /// Returns `None` and reports a skip if this machine cannot simulate power cuts.
    fn from_env() -> Option<Self> {
        let cuts: usize = env::var("TOLLGATE_POWER_CUTS").map_or(CUTS, |cuts| cuts.parse().unwrap());
        match Rig::new(DISK_BYTES) {
            Ok(rig) => Some(Self { rig, lives: cuts.div_ceil(CUTS_EACH) }),
            Err(reason) => {
                rig::skip(&reason);
                None
            }
        }
    }

    /// Runs a child, cuts the power several times, and kills the child. Returns the child's report before each cut and
    /// what survived that cut.
    fn run_child(
        &self,
        life: usize,
        mode: Mode,
        read_image: fn(&Path) -> Recovered,
    ) -> Vec<(ChildReport, Recovered)> {
        let directory = self.rig.inner().join("log");
        fs::create_dir(&directory).unwrap();
        if mode.store == Store::Log {
            drop(SledEngine::create(&directory, OWNER).unwrap());
        }
        let mut random = Random(life as u64);
        let running = child::run(&directory, mode, None);
        await_ready(&running);
        let mut images = Vec::new();
        for number in 0..CUTS_EACH {
            thread::sleep(Duration::from_millis(10 + random.below(700)));
            let report = running.report();
            images.push((report, self.rig.cut(number)));
        }
        running.kill();
        let inspect_image = |(report, image): (ChildReport, _)| {
            (report, self.rig.inspect(image, |at| read_image(&at.join("log"))))
        };
        let found = images.iter().map(|(report, image)| inspect_image((report.clone(), image))).collect();
        fs::remove_dir_all(&directory).unwrap();
        found
    }
}

fn await_ready(running: &Running) {
    let started = Instant::now();
    while !running.report().ready {
        assert!(started.elapsed() < START_TIMEOUT, "the child does not start");
        thread::sleep(Duration::from_millis(2));
    }
}

fn recover(directory: &Path) -> Recovered {
    let engine = SledEngine::open(directory, OWNER).map_err(|error| error.to_string())?;
    let last = verify(&engine).map_or(0, |(_, last)| last);
    let vote = engine.read(MetaKey::Vote).unwrap();
    Ok((last, vote.map_or(0, |vote| u64::from_le_bytes(vote.try_into().unwrap()))))
}

fn recover_bare(directory: &Path) -> Recovered {
    let opened = std::panic::catch_unwind(|| sled::open(directory.join("bare")));
    let db = opened.map_err(|_| "it panicked".to_owned())?.map_err(|error| error.to_string())?;
    // Count entries up to the first gap.
    let there = |index: &u64| db.contains_key(index.to_be_bytes()).unwrap_or(false);
    let last = (1..=MAX_ENTRIES).take_while(there).last();
    Ok((last.unwrap_or(0), 0))
}
