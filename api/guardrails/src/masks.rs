//! Replaces sensitive values with placeholders such as `[EMAIL_3fa9c0d1e27b]`, and restores them.
//!
//! A placeholder contains a keyed hash of the caller and the value. All nodes and turns therefore choose the same one
//! without shared state, which keeps prompt caches and signed thinking valid.
//!
//! A *finding* is a range of the text that a guardrail's rule matched, such as an e-mail address. Values are masked
//! before a request goes to the model. If the response repeats a placeholder, the value is restored for the client.
//! Values in a response can be masked too, to keep them from the client. Each value therefore has a [`Reach`], which
//! says who may get it back.

use std::collections::{BTreeMap, BTreeSet};

use aho_corasick::{AhoCorasick, MatchKind};
use ring::hmac;
use tollgate_api_types::spans::{Replacement, escaped};

use crate::placeholders::{self, Hash};
use crate::scanner::Finding;

/// The max size of the values that are kept. A session would otherwise collect them without end.
const MAX_KEPT_BYTES: usize = 4 << 20;
/// About what a kept value takes besides its text.
const VALUE_BYTES: usize = 24;
/// The max size of each of the sets `unrestorable` and `written_by_client`.
const MAX_REMEMBERED_HASHES: usize = 100_000;

/// How far a masked value may travel once it is restored. The order is `Nobody < Tools < Client`.
///
/// A recipient is named by the same type, as the reach that a value needs to get there. So a recipient gets a value if
/// `value.reach >= recipient`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// The value is never restored.
    Nobody,
    /// The value is restored only for the tools behind the gateway. It was masked in a response, to keep it from the
    /// client.
    Tools,
    /// The value is restored for the tools and for the client. It came from the client's own request.
    Client,
}

/// A value that can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaskedValue {
    /// The label of its placeholder.
    pub label: String,
    /// The value.
    pub text: String,
    /// Who may get it.
    pub reach: Reach,
}

/// The values that one call or session has masked.
pub struct Masks {
    key: hmac::Key,
    values: BTreeMap<Hash, MaskedValue>,
    /// The distinct labels of `values`.
    labels: BTreeSet<String>,
    /// The total size of `values`.
    kept_bytes: usize,
    /// The values that [`Masks::take_new`] has not returned yet.
    new: Vec<Hash>,
    /// The placeholders of values that nobody gets back.
    unrestorable: BTreeSet<Hash>,
    /// The placeholders that the client's request already contained, as opposed to those that masking put there.
    written_by_client: BTreeSet<Hash>,
}

