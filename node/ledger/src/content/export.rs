//! Copies the entries of the ContentLogs with `export` to a directory or to S3, as gzipped JSON Lines.
//!
//! It reads the node's own files, so nothing is lost while the destination is down, or in a restart. A file is named after
//! its first entry, so an upload that is repeated replaces the first.

use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;

use super::entry::Header;
use super::log_file::LogFile;
use super::{Cipher, ContentStore};
use crate::store::Store;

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

    /// Uploads the entries of a log file that are new.
    pub(super) fn copy(&self, log_file: &LogFile, content: &ContentStore) -> io::Result<()> {
        while let (first, true) = log_file.exported() {
            let (count, file) = lines(log_file, first, content.cipher())?;
            let start = i64::try_from(log_file.start_ms)
                .ok()
                .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
            let day = start.unwrap_or_default().strftime("%Y-%m-%d");
            let name =
                format!("{}/{day}/{}-{}-{first}.jsonl.gz", log_file.policy, log_file.start_ms, self.node);
            let file = bytes::Bytes::from(file);
            self.store.write(&name, file.len() as u64, |index| Ok(crate::store::part_of(&file, index)))?;
            log_file.set_exported(first + count)?;
        }
        Ok(())
    }
}

/// The file that starts with the entry `first`, and the number of entries that it covers.
fn lines(log_file: &LogFile, first: usize, cipher: &Cipher) -> io::Result<(usize, Vec<u8>)> {
    let entries = log_file.open()?;
    let mut file = GzEncoder::new(Vec::new(), Compression::fast());
    let mut count = 0;
    for slot in log_file.slots(first)? {
        let entry = slot.read(&entries, usize::MAX)?;
        if let Some((header, body)) = cipher.header(&entry).zip(cipher.body(&entry)) {
            file.write_all(&serde_json::to_vec(&Line {
                header: &header,
                body: &String::from_utf8_lossy(&body),
            })?)?;
            file.write_all(b"\n")?;
        }
        count += 1;
        if file.get_ref().len() >= FILE_BYTES {
            break;
        }
    }
    Ok((count, file.finish()?))
}
