//! A log file holds up to an hour of one ContentLog. On disk it has three parts: the entries, an index of them, and
//! the number of entries that were exported.
//!
//! The name of a log file has the settings that it was written with, so it expires even if its ContentLog is gone.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ring::digest::{SHA256, digest};
use tollgate_crds::ContentLog;
use tollgate_ratelimit::time::HOUR_MS;

use crate::bundle::Origin;
use crate::disk;

// The extensions of the three parts.
const ENTRIES: &str = "entries";
const INDEX: &str = "index";
const EXPORTED: &str = "exported";
/// The entries come last, because `list` finds a log file by them. An interrupted deletion can then be repeated, and an
/// inherited file is not found before its other parts are there.
const PARTS: [&str; 3] = [INDEX, EXPORTED, ENTRIES];

/// The size of a locator in the index: the hash of the request ID, the offset and the length.
const LOCATOR_BYTES: usize = 8 + 8 + 4;

/// A log file, as its path `NAMESPACE/NAME/START_MS-RETENTION_MS-FLAGS` describes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogFile {
    pub(super) start_ms: u64,
    /// The ContentLog, as `namespace/name`.
    pub(super) policy: String,
    /// 0 if the ContentLog had no retention.
    pub(super) retention_ms: u64,
    /// Whether the ContentLog had `onFull: Refuse`.
    pub(super) is_required: bool,
    /// Whether the ContentLog had `export`.
    pub(super) is_exported: bool,
    /// The node that wrote the file, if it is inherited.
    pub(super) origin: Option<Origin>,
    directory: PathBuf,
}

/// An item of the index: the position of one entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Locator {
    /// The hash of the request ID.
    pub(super) hash: [u8; 8],
    pub(super) offset: u64,
    pub(super) length: usize,
}

/// A log file that is open for writing.
pub(super) struct Appender {
    pub(super) log_file: LogFile,
    entries: File,
    index: File,
    /// The size of the entries so far, which is the offset of the next one.
    pub(super) bytes: u64,
}

impl LogFile {
    pub(super) fn new(root: &Path, policy: &ContentLog, start_ms: u64) -> Self {
        let ContentLog { name, retention, is_required, is_exported, .. } = policy;
        Self {
            start_ms,
            policy: name.to_string(),
            retention_ms: retention.map_or(0, millis),
            is_required: *is_required,
            is_exported: *is_exported,
            origin: None,
            directory: root.join(&**name),
        }
    }

    /// All log files and the sizes of their entries, oldest first.
    pub(super) fn list(root: &Path) -> Vec<(Self, u64)> {
        let mut all = Vec::new();
        for (namespace, _) in disk::entries(root) {
            for (name, _) in disk::entries(&root.join(&namespace)) {
                let policy = format!("{namespace}/{name}");
                let directory = root.join(&policy);
                for (file_name, bytes) in disk::entries(&directory) {
                    if let Some(log_file) = Self::parse(&directory, &policy, &file_name) {
                        all.push((log_file, bytes));
                    }
                }
            }
        }
        all.sort();
        all
    }

    /// Parses the name of a file of entries. Returns `None` for any other file.
    fn parse(directory: &Path, policy: &str, file_name: &str) -> Option<Self> {
        let (start, origin) = Origin::split(file_name.strip_suffix(ENTRIES)?.strip_suffix('.')?)?;
        let mut parts = start.split('-');
        let start_ms = parts.next()?.parse().ok()?;
        let retention_ms = parts.next()?.parse().ok()?;
        let flags = parts.next()?;
        Some(Self {
            start_ms,
            policy: policy.to_owned(),
            retention_ms,
            is_required: flags.contains('r'),
            is_exported: flags.contains('e'),
            origin,
            directory: directory.to_owned(),
        })
    }

    /// Parses what [`Self::relative_name`] returns. The result is always within `root`.
    pub(super) fn from_relative_name(root: &Path, relative_name: &str) -> Option<Self> {
        let (policy, file_name) = relative_name.rsplit_once('/')?;
        let (namespace, name) = policy.split_once('/')?;
        let is_directory_name = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('/');
        if !is_directory_name(namespace) || !is_directory_name(name) {
            return None;
        }
        Self::parse(&root.join(policy), policy, file_name)
    }

    /// The path of the entries, relative to the store's directory.
    pub(super) fn relative_name(&self) -> String {
        format!("{}/{}", self.policy, self.file_name(ENTRIES))
    }

