//! A forward-only cursor over JSON text. The text should already be validated. On invalid JSON the cursor stops early,
//! and never panics.

use std::borrow::Cow;

use memchr::memchr2;

use crate::scan::index::LongValue;
use crate::scan::{skip_space, string_end, unescape, value_end, visited};

/// A position before a JSON value, or at the end of the text.
#[derive(Clone, Copy)]
pub(crate) struct JsonCursor<'a> {
    text: &'a str,
    at: usize,
    /// The *index*: long values whose ends an earlier scan has found, in order. It lets the cursor jump over them.
    /// Entries before `at` are removed when they are passed.
    long_values: &'a [LongValue],
}

impl<'a> JsonCursor<'a> {
    /// Creates a cursor at the start of `text`.
    pub(crate) fn new(text: &'a str) -> Self {
        Self::indexed(text, &[])
    }

    /// Creates a cursor that skips `long_values` without scanning them.
    pub(crate) fn indexed(text: &'a str, long_values: &'a [LongValue]) -> Self {
        Self { text, at: skip_space(text.as_bytes(), 0), long_values }
    }

    /// The next value, if it is in the index.
    fn long_value(&mut self) -> Option<LongValue> {
        if (self.long_values.first()?.start as usize) < self.at {
            // Usually one value was passed.
            self.long_values = &self.long_values[1..];
            if (self.long_values.first()?.start as usize) < self.at {
                let passed = self.long_values.partition_point(|value| (value.start as usize) < self.at);
                self.long_values = &self.long_values[passed..];
            }
        }
        self.long_values.first().copied().filter(|value| value.start as usize == self.at)
    }

    /// Consumes a string whose decoded length is in the index, and returns that. For other values the cursor does not
    /// move.
    pub(crate) fn take_measured_string(&mut self) -> Option<u64> {
        let LongValue { end, text_bytes, .. } = self.long_value()?;
        let text_bytes = text_bytes?;
        self.at = end as usize;
        Some(u64::from(text_bytes))
    }

