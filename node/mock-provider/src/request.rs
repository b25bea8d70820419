//! The dialect-independent form of a request, and helpers that read fields of a JSON body.

use serde_json::Value;

use super::error::ApiError;
use super::tokens::Prompt;

/// Reasoning tokens generated when thinking is enabled, unless the thinking budget is lower.
pub(crate) const THINKING_TOKENS: u64 = 16;

/// The prompt and limits of a request.
#[derive(Debug, Default)]
pub(crate) struct ModelRequest {
    pub(crate) prompt: Prompt,
    /// The text of the last user message.
    pub(crate) user_message: String,
    /// Whether the conversation ends with a tool result.
    pub(crate) after_tool_result: bool,
    pub(crate) output_cap: Option<u64>,
    pub(crate) stop_sequences: Vec<String>,
    pub(crate) tools: Vec<Tool>,
    pub(crate) choice: ToolChoice,
    pub(crate) parallel: ParallelCalls,
    /// The JSON Schema that the output must match.
    pub(crate) schema: Option<Value>,
    /// The number of reasoning tokens to generate before the output.
    pub(crate) reasoning: u64,
}

/// A function that the model may call.
#[derive(Clone, Debug)]
pub(crate) struct Tool {
    pub(crate) name: String,
    pub(crate) schema: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ToolChoice {
    #[default]
    Auto,
    Never,
    Any,
    Named(String),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ParallelCalls {
    #[default]
    Allowed,
    Forbidden,
}

impl ModelRequest {
    pub(crate) fn new(model: &str) -> Self {
        Self { prompt: Prompt::new(model), ..Self::default() }
    }

    pub(crate) fn has_tool(&self, name: &str) -> bool {
        self.tools.iter().any(|tool| tool.name == name)
    }
}

/// Reads a positive integer field that may be absent or null.
pub(crate) fn optional_count(body: &Value, param: &'static str) -> Result<Option<u64>, ApiError> {
    let value = &body[param];
    match value.as_u64() {
        Some(count) if count > 0 => Ok(Some(count)),
        None if value.is_null() => Ok(None),
        Some(_) | None => Err(ApiError::field(param, "a whole number above 0")),
    }
}

/// Reads a boolean field. An absent or null field is false.
pub(crate) fn flag(body: &Value, param: &'static str) -> Result<bool, ApiError> {
    let value = &body[param];
    match value.as_bool() {
        Some(flag) => Ok(flag),
        None if value.is_null() => Ok(false),
        None => Err(ApiError::field(param, "true or false")),
    }
}

/// Reads an optional field that is a string or a list of strings.
pub(crate) fn strings(body: &Value, param: &'static str) -> Result<Vec<String>, ApiError> {
    let invalid = || ApiError::field(param, "a string or a list of strings");
    match &body[param] {
        Value::Null => Ok(Vec::new()),
        Value::String(one) => Ok(vec![one.clone()]),
        Value::Array(many) => {
            many.iter().map(|item| item.as_str().map(str::to_owned).ok_or_else(invalid)).collect()
        }
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => Err(invalid()),
    }
}

/// Reads a required, non-empty list.
pub(crate) fn list<'a>(body: &'a Value, param: &'static str) -> Result<&'a [Value], ApiError> {
    match body[param].as_array() {
        Some(items) if !items.is_empty() => Ok(items),
        Some(_) | None => Err(ApiError::field(param, "a list with at least one item")),
    }
}

/// Returns the items of a list. Any other value has none.
pub(crate) fn array_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Rejects an object that has a field outside `allowed`.
pub(crate) fn check_fields(value: &Value, allowed: &[&str], param: &'static str) -> Result<(), ApiError> {
    let mut names = value.as_object().into_iter().flat_map(serde_json::Map::keys);
    match names.find(|name| !allowed.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(ApiError::field(param, &format!("only known fields, not {name:?}"))),
    }
}

/// Returns the number of reasoning tokens for a reasoning effort.
pub(crate) fn effort_tokens(effort: &Value) -> u64 {
    match effort.as_str() {
        None | Some("none") => 0,
        Some("minimal") => 4,
        Some("low") => 8,
        Some("medium") => 16,
        Some(_) => 32,
    }
}
