//! Facts about the machine that Linux has in `/proc` and macOS in `sysctl`.

use std::path::Path;
use std::process::Command;

/// The UUID that the kernel generates at each boot. XNU declares its own in `bsd/kern/kern_sysctl.c`.
pub fn boot_id() -> Option<String> {
    if cfg!(target_os = "macos") {
        sysctl("kern.bootsessionuuid")
    } else {
        read("/proc/sys/kernel/random/boot_id")
    }
}

/// A number that changes whenever the disk that holds `path` is mounted anew, but not with a bind mount, such as a
/// container's. It is the inode of `/sys/fs/TYPE/DEVICE`, which ext4, XFS and F2FS create at each mount.
pub fn mount_id(path: &Path) -> Option<u64> {
    use rustix::fs::{major, minor, stat};
    let device = stat(path).ok()?.st_dev;
    let block_device =
        std::fs::read_link(format!("/sys/dev/block/{}:{}", major(device), minor(device))).ok()?;
    let name = block_device.file_name()?;
    let mut types = std::fs::read_dir("/sys/fs").ok()?.flatten();
    types.find_map(|kind| Some(stat(kind.path().join(name)).ok()?.st_ino))
}

/// The machine's host name.
pub fn hostname() -> Option<String> {
    if cfg!(target_os = "macos") { sysctl("kern.hostname") } else { read("/proc/sys/kernel/hostname") }
}

/// The ID of the user that this process runs as.
pub fn user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The cap that macOS puts on a process's open files, even if the hard limit is unlimited.
pub(crate) fn open_files_cap() -> Option<u64> {
    if cfg!(target_os = "macos") { sysctl("kern.maxfilesperproc")?.parse().ok() } else { None }
}

fn read(path: &str) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
}

/// Runs the program, because the system call would need unsafe code. These values are only read at startup.
fn sysctl(name: &str) -> Option<String> {
    let output = Command::new("/usr/sbin/sysctl").args(["-n", name]).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_boot_id_is_a_stable_uuid() {
        let id = boot_id().unwrap();
        assert_eq!(id.split('-').map(str::len).collect::<Vec<_>>(), [8, 4, 4, 4, 12]);
        assert_eq!(boot_id(), Some(id));
    }
}
