//! Tags that a route adds to its ledger rows. A tag's value is fixed or comes from a request header.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName};

/// Longer values are truncated to this length.
pub(crate) const MAX_VALUE_BYTES: usize = 64;

/// A route's tags, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tags(pub(crate) BTreeMap<String, Tag>);

/// The source of a tag's value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tag {
    pub(crate) header: Option<HeaderName>,
    /// Used if the header is missing.
    pub(crate) value: Option<String>,
}

impl Tags {
    /// Whether any tag depends on a request header.
    pub fn uses_headers(&self) -> bool {
        self.0.values().any(|tag| tag.header.is_some())
    }

    /// Returns a request's tags as a JSON object, or an empty string if it has none. Characters that would need
    /// escaping become `_`.
    pub fn to_json(&self, headers: &HeaderMap) -> String {
        let mut text = String::new();
        for (name, Tag { header, value }) in &self.0 {
            let sent = header.as_ref().and_then(|name| headers.get(name)).filter(|sent| !sent.is_empty());
            let from_header = sent.map(|sent| String::from_utf8_lossy(sent.as_bytes()));
            let Some(value) = from_header.as_deref().or(value.as_deref()) else { continue };
            text.push(if text.is_empty() { '{' } else { ',' });
            text.push('"');
            text.push_str(name);
            text.push_str("\":\"");
            let chars = value[..value.floor_char_boundary(MAX_VALUE_BYTES)].chars();
            text.extend(chars.map(|c| if c.is_control() || "\"\\".contains(c) { '_' } else { c }));
            text.push('"');
        }
        if !text.is_empty() {
            text.push('}');
        }
        text
    }
}
