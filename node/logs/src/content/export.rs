//! Copies the entries of the ContentLogs with `export` to a directory or to S3, as gzipped JSON Lines.
//!
//! The export reads the node's own files, so neither a restart nor an outage of the destination loses entries. An
//! exported file is named after its first entry, and after the node that served it. So a repeated upload replaces the
//! earlier one, even if it comes from a node that has inherited the entries.

use std::io::{self, Write as _};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde::Serialize;
use tollgate_upstream::store::{Store, part_of};

use super::entry::Header;
use super::log_file::LogFile;
use super::{Cipher, ContentStore};

/// A file ends after the entry that makes it this large.
const FILE_BYTES: usize = 4 << 20;
/// The files have prompts in plain text.
const DIRECTORY_MODE: u32 = 0o700;

/// The destination of exported content.
pub struct ContentExport {
    store: Store,
    /// Keeps the files of different nodes apart.
    node: u64,
}

/// The content of one exported file.
struct Batch {
    gzipped: Bytes,
    /// The number of entries that it covers, including damaged and erased ones.
    entry_count: usize,
}

/// One line of an exported file.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    header: &'a Header,
    body: &'a str,
}

impl ContentExport {
    /// Opens a directory, or `s3://bucket/prefix` with settings from the `AWS_*` environment variables.
    pub fn open(destination: &str, node: u64) -> Result<Self, String> {
        Ok(Self { store: Store::create(destination, DIRECTORY_MODE)?, node })
    }

    /// Uploads the entries of a log file that have not been exported yet.
    pub(super) fn copy(&self, log_file: &LogFile, content: &ContentStore) -> io::Result<()> {
        while let Some(first) = log_file.first_unexported() {
            if content.is_export_stopped.load(Ordering::SeqCst) {
                break;
            }
            let Batch { gzipped, entry_count } = read_batch(log_file, first, &content.cipher())?;
            let name = self.file_name(log_file, first);
            // The store asks for the file part by part, by index.
            self.store.write(&name, gzipped.len() as u64, |index| Ok(part_of(&gzipped, index)))?;
            log_file.set_exported(first + entry_count)?;
            content.uploads.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn file_name(&self, log_file: &LogFile, first_entry: usize) -> String {
        let LogFile { policy, start_ms, origin, .. } = log_file;
        let node = origin.as_ref().map_or(self.node, |origin| origin.node);
        let start = i64::try_from(*start_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let day = start.unwrap_or_default().strftime("%Y-%m-%d");
        format!("{policy}/{day}/{start_ms}-{node}-{first_entry}.jsonl.gz")
    }
}

/// Decrypts entries, starting at the index `first`, until they fill one exported file.
fn read_batch(log_file: &LogFile, first: usize, cipher: &Cipher) -> io::Result<Batch> {
    let entries = log_file.open()?;
    let mut output = GzEncoder::new(Vec::new(), Compression::fast());
    let mut entry_count = 0;
    for locator in log_file.locators(first)? {
        let entry = locator.read(&entries, usize::MAX)?;
        if let Some(header) = cipher.header(&entry)
            && let Some(body) = cipher.body(&entry)
        {
            let line = Line { header: &header, body: &String::from_utf8_lossy(&body) };
            output.write_all(&serde_json::to_vec(&line)?)?;
            output.write_all(b"\n")?;
        }

        entry_count += 1;
        if output.get_ref().len() >= FILE_BYTES {
            break;
        }
    }
    Ok(Batch { gzipped: output.finish()?.into(), entry_count })
}
