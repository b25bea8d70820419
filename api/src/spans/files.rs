//! Finds the texts in files and multipart forms, so that guardrails can inspect and rewrite them.
//!
//! A file is read as UTF-16, JSON, JSON lines or plain text. A binary file is only reported by its [`Kind`]. Each
//! `visit*` function passes the texts to a [`Visitor`], which returns replacements for parts of them. The function
//! returns the rewritten file, or `None` if nothing was replaced.

use super::{Kind, Origin, OtherFormat, Role, Span, Visitor, json, place, splice, visit_parts};
use crate::form::{Form, Part, PartKind};
use crate::scan;

/// Whether a file is binary, judging by its first bytes.
fn is_binary(start: &[u8]) -> bool {
    utf16_order(start).is_none() && (is_pdf(start) || start.contains(&0) || is_mostly_invalid(start))
}

/// Whether the file starts with a PDF header. Like PDF viewers, this skips a byte order mark and whitespace.
fn is_pdf(start: &[u8]) -> bool {
    start.strip_prefix("\u{feff}".as_bytes()).unwrap_or(start).trim_ascii_start().starts_with(b"%PDF")
}

/// Whether a file that looks like text could also be opened as a PDF, whose encoded pages the visitor cannot read.
/// Acrobat accepts the header anywhere in the first 1,024 bytes, and a PDF has `startxref` near its end.
fn may_be_pdf(file: &[u8]) -> bool {
    let has = |part: &[u8], sign: &str| memchr::memmem::find(part, sign.as_bytes()).is_some();
    has(&file[..file.len().min(1_024)], "%PDF-")
        && has(&file[file.len().saturating_sub(1_024)..], "startxref")
}

/// Classifies a binary file by its first bytes. Returns `None` for a text file.
pub fn binary_kind(start: &[u8]) -> Option<Kind> {
    if !is_binary(start) {
        return None;
    }
    // A DOCX file is a ZIP archive.
    let is_zip = start.starts_with(b"PK\x03\x04");
    if is_pdf(start) || is_zip {
        Some(Kind::Document)
    } else if is_image(start) {
        Some(Kind::Image)
    } else {
        Some(Kind::Unreadable)
    }
}

/// Whether the file has the signature of an image format. The header is padded, because `start` may be short.
fn is_image(start: &[u8]) -> bool {
    let header = start.get(..32).unwrap_or(start);
    imagesize::image_type(&[header, &[0; 32]].concat()).is_ok()
}

/// Given the first bytes of a multipart form, returns those from the content of its first file onwards.
pub fn file_in_form(start: &[u8]) -> &[u8] {
    let after = |text: &[u8], needle: &[u8]| memchr::memmem::find(text, needle).map(|at| at + needle.len());
    // The file's content starts after the blank line that follows its `filename`.
    let name = after(start, b"filename").unwrap_or(0);
    after(&start[name..], b"\r\n\r\n").map_or(&[], |at| &start[name + at..])
}

/// The `custom_id` of a line of a batch or of its results, as JSON.
pub fn batch_line_id(line: &[u8]) -> Option<&[u8]> {
    scan::member(line, "custom_id")
}

/// Visits a file as JSON, JSON lines or plain text, whichever it is.
pub(super) fn visit(file: &[u8], visitor: &mut Visitor<'_>) -> Option<Vec<u8>> {
    if let Some(order) = utf16_order(file) {
        return visit_utf16(file, order, visitor);
    }
    if let Some(kind) = binary_kind(file) {
        let document = if kind == Kind::Document { file } else { &[] };
        visitor(Span { kind, text: "", document, origin: Origin::of(Role::File) });
        return None;
    }

    if may_be_pdf(file) {
        report_unreadable(visitor);
    }

    // Skip a byte order mark.
    let content = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    let lines = || content.split(|byte| *byte == b'\n');
    let is_json_lines = !is_json(content) && lines().next().is_some_and(is_json);
    if is_json_lines {
        visit_parts(file, lines(), |line| visit_text(line, visitor))
    } else {
        visit_parts(file, [content], |text| visit_text(text, visitor))
    }
}

