//! How entries travel between nodes. A response between nodes is limited to 1 MiB, so a result is sent in pages.
//!
//! An entry is one line of JSON that describes it, followed by its content.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Author, Entry};
use crate::state::objects::ids::Owner;

/// The size of a full page. A shorter page is the last of its result.
pub(crate) const PAGE_BYTES: usize = 512 * 1024;

/// An entry with the owner and ID under which it is stored.
pub(crate) struct Placed {
    pub(crate) owner: Owner,
    pub(crate) id: String,
    pub(crate) entry: Entry,
}

/// The line of JSON before an entry's content. `A` is `&Author` for encoding, and `Author` for decoding.
#[derive(Serialize, Deserialize)]
struct Head<A> {
    owner: [u8; 8],
    id: String,
    previous: Option<String>,
    author: A,
    /// The length of the content that follows.
    bytes: usize,
}

impl Placed {
    /// Returns the head line and the content.
    pub(crate) fn encode(self) -> [Bytes; 2] {
        let Entry { json, previous, author } = self.entry;
        let head = Head { owner: self.owner.0, id: self.id, previous, author: &*author, bytes: json.len() };
        [format!("{}\n", serde_json::json!(head)).into(), json]
    }

    /// Decodes the first entry of `rest`, and advances past it. Returns `None` if `rest` has no whole entry.
    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let end = memchr::memchr(b'\n', rest)?;
        let head: Head<Author> = serde_json::from_slice(&rest[..end]).ok()?;
        let (json, after) = rest[end + 1..].split_at_checked(head.bytes)?;
        *rest = after;
        let entry = Entry {
            json: Bytes::copy_from_slice(json),
            previous: head.previous,
            author: Arc::new(head.author),
        };
        Some(Self { owner: Owner(head.owner), id: head.id, entry })
    }
}

/// The page of the joined `parts` that starts at `offset`.
pub(crate) fn page(parts: &[Bytes], offset: usize) -> Vec<u8> {
    let mut page = Vec::new();
    let mut skipped = offset;
    for part in parts {
        let rest = part.get(skipped..).unwrap_or_default();
        page.extend_from_slice(&rest[..rest.len().min(PAGE_BYTES - page.len())]);
        skipped = skipped.saturating_sub(part.len());
        if page.len() == PAGE_BYTES {
            break;
        }
    }
    page
}
