//! Shows the buckets of erased people under their pseudonyms.
//!
//! An *erasure* replaces a person's names with pseudonyms, which are keyed hashes of the names. A bucket keeps its real
//! key until its window ends, because another key would give the person a fresh budget. Views therefore hash each name
//! in a key, and show the hash if the cluster remembers it as erased.

use std::collections::HashMap;

use tollgate_logs::pseudonym::{Person, Pseudonymizer};
use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::time::Span;

use crate::cluster::Cluster;

/// The names of everybody who was pseudonymized.
pub struct ErasedNames {
    hasher: Pseudonymizer,
    /// When each name was last erased, by its pseudonym. A consumer's entry is `namespace/pseudonym`.
    erased_ms: HashMap<String, u64>,
}

impl ErasedNames {
    /// Reads the erasures that the cluster remembers.
    pub fn read(cluster: &Cluster) -> Self {
        let mut erased_ms = HashMap::new();
        for erasure in cluster.with_state(|state| state.history().erasures.after(0)) {
            let pseudonyms = erasure.names.iter().chain(&erasure.consumers);
            erased_ms.extend(pseudonyms.map(|pseudonym| (pseudonym.clone(), erasure.at_ms)));
        }
        Self { hasher: Pseudonymizer::new(&cluster.node().object_key(), Person::default()), erased_ms }
    }

    /// The key to show for a bucket. In a window that began after an erasure, a name belongs to whoever has it now.
    pub fn shown_key(&self, per: &[Dimension], key: &Key, window: Span) -> Key {
        if self.erased_ms.is_empty() || per.is_empty() {
            return key.clone();
        }
        // A key has one value per dimension, joined by `/`. Within a value, `/` and `%` are percent-encoded.
        let shown = per.iter().zip(key.0.split('/')).map(|(dimension, escaped)| {
            let value = escaped.replace("%2F", "/").replace("%25", "%");
            let pseudonym = self.pseudonym(dimension, &value, window);
            pseudonym.map_or_else(|| escaped.to_owned(), |pseudonym| pseudonym.replace('/', "%2F"))
        });
        Key(shown.collect::<Vec<_>>().join("/").into())
    }

    /// The pseudonym for one value of a key, if the value names an erased person.
    fn pseudonym(&self, dimension: &Dimension, value: &str, window: Span) -> Option<String> {
        match dimension {
            Dimension::Consumer | Dimension::Session { .. } => self.consumer_pseudonym(value, window),
            Dimension::User
            | Dimension::EndUser
            | Dimension::ApiKey
            | Dimension::Header(_)
            | Dimension::Label(_) => {
                self.consumer_pseudonym(value, window).or_else(|| self.name_pseudonym(value, window))
            }
            Dimension::Organization
            | Dimension::Team
            | Dimension::Model
            | Dimension::Route
            | Dimension::Backend
            | Dimension::Source
            | Dimension::Capacity => None,
        }
    }

    /// The pseudonym for a value that belongs to an erased consumer. The value is `namespace/consumer`, or
    /// `namespace/consumer/name` for one of the consumer's API keys or sessions.
    fn consumer_pseudonym(&self, value: &str, window: Span) -> Option<String> {
        let mut parts = value.splitn(3, '/');
        let namespace = parts.next()?;
        let consumer = parts.next()?;
        let hash = self.hasher.pseudonym(&format!("{namespace}/{consumer}"));
        let pseudonym = format!("{namespace}/{hash}");
        if !self.is_erased(&pseudonym, window) {
            return None;
        }
        Some(match parts.next() {
            Some(name) => format!("{pseudonym}/{}", self.hasher.pseudonym(name)),
            None => pseudonym,
        })
    }

    /// The pseudonym for a plain name, such as a user's, if that name was erased.
    fn name_pseudonym(&self, name: &str, window: Span) -> Option<String> {
        let pseudonym = self.hasher.pseudonym(name);
        self.is_erased(&pseudonym, window).then_some(pseudonym)
    }

    /// Whether the name behind `pseudonym` was erased at or after the start of `window`.
    fn is_erased(&self, pseudonym: &str, window: Span) -> bool {
        self.erased_ms.get(pseudonym).is_some_and(|at_ms| *at_ms >= window.start.0)
    }
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::time::Timestamp;

    use super::*;

    #[test]
    fn only_erased_names_in_windows_from_before_the_erasure_are_replaced() {
        let hasher = Pseudonymizer::new(b"secret", Person::default());
        let [user, consumer, key] = ["a/ann", "default/ann", "pc"].map(|name| hasher.pseudonym(name));
        let erased_ms = HashMap::from([(user.clone(), 5), (format!("default/{consumer}"), 5)]);
        let erased = ErasedNames { hasher, erased_ms };
        let per = [Dimension::User, Dimension::ApiKey, Dimension::Team];
        for (values, start, expected) in [
            (
                ["a/ann", "default/ann/pc", "a/ann"],
                5,
                format!("user={user}, apiKey=default/{consumer}/{key}, team=a/ann"),
            ),
            (["a/ann", "default/ann/pc", "x"], 6, "user=a/ann, apiKey=default/ann/pc, team=x".to_owned()),
            (["ann", "default/bob/pc", "x"], 5, "user=ann, apiKey=default/bob/pc, team=x".to_owned()),
        ] {
            let window = Span { start: Timestamp(start), end: Timestamp(9) };
            assert_eq!(
                erased.shown_key(&per, &Key::from_values(values).unwrap(), window).describe(&per),
                expected
            );
        }
    }
}
