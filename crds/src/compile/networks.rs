//! Reads lists of address ranges.

use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::snapshot::Network;

/// Returns `None` if an entry of the list at `field` is invalid.
pub(super) fn read(
    loaded: &Loaded,
    field: &str,
    texts: &[String],
    problems: &mut Vec<Problem>,
) -> Option<Vec<Network>> {
    let parse = |(i, text): (usize, &String)| {
        Network::parse(text.trim()).or_else(|| {
            let expected = "an IP address, or a range such as 10.0.0.0/8";
            problems.push(loaded.problem(&format!("{field}[{i}]"), excerpt(text), expected));
            None
        })
    };
    texts.iter().enumerate().map(parse).collect()
}