    /// The paths of all parts.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        PARTS.iter().map(|part| self.path(part)).collect()
    }

    /// The time from which no more entries are added. A file is deleted as a whole, so it covers at most a quarter of
    /// its retention, which bounds how long its first entry stays on disk after it expires.
    pub(super) fn end_ms(&self) -> u64 {
        self.start_ms.saturating_add(HOUR_MS.min(self.retention_ms / 4))
    }

    pub(super) fn create(self) -> io::Result<Appender> {
        disk::create_directory(&self.directory)?;
        let entries = File::create_new(self.path(ENTRIES));
        let index = File::create_new(self.path(INDEX));
        Ok(Appender { entries: entries?, index: index?, log_file: self, bytes: 0 })
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        for part in PARTS {
            disk::unless_deleted(fs::remove_file(self.path(part)))?;
        }
        Ok(())
    }

    /// Reads the index, skipping the locators before `first`.
    pub(super) fn locators(&self, first: usize) -> io::Result<impl Iterator<Item = Locator> + use<>> {
        let index = disk::unless_deleted(fs::read(self.path(INDEX)))?;
        let count = index.len() / LOCATOR_BYTES;
        Ok((first..count).filter_map(move |number| Locator::parse(&index[number * LOCATOR_BYTES..])))
    }

    /// Opens the entries, for reading or erasing them.
    pub(super) fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(self.path(ENTRIES))
    }

    /// Whether the file's ContentLog wants an export, and some entries have not been exported yet.
    pub(super) fn awaits_export(&self) -> bool {
        self.is_exported && self.first_unexported().is_some()
    }

    /// The index of the first entry that has not been exported, if there is one.
    pub(super) fn first_unexported(&self) -> Option<usize> {
        let text = fs::read_to_string(self.path(EXPORTED)).unwrap_or_default();
        let exported: usize = text.parse().unwrap_or(0);

        let index_bytes = fs::metadata(self.path(INDEX)).ok()?.len();
        let has_more = index_bytes >= ((exported + 1) * LOCATOR_BYTES) as u64;
        has_more.then_some(exported)
    }

    /// Records that the first `count` entries have been exported.
    pub(super) fn set_exported(&self, count: usize) -> io::Result<()> {
        let partial = self.directory.join("partial");
        fs::write(&partial, count.to_string())?;
        fs::rename(partial, self.path(EXPORTED))
    }

    fn path(&self, part: &str) -> PathBuf {
        self.directory.join(self.file_name(part))
    }

    fn file_name(&self, part: &str) -> String {
        let required = if self.is_required { "r" } else { "" };
        let exported = if self.is_exported { "e" } else { "" };
        let origin = self.origin.as_ref().map_or_default(Origin::suffix);
        format!("{}-{}-{required}{exported}{origin}.{part}", self.start_ms, self.retention_ms)
    }
}

impl Locator {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (hash, rest) = bytes.split_first_chunk()?;
        let (offset, rest) = rest.split_first_chunk()?;
        let length = rest.first_chunk()?;
        Some(Self {
            hash: *hash,
            offset: u64::from_le_bytes(*offset),
            length: u32::from_le_bytes(*length) as usize,
        })
    }

    pub(super) fn hash_of(request_id: &str) -> [u8; 8] {
        *digest(&SHA256, request_id.as_bytes()).as_ref().first_chunk().expect("a digest has 32 bytes")
    }

    /// Reads up to `max_bytes` from the start of the entry. The result is empty if a crash has lost the entry.
    pub(super) fn read(self, file: &File, max_bytes: usize) -> io::Result<Vec<u8>> {
        let is_there = self.offset.saturating_add(self.length as u64) <= file.metadata()?.len();
        let mut entry = vec![0; if is_there { self.length.min(max_bytes) } else { 0 }];
        file.read_exact_at(&mut entry, self.offset)?;
        Ok(entry)
    }
}

impl Appender {
    /// Writes an entry and its locator. An error may leave a partial entry, so the appender must then be dropped.
    pub(super) fn append(&mut self, request_id: &str, entry: &[u8]) -> io::Result<()> {
        let length = u32::try_from(entry.len()).map_err(io::Error::other)?;
        self.entries.write_all(entry)?;

        let locator =
            [&Locator::hash_of(request_id)[..], &self.bytes.to_le_bytes(), &length.to_le_bytes()].concat();
        self.index.write_all(&locator)?;
        self.bytes += u64::from(length);
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.entries.sync_data().and_then(|()| self.index.sync_data())
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
