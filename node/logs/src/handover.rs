//! The file operations of a *handover*, in which a node that leaves the cluster passes its logs to another node. The
//! caller does the networking. The unit of transfer is a [`Bundle`]: a log file and its companions, called *parts*.
//!
//! ```text
//! leaving node    close, bundles ─▶ open ─▶ read, read, … ───────────────▶ delete
//!                                     │       │                          ▲
//! receiving node                    begin ─▶ write, write, … ─▶ install ─┘
//! ```
//!
//! A bundle is deleted only after it is installed and on the receiver's disk. Every step can be repeated.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::bundle::{Bundle, Destination, Log, Origin};
use crate::clock::LogClock;
use crate::content::ContentStore;
use crate::disk;
use crate::incidents::Incidents;
use crate::requests::RequestLog;

/// The size of a chunk. It fits into one response between nodes.
const CHUNK_BYTES: usize = 1 << 20;
/// The directory, within that of a log, for the bundles that are being received.
const INCOMING: &str = ".incoming";
/// A transfer that makes no progress for this long is abandoned.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// The three logs of a node.
pub struct Logs {
    /// The request log.
    pub requests: Arc<RequestLog>,
    /// The incidents.
    pub incidents: Arc<Incidents>,
    /// The prompts and responses.
    pub content: Arc<ContentStore>,
    /// When each incoming transfer last made progress.
    transfers: Mutex<BTreeMap<u64, Instant>>,
}

/// Describes a bundle to the node that should inherit it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Offer {
    /// A random number for this attempt.
    pub transfer: u64,
    log: Log,
    name: String,
    /// The size of each part.
    sizes: Vec<u64>,
    needs_export: bool,
}

/// The position of a chunk in a bundle.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Chunk {
    part: usize,
    offset: u64,
}

/// A bundle that is being sent. Its files stay open, so that it stays the same if they are replaced or deleted.
pub struct OpenBundle {
    /// Its description.
    pub offer: Offer,
    /// The file of each part, unless that is missing.
    files: Vec<Option<File>>,
}

impl Logs {
    /// Combines the logs of one data directory.
    pub fn new(requests: Arc<RequestLog>, incidents: Arc<Incidents>, content: Arc<ContentStore>) -> Self {
        Self { requests, incidents, content, transfers: Mutex::default() }
    }

    /// Writes what is still in memory, so that [`Self::bundles`] includes it.
    pub fn close(&self) -> io::Result<()> {
        self.incidents.flush();
        // A full store fails this call although it loses nothing.
        let _reported_by_the_writer = self.content.write(tollgate_runtime::clock::unix_ms());
        self.requests.seal()
    }

    /// All log files, including inherited ones. `own` is this node. Content that must be kept comes first, in case the
    /// node is killed before it has passed on everything.
    pub fn bundles(&self, own: &Origin) -> Vec<Bundle> {
        let mut all = self.incidents.bundles(own);
        all.extend(self.requests.bundles(own));
        all.extend(self.content.bundles(own));
        all.sort_by_key(|bundle| !(bundle.is_required || bundle.needs_export));
        all
    }

