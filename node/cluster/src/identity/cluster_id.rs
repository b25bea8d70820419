//! The cluster ID, which is random so that it is unique.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::decode_hex;

/// A 128-bit ID with 126 random bits. Its first hex digit is always a letter, so that the ID can be the last label of a
/// host name. The URL standard and rustls treat a name that ends in a number as an IP address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClusterId([u8; 16]);

/// The bits that are always set in the first byte. They make the first hex digit one of `c` to `f`.
const LETTER_BITS: u8 = 0xc0;

impl ClusterId {
    /// A stand-in for key derivation, where the real ID is not known yet because it is in the file to be decrypted.
    pub(super) const UNKNOWN: Self = Self([0; 16]);

    /// Generates a new ID.
    pub fn random() -> Self {
        let mut bytes: [u8; 16] = rand::random();
        bytes[0] |= LETTER_BITS;
        Self(bytes)
    }

    /// Returns `None` if the bytes are not a valid ID.
    pub fn from_bytes(bytes: [u8; 16]) -> Option<Self> {
        let has_letter_bits = bytes[0] & LETTER_BITS == LETTER_BITS;
        has_letter_bits.then_some(Self(bytes))
    }

    /// The ID as bytes.
    pub fn bytes(self) -> [u8; 16] {
        self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ClusterId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        decode_hex(text).and_then(Self::from_bytes).ok_or_else(|| {
            format!("expected a cluster ID (32 hexadecimal digits, starting with c to f), got `{text}`")
        })
    }
}
