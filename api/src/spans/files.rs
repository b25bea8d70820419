//! Finds the texts of files and forms.
//!
//! To visit a text is to pass it to the visitor, which returns replacements for parts of it. The result is
//! the new file, if something was replaced.

use super::{Kind, Origin, OtherFormat, Role, Span, Visitor, json, place, splice, visit_parts};
use crate::form::{Form, Part, PartKind};
use crate::scan;

/// Whether a file that starts like this has no text that can be read.
fn is_binary(start: &[u8]) -> bool {
    utf16_order(start).is_none() && (is_pdf(start) || start.contains(&0) || is_mostly_invalid(start))
}

/// Readers skip what a careless writer has put before the header.
fn is_pdf(start: &[u8]) -> bool {
    start.strip_prefix("\u{feff}".as_bytes()).unwrap_or(start).trim_ascii_start().starts_with(b"%PDF")
}

/// Whether a text may be a PDF with encoded pages. Acrobat accepts the header anywhere in the first 1,024 bytes.
fn may_be_pdf(file: &[u8]) -> bool {
    let has = |part: &[u8], sign: &str| memchr::memmem::find(part, sign.as_bytes()).is_some();
    has(&file[..file.len().min(1_024)], "%PDF-")
        && has(&file[file.len().saturating_sub(1_024)..], "startxref")
}

/// What a file that starts like this is, unless it is text.
pub fn binary_kind(start: &[u8]) -> Option<Kind> {
    if !is_binary(start) {
        None
    } else if is_pdf(start) || start.starts_with(b"PK\x03\x04") {
        Some(Kind::Document)
    } else if imagesize::image_type(&[start.get(..32).unwrap_or(start), &[0; 32]].concat()).is_ok() {
        Some(Kind::Image)
    } else {
        Some(Kind::Unreadable)
    }
}

/// The start of the content of a form's first file, from the start of the form.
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
    let parts = fields().flat_map(|field| [field.headers(body), &body[field.value.clone()]]);
    let mut roles = fields().flat_map(|field| [Role::Other, role_of_field(field, body)]);
    Ok(visit_parts(body, parts, |part| {
        let of_field = roles.next().unwrap_or_default();
        visit(part, &mut |span| {
            // The lines of a batch have roles of their own.
            let role = if of_field == Role::File { span.origin.role } else { of_field };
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
