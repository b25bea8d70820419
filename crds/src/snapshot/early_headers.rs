//! A ClientTrafficPolicy's `headers.earlyRequestHeaders` (Envoy Gateway, `api/v1alpha1/clienttrafficpolicy_types.go`).
//!
//! Operators use it to keep clients from forging a header that a rule, an authorization service or a backend trusts.

use http::{HeaderMap, HeaderName, HeaderValue, header};
use regex::Regex;

/// The changes to a request's headers before it is routed.
#[derive(Debug, Default)]
pub struct EarlyHeaders {
    /// Patterns for the names of the headers that are removed.
    pub(crate) removed: Vec<Regex>,
    /// The values that are appended after that.
    pub(crate) added: Vec<(HeaderName, HeaderValue)>,
}

impl EarlyHeaders {
    /// Changes the headers, except for `Host`, which has already selected the listener.
    pub fn apply(&self, headers: &mut HeaderMap) {
        let is_removed = |name: &&HeaderName| {
            *name != header::HOST && self.removed.iter().any(|pattern| pattern.is_match(name.as_str()))
        };
        let removed: Vec<HeaderName> = headers.keys().filter(is_removed).cloned().collect();
        for name in removed {
            headers.remove(name);
        }
        for (name, value) in self.added.iter().filter(|(name, _)| name != header::HOST) {
            headers.append(name, value.clone());
        }
    }
}
