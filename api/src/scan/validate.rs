//! Validates a JSON request body faster than `serde_json`, which branches on every escape. It accepts what `serde_json`
//! accepts, up to a nesting limit that bounds the recursion.
//!
//! Each `*_end` function validates the item at an offset and returns the offset after it. Invalid JSON gives `None`,
//! without an error message.

use super::index::BodyIndex;
use super::string::{measure_string, valid_string_end};
use super::{after, skip_space};

/// The max number of arrays and objects around a value. `serde_json` fails at 128, and a translation or a batch adds a
/// few levels. A tool's schema takes two to four levels for each nested object.
pub const MAX_DEPTH: usize = 100;

/// Checks that `text` is exactly one JSON object, and passes each member's raw name and value to `each`. Returns `None`
/// if the check fails or `each` does. Long values are added to `index`.
pub(crate) fn object<'a>(
    text: &'a str,
    index: &mut BodyIndex,
    mut each: impl FnMut(&'a str, &'a str) -> Option<()>,
) -> Option<()> {
    let bytes = text.as_bytes();
    let start = after(bytes, skip_space(bytes, 0), b'{')?;
    let end = items_end(bytes, start, b'}', |name_start| {
        let (name_end, value_start) = member_value(bytes, name_start)?;
        // The outer object takes one level.
        let end = value_end(bytes, value_start, MAX_DEPTH - 1, index)?;
        each(&text[name_start..name_end], &text[value_start..end])?;
        Some(end)
    })?;
    (skip_space(bytes, end) == bytes.len()).then_some(())
}

/// Validates the value at `start`, and returns its end. It may have `depth` levels of arrays and objects.
fn value_end(text: &[u8], start: usize, depth: usize, index: &mut BodyIndex) -> Option<usize> {
    let literal = |word: &[u8]| text[start..].starts_with(word).then_some(start + word.len());
    match text.get(start)? {
        // The index also stores a string's decoded length, which takes extra work to measure.
        b'"' if index.is_used() => {
            let (end, text_bytes) = measure_string(text, start)?;
            index.add(start..end, text_bytes);
            Some(end)
        }
        b'"' => valid_string_end(text, start),
        b'{' | b'[' if depth == 0 => None,
        open @ (b'{' | b'[') => {
            let end = if *open == b'{' {
                items_end(text, start + 1, b'}', |name| {
                    let (_, value) = member_value(text, name)?;
                    value_end(text, value, depth - 1, index)
                })
            } else {
                items_end(text, start + 1, b']', |value| value_end(text, value, depth - 1, index))
            }?;
            index.add(start..end, None);
            Some(end)
        }
        b't' => literal(b"true"),
        b'f' => literal(b"false"),
        b'n' => literal(b"null"),
        _ => number_end(text, start),
    }
}

/// The offset after the bracket `close` that ends a list of items. `item_end` maps an item's start to its end.
fn items_end(
    text: &[u8],
    start: usize,
    close: u8,
    mut item_end: impl FnMut(usize) -> Option<usize>,
) -> Option<usize> {
    let mut at = skip_space(text, start);
    if text.get(at) == Some(&close) {
        return Some(at + 1);
    }
    loop {
        at = skip_space(text, item_end(at)?);
        match after(text, at, b',') {
            Some(next) => at = skip_space(text, next),
            None => return after(text, at, close),
        }
    }
}

/// The end of the name that starts at `name`, and the start of its value.
fn member_value(text: &[u8], name: usize) -> Option<(usize, usize)> {
    let end = valid_string_end(text, name)?;
    Some((end, skip_space(text, after(text, skip_space(text, end), b':')?)))
}

