//! A child process that writes to a log and reports each acknowledged entry until it is killed.

use std::env;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use tollgate_cluster::engine::sled::SledEngine;
use tollgate_cluster::engine::writer::{self, SyncCallback};
use tollgate_cluster::engine::{LogEngine, MetaKey};

use crate::log::bodies::{OWNER, records};

/// The directory of the child's log. If this variable is unset, the process is not a child.
const DIRECTORY: &str = "TOLLGATE_LOG_FOLDER";
const BATCH: &str = "TOLLGATE_LOG_BATCH";
const PURGE: &str = "TOLLGATE_LOG_PURGE";
/// Makes the child rely on sled's own flush.
const BARE: &str = "TOLLGATE_LOG_BARE";
/// The number of entries that a purge retains.
const KEPT: u64 = 400;
/// The number of batches in flight.
const IN_FLIGHT: usize = 8;

/// How a child writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mode {
    /// Entries in one append.
    pub(crate) batch: u64,
    /// Whether old entries are purged.
    pub(crate) purge: Purge,
    /// What it writes to.
    pub(crate) store: Store,
}

/// What a child writes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    /// Our log.
    Log,
    /// Plain sled with its own flush, to show that the tests can detect data loss.
    BareSled,
}

/// Whether old entries are purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purge {
    Never,
    Always,
}

/// The progress that a child has reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChildReport {
    pub(crate) ready: bool,
    /// The last entry that was acknowledged.
    pub(crate) acknowledged: u64,
    /// The last vote that was saved.
    pub(crate) voted: u64,
    /// The log's error. `refused` is the error that the next operation returned.
    pub(crate) failed: Option<String>,
    pub(crate) refused: Option<String>,
}

/// A running child process.
pub(crate) struct Running {
    child: Child,
    report: Arc<Mutex<ChildReport>>,
    reader: JoinHandle<()>,
}

/// Starts a child that writes to an existing log. `limit` is a shell command that limits its file size.
pub(crate) fn run(directory: &Path, mode: Mode, limit: Option<&str>) -> Running {
    let test = env::current_exe().unwrap();
    let mut command = match limit {
        None => Command::new(test),
        Some(limit) => {
            let mut shell = Command::new("sh");
            shell.arg("-c").arg(format!("{limit}; exec \"$0\" \"$@\"")).arg(test);
            shell
        }
    };
    command.args(["--exact", "log::child::writes_until_it_is_killed", "--ignored", "--nocapture"]);
    command.env(DIRECTORY, directory).env(BATCH, mode.batch.to_string());
    if mode.purge == Purge::Always {
        command.env(PURGE, "1");
    }
    if mode.store == Store::BareSled {
        command.env(BARE, "1");
    }
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let report = Arc::new(Mutex::new(ChildReport::default()));
    let shared_report = report.clone();
    let reader = std::thread::spawn(move || {
        lines.map_while(Result::ok).for_each(|line| parse_line(&shared_report, &line));
    });
    Running { child, report, reader }
}

fn parse_line(report: &Mutex<ChildReport>, line: &str) {
    let mut report = report.lock();
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    match word {
        "ready" => report.ready = true,
        "acknowledged" => report.acknowledged = rest.parse().unwrap(),
        "voted" => report.voted = rest.parse().unwrap(),
        "failed" => report.failed = Some(rest.to_owned()),
        "refused" => report.refused = Some(rest.to_owned()),
        // Ignore the output of the test harness.
        _ => {}
    }
}

impl Running {
    /// Returns the progress reported so far.
    pub(crate) fn report(&self) -> ChildReport {
        self.report.lock().clone()
    }

    /// Whether the child has exited.
    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Kills the child with SIGKILL and returns its final report.
    pub(crate) fn kill(mut self) -> ChildReport {
        // The child may have exited already.
        drop(self.child.kill());
        self.child.wait().unwrap();
        self.reader.join().unwrap();
        Arc::try_unwrap(self.report).unwrap().into_inner()
    }
}

#[tokio::test]
#[ignore = "runs as a child process of other tests"]
async fn writes_until_it_is_killed() {
    let Some(directory) = env::var_os(DIRECTORY) else { return };
    let batch: u64 = env::var(BATCH).unwrap().parse().unwrap();
    if env::var_os(BARE).is_some() {
        return write_bare(Path::new(&directory), batch);
    }
    let purges = env::var_os(PURGE).is_some();
    let engine = SledEngine::open(Path::new(&directory), OWNER).unwrap();
    let mut next = engine.range().unwrap().map_or(1, |(_, last)| last + 1);
    let (log, _thread) = writer::start(engine).unwrap();
    let mut vote =
        log.read(MetaKey::Vote).unwrap().map_or(0, |vote| u64::from_le_bytes(vote.try_into().unwrap()));
    print_line("ready");
    let permits = Arc::new(tokio::sync::Semaphore::new(IN_FLIGHT));
    let failed = Arc::new(AtomicBool::new(false));
    let outcome = loop {
        let permit = permits.clone().acquire_owned().await.unwrap();
        let last = next + batch - 1;
        let fails = failed.clone();
        let done: SyncCallback = Box::new(move |outcome: io::Result<()>| {
            match outcome {
                Ok(()) => print_line(&format!("acknowledged {last}")),
                Err(_) => fails.store(true, Ordering::SeqCst),
            }
            drop(permit);
        });
        if let Err(error) = log.append(records(next, last), done).await {
            break error;
        }
        next = last + 1;
        if next % 50 < batch {
            vote += 1;
            if let Err(error) = log.save(MetaKey::Vote, vote.to_le_bytes().to_vec()).await {
                break error;
            }
            print_line(&format!("voted {vote}"));
        }
        if purges && next > KEPT {
            log.purge(next - KEPT).await.ok();
        }
    };
    print_line(&format!("failed {outcome}"));
    let refused = log.save(MetaKey::Vote, (vote + 1).to_le_bytes().to_vec()).await;
    print_line(&refused.map_or_else(|error| format!("refused {error}"), |()| "accepted".to_owned()));
}

fn write_bare(directory: &Path, batch: u64) {
    let db = sled::open(directory.join("bare")).unwrap();
    print_line("ready");
    for next in (1..).step_by(usize::try_from(batch).unwrap()) {
        let mut entries = sled::Batch::default();
        for record in records(next, next + batch - 1) {
            entries.insert(&record.index.to_be_bytes(), record.body);
        }
        db.apply_batch(entries).unwrap();
        db.flush().unwrap();
        print_line(&format!("acknowledged {}", next + batch - 1));
    }
}

/// Writes a line to stdout immediately, bypassing the harness's output capture.
fn print_line(what: &str) {
    let mut out = io::stdout().lock();
    out.write_all(format!("\n{what}\n").as_bytes()).unwrap();
    out.flush().unwrap();
}
