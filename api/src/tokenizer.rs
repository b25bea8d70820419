//! Counts tokens locally with OpenAI's tokenizers.
//!
//! The `tiktoken` crate is pure Rust with few dependencies, and its run time is roughly linear for any text that
//! [`segments`] and [`cut_runs`] have split. Its two embedded vocabularies add 1.2 MB to the binary and are unpacked on
//! first use. Of the alternatives, `tiktoken-rs` is quadratic on long runs of letters, like the original, and
//! `bpe-openai` is as safe and fast but adds 47 MB to the binary and a minute to the build.

use std::iter;
use std::sync::OnceLock;

use tiktoken::CoreBpe;

/// Name prefixes of models that use `cl100k_base`. Newer models and other vendors' models are counted with
/// `o200k_base`.
const CL100K_PREFIXES: [&str; 4] = ["gpt-3.5", "gpt-4-", "text-embedding-3", "text-embedding-ada"];

/// Name prefixes of OpenAI's models.
const OPENAI_PREFIXES: [&str; 9] =
    ["gpt-3", "gpt-4", "gpt-5", "gpt-6", "chatgpt-", "codex-", "computer-use", "o1", "text-embedding-"];

/// The length at which text without a word boundary is cut.
const MAX_RUN_BYTES: usize = 4_096;

static CL100K: OnceLock<&CoreBpe> = OnceLock::new();
static O200K: OnceLock<&CoreBpe> = OnceLock::new();

/// Whether the vocabulary for `model` is unpacked.
pub(crate) fn is_loaded(model: &str) -> bool {
    let (_, encoding) = vocabulary_for(model);
    encoding.get().is_some()
}

/// Counts the tokens of `text`. The count is exact only for OpenAI's models.
pub(crate) fn count(model: &str, text: &str) -> u64 {
    let encoding = encoding_for(model);
    segments(text).flat_map(cut_runs).map(|segment| encoding.count(segment) as u64).sum()
}

/// Returns the token IDs of `text`.
pub(crate) fn encode(model: &str, text: &str) -> Vec<u32> {
    let encoding = encoding_for(model);
    segments(text).flat_map(cut_runs).flat_map(|segment| encoding.encode(segment)).collect()
}

/// Splits `text` at non-ASCII whitespace, such as a no-break space, to work around quadratic time in `tiktoken` 4.1.2.
/// It validates the whole rest of the text at each such place (`adjust_whitespace_end`).
///
/// A blank is whitespace other than a line break. The split is before the whole run of blanks, unless the run ends a
/// line. No token of either encoding spans such a point, so the tokens stay the same.
fn segments(text: &str) -> impl Iterator<Item = &str> {
    const NEWLINES: [char; 2] = ['\r', '\n'];
    let is_blank = |char: char| char.is_whitespace() && !NEWLINES.contains(&char);
    // `start` is the offset of the next segment, or `None` after the last. `rest` is the text that is still to be
    // searched, and ASCII text needs no search.
    let mut start = Some(0);
    let mut rest = if text.is_ascii() { "" } else { text };
    iter::from_fn(move || {
        while let Some(at) = rest.find(|char: char| !char.is_ascii() && char.is_whitespace()) {
            // The segment ends where the run of blanks around `at` begins.
            let rest_offset = text.len() - rest.len();
            let end = rest_offset + rest[..at].trim_end_matches(is_blank).len();
            rest = rest[at..].trim_start_matches(is_blank);
            if !rest.starts_with(NEWLINES) {
                let segment_start = start.replace(end)?;
                return Some(&text[segment_start..end]);
            }
        }
        Some(&text[start.take()?..])
    })
}

/// Splits `text` after each block of `MAX_RUN_BYTES` that has neither a digit nor the end of a word. The tokenizer
/// would process such a run as one piece, which takes more than linear time, and 16 times its size in memory. A cut
/// changes the count by about one token.
fn cut_runs(mut text: &str) -> impl Iterator<Item = &str> {
    let has_boundary = |block: &str| {
        let mut pairs = block.chars().zip(block.chars().skip(1));
        pairs.any(|(char, next)| char.is_numeric() || (char.is_alphabetic() && !next.is_alphabetic()))
    };
    iter::from_fn(move || {
        let mut end = 0;
        while end < text.len() {
            let start = end;
            end = text.floor_char_boundary(start + MAX_RUN_BYTES);
            if end == text.len() || !has_boundary(&text[start..end]) {
                let (segment, rest) = text.split_at(end);
                text = rest;
                return Some(segment);
            }
        }
        None
    })
}

/// Whether `model` is one of OpenAI's models.
pub(crate) fn is_openai_model(model: &str) -> bool {
    // The reasoning models have names such as `o3` and `o4-mini`.
    let numbered = model.starts_with('o') && model[1..].starts_with(|next: char| next.is_ascii_digit());
    numbered || OPENAI_PREFIXES.iter().any(|start| model.starts_with(start))
}

