//! The mock provider's tokenizer and prompt prefix cache.
//!
//! A run of letters, digits and underscores is one token, and so is any other visible character. Whitespace is part of
//! the following token. As with real tokenizers, a text therefore never has more tokens than bytes. In addition, each
//! message costs [`MESSAGE_TOKENS`], each chat prompt [`PRIMING_TOKENS`] and each image [`IMAGE_TOKENS`].
//!
//! Prefixes are cached per model, in blocks of [`BLOCK_TOKENS`]. As with real providers, the last token of a prompt is
//! never cached.

use std::collections::{HashSet, VecDeque};

use super::text::{fingerprint, mix};

/// The tokens added for each message's role and delimiters.
pub(crate) const MESSAGE_TOKENS: u64 = 4;
/// The tokens added to each chat prompt for the start of the response.
pub(crate) const PRIMING_TOKENS: u64 = 3;
/// The token count of an image or file of any size.
pub(crate) const IMAGE_TOKENS: u64 = 85;
/// The cache stores prefixes in blocks of this many tokens.
pub(crate) const BLOCK_TOKENS: u64 = 16;
/// The cache's capacity: about one million tokens.
const MAX_CACHED_BLOCKS: usize = 1 << 16;

/// Counts the tokens of a text.
pub(crate) fn count(text: &str) -> u64 {
    let mut tokens = 0;
    for_each_token(text, |_| tokens += 1);
    tokens
}

/// Splits a text into tokens. Whitespace goes with the following token, and trailing whitespace with the last one.
pub(crate) fn split(text: &str) -> Vec<String> {
    let mut ends = Vec::new();
    for_each_token(text, |range| ends.push(range.end));
    if let Some(last) = ends.last_mut() {
        *last = text.len();
    }
    let mut tokens = Vec::with_capacity(ends.len());
    let mut start = 0;
    for end in ends {
        tokens.push(text[start..end].to_owned());
        start = end;
    }
    tokens
}

/// A prompt's token count, and the rolling hash of its prefix at the end of each block.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prompt {
    tokens: u64,
    /// The number of images, files, audio clips and stored items.
    attachments: u64,
    rolling_hash: u64,
    blocks: Vec<u64>,
    /// The token count at the last cache breakpoint (Anthropic's `cache_control`).
    breakpoint: Option<u64>,
}

impl Prompt {
    pub(crate) fn new(model: &str) -> Self {
        Self { rolling_hash: fingerprint(model.as_bytes()), ..Self::default() }
    }

    pub(crate) fn add_text(&mut self, text: &str) {
        for_each_token(text, |range| self.add_token(fingerprint(&text.as_bytes()[range])));
    }

    /// Adds tokens that have no text, such as a message's delimiters. They all hash alike.
    pub(crate) fn add_fixed(&mut self, tokens: u64) {
        for _ in 0..tokens {
            self.add_token(0);
        }
    }

    /// Adds an image. The cost is fixed, but different images give different prefixes.
    pub(crate) fn add_image(&mut self, source: &str) {
        self.add_token(fingerprint(source.as_bytes()));
        self.add_fixed(IMAGE_TOKENS - 1);
        self.attachments += 1;
    }

    pub(crate) fn set_breakpoint(&mut self) {
        self.breakpoint = Some(self.tokens);
    }

    pub(crate) fn tokens(&self) -> u64 {
        self.tokens
    }

    pub(crate) fn attachments(&self) -> u64 {
        self.attachments
    }

    fn add_token(&mut self, token: u64) {
        self.rolling_hash = mix(self.rolling_hash, token);
        self.tokens += 1;
        if self.tokens.is_multiple_of(BLOCK_TOKENS) {
            self.blocks.push(self.rolling_hash);
        }
    }

    fn blocks_within(&self, tokens: u64) -> &[u64] {
        let blocks = usize::try_from(tokens / BLOCK_TOKENS).unwrap_or(usize::MAX);
        &self.blocks[..blocks.min(self.blocks.len())]
    }
}

/// The tokens that a prompt read from and wrote to the cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CacheUsage {
    pub(crate) read: u64,
    pub(crate) written: u64,
}

/// The hashes of prompt prefixes, evicted oldest first.
#[derive(Debug, Default)]
pub(crate) struct PrefixCache {
    known: HashSet<u64>,
    order: VecDeque<u64>,
}

impl PrefixCache {
    /// Looks up and stores the cacheable prefix of the prompt.
    pub(crate) fn lookup_and_store(&mut self, prompt: &Prompt) -> CacheUsage {
        self.lookup_and_store_up_to(prompt, prompt.tokens)
    }

