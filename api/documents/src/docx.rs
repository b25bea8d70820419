//! Reads a DOCX file: a ZIP archive of XML parts (ECMA-376).
//!
//! The XML elements that matter are `p` (a paragraph), `tbl`, `tr` and `tc` (a table, a row and a cell), and `br` and
//! `cr` (line breaks). Tabs separate the cells of a row in the output, so breaks within a cell become spaces.

use std::io::{Cursor, Read as _};

use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use crate::{Budget, Extracted};

const MAIN_PART: &str = "word/document.xml";
const MAX_PARTS: usize = 4_096;
/// The parts that have only formatting.
const LAYOUT_PARTS: [&str; 7] = [
    "[Content_Types]",
    "word/theme/",
    "word/styles",
    "word/font",
    "word/numbering",
    "word/webSettings",
    "docProps/app",
];
/// The elements whose text is skipped, because it is a position, a date or a count.
const NUMBERS: [&[u8]; 7] =
    [b"posOffset", b"pctWidth", b"pctHeight", b"created", b"modified", b"lastPrinted", b"revision"];
/// The elements that hold a value of their own: the document's properties, and the data of charts.
const PROPERTIES: [&[u8]; 9] = [
    b"title",
    b"subject",
    b"creator",
    b"keywords",
    b"description",
    b"lastModifiedBy",
    b"category",
    b"lpwstr",
    b"v",
];

/// Adds the text of all parts: the body, headers, notes, comments, charts, links and properties. Returns `None` if it
/// had to stop.
pub(crate) fn read(file: &[u8], budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    let mut archive = ZipArchive::new(Cursor::new(file)).ok().filter(|archive| archive.len() <= MAX_PARTS)?;
    let main = archive.index_for_name(MAIN_PART)?;
    let others = (0..archive.len()).filter(|index| *index != main);

    for index in std::iter::once(main).chain(others) {
        let part = archive.by_index(index).ok()?;
        let name = String::from_utf8_lossy(part.name_raw()).into_owned();
        let extension = name.rsplit('.').next().unwrap_or_default();
        if name.ends_with('/') || LAYOUT_PARTS.iter().any(|start| name.starts_with(start)) {
            continue;
        }
        if !["xml", "rels"].contains(&extension) {
            extracted.has_images |= name.starts_with("word/media/");
            extracted.is_incomplete |= name.starts_with("word/") && !name.starts_with("word/media/");
            continue;
        }

        let mut xml = Vec::new();
        let read = part.take(budget.0 as u64 + 1).read_to_end(&mut xml);
        budget.spend(xml.len())?;
        read.ok()?;
        read_part(std::str::from_utf8(&xml).ok()?, &mut extracted.text)?;
        extracted.text.push_str("\n\n");
    }
    Some(())
}

/// Appends the text of one XML part. Word splits a text into runs at any character, so the runs of a paragraph are
/// joined without a separator.
fn read_part(xml: &str, text: &mut String) -> Option<()> {
    let mut reader = quick_xml::Reader::from_str(xml);
    let mut open_cells = 0_usize;
    let mut is_in_text = false;
    loop {
        match reader.read_event().ok()? {
            Event::Start(element) => {
                let name = element.local_name();
                open_cells += usize::from(name.as_ref() == b"tc");
                is_in_text = !NUMBERS.contains(&name.as_ref());
                read_attributes(&element, text);
            }
            Event::Empty(element) => match element.local_name().as_ref() {
                b"tab" | b"br" | b"cr" if open_cells > 0 => text.push(' '),
                // A tab with attributes is a tab stop of the paragraph's format.
                b"tab" if element.attributes().next().is_none() => text.push('\t'),
                b"br" | b"cr" => text.push('\n'),
                b"noBreakHyphen" => text.push('-'),
                _ => read_attributes(&element, text),
            },
            Event::End(element) => {
                end_element(element.local_name().as_ref(), &mut open_cells, text);
                is_in_text = false;
            }
            Event::Text(content) if is_in_text => {
                let content = content.decode().ok()?;
                // Line breaks only indent the XML.
                if !(content.contains('\n') && content.trim().is_empty()) {
                    text.push_str(&content);
                }
            }
            Event::CData(content) => text.push_str(&content.decode().ok()?),
            Event::GeneralRef(name) => {
                text.push_str(&quick_xml::escape::unescape(&format!("&{};", name.decode().ok()?)).ok()?);
            }
            Event::Eof => return Some(()),
            Event::Text(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
        }
    }
}

/// Appends the separator that follows the element `name`.
fn end_element(name: &[u8], open_cells: &mut usize, text: &mut String) {
    match name {
        b"p" if *open_cells > 0 => text.push(' '),
        b"tc" => {
            *open_cells = open_cells.saturating_sub(1);
            text.push('\t');
        }
        b"tr" => {
            text.truncate(text.strip_suffix('\t').map_or(text.len(), str::len));
            text.push('\n');
        }
        b"p" | b"tbl" => text.push('\n'),
        b"instrText" => text.push(' '),
        _ if PROPERTIES.contains(&name) => text.push('\n'),
        _ => {}
    }
}

/// Adds the addresses of links, and the descriptions of images.
fn read_attributes(element: &BytesStart<'_>, text: &mut String) {
    let name = match element.local_name().as_ref() {
        b"Relationship" if element.try_get_attribute("TargetMode").is_ok_and(|mode| mode.is_some()) => {
            "Target"
        }
        b"docPr" => "descr",
        _ => return,
    };
    if let Ok(Some(attribute)) = element.try_get_attribute(name)
        && let Ok(value) = quick_xml::escape::unescape(&String::from_utf8_lossy(&attribute.value))
    {
        text.extend([" ", &value, " "]);
    }
}
