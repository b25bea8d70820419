//! Small files in the data directory that must survive a crash.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Replaces a file in `directory` atomically. Only its owner can read it.
pub(crate) fn replace(directory: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let path = directory.join(name);
    let temporary = path.with_extension("new");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    File::open(directory)?.sync_all()
}

/// Stores a value that the node can do without. A failure is logged.
pub(crate) fn remember(directory: &Path, name: &str, value: &impl Serialize) {
    let content = postcard::to_vec(value).map_err(io::Error::other);
    if let Err(error) = content.and_then(|content| replace(directory, name, &content)) {
        tracing::warn!("cannot write {}: {error}", directory.join(name).display());
    }
}

/// Reads the value that [`remember`] has stored. A file that cannot be read is logged, and counts as missing.
pub(crate) fn recall<T: DeserializeOwned>(directory: &Path, name: &str) -> Option<T> {
    let path = directory.join(name);
    match fs::read(&path).and_then(|content| postcard::from_bytes(&content).map_err(io::Error::other)) {
        Ok(value) => Some(value),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!("cannot read {}: {error}", path.display());
            None
        }
    }
}
