//! Adjusts the settings of an untranslated request to what its model accepts, which is called *fitting*.
//!
//! If the gateway chose the model, the client cannot know which settings that model rejects. Each dialect's `fit`
//! module therefore applies the rules of its encoder, and uses [`Fitting`] to edit the client's own body. Content and
//! unknown fields stay as they are.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::to_json;
use crate::canonical::Effort;
use crate::dropped::Dropped;
use crate::edit::{BodyEdits, Draft};

/// A request body that is being fitted. Fields are named by their path. Those that the operator sets never change.
pub(crate) struct Fitting<'a> {
    /// The JSON body with its pending edits.
    pub(crate) draft: &'a mut Draft,
    /// The fields that the operator's configuration sets or removes.
    pub(crate) edits: &'a BodyEdits,
    /// The removed fields, which are reported to the client.
    pub(crate) dropped: &'a mut Dropped,
}

impl Fitting<'_> {
    /// The JSON of a field, unless it is missing or `null`.
    pub(crate) fn json(&self, path: &[&str]) -> Option<Bytes> {
        json_at(self.draft, path)
    }

    /// The value of a field, if it has the expected type. Other values are left for the backend to reject.
    pub(crate) fn read<T: DeserializeOwned>(&self, path: &[&str]) -> Option<T> {
        serde_json::from_slice(&self.json(path)?).ok()
    }

    pub(super) fn effort(&self, path: &[&str]) -> Option<Effort> {
        Effort::from_name(&self.read::<String>(path)?)
    }

    pub(crate) fn is_set_by_operator(&self, field: &str) -> bool {
        self.edits.set().iter().any(|(name, _)| name == field)
    }

    /// Sets a field, unless the operator's edits set its top-level field.
    pub(crate) fn set(&mut self, path: &[&str], value: &impl Serialize) {
        if !self.is_set_by_operator(path[0]) {
            write(self.draft, path, Some(to_json(value).into()));
        }
    }

    /// Removes a field, unless the operator sets it. The client is told under the name `hint`, which is the field's
    /// name in Chat Completions.
    pub(crate) fn remove(&mut self, path: &[&str], hint: &str) {
        if self.json(path).is_some() && !self.is_set_by_operator(path[0]) {
            write(self.draft, path, None);
            self.dropped.hint(hint);
        }
    }

    /// Changes or removes the effort at `path`, unless it is `fitted` already.
    pub(super) fn set_effort(&mut self, path: &[&str], fitted: Option<Effort>) {
        if fitted == self.effort(path) {
            return;
        }
        match fitted {
            Some(effort) => self.set(path, &effort.name()),
            None => self.remove(path, "reasoning_effort"),
        }
    }
}

/// The JSON of the field at `path`, unless it is missing or `null`.
pub(crate) fn json_at(draft: &Draft, path: &[&str]) -> Option<Bytes> {
    let mut value = draft.value(path[0])?;
    for name in &path[1..] {
        value = Draft::read(value).value(name)?;
    }
    (value != "null").then_some(value)
}

/// Sets the field at `path`, or removes it if `value` is `None`. An object that becomes empty is removed too.
fn write(draft: &mut Draft, path: &[&str], mut value: Option<Bytes>) {
    if path.len() > 1 {
        let mut object = draft.nested(path[0]);
        write(&mut object, &path[1..], value);
        let object = object.finish().concat();
        value = if is_empty(&object) { None } else { Some(object) };
    }
    match value {
        Some(value) => draft.set(path[0], value),
        None => draft.remove(path[0]),
    }
}

/// Whether `json` is an empty object or list.
pub(super) fn is_empty(json: &[u8]) -> bool {
    matches!(json, [b'{' | b'[', inner @ .., _] if inner.trim_ascii().is_empty())
}
