//! Vendor extensions: fields and tools of one provider's API that a client adds to a request in another dialect. They
//! are passed on unchanged if the backend is that provider.
//!
//! | client sends (Google's fields in camel or snake case) | vendor | for other backends |
//! | --- | --- | --- |
//! | `safetySettings`, `labels`, `generationConfig` | Google | dropped: settings for its filters, billing and models. A `generationConfig` that constrains the output is refused |
//! | `cachedContent` | Google | refused |
//! | `extra_body.google`, with `thinking_config` and the fields above | Google, as at its OpenAI-compatible endpoint | as above |
//! | tools whose type or key is `google_search`, `enterprise_search`, `url_context`, `google_maps` or `code_execution` | Google | refused |
//! | `container`, `mcp_servers`, tools with a dated type such as `web_search_20250305` | Anthropic | refused |
//! | `documents`, `citation_options` | Cohere | refused |
//! | `prompt_cache_key`, `prompt_cache_retention` | OpenAI (Responses API) | dropped: cache hints |
//! | `safety_mode` | Cohere | dropped: selects its safety preamble |
//!
//! The results of server-side tools reach the client only through the response text.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::value::RawValue;

use super::fields::Fields;
use super::gemini::camel_name;
use crate::canonical::{ExtensionKind, Vendor, VendorExtension};
use crate::dropped::{Dropped, is_never_dropped};
use crate::edit::{Draft, json_list};
use crate::error::Untranslatable;
use crate::scan;
use crate::wire::Wire;

/// Google's fields, as `(camel case, snake case, is_required)`. A field is required if dropping it would change the
/// response.
const GOOGLE_FIELDS: [(&str, &str, bool); 3] = [
    ("safetySettings", "safety_settings", false),
    ("labels", "labels", false),
    ("cachedContent", "cached_content", true),
];
/// Other vendors' fields, as `(vendor, name, is_required)`.
const OTHER_VENDOR_FIELDS: [(Vendor, &str, bool); 7] = [
    (Vendor::OpenAi, "prompt_cache_key", false),
    (Vendor::OpenAi, "prompt_cache_retention", false),
    (Vendor::Anthropic, "container", true),
    (Vendor::Anthropic, "mcp_servers", true),
    (Vendor::Cohere, "documents", true),
    (Vendor::Cohere, "citation_options", true),
    (Vendor::Cohere, "safety_mode", false),
];

/// Google's server-side tools: the type that clients send, and Google's key.
const GOOGLE_TOOLS: [(&str, &str); 5] = [
    ("google_search", "googleSearch"),
    ("enterprise_search", "enterpriseWebSearch"),
    ("url_context", "urlContext"),
    ("google_maps", "googleMaps"),
    ("code_execution", "codeExecution"),
];

