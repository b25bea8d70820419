//! Finds the parts of a text in which a built-in pattern can match, 32 bytes at a time.
//!
//! A *hint* is a feature that is cheap to search for, and that every detected value has: an `@`, three digits that are
//! close together, or 20 of the characters that API keys are made of in a row, with a digit or a capital among them.
//! The slower patterns run only on the text between the two delimiters, such as commas or line breaks, that surround a
//! hint. No match continues past a delimiter, except for the body of a private key.

use std::ops::Range;

use wide::u8x32;

const BLOCK_BYTES: usize = 32;
/// The steps by which [`run_ends`] finds a run of 20 bytes. Each step extends the run by its value, and can at most
/// double it, so these find runs of 2, 4, 8, 16 and then 20.
const RUN_OF_20: &[u32] = &[1, 2, 4, 8, 4];

/// Whether each byte is a delimiter. A table is faster than the jumps that a `match` compiles to.
const IS_DELIMITER: [bool; 256] = {
    let mut table = [false; 256];
    let mut delimiters: &[u8] = b"\n,;<>[]{}";
    while let [first, rest @ ..] = delimiters {
        table[*first as usize] = true;
        delimiters = rest;
    }
    table
};

/// Splits the text after `from` at delimiters, and returns the parts that have a hint. Each includes the delimiter that
/// ends it.
pub(crate) fn parts(text: &str, mut from: usize) -> impl Iterator<Item = Range<usize>> {
    let bytes = text.as_bytes();
    let is_delimiter = |byte: &u8| IS_DELIMITER[usize::from(*byte)];
    std::iter::from_fn(move || {
        let hint = from + find(&bytes[from..])?;
        let start = bytes[from..hint].iter().rposition(is_delimiter).map_or(from, |at| from + at + 1);
        from = bytes[hint..].iter().position(is_delimiter).map_or(bytes.len(), |at| hint + at + 1);
        Some(start..from)
    })
}

/// Whether `text` contains a hint. A candidate without one would be found only if a hint happened to be near it.
pub(super) fn is_in(text: &str) -> bool {
    find(text.as_bytes()).is_some()
}

/// The position of the last byte of the first hint.
fn find(bytes: &[u8]) -> Option<usize> {
    // Each mask has one bit per byte: the lower half for the previous block, and the upper half for the current one.
    let mut digits = 0_u64;
    let mut capitals = 0_u64;
    let mut keys = 0_u64;
    for (index, chunk) in bytes.chunks(BLOCK_BYTES).enumerate() {
        let block = u8x32::from_array(chunk.try_into().unwrap_or_else(|_| padded(chunk)));
        let is = |byte| block.simd_eq(u8x32::splat(byte));
        let digit = within(block, b'0', b'9');
        // Setting bit 0x20 converts an ASCII letter to lowercase.
        let letter = within(block | u8x32::splat(0x20), b'a', b'z');
        let key = letter | digit | is(b'-') | is(b'_') | is(b'+') | is(b'/');

        digits = append_block(digits, digit);
        capitals = append_block(capitals, within(block, b'A', b'Z'));
        keys = append_block(keys, key);

        // The digits that closely follow another digit, and then those that closely follow one of these.
        let second_digits = digits & shortly_after(digits);
        let third_digits = digits & shortly_after(second_digits);
        let ends = (run_ends(keys) & run_after(digits | capitals)) | third_digits;
        // Keep the hints that end in the current block. An `@` is a hint by itself.
        let ends = (ends >> BLOCK_BYTES) | u64::from(is(b'@').to_bitmask());
        if ends != 0 {
            return Some(index * BLOCK_BYTES + ends.trailing_zeros() as usize);
        }
    }
    None
}

/// Moves the upper half of `mask` to the lower half, and puts the bits for the next block into the upper half.
#[inline]
fn append_block(mask: u64, matches: u8x32) -> u64 {
    (mask >> BLOCK_BYTES) | (u64::from(matches.to_bitmask()) << BLOCK_BYTES)
}

/// The bits that end a run of 20 set bits in `mask`.
#[inline]
fn run_ends(mask: u64) -> u64 {
    RUN_OF_20.iter().fold(mask, |ends, step| ends & (ends << step))
}

/// The 20 bits that start at each set bit of `mask`.
#[inline]
fn run_after(mask: u64) -> u64 {
    RUN_OF_20.iter().fold(mask, |run, step| run | (run << step))
}

/// The bits that are one to eight positions after a set bit of `mask`.
#[inline]
fn shortly_after(mask: u64) -> u64 {
    [1, 2, 4].iter().fold(mask << 1, |near, step| near | (near << step))
}

/// Marks the bytes of `block` that are in `first..=last`.
#[inline]
fn within(block: u8x32, first: u8, last: u8) -> u8x32 {
    // The subtraction wraps, so a byte below `first` also gets an offset above `last - first`.
    let offset = block - u8x32::splat(first);
    offset.min(u8x32::splat(last - first)).simd_eq(offset)
}

/// Fills the last, short chunk with spaces, which are part of no hint.
fn padded(chunk: &[u8]) -> [u8; BLOCK_BYTES] {
    let mut block = [b' '; BLOCK_BYTES];
    block[..chunk.len()].copy_from_slice(chunk);
    block
}
