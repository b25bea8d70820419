//! Finds the texts of files and forms.
//!
//! To visit a text is to pass it to the visitor, which returns replacements for parts of it. The resulting `Visited`
//! has a `body` only if something was replaced.

use super::{Span, Visited, Visitor, json, splice};
use crate::form::Form;
use crate::scan;

/// Whether a file that starts like this has no text that can be read.
pub fn is_binary(start: &[u8]) -> bool {
    utf16_order(start).is_none()
        && (start.starts_with(b"%PDF") || start.contains(&0) || is_mostly_invalid(start))
}

/// Like [`is_binary`], for the start of a form whose first file is large.
pub fn has_binary_file(start: &[u8]) -> bool {
    let after = |text: &[u8], needle: &[u8]| memchr::memmem::find(text, needle).map(|at| at + needle.len());
    // The file's content starts after the blank line that follows its `filename`.
    let name = after(start, b"filename").unwrap_or(0);
    after(&start[name..], b"\r\n\r\n").is_some_and(|at| is_binary(&start[name + at..]))
}

/// The `custom_id` of a line of a batch or of its results, as JSON.
pub fn batch_line_id(line: &[u8]) -> Option<&[u8]> {
    scan::member(line, "custom_id")
}

/// Visits a file as JSON, JSON lines or plain text, whichever it is.
pub(super) fn visit(file: &[u8], visitor: &mut Visitor<'_>) -> Visited {
    if let Some(order) = utf16_order(file) {
        return visit_utf16(file, order, visitor);
    }
    if is_binary(file) {
        return Visited { body: None, has_unreadable: true };
    }

    // Skip a byte order mark.
    let content = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    let lines = || content.split(|byte| *byte == b'\n');
    let is_json_lines = !is_json(content) && lines().next().is_some_and(is_json);
    if is_json_lines {
        Visited::of_parts(file, lines(), |line| visit_text(line, visitor))
    } else {
        Visited::of_parts(file, [content], |text| visit_text(text, visitor))
    }
}

/// Visits the headers and the value of each field except `model`. Returns `None` if the body is not a valid form.
pub(super) fn visit_form(content_type: &str, body: &[u8], visitor: &mut Visitor<'_>) -> Option<Visited> {
    let form = Form::read(content_type, body).ok()?;
    let fields = form.parts().iter().filter(|part| part.name != "model");
    let parts = fields.flat_map(|part| [part.headers(body), &body[part.value.clone()]]);
    Some(Visited::of_parts(body, parts, |part| visit(part, visitor)))
}

/// Visits one JSON value, or plain text.
fn visit_text(bytes: &[u8], visitor: &mut Visitor<'_>) -> Visited {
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
    visited.unwrap_or_else(|| Visited { has_unreadable: true, ..visit_plain(bytes, visitor) })
}

/// Visits each run of valid UTF-8. In a legacy encoding, the ASCII between other characters can thus still be read.
fn visit_plain(bytes: &[u8], visitor: &mut Visitor<'_>) -> Visited {
    let parts = bytes.utf8_chunks().map(|chunk| chunk.valid().as_bytes());
    Visited::of_parts(bytes, parts, |part| {
        let text = std::str::from_utf8(part).unwrap_or_default();
        let replacements = visitor(Span { text, message: None, is_signed: false, is_keyword: false });
        let body = (!replacements.is_empty()).then(|| splice(text, &replacements).into());
        Visited { body, has_unreadable: false }
    })
}

#[derive(Clone, Copy)]
enum ByteOrder {
    LittleEndian,
    BigEndian,
}

/// Visits a UTF-16 file as UTF-8, and converts the new file back.
fn visit_utf16(file: &[u8], order: ByteOrder, visitor: &mut Visitor<'_>) -> Visited {
    let reorder = |unit: u16| match order {
        ByteOrder::LittleEndian => unit,
        ByteOrder::BigEndian => unit.swap_bytes(),
    };
    let (pairs, odd_byte) = file.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| reorder(u16::from_le_bytes(*pair))).collect();
    let text = match String::from_utf16(&units) {
        Ok(text) if odd_byte.is_empty() => text,
        Ok(_) | Err(_) => return Visited { body: None, has_unreadable: true },
    };

    let visited = visit(text.as_bytes(), visitor);
    let encode = |new: Vec<u8>| {
        String::from_utf8_lossy(&new).encode_utf16().flat_map(|unit| reorder(unit).to_le_bytes()).collect()
    };
    Visited { body: visited.body.map(encode), ..visited }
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
