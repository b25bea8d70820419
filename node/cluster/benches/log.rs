//! Benchmarks durable appends to the Raft log against a plain file with `fdatasync`. Both are measured in the same run,
//! so that load on the machine affects both.
//!
//! ```sh
//! cargo bench -p tollgate-cluster --bench log            # in the system's temporary directory
//! TMPDIR=/data cargo bench -p tollgate-cluster --bench log
//! ```

use std::fs::{self, File};
use std::io::{self, Write};
use std::time::{Duration, Instant};

use tollgate_cluster::engine::sled::{Owner, SledEngine};
use tollgate_cluster::engine::writer::{self, Log, SyncCallback};
use tollgate_cluster::engine::{LogEngine, Record};

const ENTRY_BYTES: usize = 512;
const BATCHES: [u64; 3] = [1, 16, 128];
const ROUNDS: usize = 5;
const ROUND_DURATION: Duration = Duration::from_secs(1);
/// The time unit of `/proc/self/stat` (`USER_HZ`) on Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// Takes the first index and the batch size, appends the batch, and returns when it is durable.
type Append = Box<dyn FnMut(u64, u64) -> io::Result<()>>;

#[derive(Clone, Copy, Default)]
struct Measurement {
    entries: f64,
    seconds: f64,
    cpu_seconds: f64,
    median_ms: f64,
}

fn main() -> io::Result<()> {
    let directory = tempfile::tempdir()?;
    println!("{ENTRY_BYTES}-byte entries, synced after each batch, in {}\n", directory.path().display());
    println!(
        "{:<34} {:>6} {:>11} {:>6} {:>9} {:>13}",
        "", "batch", "entries/s", "ratio", "p50 ms", "CPU us/entry"
    );
    for batch in BATCHES {
        let path_for = |name: &str| directory.path().join(format!("{name}-{batch}"));
        let (log, thread) = writer::start(new_engine(&path_for("log"))?)?;
        let variants = [
            plain_file(&path_for("plain"))?,
            on_engine(new_engine(&path_for("engine"))?),
            through_writer(log)?,
        ];
        let mut variants = variants.map(|append| (append, 1, Vec::new()));
        for _round in 0..ROUNDS {
            // Interleave the variants, so that a load spike does not affect only one of them.
            for (append, next, measurements) in &mut variants {
                measurements.push(measure(append, next, batch)?);
            }
        }
        let [plain, engine, writer] = variants.map(|(_, _, measurements)| median(measurements));
        print("plain append + fdatasync", batch, plain, plain);
        print("SledEngine", batch, engine, plain);
        print("SledEngine behind the writer", batch, writer, plain);
        drop(thread);
    }
    Ok(())
}

fn plain_file(path: &std::path::Path) -> io::Result<Append> {
    let mut file = File::create(path)?;
    Ok(Box::new(move |first, batch| {
        let bytes: Vec<u8> = entries(first, batch).into_iter().flat_map(|record| record.body).collect();
        file.write_all(&bytes)?;
        file.sync_data()
    }))
}

fn on_engine(mut engine: SledEngine) -> Append {
    Box::new(move |first, batch| engine.append(&entries(first, batch)).and_then(|()| engine.sync()))
}

fn through_writer(log: Log) -> io::Result<Append> {
    let runtime = tokio::runtime::Builder::new_current_thread().build()?;
    Ok(Box::new(move |first, batch| {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let done: SyncCallback = Box::new(move |result| drop(sender.send(result)));
        runtime.block_on(async {
            log.append(entries(first, batch), done).await?;
            receiver.await.map_err(io::Error::other)?
        })
    }))
}

fn new_engine(directory: &std::path::Path) -> io::Result<SledEngine> {
    SledEngine::create(directory, Owner { cluster: 1, node: 1 }).map_err(io::Error::other)
}

fn entries(first: u64, batch: u64) -> Vec<Record> {
    let body = |index: u64| index.to_le_bytes().repeat(ENTRY_BYTES / 8);
    (first..first + batch).map(|index| Record { index, body: body(index) }).collect()
}

/// Measures one round. Appends from index `next` and advances it.
fn measure(append: &mut Append, next: &mut u64, batch: u64) -> io::Result<Measurement> {
    let started = Instant::now();
    let cpu = cpu_seconds()?;
    let mut latencies = Vec::new();
    while started.elapsed() < ROUND_DURATION {
        let append_started = Instant::now();
        append(*next, batch)?;
        latencies.push(append_started.elapsed());
        *next += batch;
    }
    latencies.sort();
    Ok(Measurement {
        entries: to_f64(latencies.len()) * to_f64(usize::try_from(batch).unwrap_or(usize::MAX)),
        seconds: started.elapsed().as_secs_f64(),
        cpu_seconds: cpu_seconds()? - cpu,
        median_ms: latencies[latencies.len() / 2].as_secs_f64() * 1e3,
    })
}

/// Returns the round with the median throughput.
fn median(mut rounds: Vec<Measurement>) -> Measurement {
    rounds.sort_by(|one, other| (one.entries / one.seconds).total_cmp(&(other.entries / other.seconds)));
    rounds[rounds.len() / 2]
}

fn print(name: &str, batch: u64, measurement: Measurement, base: Measurement) {
    let rate = measurement.entries / measurement.seconds;
    let ratio = rate / (base.entries / base.seconds);
    let cpu = measurement.cpu_seconds / measurement.entries * 1e6;
    println!("{name:<34} {batch:>6} {rate:>11.0} {ratio:>6.2} {:>9.2} {cpu:>13.1}", measurement.median_ms);
}

#[expect(clippy::cast_precision_loss, reason = "the counts stay far below 2^52")]
fn to_f64(number: usize) -> f64 {
    number as f64
}

/// Returns the CPU time that all threads of this process have used.
fn cpu_seconds() -> io::Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks: f64 = fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    Ok(ticks / TICKS_PER_SECOND)
}
