//! Bounds the memory that parsing a body takes, before it is parsed. `linear_test` checks these numbers.
//!
//! The bound has three parts. *Structure* is a fixed cost for each object, member and array element. *Content* is the
//! strings with prompts and files, which are copied about three times. All other text may be copied more often.

use crate::scan;

/// Buffers, indexes and settings that every translation has.
const FIXED_BYTES: usize = 48 * 1024;
/// An object takes a B-tree node of 632 bytes in a `Value`, and a message takes a list of parts.
const OBJECT_BYTES: usize = 768;
/// An array element can become a message part in a `Vec`. While a `Vec` doubles, its old and new buffers together take
/// three times its size.
const ELEMENT_BYTES: usize = 1_024;
/// The cost of each member of an object after the first.
const MEMBER_BYTES: usize = 256;
/// The members with prompts and files. Their strings are decoded, perhaps wrapped in a data URL, and encoded.
#[rustfmt::skip]
const CONTENT: [&str; 16] = [
    "content", "text", "data", "url", "image_url", "file_data", "bytes", "input", "output", "arguments", "system",
    "instructions", "thinking", "signature", "thoughtSignature", "encrypted_content",
];
/// The top-level members that hold a conversation. Any other may hold a JSON schema, in which a property can be named
/// like one of [`CONTENT`] without being content.
#[rustfmt::skip]
const CONVERSATION: [&str; 8] =
    ["messages", "input", "contents", "system", "instructions", "systemInstruction", "params", "result"];
/// The number of copies that is assumed for text other than content. It may be a name that is indexed, or a schema that
/// is rewritten and compared.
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

/// Estimates the peak memory in one pass. `opaque` is the name of a second-level member that will not be parsed, so
/// that its whole value counts as content.
fn estimate(body: &[u8], opaque: Option<&[u8]>) -> usize {
    let mut estimator = Estimator {
        body,
        opaque,
        content_bytes: 0,
        structure_bytes: FIXED_BYTES,
        depth: 0,
        array_bits: 0,
        is_in_content: false,
        schema_depth: None,
    };
    let mut at = 0;
    while let Some(&byte) = body.get(at) {
        if byte == b'"' {
            at = estimator.read_string(at);
        } else {
            estimator.read_punctuation(byte);
            at += 1;
        }
    }
    estimator.total()
}

/// The sums so far, and the position in the body's structure.
struct Estimator<'a> {
    body: &'a [u8],
    /// The name of the second-level member whose value is copied without being parsed, if there is one.
    opaque: Option<&'a [u8]>,
    /// The size of the prompts and files in the body.
    content_bytes: usize,
    /// The memory for objects, members and elements.
    structure_bytes: usize,
    /// The number of open arrays and objects.
    depth: usize,
    /// A stack with one bit per open container, which is set for an array. Bit 0 is the innermost.
    array_bits: u128,
    /// Whether the last member name was one of [`CONTENT`], outside of a schema.
    is_in_content: bool,
    /// The depth of the enclosing member that may hold schemas, if there is one. Nothing deeper counts as content.
    schema_depth: Option<usize>,
}

impl Estimator<'_> {
    /// Reads the name or string value at `start`, and returns the offset at which to continue.
    fn read_string(&mut self, start: usize) -> usize {
        let body = self.body;
        let end = scan::string_end(body, start).unwrap_or(body.len());
        let next = scan::skip_space(body, end);
        let is_name = body.get(next) == Some(&b':');
        if !is_name {
            if self.is_in_content {
                self.content_bytes += end - start;
            }
            return end;
        }

        let name = &body[start + 1..end - 1];
        // A member at depth 2 is one such as `params.arguments`.
        if self.depth == 2 && self.opaque == Some(name) {
            let value_start = scan::skip_space(body, next + 1);
            let value_end = scan::value_end(body, value_start).unwrap_or(value_start).min(body.len());
            self.content_bytes += value_end - start;
            return value_end;
        }
        self.enter_member(name);
        end
    }

    /// Decides from a member's name whether its strings are content.
    fn enter_member(&mut self, name: &[u8]) {
        let is_inside_schema = self.schema_depth.is_some_and(|schema_depth| self.depth > schema_depth);
        if is_inside_schema {
            return;
        }

        let is_one_of = |names: &[&str]| names.iter().any(|known| known.as_bytes() == name);
        let may_be_schema = if self.depth == 1 {
            !is_one_of(&CONVERSATION)
        } else {
            // Within a conversation, only `tools` holds schemas. Names are not unescaped here, so one with an escape
            // might be `tools` too.
            name == b"tools" || name.contains(&b'\\')
        };
        self.schema_depth = may_be_schema.then_some(self.depth);
        self.is_in_content = !may_be_schema && is_one_of(&CONTENT);
    }

    /// Reads a byte outside of strings.
    fn read_punctuation(&mut self, byte: u8) {
        // An opening bracket pays for the first member or element, and each comma for one more.
        let bytes = match byte {
            b'{' => {
                self.array_bits <<= 1;
                self.depth += 1;
                OBJECT_BYTES
            }
            b'[' => {
                self.array_bits = (self.array_bits << 1) | 1;
                self.depth += 1;
                ELEMENT_BYTES
            }
            b'}' | b']' => {
                self.array_bits >>= 1;
                self.depth = self.depth.saturating_sub(1);
                0
            }
            b',' if self.array_bits & 1 == 1 => ELEMENT_BYTES,
            b',' => MEMBER_BYTES,
            _ => 0,
        };
        self.structure_bytes = self.structure_bytes.saturating_add(bytes);
    }

    fn total(&self) -> usize {
        // Content exists in up to three copies (see `CONTENT`), and a quarter of its size is added on top.
        let content_copies = 3 * self.content_bytes + self.content_bytes / 4;
        let other_copies = OTHER_COPIES * (self.body.len() - self.content_bytes);
        // JSON that becomes a string, such as the arguments of a tool call, has each escape escaped again. The bound
        // allows 6 more bytes per backslash for that.
        let escapes = memchr::memchr_iter(b'\\', self.body).count();
        self.structure_bytes.saturating_add(content_copies + other_copies + 6 * escapes)
    }
}
