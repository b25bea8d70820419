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
    let mut networks = Vec::new();
    for (i, text) in texts.iter().enumerate() {
        let Some(network) = Network::parse(text.trim()) else {
            let expected = "an IP address, or a range such as 10.0.0.0/8";
            problems.push(loaded.problem(&format!("{field}[{i}]"), excerpt(text), expected));
            return None;
        };
        networks.push(network);
    }
    Some(networks)
}
