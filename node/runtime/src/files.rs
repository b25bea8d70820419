//! Reads the free disk space and raises the open-file limit. Connections and the Raft log both need file descriptors.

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
