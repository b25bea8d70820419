//! Finds an API key or token in a request, and removes it so that it is never forwarded upstream.

use std::borrow::Cow;
use std::sync::LazyLock;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use percent_encoding::percent_decode_str;
use tollgate_crds::KeySource;

/// The parts of a request that can contain a credential.
pub struct CredentialFinder<'a> {
    pub headers: &'a HeaderMap,
    pub query: &'a str,
}

/// The locations where the SDKs of all dialects send an API key by default.
pub fn default_sources() -> &'static [KeySource] {
    static SOURCES: LazyLock<[KeySource; 6]> = LazyLock::new(|| {
        let header = |name, prefix: &'static str| KeySource::Header {
            name: HeaderName::from_static(name),
            prefix: prefix.into(),
        };
        [
            header("authorization", "Bearer "),
            header("x-api-key", ""),
            header("api-key", ""),
            header("x-goog-api-key", ""),
            KeySource::Query("key".to_owned()),
            KeySource::Query("api-key".to_owned()), // Azure's Realtime client for browsers.
        ]
    });
    &*SOURCES
}

impl<'a> CredentialFinder<'a> {
    /// Returns the value at `source`, or `None` if it is missing or empty.
    pub fn find(&self, source: &KeySource) -> Option<Cow<'a, str>> {
        let found = match source {
            KeySource::Header { name, prefix } => Cow::Borrowed(self.header(name, prefix)?),
            KeySource::Query(name) => self.parameter(name)?,
            KeySource::Cookie(name) => Cow::Borrowed(self.cookie(name)?),
        };
        (!found.is_empty()).then_some(found)
    }

    /// Returns a header's value without `prefix`. The prefix is case-insensitive, like an auth scheme (RFC 9110,
    /// section 11.1).
    pub fn header(&self, name: &HeaderName, prefix: &str) -> Option<&'a str> {
        let text = self.headers.get(name)?.to_str().ok()?.trim();
        let has_prefix = text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
        // A value without the prefix is accepted as it is.
        let rest = if has_prefix { text[prefix.len()..].trim() } else { text };
        (!rest.is_empty()).then_some(rest)
    }

    fn parameter(&self, name: &str) -> Option<Cow<'a, str>> {
        let mut pairs = self.query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let (_, value) = pairs.find(|(key, _)| decode_query_part(key) == name)?;
        Some(decode_query_part(value))
    }

    fn cookie(&self, name: &str) -> Option<&'a str> {
        let lines = self.headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        let (_, value) = pairs.find(|(key, _)| *key == name)?;
        Some(value.trim_matches('"'))
    }
}

/// Removes the credential at `source` from the request.
pub fn remove_credential(source: &KeySource, headers: &mut HeaderMap, uri: &mut Uri) {
    match source {
        KeySource::Header { name, .. } => {
            headers.remove(name);
        }
        KeySource::Query(name) => {
            let is_other =
                |pair: &&str| decode_query_part(pair.split('=').next().unwrap_or_default()) != *name;
            let remaining: Vec<&str> = uri.query().unwrap_or_default().split('&').filter(is_other).collect();
            let path = format!("{}?{}", uri.path(), remaining.join("&"));
            let mut parts = std::mem::take(uri).into_parts();
            parts.path_and_query = PathAndQuery::try_from(path.trim_end_matches('?')).ok();
            *uri = Uri::from_parts(parts).unwrap_or_default();
        }
        KeySource::Cookie(name) => {
            let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
            let is_other = |pair: &&str| pair.split('=').next().is_some_and(|key| key.trim() != name);
            let remaining: Vec<&str> =
                lines.flat_map(|line| line.split(';')).map(str::trim).filter(is_other).collect();
            let remaining = remaining.join("; ");
            headers.remove(header::COOKIE);
            if !remaining.is_empty()
                && let Ok(value) = HeaderValue::from_bytes(remaining.as_bytes())
            {
                headers.insert(header::COOKIE, value);
            }
        }
    }
}

fn decode_query_part(text: &str) -> Cow<'_, str> {
    if !text.contains(['%', '+']) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn keys_are_extracted_from_headers_queries_and_cookies() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", "bearer  sk-1 "),
            ("x-api-key", "sk-2"),
            ("x-empty", " "),
            ("cookie", "a=1; key=\"sk-3\""),
            ("cookie", "late=sk-4"),
        ] {
            headers.append(name, HeaderValue::from_static(value));
        }
        let finder = CredentialFinder { headers: &headers, query: "a=b&key=sk%2D5&pl%75s=a+b&bare" };
        let in_header = |name: &'static str, prefix: &'static str| KeySource::Header {
            name: HeaderName::from_static(name),
            prefix: prefix.into(),
        };
        let query = |name: &str| KeySource::Query(name.to_owned());
        let cookie = |name: &str| KeySource::Cookie(name.to_owned());
        #[rustfmt::skip]
        let rows = [
            (in_header("authorization", "Bearer "), Some("sk-1"),        "a scheme in any case, blanks around"),
            (in_header("x-api-key", ""),            Some("sk-2"),        "as it is"),
            (in_header("x-api-key", "Bearer "),     Some("sk-2"),        "a prefix is taken off where it is there"),
            (in_header("x-empty", ""),              None,                "nothing"),
            (in_header("x-none", ""),               None,                "no such header"),
            (query("key"),                          Some("sk-5"),        "escapes are read"),
            (query("plus"),                         Some("a b"),         "in names too"),
            (query("bare"),                         None,                "no value"),
            (query("none"),                         None,                "no such parameter"),
            (cookie("key"),                         Some("sk-3"),        "among others, in quotes"),
            (cookie("late"),                        Some("sk-4"),        "in the second header"),
            (cookie("none"),                        None,                "no such cookie"),
        ];
        for (source, want, why) in rows {
            assert_eq!(finder.find(&source).as_deref(), want, "{why}");
        }
    }
}
