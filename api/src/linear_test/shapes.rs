//! Grows a JSON request for the linearity tests, in the ways that could take more than linear time or memory.
//!
//! A [`Place`] says where the request grows, and a [`Shape`] says how. In repeated text, each `@` is replaced by the
//! number of the copy, so that names and IDs stay unique.

use std::ops::Range;

use crate::scan;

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
    /// A member's name is padded with underscores, which Google ignores.
    LongName,
}

pub(super) const MARKDOWN_IMAGE: &str = "![image](data:image/png;base64,A)";

#[rustfmt::skip]
pub(super) const SHAPES: [Shape; 12] = [
    Shape::Long("AAAA"), Shape::Long(r#"a line \"of\" code\n"#), Shape::Long("\u{7f}"), Shape::Long(MARKDOWN_IMAGE),
    Shape::Repeated, Shape::Repeated, Shape::Repeated,
    Shape::Wide("0"), Shape::Wide(r#""""#), Shape::Wide(r#"{"":0}"#), Shape::Deep, Shape::LongName,
];

/// A member or an element.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// As in `/messages/0/role`.
    pub(super) path: String,
    /// The offset of a member's name, or of an element's value.
    start: usize,
    value: Range<usize>,
}

/// All members and elements of `request`.
pub(super) fn places(request: &str) -> Vec<Place> {
    fn collect(request: &[u8], parent: &[u8], path: &str, found: &mut Vec<Place>) {
        let members =
            scan::members(parent).map(|one| (scan::text(one.key).unwrap().into(), one.json, one.value));
        let elements = scan::elements(parent).enumerate().map(|(index, one)| (index.to_string(), one, one));
        for (name, json, value) in members.chain(elements) {
            let path = format!("{path}/{name}");
            let start = scan::range(request, json).start;
            collect(request, value, &path, found);
            found.push(Place { path, start, value: scan::range(request, value) });
        }
    }
    let mut found = Vec::new();
    collect(request.as_bytes(), request.as_bytes(), "", &mut found);
    found
}

/// Adds about `bytes` for each change. A change inside a replaced value is left out.
pub(super) fn grow(request: &str, changes: &[(Place, Shape)], bytes: usize) -> String {
    let mut edits: Vec<_> =
        changes.iter().map(|(place, shape)| edit(request, place, *shape, bytes)).collect();
    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let mut grown = String::new();
    let mut done = 0;
    for (range, text) in edits {
        if range.start >= done {
            grown.extend([&request[done..range.start], &text]);
            done = range.end;
        }
    }
    grown + &request[done..]
}

/// The range of `request` to replace, and its replacement. An empty range inserts.
fn edit(
    request: &str,
    Place { start, value, .. }: &Place,
    shape: Shape,
    bytes: usize,
) -> (Range<usize>, String) {
    let is_member = *start < value.start;
    let insert_copies = |item: &str| {
        let copies =
            (0..bytes / (item.len() + 1)).map(|number| item.replace('@', &format!("{number:05}")) + ",");
        (*start..*start, copies.collect())
    };
    let insert_siblings =
        |json: &str| insert_copies(&[if is_member { r#""@":"# } else { "" }, json].concat());
    // Strings are cheap to read, and must be long enough to outweigh the allowance for the rest of the request.
    let long = |text: &str| text.repeat(8 * bytes / text.len());
    match shape {
        Shape::Long(text) if request[value.start..].starts_with('"') => {
            (value.end - 1..value.end - 1, long(text))
        }
        Shape::Long(text) => (value.clone(), format!("\"{}\"", long(text))),
        Shape::LongName if is_member => (start + 1..start + 1, "_".repeat(bytes)),
        Shape::Repeated | Shape::LongName => insert_copies(&request[*start..value.end]),
        Shape::Wide(json) => insert_siblings(json),
        Shape::Deep => insert_siblings(&[r#"{"content":["#.repeat(44), "]}".repeat(44)].concat()),
    }
}
