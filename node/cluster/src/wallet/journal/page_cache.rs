//! Decides whether the unflushed records of an earlier run can have been lost. They are in the kernel's page cache, so
//! they outlive a process, but neither a reboot nor the unmounting of a disk that has failed.

use std::path::Path;

use tollgate_ratelimit::journal::{self, BootId, JournalError, Replayed};
use tollgate_runtime::machine;

/// Identifies the page cache that holds `directory`: the machine's boot, and the mount where that is known.
pub(super) fn id(boot: BootId, directory: &Path) -> BootId {
    let mount = machine::mount_id(directory).unwrap_or(0);
    BootId((u128::from_be_bytes(boot.0) ^ u128::from(mount)).to_be_bytes())
}

/// Replays a journal of `directory`. It is complete only if it was closed, or written through the same page cache.
pub(super) fn replay(bytes: &[u8], boot: BootId, directory: &Path) -> Result<Replayed, JournalError> {
    let replayed = journal::replay(bytes, id(boot, directory))?;
    // Releases up to 0.3.0 stored only the boot.
    if !replayed.complete && replayed.opened().boot == boot {
        return journal::replay(bytes, boot);
    }
    Ok(replayed)
}
