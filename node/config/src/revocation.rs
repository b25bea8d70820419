//! Local revocations: API keys that an operator revoked while the cluster leader was unreachable.
//!
//! They cannot be written to the replicated state, so each node keeps them in a file. The publisher disables these keys
//! in every configuration that it publishes. `admin::revocation` spreads the list to other nodes and commits it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const FILE: &str = "revocations.json";
/// The whole list must fit into one response to another node.
const MAX_REVOCATIONS: usize = 500;

/// One revoked key. It is stored and sent as JSON, so new fields need a default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    /// The key's hash, as in a Consumer. It identifies the key, because a name can be reused. Never log it.
    pub hash: String,
    /// A revision of the resource store that has the key. A node with an older revision may not know the key yet.
    pub revision: u64,
    /// The operator, for the audit log.
    pub by: String,
    /// The name of the node that the operator called.
    pub node: String,
    /// When the key was revoked, in Unix milliseconds.
    pub at_ms: u64,
}

/// A request to another node. The response is a `Result` with a message as its error.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RevocationRequest {
    /// Stores a revocation. Succeeds once the node rejects the key.
    Add(Revocation),
    /// Returns the node's revocations.
    List,
    /// Succeeds once the node serves this revision of the resource store, or a later one.
    Confirm(u64),
}

/// This node's revocations.
pub struct RevocationList {
    data: PathBuf,
    entries: watch::Sender<Vec<Revocation>>,
    /// Serializes updates, so that the file ends up with the newest list.
    writer: Mutex<()>,
}

/// Why the list cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum RevocationError {
    #[error(
        "cannot read the revoked API keys in {}: {source}; remove the file to start with only the revocations that \
         other nodes have",
        path.display()
    )]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("the limit of {MAX_REVOCATIONS} local revocations is reached")]
    Full,
}

impl RevocationList {
    /// Reads the list from the data directory. An unreadable file is an error, because ignoring it would enable keys.
    pub(crate) fn open(data: &Path) -> Result<Self, RevocationError> {
        let path = data.join(FILE);
        let entries: io::Result<Vec<Revocation>> = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(io::Error::from),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        };
        let entries = entries.map_err(|source| RevocationError::Read { path, source })?;
        Ok(Self { data: data.to_owned(), entries: watch::Sender::new(entries), writer: Mutex::default() })
    }

    pub fn all(&self) -> Vec<Revocation> {
        self.entries.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Vec<Revocation>> {
        self.entries.subscribe()
    }

    /// Adds revocations durably. If the file cannot be written, they still apply until this node restarts.
    pub fn add(&self, revocations: &[Revocation]) -> Result<(), RevocationError> {
        let mut is_full = false;
        self.update(|entries| {
            for revocation in revocations {
                if entries.iter().any(|known| known.hash == revocation.hash) {
                    continue;
                }
                is_full = entries.len() >= MAX_REVOCATIONS;
                if is_full {
                    break;
                }
                entries.push(revocation.clone());
            }
        })?;
        if is_full { Err(RevocationError::Full) } else { Ok(()) }
    }

    /// Removes the revocations that match.
    pub fn remove(&self, matches: impl Fn(&Revocation) -> bool) -> Result<(), RevocationError> {
        let has_match = self.entries.borrow().iter().any(&matches);
        if has_match { self.update(|entries| entries.retain(|entry| !matches(entry))) } else { Ok(()) }
    }

    fn update(&self, change: impl FnOnce(&mut Vec<Revocation>)) -> Result<(), RevocationError> {
        let _writer = self.writer.lock();
        self.entries.send_modify(change);
        let path = self.data.join(FILE);
        self.write().map_err(|source| RevocationError::Write { path, source })
    }

    fn write(&self) -> io::Result<()> {
        crate::local_file::replace(&self.data, FILE, &serde_json::to_vec(&self.all())?)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn revocation(number: usize) -> Revocation {
        let hash = format!("sha256:{number:064x}");
        Revocation { hash, revision: 7, by: "ops".to_owned(), node: "a".to_owned(), at_ms: 1 }
    }

    #[test]
    fn the_list_survives_a_restart_in_a_private_file() {
        let data = tempfile::tempdir().unwrap();
        let list = RevocationList::open(data.path()).unwrap();
        list.add(&[revocation(1), revocation(2), revocation(3)]).unwrap();
        list.add(&[Revocation { at_ms: 2, ..revocation(1) }]).unwrap();
        list.remove(|entry| *entry == revocation(2)).unwrap();
        assert_eq!(RevocationList::open(data.path()).unwrap().all(), [revocation(1), revocation(3)]);

        let path = data.path().join(FILE);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(&path, "[{").unwrap();
        assert!(RevocationList::open(data.path()).is_err_and(|error| error.to_string().contains(FILE)));
    }

    #[test]
    fn the_list_is_bounded() {
        let data = tempfile::tempdir().unwrap();
        let list = RevocationList::open(data.path()).unwrap();
        let too_many: Vec<Revocation> = (0..=MAX_REVOCATIONS).map(revocation).collect();
        assert!(list.add(&too_many).unwrap_err().to_string().contains("limit"));
        assert_eq!(list.all(), too_many[..MAX_REVOCATIONS]);
        list.add(&[revocation(0)]).unwrap();
    }

    #[test]
    fn a_revocation_applies_even_if_it_cannot_be_stored() {
        let data = tempfile::tempdir().unwrap();
        let list = RevocationList::open(&data.path().join("missing")).unwrap();
        assert!(list.add(&[revocation(1)]).unwrap_err().to_string().contains("cannot write"));
        assert_eq!(list.all(), [revocation(1)]);
    }
}
