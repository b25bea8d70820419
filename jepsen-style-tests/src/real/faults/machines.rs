//! Machine faults: clock jumps, full and failing disks, and truncated files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep};

use super::{Did, Until};
use crate::real::fleet::{Fleet, Node, id_of};
use crate::real::schedule::Part;

const DONE: Result<Option<Did>, String> = Ok(Some(Did { lost_data: false }));
/// A node that cannot start exits within this time.
const GIVES_UP: Duration = Duration::from_secs(4);
/// The time allowed for the cluster to forget a lost node.
const FORGET: Duration = Duration::from_secs(30);

/// Shifts the targets' wall clocks until the deadline.
pub(super) async fn jump(
    fleet: &Fleet,
    ahead_s: i64,
    whom: &[usize],
    until: Until,
) -> Result<Option<Did>, String> {
    whom.iter().try_for_each(|place| fleet.site.set_clock(*place, ahead_s))?;
    until.over().await;
    whom.iter().try_for_each(|place| fleet.site.set_clock(*place, 0))?;
    DONE
}

/// Fills the targets' disks until the deadline. The nodes must recover without intervention.
pub(super) async fn fill(fleet: &Fleet, whom: &[usize], until: Until) -> Result<Option<Did>, String> {
    for place in whom {
        fleet.disks[*place].fill();
    }
    until.over().await;
    whom.iter().try_for_each(|place| fleet.disks[*place].make_room())?;
    DONE
}

/// Makes a disk fail until the deadline, then stops the node and repairs the disk as an operator would.
pub(super) async fn fail(fleet: &Fleet, whom: &[usize], until: Until) -> Result<Option<Did>, String> {
    for place in whom {
        let mut node = fleet.node(*place).await;
        if until.is_over() {
            return Ok(None);
        }
        fleet.disks[*place].fail();
        until.over().await;
        node.kill().await?;
        fleet.disks[*place].repair()?;
        restart_or_replace(fleet, &mut node, *place).await?;
    }
    // Writes that the disk rejected are lost.
    Ok(Some(Did { lost_data: true }))
}

/// Kills a node, truncates one of its files, and restarts it.
pub(super) async fn tear(
    fleet: &Fleet,
    part: Part,
    whom: &[usize],
    until: Until,
) -> Result<Option<Did>, String> {
    for place in whom {
        let mut node = fleet.node(*place).await;
        if until.is_over() {
            return Ok(None);
        }
        node.kill().await?;
        cut_end(&fleet.site.data(*place), part)?;
        restart_or_replace(fleet, &mut node, *place).await?;
    }
    until.over().await;
    Ok(Some(Did { lost_data: true }))
}

/// Restarts a node. If it rejects its data and exits, replaces it, as its error message instructs.
async fn restart_or_replace(fleet: &Fleet, node: &mut Node, place: usize) -> Result<(), String> {
    node.start(&fleet.site)?;
    if !node.ends_within(GIVES_UP).await {
        return Ok(());
    }
    println!("          node-{place} cannot start with this data and is being replaced");
    let deadline = Instant::now() + FORGET;
    while let Err(why) = forget(fleet, place).await {
        if Instant::now() > deadline {
            return Err(format!("cannot remove node-{place} from the cluster: {why}"));
        }
        sleep(Duration::from_secs(1)).await;
    }
    node.replace(&fleet.site)
}

async fn forget(fleet: &Fleet, place: usize) -> Result<(), String> {
    let other = (place + 1) % fleet.site.nodes;
    let id = id_of(place, other).await.ok_or("the node is not in the member list")?;
    fleet.site.command(other, &["forget", &id.to_string()]).await
}

/// Truncates the newest file of the given kind, if there is one.
fn cut_end(data: &Path, part: Part) -> Result<(), String> {
    let (folder, lost): (&str, fn(u64) -> u64) = match part {
        Part::Log => ("log/sled/db", |_| 3_000),
        Part::Journal => ("journal", |_| 20),
        Part::Snapshot => ("snapshots", |length| length / 2),
    };
    let Some(path) = newest(&data.join(folder)) else { return Ok(()) };
    let cut = File::options().write(true).open(&path).and_then(|file| {
        let length = file.metadata()?.len();
        file.set_len(length.saturating_sub(lost(length)))
    });
    cut.map_err(|error| format!("{}: {error}", path.display()))
}

fn newest(path: &Path) -> Option<PathBuf> {
    if path.is_file() {
        return Some(path.to_owned());
    }
    let changed = |path: &PathBuf| {
        let changed = fs::metadata(path).and_then(|data| data.modified());
        changed.unwrap_or(SystemTime::UNIX_EPOCH)
    };
    let files = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path());
    files.filter(|path| path.is_file()).max_by_key(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_file_is_truncated() {
        let folder = std::env::temp_dir().join(format!("tollgate-torn-{}", std::process::id()));
        let journal = folder.join("journal");
        fs::create_dir_all(&journal).expect("a folder");
        fs::write(journal.join("2"), [0; 100]).expect("a file");
        let older = File::options().write(true).create_new(true).open(journal.join("3")).expect("a file");
        older.set_modified(SystemTime::UNIX_EPOCH).expect("a time");
        cut_end(&folder, Part::Journal).expect("a shorter file");
        cut_end(&folder, Part::Snapshot).expect("a missing file is ignored");
        let length = fs::metadata(journal.join("2")).expect("the file exists").len();
        fs::remove_dir_all(&folder).expect("the directory is removed");
        assert_eq!(length, 80);
    }
}
