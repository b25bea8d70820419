//! Simulates power cuts on Linux. The test file system lives in an image file on a second file system, which is frozen
//! while the image is copied.
//!
//! ```text
//!  log ──▶ ext4 "inner" ──loop──▶ inner.img on ext4 "outer" ──loop──▶ outer.img
//!                                     └─ freeze outer, copy inner.img, thaw: all that the inner disk had received by then
//! ```
//!
//! Needs root and loop devices. The copy contains every block that the inner file system has sent to its disk, synced
//! or not, and nothing that was only in memory. This is the mildest power cut: the drive never loses its cache.

use std::fs::{self, File};
use std::io::{PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

/// The overhead of the outer file system.
const OUTER_BYTES: u64 = 200 << 20;
/// The images are kept in memory if possible, because the machine's own disk is not under test.
const MEMORY: &str = "/dev/shm";
/// Copies the inner disk to `$2`.
const CUT: &str = r#"
    fsfreeze -f "$1/outer" || exit
    cp --sparse=always "$1/outer/inner.img" "$2"; copied=$?
    fsfreeze -u "$1/outer" && exit $copied"#;
/// Waits for the end of its input, then removes the rig. Some of the directories may not be mounted.
const CLEANUP: &str = r#"
    read -r line
    for name in inspected inner outer; do umount -l "$1/$name"; done
    rm -rf "$1""#;

/// Both file systems, mounted.
pub(crate) struct Rig {
    directory: TempDir,
    /// Runs `CLEANUP`, even if the test is killed.
    cleanup: Child,
    /// The input of `cleanup`. A running `CUT` also keeps it open.
    in_use: Option<PipeWriter>,
}

impl Rig {
    /// Mounts a file system of `bytes` bytes. Returns the reason if this machine does not allow that.
    pub(crate) fn new(bytes: u64) -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("root is required to mount a file system".to_owned());
        }
        let directory =
            if Path::new(MEMORY).is_dir() { tempfile::tempdir_in(MEMORY) } else { tempfile::tempdir() };
        let directory = directory.map_err(|error| error.to_string())?;
        let (input, in_use) = std::io::pipe().unwrap();
        let cleanup = script(CLEANUP, directory.path()).stdin(input).stderr(Stdio::null()).spawn().unwrap();
        let rig = Self { directory, cleanup, in_use: Some(in_use) };
        // From here on, dropping `rig` unmounts whatever was mounted.
        make_disk(&rig.path("outer.img"), bytes + OUTER_BYTES)?;
        mount(&rig.path("outer.img"), &rig.path("outer"))?;
        make_disk(&rig.path("outer/inner.img"), bytes)?;
        mount(&rig.path("outer/inner.img"), &rig.inner())?;
        Ok(rig)
    }

    /// Returns the directory that power cuts affect.
    pub(crate) fn inner(&self) -> PathBuf {
        self.path("inner")
    }

    /// Copies the disk's current content to an image file.
    pub(crate) fn cut(&self, number: usize) -> PathBuf {
        let image = self.path(&format!("cut-{number}.img"));
        let in_use = self.in_use.as_ref().unwrap().try_clone().unwrap();
        let output = script(CUT, self.directory.path()).arg(&image).stdin(in_use).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        image
    }

    /// Mounts an image, as after a reboot, and calls `read` with the mount point.
    pub(crate) fn inspect<T>(&self, image: &Path, read: impl FnOnce(&Path) -> T) -> T {
        let at = self.path("inspected");
        mount(image, &at).unwrap();
        let found = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| read(&at)));
        command("umount", &[text(&at)]).unwrap();
        fs::remove_file(image).unwrap();
        found.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.in_use = None;
        drop(self.cleanup.wait());
    }
}

/// A shell script with `directory` as `$1`. It has its own process group, so that Ctrl-C does not stop it: a file
/// system that stays frozen blocks every program that syncs.
fn script(source: &str, directory: &Path) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", source, "sh"]).arg(directory).stdout(Stdio::null()).process_group(0);
    shell
}

fn make_disk(image: &Path, bytes: u64) -> Result<(), String> {
    File::create(image).and_then(|file| file.set_len(bytes)).map_err(|error| error.to_string())?;
    command("mkfs.ext4", &["-q", "-F", text(image)])
}

fn mount(image: &Path, at: &Path) -> Result<(), String> {
    fs::create_dir_all(at).map_err(|error| error.to_string())?;
    command("mount", &["-o", "loop", text(image), text(at)])
}

fn command(name: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(name).args(arguments).output().map_err(|error| format!("{name}: {error}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{name} {}: {stderr}", arguments.join(" "))) }
}

/// Reports that a test was skipped, and what it requires.
pub(crate) fn skip(reason: &str) {
    tollgate_harness::skip::skip(reason, "root, loop devices, mkfs.ext4 and fsfreeze");
}

/// Writes a line to stderr, bypassing the harness's output capture.
pub(crate) fn print_line(what: &str) {
    std::io::stderr().write_all(format!("\n{what}\n").as_bytes()).unwrap();
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a temporary directory has a plain name")
}
