//! Bounds the memory that parsing a body takes, before it is parsed. The test `linear` checks these numbers.

use crate::scan;

/// Buffers, indexes and settings that every translation has.
const FIXED_BYTES: usize = 16 * 1024;
/// A nonempty object takes a B-tree node of 632 bytes in a `Value`, and a message takes a list of parts.
const OBJECT_BYTES: usize = 1_024;
const ARRAY_BYTES: usize = 256;
/// An element or member takes a slot in a list, which exists three times while it doubles.
const VALUE_BYTES: usize = 192;
/// The top-level members with prompts and files. Their strings are decoded, perhaps wrapped in a data URL, and encoded.
const CONTENT: [&[u8]; 8] = [
    br#""messages""#,
    br#""input""#,
    br#""contents""#,
    br#""system""#,
    br#""instructions""#,
    br#""systemInstruction""#,
    br#""params""#,
    br#""result""#,
];
/// Other members may be schemas, which are rewritten and compared.
const SCHEMA_COPIES: usize = 10;

/// An upper bound on the heap bytes, besides `body` itself, that it takes at the peak to translate `body`, or to parse
/// it as an MCP message or as a `serde_json::Value`. It is a little over three times the size of a long prompt, and
/// hundreds of times the size of a list of empty objects. `body` need not be valid JSON.
pub fn parsed_bytes(body: &[u8]) -> usize {
    let (mut at, mut depth, mut is_content) = (0, 0_usize, false);
    let (mut content_bytes, mut structure_bytes) = (0, FIXED_BYTES);
    while let Some(byte) = body.get(at) {
        let mut end = at + 1;
        match byte {
            b'"' => {
                end = scan::string_end(body, at).unwrap_or(body.len());
                if depth == 1 && body.get(scan::skip_space(body, end)) == Some(&b':') {
                    is_content = CONTENT.contains(&&body[at..end]);
                }
                content_bytes += if is_content { end - at } else { 0 };
            }
            b'{' | b'[' => {
                depth += 1;
                structure_bytes =
                    structure_bytes.saturating_add(if *byte == b'{' { OBJECT_BYTES } else { ARRAY_BYTES });
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            b',' => structure_bytes = structure_bytes.saturating_add(VALUE_BYTES),
            _ => {}
        }
        at = end;
    }
    // JSON that becomes a string, such as the arguments of a tool call, has each escape escaped again.
    let escapes = memchr::memchr_iter(b'\\', body).count();
    let copies =
        3 * (content_bytes + escapes) + content_bytes / 4 + SCHEMA_COPIES * (body.len() - content_bytes);
    structure_bytes.saturating_add(copies)
}
