//! Parses `multipart/form-data` bodies (RFC 7578) and edits fields without copying the rest.
//!
//! ```text
//! --b ⏎ name="file" ⏎⏎ … 20 MB … ⏎ --b ⏎ name="model" ⏎⏎ a ⏎ --b--
//! ──────────── kept as a slice ──── ▶ ────── rewritten ────── ▶ ────
//! ```
//!
//! As with JSON, input that parsers could interpret differently is refused, so that a request cannot be billed as one
//! model and served as another. A form must start with its boundary, end with its closing boundary, and name each field
//! unambiguously.

use std::ops::Range;

use memchr::memmem;

use crate::error::Malformed;

pub(crate) mod disposition;
mod draft;

pub(crate) use draft::FormDraft;

/// More fields than any endpoint needs, including array fields.
const MAX_PARTS: usize = 1_000;
/// The max size of a field's headers, which contain its name, file name and content type.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// RFC 2046, section 5.1.1.
pub(crate) const MAX_BOUNDARY_BYTES: usize = 70;

/// The layout of a multipart body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Form {
    /// The boundary without the leading dashes.
    boundary: String,
    /// The fields in order. Their ranges are contiguous.
    parts: Vec<Part>,
    /// The offset of the closing boundary.
    end: usize,
}

/// One field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) name: String,
    pub(crate) kind: PartKind,
    /// The range from the field's leading boundary to the next boundary.
    range: Range<usize>,
    pub(crate) value: Range<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartKind {
    Text,
    File,
}

impl Part {
    /// The field's headers, without the boundary.
    pub(crate) fn headers<'a>(&self, body: &'a [u8]) -> &'a [u8] {
        let head = &body[self.range.start..self.value.start];
        &head[memchr::memchr(b'\n', head).unwrap_or(0)..]
    }
}

/// Whether a body of this content type is a form.
pub(crate) fn is_form(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default();
    media_type.trim().eq_ignore_ascii_case("multipart/form-data")
}

impl Form {
    /// Locates the fields in a complete body.
    pub(crate) fn read(content_type: &str, body: &[u8]) -> Result<Self, Malformed> {
        let boundary = boundary(content_type)?;
        let delimiter = format!("--{boundary}");
        let finder = memmem::Finder::new(&delimiter);
        // A line break may precede the first boundary. From here on, `start` is the offset of the current boundary.
        let mut start = if body.starts_with(b"\r\n") { 2 } else { 0 };
        if !body[start..].starts_with(delimiter.as_bytes()) {
            let message =
                format!("the form must begin with the boundary from its content type: `--{boundary}`");
            return Err(Malformed::new(message));
        }

        let mut parts = Vec::new();
        loop {
            let after = start + delimiter.len();
            if let Some(rest) = body[after..].strip_prefix(b"--") {
                if rest.trim_ascii().is_empty() {
                    return Ok(Self { boundary, parts, end: start });
                }
                return Err(Malformed::new("the form has data after its closing boundary"));
            }
            if parts.len() == MAX_PARTS {
                return Err(Malformed::new(format!("the form has more than {MAX_PARTS} fields")));
            }
            let (disposition, value_start) = parse_headers(body, after, parts.len() + 1)?;
            let disposition::Disposition { name, kind, .. } = disposition;
            let Some(end) = value_end(body, value_start, &finder)? else {
                let message = format!(
                    "the form is truncated in field `{name}`: expected the closing boundary `--{boundary}--`"
                );
                return Err(Malformed::new(message));
            };
            let next_start = end + b"\r\n".len();
            parts.push(Part { name, kind, range: start..next_start, value: value_start..end });
            start = next_start;
        }
    }

    pub(crate) fn parts(&self) -> &[Part] {
        &self.parts
    }

