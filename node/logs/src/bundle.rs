//! The unit in which logs move between nodes, and the names of the files that have moved.
//!
//! A *bundle* is one log file, with the files that belong to it, such as an index. A node that leaves the cluster
//! hands its bundles to other nodes, which *inherit* them. An inherited file is in the same directory as the node's
//! own, so that searches, limits and erasures treat both alike. Its name has the suffix `@ID@NAME`, which identifies
//! the node that served its requests.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

const SEPARATOR: char = '@';
/// A longer node name is truncated, because a file name has at most 255 bytes.
const MAX_ENCODED_NAME_BYTES: usize = 140;

/// The node that served the requests in a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin {
    /// Its ID.
    pub node: u64,
    /// Its name.
    pub name: String,
}

/// One of a node's logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Log {
    /// The request log.
    Requests,
    /// The incidents.
    Incidents,
    /// The prompts and responses.
    Content,
}

/// A log file that this node can pass on.
#[derive(Clone, Debug)]
pub struct Bundle {
    pub(crate) log: Log,
    /// Its name on the node that inherits it. No other bundle in the cluster has this name.
    pub(crate) name: String,
    /// Its parts on this node. The log finds a bundle by its last part, and the others may be missing.
    pub(crate) paths: Vec<PathBuf>,
    /// Whether it has content of a ContentLog with `onFull: Refuse`.
    pub(crate) is_required: bool,
    /// Whether it has content that this node should have exported, but could not.
    pub(crate) needs_export: bool,
}

/// Where an inherited bundle belongs.
pub(crate) struct Destination {
    /// Its parts, in the order of [`Bundle::paths`].
    pub(crate) paths: Vec<PathBuf>,
    /// The time from which its retention is counted.
    pub(crate) end_ms: u64,
    /// The disk space that must stay free after it is stored.
    pub(crate) headroom_bytes: u64,
}

impl Bundle {
    /// A bundle with a single part.
    pub(crate) fn of_file(log: Log, name: String, path: PathBuf) -> Self {
        Self { log, name, paths: vec![path], is_required: false, needs_export: false }
    }
}

impl Origin {
    /// The suffix of a file from this node.
    pub(crate) fn suffix(&self) -> String {
        let mut encoded = String::new();
        for character in self.name.chars() {
            let next: String = form_urlencoded::byte_serialize(character.to_string().as_bytes()).collect();
            if encoded.len() + next.len() > MAX_ENCODED_NAME_BYTES {
                break;
            }
            encoded.push_str(&next);
        }
        format!("{SEPARATOR}{}{SEPARATOR}{encoded}", self.node)
    }

    /// Splits a file name without its extension into the start, and the origin if it has one. Returns `None` if the
    /// suffix is malformed.
    pub(crate) fn split(stem: &str) -> Option<(&str, Option<Self>)> {
        let Some((start, suffix)) = stem.split_once(SEPARATOR) else { return Some((stem, None)) };
        let (node, encoded) = suffix.split_once(SEPARATOR)?;
        let name = form_urlencoded::parse(encoded.as_bytes()).map(|(name, _)| name).collect();
        Some((start, Some(Self { node: node.parse().ok()?, name })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_node_name_fits_into_a_file_name() {
        for name in ["node-1.example.com", "", "../a b@c=d&ü", &"ü".repeat(200)] {
            let suffix = Origin { node: 7, name: name.to_owned() }.suffix();
            let stem = format!("1-2{suffix}");
            assert!(!stem.contains('/') && stem.len() < 150, "{stem}");

            let (start, origin) = Origin::split(&stem).unwrap();
            let origin = origin.unwrap();
            assert_eq!((start, origin.suffix()), ("1-2", suffix));
            assert_eq!(origin.name, name.chars().take(23).collect::<String>());
        }
    }
}