/// Validates the number at `start` (RFC 8259, section 6), and returns its end.
fn number_end(text: &[u8], start: usize) -> Option<usize> {
    let digits_end = |from: usize| {
        let count = text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(from + count)
    };
    let integer = after(text, start, b'-').unwrap_or(start);
    // The integer part is a single 0, or digits that do not start with 0.
    let mut at = after(text, integer, b'0').or_else(|| digits_end(integer))?;
    if let Some(fraction) = after(text, at, b'.') {
        at = digits_end(fraction)?;
    }
    if matches!(text.get(at), Some(b'e' | b'E')) {
        let has_sign = matches!(text.get(at + 1), Some(b'+' | b'-'));
        at = digits_end(if has_sign { at + 2 } else { at + 1 })?;
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;

    use super::*;
    use crate::dialects::random::SeededRng;
    use crate::scan::string_end;

    fn string(rng: &mut SeededRng) -> String {
        let parts =
            ["a", " ", "é", r"\\", r"\\", r#"\""#, r"\n", r"\t", r"\/", r"\u00e9", r"\ud83d", "0123456789"];
        let text: String = (0..rng.below(40)).map(|_| rng.pick(&parts)).collect();
        format!("\"{text}\"")
    }

    fn value(rng: &mut SeededRng, depth: u8) -> String {
        match rng.below(if depth == 0 { 2 } else { 4 }) {
            0 => string(rng),
            1 => rng.pick(&["0", "-0", "10", "-1.25", "1e9", "0.5E-07", "true", "false", "null"]).to_owned(),
            2 => format!(
                "[{}]",
                (0..rng.below(4)).map(|_| value(rng, depth - 1)).collect::<Vec<_>>().join(" ,")
            ),
            _ => members(rng, depth - 1),
        }
    }

    fn members(rng: &mut SeededRng, depth: u8) -> String {
        let members = (0..rng.below(4)).map(|_| format!("{}\t: {}", string(rng), value(rng, depth)));
        format!("{{{}\n}}", members.collect::<Vec<_>>().join(","))
    }

    /// Replaces a few characters, or none, with others that matter to the grammar.
    fn damage(rng: &mut SeededRng, text: &mut String) {
        for _ in 0..rng.below(3) {
            let mut position = |from: usize, bound: usize| {
                text.floor_char_boundary(from + usize::try_from(rng.below(bound as u64)).unwrap())
            };
            let start = position(0, text.len() + 1);
            let range = start..position(start, 3);
            let new =
                ["", "\\", "\"", "\n", "\u{1f}", ",", ":", "{", "}", "[", "]", "0", "-", ".", "e", "u", "x"];
            text.replace_range(range, rng.pick(&new));
        }
    }

    #[test]
    fn agrees_with_serde_json() {
        let mut valid = 0;
        for seed in 0..20_000 {
            let rng = &mut SeededRng::new(seed);
            let mut text = members(rng, 2);
            damage(rng, &mut text);
            let expected =
                text.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(&text).is_ok();
            assert_eq!(
                object(&text, &mut BodyIndex::default(), |_, _| Some(())).is_some(),
                expected,
                "seed {seed}: {text}"
            );
            valid += usize::from(expected);
        }
        assert!((5_000..15_000).contains(&valid), "{valid} texts were valid");
    }

    #[test]
    fn a_string_is_measured_as_it_is_decoded() {
        for seed in 0..5_000 {
            let rng = &mut SeededRng::new(seed);
            let units = (0..rng.below(4)).map(|_| (1_u64 << rng.below(16)) + rng.below(2) - 1);
            let escapes = units.map(|unit| format!("\\u{unit:04X}")).collect::<Vec<_>>().concat();
            let text = string(rng).replacen('"', &format!("\"{escapes}"), 1);
            let expected = serde_json::from_str::<String>(&text).ok().map(|decoded| decoded.len());
            assert_eq!(measure_string(text.as_bytes(), 0), Some((text.len(), expected)), "{text}");
        }
    }

    #[test]
    fn a_run_of_backslashes_is_counted_across_blocks() {
        for (before, run) in (0..70).flat_map(|before| (0..70).map(move |run| (before, run))) {
            let text = format!("\"{}{}\"b\"", "a".repeat(before), "\\".repeat(run));
            let expected = if run % 2 == 0 { text.len() - 2 } else { text.len() };
            assert_eq!(string_end(text.as_bytes(), 0), Some(expected), "{text}");
            assert_eq!(string_end(&text.as_bytes()[..expected - 1], 0), None, "{text}");
        }
    }

    #[test]
    fn long_plain_text_hides_no_special_byte() {
        for (before, byte) in (0..330).flat_map(|before| (0..128).map(move |byte| (before, char::from(byte))))
        {
            if before % 64 == 7 || matches!(byte, '"' | '\\' | '\0' | '\u{1f}' | ' ') {
                let text = format!("{{\"a\":\"{}{byte}{}\"}}", "x".repeat(before), "é".repeat(70));
                let expected = serde_json::from_str::<IgnoredAny>(&text).is_ok();
                assert_eq!(
                    object(&text, &mut BodyIndex::default(), |_, _| Some(())).is_some(),
                    expected,
                    "{text:?}"
                );
            }
        }
    }

    #[test]
    fn deep_nesting_is_rejected() {
        let text = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(object(&text, &mut BodyIndex::default(), |_, _| Some(())), None);
    }
}