    /// The text of field `name`. Fails if the field is duplicated, is a file, or is not UTF-8.
    pub(crate) fn text<'a>(&self, body: &'a [u8], name: &'static str) -> Result<Option<&'a str>, Malformed> {
        let mut found = None;
        for part in self.parts.iter().filter(|part| part.name.eq_ignore_ascii_case(name)) {
            if part.name != name {
                let message = format!("`{}` differs from the field `{name}` in letter case only", part.name);
                return Err(Malformed::at(name, message));
            }
            if found.is_some() {
                return Err(Malformed::at(name, format!("`{name}` is given twice")));
            }
            found = Some(part);
        }

        let Some(part) = found else { return Ok(None) };
        if part.kind == PartKind::File {
            return Err(Malformed::at(name, format!("`{name}` must be text, not a file")));
        }
        let text = std::str::from_utf8(&body[part.value.clone()]);
        text.map(Some).map_err(|_| Malformed::at(name, format!("`{name}` must be text in UTF-8")))
    }
}

/// Parses the headers of field `number`, whose boundary ends at the offset `after`. Returns its disposition and the
/// offset of its value.
fn parse_headers(
    body: &[u8],
    after: usize,
    number: usize,
) -> Result<(disposition::Disposition, usize), Malformed> {
    // Spaces and tabs may follow a boundary on its line.
    let padding = body[after..].iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let start = after + padding;
    let limit = body.len().min(start + MAX_HEADER_BYTES);
    if !body[start..].starts_with(b"\r\n") {
        return Err(if body.len() < start + 2 {
            Malformed::new("the form is truncated after a boundary")
        } else {
            Malformed::new(format!("the boundary before form field {number} must be on its own line"))
        });
    }
    let Some(length) = memmem::find(&body[start..limit], b"\r\n\r\n") else {
        return Err(if limit == body.len() {
            Malformed::new(format!("the form is truncated in the headers of field {number}"))
        } else {
            Malformed::new(format!("the headers of field {number} exceed {MAX_HEADER_BYTES} bytes"))
        });
    };
    // The headers lie between the CRLF that ends the boundary (2 bytes) and the CRLF CRLF (4 bytes) before the value.
    let lines = body.get(start + 2..start + length).unwrap_or_default();
    let disposition = disposition::read(lines)
        .map_err(|expected| Malformed::new(format!("field {number} of the form: {expected}")))?;
    Ok((disposition, start + length + 4))
}

/// Finds the end of the value that starts at `from`. The value ends at the CRLF before the next boundary. A boundary
/// after a lone CR or LF is refused: some parsers would start a new field there, while others would treat it as file
/// content.
fn value_end(body: &[u8], from: usize, next: &memmem::Finder<'_>) -> Result<Option<usize>, Malformed> {
    for at in next.find_iter(&body[from..]).map(|at| from + at) {
        if body[from..at].ends_with(b"\r\n") {
            return Ok(Some(at - 2));
        }
        if matches!(body[at - 1], b'\r' | b'\n') {
            return Err(Malformed::new("each boundary of the form must be preceded by its own CRLF"));
        }
    }
    Ok(None)
}

/// Extracts the boundary from the content type.
fn boundary(content_type: &str) -> Result<String, Malformed> {
    let invalid = |reason: &str| {
        Malformed::new(format!("the content type must be `multipart/form-data; boundary=…`: {reason}"))
    };
    let (_, parameters) = content_type.split_once(';').ok_or_else(|| invalid("the boundary is missing"))?;
    let parameters = disposition::parameters(parameters).map_err(|error| invalid(&error))?;
    let mut boundaries =
        parameters.into_iter().filter(|(name, _)| name == "boundary").map(|(_, value)| value);
    match (boundaries.next(), boundaries.next()) {
        (Some(boundary), None) if boundary.is_empty() || boundary.len() > MAX_BOUNDARY_BYTES => {
            Err(invalid("the boundary must have 1 to 70 characters"))
        }
        (Some(boundary), None) => Ok(boundary),
        (None, _) => Err(invalid("the boundary is missing")),
        (Some(_), Some(_)) => Err(invalid("the boundary is given twice")),
    }
}

#[cfg(test)]
#[path = "form_test.rs"]
mod tests;
