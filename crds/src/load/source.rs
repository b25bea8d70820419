//! The source of a resource: its text and the values of its variables. With these, the resource can be stored and
//! loaded again on another node.
//!
//! Loading a source again gives the same resource and problems, with the same line numbers.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Loaded, Variables, read_document};
use crate::problem::Problem;

/// The source text of one resource and the values of its variables. Clones share their memory until one is changed,
/// because the stored entry and the parsed resource both have it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResourceSource(Arc<SourceParts>);

/// The parts of a [`ResourceSource`].
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceParts {
    /// The file name that the caller passed in.
    pub file: String,
    /// The line on which the text begins, starting at 1.
    pub line: usize,
    /// Identifies the document in problems if the resource's name is unknown.
    pub(super) label: String,
    pub(super) text: Arc<str>,
    /// The variable values at the time of loading. `None` disables substitution.
    pub(super) variables: Option<BTreeMap<String, String>>,
    /// Set for an item of a `kind: List` document. Its text was generated from the parsed list.
    pub(super) item: Option<ListItem>,
}

/// Facts about the enclosing list that an item's generated text no longer shows.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ListItem {
    /// Variables were substituted in the list, so any value may be secret.
    pub(super) hidden: bool,
    /// True if every variable in the list could be substituted.
    pub(super) sound: bool,
}

impl From<SourceParts> for ResourceSource {
    fn from(parts: SourceParts) -> Self {
        Self(Arc::new(parts))
    }
}

impl Deref for ResourceSource {
    type Target = SourceParts;

    fn deref(&self) -> &SourceParts {
        &self.0
    }
}

impl DerefMut for ResourceSource {
    fn deref_mut(&mut self) -> &mut SourceParts {
        Arc::make_mut(&mut self.0)
    }
}

impl ResourceSource {
    /// Loads the resource again.
    pub fn load(&self) -> (Option<Loaded>, Vec<Problem>) {
        let (mut loaded, problems) = self.read(read_document);
        // A source has at most one resource.
        (loaded.pop(), problems)
    }

    /// Whether the source text contains `text`. This is much faster than parsing it to look for a field.
    pub fn contains(&self, text: &str) -> bool {
        self.text.contains(text)
    }

    /// Calls `reader` with the recorded values of the variables.
    pub(super) fn read<T>(&self, reader: fn(Self, Variables<'_>) -> T) -> T {
        let variable = |name: &str| self.variables.as_ref().and_then(|all| all.get(name).cloned());
        reader(self.clone(), self.variables.is_some().then_some(&variable))
    }

    /// The text, if it is a whole document of a file that uses no variables, and so always loads the same resource. A
    /// source whose substitution is disabled does not count.
    pub fn constant_document(&self) -> Option<&str> {
        let is_whole_document = self.item.is_none();
        let uses_no_variables = self.variables.as_ref().is_some_and(BTreeMap::is_empty);
        if is_whole_document && uses_no_variables { Some(&self.text) } else { None }
    }

    /// Whether `${NAME}` and `$$` have a meaning in the text.
    pub fn substitutes(&self) -> bool {
        self.variables.is_some()
    }

    /// Creates a source without variable substitution.
    pub fn plain(file: &str, text: &str) -> Self {
        let file = file.to_owned();
        let label = "document 1".to_owned();
        let text = text.into();
        SourceParts { file, line: 1, label, text, variables: None, item: None }.into()
    }

    /// Returns a copy with another text and the same variable values.
    #[must_use]
    pub fn with_text(&self, text: &str) -> Self {
        SourceParts { text: text.into(), ..SourceParts::clone(self) }.into()
    }

    /// Parses the text without substituting variables, or returns `None` if it is invalid. The result may contain
    /// secrets.
    pub fn to_raw_json(&self) -> Option<Value> {
        let (tree, _) = super::yaml::read(&self.text, self.line, None).ok()?;
        let (value, _lines) = tree?;
        Some(value)
    }

    /// Whether both have the same text and variables. The file and the line may differ.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.text == other.text && self.variables == other.variables && self.item == other.item
    }

    /// The text, without substitution. It may contain secrets.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The name and value of each variable that the text uses. The values may be secret.
    pub fn variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.variables.iter().flatten()
    }

    /// Whether the source text equals `text`.
    pub fn has_text(&self, text: &str) -> bool {
        *self.text == *text
    }

    /// Whether variables were substituted, in which case any value may be secret.
    pub fn has_variables(&self) -> bool {
        let substituted = self.variables.as_ref().is_some_and(|all| !all.is_empty());
        substituted || self.item.is_some_and(|item| item.hidden)
    }
}

impl std::fmt::Debug for ResourceSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ResourceSource({}:{}, {} bytes)", self.file, self.line, self.text.len())
    }
}

#[cfg(test)]
#[path = "source_test.rs"]
mod tests;
