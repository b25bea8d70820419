//! Scans JSON strings 32 bytes at a time. Prompts are mostly long strings, and source code in them has an
//! escape every few words, so the search for the end does not branch on escapes.
//!
//! Each block of 32 bytes is compared with SIMD instructions, which gives a `u32` mask with one bit per byte. Bit 0 is
//! the first byte, so `mask << 1` selects the bytes that follow those in `mask`. In these masks, bit 0 is on the left:
//!
//! ```text
//! bytes         a \ " b \ \ " ,
//! backslashes   0 1 0 0 1 1 0 0
//! escaped       0 0 1 0 0 1 0 0
//! quotes        0 0 0 0 0 0 1 0    the quotes that are not escaped
//! inside        1 1 1 1 1 1 0 0    the bytes before the first of them
//! ```
//!
//! The method is that of Langdale and Lemire, "Parsing Gigabytes of JSON per Second" (2019), section 3.1.1.

use std::iter;

use wide::u8x32;

use super::{after, visited};

const BLOCK_BYTES: usize = 32;
/// After this many blocks without escapes, a string is probably prose or base64, which a simpler loop can skip.
const PLAIN_BLOCKS_BEFORE_SKIP: u32 = 2;
/// The bits 0, 2, 4 and so on.
const EVEN_BITS: u32 = 0x5555_5555;

/// A part of a string. Bit `n` of a mask stands for the byte at `start + n`.
struct Block {
    start: usize,
    bytes: u8x32,
    /// The bytes before the closing quote.
    inside: u32,
    /// The bytes that follow the backslash of an escape.
    escaped: u32,
}

/// The offset after the string whose opening quote is at `start`.
pub(crate) fn string_end(text: &[u8], start: usize) -> Option<usize> {
    find_end(text, start, |_| true)
}

/// Like [`string_end`], but returns `None` if the string has a control character or an invalid escape.
pub(super) fn valid_string_end(text: &[u8], start: usize) -> Option<usize> {
    find_end(text, start, |block| is_valid(text, block, |_| {}))
}

/// Like [`valid_string_end`], and also returns the decoded length, unless the string has escaped surrogates.
pub(super) fn measure_string(text: &[u8], start: usize) -> Option<(usize, Option<usize>)> {
    // `excess` is how much longer the escapes are than their characters. Every escape adds one byte. A `\u` escape has
    // six bytes, so it adds four, three or two more if its character takes one, two or three bytes in UTF-8.
    let mut excess = 0;
    let mut has_surrogates = false;
    let end = find_end(text, start, |block| {
        excess += (block.escaped & block.inside).count_ones() as usize;
        // Setting the bit 0x20 turns a hex digit into lower case.
        is_valid(text, block, |digits| match [digits[0] | 0x20, digits[1] | 0x20, digits[2] | 0x20] {
            [b'0', b'0', b'0'..=b'7'] => excess += 4, // Up to U+007F.
            [b'0', b'0'..=b'7', _] => excess += 3,    // Up to U+07FF.
            [b'd', b'8'..=b'f', _] => has_surrogates = true,
            _ => excess += 2,
        })
    })?;
    // The 2 is for the quotes.
    Some((end, (!has_surrogates).then(|| end - start - 2 - excess)))
}

/// Whether a block has no control characters and invalid escapes. `on_unicode` gets the digits of each `\u` escape.
#[inline]
fn is_valid(text: &[u8], block: &Block, mut on_unicode: impl FnMut(&[u8])) -> bool {
    // The common escapes `\n` and `\"` are accepted all at once. The others are checked one by one, from the lowest
    // bit.
    let mut unchecked = block.escaped & block.inside;
    if unchecked != 0 {
        unchecked &= !(equal(block.bytes, b'n') | equal(block.bytes, b'"'));
    }
    while unchecked != 0 {
        let at = block.start + unchecked.trailing_zeros() as usize;
        if !is_escape(text, at, &mut on_unicode) {
            return false;
        }
        // Clear the lowest set bit.
        unchecked &= unchecked - 1;
    }
    (controls(block.bytes) & block.inside) == 0
}

/// The offsets of the backslashes in `text`.
pub(crate) fn backslashes(text: &[u8]) -> impl Iterator<Item = usize> {
    positions(text, |bytes| equal(bytes, b'\\'))
}

/// The offsets of the bytes that a JSON string must escape (RFC 8259, section 7).
pub(crate) fn to_escape(text: &[u8]) -> impl Iterator<Item = usize> {
    positions(text, |bytes| controls(bytes) | equal(bytes, b'"') | equal(bytes, b'\\'))
}

/// The offsets of the bytes for which `mask` sets a bit.
fn positions(text: &[u8], mask: impl Fn(u8x32) -> u32) -> impl Iterator<Item = usize> {
    // `end` is the offset after the last loaded block. `found` has the bits of that block that are yet to be returned.
    let mut end = 0;
    let mut found = 0_u32;
    iter::from_fn(move || {
        while found == 0 {
            found = mask(load(text.get(end..)?));
            end += BLOCK_BYTES;
        }
        let at = end - BLOCK_BYTES + found.trailing_zeros() as usize;
        // Clear the lowest set bit.
        found &= found - 1;
        Some(at)
    })
}

