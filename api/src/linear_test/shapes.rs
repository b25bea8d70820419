//! Inflates a small JSON request for the tests in `linear_test`, which check that reading a request takes linear time
//! and memory.
//!
//! [`places`] lists where a request can grow, and a [`Shape`] says how. [`grow`] edits the request's text instead of a
//! parsed value, so that it can produce duplicate members. In repeated text, each `@` becomes the number of the copy:
//! repeating the element in `["c@"]` gives `["c00000","c00001",…,"c@"]`.

use std::ops::Range;

use crate::scan;

/// Strings are cheap to read, so they grow this many times more than other shapes. They must outweigh the fixed memory
/// that a test allows for the rest of the request.
const LONG_STRING_FACTOR: usize = 8;
/// The repetitions of `{"content":[` in [`Shape::Deep`]. Each adds two levels, and a body may have 100.
const DEEP_REPETITIONS: usize = 44;

/// A way to grow a value, or the object or array that it is in.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    /// Many copies of this text are appended to a string. Any other value is replaced by a string of such copies.
    Long(&'static str),
    /// The member or element is repeated.
    Repeated,
    /// Many siblings with this JSON value are added. In an object, each has another name.
    Wide(&'static str),
    /// Siblings are added that are nested almost to the depth limit.
    Deep,
    /// A member's name is padded with underscores, which Google ignores. An element has no name, so it is repeated.
    LongName,
}

/// An image within text, which translation may turn into a part of its own.
pub(super) const MARKDOWN_IMAGE: &str = "![image](data:image/png;base64,A)";

/// The shapes from which a random test picks. `Repeated` is listed three times, so that it is picked more often.
#[rustfmt::skip]
pub(super) const SHAPES: [Shape; 12] = [
    Shape::Long("AAAA"), Shape::Long(r#"a line \"of\" code\n"#), Shape::Long("\u{7f}"), Shape::Long(MARKDOWN_IMAGE),
    Shape::Repeated, Shape::Repeated, Shape::Repeated,
    Shape::Wide("0"), Shape::Wide(r#""""#), Shape::Wide(r#"{"":0}"#), Shape::Deep, Shape::LongName,
];

/// The position of an object's member or an array's element in a request.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// As in `/messages/0/role`.
    pub(super) path: String,
    /// The offset of the opening quote of a member's name, or of the start of an element.
    start: usize,
    /// The offsets of the value, including the quotes of a string.
    value: Range<usize>,
}

/// Replaces `range` of a request with `text`.
struct Edit {
    range: Range<usize>,
    text: String,
}

impl Edit {
    fn insert(at: usize, text: String) -> Self {
        Self { range: at..at, text }
    }
}

/// All members and elements of `request`, at every depth.
pub(super) fn places(request: &str) -> Vec<Place> {
    let mut found = Vec::new();
    collect_places(request.as_bytes(), request.as_bytes(), "", &mut found);
    found
}

/// Adds the places inside `parent`, a slice of `request`, to `found`. Each place follows those that it contains.
fn collect_places(request: &[u8], parent: &[u8], parent_path: &str, found: &mut Vec<Place>) {
    // Only an object has members, and only an array has elements, so at most one loop runs.
    for member in scan::members(parent) {
        let path = format!("{parent_path}/{}", scan::text(member.key).unwrap());
        collect_places(request, member.value, &path, found);
        let start = scan::range(request, member.json).start;
        found.push(Place { path, start, value: scan::range(request, member.value) });
    }
    for (index, element) in scan::elements(parent).enumerate() {
        let path = format!("{parent_path}/{index}");
        collect_places(request, element, &path, found);
        let value = scan::range(request, element);
        found.push(Place { path, start: value.start, value });
    }
}

/// Returns `request` with each change applied. A change adds about `bytes`, or a multiple for [`Shape::Long`].
pub(super) fn grow(request: &str, changes: &[(Place, Shape)], bytes: usize) -> String {
    let mut edits: Vec<_> =
        changes.iter().map(|(place, shape)| edit(request, place, *shape, bytes)).collect();
    edits.sort_by_key(|edit| (edit.range.start, edit.range.end));

    let mut grown = String::new();
    let mut copied_up_to = 0;
    for Edit { range, text } in edits {
        let is_inside_replaced_value = range.start < copied_up_to;
        if is_inside_replaced_value {
            continue;
        }
        grown.push_str(&request[copied_up_to..range.start]);
        grown.push_str(&text);
        copied_up_to = range.end;
    }
    grown + &request[copied_up_to..]
}

/// The edit that grows `place` in the given shape.
fn edit(request: &str, place: &Place, shape: Shape, bytes: usize) -> Edit {
    let is_member = place.start < place.value.start;
    let insert_siblings = |value: &str| {
        let name = if is_member { r#""@":"# } else { "" };
        Edit::insert(place.start, numbered_copies(&[name, value].concat(), bytes))
    };
    match shape {
        Shape::Long(text) => {
            let long_text = text.repeat(LONG_STRING_FACTOR * bytes / text.len());
            let is_string = request[place.value.start..].starts_with('"');
            if is_string {
                let closing_quote = place.value.end - 1;
                Edit::insert(closing_quote, long_text)
            } else {
                Edit { range: place.value.clone(), text: format!("\"{long_text}\"") }
            }
        }
        Shape::LongName if is_member => {
            let after_opening_quote = place.start + 1;
            Edit::insert(after_opening_quote, "_".repeat(bytes))
        }
        Shape::Repeated | Shape::LongName => {
            let item = &request[place.start..place.value.end];
            Edit::insert(place.start, numbered_copies(item, bytes))
        }
        Shape::Wide(value) => insert_siblings(value),
        Shape::Deep => {
            let nested = [r#"{"content":["#.repeat(DEEP_REPETITIONS), "]}".repeat(DEEP_REPETITIONS)].concat();
            insert_siblings(&nested)
        }
    }
}

/// About `bytes` of copies of a member or element. Each has its number instead of `@`, and ends with a comma.
fn numbered_copies(item: &str, bytes: usize) -> String {
    let count = bytes / (item.len() + ",".len());
    (0..count).map(|number| item.replace('@', &format!("{number:05}")) + ",").collect()
}
