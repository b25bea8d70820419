//! Reads the free disk space, and manages file descriptors, which connections and the Raft log both need.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Upper bound for the open-file limit; more than any node needs.
const MAX_OPEN_FILES: u64 = 1 << 20;

/// Raises the soft open-file limit to the hard limit and returns the result. Many systems default to 1,024.
pub fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let soft_limit = current.unwrap_or(MAX_OPEN_FILES);
    let cap = crate::machine::open_files_cap().unwrap_or(MAX_OPEN_FILES);
    let target = maximum.unwrap_or(cap).min(cap);
    if target <= soft_limit {
        return soft_limit;
    }
    match setrlimit(Resource::Nofile, Rlimit { current: Some(target), maximum }) {
        Ok(()) => target,
        Err(_) => soft_limit,
    }
}

/// A socket that traffic opens. Each kind leaves the last descriptors to what matters more.
#[derive(Clone, Copy, Debug)]
pub enum Socket {
    /// Leaves descriptors for the node's own files and its peers.
    Client,
    /// Also leaves some for new clients, because a pooled connection stays open while it is idle.
    Upstream,
}

impl Socket {
    /// Fails as a full descriptor table does if this socket would take a reserved descriptor.
    pub fn check_room(self) -> io::Result<()> {
        let Some(limit) = getrlimit(Resource::Nofile).current else { return Ok(()) };
        // A new descriptor gets the lowest free number (POSIX, "File Descriptor Allocation").
        let lowest_free = io::stderr().as_fd().try_clone_to_owned()?.as_raw_fd();
        let has_room = u64::from(lowest_free.unsigned_abs()) < limit - self.reserve(limit);
        if has_room { Ok(()) } else { Err(Errno::MFILE.into()) }
    }

    /// How many descriptors stay free. A very low limit has a smaller reserve.
    fn reserve(self, limit: u64) -> u64 {
        let for_files = (limit / 16).min(64);
        match self {
            Self::Client => for_files,
            Self::Upstream => 3 * for_files,
        }
    }
}

/// Whether the process or the machine has run out of file descriptors.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// Returns the free space on the file system that contains `directory`, if known.
pub fn free_bytes(directory: &std::path::Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_open_file_limit_is_raised_to_the_maximum() {
        let raised = raise_limit();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(current.unwrap_or(MAX_OPEN_FILES), raised);
        assert!(raised >= maximum.unwrap_or(MAX_OPEN_FILES).min(MAX_OPEN_FILES));
    }
}
