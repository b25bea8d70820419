//! Finds the texts of files and forms.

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
    let name = after(start, b"filename").unwrap_or(0);
    after(&start[name..], b"\r\n\r\n").is_some_and(|at| is_binary(&start[name + at..]))
}

/// The `custom_id` of a line of a batch or of its results, as JSON.
pub fn batch_line_id(line: &[u8]) -> Option<&[u8]> {
    scan::member(line, "custom_id")
}

pub(super) fn visit(file: &[u8], visitor: &mut Visitor<'_>) -> Visited {
    if let Some(is_little_endian) = utf16_order(file) {
        return visit_utf16(file, is_little_endian, visitor);
    } else if is_binary(file) {
        return Visited { body: None, has_unreadable: true };
    }
    let content = file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file);
    let lines = || content.split(|byte| *byte == b'\n');
    let has_lines = !is_json(content) && lines().next().is_some_and(is_json);
    let parts = lines().filter(|_| has_lines).chain((!has_lines).then_some(content));
    Visited::of_parts(file, parts, |part| visit_text(part, visitor))
}

/// Returns `None` if the body is no valid form.
pub(super) fn visit_form(content_type: &str, body: &[u8], visitor: &mut Visitor<'_>) -> Option<Visited> {
    let form = Form::read(content_type, body).ok()?;
    let fields = form.parts().iter().filter(|part| part.name != "model");
    let parts = fields.flat_map(|part| [part.headers(body), &body[part.value.clone()]]);
    Some(Visited::of_parts(body, parts, |part| visit(part, visitor)))
}

fn visit_text(bytes: &[u8], visitor: &mut Visitor<'_>) -> Visited {
    let text = std::str::from_utf8(bytes).ok().filter(|_| is_json(bytes));
    let visited = text.and_then(|text| match batch_line_id(bytes) {
        Some(_) => json::visit_api(text, &[], visitor),
        None => json::visit_file(text, visitor),
    });
    visited.unwrap_or_else(|| {
        // In a legacy encoding, the ASCII between other characters can still be read.
        let parts = bytes.utf8_chunks().map(|chunk| chunk.valid().as_bytes());
        let plain = Visited::of_parts(bytes, parts, |part| {
            let text = std::str::from_utf8(part).unwrap_or_default();
            let replacements = visitor(Span { text, message: None, is_signed: false, is_keyword: false });
            let body = (!replacements.is_empty()).then(|| splice(text, &replacements).into());
            Visited { body, has_unreadable: false }
        });
        // JSON that is nested too deeply keeps its escapes.
        Visited { has_unreadable: text.is_some(), ..plain }
    })
}

fn visit_utf16(file: &[u8], is_little_endian: bool, visitor: &mut Visitor<'_>) -> Visited {
    let order = |unit: u16| if is_little_endian { unit } else { unit.swap_bytes() };
    let (pairs, odd) = file.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| order(u16::from_le_bytes(*pair))).collect();
    let Some(text) = String::from_utf16(&units).ok().filter(|_| odd.is_empty()) else {
        return Visited { body: None, has_unreadable: true };
    };
    let visited = visit(text.as_bytes(), visitor);
    let encode = |new: Vec<u8>| {
        String::from_utf8_lossy(&new).encode_utf16().flat_map(|unit| order(unit).to_le_bytes()).collect()
    };
    Visited { body: visited.body.map(encode), ..visited }
}

/// Whether the byte order mark says little endian.
fn utf16_order(file: &[u8]) -> Option<bool> {
    match file {
        [0xff, 0xfe, ..] => Some(true),
        [0xfe, 0xff, ..] => Some(false),
        _ => None,
    }
}

/// Half of compressed data is not UTF-8, but only the accents of Latin-1.
fn is_mostly_invalid(file: &[u8]) -> bool {
    let start = &file[..file.len().min(4_096)];
    start.utf8_chunks().map(|chunk| chunk.invalid().len()).sum::<usize>() * 5 > start.len()
}

fn is_json(text: &[u8]) -> bool {
    matches!(text.trim_ascii_start().first(), Some(b'{' | b'['))
        && serde_json::from_slice::<serde::de::IgnoredAny>(text).is_ok()
}
