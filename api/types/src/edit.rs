//! The edits that an operator configures for request bodies.

use bytes::Bytes;
use serde::de::IgnoredAny;

/// Edits to top-level fields of a JSON body (the CRD's `bodyMutation`). Values are validated JSON literals.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BodyEdits {
    set: Vec<(String, Bytes)>,
    remove: Vec<String>,
}

impl BodyEdits {
    /// Takes the fields to set, with their JSON literals, and the fields to remove. A field in both lists is set. The
    /// error names the field whose value is not valid JSON.
    pub fn new(set: Vec<(String, String)>, remove: Vec<String>) -> Result<Self, (String, serde_json::Error)> {
        let mut checked = Vec::with_capacity(set.len());
        for (field, literal) in set {
            if let Err(error) = serde_json::from_str::<IgnoredAny>(&literal) {
                return Err((field, error));
            }
            checked.push((field, Bytes::from(literal.trim().to_owned())));
        }
        Ok(Self { set: checked, remove })
    }

    /// Fields to set, with their JSON.
    pub fn set(&self) -> &[(String, Bytes)] {
        &self.set
    }

    /// Fields to remove, unless they are also set.
    pub fn removed(&self) -> &[String] {
        &self.remove
    }

    /// Whether there are no edits.
    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty()
    }
}
