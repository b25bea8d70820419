//! Converts a `multipart/form-data` body to JSON, so that handlers read it like any other body. A file becomes an
//! object with its name, size, fingerprint and detected media properties.

use bytes::Bytes;
use http::{HeaderMap, header};
use memchr::memmem;
use serde_json::{Map, Value, json};

use super::audio;
use super::error::ApiError;
use super::text::fingerprint;

/// The blank line between the headers of a field and its value.
const HEADERS_END: &[u8] = b"\r\n\r\n";
const PNG_SIGNATURE: &[u8] = b"\x89PNG\r\n\x1a\n";

/// Returns the form's fields, or `None` if the body is not a multipart form.
pub(crate) fn read(headers: &HeaderMap, body: &Bytes) -> Result<Option<Value>, ApiError> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let Some(parameters) = content_type.and_then(|text| text.strip_prefix("multipart/form-data")) else {
        return Ok(None);
    };
    let invalid =
        |expected: &str| ApiError::bad_request(format!("invalid multipart form: expected {expected}"));
    let (_, boundary) = parameters.split_once("boundary=").ok_or_else(|| invalid("a boundary"))?;
    let delimiter = format!("\r\n--{}", boundary.trim_matches('"'));
    // The first delimiter has no line break before it, and the last one is followed by `--`.
    let mut rest =
        body.strip_prefix(&delimiter.as_bytes()[2..]).ok_or_else(|| invalid("a boundary at the start"))?;
    let mut fields = Map::new();
    while !rest.starts_with(b"--") {
        let headers_end = memmem::find(rest, HEADERS_END).ok_or_else(|| invalid("headers for each field"))?;
        let after_headers = &rest[headers_end + HEADERS_END.len()..];
        let value_len =
            memmem::find(after_headers, delimiter.as_bytes()).ok_or_else(|| invalid("a closing boundary"))?;
        let (name, value) =
            field(&String::from_utf8_lossy(&rest[..headers_end]), &after_headers[..value_len])
                .ok_or_else(|| invalid("a name for each field"))?;
        if let Some(list_name) = name.strip_suffix("[]") {
            let list = fields.entry(list_name).or_insert_with(|| json!([]));
            list.as_array_mut().ok_or_else(|| invalid("a single field or a list, not both"))?.push(value);
        } else if fields.insert(name, value).is_some() {
            return Err(invalid("each field once"));
        }
        rest = &after_headers[value_len + delimiter.len()..];
    }
    Ok(Some(Value::Object(fields)))
}

fn field(headers: &str, value: &[u8]) -> Option<(String, Value)> {
    let parameter = |name: &str| {
        let (_, rest) = headers.split_once(&format!("; {name}=\""))?;
        rest.split_once('"').map(|(value, _)| value.to_owned())
    };
    let name = parameter("name")?;
    let value = match parameter("filename") {
        None => Value::from(String::from_utf8_lossy(value)),
        Some(file) => json!({
            "file": file,
            "bytes": value.len(),
            "fingerprint": fingerprint(value),
            "sound_ms": audio::length_ms(value),
            "is_png": value.starts_with(PNG_SIGNATURE),
        }),
    };
    Some((name, value))
}
