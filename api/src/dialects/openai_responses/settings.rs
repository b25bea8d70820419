//! The request settings that a response of the Responses API repeats. The Open Responses specification
//! (`ResponseResource`) requires all of them, and most of their members, even if the request omits them.
//!
//! A `Draft` is a JSON object with pending edits to its members.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::value::RawValue;

use crate::canonical::Json;
use crate::dialects::fields::Fields;
use crate::edit::{Draft, json_list};
use crate::error::Untranslatable;

/// Each setting, with its value if the request omits it.
#[rustfmt::skip]
pub(super) const DEFAULTS: [(&str, &str); 18] = [
    ("frequency_penalty",   "0"),
    ("instructions",        "null"),
    ("max_output_tokens",   "null"),
    ("max_tool_calls",      "null"),
    ("metadata",            "{}"),
    ("parallel_tool_calls", "true"),
    ("presence_penalty",    "0"),
    ("prompt_cache_key",    "null"),
    ("reasoning",           r#"{"effort":null,"summary":null}"#),
    ("safety_identifier",   "null"),
    ("temperature",         "1"),
    ("text",                r#"{"format":{"type":"text"}}"#),
    ("tool_choice",         r#""auto""#),
    ("tools",               "[]"),
    ("top_logprobs",        "0"),
    ("top_p",               "1"),
    ("truncation",          r#""disabled""#),
    ("user",                "null"),
];

/// Longer settings are not repeated. They would stay in memory until the response ends, and be sent three times in a
/// stream.
const MAX_BYTES: usize = 64 * 1024;

/// The settings of a request, as its response has them.
/// Each value is completed with the members that the request may omit.
pub(super) fn of_request(fields: &Fields<'_>) -> Result<BTreeMap<&'static str, Json>, Untranslatable> {
    let mut settings = BTreeMap::new();
    for (name, _) in DEFAULTS {
        let Some(value) = fields.peek(name).filter(|value| value.len() <= MAX_BYTES) else { continue };
        // A line break would end an SSE `data` line. JSON strings cannot contain raw line breaks, so replacing them is
        // safe.
        let value = complete(name, value.replace(['\n', '\r'], " ").into());
        settings.insert(name, fields.validate_json(name, String::from_utf8_lossy(&value).into_owned())?);
    }
    Ok(settings)
}

/// Adds the members that a request may omit.
fn complete(name: &str, value: Bytes) -> Bytes {
    match name {
        "reasoning" => with_defaults(value, None, &[("effort", "null"), ("summary", "null")]),
        "text" => {
            let mut text = Draft::read(with_defaults(value, None, &[("format", r#"{"type":"text"}"#)]));
            let defaults = [("name", r#""response""#), ("description", "null"), ("strict", "false")];
            let format = text.value("format").unwrap_or_default();
            text.set("format", with_defaults(format, Some(r#""json_schema""#), &defaults));
            text.finish().concat()
        }
        "tools" if value.starts_with(b"[") => {
            let Ok(tools) = serde_json::from_slice::<Vec<&RawValue>>(&value) else { return value };
            let defaults = [("description", "null"), ("parameters", "null"), ("strict", "false")];
            let complete = |tool: &&RawValue| {
                with_defaults(tool.get().to_owned().into(), Some(r#""function""#), &defaults)
            };
            let completed: Vec<Bytes> = tools.iter().map(complete).collect();
            json_list(completed.iter().map(Bytes::as_ref))
        }
        _ => value,
    }
}

/// Sets the missing members of an object. If `kind` is given, an object of another `type` stays as it is.
fn with_defaults(object: Bytes, kind: Option<&str>, defaults: &[(&str, &'static str)]) -> Bytes {
    let mut draft = Draft::read(object);
    if kind.is_none_or(|kind| draft.value("type").is_some_and(|actual| actual == kind)) {
        for (name, default) in defaults {
            if draft.value(name).is_none_or(|value| value == "null") {
                draft.set(name, Bytes::from_static(default.as_bytes()));
            }
        }
    }
    draft.finish().concat()
}
