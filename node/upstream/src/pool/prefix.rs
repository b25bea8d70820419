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
/// Longer prompts are matched by this many blocks only.
const MOST_BLOCKS: usize = 256;
/// Max entries per map. Each takes about 40 bytes.
const MOST_NAMES: usize = 1 << 16;
/// Max endpoints remembered per prefix.
const MOST_SERVERS: usize = 4;
/// The JSON keys at which a prompt starts. Earlier fields are much the same in every request.
const BEGINNINGS: [&[u8]; 3] = [b"\"messages\"", b"\"prompt\"", b"\"input\""];

/// The hashes of a prompt's prefixes, shortest first.
pub(super) type Names = SmallVec<[u64; 16]>;

/// Maps prefix hashes to the endpoints that recently received them.
#[derive(Default)]
pub(super) struct Memory {
    hasher: DefaultHashBuilder,
    young: HashMap<u64, SmallVec<[u32; MOST_SERVERS]>>,
    old: HashMap<u64, SmallVec<[u32; MOST_SERVERS]>>,
}

impl Memory {
    /// Hashes the prompt prefixes of a request in OpenAI's dialect. A prompt shorter than one block has none.
    pub(super) fn names(&self, body: &Segments) -> Names {
        let mut names = Names::new();
        let (mut hasher, mut left, mut begun) = (self.hasher.build_hasher(), BLOCK_BYTES, false);
        for part in body.parts() {
            let mut part = &part[..];
            if !begun {
                let Some(at) = BEGINNINGS.iter().filter_map(|name| memmem::find(part, name)).min() else {
                    continue;
                };
                (begun, part) = (true, &part[at..]);
            }
            while part.len() >= left {
                let (block, rest) = part.split_at(left);
                hasher.write(block);
                names.push(hasher.finish());
                if names.len() == MOST_BLOCKS {
                    return names;
                }
                (part, left) = (rest, BLOCK_BYTES);
            }
            hasher.write(part);
            left -= part.len();
        }
        names
    }

    /// For each prefix, calls `visit` with every endpoint that received it and the prefix length in blocks.
    pub(super) fn recall(&self, names: &[u64], mut known: impl FnMut(u32, usize)) {
        for (at, name) in names.iter().enumerate() {
            let (young, old) = (self.young.get(name), self.old.get(name));
            if young.is_none() && old.is_none() {
                break;
            }
            young.into_iter().chain(old).flatten().for_each(|server| known(*server, at + 1));
        }
    }

    /// Records that an endpoint received the prompt.
    pub(super) fn learn(&mut self, names: &[u64], server: u32) {
        if self.young.len() + names.len() > MOST_NAMES {
            self.old = std::mem::take(&mut self.young);
        }
        for name in names {
            let servers = self.young.entry(*name).or_default();
            if let Some(at) = servers.iter().position(|known| *known == server) {
                servers[..=at].rotate_right(1);
            } else {
                servers.truncate(MOST_SERVERS - 1);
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

    fn known(memory: &Memory, names: &[u64], server: u32) -> usize {
        let mut most = 0;
        memory.recall(names, |of, blocks| most = if of == server { most.max(blocks) } else { most });
        most
    }

    #[test]
    fn who_has_seen_a_beginning_is_known() {
        let mut memory = Memory::default();
        let prompt = "x".repeat(BLOCK_BYTES * 3);
        let names = memory.names(&body("\"model\":\"a\",", &prompt));
        assert_eq!(names.len(), 3);
        memory.learn(&names, 7);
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
            assert_eq!(known(&memory, &memory.names(&body(head, &prompt)), 7), want, "{why}");
        }
        let cut = Segments::from(Bytes::from("{\"a\":1}"));
        assert!(memory.names(&cut).is_empty());
    }

    #[test]
    fn memory_is_bounded_and_forgets_the_oldest() {
        let mut memory = Memory::default();
        memory.learn(&[1, 2], 1);
        (2..9).for_each(|server| memory.learn(&[1], server));
        assert_eq!(memory.young[&1].len(), MOST_SERVERS);
        for name in 10..(MOST_NAMES as u64 * 3) {
            memory.learn(&[name], 1);
            assert!(memory.young.len() <= MOST_NAMES && memory.old.len() <= MOST_NAMES);
        }
        assert_eq!(known(&memory, &[1, 2], 8), 0, "long ago");
        assert_eq!(known(&memory, &[MOST_NAMES as u64 * 3 - 1], 1), 1, "just now");
    }
}
