//! Compressed request bodies. The body limit and the node's body memory both apply to the decompressed size.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use http::{HeaderMap, header};

use crate::pools::Permit;
use crate::refusal::Refusal;

/// The number of bytes to decompress between two checks of the limits.
const STEP_BYTES: u64 = 64 * 1024;

/// A supported `Content-Encoding`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Identity,
    Gzip,
}

impl Encoding {
    /// Reads the header and removes it, because backends receive the decompressed body.
    pub(super) fn take(headers: &mut HeaderMap) -> Result<Self, Refusal> {
        let header::Entry::Occupied(entry) = headers.entry(header::CONTENT_ENCODING) else {
            return Ok(Self::Identity);
        };
        let values = entry.iter().map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase());
        let encoding = values.collect::<Vec<_>>().join(", ");
        entry.remove();
        match encoding.as_str() {
            "" | "identity" => Ok(Self::Identity),
            "gzip" | "x-gzip" => Ok(Self::Gzip), // RFC 9110, section 8.4.1.3.
            _ => Err(Refusal::UnsupportedEncoding { encoding }),
        }
    }
}

/// Decompresses on a blocking thread, and stops as soon as the result is over `limit`.
pub(super) async fn gunzip(
    body: Bytes,
    limit: usize,
    mut permit: Permit,
) -> Result<(Bytes, Permit), Refusal> {
    let invalid =
        |error: std::io::Error| Refusal::UnreadableBody { reason: format!("invalid gzip data: {error}") };
    let decompress = move || {
        let mut decoder = MultiGzDecoder::new(&body[..]);
        let mut decompressed = Vec::new();
        loop {
            match decoder.by_ref().take(STEP_BYTES).read_to_end(&mut decompressed).map_err(invalid)? {
                0 => return Ok((decompressed.into(), permit)),
                _ if decompressed.len() > limit => return Err(Refusal::TooLarge { limit }),
                read => permit.grow(read)?,
            }
        }
    };
    tokio::task::spawn_blocking(decompress).await.map_err(|error| invalid(error.into()))?
}
