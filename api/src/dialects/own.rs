//! Vendor extensions: fields and tools of one provider's API that a client adds to a request in another dialect. They
//! are passed on unchanged if the backend is that provider.
//!
//! | client sends (Google's fields in camel or snake case) | vendor | for other backends |
//! | --- | --- | --- |
//! | `safetySettings`, `labels`, `generationConfig` | Google | dropped: settings for its filters, billing and models |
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
use crate::canonical::{Own, OwnKind, Vendor};
use crate::edit::Draft;
use crate::error::Untranslatable;
use crate::wire::Wire;

/// Google's fields in camel and snake case, and whether dropping each would change the response.
const GOOGLES: [(&str, &str, bool); 3] = [
    ("safetySettings", "safety_settings", false),
    ("labels", "labels", false),
    ("cachedContent", "cached_content", true),
];
/// Other vendors' fields, and whether dropping each would change the response.
const OTHERS: [(Vendor, &str, bool); 7] = [
    (Vendor::OpenAi, "prompt_cache_key", false),
    (Vendor::OpenAi, "prompt_cache_retention", false),
    (Vendor::Anthropic, "container", true),
    (Vendor::Anthropic, "mcp_servers", true),
    (Vendor::Cohere, "documents", true),
    (Vendor::Cohere, "citation_options", true),
    (Vendor::Cohere, "safety_mode", false),
];

/// Google's server-side tools: the type that clients send, and Google's key.
const TOOLS: [(&str, &str); 5] = [
    ("google_search", "googleSearch"),
    ("enterprise_search", "enterpriseWebSearch"),
    ("url_context", "urlContext"),
    ("google_maps", "googleMaps"),
    ("code_execution", "codeExecution"),
];

/// Consumes the vendor extensions among a request's fields.
pub(super) fn take(fields: &mut Fields<'_>) -> Result<Vec<Own>, Untranslatable> {
    let mut own = Vec::new();
    googles(fields, &mut own)?;
    for (vendor, name, is_needed) in OTHERS {
        let (value, place) = (fields.json(name)?, fields.path_of(name));
        let value = value.filter(|value| value.0.get() != "[]");
        own.extend(value.map(|value| Own { vendor, kind: OwnKind::Field(name), value, place, is_needed }));
    }
    let Some(mut extra) = fields.object("extra_body")? else { return Ok(own) };
    if let Some(mut google) = extra.object("google")? {
        googles(&mut google, &mut own)?;
        let place = google.path_of("thinking_config");
        let thinking =
            google.json_as("thinking_config", |config| format!(r#"{{"thinkingConfig":{}}}"#, config.json))?;
        own.extend(thinking.map(|value| Own::of_google(OwnKind::Settings, value, place)));
        google.finish()?;
    }
    extra.finish()?;
    Ok(own)
}

fn googles(fields: &mut Fields<'_>, own: &mut Vec<Own>) -> Result<(), Untranslatable> {
    let mut either = |camel: &str, snake: &str| {
        let name = if fields.has(camel) { camel } else { snake };
        Ok::<_, Untranslatable>(fields.json(name)?.map(|value| (value, fields.path_of(name))))
    };
    for (camel, snake, is_needed) in GOOGLES {
        let found = either(camel, snake)?;
        let made = |(value, place)| Own { is_needed, ..Own::of_google(OwnKind::Field(camel), value, place) };
        own.extend(found.map(made));
    }
    let settings = either("generationConfig", "generation_config")?;
    own.extend(settings.map(|(value, place)| Own::of_google(OwnKind::Settings, value, place)));
    Ok(())
}

/// Decodes a server-side or vendor-specific tool. Returns `None` for any other tool.
pub(super) fn tool(kind: Option<&str>, fields: &mut Fields<'_>) -> Result<Option<Own>, Untranslatable> {
    let place = fields.place();
    if let Some(kind) = kind.filter(|kind| is_dated(kind)) {
        let members = fields.rest();
        let value = fields.checked("type", format!(r#"{{"type":"{kind}"{members}}}"#))?;
        let vendor = Vendor::Anthropic;
        return Ok(Some(Own { vendor, kind: OwnKind::Tool, value, place, is_needed: true }));
    }
    for (name, googles) in TOOLS {
        let is_it = kind.map_or_else(|| fields.has(name) || fields.has(googles), |kind| kind == name);
        if is_it {
            let settings = fields.raw(name).or_else(|| fields.raw(googles));
            let settings = settings.map_or("{}", |settings| settings.json);
            let value = fields.checked(name, format!(r#"{{"{googles}":{settings}}}"#))?;
            return Ok(Some(Own { is_needed: true, ..Own::of_google(OwnKind::Tool, value, place) }));
        }
    }
    Ok(None)
}

/// Whether the type ends with a release date, as Anthropic's tool types do: `web_search_20250305`.
fn is_dated(kind: &str) -> bool {
    kind.rsplit_once('_').is_some_and(|(name, day)| {
        let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
        day.len() == 8 && day.bytes().all(|byte| byte.is_ascii_digit()) && name.bytes().all(is_plain)
    })
}

/// Returns the extensions that `wire` supports. Any other extension is dropped, or refused if it affects the response.
pub(crate) fn known(own: &[Own], wire: Wire) -> Result<Vec<&Own>, Untranslatable> {
    let vendors = [
        (Wire::GenerateContent, Vendor::Google),
        (Wire::Messages, Vendor::Anthropic),
        (Wire::CohereChat, Vendor::Cohere),
        (Wire::Responses, Vendor::OpenAi),
    ];
    let (known, foreign): (Vec<_>, Vec<_>) =
        own.iter().partition(|entry| vendors.contains(&(wire, entry.vendor)));
    match foreign.iter().find(|entry| entry.is_needed) {
        None => Ok(known),
        Some(Own { vendor, place, .. }) => {
            let whose = vendor.name();
            let message =
                format!("`{place}` cannot be translated for this model: only {whose}'s API supports it.");
            Err(Untranslatable::at(place.to_string(), message))
        }
    }
}

/// Adds extensions to an encoded request. They override translated values.
pub(crate) fn put(body: Vec<u8>, own: &[&Own]) -> Bytes {
    let mut draft = Draft::read(Bytes::from(body));
    for Own { kind, value, .. } in own {
        let json = value.0.get();
        match kind {
            OwnKind::Field(name) => draft.set(name, Bytes::from(json.to_owned())),
            OwnKind::Settings => {
                let settings: BTreeMap<String, Box<RawValue>> =
                    serde_json::from_str(json).unwrap_or_default();
                let mut config = Draft::read(draft.value("generationConfig").unwrap_or_else(|| "{}".into()));
                for (name, value) in settings {
                    config.set(&camel_name(&name), Bytes::from(value.get().to_owned()));
                }
                draft.set("generationConfig", config.finish().concat());
            }
            OwnKind::Tool => {
                let tools = draft.value("tools").unwrap_or_default();
                let others = tools.strip_suffix(b"]").filter(|others| others.len() > 1);
                let begin = others.map_or_else(|| b"[".to_vec(), |others| [others, b","].concat());
                draft.set("tools", Bytes::from([&begin, json.as_bytes(), b"]"].concat()));
            }
        }
    }
    draft.finish().concat()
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
