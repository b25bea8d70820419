//! The entry point of `real`: one run, or one per seed, optionally in parallel. Each run is a separate process, so that
//! a failed run cannot affect the others.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

use futures_util::stream::{self, StreamExt as _};
use tokio::process::Command;

use super::machine::{self, Signals};
use super::network::signal;
use super::schedule::Kind;
use super::wish::{USAGE, Wish};
use super::{relay, single};

/// The first argument of the packet relay process.
pub(super) const RELAY: &str = "relay";
/// The exit code when the test could not be run.
const UNTRIED: u8 = 2;

/// Runs the command. Exits with 0 if all properties hold, 1 if one is violated, and 2 if the test cannot run.
pub fn main(words: &[String]) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return untried(&error.to_string()),
    };
    let ended = runtime.block_on(async {
        if let [word, nodes] = words
            && word == RELAY
        {
            let nodes = nodes.parse().map_err(|_| "expected the number of nodes")?;
            return relay::run(nodes).await.map(|()| 0);
        }
        let wish = Wish::read(words).map_err(|problem| format!("{problem}\n{USAGE}"))?;
        match single::outside_of() {
            Some(process) => single::inside(&wish, &process).await,
            None => start(wish).await,
        }
    });
    ended.map_or_else(|problem| untried(&problem), ExitCode::from)
}

fn untried(problem: &str) -> ExitCode {
    eprintln!("{problem}");
    ExitCode::from(UNTRIED)
}

async fn start(mut wish: Wish) -> Result<u8, String> {
    machine::can_run()?;
    wish.binary = Some(machine::binary(wish.binary.as_deref())?);
    wish.older = wish.older.map(|older| machine::binary(Some(&older))).transpose()?;
    let asked = wish.faults.clone();
    let possible = machine::possible(asked.as_deref(), wish.older.is_some())?;
    let (first, last) = wish.seeds;
    let process = std::process::id().to_string();
    let out = machine::folder(wish.out.clone(), &process)?;
    if last - first == 1 {
        return single::outside(&wish, &wish.plan(first, &possible), &out).await;
    }
    let mut signals = Signals::new()?;
    let (wish, out, possible) = (&wish, &out, &possible);
    let runs =
        stream::iter(first..last).map(|seed| run(wish, seed, possible, out)).buffer_unordered(wish.at_once);
    let told = runs.fold(Told::default(), |told, ended| async move { told.and(ended) });
    tokio::select! {
        totals = told => {
            println!("{} runs: {} passed, {} failed, {} could not run", totals.all(), totals.whole, totals.broken, totals.untried);
            Ok(u8::from(totals.broken + totals.untried > 0))
        }
        interrupted = signals.any() => Ok(interrupted),
    }
}

/// The number of runs with each result.
#[derive(Clone, Copy, Debug, Default)]
struct Told {
    whole: u64,
    broken: u64,
    untried: u64,
}

impl Told {
    fn and(mut self, ended: Option<i32>) -> Self {
        match ended {
            Some(0) => self.whole += 1,
            Some(1) => self.broken += 1,
            Some(_) | None => self.untried += 1,
        }
        self
    }

    fn all(self) -> u64 {
        self.whole + self.broken + self.untried
    }
}

/// Runs one seed in its own directory. If it passes, only the report and the console output are kept.
async fn run(wish: &Wish, seed: u64, possible: &[Kind], out: &Path) -> Option<i32> {
    let (folder, printed) = (out.join(format!("seed-{seed}")), out.join(format!("seed-{seed}.txt")));
    let args = wish.options(&wish.plan(seed, possible));
    let log = File::create(&printed).ok()?;
    let mut command = Command::new(std::env::current_exe().ok()?);
    command.args(args).arg("--out").arg(&folder).stdin(Stdio::null());
    let mut child = command.stdout(log.try_clone().ok()?).stderr(log).spawn().ok()?;
    // If this future is dropped, the child gets SIGTERM and cleans up.
    let _end = End(child.id()?);
    let code = child.wait().await.ok()?.code();
    let text = fs::read_to_string(&printed).unwrap_or_default();
    let broken: Vec<&str> = text.lines().filter(|line| line.starts_with("BROKEN")).collect();
    println!(
        "seed {seed}: {}",
        match code {
            Some(0) => "holds".to_owned(),
            Some(1) => format!("{}; {}", broken.join(", "), printed.display()),
            _ => format!("could not run: {}", text.lines().last().unwrap_or_default()),
        }
    );
    if code == Some(0) {
        keep_page(&folder);
    }
    code
}

struct End(u32);

impl Drop for End {
    fn drop(&mut self) {
        let _it_may_have_ended = signal("-TERM", &self.0.to_string());
    }
}

fn keep_page(folder: &Path) {
    let others = |entry: &PathBuf| entry.file_name().is_none_or(|name| name != "report.html");
    let entries = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in entries.filter(others) {
        let _left_for_who_looks =
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
}