impl Masks {
    /// Derives the caller's hash key from `secret`, which must be the same on all nodes.
    pub fn new(secret: &[u8], caller: &str) -> Self {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), caller.as_bytes());
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()),
            values: BTreeMap::new(),
            labels: BTreeSet::new(),
            kept_bytes: 0,
            new: Vec::new(),
            unrestorable: BTreeSet::new(),
            written_by_client: BTreeSet::new(),
        }
    }

    /// Returns the replacements that mask `findings` in `text`. Overlapping findings get one replacement.
    pub fn mask(&mut self, text: &str, mut findings: Vec<(Finding, Reach)>) -> Vec<Replacement> {
        merge_overlaps(&mut findings);

        findings.into_iter().map(|(finding, reach)| self.mask_finding(text, finding, reach)).collect()
    }

    /// Returns the replacement for one finding, and keeps its value if anyone may get it back.
    fn mask_finding(&mut self, text: &str, finding: Finding, reach: Reach) -> Replacement {
        let Finding { label, range, replacement, .. } = finding;
        // An external guardrail service chose its own replacement. Such a value is never restored.
        if let Some(replacement) = replacement {
            return Replacement { range, text: replacement };
        }
        let value = &text[range.clone()];
        let hash = self.hash(value);
        if reach == Reach::Nobody {
            insert_bounded(&mut self.unrestorable, hash);
        } else {
            let masked = MaskedValue { label: label.to_string(), text: value.to_owned(), reach };
            let is_new = self.add(hash, masked);
            if is_new {
                self.new.push(hash);
            }
        }
        Replacement { range, text: placeholder(&label, hash) }
    }

    fn hash(&self, value: &str) -> Hash {
        let digest = hmac::sign(&self.key, value.as_bytes());
        Hash(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
    }

    /// Keeps a value so that it can be restored. Returns false if it is known, or if too much is kept already.
    pub fn add(&mut self, hash: Hash, value: MaskedValue) -> bool {
        let is_known = self.values.get(&hash).is_some_and(|known| known.reach >= value.reach);
        if is_known || self.kept_bytes >= MAX_KEPT_BYTES {
            return false;
        }
        self.kept_bytes += VALUE_BYTES + value.text.len();
        if !self.labels.contains(&value.label) {
            self.labels.insert(value.label.clone());
        }
        self.values.insert(hash, value);
        true
    }

    /// The values that can be restored.
    pub fn values(&self) -> impl Iterator<Item = &MaskedValue> {
        self.values.values()
    }

    /// The values that [`Masks::mask`] has kept since the last call.
    pub fn take_new(&mut self) -> impl Iterator<Item = (Hash, &MaskedValue)> {
        std::mem::take(&mut self.new).into_iter().map(|hash| (hash, &self.values[&hash]))
    }

    /// Records the placeholders in a text that the client has sent. If the model repeats one, the client only gets its
    /// own text back, so [`Masks::lacks`] does not report the value as missing.
    pub fn note_sent(&mut self, text: &str) {
        // In a placeholder, the hash follows an underscore.
        for at in memchr::memchr_iter(b'_', text.as_bytes()) {
            if let Some(hash) = Hash::at(text, at + 1) {
                insert_bounded(&mut self.written_by_client, hash);
            }
        }
    }

    /// Whether the value of a placeholder is missing, so that `recipient` would get the placeholder by accident. This
    /// happens if the value was masked in another call, for example.
    pub fn lacks(&self, hash: Hash, recipient: Reach) -> bool {
        let has_value = self.values.contains_key(&hash);
        let stays_masked_on_purpose = self.unrestorable.contains(&hash);
        let is_recipients_own_text = recipient == Reach::Client && self.written_by_client.contains(&hash);
        !(has_value || stays_masked_on_purpose || is_recipients_own_text)
    }

    /// Whether nothing can be restored.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The replacements that restore the values which `recipient` may get.
    pub fn restore(&self, text: &str, recipient: Reach) -> Vec<Replacement> {
        if self.values.is_empty() {
            return Vec::new();
        }
        let restore = |found: placeholders::Placeholder<'_>| {
            let value = self.values.get(&found.hash).filter(|value| value.reach >= recipient)?;
            Some(Replacement { range: found.range(&value.label), text: value.text.clone() })
        };
        placeholders::find(text).filter_map(restore).collect()
    }

    /// Undoes [`Masks::restore`]: returns `body` with every kept value replaced by its placeholder again.
    pub fn hide(&self, body: &[u8]) -> Vec<u8> {
        // `placeholders[i]` replaces `spellings[i]`.
        let mut spellings = Vec::with_capacity(3 * self.values.len());
        let mut placeholders = Vec::with_capacity(3 * self.values.len());
        for (hash, MaskedValue { label, text, .. }) in &self.values {
            // A value is escaped once in a JSON string, and twice in JSON within a string, such as a tool's arguments.
            for spelling in [text.clone(), escaped(text), escaped(&escaped(text))] {
                spellings.push(spelling);
                placeholders.push(placeholder(label, *hash));
            }
        }
        match AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(spellings) {
            Ok(searcher) => searcher.replace_all_bytes(body, &placeholders),
            // Without the search, only an empty body is sure to reveal no value.
            Err(_) => Vec::new(),
        }
    }

    /// If `text` may end with an incomplete placeholder, returns the offset at which that starts.
    pub(crate) fn unfinished(&self, text: &str) -> Option<usize> {
        placeholders::unfinished(text, self.labels.iter().map(String::as_str))
    }
}

fn placeholder(label: &str, hash: Hash) -> String {
    format!("[{label}_{hash}]")
}

fn insert_bounded(hashes: &mut BTreeSet<Hash>, hash: Hash) {
    if hashes.len() < MAX_REMEMBERED_HASHES {
        hashes.insert(hash);
    }
}

/// Sorts findings, and merges those that overlap. A merged finding gets the narrowest reach of its parts.
fn merge_overlaps(findings: &mut Vec<(Finding, Reach)>) {
    findings.sort_by(|(one, _), (other, _)| one.sort_key().cmp(&other.sort_key()));
    // Returning true removes `next`, which has then been merged into the finding before it.
    findings.dedup_by(|(next, next_reach), (merged, merged_reach)| {
        if next.range.start >= merged.range.end {
            return false;
        }
        // A service's own replacement is valid only for the exact range that the service chose.
        if next.range != merged.range || next.replacement.is_none() {
            merged.replacement = None;
        }
        merged.range.end = merged.range.end.max(next.range.end);
        *merged_reach = (*merged_reach).min(*next_reach);
        true
    });
}