/// Consumes the vendor extensions among a request's fields.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<Vec<VendorExtension>, Untranslatable> {
    let mut extensions = Vec::new();
    take_google_fields(fields, &mut extensions)?;
    for (vendor, name, is_required) in OTHER_VENDOR_FIELDS {
        let value = fields.json(name)?;
        let path = fields.path_of(name);
        // An empty list asks for nothing, so it is no reason to refuse the request.
        let value = value.filter(|value| value.get() != "[]");
        let kind = ExtensionKind::Field(name);
        extensions.extend(value.map(|value| VendorExtension { vendor, kind, value, path, is_required }));
    }
    let Some(mut extra) = fields.object("extra_body")? else { return Ok(extensions) };
    if let Some(mut google) = extra.object("google")? {
        take_google_fields(&mut google, &mut extensions)?;
        let path = google.path_of("thinking_config");
        let thinking =
            google.json_as("thinking_config", |config| format!(r#"{{"thinkingConfig":{}}}"#, config.json))?;
        if let Some(value) = thinking {
            extensions.push(VendorExtension::optional_google(ExtensionKind::Settings, value, path));
        }
        google.finish()?;
    }
    extra.finish()?;
    Ok(extensions)
}

fn take_google_fields(
    fields: &mut Fields<'_>,
    extensions: &mut Vec<VendorExtension>,
) -> Result<(), Untranslatable> {
    // Consumes a field under either spelling, and returns its value and its path.
    let mut either = |camel: &str, snake: &str| {
        let name = if fields.has(camel) { camel } else { snake };
        Ok::<_, Untranslatable>(fields.json(name)?.map(|value| (value, fields.path_of(name))))
    };
    for (camel, snake, is_required) in GOOGLE_FIELDS {
        if let Some((value, path)) = either(camel, snake)? {
            let extension = VendorExtension::optional_google(ExtensionKind::Field(camel), value, path);
            extensions.push(VendorExtension { is_required, ..extension });
        }
    }
    if let Some((value, path)) = either("generationConfig", "generation_config")? {
        let is_required =
            members(value.get()).iter().any(|(name, value)| is_never_dropped(name, value.get()));
        let extension = VendorExtension::optional_google(ExtensionKind::Settings, value, path);
        extensions.push(VendorExtension { is_required, ..extension });
    }
    Ok(())
}

/// Decodes a server-side or vendor-specific tool. Returns `None` for any other tool.
pub(super) fn tool(
    kind: Option<&str>,
    fields: &mut Fields<'_>,
) -> Result<Option<VendorExtension>, Untranslatable> {
    let path = fields.path();
    let extension =
        |vendor, value| VendorExtension { vendor, kind: ExtensionKind::Tool, value, path, is_required: true };
    if let Some(kind) = kind.filter(|kind| is_dated(kind)) {
        // `members` is the rest of the tool as JSON text, such as `,"name":"web_search"`.
        let members = fields.take_remaining();
        let value = fields.validate_json("type", format!(r#"{{"type":"{kind}"{members}}}"#))?;
        return Ok(Some(extension(Vendor::Anthropic, value)));
    }
    for (name, google_key) in GOOGLE_TOOLS {
        // A tool without a `type` is recognized by its key.
        let is_match = kind.map_or_else(|| fields.has(name) || fields.has(google_key), |kind| kind == name);
        if is_match {
            let settings = fields.raw(name).or_else(|| fields.raw(google_key));
            let settings = settings.map_or("{}", |settings| settings.json);
            let value = fields.validate_json(name, format!(r#"{{"{google_key}":{settings}}}"#))?;
            return Ok(Some(extension(Vendor::Google, value)));
        }
    }
    Ok(None)
}

/// Whether the type ends with a release date, as Anthropic's tool types do: `web_search_20250305`.
fn is_dated(kind: &str) -> bool {
    kind.rsplit_once('_').is_some_and(|(name, date)| {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
        date.len() == 8 && date.bytes().all(|byte| byte.is_ascii_digit()) && name.bytes().all(is_plain)
    })
}

/// Returns the extensions that the upstream format `wire` supports. Any other extension is dropped, or refused if it
/// `is_required`, which means that dropping it would change the response.
pub(crate) fn supported<'a>(
    extensions: &'a [VendorExtension],
    wire: Wire,
    dropped: &mut Dropped,
) -> Result<Vec<&'a VendorExtension>, Untranslatable> {
    let vendors = [
        (Wire::GenerateContent, Vendor::Google),
        (Wire::Messages, Vendor::Anthropic),
        (Wire::CohereChat, Vendor::Cohere),
        (Wire::Responses, Vendor::OpenAi),
    ];
    let (accepted, foreign): (Vec<_>, Vec<_>) =
        extensions.iter().partition(|entry| vendors.contains(&(wire, entry.vendor)));
    if let Some(required) = foreign.iter().find(|entry| entry.is_required) {
        let reason = format!("only {}'s API supports this feature.", required.vendor.name());
        return Err(Untranslatable::unsupported(&required.path, &reason));
    }
    for entry in foreign {
        dropped.hint(&entry.path);
    }
    Ok(accepted)
}

/// Adds extensions to an encoded request. They override translated values.
pub(crate) fn apply(body: Vec<u8>, extensions: &[&VendorExtension]) -> Bytes {
    let mut draft = Draft::read(Bytes::from(body));
    let mut tools = Vec::new();
    for VendorExtension { kind, value, .. } in extensions {
        let json = value.get();
        match kind {
            ExtensionKind::Field(name) => draft.set(name, Bytes::from(json.to_owned())),
            ExtensionKind::Settings => {
                let config = draft.value("generationConfig").unwrap_or_default();
                draft.set("generationConfig", with_settings(&config, json));
            }
            ExtensionKind::Tool => tools.push(json.as_bytes()),
        }
    }
    if !tools.is_empty() {
        let translated = draft.value("tools").unwrap_or_default();
        draft.set("tools", json_list(scan::elements(&translated).chain(tools)));
    }
    draft.finish().concat()
}

/// Merges a client's `settings`, in camel or snake case, into the object `config`.
fn with_settings(config: &[u8], settings: &str) -> Bytes {
    let mut merged: BTreeMap<String, &RawValue> = serde_json::from_slice(config).unwrap_or_default();
    merged.extend(members(settings).into_iter().map(|(name, value)| (camel_name(&name).into_owned(), value)));
    // The 0 is the expected size, which is not known here.
    super::to_sized_json(&merged, 0).into()
}

/// The members of `json`, or none if it is not an object.
fn members(json: &str) -> BTreeMap<String, &RawValue> {
    if !json.starts_with('{') {
        return BTreeMap::new();
    }
    serde_json::from_str(json).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dated_types_are_anthropics() {
        for (kind, is) in [
            ("web_search_20250305", true),
            ("code_execution_20250522", true),
            ("function", false),
            ("web_search", false),
            ("web_search_preview_2025_03_11", false),
            ("\"_20250305", false),
        ] {
            assert_eq!(is_dated(kind), is, "{kind}");
        }
    }
}
