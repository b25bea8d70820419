//! Prepares a data directory from a backup.
//!
//! The file `restored` is empty while the restore runs, so that no node starts from half of it. It then holds the state
//! until the node's first start, which knows the node's name and address and turns the file into a Raft snapshot.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::time::SystemTime;

use super::Backup;
use crate::consensus::seed;
use crate::identity::ClusterId;
use crate::identity::directory::Directory;
use crate::identity::node_identity::NodeIdentity;
use crate::identity::wrapping::Wrapping;
use crate::state::State;
use crate::state::history::AuditEntry;
use crate::state::nodes::{FIRST_NODE, Member};
use crate::state::snapshot::Restored;

const RESTORED: &str = "restored";
/// A directory with only these entries counts as empty. A new file system has `lost+found`.
const IGNORED: [&str; 2] = ["lock", "lost+found"];

/// A locked data directory that is being restored.
pub struct RestoreDirectory(Directory);

impl RestoreDirectory {
    /// Locks a directory that is empty, or that holds only an unfinished restore.
    pub fn begin(path: &Path) -> Result<Self, String> {
        let is_unfinished = fs::metadata(path.join(RESTORED)).is_ok_and(|file| file.len() == 0);
        if !is_unfinished && has_contents(path) {
            return Err(format!("{} is not empty: restore into a new or empty directory", path.display()));
        }
        let directory = Directory::open(path).map_err(|error| error.to_string())?;
        directory.replace(RESTORED, &[]).map_err(|error| error.to_string())?;
        Ok(Self(directory))
    }

    /// Sets the key that protects the new cluster's keys on this disk.
    #[must_use]
    pub fn with_wrapping(self, wrapping: Wrapping) -> Self {
        Self(self.0.with_wrapping(wrapping))
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Creates the identity of a new cluster's first node, and stores the state for its first start. Adds `entry` to
    /// the audit log. Returns the new cluster's ID.
    pub fn finish(self, mut backup: Backup, entry: &AuditEntry) -> Result<ClusterId, String> {
        let identity = NodeIdentity::bootstrap(self.0, FIRST_NODE, SystemTime::now())
            .map_err(|error| error.to_string())?;
        let cluster = identity.name().cluster;
        let secrets = identity.initial_secrets().map_err(|error| error.to_string())?;
        backup.reencrypt(cluster, identity.secret().clone())?;
        backup.state.move_to_cluster(cluster.bytes(), secrets, entry);
        identity.directory().replace(RESTORED, &backup.snapshot()?).map_err(|error| error.to_string())?;
        Ok(cluster)
    }
}

/// Whether the directory has an entry that is not in `IGNORED`. A directory that cannot be read has none.
fn has_contents(path: &Path) -> bool {
    let Ok(entries) = fs::read_dir(path) else { return false };
    let mut names = entries.flatten().map(|entry| entry.file_name());
    names.any(|name| IGNORED.iter().all(|ignored| name != *ignored))
}

/// If the directory was just restored, creates its Raft log and first snapshot. Can be repeated after a crash.
pub(crate) fn prepare_first_start(directory: &Directory, member: &Member) -> Result<(), String> {
    let data = directory.path();
    let path = directory.path().join(RESTORED);
    let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(&error)),
    };
    if file.metadata().is_ok_and(|file| file.len() == 0) {
        return Err(format!(
            "the restore into {} did not finish: run `tollgate restore` again, or empty the directory to start without the backup",
            data.display()
        ));
    }

    // The random number only seeds an in-memory hash index. `position` is the backup's log index, as 8 bytes.
    let Restored { mut state, position } =
        State::read(BufReader::new(file), rand::random()).map_err(|error| failed(&error))?;
    let index = <[u8; 8]>::try_from(position).map_err(|_| failed(&"invalid log index"))?;
    state.register_first(member.clone()).map_err(|error| error.to_string())?;
    seed::create(data, state, u64::from_le_bytes(index), member).map_err(|error| error.to_string())?;

    // The removal must be durable before Raft writes to the log.
    fs::remove_file(&path).and_then(|()| File::open(data)?.sync_all()).map_err(|error| failed(&error))?;
    tracing::info!("starting a new cluster from the restored state");
    Ok(())
}
