//! Encrypts the files that have a node's keys with a *wrapping key*, which is not in the data directory.
//!
//! A wrapped file is a header, a checksum, and the whole file as it would be without wrapping, encrypted. The checksum
//! distinguishes a damaged file from a wrong key.

use std::fmt;

use super::ClusterId;
use super::secret::{ClusterSecret, Purpose};

/// The first bytes of a wrapped file: the identity file's magic bytes and format version 256. Releases without wrapping
/// therefore report a newer format, and leave the file alone.
const HEADER: &[u8] = b"TGID\x00\x01\x00\x00";
/// The key is not stretched, so it must be too long to guess.
pub const MIN_KEY_BYTES: usize = 32;

/// A key from outside the data directory.
#[derive(Clone)]
pub struct WrappingKey(ClusterSecret);

/// The wrapping keys that a process was given.
#[derive(Clone, Debug, Default)]
pub struct Wrapping {
    /// The key that wraps the files. Without one, they are not wrapped.
    pub current: Option<WrappingKey>,
    /// The key that is being replaced. It is used only to decrypt.
    pub previous: Option<WrappingKey>,
}

/// The content of a file that has keys.
pub(super) struct Unwrapped {
    pub(super) content: Vec<u8>,
    /// Whether the file must be written again to be wrapped as configured.
    pub(super) is_outdated: bool,
}

/// A wrapping key has too few bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected a key of at least {MIN_KEY_BYTES} bytes, got {bytes}. `openssl rand -base64 32` generates one"
)]
pub struct KeyTooShort {
    bytes: usize,
}

/// Why a wrapped file cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnwrapError {
    /// The process has no wrapping key.
    #[error(
        "it is encrypted with a wrapping key: pass --wrapping-key-file or --wrapping-key-command, or set TOLLGATE_WRAPPING_KEY"
    )]
    NoKey,
    /// The file was wrapped with another key.
    #[error(
        "it is encrypted with another wrapping key. To replace a key, also pass the old one with --previous-wrapping-key-file"
    )]
    WrongKey,
    /// The checksum does not match.
    #[error("its checksum does not match")]
    Corrupt,
}

impl WrappingKey {
    /// Takes any text or binary data. White space around a text, and its byte order mark, are not part of the key.
    pub fn new(data: &[u8]) -> Result<Self, KeyTooShort> {
        let data =
            str::from_utf8(data).map_or(data, |text| text.trim_start_matches('\u{feff}').trim().as_bytes());
        if data.len() < MIN_KEY_BYTES {
            return Err(KeyTooShort { bytes: data.len() });
        }
        Ok(Self(ClusterSecret::derive(&[], data, Purpose::Wrapping)))
    }
}

impl Wrapping {
    /// The bytes to store for a file with this content.
    pub(super) fn wrap(&self, content: &[u8]) -> Vec<u8> {
        let Some(WrappingKey(key)) = &self.current else { return content.to_vec() };
        let encrypted = key.encrypt(ClusterId::UNKNOWN, Purpose::Wrapping, content);
        [HEADER, &crc32fast::hash(&encrypted).to_le_bytes(), &encrypted].concat()
    }

    /// The content of a stored file, which may or may not be wrapped.
    pub(super) fn unwrap(&self, stored: Vec<u8>) -> Result<Unwrapped, UnwrapError> {
        let Some(body) = stored.strip_prefix(HEADER) else {
            return Ok(Unwrapped { content: stored, is_outdated: self.current.is_some() });
        };
        let (checksum, encrypted) = body.split_first_chunk().ok_or(UnwrapError::Corrupt)?;
        if u32::from_le_bytes(*checksum) != crc32fast::hash(encrypted) {
            return Err(UnwrapError::Corrupt);
        }

        let open = |WrappingKey(key): &WrappingKey| {
            key.decrypt(ClusterId::UNKNOWN, Purpose::Wrapping, encrypted).ok()
        };
        if let Some(content) = self.current.as_ref().and_then(open) {
            return Ok(Unwrapped { content, is_outdated: false });
        }
        if let Some(content) = self.previous.as_ref().and_then(open) {
            return Ok(Unwrapped { content, is_outdated: true });
        }
        let has_key = self.current.is_some() || self.previous.is_some();
        Err(if has_key { UnwrapError::WrongKey } else { UnwrapError::NoKey })
    }
}

impl fmt::Debug for WrappingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WrappingKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "Yk3mQ0v8Zr5tW2xN7bLcJ4hF9sD1gA6e";
    const OTHER: &str = "p9Tq2Lx0Rw7yU4iO1aS8dF5gH3jK6lZc";

    fn keys(current: &str, previous: &str) -> Wrapping {
        let key = |text: &str| WrappingKey::new(text.as_bytes()).ok();
        Wrapping { current: key(current), previous: key(previous) }
    }

    #[test]
    fn a_file_opens_with_the_current_or_the_previous_key() {
        let as_saved = format!("\u{feff}{ONE}\r\n");
        #[rustfmt::skip]
        let rows = [
            // wrapped with  current     previous  outdated                   why
            ("",             "",         "",       Ok(false),                 "no wrapping"),
            ("",             ONE,        "",       Ok(true),                  "adoption"),
            (ONE,            ONE,        OTHER,    Ok(false),                 "a restart"),
            (ONE,            &*as_saved, "",       Ok(false),                 "as an editor saves it"),
            (ONE,            OTHER,      ONE,      Ok(true),                  "a new key"),
            (ONE,            "",         ONE,      Ok(true),                  "back to no wrapping"),
            (ONE,            OTHER,      "",       Err(UnwrapError::WrongKey), "a mistake"),
            (ONE,            "",         "",       Err(UnwrapError::NoKey),    "a stolen disk"),
        ];
        for (wrapped_with, current, previous, expected, why) in rows {
            let opened = keys(current, previous).unwrap(keys(wrapped_with, "").wrap(b"keys"));
            assert!(opened.as_ref().map_or(true, |opened| opened.content == b"keys"), "{why}");
            assert_eq!(opened.map(|opened| opened.is_outdated), expected, "{why}");
        }
    }

    #[test]
    fn damage_is_not_taken_for_a_wrong_key() {
        let wrapping = keys(ONE, "");
        let stored = wrapping.wrap(b"keys");
        for at in HEADER.len()..stored.len() {
            let mut flipped = stored.clone();
            flipped[at] ^= 1;
            assert_eq!(wrapping.unwrap(flipped).err(), Some(UnwrapError::Corrupt));
            assert_eq!(wrapping.unwrap(stored[..at].to_vec()).err(), Some(UnwrapError::Corrupt));
        }
    }
}
