//! Hides the values of secret fields. A field is marked as secret by a keyword in its JSON schema. Displayed resources,
//! the audit log and problems all hide a value by this mark.

use serde_json::Value;

/// Replaces a secret value.
pub const REDACTED: &str = "REDACTED";
/// The schema keyword. Kubernetes does not know it, so the CRDs leave it out.
const KEYWORD: &str = "x-tollgate-secret";
/// A segment of a URL's path that is this long, and has a digit, may be a key.
const MIN_KEY_BYTES: usize = 20;

/// What is hidden of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secrecy {
    /// The whole value.
    Value,
    /// The whole value, except from admins. Such a value is no credential, but may help to guess one.
    AdminOnly,
    /// The parts of a URL or path that may be a key.
    Url,
}

/// Who sees a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// Somebody who can change the resource.
    Admins,
    /// Anybody else, or a log.
    Others,
}

impl Secrecy {
    /// Reads the mark of a field's schema. Returns `None` if the field is not secret.
    pub(super) fn of_schema(schema: &Value) -> Result<Option<Self>, String> {
        match schema[KEYWORD].as_str() {
            None => Ok(None),
            Some("value") => Ok(Some(Self::Value)),
            Some("adminOnly") => Ok(Some(Self::AdminOnly)),
            Some("url") => Ok(Some(Self::Url)),
            Some(other) => Err(format!("unknown {KEYWORD}: {other}")),
        }
    }

    /// Hides what `audience` must not see of a value. The keys of mappings stay.
    pub(crate) fn redact(self, value: &mut Value, audience: Audience) {
        match value {
            _ if self == Self::AdminOnly && audience == Audience::Admins => {}
            Value::Object(fields) => fields.values_mut().for_each(|field| self.redact(field, audience)),
            Value::Array(items) => items.iter_mut().for_each(|item| self.redact(item, audience)),
            Value::Null => {}
            Value::String(text) if self == Self::Url => *text = redact_url(text),
            Value::Bool(_) | Value::Number(_) | Value::String(_) => *value = REDACTED.into(),
        }
    }
}

/// Hides the parts of a URL that can hold a key: the login, the query, and long path segments with a digit.
pub fn redact_url(url: &str) -> String {
    let (base, query) = url.split_at(url.find(['?', '#']).unwrap_or(url.len()));
    // A host name may be long and have digits, but it is never a key. It is the second segment after the scheme,
    // because `//` encloses an empty one. For example, `https://host/a` splits into `https:`, an empty segment, `host`
    // and `a`.
    let host_position = base.find("://").map(|at| base[..at].matches('/').count() + 2);
    let segments = base.split('/').enumerate().map(|(i, segment)| match segment.rsplit_once('@') {
        Some((_login, host)) => format!("{REDACTED}@{host}"),
        None if Some(i) != host_position && may_be_key(segment) => REDACTED.to_owned(),
        None => segment.to_owned(),
    });

    let mut redacted = segments.collect::<Vec<_>>().join("/");
    if let Some(separator) = query.chars().next() {
        redacted.push(separator);
        redacted.push_str(REDACTED);
    }
    redacted
}

/// Whether a segment of a configured path counts as a secret.
pub fn may_be_key(segment: &str) -> bool {
    segment.len() >= MIN_KEY_BYTES && segment.contains(|c: char| c.is_ascii_digit())
}

/// Removes the marks from a schema.
pub(crate) fn remove_marks(schema: &mut Value) {
    if let Value::Object(fields) = schema {
        fields.retain(|name, _| name != KEYWORD);
        fields.values_mut().for_each(remove_marks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_only_what_cannot_be_a_key() {
        #[rustfmt::skip]
        let rows = [
            ("https://login-1.eu-central-1.example.com/.well-known/jwks.json", None),
            ("/openai/v1",                             None),
            ("https://me:pw@a.test/keys?key=1#x",      Some("https://REDACTED@a.test/keys?REDACTED")),
            ("/api/s/YWJjZGVmZ2hpams3ODkwMTIzNDU/mcp", Some("/api/s/REDACTED/mcp")),
            ("/mcp?url=https://a/b",                   Some("/mcp?REDACTED")),
        ];
        for (url, redacted) in rows {
            assert_eq!(redact_url(url), redacted.unwrap_or(url));
        }
    }
}
