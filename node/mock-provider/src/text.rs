//! Deterministic text generation. Mock providers with the same seed give the same response to the same request.

use std::hash::Hasher as _;

use fnv::FnvHasher;

/// The SplitMix64 generator, which is small, fast and gives the same sequence on every platform.
#[derive(Clone, Debug)]
pub(crate) struct SplitMix64(u64);

impl SplitMix64 {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        scramble(self.0)
    }

    /// Returns a number in `[0, 1)`.
    pub(crate) fn fraction(&mut self) -> f64 {
        f64::from((self.next_u64() >> 32) as u32) / (f64::from(u32::MAX) + 1.0)
    }

    fn pick<'a>(&mut self, words: &[&'a str]) -> &'a str {
        let index = self.next_u64() % words.len() as u64;
        words[usize::try_from(index).expect("the index is less than the list's length")]
    }
}

/// Hashes two numbers into one.
pub(crate) fn mix(a: u64, b: u64) -> u64 {
    scramble(scramble(a.wrapping_add(0x9e37_79b9_7f4a_7c15)) ^ b)
}

/// The FNV-1a hash. Unlike the standard hasher, it is stable across builds and machines.
pub(crate) fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(bytes);
    hasher.finish()
}

/// Generates `tokens` tokens of filler text. A token is a word with its leading space, or a period.
pub(crate) fn prose(seed: u64, tokens: u64) -> Vec<String> {
    let mut rng = SplitMix64::new(seed);
    let mut left_in_sentence = 0;
    let mut out = Vec::with_capacity(usize::try_from(tokens).unwrap_or(0).min(1 << 16));
    for index in 0..tokens {
        let starts = left_in_sentence == 0;
        if starts {
            // A sentence has 5 to 12 tokens, including its period.
            left_in_sentence = 5 + rng.next_u64() % 8;
        }
        left_in_sentence -= 1;
        if left_in_sentence == 0 {
            out.push(".".to_owned());
            continue;
        }
        let word = rng.pick(WORDS);
        let mut token = String::with_capacity(word.len() + 1);
        if index > 0 {
            token.push(' ');
        }
        if starts {
            token.push_str(&word[..1].to_ascii_uppercase());
            token.push_str(&word[1..]);
        } else {
            token.push_str(word);
        }
        out.push(token);
    }
    out
}

/// The built-in demo model's reply.
pub(crate) fn greeting(question: &str) -> String {
    /// Max characters of the user's message to echo, which is enough to show that it arrived.
    const ECHO_CHARS: usize = 300;
    let mut echo: String = question.trim().chars().take(ECHO_CHARS).collect();
    if question.trim().chars().count() > ECHO_CHARS {
        echo.push('…');
    }
    if echo.is_empty() {
        return "Hello! I am tollgate-demo, the small model built into Tollgate. \
                Your request arrived, but I found no question in it."
            .to_owned();
    }
    format!(
        "Hello! I am tollgate-demo, the small model built into Tollgate. I know nothing, but I answer \
         without a key, so your gateway works. You asked: \"{echo}\""
    )
}

/// The output function of SplitMix64, with its published constants.
fn scramble(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Lowercase ASCII, so that each word is one token for the mock provider's tokenizer.
#[rustfmt::skip]
const WORDS: &[&str] = &[
    "amber", "anchor", "autumn", "basket", "beacon", "birch", "bridge", "candle", "canyon", "carries",
    "cedar", "cloud", "copper", "crosses", "deep", "drifts", "early", "ember", "every", "falls", "far",
    "field", "finds", "follows", "forest", "gentle", "glass", "granite", "harbor", "hears", "hidden",
    "hill", "keeps", "lantern", "leaves", "light", "listens", "long", "maple", "meadow", "mirror",
    "morning", "mountain", "moves", "near", "never", "north", "ocean", "old", "opens", "orchard",
    "paper", "path", "quiet", "rain", "remembers", "rises", "river", "road", "sails", "shadow",
    "silver", "slow", "small", "snow", "south", "stone", "summer", "the", "through", "toward",
    "turns", "under", "valley", "village", "waits", "walks", "water", "wide", "wind", "winter",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tokens;

    #[test]
    fn prose_has_as_many_tokens_as_asked() {
        for (seed, wanted) in [(1, 0), (1, 1), (2, 7), (3, 20), (4, 1000)] {
            let text = prose(seed, wanted).concat();
            assert_eq!(tokens::count(&text), wanted, "seed {seed}: {text}");
        }
        assert_eq!(prose(9, 50), prose(9, 50), "a seed repeats");
        assert_ne!(prose(9, 50), prose(10, 50), "another seed differs");
    }
}
