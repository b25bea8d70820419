//! Secret (core API group).

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Resource;
use super::definition::{Definition, definition_of_content};
use crate::schema::push_key;
use crate::snapshot::Sensitive;

/// A Secret's content.
#[derive(Clone, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecretContent {
    /// The type of the Secret, such as `kubernetes.io/tls`.
    #[serde(rename = "type")]
    pub(crate) secret_type: Option<String>,
    /// Base64-encoded values by key.
    #[serde(default)]
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) data: BTreeMap<String, String>,
    /// Plain-text values by key. They take precedence over `data`.
    #[serde(default)]
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) string_data: BTreeMap<String, String>,
    /// If true, the Secret can be replaced but not updated.
    pub(crate) immutable: Option<bool>,
}

/// The reason why a value of a Secret cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecretValueError {
    Missing,
    NotBase64,
    NotUtf8,
    Empty,
}

impl SecretValueError {
    pub(crate) fn expected(self) -> &'static str {
        match self {
            Self::Missing => "is missing",
            Self::NotBase64 => "is not base64",
            Self::NotUtf8 => "is not UTF-8 text",
            Self::Empty => "is empty",
        }
    }
}

impl SecretContent {
    /// Whether the Secret contains `key`, regardless of its value.
    pub(crate) fn contains_key(&self, key: &str) -> bool {
        self.string_data.contains_key(key) || self.data.contains_key(key)
    }

    /// Returns the distinct keys, sorted.
    pub(crate) fn keys(&self) -> std::collections::BTreeSet<&str> {
        self.data.keys().chain(self.string_data.keys()).map(String::as_str).collect()
    }

    /// Returns the field path of `key`. A missing key is located under `data`.
    pub(crate) fn field_path(&self, key: &str) -> String {
        let section = if self.string_data.contains_key(key) { "stringData" } else { "data" };
        let mut path = section.to_owned();
        push_key(&mut path, key);
        path
    }

    /// Returns the value of `key`, trimmed: credentials contain no whitespace, but `echo` often adds a newline.
    pub(crate) fn text(&self, key: &str) -> Result<Sensitive, SecretValueError> {
        let text = match (self.string_data.get(key), self.data.get(key)) {
            (Some(text), _) => text.clone(),
            (None, Some(encoded)) => {
                let compact: String = encoded.chars().filter(|c| !c.is_ascii_whitespace()).collect();
                let bytes = BASE64_STANDARD.decode(compact).map_err(|_| SecretValueError::NotBase64)?;
                String::from_utf8(bytes).map_err(|_| SecretValueError::NotUtf8)?
            }
            (None, None) => return Err(SecretValueError::Missing),
        };
        match text.trim() {
            "" => Err(SecretValueError::Empty),
            trimmed => Ok(Sensitive::new(trimmed)),
        }
    }
}

impl std::fmt::Debug for SecretContent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { secret_type, data, string_data, immutable } = self;
        f.debug_struct("SecretContent")
            .field("type", secret_type)
            .field("data", &data.keys())
            .field("string_data", &string_data.keys())
            .field("immutable", immutable)
            .finish()
    }
}

pub(super) fn definition() -> Definition {
    definition_of_content("Secret", Resource::Secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read() {
        let content: SecretContent = serde_json::from_value(serde_json::json!({
            "data": {"a": "c2stMQ==", "b": "c2st\nMQ==", "c": "%%", "d": "/w==", "e": "", "f": "c2stMQ=="},
            "stringData": {"f": " sk-2\n"},
        }))
        .unwrap();
        #[rustfmt::skip]
        let rows = [
            ("a", Ok("sk-1")),                // decoded
            ("b", Ok("sk-1")),                // wrapped lines
            ("c", Err(SecretValueError::NotBase64)),  // invalid base64
            ("d", Err(SecretValueError::NotUtf8)),    // bytes that are no text
            ("e", Err(SecretValueError::Empty)),      // empty value
            ("f", Ok("sk-2")),                // stringData wins, space is cut
            ("g", Err(SecretValueError::Missing)),    // not there
        ];
        for (key, want) in rows {
            assert_eq!(content.text(key).as_ref().map(Sensitive::expose).map_err(|e| *e), want, "{key}");
        }
        assert!(!format!("{content:?}").contains("c2st"));
    }
}
