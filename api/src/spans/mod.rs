//! Lets guardrails inspect and rewrite the texts in a request or response body, in any dialect.
//!
//! [`visit`] passes each piece of the body, a [`Span`], to a callback, the [`Visitor`]. The visitor returns
//! replacements, such as a mask for an email address, and these are spliced in. All other bytes stay as they are.
//!
//! The visitor gets the same spans in the same order whatever it replaces, so a second visit can apply what a first has
//! found.

pub mod citations;
pub mod deltas;
pub mod files;
mod inline_file;
mod json;
mod place;
pub mod tools;

use std::ops::Range;

pub use json::without_logprobs;
pub use place::path_at;
pub use tollgate_api_types::spans::{Replacement, Role, escaped, splice};

/// A piece of a body, after JSON escapes and base64 are decoded.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    /// What the piece is.
    pub kind: Kind,
    /// The text of prose or a keyword, and otherwise empty.
    pub text: &'a str,
    /// The bytes of the file if the kind is `Document`, and otherwise empty.
    pub document: &'a [u8],
    /// Where it is.
    pub origin: Origin,
}

/// What a span is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any text.
    Prose,
    /// A member's name, a number, or a value from a fixed list.
    Keyword,
    /// A file that may be a PDF or a DOCX. Replacements are ignored.
    Document,
    /// An image, or a reference to one.
    Image,
    /// Other content that is not text: audio, binary files, token IDs or references.
    Unreadable,
    /// The start of a tool's result, whose spans follow. The text of a replacement takes the place of the whole result.
    ToolResult,
}

/// Where a span is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// What the span is for.
    pub role: Role,
    /// The index of its message in the conversation. `None` for system text, tools and other members.
    pub message: Option<usize>,
    /// An offset within its JSON value, for [`path_at`].
    pub offset: Option<usize>,
    /// Whether the provider has signed it. Replacements are then ignored.
    pub is_signed: bool,
    /// Whether it belongs to the last span of the kind [`Kind::ToolResult`].
    pub is_in_result: bool,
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

impl Origin {
    /// The origin of a text that stands alone.
    pub fn of(role: Role) -> Self {
        Self { role, ..Self::default() }
    }
}

impl<'a> Span<'a> {
    /// Creates a span without document bytes.
    pub const fn new(kind: Kind, text: &'a str, origin: Origin) -> Self {
        Self { kind, text, document: &[], origin }
    }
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

/// Visits the spans of a body in order, and returns the new body if anything was replaced. A body that is not what
/// `format` says is read as a file.
pub fn visit(body: &[u8], format: Format<'_>, visitor: &mut Visitor<'_>) -> Option<Vec<u8>> {
    let text = || std::str::from_utf8(body).map_err(|_| OtherFormat);
    let visited = match format {
        Format::Api(skipped) => text().and_then(|text| json::visit_api(text, skipped, visitor)),
        Format::Foreign => text().and_then(|text| json::visit_foreign(text, visitor)),
        Format::Form(content_type) => files::visit_form(content_type, body, visitor),
        Format::File => Err(OtherFormat),
    };
    visited.unwrap_or_else(|OtherFormat| {
        // The body of an unknown API, as on an HTTPRoute, is not a user's upload, so it does not get `Role::File`.
        let is_foreign = matches!(format, Format::Foreign);
        files::visit(body, &mut |span| {
            let role = if is_foreign { Role::Other } else { span.origin.role };
            visitor(Span { origin: Origin { role, offset: None, ..span.origin }, ..span })
        })
    })
}

/// The ID of the response that a request of the Responses API continues.
pub fn previous_response_id(request: &[u8]) -> Option<String> {
    // Most bodies lack the name, and a search for it is faster than a walk over their members.
    memchr::memmem::find(request, b"previous_response_id")?;
    serde_json::from_slice(crate::scan::member(request, "previous_response_id")?).ok()
}

/// The ID of a response of the Responses API, from its body or from an event that has it.
pub fn response_id(body: &[u8]) -> Option<String> {
    let response = crate::scan::member(body, "response").unwrap_or(body);
    if crate::scan::member(response, "object")? != b"\"response\"" {
        return None;
    }
    serde_json::from_slice(crate::scan::member(response, "id")?).ok()
}

/// Whether a stored response is one that a client polls for.
pub fn is_background(response: &[u8]) -> bool {
    crate::scan::member(response, "background") == Some(b"true")
}

/// The body does not have the format in which it was read, or is nested too deeply.
#[derive(Debug, PartialEq, Eq)]
struct OtherFormat;

/// Visits `parts`, which are slices of `body` in order. Returns the new body if any part has changed.
fn visit_parts<'b>(
    body: &'b [u8],
    parts: impl IntoIterator<Item = &'b [u8]>,
    mut visit: impl FnMut(&'b [u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut new_body: Option<Vec<u8>> = None;
    // The offset in `body` up to which `new_body` is complete. Nothing is copied until a part changes.
    let mut copied = 0;
    for part in parts {
        if let Some(new) = visit(part) {
            let range = crate::scan::range(body, part);
            new_body.get_or_insert_default().extend([&body[copied..range.start], &new].concat());
            copied = range.end;
        }
    }
    Some([&new_body?, &body[copied..]].concat())
}
