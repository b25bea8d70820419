//! Reads the `maxSize` of a ContentLog or a ResponseCache.

use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::QuantityText;

const DEFAULT_BYTES: usize = 4 << 20;
const MAX_BYTES: usize = 32 << 20;

/// Returns the size in bytes, or reports that it is invalid.
pub(super) fn read(
    loaded: &Loaded,
    size: Option<&QuantityText>,
    problems: &mut Vec<Problem>,
) -> Option<usize> {
    let Some(size) = size else { return Some(DEFAULT_BYTES) };
    let bytes = size.bytes().and_then(|bytes| usize::try_from(bytes).ok());
    let bytes = bytes.filter(|bytes| (1..=MAX_BYTES).contains(bytes));
    if bytes.is_none() {
        problems.push(loaded.problem("spec.maxSize", excerpt(size), "from 1 byte to 32Mi"));
    }
    bytes
}
