//! Bounds the memory that parsing a body takes, before it is parsed. `linear_test` checks these numbers.

use crate::scan;

/// Buffers, indexes and settings that every translation has.
const FIXED_BYTES: usize = 48 * 1024;
/// An object takes a B-tree node of 632 bytes in a `Value`, and a message takes a list of parts.
const OBJECT_BYTES: usize = 768;
/// An element can become a part, in a list that takes three times its size while it doubles.
const ELEMENT_BYTES: usize = 1_024;
const MEMBER_BYTES: usize = 256;
/// The members with prompts and files. Their strings are decoded, perhaps wrapped in a data URL, and encoded.
#[rustfmt::skip]
const CONTENT: [&str; 16] = [
    "content", "text", "data", "url", "image_url", "file_data", "bytes", "input", "output", "arguments", "system",
    "instructions", "thinking", "signature", "thoughtSignature", "encrypted_content",
];
/// The top-level members with a conversation. Others can hold schemas, whose members have any names.
#[rustfmt::skip]
const CONVERSATION: [&str; 8] =
    ["messages", "input", "contents", "system", "instructions", "systemInstruction", "params", "result"];
/// Other text may be a name that is indexed, or a schema that is rewritten and compared.
const OTHER_COPIES: usize = 10;

/// An upper bound on the heap bytes, besides `body` itself, that it takes at the peak to translate `body`, or to parse
/// it as an MCP message or as a `serde_json::Value`. It is a little over three times the size of a long prompt, and
/// hundreds of times the size of a list of empty objects. `body` need not be valid JSON.
pub fn parsed_bytes(body: &[u8]) -> usize {
    estimate(body, None)
}

/// Like [`parsed_bytes`], for an MCP message whose `arguments` are copied but not parsed.
pub fn forwarded_message_bytes(body: &[u8]) -> usize {
    estimate(body, Some(b"arguments"))
}

/// The value of a member of a top-level member that is named `opaque` counts as text.
fn estimate(body: &[u8], opaque: Option<&[u8]>) -> usize {
    let mut at = 0;
    let mut content_bytes = 0;
    let mut structure_bytes = FIXED_BYTES;
    // Bit 0 says whether the innermost container is an array.
    let mut arrays = 0_u128;
    let mut depth = 0_usize;
    // `schema_depth` is that of the member with schemas that is being read.
    let mut is_content = false;
    let mut schema_depth = usize::MAX;
    while let Some(byte) = body.get(at) {
        let mut end = at + 1;
        let mut bytes = 0;
        match byte {
            b'"' => {
                end = scan::string_end(body, at).unwrap_or(body.len());
                if body.get(scan::skip_space(body, end)) != Some(&b':') {
                    content_bytes += if is_content { end - at } else { 0 };
                } else if depth == 2 && opaque == Some(&body[at + 1..end - 1]) {
                    let start = scan::skip_space(body, scan::skip_space(body, end) + 1);
                    end = scan::value_end(body, start).unwrap_or(start).min(body.len());
                    content_bytes += end - at;
                } else if depth <= schema_depth {
                    let name = &body[at + 1..end - 1];
                    let is_in = |names: &[&str]| names.iter().any(|known| known.as_bytes() == name);
                    // An item of a conversation can add tools, and an escape can disguise that name.
                    let may_be_schema = if depth == 1 {
                        !is_in(&CONVERSATION)
                    } else {
                        name == b"tools" || name.contains(&b'\\')
                    };
                    schema_depth = if may_be_schema { depth } else { usize::MAX };
                    is_content = !may_be_schema && is_in(&CONTENT);
                }
            }
            b'{' => {
                arrays <<= 1;
                depth += 1;
                bytes = OBJECT_BYTES;
            }
            b'[' => {
                arrays = arrays << 1 | 1;
                depth += 1;
                bytes = ELEMENT_BYTES;
            }
            b'}' | b']' => {
                arrays >>= 1;
                depth = depth.saturating_sub(1);
            }
            b',' => bytes = if arrays & 1 == 1 { ELEMENT_BYTES } else { MEMBER_BYTES },
            _ => {}
        }
        at = end;
        structure_bytes = structure_bytes.saturating_add(bytes);
    }
    // JSON that becomes a string, such as the arguments of a tool call, has each escape escaped again.
    let escapes = memchr::memchr_iter(b'\\', body).count();
    let copies =
        3 * content_bytes + content_bytes / 4 + 6 * escapes + OTHER_COPIES * (body.len() - content_bytes);
    structure_bytes.saturating_add(copies)
}
