//! Verifies every byte that is read from a ledger file.
//!
//! The first read of a file compares all of it with its SHA-256, and keeps a CRC-32 of each block in memory. Later
//! reads compare only the blocks that they touch, so a query that decodes a small part of each segment stays cheap.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use parquet::errors::ParquetError;
use parquet::file::reader::{ChunkReader, Length};
use ring::digest::{Context, SHA256};
use tollgate_cluster::state::archive::Digest;

/// The checksums use 1 MiB of memory per GiB of files.
const BLOCK_BYTES: usize = 4 << 10;
/// The read size for verifying a whole file. A multiple of the block size.
const READ_BYTES: u64 = 256 << 10;

/// The block checksums of the files that were verified.
#[derive(Debug, Default)]
pub(crate) struct Verifier(Mutex<HashMap<PathBuf, Arc<Checksums>>>);

/// An open file whose reads fail unless they return the original bytes.
#[derive(Clone)]
pub(crate) struct VerifiedFile {
    file: Arc<File>,
    checksums: Arc<Checksums>,
}

/// Reads a verified file from an offset to its end.
pub(crate) struct BlockReader {
    file: VerifiedFile,
    /// The offset of the first byte after `buffer`.
    offset: u64,
    buffer: Bytes,
}

#[derive(Debug)]
struct Checksums {
    digest: Digest,
    length: usize,
    blocks: Vec<u32>,
}

impl Verifier {
    /// Passes the file to `read`. See [`is_damage`] for the errors.
    pub(crate) fn read<T>(
        &self,
        path: &Path,
        digest: Digest,
        read: impl FnOnce(&VerifiedFile) -> io::Result<T>,
    ) -> io::Result<T> {
        let known = self.0.lock().get(path).filter(|known| known.digest == digest).cloned();
        let file = match known {
            Some(checksums) => VerifiedFile { file: Arc::new(File::open(path)?), checksums },
            None => self.verify(path, digest)?,
        };
        // After a failed read, verify the whole file again, and report damage only if that fails too. The error may
        // have another cause, or the file may have been repaired since it was opened.
        read(&file)
            .map_err(|error| self.verify(path, digest).err().unwrap_or_else(|| io::Error::other(error)))
    }

    /// Opens a file and compares all of it with `digest`. See [`is_damage`] for the errors.
    pub(crate) fn verify(&self, path: &Path, digest: Digest) -> io::Result<VerifiedFile> {
        self.0.lock().remove(path);
        let file = File::open(path)?;
        let checksums = Arc::new(Checksums::compute(&file).map_err(damage)?);
        if checksums.digest != digest {
            return Err(damage(format!("expected SHA-256 {digest}, got {}", checksums.digest)));
        }
        self.0.lock().insert(path.to_owned(), Arc::clone(&checksums));
        Ok(VerifiedFile { file: Arc::new(file), checksums })
    }

    /// Frees the checksums of files that no longer exist.
    pub(crate) fn prune(&self) {
        self.0.lock().retain(|path, _| path.exists());
    }
}

impl VerifiedFile {
    /// Reads up to `max_bytes` from `offset`. The result is shorter only at the end of the file.
    pub(crate) fn read_at(&self, offset: u64, max_bytes: usize) -> io::Result<Bytes> {
        let Checksums { length, blocks, .. } = &*self.checksums;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(*length);
        let end = start.saturating_add(max_bytes).min(*length);
        let first_block = start / BLOCK_BYTES;
        let from = first_block * BLOCK_BYTES;
        let mut bytes = vec![0; end.next_multiple_of(BLOCK_BYTES).min(*length) - from];
        self.file.read_exact_at(&mut bytes, from as u64)?;
        let mut pairs = bytes.chunks(BLOCK_BYTES).zip(&blocks[first_block..]);
        if pairs.any(|(block, expected)| crc32fast::hash(block) != *expected) {
            return Err(damage(format!("checksum mismatch between bytes {from} and {end}")));
        }
        Ok(Bytes::from(bytes).slice(start - from..end - from))
    }
}

impl Length for VerifiedFile {
    fn len(&self) -> u64 {
        self.checksums.length as u64
    }
}

impl ChunkReader for VerifiedFile {
    type T = BlockReader;

    fn get_read(&self, start: u64) -> Result<BlockReader, ParquetError> {
        Ok(BlockReader { file: self.clone(), offset: start, buffer: Bytes::new() })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let bytes = self.read_at(start, length)?;
        if bytes.len() < length {
            return Err(ParquetError::EOF(format!(
                "expected {length} bytes at {start}, got {}",
                bytes.len()
            )));
        }
        Ok(bytes)
    }
}

impl Read for BlockReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.buffer.is_empty() {
            let within_block = usize::try_from(self.offset % BLOCK_BYTES as u64).unwrap_or(0);
            self.buffer = self.file.read_at(self.offset, BLOCK_BYTES - within_block)?;
            self.offset += self.buffer.len() as u64;
        }
        let bytes = self.buffer.split_to(into.len().min(self.buffer.len()));
        into[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

impl Checksums {
    fn compute(file: &File) -> io::Result<Self> {
        let mut context = Context::new(&SHA256);
        let mut length = 0;
        let mut blocks = Vec::new();
        let mut buffer = Vec::new();
        while file.take(READ_BYTES).read_to_end(&mut buffer)? > 0 {
            context.update(&buffer);
            blocks.extend(buffer.chunks(BLOCK_BYTES).map(crc32fast::hash));
            length += buffer.len();
            buffer.clear();
        }
        blocks.shrink_to_fit();
        Ok(Self { digest: finish(context), length, blocks })
    }
}

/// The error for a file with the wrong content.
pub(crate) fn damage(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

/// Whether the error says that a file is damaged. Other errors, such as too many open files, say nothing about it.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

pub(crate) fn digest(bytes: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(bytes);
    finish(context)
}

pub(crate) fn digest_of_file(path: &Path) -> io::Result<Digest> {
    Ok(Checksums::compute(&File::open(path)?)?.digest)
}

/// The digest of everything that was passed to a SHA-256 context.
pub(crate) fn finish(context: Context) -> Digest {
    let mut digest = [0; 32];
    digest.copy_from_slice(context.finish().as_ref());
    Digest(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_return_the_original_bytes_or_fail() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let verifier = Verifier::default();
        let good: Vec<u8> = (0..=250).cycle().take(2 * BLOCK_BYTES + 100).collect();
        let read = |start: usize, length| {
            verifier.read(&path, digest(&good), |file| file.read_at(start as u64, length))
        };
        let mut flipped = good.clone();
        flipped[BLOCK_BYTES + 7] ^= 4;
        #[rustfmt::skip]
        let rows = [
            // start          length       sees the flipped bit
            (0,               BLOCK_BYTES, false),
            (BLOCK_BYTES - 1, 2,           true),
            (BLOCK_BYTES + 9, 1,           true),
            (2 * BLOCK_BYTES, 500,         false),
            (good.len() + 1,  1,           false),
            (0,               usize::MAX,  true),
        ];
        for (start, length, is_seen) in rows {
            let want: Vec<u8> = good.iter().copied().skip(start).take(length).collect();
            std::fs::write(&path, &good).unwrap();
            assert_eq!(read(start, length).unwrap(), want);
            std::fs::write(&path, &flipped).unwrap();
            let got = read(start, length).map(Vec::from).map_err(|error| is_damage(&error));
            assert_eq!(got, if is_seen { Err(true) } else { Ok(want) }, "{length} bytes at {start}");
        }
        assert!(is_damage(&read(0, 1).unwrap_err()), "after a failure, the whole file is verified again");
    }
}
