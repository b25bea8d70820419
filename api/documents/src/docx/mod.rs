//! Reads a DOCX file: a ZIP archive of XML parts (ECMA-376).
//!
//! [`package`] says what each part is, and [`text`] extracts the text of one XML part.

mod package;
mod text;

use std::io::{Cursor, Read as _};

use zip::ZipArchive;

use self::package::{Package, PartKind};
use self::text::View;
use crate::{Budget, Extracted, Unread};

/// Each image is a part, so this leaves room for the longest illustrated manuals.
const MAX_PARTS: usize = 16_384;

type Archive<'f> = ZipArchive<Cursor<&'f [u8]>>;

/// Adds the text of all parts, starting with the body. Returns `None` if it had to stop.
pub(crate) fn read(file: &[u8], budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    let mut archive = ZipArchive::new(Cursor::new(file)).ok()?;
    if archive.len() > MAX_PARTS {
        extracted.skip(Unread::TooLarge);
    }
    let names: Vec<String> = (0..archive.len().min(MAX_PARTS))
        .map(|index| Some(package::normalized(archive.by_index_raw(index).ok()?.name_raw())))
        .map(Option::unwrap_or_default)
        .collect();
    let index_of = |wanted: &str| names.iter().position(|name| name == wanted);

    let [content_types, relationships] = [package::CONTENT_TYPES, package::RELATIONSHIPS]
        .map(|name| index_of(name).map_or_default(|index| expand(&mut archive, index, budget, extracted)));
    let package = Package::parse(&content_types, &relationships);
    let main = index_of(package.main_part()?)?;
    let others = (0..names.len()).filter(|index| *index != main);

    for index in std::iter::once(main).chain(others) {
        match package.kind(&names[index]) {
            PartKind::Xml => {
                let xml = expand(&mut archive, index, budget, extracted);
                read_xml(&xml, budget, extracted)?;
            }
            PartKind::Imported => {
                // Markup can hide a value from the detectors, so the source of such a part does not count as read.
                extracted.skip(Unread::Undecodable);
                let source = expand(&mut archive, index, budget, extracted);
                extracted.append(&(source + "\n\n"), budget)?;
            }
            PartKind::Image => extracted.has_images = true,
            PartKind::Binary => extracted.skip(Unread::Undecodable),
            PartKind::WithoutContent => {}
        }
        if budget.is_used_up() {
            return None;
        }
    }
    Some(())
}

/// Adds the text of an XML part. If it has tracked changes or hidden text, it is added once for each view.
fn read_xml(xml: &str, budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    for view in [View::Final, View::Original, View::Markup] {
        let part = text::read(xml, view, budget.text_bytes);
        if part.is_damaged {
            extracted.skip(Unread::Undecodable);
        }
        extracted.append(&(part.text + "\n\n"), budget)?;
        if !part.has_changes {
            break;
        }
    }
    Some(())
}

/// Decompresses and decodes as much of a part as is intact and `budget` pays for.
fn expand(archive: &mut Archive<'_>, index: usize, budget: &mut Budget, extracted: &mut Extracted) -> String {
    let mut bytes = Vec::new();
    let limit = budget.expanded_bytes as u64;
    let is_intact =
        archive.by_index(index).is_ok_and(|part| part.take(limit).read_to_end(&mut bytes).is_ok());
    let _the_start_is_still_read = budget.spend(bytes.len());

    let (text, is_valid) = decode(bytes);
    if !is_intact || !is_valid {
        extracted.skip(Unread::Undecodable);
    }
    text
}

/// Returns the text, and whether its encoding is valid. The XML of a package is in UTF-8 or UTF-16 (ECMA-376, part 2,
/// "XML Usage"), and UTF-16 starts with a byte order mark (XML 1.0, 4.3.3).
fn decode(bytes: Vec<u8>) -> (String, bool) {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xff, 0xfe, ..] | [b'<', 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, b'<', ..] => u16::from_be_bytes,
        _ => {
            return match String::from_utf8(bytes) {
                Ok(text) => (text, true),
                Err(error) => {
                    let valid = error.as_bytes().utf8_chunks().map(|chunk| chunk.valid());
                    (valid.collect(), false)
                }
            };
        }
    };
    let (pairs, _) = bytes.as_chunks();
    let characters = || char::decode_utf16(pairs.iter().copied().map(unit));
    (characters().flatten().collect(), characters().all(|character| character.is_ok()))
}
