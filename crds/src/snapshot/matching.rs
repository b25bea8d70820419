//! Conditions on request headers.

use std::fmt;

use http::{HeaderMap, HeaderName};
use regex::Regex;

/// A condition on a header's value.
#[derive(Clone, Debug)]
pub(crate) struct HeaderMatch {
    pub(crate) name: HeaderName,
    pub(crate) value: ValueMatch,
}

/// An exact value or a regular expression.
#[derive(Clone, Debug)]
pub(crate) enum ValueMatch {
    Exact(String),
    /// Anchored at both ends, as in Envoy.
    Pattern(Regex),
}

/// The max size of a compiled regular expression, so that a manifest cannot exhaust the gateway's memory.
const MAX_REGEX_BYTES: usize = 1 << 18;
/// The max nesting depth of a regular expression.
const MAX_REGEX_NESTING: u32 = 32;

impl HeaderMatch {
    /// Whether any value of the header matches. The model header is matched against `model`, never against a client's
    /// header.
    pub(crate) fn matches(&self, model: &str, headers: &HeaderMap) -> bool {
        if self.name == super::MODEL_HEADER {
            return self.value.matches(model.as_bytes());
        }
        headers.get_all(&self.name).iter().any(|value| self.value.matches(value.as_bytes()))
    }

    /// Returns the model name if this is an exact match on the model header.
    pub(crate) fn exact_model(&self) -> Option<&str> {
        match &self.value {
            ValueMatch::Exact(model) if self.name == super::MODEL_HEADER => Some(model),
            ValueMatch::Exact(_) | ValueMatch::Pattern(_) => None,
        }
    }
}

impl ValueMatch {
    /// Compiles a regular expression that must match the entire value.
    pub(crate) fn pattern(text: &str) -> Result<Self, String> {
        Self::anchored(text).map(Self::Pattern)
    }

    /// Compiles a regular expression, anchored at both ends.
    pub(crate) fn anchored(text: &str) -> Result<Regex, String> {
        // Validate the pattern on its own first: `a)(b` would become valid inside the group.
        // A regex error has several lines that repeat the pattern. Only the last line, with the reason, is kept.
        let build = |text: &str| {
            regex::RegexBuilder::new(text)
                .size_limit(MAX_REGEX_BYTES)
                .nest_limit(MAX_REGEX_NESTING)
                .build()
                .map_err(|error| error.to_string().lines().last().unwrap_or_default().to_owned())
        };
        build(text)?;
        build(&format!("^(?:{text})$"))
    }

    pub(crate) fn matches(&self, value: &[u8]) -> bool {
        match self {
            Self::Exact(exact) => exact.as_bytes() == value,
            Self::Pattern(pattern) => std::str::from_utf8(value).is_ok_and(|value| pattern.is_match(value)),
        }
    }
}

impl fmt::Display for ValueMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(value) => write!(f, "={value:?}"),
            Self::Pattern(pattern) => write!(f, "~{:?}", pattern.as_str()),
        }
    }
}

impl fmt::Display for HeaderMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_matched() {
        let mut headers = HeaderMap::new();
        headers.append("x-tier", "gold".parse().unwrap());
        headers.append("x-tier", "vip".parse().unwrap());
        headers.append("x-ai-eg-model", "forged".parse().unwrap());
        let exact = |text: &str| ValueMatch::Exact(text.to_owned());
        let pattern = |text: &str| ValueMatch::pattern(text).unwrap();
        #[rustfmt::skip]
        let rows = [
            ("x-tier",        exact("gold"),   true),  // equal
            ("x-tier",        exact("vip"),    true),  // any of several values
            ("x-tier",        exact("Gold"),   false), // values keep their case
            ("x-team",        exact(""),       false), // absent is not empty
            ("x-tier",        pattern("go.*"), true),  // fits
            ("x-tier",        pattern("o"),    false), // the whole value
            ("x-tier",        pattern("v|ip"), false), // the alternatives are anchored together
            ("x-ai-eg-model", exact("m"),      true),  // what the gateway read
            ("x-ai-eg-model", exact("forged"), false), // never what the client sent
        ];
        for (name, value, want) in rows {
            let matcher = HeaderMatch { name: name.parse().unwrap(), value };
            assert_eq!(matcher.matches("m", &headers), want, "{matcher:?}");
        }
    }

    #[test]
    fn patterns_are_bounded() {
        #[rustfmt::skip]
        let rows = [
            "(",                              // not a pattern
            "a)(b",                           // balanced only by our own group
            "((a{100}){100}){100}",           // too large
        ];
        for text in rows {
            assert!(ValueMatch::pattern(text).is_err(), "{text}");
        }
    }
}
