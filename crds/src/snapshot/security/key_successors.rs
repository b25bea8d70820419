//! Records which API keys have replaced others, so that a rotation is no top-up.
//!
//! A key that replaces another is its *successor*. Budgets know a successor by the name of the first key in its chain
//! of replacements, which is its *bucket name*. The ledger and the logs have each key's own name.

use std::fmt;

use crate::Loaded;

/// The limit of a key's name.
const MAX_NAME_BYTES: usize = 63;

/// The successors among the keys of one Consumer, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySuccessors(pub Vec<Successor>);

/// A key that continues the buckets of an earlier one. Either key may have been deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// The key's own name.
    pub key: String,
    /// The name of the first key in the chain.
    pub bucket: String,
}

impl KeySuccessors {
    /// The Consumer's annotation that holds the list, as in `key-2=key-1,key-3=key-1`.
    pub const ANNOTATION: &str = "tollgate.dev/key-successors";

    /// Reads a Consumer's annotation, and skips the entries that are malformed.
    pub fn of(consumer: &Loaded) -> Self {
        // A Consumer parses its source again for its annotations, and most have no successors.
        if !consumer.source().contains("key-successors") {
            return Self::default();
        }
        let object = consumer.to_json();
        let text = object["metadata"]["annotations"][Self::ANNOTATION].as_str().unwrap_or_default();
        let is_name = |name: &str| (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(['/', '*']);
        let pairs = text.split(',').filter_map(|entry| entry.trim().split_once('='));
        let valid = pairs.filter(|(key, bucket)| is_name(key) && is_name(bucket));
        Self(
            valid.map(|(key, bucket)| Successor { key: key.to_owned(), bucket: bucket.to_owned() }).collect(),
        )
    }

    /// Like `of`, with each name as `namespace/consumer/key`.
    pub(crate) fn with_full_names(consumer: &Loaded) -> Self {
        let mut successors = Self::of(consumer);
        for Successor { key, bucket } in &mut successors.0 {
            *key = format!("{}/{key}", consumer.name);
            *bucket = format!("{}/{bucket}", consumer.name);
        }
        successors
    }

    /// The name by which budgets know a key.
    pub fn bucket_name<'a>(&'a self, key: &'a str) -> &'a str {
        self.0.iter().find(|successor| successor.key == key).map_or(key, |successor| &successor.bucket)
    }

    /// A number that is higher for a later successor. It is 0 for a key that has replaced none.
    pub(crate) fn generation(&self, key: &str) -> usize {
        self.0.iter().position(|successor| successor.key == key).map_or(0, |position| position + 1)
    }

    /// Whether the name is that of a successor, or a bucket name.
    pub fn mentions(&self, name: &str) -> bool {
        self.0.iter().any(|successor| successor.key == name || successor.bucket == name)
    }
}

impl fmt::Display for KeySuccessors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<String> =
            self.0.iter().map(|Successor { key, bucket }| format!("{key}={bucket}")).collect();
        f.write_str(&entries.join(","))
    }
}
