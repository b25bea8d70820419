//! The encoding of files in the data directory: magic bytes, format version, checksum and a postcard value.
//! All these files have keys, so they are wrapped if there is a wrapping key.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::directory::{Directory, DirectoryError};

/// Describes one type of file.
pub(super) struct FileFormat {
    pub(super) name: &'static str,
    /// The first bytes, which identify the file type.
    pub(super) magic: [u8; 4],
    pub(super) format: u32,
}

/// Four bytes each for the magic bytes, the format version and the checksum.
const HEADER_BYTES: usize = 12;

impl FileFormat {
    /// Reads and verifies the file. Returns `None` if it does not exist.
    pub(super) fn read<T: DeserializeOwned>(
        &self,
        directory: &Directory,
    ) -> Result<Option<T>, DirectoryError> {
        let Some(content) = directory.read_secret(self.name)? else { return Ok(None) };
        let corrupt = |reason: String| directory.corrupt(self.name, reason);
        let Some((header, body)) = content.split_first_chunk::<HEADER_BYTES>() else {
            return Err(corrupt(format!("expected at least {HEADER_BYTES} bytes, got {}", content.len())));
        };
        let magic = &header[..4];
        if magic != self.magic {
            return Err(corrupt(format!("expected the magic bytes {:?}, got {magic:?}", self.magic)));
        }
        let read_u32 = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
        let format = read_u32(4);
        let checksum = read_u32(8);
        if format > self.format {
            let path = directory.path().join(self.name);
            return Err(DirectoryError::Newer { path, supported: self.format, got: format });
        }
        let found = self.checksum(format, body);
        if checksum != found {
            return Err(corrupt(format!("expected checksum {checksum:08x}, got {found:08x}")));
        }
        match postcard::take_from_bytes(body) {
            Ok((value, [])) => Ok(Some(value)),
            Ok((_, rest)) => Err(corrupt(format!("{} unexpected trailing bytes", rest.len()))),
            Err(reason) => Err(corrupt(reason.to_string())),
        }
    }

    pub(super) fn replace<T: Serialize>(
        &self,
        directory: &Directory,
        value: &T,
    ) -> Result<(), DirectoryError> {
        let body = postcard::to_vec(value).expect("numbers, bytes and strings always serialize");
        let mut content = self.magic.to_vec();
        content.extend(self.format.to_le_bytes());
        content.extend(self.checksum(self.format, &body).to_le_bytes());
        content.extend(body);
        directory.replace_secret(self.name, &content)
    }

    fn checksum(&self, format: u32, body: &[u8]) -> u32 {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(&self.magic);
        checksum.update(&format.to_le_bytes());
        checksum.update(body);
        checksum.finalize()
    }
}