    /// Why this node cannot take a bundle, if it cannot.
    pub fn reason_to_decline(&self, offer: &Offer) -> Option<&'static str> {
        let Some(destination) = self.destination(offer) else {
            return Some("it does not know this kind of file");
        };
        let free_bytes = disk::allowance(self.directory(offer.log), 0, u64::MAX);
        if is_installed(&destination) {
            None
        } else if offer.needs_export && !self.content.has_export() {
            Some("it has no --content-export")
        } else if free_bytes < offer.bytes().saturating_add(destination.headroom_bytes) {
            Some("its disk has too little free space")
        } else {
            None
        }
    }

    /// Starts to receive a bundle.
    pub fn begin(&self, offer: &Offer) -> io::Result<()> {
        self.transfers().insert(offer.transfer, Instant::now());
        disk::create_directory(&self.directory(offer.log).join(INCOMING))?;
        (0..offer.sizes.len()).try_for_each(|part| File::create(self.incoming(offer, part)).map(drop))
    }

    /// Stores a chunk of a bundle. Chunks must be written in order.
    pub fn write(&self, offer: &Offer, chunk: Chunk, bytes: &[u8]) -> io::Result<()> {
        self.transfers().insert(offer.transfer, Instant::now());
        let file = File::options().write(true).open(self.incoming(offer, chunk.part))?;
        if bytes.len() != offer.length_of(chunk) || chunk.offset > file.metadata()?.len() {
            return Err(incomplete());
        }
        file.write_all_at(bytes, chunk.offset)?;
        // Flushing each chunk keeps the time of every step short, however large the bundle is.
        file.sync_data()
    }

    /// Adds a received bundle to its log. If the log has it already, that copy stays, with what was exported of it.
    pub fn install(&self, offer: &Offer) -> io::Result<()> {
        let destination = self.destination(offer).ok_or_else(incomplete)?;
        let directory = destination.paths.last().and_then(|path| path.parent()).ok_or_else(incomplete)?;
        if !is_installed(&destination) {
            for (part, size) in offer.sizes.iter().enumerate() {
                if fs::metadata(self.incoming(offer, part))?.len() != *size {
                    return Err(incomplete());
                }
            }
            self.clock().note_inherited(destination.end_ms);
            disk::create_directory(directory)?;
            for (part, path) in destination.paths.iter().enumerate() {
                fs::rename(self.incoming(offer, part), path)?;
            }
        }
        self.transfers().remove(&offer.transfer);
        File::open(directory)?.sync_all()
    }

    /// Deletes what abandoned transfers have left, including those from before a restart.
    pub fn delete_abandoned(&self) -> io::Result<()> {
        let mut transfers = self.transfers();
        transfers.retain(|_, progressed| progressed.elapsed() < IDLE_TIMEOUT);
        for log in [Log::Requests, Log::Incidents, Log::Content] {
            let directory = self.directory(log).join(INCOMING);
            for (name, _) in disk::entries(&directory) {
                let transfer = name.split_once('-').and_then(|(transfer, _)| transfer.parse::<u64>().ok());
                if transfer.is_none_or(|transfer| !transfers.contains_key(&transfer)) {
                    disk::unless_deleted(fs::remove_file(directory.join(name)))?;
                }
            }
        }
        Ok(())
    }

    /// Returns `None` unless the offer describes an inherited file of its log.
    fn destination(&self, offer: &Offer) -> Option<Destination> {
        let destination = match offer.log {
            Log::Requests => self.requests.destination(&offer.name),
            Log::Incidents => self.incidents.destination(&offer.name),
            Log::Content => self.content.destination(&offer.name, offer.bytes()),
        }?;
        (destination.paths.len() == offer.sizes.len()).then_some(destination)
    }

    fn incoming(&self, offer: &Offer, part: usize) -> PathBuf {
        self.directory(offer.log).join(INCOMING).join(format!("{}-{part}", offer.transfer))
    }

    fn directory(&self, log: Log) -> &Path {
        match log {
            Log::Requests => self.requests.directory(),
            Log::Incidents => self.incidents.directory(),
            Log::Content => self.content.directory(),
        }
    }

    /// The clock that the three logs share.
    fn clock(&self) -> &LogClock {
        &self.requests.clock
    }

    fn transfers(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.transfers.lock()
    }
}

impl Offer {
    /// The size of all parts together.
    pub fn bytes(&self) -> u64 {
        self.sizes.iter().fold(0, |sum, size| sum.saturating_add(*size))
    }

    /// All chunks, in the order in which they are sent.
    pub fn chunks(&self) -> Vec<Chunk> {
        let mut chunks = Vec::new();
        for (part, size) in self.sizes.iter().enumerate() {
            chunks.extend((0..*size).step_by(CHUNK_BYTES).map(|offset| Chunk { part, offset }));
        }
        chunks
    }

    fn length_of(&self, chunk: Chunk) -> usize {
        let rest = self.sizes.get(chunk.part).map_or(0, |size| size.saturating_sub(chunk.offset));
        usize::try_from(rest).map_or(CHUNK_BYTES, |rest| rest.min(CHUNK_BYTES))
    }
}

impl Bundle {
    /// Starts an attempt to send the bundle. Returns `None` if it has been deleted since it was listed.
    pub fn open(&self) -> io::Result<Option<OpenBundle>> {
        let mut files = Vec::new();
        let mut sizes = Vec::new();
        for path in &self.paths {
            let file = disk::unless_deleted(File::open(path).map(Some))?;
            sizes.push(match &file {
                Some(file) => file.metadata()?.len(),
                None => 0,
            });
            files.push(file);
        }
        if files.last().is_none_or(Option::is_none) {
            return Ok(None);
        }

        let offer = Offer {
            transfer: rand::random(),
            log: self.log,
            name: self.name.clone(),
            sizes,
            needs_export: self.needs_export,
        };
        Ok(Some(OpenBundle { offer, files }))
    }

    /// Deletes the bundle from this node.
    pub fn delete(&self) -> io::Result<()> {
        self.paths.iter().try_for_each(|path| disk::unless_deleted(fs::remove_file(path)))
    }
}

impl OpenBundle {
    /// Reads one chunk.
    pub fn read(&self, chunk: Chunk) -> io::Result<Vec<u8>> {
        let file = self.files.get(chunk.part).and_then(Option::as_ref).ok_or_else(incomplete)?;
        let mut bytes = vec![0; self.offer.length_of(chunk)];
        file.read_exact_at(&mut bytes, chunk.offset)?;
        Ok(bytes)
    }
}

fn is_installed(destination: &Destination) -> bool {
    destination.paths.last().is_some_and(|path| path.exists())
}

fn incomplete() -> io::Error {
    io::Error::other("a part of the file is missing")
}

#[cfg(test)]
#[path = "handover_test.rs"]
mod tests;
