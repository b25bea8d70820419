//! Remembers where the long values of a JSON request body end.
//!
//! `validate` fills the index while it checks the body. Later steps that walk the same body look a value up here and
//! jump to its end, instead of scanning a long prompt or image again.

use std::ops::Range;

/// A shorter body is scanned faster than it is indexed.
const MIN_BODY_BYTES: usize = 4 << 10;
/// The size from which a value counts as long.
const MIN_VALUE_BYTES: usize = 128;
/// Keeps the index below 1/8 of the body's size. Values that it has no room for are scanned again.
const BODY_BYTES_PER_VALUE: usize = 8 * size_of::<LongValue>();

/// The long strings, arrays and objects of one validated body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BodyIndex {
    /// The body that was indexed. It is the default if the body was too short or too long.
    body: BodyId,
    /// The long values, in the order of their starts.
    values: Vec<LongValue>,
}

/// Identifies a body by where it is in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct BodyId {
    address: usize,
    length: usize,
}

/// The offsets of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LongValue {
    pub(crate) start: u32,
    pub(crate) end: u32,
    /// The decoded length of a string, unless it has escaped surrogates, which may be unpaired.
    pub(crate) text_bytes: Option<u32>,
}

impl BodyIndex {
    pub(crate) fn new(body: &[u8]) -> Self {
        let is_indexed = body.len() >= MIN_BODY_BYTES && u32::try_from(body.len()).is_ok();
        Self { body: if is_indexed { BodyId::of(body) } else { BodyId::default() }, values: Vec::new() }
    }

    /// Whether the body is long enough to be indexed.
    pub(super) const fn is_used(&self) -> bool {
        self.body.length > 0
    }

    /// Adds a value if it is long and the index has room. An array or object is added after its contents.
    #[expect(clippy::cast_possible_truncation, reason = "only bodies below 4 GiB are indexed")]
    pub(super) fn add(&mut self, Range { start, end }: Range<usize>, text_bytes: Option<usize>) {
        if end - start >= MIN_VALUE_BYTES && self.values.len() < self.body.length / BODY_BYTES_PER_VALUE {
            let start = start as u32;
            let end = end as u32;
            let text_bytes = text_bytes.map(|bytes| bytes as u32);
            // The values inside this one were added first. Insert it before them, to keep the order of starts.
            let contents = self.values.iter().rev().take_while(|value| value.start > start).count();
            self.values.insert(self.values.len() - contents, LongValue { start, end, text_bytes });
        }
    }

    /// The long values of `body`, or none if it is not the body that was indexed.
    pub(crate) fn values(&self, body: &[u8]) -> &[LongValue] {
        if self.body == BodyId::of(body) { &self.values } else { &[] }
    }

    /// Empties the index unless it was built for `body`. Call this before the indexed body is freed, because
    /// another one may get its address.
    pub fn keep_only_for(&mut self, body: &[u8]) {
        if self.body != BodyId::of(body) {
            *self = Self::default();
        }
    }
}

impl BodyId {
    fn of(body: &[u8]) -> Self {
        Self { address: body.as_ptr().addr(), length: body.len() }
    }
}
