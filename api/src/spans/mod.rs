//! Shows each text of a body to a visitor, and splices in its replacements. All other bytes stay as they are.
//!
//! The visitor gets the same spans in the same order whatever it replaces, so a second visit can apply what a first has
//! found.

pub mod citations;
pub mod deltas;
pub mod files;
mod inline_file;
mod json;

use std::ops::Range;

pub use json::without_logprobs;
pub use tollgate_api_types::spans::{Replacement, escaped, splice};

/// A piece of text in a body, after JSON escapes and base64 are decoded.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    /// The text.
    pub text: &'a str,
    /// The index of its message in the conversation. `None` for system text, tools and other members.
    pub message: Option<usize>,
    /// Whether the provider has signed it. Replacements are then ignored.
    pub is_signed: bool,
    /// Whether it is a member's name, a number, or a value from a fixed list, instead of prose.
    pub is_keyword: bool,
}

/// Returns the replacements for a span, in order and without overlaps.
pub type Visitor<'v> = dyn FnMut(Span<'_>) -> Vec<Replacement> + 'v;

/// The format in which a body is read.
#[derive(Clone, Copy, Debug)]
pub enum Format<'a> {
    /// A request, response or event of an API. The strings at these positions are skipped.
    Api(&'a [Range<usize>]),
    /// A body of an unknown API, in which an ID or a keyword may be a value too.
    Foreign,
    /// Any text, JSON, JSON lines, or a binary file.
    File,
    /// A multipart form with this content type.
    Form(&'a str),
}

/// The result of a visit.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Visited {
    /// The new body, if anything was replaced.
    pub body: Option<Vec<u8>>,
    /// Whether the body has content that is not text: images, audio, other binary files, token IDs or references.
    pub has_unreadable: bool,
}

impl<'a> Format<'a> {
    /// A whole body of an API.
    pub const API: Self = Self::Api(&[]);

    /// Returns `Form` if `content_type` is that of a multipart form, and this format otherwise.
    #[must_use]
    pub fn unless_form(self, content_type: &'a str) -> Self {
        if crate::form::is_form(content_type) { Self::Form(content_type) } else { self }
    }
}

/// Visits the texts of a body in order. A body that is not what `format` says is read as a file.
pub fn visit(body: &[u8], format: Format<'_>, visitor: &mut Visitor<'_>) -> Visited {
    let visited = match format {
        Format::Api(skipped) => {
            std::str::from_utf8(body).ok().and_then(|text| json::visit_api(text, skipped, visitor))
        }
        Format::Foreign => std::str::from_utf8(body).ok().and_then(|text| json::visit_foreign(text, visitor)),
        Format::Form(content_type) => files::visit_form(content_type, body, visitor),
        // `None` selects the fallback below.
        Format::File => None,
    };
    visited.unwrap_or_else(|| files::visit(body, visitor))
}

impl Visited {
    /// Visits `parts`, which are slices of `body` in order, and combines the results into one for `body`.
    fn of_parts<'b>(
        body: &'b [u8],
        parts: impl IntoIterator<Item = &'b [u8]>,
        mut visit: impl FnMut(&'b [u8]) -> Self,
    ) -> Self {
        let mut all = Self::default();
        // The offset in `body` up to which `all.body` is complete. Nothing is copied until a part changes.
        let mut copied = 0;
        for part in parts {
            let Self { body: new, has_unreadable } = visit(part);
            let range = crate::scan::range(body, part);
            all.has_unreadable |= has_unreadable;
            if let Some(new) = new {
                all.body.get_or_insert_default().extend([&body[copied..range.start], &new].concat());
                copied = range.end;
            }
        }
        if let Some(new) = &mut all.body {
            new.extend_from_slice(&body[copied..]);
        }
        all
    }
}
