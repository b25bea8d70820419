//! Machine faults: wrong clocks, full, slow and failing disks, and truncated files.
//!
//! `targets` lists the indexes of the affected nodes, and the deadline is the time at which the fault is repaired. A
//! function returns `DONE` once it has injected and repaired its fault, and `Ok(None)` if it skipped the fault.
//!
//! `Fleet::node` locks a node, and waits while another fault has it locked. If the deadline passes during that wait,
//! the fault is skipped.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};

use super::{DONE, Deadline, FaultResult, LOST_DATA};
use crate::real::fleet::{Fleet, Node, id_of};
use crate::real::hosts::Version;
use crate::real::hosts::admin_json;
use crate::real::schedule::DataFile;

const DAY_S: i64 = 86_400;
/// A node that cannot start exits within this time.
const EXIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The longest time for which such a node tries to report its journal.
const REPORT_TIMEOUT: Duration = Duration::from_secs(18);
/// The time allowed for the cluster to forget a lost node.
const FORGET_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of bytes that a truncation cuts from the end of the Raft log, and of the journal.
const LOST_LOG_BYTES: u64 = 3_000;
const LOST_JOURNAL_BYTES: u64 = 20;

/// Shifts the targets' wall clocks until the deadline.
pub(super) async fn shift_clocks(
    fleet: &Fleet,
    ahead_s: i64,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    targets.iter().try_for_each(|index| fleet.testbed.set_clock(*index, ahead_s))?;
    deadline.wait().await;
    targets.iter().try_for_each(|index| fleet.testbed.set_clock(*index, 0))?;
    DONE
}

/// Kills a node and starts it with its wall clock a day ahead. The clock is corrected at the deadline, but not before
/// the node is ready. Skips a node that runs the older version, which may not compare its clock with its peers'.
pub(super) async fn boot_ahead(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        let mut node = fleet.node(*index).await;
        if deadline.has_passed() || node.version == Version::Older {
            return Ok(None);
        }
        node.kill().await?;
        node.start_ahead(&fleet.testbed, DAY_S)?;
        node.wait_until_ready().await;
        deadline.wait().await;
        fleet.testbed.set_clock(*index, 0)?;
    }
    DONE
}

/// Fills the targets' disks until the deadline. The nodes must recover without intervention.
pub(super) async fn fill_disks(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        fleet.disks[*index].fill();
    }
    deadline.wait().await;
    targets.iter().try_for_each(|index| fleet.disks[*index].free_space())?;
    DONE
}

/// Delays each flush of the targets' current processes until the deadline.
pub(super) async fn slow_down_disks(
    fleet: &Fleet,
    delay: Duration,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    // `slow_disks` controls a library that is preloaded into the nodes, and only if the run enables this fault.
    let Some(disks) = &fleet.testbed.slow_disks else { return Ok(None) };
    let pids: Vec<u32> = targets.iter().filter_map(|index| fleet.pid(*index)).collect();
    for pid in &pids {
        disks.delay_process(*pid, delay);
    }
    deadline.wait().await;
    for pid in &pids {
        disks.delay_process(*pid, Duration::ZERO);
    }
    DONE
}

/// Makes a disk fail until the deadline, then stops the node and repairs the disk as an operator would.
pub(super) async fn fail_disks(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        let mut node = fleet.node(*index).await;
        if deadline.has_passed() {
            return Ok(None);
        }
        fleet.disks[*index].fail();
        deadline.wait().await;
        node.kill().await?;
        fleet.disks[*index].repair()?;
        restart_or_replace(fleet, &mut node, *index).await?;
    }
    // Writes that the disk rejected are lost.
    LOST_DATA
}

/// Kills a node, truncates one of its files, and restarts it.
pub(super) async fn corrupt_and_restart(
    fleet: &Fleet,
    kind: DataFile,
    targets: &[usize],
    deadline: Deadline,
) -> FaultResult {
    for index in targets {
        let mut node = fleet.node(*index).await;
        if deadline.has_passed() {
            return Ok(None);
        }
        node.kill().await?;
        truncate_newest(&fleet.testbed.data(*index), kind)?;
        restart_or_replace(fleet, &mut node, *index).await?;
    }
    deadline.wait().await;
    LOST_DATA
}

/// Restarts a node. If the node rejects its data and exits, it is replaced, as its error message instructs.
async fn restart_or_replace(fleet: &Fleet, node: &mut Node, index: usize) -> Result<(), String> {
    node.start(&fleet.testbed)?;
    // A node that rejects its data first tries to report its journal, and has no status meanwhile.
    let deadline = Instant::now() + REPORT_TIMEOUT;
    while !node.exits_within(EXIT_TIMEOUT).await {
        if Instant::now() > deadline || !admin_json(index, "/v1/status").await.is_null() {
            return Ok(());
        }
    }
    println!("          node-{index} cannot start with this data and is being replaced");
    let deadline = Instant::now() + FORGET_TIMEOUT;
    while let Err(reason) = forget(fleet, index).await {
        if Instant::now() > deadline {
            return Err(format!("cannot remove node-{index} from the cluster: {reason}"));
        }
        sleep(Duration::from_secs(1)).await;
    }
    node.replace(&fleet.testbed)
}

/// Asks another node to remove the node at `index` from the cluster.
async fn forget(fleet: &Fleet, index: usize) -> Result<(), String> {
    let other = (index + 1) % fleet.testbed.nodes;
    let id = id_of(index, other).await.ok_or("the node is not in the member list")?;
    fleet.testbed.command(other, &["forget", &id.to_string()]).await
}

/// Truncates the newest file of the given kind, if there is one.
fn truncate_newest(data: &Path, kind: DataFile) -> Result<(), String> {
    let location = match kind {
        DataFile::Log => "log/sled/db",
        DataFile::Journal => "journal",
        DataFile::Snapshot => "snapshots",
    };
    let Some(path) = newest_file(&data.join(location)) else { return Ok(()) };
    let truncated = File::options().write(true).open(&path).and_then(|file| {
        let length = file.metadata()?.len();
        let lost_bytes = match kind {
            DataFile::Log => LOST_LOG_BYTES,
            DataFile::Journal => LOST_JOURNAL_BYTES,
            DataFile::Snapshot => length / 2,
        };
        file.set_len(length.saturating_sub(lost_bytes))
    });
    truncated.map_err(|error| format!("{}: {error}", path.display()))
}

/// The most recently modified file in the directory `path`, or `path` itself if it is a file.
fn newest_file(path: &Path) -> Option<PathBuf> {
    if path.is_file() {
        return Some(path.to_owned());
    }
    let modified_at = |path: &PathBuf| {
        let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
        modified.unwrap_or(SystemTime::UNIX_EPOCH)
    };
    let files = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path());
    files.filter(|path| path.is_file()).max_by_key(modified_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_file_is_truncated() {
        let directory = std::env::temp_dir().join(format!("tollgate-torn-{}", std::process::id()));
        let journal = directory.join("journal");
        fs::create_dir_all(&journal).expect("a directory");
        fs::write(journal.join("2"), [0; 100]).expect("a file");
        let older = File::options().write(true).create_new(true).open(journal.join("3")).expect("a file");
        older.set_modified(SystemTime::UNIX_EPOCH).expect("a time");
        truncate_newest(&directory, DataFile::Journal).expect("a shorter file");
        truncate_newest(&directory, DataFile::Snapshot).expect("a missing file is ignored");
        let length = fs::metadata(journal.join("2")).expect("the file exists").len();
        fs::remove_dir_all(&directory).expect("the directory is removed");
        assert_eq!(length, 80);
    }
}
