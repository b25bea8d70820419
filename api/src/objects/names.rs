//! Adds a prefix to the name in a request that creates or renames an object.

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::edit::Draft;
use crate::error::Malformed;

/// Parses a request body. An empty body counts as an empty object.
pub fn parse(body: &[u8]) -> Result<Map<String, Value>, Malformed> {
    let parsed = serde_json::from_slice(if body.is_empty() { b"{}" } else { body });
    parsed.map_err(|error| Malformed::new(format!("the body is not a JSON object: {error}")))
}

/// Returns `body` with `prefix` before the value of `field`, which is added if it is missing.
pub fn mark(body: &[u8], field: &str, prefix: &str) -> Result<Bytes, Malformed> {
    let mut object = parse(body)?;
    let name = prefix.to_owned() + object.get(field).and_then(Value::as_str).unwrap_or_default();
    object.insert(field.to_owned(), name.into());
    Ok(Value::Object(object).to_string().into())
}

/// Like `mark`, for a valid JSON object with Google's display name in either spelling. Nothing else is parsed.
pub fn mark_display_name(body: Bytes, prefix: &str) -> Bytes {
    let mut draft = Draft::read(body);
    let name = draft.value("displayName").or_else(|| draft.value("display_name"));
    let name: String = name.and_then(|name| serde_json::from_slice(&name).ok()).unwrap_or_default();
    draft.remove("display_name");
    draft.set("displayName", Value::from(format!("{prefix}{name}")).to_string().into());
    draft.finish().concat()
}

/// Marks the file in the request that starts an upload at Google.
pub fn mark_upload(body: &[u8], prefix: &str) -> Result<Bytes, Malformed> {
    let file = parse(body)?.remove("file").filter(Value::is_object).unwrap_or(Value::Object(Map::new()));
    // The ID of a deleted file would give access to the next file with the same name.
    if !file["name"].is_null() {
        return Err(Malformed::at(
            "file.name",
            "a file's `name` cannot be chosen; set `displayName` instead",
        ));
    }
    Ok([&b"{\"file\":"[..], &mark_display_name(file.to_string().into(), prefix), b"}"].concat().into())
}