    /// Like `lookup_and_store`, but only up to the last breakpoint. A prompt without a breakpoint is not cached.
    pub(crate) fn lookup_and_store_to_breakpoint(&mut self, prompt: &Prompt) -> CacheUsage {
        self.lookup_and_store_up_to(prompt, prompt.breakpoint.unwrap_or(0))
    }

    fn lookup_and_store_up_to(&mut self, prompt: &Prompt, tokens: u64) -> CacheUsage {
        let blocks = prompt.blocks_within(tokens.min(prompt.tokens.saturating_sub(1)));
        let hits = blocks.iter().take_while(|block| self.known.contains(block)).count();
        for block in &blocks[hits..] {
            self.store(*block);
        }
        CacheUsage { read: hits as u64 * BLOCK_TOKENS, written: (blocks.len() - hits) as u64 * BLOCK_TOKENS }
    }

    fn store(&mut self, block: u64) {
        if !self.known.insert(block) {
            return;
        }
        self.order.push_back(block);
        if self.order.len() > MAX_CACHED_BLOCKS
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

/// Calls `call` with the byte range of each token, excluding leading whitespace.
fn for_each_token(text: &str, mut call: impl FnMut(std::ops::Range<usize>)) {
    let mut word = None;
    for (at, c) in text.char_indices() {
        if c.is_alphanumeric() || c == '_' {
            word.get_or_insert(at);
            continue;
        }
        if let Some(start) = word.take() {
            call(start..at);
        }
        if !c.is_whitespace() {
            call(at..at + c.len_utf8());
        }
    }
    if let Some(start) = word {
        call(start..text.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_text_into_tokens() {
        #[rustfmt::skip]
        let cases: &[(&str, &[&str])] = &[
            ("",                 &[]),                              // nothing
            ("  \n",             &[]),                              // white space alone is free
            ("hello",            &["hello"]),
            ("hello world",      &["hello", " world"]),             // a space goes with the word after it
            ("a, b",             &["a", ",", " b"]),                // punctuation is a token
            ("snake_case 42!!",  &["snake_case", " 42", "!", "!"]),
            ("Zürich ☂ 東京",     &["Zürich", " ☂", " 東京"]),         // letters of any script
            ("end \n",           &["end \n"]),                      // what trails is kept
        ];
        for (text, expected) in cases {
            assert_eq!(split(text), *expected, "{text:?}");
            assert_eq!(count(text), expected.len() as u64, "{text:?}");
        }
    }

    #[test]
    fn caches_whole_blocks_of_a_seen_prefix() {
        let words = |n: usize| "w ".repeat(n);
        let mut cache = PrefixCache::default();
        #[rustfmt::skip]
        let steps = [
            // model words  read written   why
            ("a",    40,      0,   32),  // new; the last, broken block is not kept
            ("a",    40,     32,    0),  // the same again
            ("a",    64,     32,   16),  // longer: the 64th token is the last one
            ("b",    40,      0,   32),  // another model's cache
            ("a",    10,      0,    0),  // less than a block
        ];
        for (step, (model, n, read, written)) in steps.into_iter().enumerate() {
            let mut prompt = Prompt::new(model);
            prompt.add_text(&words(n));
            assert_eq!(cache.lookup_and_store(&prompt), CacheUsage { read, written }, "step {step}");
        }
    }

    #[test]
    fn caches_only_up_to_the_mark_when_asked() {
        let mut cache = PrefixCache::default();
        let mut prompt = Prompt::new("m");
        prompt.add_text(&"w ".repeat(20));
        assert_eq!(cache.lookup_and_store_to_breakpoint(&prompt), CacheUsage::default(), "no mark");
        prompt.set_breakpoint();
        prompt.add_text(&"x ".repeat(50));
        assert_eq!(cache.lookup_and_store_to_breakpoint(&prompt), CacheUsage { read: 0, written: 16 });
        assert_eq!(cache.lookup_and_store_to_breakpoint(&prompt), CacheUsage { read: 16, written: 0 });
    }

    #[test]
    fn memory_is_bounded() {
        let mut cache = PrefixCache::default();
        for block in 0..(MAX_CACHED_BLOCKS as u64 + 10) {
            cache.store(block);
        }
        assert_eq!(cache.known.len(), MAX_CACHED_BLOCKS);
        assert!(!cache.known.contains(&0), "the oldest went first");
    }
}
