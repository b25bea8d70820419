//! Edits top-level fields of a JSON body without copying the rest.
//!
//! ```text
//! before:  {"model":"a","messages":[ … 2 MB … ],"stream":true}
//! after:   {"model":"b","messages":[ … 2 MB … ],"stream":true,"stream_options":{…}}
//!                   new└──── a slice of the original body ──┘└─────── new ───────┘
//! ```
//!
//! Unedited fields keep their order, whitespace and number formatting. A body without edits is returned as the same
//! `Bytes`. Field names are compared after unescaping.
//!
//! A [`Draft`] collects the edits, and [`Draft::finish`] returns the edited body as a list of slices, [`Segments`].

mod splice;

use std::cell::OnceCell;
use std::ops::Range;

use bytes::Bytes;

use crate::scan::{self, Member};
pub(crate) use splice::Splice;
pub use tollgate_api_types::edit::BodyEdits;

/// An object with more members is scanned again for each use, because its index could be larger than its text.
const MAX_INDEXED_MEMBERS: usize = 256;

/// A body stored as a sequence of slices, so that unchanged parts are never copied.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Segments(Vec<Bytes>);

impl Segments {
    /// Length of the whole body in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    /// Whether the body is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(Bytes::is_empty)
    }

    /// Borrows the slices in sending order.
    pub fn parts(&self) -> &[Bytes] {
        &self.0
    }

    /// Returns the slices in sending order.
    pub fn into_parts(self) -> Vec<Bytes> {
        self.0
    }

    /// Joins the slices. Copies only if there is more than one.
    pub fn concat(mut self) -> Bytes {
        match self.0.len() {
            1 => self.0.swap_remove(0),
            _ => self.0.concat().into(),
        }
    }

    pub(crate) fn push(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.0.push(part);
        }
    }
}

impl From<Bytes> for Segments {
    fn from(body: Bytes) -> Self {
        Self(vec![body])
    }
}

/// Joins JSON values into an array.
pub(crate) fn json_list<'a>(elements: impl Iterator<Item = &'a [u8]>) -> Bytes {
    let mut parts = vec![&b"["[..]];
    for element in elements {
        if parts.len() > 1 {
            parts.push(b",");
        }
        parts.push(element);
    }
    parts.push(b"]");
    parts.concat().into()
}

/// A JSON object with pending edits. A body that is not an object is left unchanged.
pub(crate) struct Draft {
    body: Bytes,
    /// Built lazily, because most bodies are forwarded unchanged. `None` if there are too many members.
    index: OnceCell<Option<Vec<Position>>>,
    /// The new value of each edited field, or `None` to remove it. The last edit of a field wins.
    changes: Vec<(String, Option<Bytes>)>,
    /// Fast path: the only edit is a numeric field that the body is known not to have.
    addition: Option<(&'static str, u64)>,
}

/// Where a member's name and value are.
struct Position {
    key: Range<usize>,
    value: Range<usize>,
}

impl Draft {
    /// Starts a draft without edits. The body is not scanned yet.
    pub(crate) fn read(body: Bytes) -> Self {
        Self { body, index: OnceCell::new(), changes: Vec::new(), addition: None }
    }

    /// The JSON value of `field` after the edits. For a duplicate field the last value wins, as in most parsers.
    pub(crate) fn value(&self, field: &str) -> Option<Bytes> {
        if let Some((name, number)) = self.addition
            && name == field
        {
            return Some(Bytes::from(number.to_string()));
        }
        if let Some((_, change)) = self.changes.iter().find(|(name, _)| name == field) {
            return change.clone();
        }
        let member = self.members().filter(|member| member.is(field)).last()?;
        Some(self.body.slice(scan::range(&self.body, member.value)))
    }

    /// The object in `field`, or an empty one if the field is missing or has another type.
    pub(crate) fn nested(&self, field: &str) -> Self {
        let object = self.value(field).filter(|value| value.first() == Some(&b'{'));
        Self::read(object.unwrap_or_else(|| Bytes::from_static(b"{}")))
    }

    /// Replaces `field` in place, or appends it. `value` must be JSON.
    pub(crate) fn set(&mut self, field: &str, value: Bytes) {
        self.change(field, Some(value));
    }

    /// Adds a numeric field that the body is known not to have. If this is the only edit, the body is not scanned. The
    /// name must not need JSON escaping.
    pub(crate) fn add(&mut self, field: &'static str, number: u64) {
        if self.is_changed() {
            self.set(field, Bytes::from(number.to_string()));
        } else {
            self.addition = Some((field, number));
        }
    }