/// Visits the headers and the value of each field except `model`.
pub(super) fn visit_form(
    content_type: &str,
    body: &[u8],
    visitor: &mut Visitor<'_>,
) -> Result<Option<Vec<u8>>, OtherFormat> {
    let form = Form::read(content_type, body).map_err(|_| OtherFormat)?;
    let fields = || form.parts().iter().filter(|field| field.name != "model");
    // Each field gives two parts, its headers and its value. `roles` has the role of each part, in the same order.
    let parts = fields().flat_map(|field| [field.headers(body), &body[field.value.clone()]]);
    let mut roles = fields().flat_map(|field| [Role::Other, role_of_field(field, body)]);
    Ok(visit_parts(body, parts, |part| {
        let part_role = roles.next().unwrap_or_default();
        visit(part, &mut |span| {
            // The lines of a batch have roles of their own.
            let role = if part_role == Role::File { span.origin.role } else { part_role };
            visitor(Span { origin: Origin { role, offset: None, ..span.origin }, ..span })
        })
    }))
}

fn role_of_field(field: &Part, body: &[u8]) -> Role {
    let value = || String::from_utf8_lossy(&body[field.value.clone()]);
    match field.kind {
        PartKind::File => Role::File,
        PartKind::Text if field.name == "prompt" => Role::User,
        PartKind::Text if place::is_setting(&field.name, &value()) => Role::Parameter,
        PartKind::Text => Role::Other,
    }
}

/// Visits one JSON value, or plain text.
fn visit_text(bytes: &[u8], visitor: &mut Visitor<'_>) -> Option<Vec<u8>> {
    let Ok(text) = std::str::from_utf8(bytes) else { return visit_plain(bytes, visitor) };
    if !is_json(bytes) {
        return visit_plain(bytes, visitor);
    }

    // A line of a batch holds an API request or response, whose IDs and signatures must not change.
    let visited = match batch_line_id(bytes) {
        // The empty list means that no string is skipped.
        Some(_) => json::visit_api(text, &[], visitor),
        None => json::visit_file(text, visitor),
    };
    // JSON that is nested too deeply is read as plain text, so its escapes are not decoded.
    visited.unwrap_or_else(|OtherFormat| {
        report_unreadable(visitor);
        visit_plain(bytes, visitor)
    })
}

fn report_unreadable(visitor: &mut Visitor<'_>) {
    visitor(Span::new(Kind::Unreadable, "", Origin::of(Role::File)));
}

/// Visits each run of valid UTF-8. In a legacy encoding, the ASCII between other characters can thus still be read.
fn visit_plain(bytes: &[u8], visitor: &mut Visitor<'_>) -> Option<Vec<u8>> {
    let parts = bytes.utf8_chunks().map(|chunk| chunk.valid().as_bytes());
    visit_parts(bytes, parts, |part| {
        let text = std::str::from_utf8(part).unwrap_or_default();
        let replacements = visitor(Span::new(Kind::Prose, text, Origin::of(Role::File)));
        (!replacements.is_empty()).then(|| splice(text, &replacements).into())
    })
}

#[derive(Clone, Copy)]
enum ByteOrder {
    LittleEndian,
    BigEndian,
}

/// Visits a UTF-16 file as UTF-8, and converts the new file back.
fn visit_utf16(file: &[u8], order: ByteOrder, visitor: &mut Visitor<'_>) -> Option<Vec<u8>> {
    let reorder = |unit: u16| match order {
        ByteOrder::LittleEndian => unit,
        ByteOrder::BigEndian => unit.swap_bytes(),
    };
    let (pairs, odd_byte) = file.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| reorder(u16::from_le_bytes(*pair))).collect();
    let text = match String::from_utf16(&units) {
        Ok(text) if odd_byte.is_empty() => text,
        Ok(_) | Err(_) => {
            report_unreadable(visitor);
            return None;
        }
    };

    let new = visit(text.as_bytes(), visitor)?;
    Some(String::from_utf8_lossy(&new).encode_utf16().flat_map(|unit| reorder(unit).to_le_bytes()).collect())
}

/// The byte order of a file that starts with a UTF-16 byte order mark.
fn utf16_order(file: &[u8]) -> Option<ByteOrder> {
    match file {
        [0xff, 0xfe, ..] => Some(ByteOrder::LittleEndian),
        [0xfe, 0xff, ..] => Some(ByteOrder::BigEndian),
        _ => None,
    }
}

/// Whether more than a fifth of the file's start is invalid UTF-8. In compressed data about half is, and in Latin-1
/// text only the accented letters are.
fn is_mostly_invalid(file: &[u8]) -> bool {
    let start = &file[..file.len().min(4_096)];
    let invalid_bytes: usize = start.utf8_chunks().map(|chunk| chunk.invalid().len()).sum();
    invalid_bytes * 5 > start.len()
}

fn is_json(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok()
}
