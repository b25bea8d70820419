//! The files of up to an hour of one ContentLog: its entries, an index of them, and how many were exported.
//!
//! A file's name has the settings that it was written with, so it expires even if its ContentLog is gone.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ring::digest::{SHA256, digest};
use tollgate_crds::ContentLog;
use tollgate_ratelimit::time::HOUR_MS;

use crate::disk;

const ENTRIES: &str = "entries";
const INDEX: &str = "index";
const EXPORTED: &str = "exported";
/// The hash of the request ID, the offset and the length.
const SLOT_BYTES: usize = 8 + 8 + 4;

/// A log file, as its path `NAMESPACE/NAME/START_MS-RETENTION_MS-FLAGS` describes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogFile {
    pub(super) start_ms: u64,
    pub(super) policy: String,
    pub(super) retention_ms: u64,
    pub(super) is_required: bool,
    pub(super) is_exported: bool,
    directory: PathBuf,
}

/// Where an entry is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) hash: [u8; 8],
    pub(super) offset: u64,
    pub(super) length: usize,
}

/// A log file that takes entries.
pub(super) struct Appender {
    pub(super) log_file: LogFile,
    entries: File,
    index: File,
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
            directory: root.join(&**name),
        }
    }

    /// All log files and the sizes of their entries, oldest first.
    pub(super) fn list(root: &Path) -> Vec<(Self, u64)> {
        let of_namespace = |(namespace, _): (String, u64)| {
            disk::entries(&root.join(&namespace)).map(move |(name, _)| format!("{namespace}/{name}"))
        };
        let of_policy = |policy: String| {
            let directory = root.join(&policy);
            disk::entries(&directory).filter_map(move |(file, bytes)| {
                let mut parts = file.strip_suffix(ENTRIES)?.strip_suffix('.')?.split('-');
                let start_ms = parts.next()?.parse().ok()?;
                let retention_ms = parts.next()?.parse().ok()?;
                let flags = parts.next()?;
                let is_required = flags.contains('r');
                let is_exported = flags.contains('e');
                Some((
                    Self {
                        start_ms,
                        policy: policy.clone(),
                        retention_ms,
                        is_required,
                        is_exported,
                        directory: directory.clone(),
                    },
                    bytes,
                ))
            })
        };
        let mut all: Vec<_> = disk::entries(root).flat_map(of_namespace).flat_map(of_policy).collect();
        all.sort();
        all
    }

    /// No entry is added from this time on.
    pub(super) fn end_ms(&self) -> u64 {
        self.start_ms + HOUR_MS.min(self.retention_ms / 4)
    }

    pub(super) fn create(self) -> io::Result<Appender> {
        disk::create_directory(&self.directory)?;
        let [entries, index] = [ENTRIES, INDEX].map(|part| File::create_new(self.path(part)));
        Ok(Appender { entries: entries?, index: index?, log_file: self, bytes: 0 })
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        [INDEX, EXPORTED, ENTRIES]
            .into_iter()
            .try_for_each(|part| disk::unless_deleted(fs::remove_file(self.path(part))))
    }

    /// Its slots from the one with the index `first` on.
    pub(super) fn slots(&self, first: usize) -> io::Result<impl Iterator<Item = Slot> + use<>> {
        let index = disk::unless_deleted(fs::read(self.path(INDEX)))?;
        Ok((first..index.len() / SLOT_BYTES).filter_map(move |at| {
            let (hash, rest) = index[at * SLOT_BYTES..].split_first_chunk()?;
            let (offset, rest) = rest.split_first_chunk()?;
            Some(Slot {
                hash: *hash,
                offset: u64::from_le_bytes(*offset),
                length: u32::from_le_bytes(*rest.first_chunk()?) as usize,
            })
        }))
    }

    pub(super) fn open(&self) -> io::Result<File> {
        File::options().read(true).write(true).open(self.path(ENTRIES))
    }

    /// The number of exported entries, and whether there are more.
    pub(super) fn exported(&self) -> (usize, bool) {
        let count =
            fs::read_to_string(self.path(EXPORTED)).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        (
            count,
            fs::metadata(self.path(INDEX))
                .is_ok_and(|index| index.len() >= ((count + 1) * SLOT_BYTES) as u64),
        )
    }

    pub(super) fn set_exported(&self, count: usize) -> io::Result<()> {
        let partial = self.directory.join("partial");
        fs::write(&partial, count.to_string()).and_then(|()| fs::rename(partial, self.path(EXPORTED)))
    }

    fn path(&self, part: &str) -> PathBuf {
        let flags = [(self.is_required, 'r'), (self.is_exported, 'e')]
            .into_iter()
            .filter_map(|(is, flag)| is.then_some(flag));
        self.directory.join(format!(
            "{}-{}-{}.{part}",
            self.start_ms,
            self.retention_ms,
            flags.collect::<String>()
        ))
    }
}

impl Slot {
    pub(super) fn hash_of(request_id: &str) -> [u8; 8] {
        *digest(&SHA256, request_id.as_bytes()).as_ref().first_chunk().expect("a digest has 32 bytes")
    }

    /// Up to `max_bytes` from the start of its entry. It is empty if a crash has lost the entry.
    pub(super) fn read(self, file: &File, max_bytes: usize) -> io::Result<Vec<u8>> {
        let is_there = self.offset.saturating_add(self.length as u64) <= file.metadata()?.len();
        let mut entry = vec![0; if is_there { self.length.min(max_bytes) } else { 0 }];
        file.read_exact_at(&mut entry, self.offset).map(|()| entry)
    }
}

impl Appender {
    /// After an error, the files may end within an entry, and must take no more.
    pub(super) fn append(&mut self, request_id: &str, entry: &[u8]) -> io::Result<()> {
        let length = u32::try_from(entry.len()).map_err(io::Error::other)?;
        self.entries.write_all(entry)?;
        self.index.write_all(
            &[&Slot::hash_of(request_id)[..], &self.bytes.to_le_bytes(), &length.to_le_bytes()].concat(),
        )?;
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