    pub(crate) fn remove(&mut self, field: &str) {
        self.change(field, None);
    }

    /// Applies the operator's edits on top of earlier ones.
    pub(crate) fn mutate(&mut self, edits: &BodyEdits) {
        for field in edits.removed() {
            self.remove(field);
        }
        for (field, value) in edits.set() {
            self.set(field, value.clone());
        }
    }

    /// Whether there are any pending edits.
    pub(crate) fn is_changed(&self) -> bool {
        self.addition.is_some() || !self.changes.is_empty()
    }

    /// Returns the body with all edits applied.
    pub(crate) fn finish(mut self) -> Segments {
        if !self.is_changed() {
            return Segments::from(self.body);
        }
        if let Some(appended) = self.appended() {
            return appended;
        }
        self.flush_addition();
        match scan::after(&self.body, scan::skip_space(&self.body, 0), b'{') {
            Some(start) if self.body.trim_ascii_end().ends_with(b"}") => self.write(start),
            Some(_) | None => Segments::from(self.body),
        }
    }

    /// Applies the edits in one pass over the members, which begin at `start`.
    fn write(&self, start: usize) -> Segments {
        let mut splice = Splice::new(&self.body);
        let mut applied = vec![false; self.changes.len()];
        // The closure returns whether a member stays. `kept_end` is the offset after the last one that does.
        let kept_end = splice.retain(self.members(), |splice, member| {
            let Some(at) = self.changes.iter().position(|(field, _)| member.is(field)) else { return true };
            // The duplicates of a replaced field are removed.
            if applied[at] {
                return false;
            }
            let (_, Some(value)) = &self.changes[at] else { return false };
            splice.replace(member.value, value.clone());
            applied[at] = true;
            true
        });

        // Fields that the body did not have are appended.
        let end = kept_end.unwrap_or(start);
        let mut comma: &[u8] = if kept_end.is_some() { b"," } else { b"" };
        for ((field, value), applied) in self.changes.iter().zip(applied) {
            if !applied && let Some(value) = value {
                splice.replace_range(end..end, Bytes::from([comma, &key(field)].concat()));
                splice.replace_range(end..end, value.clone());
                comma = b",";
            }
        }
        splice.finish()
    }

    /// Fast path: appends `addition` after the last member, without scanning the body.
    fn appended(&self) -> Option<Segments> {
        let (field, number) = self.addition?;
        let members = self.body.trim_ascii_end().strip_suffix(b"}")?.trim_ascii_end();
        // `members` is the body up to the end of its last member, and `closing` is the final brace and whitespace.
        let (members, closing) = self.body.split_at(members.len());
        if members.ends_with(b"{") {
            return None; // An empty object must not get a comma.
        }
        let mut digits = itoa::Buffer::new();
        let new = [&b",\""[..], field.as_bytes(), b"\":", digits.format(number).as_bytes(), closing].concat();
        Some(Segments(vec![self.body.slice(..members.len()), Bytes::from(new)]))
    }

    fn change(&mut self, field: &str, value: Option<Bytes>) {
        self.flush_addition();
        self.changes.retain(|(name, _)| name != field);
        self.changes.push((field.to_owned(), value));
    }

    /// Converts the fast-path addition to a regular edit.
    fn flush_addition(&mut self) {
        if let Some((field, number)) = self.addition.take() {
            self.changes.push((field.to_owned(), Some(Bytes::from(number.to_string()))));
        }
    }

    /// The members of the unedited body: from the index if there is one, and otherwise from a new scan.
    fn members(&self) -> impl Iterator<Item = Member<'_>> {
        let body = &*self.body;
        let index = self.index.get_or_init(|| {
            let positions = scan::members(body).take(MAX_INDEXED_MEMBERS + 1).map(|member| Position {
                key: scan::range(body, member.key),
                value: scan::range(body, member.value),
            });
            let positions: Vec<_> = positions.collect();
            if positions.len() > MAX_INDEXED_MEMBERS { None } else { Some(positions) }
        });
        let indexed = index.iter().flatten().map(|Position { key, value }| Member {
            key: &body[key.clone()],
            value: &body[value.clone()],
            json: &body[key.start..value.end],
        });
        // Only one of the two iterators yields members: with an index, the scan gets an empty text.
        let unindexed = if index.is_none() { body } else { b"" };
        indexed.chain(scan::members(unindexed))
    }
}

/// A member name as a JSON string, followed by a colon.
fn key(field: &str) -> Vec<u8> {
    let mut key = serde_json::to_vec(field).expect("a string always serialises");
    key.push(b':');
    key
}

#[cfg(test)]
#[path = "edit_test.rs"]
mod tests;
