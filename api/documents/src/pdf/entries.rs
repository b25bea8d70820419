//! Extracts the text that a PDF file has outside its pages, in the entries of dictionaries.

use lopdf::{Dictionary, Object, decode_text_string};

use crate::{Budget, Extracted, Unread};

/// The values of form fields, comments, links, the descriptions of images, and the file's properties.
const TEXT_ENTRIES: [&[u8]; 8] =
    [b"V", b"Contents", b"URI", b"Alt", b"Title", b"Author", b"Subject", b"Keywords"];

/// Adds the text of `object`. Returns `None` once `budget` is used up. The parser limits the nesting of objects, and
/// with it this recursion.
pub(super) fn read(object: &Object, budget: &mut Budget, extracted: &mut Extracted) -> Option<()> {
    for item in object.as_array().into_iter().flatten() {
        read(item, budget, extracted)?;
    }
    let Ok(dictionary) = object.as_dict() else { return Some(()) };
    // These are attached files, and forms in XML.
    if dictionary.has(b"EF") || dictionary.has(b"XFA") {
        extracted.skip(Unread::Undecodable);
    }

    for (name, value) in dictionary {
        // The `Contents` of a signature are binary.
        if TEXT_ENTRIES.contains(&name.as_slice())
            && !dictionary.has(b"ByteRange")
            && let Ok(text) = decode_text_string(value)
        {
            extracted.append(&format!("{}{text}\n", field_label(dictionary, name)), budget)?;
        }
        read(value, budget, extracted)?;
    }
    Some(())
}

/// The name of a form field as a label for its value, or nothing.
fn field_label(dictionary: &Dictionary, entry: &[u8]) -> String {
    match dictionary.get(b"T").and_then(decode_text_string) {
        Ok(name) if entry == b"V" => name + ": ",
        Ok(_) | Err(_) => String::new(),
    }
}
