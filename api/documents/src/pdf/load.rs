//! Parses the objects of a PDF file within a memory limit.
//!
//! Parsed objects take up to 60 times the memory of their source, and `lopdf` limits only the size of each stream. So a
//! filter that `lopdf` calls for each object estimates the object's source size, and aborts the parse once the total is
//! too large.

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
    /// The bytes of source that the file being parsed on this thread may still use. This is a thread-local because the
    /// filter is a function pointer, which cannot capture state.
    static REST: Cell<Budget> = const { Cell::new(Budget(0)) };
}

/// Parses `file` and charges `budget`. Returns `None` if the file is damaged or too large. If its objects exceed the
/// limit during the parse, this unwinds to the `catch_unwind` in [`crate::extract`].
pub(super) fn load(file: &[u8], budget: &mut Budget) -> Option<Document> {
    if bytes_outside_streams(file) > MAX_SOURCE_BYTES {
        return None;
    }
    // The limit is doubled because an object in an object stream is counted twice: with the stream, and on its own.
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
            // Many cross-reference entries may point to the same data, and each gets a copy, so the data is not free.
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

/// Estimates the size of the source of `object`, with its nested objects and without the data of a stream.
fn source_bytes(object: &Object) -> usize {
    let dictionary = object.as_dict().or_else(|_| object.as_stream().map(|stream| &stream.dict));
    let entries = dictionary.into_iter().flatten().map(|(_, value)| value);
    let items = object.as_array().into_iter().flatten();
    let own = object.as_str().or_else(|_| object.as_name()).map_or(0, <[u8]>::len);
    OBJECT_BYTES + own + entries.chain(items).map(source_bytes).sum::<usize>()
}

/// The size of the file without the data of its streams. The filter sees an object only after it has been parsed, so
/// this check beforehand guards against a single huge object.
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
