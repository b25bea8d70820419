//! Postcard encoding for everything that this crate stores or sends. Values are appended to the caller's buffer, and
//! `read` rejects trailing bytes. Journals and snapshots also share their chained checksum.

use std::convert::Infallible;

use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A postcard output that appends to a buffer.
struct Tail<'a>(&'a mut Vec<u8>);

impl Flavor for Tail<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_extend(&mut self, data: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(data);
        Ok(())
    }

    fn try_push(&mut self, data: u8) -> Result<(), Infallible> {
        self.0.push(data);
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

/// Appends `value` to `out`.
pub(crate) fn append<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) {
    postcard::serialize_with_flavor(value, Tail(out))
        .expect("writing to a Vec cannot fail, and all sequence lengths are known");
}

/// Decodes a value that fills all of `bytes`. A forged length cannot cause a large allocation: postcard reads item by
/// item, and serde preallocates at most 1 MiB.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (value, rest) = take(bytes)?;
    if rest.is_empty() { Ok(value) } else { Err(DecodeError::Trailing { bytes: rest.len() }) }
}

/// Decodes a value from the start of `bytes`, and returns it with the remaining bytes.
pub(crate) fn take<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    postcard::take_from_bytes(bytes).map_err(|error| DecodeError::Body { reason: error.to_string() })
}

/// The checksum of `parts`, continued from `chain`.
pub(crate) fn checksum(chain: u32, parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(chain);
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize()
}

/// Bytes that do not decode as the expected type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The encoding is invalid.
    #[error("invalid encoding: {reason}")]
    Body {
        /// The decoder's error message.
        reason: String,
    },
    /// Bytes remain after the value.
    #[error("{bytes} unexpected trailing bytes")]
    Trailing {
        /// The number of remaining bytes.
        bytes: usize,
    },
}