fn encoding_for(model: &str) -> &'static CoreBpe {
    let (name, encoding) = vocabulary_for(model);
    encoding.get_or_init(|| tiktoken::get_encoding(name).expect("both encodings are built in"))
}

/// The name of the model's vocabulary, and where it is kept once it is unpacked.
fn vocabulary_for(model: &str) -> (&'static str, &'static OnceLock<&'static CoreBpe>) {
    let is_older = model == "gpt-4" || CL100K_PREFIXES.iter().any(|start| model.starts_with(start));
    if is_older { ("cl100k_base", &CL100K) } else { ("o200k_base", &O200K) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialects::random::SeededRng;

    #[test]
    fn tokens_match_openai_encodings() {
        #[rustfmt::skip]
        let cases = [
            // model                   text             tokens                                    why
            ("gpt-4o",                 "hello world",   &[24912, 2375][..]),                      // o200k_base
            ("gpt-4",                  "hello world",   &[15339, 1917]),                          // cl100k_base
            ("gpt-4-turbo",            "tiktoken is great!", &[83, 1609, 5963, 374, 2294, 0]),
            ("text-embedding-3-small", "hello world",   &[15339, 1917]),
            ("gpt-5.1",                "hello world",   &[24912, 2375]),
            ("somebody-elses",         "hello world",   &[24912, 2375]),
            ("gpt-4o",                 "",              &[]),
        ];
        for (model, text, tokens) in cases {
            assert_eq!(encode(model, text), tokens, "{model}: {text}");
            assert_eq!(count(model, text), tokens.len() as u64, "{model}: {text}");
        }
    }

    #[test]
    fn a_text_never_has_more_tokens_than_bytes() {
        for text in ["\u{0}\u{1}\u{2}", "ꙮꙮ🜁", "a\r\n\r\n \t b", "  '''''''"] {
            for model in ["gpt-4", "gpt-4o"] {
                assert!(count(model, text) <= text.len() as u64, "{model}: {text:?}");
            }
        }
    }

    #[test]
    fn counting_is_not_quadratic() {
        // Each would take minutes in quadratic time.
        for text in ["a", " ", "\n", "!", "9", "\u{e9}", "aB", " \n", "'s"] {
            let long = text.repeat(400_000 / text.len());
            assert!(count("gpt-4o", &long) > 1_000, "{text:?}");
        }
    }

    #[test]
    fn a_text_is_split_wherever_the_library_would_read_all_of_its_rest() {
        let cases: [&[&str]; 6] = [
            &[""],
            &["plain é\n text"],
            &["Prix", "\u{a0}: 5", " \u{a0}\t€"],
            &["", "\u{3000}一。\n", "\u{3000}\u{3000}二"],
            &["a \u{2028} \r\nb", "\u{2028}"],
            &["a\u{a0}\n", " \u{a0} 1"],
        ];
        for expected in cases {
            assert_eq!(segments(&expected.concat()).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn only_text_without_word_boundaries_is_cut() {
        #[rustfmt::skip]
        let cases = [
            ("acgt", 3), ("世界", 3), ("=", 3), (" ", 3), ("\u{a0}", 3),
            ("some words ", 1), ("世界。", 1), ("{\"a\":", 1), ("1,", 1),
        ];
        for (unit, expected) in cases {
            let text = unit.repeat(10_000 / unit.len());
            let parts: Vec<&str> = cut_runs(&text).collect();
            assert_eq!(parts.len(), expected, "{unit:?}");
            assert_eq!(parts.concat(), text);
            let whole = encoding_for("gpt-5").count(&text) as u64;
            assert!((whole..whole + expected as u64).contains(&count("gpt-5", &text)), "{unit:?}");
        }
    }

    #[test]
    fn splitting_does_not_change_the_tokens() {
        let chars: Vec<char> =
            "  \t\n\n\r\u{a0}\u{a0}\u{85}\u{2028}\u{3000}aBs'1²./€é\u{301}世。😀".chars().collect();
        for seed in 0..5_000 {
            let rng = &mut SeededRng::new(seed);
            let text: String = (0..rng.below(24)).map(|_| rng.pick(&chars)).collect();
            for model in ["gpt-4", "gpt-5"] {
                let whole = encoding_for(model).encode(&text);
                assert_eq!(count(model, &text), whole.len() as u64, "seed {seed}: {model}: {text:?}");
                assert_eq!(encode(model, &text), whole, "seed {seed}: {model}: {text:?}");
            }
        }
    }

    #[test]
    fn openais_models_are_known_by_their_names() {
        for (model, is) in [
            ("gpt-5.1", true),
            ("o3-mini", true),
            ("o4", true),
            ("gpt-oss-120b", false),
            ("olmo", false),
            ("o", false),
            ("", false),
        ] {
            assert_eq!(is_openai_model(model), is, "{model}");
        }
    }
}
