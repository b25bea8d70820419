//! Finds the parts of a text in which a built-in pattern can match, 32 bytes at a time.
//!
//! No candidate continues past a delimiter, except for the body of a private key. Every value has a hint: an `@`, five
//! dashes, three digits that are close together, or 20 of the characters that keys are made of in a row.

use std::ops::Range;

use wide::u8x32;

const BLOCK_BYTES: usize = 32;

/// The parts after `from` that have a hint. Each ends after its delimiter.
pub(crate) fn parts(text: &str, mut from: usize) -> impl Iterator<Item = Range<usize>> {
    let bytes = text.as_bytes();
    let is_delimiter =
        |byte: &u8| matches!(byte, b'\n' | b',' | b';' | b'<' | b'>' | b'[' | b']' | b'{' | b'}');
    std::iter::from_fn(move || {
        let hint = from + find(&bytes[from..])?;
        let start = bytes[from..hint].iter().rposition(is_delimiter).map_or(from, |at| from + at + 1);
        from = bytes[hint..].iter().position(is_delimiter).map_or(bytes.len(), |at| hint + at + 1);
        Some(start..from)
    })
}

/// Whether a candidate would be found by itself, and not only if a hint happens to be near it.
pub(super) fn is_in(text: &str) -> bool {
    find(text.as_bytes()).is_some()
}

/// The position of the last byte of the first hint.
fn find(bytes: &[u8]) -> Option<usize> {
    // A bit stands for a byte: the lower half for those of the previous block, the upper half for this block's.
    let mut digits = 0_u64;
    let mut dashes = 0_u64;
    let mut keys = 0_u64;
    for (index, chunk) in bytes.chunks(BLOCK_BYTES).enumerate() {
        let block = u8x32::from_array(chunk.try_into().unwrap_or_else(|_| padded(chunk)));
        let is = |byte| block.simd_eq(u8x32::splat(byte));
        let digit = within(block, b'0', b'9');
        let dash = is(b'-');
        let key =
            within(block | u8x32::splat(0x20), b'a', b'z') | digit | dash | is(b'_') | is(b'+') | is(b'/');
        for (bits, new) in [(&mut digits, digit), (&mut dashes, dash), (&mut keys, key)] {
            *bits = *bits >> BLOCK_BYTES | u64::from(new.to_bitmask()) << BLOCK_BYTES;
        }
        // Each shift extends a run by its size.
        let run = |bits: u64, shifts: &[u32]| shifts.iter().fold(bits, |run, shift| run & run << shift);
        let closely_after =
            |bits: u64| digits & [1, 2, 4].iter().fold(bits << 1, |near, shift| near | near << shift);
        let ends =
            run(keys, &[1, 2, 4, 8, 4]) | run(dashes, &[1, 2, 1]) | closely_after(closely_after(digits));
        let ends = ends >> BLOCK_BYTES | u64::from(is(b'@').to_bitmask());
        if ends != 0 {
            return Some(index * BLOCK_BYTES + ends.trailing_zeros() as usize);
        }
    }
    None
}

#[inline]
fn within(block: u8x32, first: u8, last: u8) -> u8x32 {
    let offset = block - u8x32::splat(first);
    offset.min(u8x32::splat(last - first)).simd_eq(offset)
}

fn padded(chunk: &[u8]) -> [u8; BLOCK_BYTES] {
    let mut block = [b' '; BLOCK_BYTES];
    block[..chunk.len()].copy_from_slice(chunk);
    block
}
