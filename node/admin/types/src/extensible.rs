//! An enum in a response, to which a newer node may have added variants.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A `T`, or a value that this version does not know. It has the JSON and the schema of `T`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Extensible<T> {
    Known(T),
    /// The value as it was received. Null if the field was missing.
    Unknown(Value),
}

impl<T> Default for Extensible<T> {
    fn default() -> Self {
        Self::Unknown(Value::Null)
    }
}

impl<T> From<T> for Extensible<T> {
    fn from(known: T) -> Self {
        Self::Known(known)
    }
}

/// Writes the value as the API spells it, without the quotes of a string.
impl<T: Serialize> fmt::Display for Extensible<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = json!(self);
        match value.as_str() {
            Some(name) => f.write_str(name),
            None => write!(f, "{value}"),
        }
    }
}

impl<T: JsonSchema> JsonSchema for Extensible<T> {
    fn inline_schema() -> bool {
        T::inline_schema()
    }

    fn schema_name() -> Cow<'static, str> {
        T::schema_name()
    }

    fn schema_id() -> Cow<'static, str> {
        T::schema_id()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        T::json_schema(generator)
    }
}
