//! After `kill -9` at any moment, all acknowledged entries are intact and the log remains usable.

use std::env;
use std::thread;
use std::time::{Duration, Instant};

use tollgate_cluster::engine::sled::SledEngine;
use tollgate_cluster::engine::{LogEngine, MetaKey};

use crate::log::bodies::{OWNER, Random, verify};
use crate::log::child::{self, Mode, Purge, Store};

const KILLS: usize = 24;
const START_TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn nothing_acknowledged_is_lost_by_kill_9() {
    let kills = env::var("TOLLGATE_KILLS").map_or(KILLS, |kills| kills.parse().unwrap());
    let modes = [(1, Purge::Never), (4, Purge::Always), (16, Purge::Always), (128, Purge::Always)];
    let mut random = Random(9);
    let mut acknowledged = 0;
    for (series, (batch, purge)) in modes.into_iter().enumerate() {
        let directory = tempfile::tempdir().unwrap();
        drop(SledEngine::create(directory.path(), OWNER).unwrap());
        for kill in 0..kills.div_ceil(modes.len()) {
            let running = child::run(directory.path(), Mode { batch, purge, store: Store::Log }, None);
            let started = Instant::now();
            while !running.report().ready {
                assert!(started.elapsed() < START_TIMEOUT, "the child does not start");
                thread::sleep(Duration::from_millis(2));
            }
            thread::sleep(Duration::from_millis(10 + random.below(390)));
            let report = running.kill();

            let engine = SledEngine::open(directory.path(), OWNER)
                .unwrap_or_else(|error| panic!("series {series}, kill {kill}, {report:?}: {error}"));
            let last = verify(&engine).map_or(0, |(_, last)| last);
            assert!(last >= report.acknowledged, "series {series}, kill {kill}: {last} is left, {report:?}");
            let vote = engine.read(MetaKey::Vote).unwrap();
            let vote = vote.map_or(0, |vote| u64::from_le_bytes(vote.try_into().unwrap()));
            assert!(vote >= report.voted, "series {series}, kill {kill}: vote {vote} is left, {report:?}");
            acknowledged += report.acknowledged.min(1);
        }
    }
    assert!(acknowledged > kills as u64 / 2, "only {acknowledged} children acknowledged an entry");
}
