//! Reads a PDF file (ISO 32000). `lopdf` parses its objects and decodes its fonts.
//!
//! The library's own extraction skips forms, and joins the cells of a table, so [`page`] follows the operators itself.

mod font;
mod load;
mod page;

use lopdf::{Dictionary, Object, decode_text_string};

use self::page::PageReader;
use crate::{Budget, Extracted};

/// The size to which one stream may expand. A page of text has about 1 % of this.
const MAX_STREAM_BYTES: usize = 4 << 20;
/// The entries that hold text outside the pages: the values of form fields, comments, links, and the file's properties.
const TEXT_ENTRIES: [&[u8]; 7] = [b"V", b"Contents", b"URI", b"Title", b"Author", b"Subject", b"Keywords"];

/// Adds the text of the pages, and then that of other objects. Returns `None` if it had to stop.
pub(crate) fn read(file: &[u8], budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    let document = load::load(file, budget)?;
    // A file that opens with an empty password has been decrypted by now.
    if document.is_encrypted() {
        return None;
    }
    document.page_iter().next()?;

    let mut reader = PageReader::new(&document, budget, extracted);
    for page in document.page_iter() {
        reader.read_page(page)?;
    }
    for object in document.objects.values() {
        read_entries(object, extracted);
    }
    Some(())
}

/// The parser limits the nesting of objects, and with it this recursion.
fn read_entries(object: &Object, extracted: &mut Extracted) {
    for item in object.as_array().into_iter().flatten() {
        read_entries(item, extracted);
    }
    let Ok(dictionary) = object.as_dict() else { return };
    // These are attached files, and forms in XML.
    extracted.is_incomplete |= dictionary.has(b"EF") || dictionary.has(b"XFA");

    for (name, value) in dictionary {
        // The `Contents` of a signature are binary.
        if TEXT_ENTRIES.contains(&name.as_slice())
            && !dictionary.has(b"ByteRange")
            && let Ok(text) = decode_text_string(value)
        {
            extracted.text.extend([&field_label(dictionary, name), &*text, "\n"]);
        }
        read_entries(value, extracted);
    }
}

/// The name of a form field as a label for its value, or nothing.
fn field_label(dictionary: &Dictionary, entry: &[u8]) -> String {
    match dictionary.get(b"T").and_then(decode_text_string) {
        Ok(name) if entry == b"V" => name + ": ",
        Ok(_) | Err(_) => String::new(),
    }
}