    /// The first byte of the next value.
    pub(crate) fn peek_byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Consumes the next value and returns its raw JSON.
    pub(crate) fn take_raw(&mut self) -> &'a str {
        let start = self.at;
        let known_end = self.long_value().map(|value| value.end as usize);
        self.at = known_end.or_else(|| value_end(self.text.as_bytes(), start)).unwrap_or(self.text.len());
        &self.text[start..self.at]
    }

    /// The raw JSON of the next value. The cursor does not move.
    pub(crate) fn peek_raw(&self) -> &'a str {
        let mut copy = *self;
        copy.take_raw()
    }

    /// Consumes a string without escapes, the common case, and returns its text. For other values the cursor does not
    /// move.
    pub(crate) fn take_plain_string(&mut self) -> Option<&'a str> {
        let text = self.text.get(self.at..)?.strip_prefix('"')?;
        let end = memchr2(b'"', b'\\', text.as_bytes()).filter(|end| text.as_bytes()[*end] == b'"')?;
        // The 2 is for the quotes. `visited` returns its second argument, and counts the scanned bytes in tests.
        self.at = visited(self.at, self.at + end + 2);
        Some(&text[..end])
    }

    /// Consumes an object. `each` receives each name with the cursor at the value, and must consume that value.
    pub(crate) fn members(&mut self, mut each: impl FnMut(&str, &mut Self)) {
        self.for_each_item(b'}', |cursor| {
            let name = cursor.name();
            cursor.expect(b':');
            each(&name, cursor);
        });
    }

    /// Consumes an array. `each` receives the cursor at each element, and must consume that element.
    pub(crate) fn elements(&mut self, each: impl FnMut(&mut Self)) {
        self.for_each_item(b']', each);
    }

    /// Whether the next value is `null`.
    pub(crate) fn is_null(&self) -> bool {
        self.peek_byte() == Some(b'n')
    }

    /// If the next value is an object, finds its member `wanted`, unless that member is null. If the name is repeated,
    /// the last member is used, as in most parsers.
    pub(crate) fn member(mut self, wanted: &str) -> Option<Self> {
        let mut found = None;
        if self.peek_byte() == Some(b'{') {
            self.members(|name, value| {
                if name == wanted {
                    found = Some(*value);
                }
                // `members` requires each value to be consumed.
                value.take_raw();
            });
        }
        found.filter(|value| !value.is_null())
    }

    /// Like `member`, for a string.
    pub(crate) fn member_text(self, name: &str) -> Option<Cow<'a, str>> {
        unescape::string(self.member(name)?.take_raw())
    }

    /// Visits the elements of an array, or the next value itself if it is not an array.
    pub(crate) fn for_each_item_or_self(mut self, mut each: impl FnMut(Self)) {
        if self.peek_byte() != Some(b'[') {
            return each(self);
        }
        self.elements(|element| {
            each(*element);
            // `each` got a copy of the cursor, so the element still has to be consumed.
            element.take_raw();
        });
    }

    /// Like `for_each_item_or_self`, but visits only objects.
    pub(crate) fn for_each_object(self, mut each: impl FnMut(Self)) {
        self.for_each_item_or_self(|item| {
            if item.peek_byte() == Some(b'{') {
                each(item);
            }
        });
    }

    /// Consumes an object or array that ends with the byte `close`, and calls `each` at every member or element.
    fn for_each_item(&mut self, close: u8, mut each: impl FnMut(&mut Self)) {
        self.at = skip_space(self.text.as_bytes(), self.at + 1);
        while self.peek_byte().is_some_and(|byte| byte != close) {
            each(self);
            self.at = skip_space(self.text.as_bytes(), self.at);
            if self.peek_byte() != Some(b',') {
                break;
            }
            self.expect(b',');
        }
        self.at = (self.at + 1).min(self.text.len());
    }

    /// Consumes a member name. A name with an unpaired surrogate becomes empty, so that later members are still
    /// visited.
    fn name(&mut self) -> Cow<'a, str> {
        if let Some(name) = self.take_plain_string() {
            return Cow::Borrowed(name);
        }
        let start = self.at;
        self.at = string_end(self.text.as_bytes(), start).unwrap_or(self.text.len());
        unescape::string(&self.text[start..self.at]).unwrap_or_default()
    }

    /// Consumes `delimiter` and the surrounding whitespace. If it is missing, moves to the end of the text.
    fn expect(&mut self, delimiter: u8) {
        self.at = skip_space(self.text.as_bytes(), self.at);
        let is_present = self.peek_byte() == Some(delimiter);
        self.at = if is_present { skip_space(self.text.as_bytes(), self.at + 1) } else { self.text.len() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records the keys and scalar values in document order.
    fn walk(cursor: &mut JsonCursor<'_>, out: &mut Vec<String>) {
        match cursor.peek_byte() {
            Some(b'{') => cursor.members(|name, cursor| {
                out.push(format!("{name}:"));
                walk(cursor, out);
            }),
            Some(b'[') => cursor.elements(|cursor| walk(cursor, out)),
            _ => out.push(cursor.take_raw().to_owned()),
        }
    }

    #[test]
    fn visits_each_value_once() {
        #[rustfmt::skip]
        let cases = [
            (" { \"a\" : 1 , \"b\\n\":[ \"x,]\" ,{\"c\":[2,3]},[],{}], \"a\":null} ", "a: 1 b\n: \"x,]\" c: 2 3 a: null"),
            ("7", "7"),
            ("{}", ""),
            (r#"{"a":[1,2"#, "a: 1 2"), // this row and the following are invalid JSON
            (r#"{"a" 1}"#,   "a: "),
            (r#"{"a":[1 2]}"#, "a: 1"),
            (r#"{"a"#,       ": "),
            ("[",            ""),
            ("",             ""),
        ];
        for (json, expected) in cases {
            let mut out = Vec::new();
            walk(&mut JsonCursor::new(json), &mut out);
            assert_eq!(out.join(" "), expected, "{json}");
        }
    }
}
