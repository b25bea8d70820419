//! Tracks which endpoints recently received a prompt prefix. Model servers cache the computation for a prefix and reuse
//! it.
//!
//! A prompt is split into blocks. Each block's hash covers all earlier blocks too, so it identifies a whole prefix.
//! Memory is bounded by two generations of maps: when the young map is full, it replaces the old one.

use std::hash::{BuildHasher as _, Hasher as _};

use hashbrown::{DefaultHashBuilder, HashMap};
use memchr::memmem;
use smallvec::SmallVec;
use tollgate_api::edit::Segments;

/// Roughly the size of a model server's own block of 16 to 64 tokens.
const BLOCK_BYTES: usize = 256;
/// The max number of blocks that are matched, counted from the start of a prompt.
const MAX_BLOCKS: usize = 256;
/// Max entries per map. Each takes about 40 bytes.
const MAX_ENTRIES: usize = 1 << 16;
/// Max endpoints remembered per prefix.
const MAX_SERVERS: usize = 4;
/// The JSON keys at which a prompt starts. Earlier fields are much the same in every request.
const PROMPT_KEYS: [&[u8]; 3] = [b"\"messages\"", b"\"prompt\"", b"\"input\""];

/// The hashes of a prompt's prefixes, shortest first.
pub(super) type PrefixHashes = SmallVec<u64, 16>;

/// Maps prefix hashes to the endpoints that recently received them.
#[derive(Default)]
pub(super) struct PrefixIndex {
    hasher: DefaultHashBuilder,
    young: HashMap<u64, SmallVec<u32, MAX_SERVERS>>,
    old: HashMap<u64, SmallVec<u32, MAX_SERVERS>>,
}

impl PrefixIndex {
    /// Hashes the prompt prefixes of a request in OpenAI's dialect. A prompt shorter than one block has none.
    pub(super) fn hashes(&self, body: &Segments) -> PrefixHashes {
        let mut prefixes = PrefixHashes::new();
        let mut hasher = self.hasher.build_hasher();
        // The bytes that the current block still lacks. A block may span several parts of the body.
        let mut remaining = BLOCK_BYTES;
        let mut in_prompt = false;
        for part in body.parts() {
            let mut part = &part[..];
            if !in_prompt {
                let Some(start) = PROMPT_KEYS.iter().filter_map(|key| memmem::find(part, key)).min() else {
                    continue;
                };
                in_prompt = true;
                part = &part[start..];
            }
            while part.len() >= remaining {
                let (block, rest) = part.split_at(remaining);
                hasher.write(block);
                prefixes.push(hasher.finish());
                if prefixes.len() == MAX_BLOCKS {
                    return prefixes;
                }
                part = rest;
                remaining = BLOCK_BYTES;
            }
            hasher.write(part);
            remaining -= part.len();
        }
        prefixes
    }

    /// For each prefix, calls `visit` with every endpoint that received it and the prefix length in blocks.
    pub(super) fn for_each_match(&self, hashes: &[u64], mut visit: impl FnMut(u32, usize)) {
        for (index, hash) in hashes.iter().enumerate() {
            let young = self.young.get(hash);
            let old = self.old.get(hash);
            // Longer prefixes contain this one, so stop at the first that is unknown.
            if young.is_none() && old.is_none() {
                break;
            }
            young.into_iter().chain(old).flatten().for_each(|server| visit(*server, index + 1));
        }
    }

    /// Records that an endpoint received the prompt.
    pub(super) fn record(&mut self, hashes: &[u64], server: u32) {
        if self.young.len() + hashes.len() > MAX_ENTRIES {
            self.old = std::mem::take(&mut self.young);
        }
        for hash in hashes {
            let servers = self.young.entry(*hash).or_default();
            // Keep the most recent endpoint first, and drop the least recent one if the list is full.
            if let Some(index) = servers.iter().position(|existing| *existing == server) {
                servers[..=index].rotate_right(1);
            } else {
                servers.truncate(MAX_SERVERS - 1);
                servers.insert(0, server);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn body(head: &str, prompt: &str) -> Segments {
        Bytes::from(format!("{{{head}\"messages\":\"{prompt}\",\"n\":1}}")).into()
    }

    fn matched_blocks(index: &PrefixIndex, hashes: &[u64], server: u32) -> usize {
        let mut longest = 0;
        index.for_each_match(hashes, |of, blocks| {
            longest = if of == server { longest.max(blocks) } else { longest }
        });
        longest
    }

    #[test]
    fn prefixes_are_matched_to_their_servers() {
        let mut index = PrefixIndex::default();
        let prompt = "x".repeat(BLOCK_BYTES * 3);
        let hashes = index.hashes(&body("\"model\":\"a\",", &prompt));
        assert_eq!(hashes.len(), 3);
        index.record(&hashes, 7);
        #[rustfmt::skip]
        let rows = [
            ("\"model\":\"a\",",     prompt.clone(),                                  3, "the same"),
            ("\"temperature\":0.5,", prompt.clone(),                                  3, "only the prompt counts"),
            ("",                     format!("{prompt}{}", "y".repeat(1_000)),        3, "it goes on"),
            ("",                     format!("{}{}", &prompt[..300], "y".repeat(99)), 1, "the beginning"),
            ("",                     format!("y{prompt}"),                            0, "another beginning"),
            ("",                     "x".to_owned(),                                  0, "too short to matter"),
        ];
        for (head, prompt, want, why) in rows {
            assert_eq!(matched_blocks(&index, &index.hashes(&body(head, &prompt)), 7), want, "{why}");
        }
        let cut = Segments::from(Bytes::from("{\"a\":1}"));
        assert!(index.hashes(&cut).is_empty());
    }

    #[test]
    fn memory_is_bounded_and_forgets_the_oldest() {
        let mut index = PrefixIndex::default();
        index.record(&[1, 2], 1);
        (2..9).for_each(|server| index.record(&[1], server));
        assert_eq!(index.young[&1].len(), MAX_SERVERS);
        for name in 10..(MAX_ENTRIES as u64 * 3) {
            index.record(&[name], 1);
            assert!(index.young.len() <= MAX_ENTRIES && index.old.len() <= MAX_ENTRIES);
        }
        assert_eq!(matched_blocks(&index, &[1, 2], 8), 0, "long ago");
        assert_eq!(matched_blocks(&index, &[MAX_ENTRIES as u64 * 3 - 1], 1), 1, "just now");
    }
}
