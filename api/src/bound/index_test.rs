//! A body that `peek` has indexed gets the same bound, without another scan of its long values.

use serde_json::{Value, json};

use super::*;
use crate::dialects::random::SeededRng;
use crate::peek::peek;
use crate::scan::visited_bytes;

fn request(rng: &mut SeededRng, extra: &str) -> Vec<u8> {
    let mut text = || {
        let words = ["word ", "é", "日本", "\n", "\"", "\\", "\u{1}", "ESCAPED", extra];
        (0..rng.below(2_000)).map(|_| rng.pick(&words)).collect::<String>()
    };
    let mut messages: Vec<Value> = (0..8).map(|_| json!({"role": "user", "content": text()})).collect();
    messages.push(json!({"role": "user", "content": [{"type": "text", "text": text()}]}));
    messages.push(json!({"role": "assistant", "tool_calls": [{"function": {"arguments": text()}}]}));
    let tools = json!([{"type": "function", "function": {"name": "f", "description": text()}}]);
    let body = json!({"model": "m", "messages": messages, "tools": tools, "stop": text()}).to_string();
    body.replace("ESCAPED", r"\u00e9\u65E5")
        .replace("PAIR", r"\ud83d\ude00")
        .replace("HALF", r"\ud83d")
        .into()
}

#[test]
fn the_index_changes_no_bound_and_saves_the_scan() {
    let endpoint = Endpoint::ChatCompletions;
    let images = ImageRule::UNKNOWN;
    for seed in 0..200 {
        let rng = &mut SeededRng::new(seed);
        let extra = rng.pick(&["", "PAIR", "HALF"]);
        let body = request(rng, extra);
        let peeked = peek(endpoint, &body).unwrap();
        let before = visited_bytes();
        let indexed = bound_peeked(endpoint, &peeked, &body, images);
        let visited = visited_bytes() - before;
        assert_eq!(indexed, bound(endpoint, &body, images), "seed {seed}");
        assert!(visited < body.len() / 2, "seed {seed}: {visited} of {} bytes", body.len());

        let other = request(rng, extra);
        assert_eq!(bound_peeked(endpoint, &peeked, &other, images), bound(endpoint, &other, images));
    }
}
