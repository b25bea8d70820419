//! Creates a data directory with a large ledger for `tollgate run --data FOLDER`. Usage: `fill DIRECTORY DAYS USERS`.
//!
//! Each user has one row per day. The last day is recorded in batches through Raft and closed by the archiver. For
//! speed, earlier days are written directly as segments and registered in the replicated state with the same steps.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::run::{ClusterListener, Node, Settings};
use tollgate_cluster::state::archive::Step;
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::clock::stamp;
use tollgate_ledger::archiver::{Archiver, ArchiverSetup, SEGMENT_ROWS};
use tollgate_ledger::cluster::Cluster;
use tollgate_ledger::directory::Directory;
use tollgate_ledger::segment::{self, Consumers};
use tollgate_ratelimit::quota_state::command::{Batch, Command, NodeId};
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::quota_state::rows::Rows;
use tollgate_ratelimit::{Row, RowKey, Usage};

type FillResult<T = ()> = Result<T, Box<dyn Error>>;

/// Model names and their prices in nano-dollars per input token.
const MODELS: [(&str, u64); 4] =
    [("gpt-5", 1_250), ("gpt-5-mini", 250), ("claude-sonnet-4-5", 3_000), ("gemini-2.5-flash", 300)];
const TEAMS: u64 = 50;
const BATCH_ROWS: usize = 2_000;

fn main() -> FillResult {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [data, days, users] = &arguments[..] else { return Err("expected FOLDER DAYS USERS".into()) };
    let data = Path::new(data);
    let days: u32 = days.parse()?;
    let users: u32 = users.parse()?;
    if data.exists() {
        return Err("expected a folder that does not exist yet".into());
    }
    let runtime = tokio::runtime::Runtime::new()?;
    let started = Instant::now();
    let today = stamp().day();
    let node = runtime.block_on(Node::start(settings(data)?)).map_err(|error| error.to_string())?;
    let cluster = Cluster { member: Arc::new(Box::new(node)), runtime: runtime.handle().clone() };
    cluster.catch_up()?;
    let directory = Directory::within(data);
    let mut number = 0;
    for day in today.saturating_sub(days)..today - 1 {
        for first in (0..users).step_by(SEGMENT_ROWS) {
            let mut rows = Rows::default();
            rows.archive();
            for (key, row) in (first..users).take(SEGMENT_ROWS).map(|index| row(day, index, users)) {
                rows.add(&key, &row);
            }
            let (segment, bytes) = segment::write(&rows, number, &Consumers::default())?;
            directory.offer(segment.digest, &bytes)?;
            for step in [Step::Seal, Step::Offer(segment), Step::Commit(segment.digest)] {
                cluster.record(Record::Segment(number, step))?;
            }
            directory.commit(segment.digest)?;
            number += 1;
        }
    }
    println!("{number} volumes written after {:.0?}", started.elapsed());
    let consumers = Box::new(|| Some(Consumers::default()));
    let archiver =
        Archiver::start(ArchiverSetup { cluster: cluster.clone(), directory, is_lazy: false, consumers })?;
    record_day(&cluster, today - 1, users)?;
    archiver.close()?;
    println!("last day recorded and closed after {:.0?}", started.elapsed());
    runtime.block_on(async {
        cluster.node().raft().trigger().snapshot().await?;
        while cluster.node().metrics().snapshot.is_none() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        cluster.node().stop().await;
        Ok(())
    })
}

fn record_day(cluster: &Cluster, day: u32, users: u32) -> FillResult {
    let write = |command| cluster.write(Proposal::Quota { at: stamp(), commands: vec![command] });
    let incarnation = cluster.node().identity().incarnation();
    let opened = write(Command::OpenSession { node: NodeId(cluster.node().id()), incarnation })?;
    let Applied::Quota(outcomes) = opened else { return Err("cannot open a session".into()) };
    let [Outcome::SessionOpened { session, .. }] = outcomes[..] else {
        return Err("cannot open a session".into());
    };
    for (sequence, first) in (1..).zip((0..users).step_by(BATCH_ROWS)) {
        let rows = (first..users).take(BATCH_ROWS).map(|index| row(day, index, users)).collect();
        write(Command::Batches(vec![Batch { session, sequence, items: Vec::new(), rows }]))?;
    }
    write(Command::CloseSession { session })?;
    Ok(())
}

/// Generates row `index` of a day. Users appear in a different order each day, spread over its hours.
fn row(day: u32, index: u32, users: u32) -> (RowKey, Row) {
    let id = (u64::from(index) + u64::from(day) * 7_919) * 2_654_435_761 % u64::from(users);
    let random: u64 = rand::random();
    let (model, price) = MODELS[usize::from(random.to_le_bytes()[7]) % MODELS.len()];
    let requests = 1 + random % 9;
    let input = (random >> 8) % 20_000;
    let output = (random >> 32) % 4_000;
    let consumer = format!("default/user-{id}");
    let team = format!("team-{}", id % TEAMS);
    let user = consumer.trim_start_matches("default/");
    let texts = [
        &consumer,
        "key-1",
        user,
        "",
        "acme",
        &team,
        model,
        "default/main",
        model,
        "default/all",
        "eu",
        "",
        "openai:key-1234",
        model,
        "catalog_served",
    ];
    let usage = Usage { input, output, total: input + output, ..Usage::default() };
    let row =
        Row { requests, usage, cost_nano_usd: price * (input + 8 * output), prices: 1, ..Row::default() };
    (RowKey::detailed(&texts, day * 24 + index / users.div_ceil(24)), row)
}

fn settings(data: &Path) -> FillResult<Settings> {
    Ok(Settings {
        data: data.to_owned(),
        wrapping: tollgate_cluster::identity::wrapping::Wrapping::default(),
        listener: ClusterListener::bind(([127, 0, 0, 1], 0).into(), None)?,
        join: Vec::new(),
        token: None,
        voters: None,
        join_timeout: Settings::JOIN_TIMEOUT,
        stays_learner: false,
        wants_no_group: false,
        keep_format: false,
        name: "fill".to_owned(),
        region: String::new(),
        zone: String::new(),
        admin: String::new(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    })
}
