//! A small disk per node, for disk faults: an ext4 image on a tmpfs. Filling the ext4 file system simulates a full
//! disk. Filling the tmpfs simulates a failing disk: new writes fail although space appears to be free. This
//! works because the image is a sparse file, which needs more space on the tmpfs for each new block.
//!
//! The mounts exist only in the mount namespace of the test process that starts the nodes, and disappear with it.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::network::run;

/// The size of a disk in bytes: several times the data that a node stores under this load.
const SIZE: u64 = 96 << 20;
/// The tmpfs is a little larger than the disk, so that the whole image fits.
const TMPFS_OPTIONS: &str = "size=104m";
/// The name of the file that fills a file system.
const BALLAST: &str = "ballast";

/// One node's disk.
#[derive(Clone, Debug)]
pub(super) struct Disk {
    /// Where the tmpfs that holds the image is mounted.
    backing_dir: PathBuf,
    /// Where the image is mounted. The node keeps its data here.
    mount_point: PathBuf,
}

/// Makes later mounts and unmounts propagate to the mount namespaces of nodes that are already running.
pub(super) fn share_mounts() -> Result<(), String> {
    run("mount", &["--make-rshared", "/"])
}

impl Disk {
    /// Creates a disk and mounts it at `mount_point`.
    pub(super) fn create(mount_point: &Path) -> Result<Self, String> {
        let disk =
            Self { backing_dir: mount_point.with_extension("disk"), mount_point: mount_point.to_owned() };
        let create_dir =
            |path: &Path| fs::create_dir_all(path).map_err(|error| format!("{}: {error}", path.display()));
        create_dir(&disk.backing_dir)?;
        create_dir(&disk.mount_point)?;
        run("mount", &["-t", "tmpfs", "-o", TMPFS_OPTIONS, "tmpfs", &text(&disk.backing_dir)])?;
        let image = disk.image();
        let created = File::create(&image).and_then(|file| file.set_len(SIZE));
        created.map_err(|error| format!("{}: {error}", image.display()))?;
        // `-m 0` reserves no blocks for root.
        run("mkfs.ext4", &["-q", "-F", "-m", "0", &text(&image)])?;
        disk.mount()?;
        Ok(disk)
    }

    /// Uses up all free space.
    pub(super) fn fill(&self) {
        fill(&self.mount_point.join(BALLAST));
    }

    /// Frees the space that `fill` used.
    pub(super) fn free_space(&self) -> Result<(), String> {
        remove(&self.mount_point.join(BALLAST))
    }

    /// Makes new writes fail.
    pub(super) fn fail(&self) {
        fill(&self.backing_dir.join(BALLAST));
    }

    /// Repairs the disk with fsck, as an operator would. The node must be stopped. Earlier writes are preserved.
    pub(super) fn repair(&self) -> Result<(), String> {
        remove(&self.backing_dir.join(BALLAST))?;
        run("umount", &[&text(&self.mount_point)])?;
        // The result is ignored, because fsck also exits with 1 if it corrected errors.
        let _checked = run("fsck.ext4", &["-p", &text(&self.image())]);
        self.mount()
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", &["-o", "loop", &text(&self.image()), &text(&self.mount_point)])
    }

    fn image(&self) -> PathBuf {
        self.backing_dir.join("image")
    }
}

/// Writes to `path` until the file system is full.
fn fill(path: &Path) {
    let Ok(mut file) = File::create(path) else { return };
    // Write 1 MiB at a time until that fails, then 4 KiB, then single bytes.
    for chunk in [vec![1; 1 << 20], vec![1; 1 << 12], vec![1; 1]] {
        while file.write_all(&chunk).is_ok() {}
    }
    let _may_fail_when_full = file.sync_all();
}

/// Removes a file, if it exists.
fn remove(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("{}: {error}", path.display()))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
