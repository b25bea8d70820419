//! Mutates bodies by byte, and by structure if they are JSON or events with JSON data.

use serde_json::{Value, json};

/// A seeded pseudo-random generator (splitmix64).
pub(crate) struct SeededRng(pub(crate) u64);

impl SeededRng {
    /// Returns a number in `0..bound`.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % bound.max(1) as u64).unwrap()
    }

    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }
}

/// Byte sequences that are significant to a parser.
const TOKENS: [&[u8]; 22] = [
    b"\"",
    b"\\",
    b"{",
    b"}",
    b"[",
    b"]",
    b",",
    b":",
    b"\n",
    b"\r",
    b"\r\n",
    b"\n\n",
    b"\0",
    b"\xff",
    b"\xed\xa0\x80",
    b"\\u0000",
    b"\\ud800",
    b"data:",
    b"event:",
    b"[DONE]",
    b"null",
    b"1e999",
];

/// Applies up to three byte-level mutations. `other` supplies bytes to splice in.
pub(crate) fn bytes(rng: &mut SeededRng, body: &[u8], other: &[u8]) -> Vec<u8> {
    let mut body = body.to_vec();
    for _ in 0..=rng.below(3) {
        let at = rng.below(body.len() + 1);
        let end = (at + rng.below(64)).min(body.len());
        match rng.below(7) {
            0 => body.truncate(at),
            1 => drop(body.drain(at..end)),
            2 => body.splice(at..at, body[at..end].to_vec()).for_each(drop),
            3 => body.splice(at..at, rng.pick(&TOKENS).iter().copied()).for_each(drop),
            4 => {
                let from = rng.below(other.len() + 1);
                let chunk = &other[from..(from + rng.below(256)).min(other.len())];
                body.splice(at..end, chunk.iter().copied()).for_each(drop);
            }
            _ => {
                if let Some(byte) = body.get_mut(at) {
                    *byte ^= 1 << rng.below(8);
                }
            }
        }
    }
    body
}

/// A JSON text with up to three values replaced, removed or moved; any other text as it is.
pub(crate) fn structure(rng: &mut SeededRng, body: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(body) else { return body.to_vec() };
    for _ in 0..=rng.below(3) {
        let donor = node(rng, &mut value).clone();
        let changed = node(rng, &mut value);
        match (rng.below(4), changed) {
            (0, Value::Object(fields)) => {
                let names: Vec<String> = fields.keys().cloned().collect();
                if !names.is_empty() {
                    fields.remove(rng.pick(&names));
                }
            }
            (0, Value::Array(items)) => items.extend(items.clone()),
            (1, Value::Object(fields)) => drop(fields.insert(odd_name(rng), donor)),
            (2, changed) => *changed = donor,
            (_, changed) => *changed = odd_value(rng),
        }
    }
    value.to_string().into_bytes()
}

/// Mutates a stream by changing event data, or by dropping, duplicating or reordering events.
pub(crate) fn events(rng: &mut SeededRng, stream: &str) -> Vec<u8> {
    let mut blocks: Vec<String> = stream.split_terminator("\n\n").map(str::to_owned).collect();
    for _ in 0..=rng.below(3) {
        let at = rng.below(blocks.len());
        let other = rng.below(blocks.len());
        match rng.below(4) {
            0 if blocks.len() > 1 => drop(blocks.remove(at)),
            1 => blocks.swap(at, other),
            2 => blocks.insert(at, blocks[other].clone()),
            _ => {
                if let Some((name, data)) = blocks[at].split_once("data: ") {
                    let data = String::from_utf8(structure(rng, data.as_bytes())).unwrap();
                    blocks[at] = format!("{name}data: {data}");
                }
            }
        }
    }
    let end = *rng.pick(&["\n\n", "\n\n", "\r\n\r\n", "\r\r", "\n: beat\n\n"]);
    blocks.iter().flat_map(|block| [block.as_bytes(), end.as_bytes()]).collect::<Vec<_>>().concat()
}

/// A value somewhere in a tree.
fn node<'a>(rng: &mut SeededRng, value: &'a mut Value) -> &'a mut Value {
    let children = match value {
        Value::Array(items) => items.len(),
        Value::Object(fields) => fields.len(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    };
    if children == 0 || rng.below(5) == 0 {
        return value;
    }
    let at = rng.below(children);
    let child = match value {
        Value::Array(items) => items.get_mut(at),
        Value::Object(fields) => fields.values_mut().nth(at),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    };
    node(rng, child.expect("the index is below the child count"))
}

fn odd_name(rng: &mut SeededRng) -> String {
    let names = [
        "",
        "model",
        "Model",
        "content",
        "type",
        "tool_calls",
        "thinking",
        "usage",
        "\u{0}",
        "größe",
        "$ref",
        "id",
    ];
    (*rng.pick(&names)).to_owned()
}

fn odd_value(rng: &mut SeededRng) -> Value {
    let deep = (0..rng.below(200)).fold(json!(1), |inner, _| json!([inner]));
    let values = [
        Value::Null,
        json!(true),
        json!(-1),
        json!(0.5),
        json!(u64::MAX),
        json!(1e300),
        json!(""),
        json!("\u{0}\u{1f980}\"\\"),
        json!("google:\u{7f}"),
        json!("data:image/png;base64,====="),
        json!([]),
        json!({}),
        json!([{}]),
        json!({"type": "text"}),
        deep,
    ];
    rng.pick(&values).clone()
}
