//! What a caller of LiteLLM's API has said about a user or a team, and no Tollgate resource has a field for. It is kept
//! as JSON in an annotation of the user's Consumer or of the Team, so that the caller can read it back.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::entry::StoredResource;

pub const ANNOTATION: &str = "tollgate.dev/litellm";

/// None of these fields affects requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LiteLlmFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Map<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget_duration: Option<String>,
    /// A user's teams.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<Membership>,
}

/// A user's place in a team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub team: String,
    pub role: String,
}

impl LiteLlmFields {
    /// The fields of a Consumer or a Team.
    pub fn of(stored: &StoredResource) -> Self {
        let source = &stored.entry.written;
        let object = if source.contains(ANNOTATION) { source.to_raw_json() } else { None };
        let text = object.as_ref().and_then(|object| object["metadata"]["annotations"][ANNOTATION].as_str());
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Puts the fields into a manifest.
    pub fn write(&self, object: &mut Value) {
        if *self != Self::default() {
            // A `$` must not become a variable.
            object["metadata"]["annotations"][ANNOTATION] =
                json!(self).to_string().replace('$', r"\u0024").into();
        } else if let Some(annotations) =
            object.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut)
        {
            annotations.remove(ANNOTATION);
        }
    }
}