/// The offset after the string that opens at `quote`. Returns `None` if it does not end, or `is_valid` rejects a block.
fn find_end(text: &[u8], quote: usize, mut is_valid: impl FnMut(&Block) -> bool) -> Option<usize> {
    let mut start = after(text, quote, b'"')?;
    // Whether the previous block ended with the backslash of an escape.
    let mut carry = false;
    let mut plain_blocks = 0;
    loop {
        let bytes = load(text.get(start..)?);
        // If the first byte is escaped by the previous block, it starts no escape, even if it is a backslash.
        let backslashes = equal(bytes, b'\\') & !u32::from(carry);
        let escaped;
        (escaped, carry) = escaped_bytes(backslashes, carry);
        let quotes = equal(bytes, b'"') & !escaped;
        // These are the bits below the first quote, or all bits if the block has no quote.
        let inside = !quotes & quotes.wrapping_sub(1);
        if !is_valid(&Block { start, bytes, inside, escaped }) {
            return None;
        }
        if quotes != 0 {
            return Some(visited(quote, start + quotes.trailing_zeros() as usize + 1));
        }
        start += BLOCK_BYTES;
        // Text with escapes stays in this loop, where they cause no mispredicted branches.
        plain_blocks = if (backslashes | escaped) == 0 { plain_blocks + 1 } else { 0 };
        if plain_blocks == PLAIN_BLOCKS_BEFORE_SKIP {
            start += plain_prefix(text.get(start..)?);
            plain_blocks = 0;
        }
    }
}

/// Returns the mask of a block's escaped bytes, and whether the first byte of the next block is escaped.
///
/// In a run of backslashes, every second byte is escaped. A run that starts at an even position therefore escapes bytes
/// at odd positions, and the other way round. One addition tells the two kinds of run apart, without a loop.
#[inline]
fn escaped_bytes(backslashes: u32, is_first_escaped: bool) -> (u32, bool) {
    let after_backslash = (backslashes << 1) | u32::from(is_first_escaped);
    // The first bit of each run that starts at an odd position.
    let odd_starts = backslashes & !EVEN_BITS & !after_backslash;
    // Adding its first bit to a run clears the run, as in 0b0110 + 0b0010 = 0b1000. The runs that start at an even
    // position remain. The sum overflows if a run that starts at an odd position reaches the end of the block. Such a
    // run has an odd length, so it escapes the next block's first byte.
    let (even_runs, is_next_escaped) = odd_starts.overflowing_add(backslashes);
    // The XOR selects the odd positions after a backslash of an even run, and the even positions elsewhere.
    let escaped = (EVEN_BITS ^ (even_runs << 1)) & after_backslash;
    (escaped, is_next_escaped)
}

/// The length of the leading pairs of blocks without quotes, backslashes and control characters.
fn plain_prefix(text: &[u8]) -> usize {
    // Flipping this bit puts the quote directly after the control characters, so one comparison finds both. The quote,
    // 0x22, becomes 0x20, and the control characters stay below 0x20.
    let bit = u8x32::splat(2);
    let quote = u8x32::splat(b'"' ^ 2);
    let backslash = u8x32::splat(b'\\');
    let is_plain = |pair: &&[[u8; BLOCK_BYTES]; 2]| {
        let [one, other] = pair.map(u8x32::from_array);
        let lowest = (one ^ bit).min(other ^ bit);
        // This is `lowest <= quote` for each byte.
        let quotes_and_controls = lowest.min(quote).simd_eq(lowest);
        let backslashes = one.simd_eq(backslash) | other.simd_eq(backslash);
        (quotes_and_controls | backslashes).to_bitmask() == 0
    };
    let (blocks, _) = text.as_chunks();
    let (pairs, _) = blocks.as_chunks();
    2 * BLOCK_BYTES * pairs.iter().take_while(is_plain).count()
}

/// The first block of `text`, padded with spaces.
#[inline]
fn load(text: &[u8]) -> u8x32 {
    u8x32::from_array(text.first_chunk().copied().unwrap_or_else(|| {
        let mut padded = [b' '; BLOCK_BYTES];
        padded[..text.len()].copy_from_slice(text);
        padded
    }))
}

/// The mask of the bytes that equal `wanted`.
#[inline]
fn equal(bytes: u8x32, wanted: u8) -> u32 {
    bytes.simd_eq(u8x32::splat(wanted)).to_bitmask()
}

/// The mask of the control characters.
#[inline]
fn controls(bytes: u8x32) -> u32 {
    bytes.simd_lt(u8x32::splat(b' ')).to_bitmask()
}

/// Whether the text at `at` may follow a backslash (RFC 8259, section 7).
fn is_escape(text: &[u8], at: usize, mut on_unicode: impl FnMut(&[u8])) -> bool {
    match text.get(at) {
        Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => true,
        Some(b'u') => match text.get(at + 1..at + 5) {
            Some(digits) if digits.iter().all(u8::is_ascii_hexdigit) => {
                on_unicode(digits);
                true
            }
            Some(_) | None => false,
        },
        Some(_) | None => false,
    }
}
