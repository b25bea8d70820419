//! How entries travel between nodes. A response between nodes is limited to 1 MiB, so a result is sent in pages.
//!
//! An entry is one line of JSON that describes it, followed by its content.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tollgate_crds::Snapshot;

use super::Entry;
use super::provenance::{Author, LabelLimit, Provenance};
use crate::owner::Owner;

/// The size of a full page. A shorter page is the last of its result.
pub(crate) const PAGE_BYTES: usize = 512 * 1024;

/// An entry with the owner and ID under which it is stored.
#[derive(Clone)]
pub struct Placed {
    pub owner: Owner,
    pub id: String,
    pub entry: Entry,
}

/// The line of JSON before an entry's content. Older releases neither send nor read `sources` and `limits`.
#[derive(Serialize, Deserialize)]
struct Head {
    owner: [u8; 8],
    id: String,
    previous: Option<String>,
    author: Author,
    #[serde(default)]
    sources: Vec<Author>,
    limits: Option<BTreeSet<LabelLimit>>,
    /// The length of the content that follows.
    bytes: usize,
}

impl Placed {
    /// Returns the head line and the content.
    pub(crate) fn encode(&self) -> [Bytes; 2] {
        let Entry { json, previous, provenance } = &self.entry;
        let Provenance { author, sources, limits } = Provenance::clone(provenance);
        let head = Head {
            owner: self.owner.0,
            id: self.id.clone(),
            previous: previous.clone(),
            author,
            sources: sources.into_iter().map(|(names, time_ms)| Author { names, time_ms }).collect(),
            limits: Some(limits),
            bytes: json.len(),
        };
        [format!("{}\n", serde_json::json!(head)).into(), json.clone()]
    }

    /// Decodes the first entry of `rest`, and advances past it. Returns `None` if `rest` has no whole entry. An entry
    /// from an older release gets the limits that its consumer has in `snapshot`.
    pub(super) fn decode(rest: &mut &[u8], snapshot: &Snapshot) -> Option<Self> {
        let end = memchr::memchr(b'\n', rest)?;
        let Head { owner, id, previous, author, sources, limits, bytes } =
            serde_json::from_slice(&rest[..end]).ok()?;
        let (json, after) = rest[end + 1..].split_at_checked(bytes)?;
        *rest = after;

        let provenance = if let Some(limits) = limits {
            let sources = sources.into_iter().map(|source| (source.names, source.time_ms)).collect();
            Provenance { author, sources, limits }
        } else {
            let [consumer, ..] = &author.names;
            let consumer = snapshot.consumers.by_name(consumer);
            Provenance::new(author, consumer.into_iter().flat_map(|consumer| consumer.allowlists()))
        };
        let entry = Entry { json: Bytes::copy_from_slice(json), previous, provenance: Arc::new(provenance) };
        Some(Self { owner: Owner(owner), id, entry })
    }
}

/// The page of the joined `halves` that starts at `offset`.
pub(crate) fn page(halves: &[Bytes], offset: usize) -> Vec<u8> {
    let mut page = Vec::new();
    let mut skipped = offset;
    for half in halves {
        let rest = half.get(skipped..).unwrap_or_default();
        page.extend_from_slice(&rest[..rest.len().min(PAGE_BYTES - page.len())]);
        skipped = skipped.saturating_sub(half.len());
        if page.len() == PAGE_BYTES {
            break;
        }
    }
    page
}
