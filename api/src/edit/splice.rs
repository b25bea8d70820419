//! Replaces and removes parts of a JSON text from front to back, and keeps every other byte.

use std::ops::Range;

use bytes::Bytes;

use super::Segments;
use crate::scan;

/// Beyond this many slices the text is copied, because short slices take more memory than their bytes.
const MAX_SLICES: usize = 64;

/// A text that is being edited. Edits must come in the order of their positions.
pub(crate) struct Splice<'a> {
    text: &'a Bytes,
    /// Everything before this offset has been written or removed.
    done: usize,
    slices: Segments,
    /// The output, once it has too many slices.
    copy: Option<Vec<u8>>,
}

impl<'a> Splice<'a> {
    pub(crate) fn new(text: &'a Bytes) -> Self {
        Self { text, done: 0, slices: Segments::default(), copy: None }
    }

    /// How many bytes the edits can add to `text` before its copy must be reallocated.
    pub(crate) const fn room(text: &[u8]) -> usize {
        text.len() / 2 + 4 * 1024
    }

    /// Replaces `part`, which must borrow from the text. An empty part is a position at which to insert.
    pub(crate) fn replace(&mut self, part: &[u8], with: Bytes) {
        self.replace_range(scan::range(self.text, part), with);
    }

    /// Removes those elements of an array, or members of an object, for which `keep` returns false. `keep` may edit
    /// inside an item that it keeps. Returns the end offset of the last item that was kept.
    pub(crate) fn retain<T: AsRef<[u8]> + Copy>(
        &mut self,
        items: impl Iterator<Item = T>,
        mut keep: impl FnMut(&mut Self, T) -> bool,
    ) -> Option<usize> {
        let mut items = items.peekable();
        let mut kept_end = None;
        while let Some(item) = items.next() {
            let range = scan::range(self.text, item.as_ref());
            if keep(self, item) {
                kept_end = Some(range.end);
                continue;
            }
            // The preceding comma goes too, or the following one if no earlier item was kept.
            let removed = match (kept_end, items.peek()) {
                (Some(kept_end), _) => kept_end..range.end,
                (None, Some(next)) => range.start..scan::range(self.text, next.as_ref()).start,
                (None, None) => range,
            };
            self.replace_range(removed, Bytes::new());
        }
        kept_end
    }

    /// The edited text, or `None` if there were no edits.
    pub(crate) fn changed(self) -> Option<Bytes> {
        (self.done > 0).then(|| self.finish().concat())
    }

    pub(super) fn finish(mut self) -> Segments {
        self.push(self.text.slice(self.done..));
        self.copy.map_or(self.slices, |copy| Segments::from(Bytes::from(copy)))
    }

    /// Replaces `range` of the text. Any part of it that an earlier edit covered is ignored.
    pub(super) fn replace_range(&mut self, range: Range<usize>, with: Bytes) {
        if range.start > self.done {
            self.push(self.text.slice(self.done..range.start));
        }
        self.push(with);
        self.done = self.done.max(range.end);
    }

    /// Appends to the output, which switches from slices to a single copy once it has `MAX_SLICES`.
    fn push(&mut self, part: Bytes) {
        if self.copy.is_none() && self.slices.parts().len() == MAX_SLICES {
            let mut copy = Vec::with_capacity(self.text.len() + Self::room(self.text));
            for slice in self.slices.parts() {
                copy.extend_from_slice(slice);
            }
            self.copy = Some(copy);
        }
        match &mut self.copy {
            Some(copy) => copy.extend_from_slice(&part),
            None => self.slices.push(part),
        }
    }
}
