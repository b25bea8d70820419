//! Parses the objects of a PDF file within limits.
//!
//! Parsed objects take up to 60 times the memory of their source. `lopdf` limits only the size of each stream, so the
//! rest is counted here.

use std::cell::Cell;

use lopdf::{Document, LoadOptions, Object, ObjectId};
use memchr::memmem;

use super::MAX_STREAM_BYTES;
use crate::Budget;

/// The max size of the source of all objects, without the data of streams.
const MAX_SOURCE_BYTES: usize = 4 << 20;
/// An object counts as this many bytes of source, besides its strings.
const OBJECT_BYTES: usize = 4;

thread_local! {
    /// The source that the file on this thread may still have. The library's filter can capture no state.
    static REST: Cell<Budget> = const { Cell::new(Budget(0)) };
}

pub(super) fn load(file: &[u8], budget: &mut Budget) -> Option<Document> {
    if bytes_outside_streams(file) > MAX_SOURCE_BYTES {
        return None;
    }
    // An object that comes from a stream of objects is counted twice.
    let allowed = budget.0.min(2 * MAX_SOURCE_BYTES);
    REST.set(Budget(allowed));
    let options =
        LoadOptions { filter: Some(count), ..LoadOptions::with_max_decompressed_size(MAX_STREAM_BYTES) };
    let document = Document::load_mem_with_options(file, options);
    budget.spend(allowed - REST.get().0)?;
    document.ok()
}

/// Pays for each object as soon as it is parsed, and drops the data of images.
#[expect(clippy::unnecessary_wraps, reason = "the library's filter has this type")]
fn count(id: ObjectId, object: &mut Object) -> Option<(ObjectId, Object)> {
    let mut bytes = source_bytes(object);
    if let Ok(stream) = object.as_stream_mut() {
        if stream.dict.has_type(b"ObjStm") {
            bytes += stream
                .get_plain_content_with_limit(MAX_STREAM_BYTES)
                .map_or(MAX_STREAM_BYTES, |data| data.len());
        } else if stream.dict.get(b"Subtype").and_then(Object::as_name).is_ok_and(|name| name == b"Image") {
            stream.content = Vec::new();
        } else {
            // Many entries of the index may name the same data, and each gets a copy.
            bytes += stream.content.len() / 8;
        }
    }

    let mut rest = REST.get();
    if rest.spend(bytes).is_none() {
        // The filter has no other way to stop the parser. Unlike a panic, this prints nothing.
        std::panic::resume_unwind(Box::new(()));
    }
    REST.set(rest);
    Some((id, object.clone()))
}

fn source_bytes(object: &Object) -> usize {
    let dictionary = object.as_dict().or_else(|_| object.as_stream().map(|stream| &stream.dict));
    let entries = dictionary.into_iter().flatten().map(|(_, value)| value);
    let items = object.as_array().into_iter().flatten();
    let own = object.as_str().or_else(|_| object.as_name()).map_or(0, <[u8]>::len);
    OBJECT_BYTES + own + entries.chain(items).map(source_bytes).sum::<usize>()
}

/// One object is parsed whole before it can be counted, so the source is measured beforehand too.
fn bytes_outside_streams(file: &[u8]) -> usize {
    let mut outside = 0;
    let mut rest = file;
    while let Some(start) = memmem::find(rest, b"stream")
        && let Some(length) = memmem::find(&rest[start..], b"endstream")
    {
        outside += start;
        rest = &rest[start + length + b"endstream".len()..];
    }
    outside + rest.len()
}
