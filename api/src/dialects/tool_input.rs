//! Encodes tool call arguments for APIs that take a JSON object instead of its text.

use serde::Serialize;
use serde_json::value::RawValue;

use crate::canonical::Part;
use crate::error::Untranslatable;

/// A tool's input, which must be an object.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum ToolInput<'a> {
    Given(&'a RawValue),
    Empty {},
    /// Model output that is not a JSON object, from a truncated response or a weak model. It is wrapped so that it is
    /// not lost.
    Broken {
        raw_arguments: &'a str,
    },
}

impl<'a> ToolInput<'a> {
    pub(super) fn of(arguments: &'a str) -> Self {
        let arguments = arguments.trim();
        if arguments.is_empty() || arguments == "null" {
            return Self::Empty {};
        }
        match serde_json::from_str::<&RawValue>(arguments) {
            Ok(input) if arguments.starts_with('{') => Self::Given(input),
            Ok(_) | Err(_) => Self::Broken { raw_arguments: arguments },
        }
    }
}

/// Checks that the arguments of call `id` in a request's `part` are JSON.
pub(super) fn validate<'a>(
    part: &Part,
    id: &str,
    arguments: &'a str,
) -> Result<&'a RawValue, Untranslatable> {
    serde_json::from_str(arguments).map_err(|error| {
        let message = format!("The arguments of tool call `{id}` are not JSON: {error}.");
        Untranslatable::at(part.path.to_string(), message)
    })
}
