//! Parses the objects of a PDF file within a memory limit.
//!
//! Parsed objects take up to 60 times the memory of their source, and `lopdf` limits only the size of each stream. So a
//! filter that `lopdf` calls for each object takes the object's text, and keeps the object only if drawing the pages
//! may need it and the limit has room. Most objects of a long report only tag its table cells, and are not kept.

use std::cell::RefCell;
use std::panic::{catch_unwind, resume_unwind};

use lopdf::{Document, LoadOptions, Object, ObjectId};
use memchr::memmem;

use super::{MAX_STREAM_BYTES, entries};
use crate::{Budget, Extracted, Unread};

/// A larger file is not opened.
const MAX_FILE_BYTES: usize = 64 << 20;
/// The max size of the source of one object, without the data of a stream.
const MAX_OBJECT_BYTES: usize = 4 << 20;
/// The max size of the source of all objects that are kept. A page needs less than 1 KiB.
const MAX_KEPT_BYTES: usize = 8 << 20;
/// An object counts as this many bytes of source, besides its strings.
const OBJECT_BYTES: usize = 4;

/// The state of one parse.
#[derive(Default)]
struct Loading {
    budget: Budget,
    kept_bytes: usize,
    /// What the objects have outside the pages.
    entries: Extracted,
}

thread_local! {
    /// The parse on this thread. This is a thread-local because the filter is a function pointer, which cannot capture
    /// state.
    static LOADING: RefCell<Loading> = RefCell::default();
}

/// Parses `file` and charges `budget`. Returns the document, unless it is damaged or too large, and what the objects
/// have outside the pages.
pub(super) fn load(file: &[u8], budget: &mut Budget) -> (Option<Document>, Extracted) {
    if file.len() > MAX_FILE_BYTES || largest_object_bytes(file) > MAX_OBJECT_BYTES {
        return (None, Extracted { unread: Some(Unread::TooLarge), ..Extracted::default() });
    }
    LOADING.set(Loading { budget: *budget, ..Loading::default() });
    let document = catch_unwind(|| {
        let limited = LoadOptions::with_max_decompressed_size(MAX_STREAM_BYTES);
        Document::load_mem_with_options(file, LoadOptions { filter: Some(filter), ..limited }).ok()
    });
    let loading = LOADING.take();
    // The caller pays for the text when it adds that.
    budget.expanded_bytes = loading.budget.expanded_bytes;
    (document.ok().flatten(), loading.entries)
}

fn filter(id: ObjectId, object: &mut Object) -> Option<(ObjectId, Object)> {
    LOADING.with_borrow_mut(|loading| loading.keeps(object)).then(|| (id, object.clone()))
}

impl Loading {
    /// Pays for an object as soon as it is parsed, and drops the data of an image. Returns whether the object is kept.
    fn keeps(&mut self, object: &mut Object) -> bool {
        let mut bytes = source_bytes(object);
        let mut expanded_bytes = 0;
        if let Ok(stream) = object.as_stream_mut() {
            if stream.dict.has_type(b"ObjStm") {
                let content = stream.get_plain_content_with_limit(MAX_STREAM_BYTES);
                if content.as_ref().is_err_and(super::is_over_limit) {
                    self.entries.skip(Unread::TooLarge);
                    self.spend(MAX_STREAM_BYTES);
                    return false;
                }
                expanded_bytes = content.map_or(MAX_STREAM_BYTES, |data| data.len());
            } else if stream.dict.get(b"Subtype").and_then(Object::as_name).is_ok_and(|name| name == b"Image")
            {
                stream.content = Vec::new();
            }
            // Many cross-reference entries may point to the same data, and each gets a copy, so the data is not free.
            bytes += stream.content.len() / 8;
        }
        self.spend(bytes + expanded_bytes);
        if entries::read(object, &mut self.budget, &mut self.entries).is_none() {
            self.entries.skip(Unread::TooLarge);
        }

        if is_beside_pages(object) {
            return false;
        }
        if self.kept_bytes + bytes > MAX_KEPT_BYTES {
            self.entries.skip(Unread::TooLarge);
            return false;
        }
        self.kept_bytes += bytes;
        true
    }

    fn spend(&mut self, bytes: usize) {
        if self.budget.spend(bytes).is_none() {
            // The filter has no other way to stop the parser. Unlike a panic, this prints nothing.
            resume_unwind(Box::new(()));
        }
    }
}

/// Whether the object is a structure element, an annotation or an outline item (ISO 32000, 14.7.2, 12.5.2 and 12.3.3).
/// Their `Type` is optional, so the entries that they require identify them.
fn is_beside_pages(object: &Object) -> bool {
    let Ok(dictionary) = object.as_dict() else { return false };
    let page_types: [&[u8]; 3] = [b"Catalog", b"Pages", b"Page"];
    if page_types.iter().any(|name| dictionary.has_type(name)) {
        return false;
    }
    let has_name = |key: &[u8]| dictionary.get(key).and_then(Object::as_name).is_ok();
    (has_name(b"S") && dictionary.has(b"P"))
        || (has_name(b"Subtype") && dictionary.has(b"Rect"))
        || (dictionary.has(b"Title") && dictionary.has(b"Parent"))
}

/// Estimates the size of the source of `object`, with its nested objects and without the data of a stream.
fn source_bytes(object: &Object) -> usize {
    let dictionary = object.as_dict().or_else(|_| object.as_stream().map(|stream| &stream.dict));
    let entries = dictionary.into_iter().flatten().map(|(_, value)| value);
    let items = object.as_array().into_iter().flatten();
    let own = object.as_str().or_else(|_| object.as_name()).map_or(0, <[u8]>::len);
    OBJECT_BYTES + own + entries.chain(items).map(source_bytes).sum::<usize>()
}

/// The size of the largest object or trailer, without the data of streams. The filter sees an object only after it has
/// been parsed, so this check beforehand guards against a single huge one.
fn largest_object_bytes(file: &[u8]) -> usize {
    let mut largest = 0;
    let mut start = 0;
    for end in memmem::find_iter(file, b"endobj").chain([file.len()]) {
        let source = &file[start..end];
        // A cross-reference table may come first.
        let first_keyword =
            ["obj", "trailer"].iter().filter_map(|word| memmem::find(source, word.as_bytes())).min();
        largest = largest.max(bytes_outside_streams(&source[first_keyword.unwrap_or(0)..]));
        start = end + b"endobj".len();
    }
    largest
}

fn bytes_outside_streams(source: &[u8]) -> usize {
    let mut outside = 0;
    let mut rest = source;
    while let Some(start) = memmem::find(rest, b"stream")
        && let Some(length) = memmem::find(&rest[start..], b"endstream")
    {
        outside += start;
        rest = &rest[start + length + b"endstream".len()..];
    }
    outside + rest.len()
}
