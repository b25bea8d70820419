//! Gateway API hostname matching: an exact name, or `*.suffix`, where `*` matches one or more labels.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

/// An exact or wildcard hostname.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HostPattern {
    /// Matches only this host.
    Exact(String),
    /// Matches every host with at least one label before the suffix. The suffix includes its dot: `.example.com`.
    Wildcard(String),
}

impl HostPattern {
    /// Parses `host` or `*.host` and converts it to lowercase. The caller has validated the characters.
    pub fn parse(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        match text.strip_prefix('*') {
            Some(suffix) => Self::Wildcard(suffix.to_owned()),
            None => Self::Exact(text),
        }
    }

    /// Whether the pattern matches `host` (lowercase, without a port).
    pub fn matches(&self, host: &str) -> bool {
        match self {
            Self::Exact(exact) => exact == host,
            Self::Wildcard(suffix) => host.len() > suffix.len() && host.ends_with(suffix.as_str()),
        }
    }

    /// Whether this pattern matches every host that `other` matches.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.intersection(other).as_ref() == Some(other)
    }

    /// Returns the narrower pattern if the two overlap (Gateway API, HTTPRouteSpec.hostnames).
    pub fn intersection(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Self::Exact(host), pattern) | (pattern, Self::Exact(host)) => {
                pattern.matches(host).then(|| Self::Exact(host.clone()))
            }
            (Self::Wildcard(a), Self::Wildcard(b)) if a.ends_with(b.as_str()) => Some(self.clone()),
            (Self::Wildcard(a), Self::Wildcard(b)) if b.ends_with(a.as_str()) => Some(other.clone()),
            (Self::Wildcard(_), Self::Wildcard(_)) => None,
        }
    }
}

/// A map from host patterns to values. A lookup by host yields the most specific pattern first.
#[derive(Debug, Default)]
pub(crate) struct HostMap<T> {
    exact: HashMap<String, T>,
    /// Keyed by suffix, including the leading dot.
    wildcard: HashMap<String, T>,
    any: T,
}

impl<T: Default> HostMap<T> {
    /// Returns the value for a pattern, inserting a default if necessary. `None` is the pattern for any host.
    pub(crate) fn entry(&mut self, host: Option<&HostPattern>) -> &mut T {
        match host {
            Some(HostPattern::Exact(host)) => self.exact.entry(host.clone()).or_default(),
            Some(HostPattern::Wildcard(suffix)) => self.wildcard.entry(suffix.clone()).or_default(),
            None => &mut self.any,
        }
    }
}

impl<T> HostMap<T> {
    /// Returns the value stored for exactly this pattern.
    pub(crate) fn get(&self, host: Option<&HostPattern>) -> Option<&T> {
        match host {
            Some(HostPattern::Exact(host)) => self.exact.get(host),
            Some(HostPattern::Wildcard(suffix)) => self.wildcard.get(suffix),
            None => Some(&self.any),
        }
    }

    /// Returns the values of all patterns that match `host` (lowercase, without a port), most specific first, each with
    /// its specificity: `usize::MAX` for an exact name, the suffix length for a wildcard, and 0 for any host.
    pub(crate) fn matching<'a, 'h>(
        &'a self,
        host: &'h str,
    ) -> impl Iterator<Item = (usize, &'a T)> + use<'a, 'h, T> {
        // Each dot starts a suffix to look up, longest first: `a.b.com` tries `.b.com` and then `.com`.
        let dots = host.bytes().enumerate().filter(|(index, byte)| *byte == b'.' && *index > 0);
        let wildcards =
            dots.filter_map(|(dot, _)| Some((host.len() - dot, self.wildcard.get(&host[dot..])?)));
        let exact = self.exact.get(host).map(|exact| (usize::MAX, exact));
        exact.into_iter().chain(wildcards).chain(std::iter::once((0, &self.any)))
    }

    /// Returns all values, sorted by formatted pattern.
    pub(crate) fn patterns(&self) -> BTreeMap<String, &T> {
        let exact = self.exact.iter().map(|(host, value)| (host.clone(), value));
        let wildcard = self.wildcard.iter().map(|(suffix, value)| (format!("*{suffix}"), value));
        exact.chain(wildcard).chain([("any host".to_owned(), &self.any)]).collect()
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(host) => f.write_str(host),
            Self::Wildcard(suffix) => write!(f, "*{suffix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_are_matched() {
        #[rustfmt::skip]
        let rows = [
            ("a.example.com", "a.example.com",   true),  // itself
            ("A.Example.com", "a.example.com",   true),  // patterns are read in any case
            ("*.example.com", "a.example.com",   true),  // one label
            ("*.example.com", "b.a.example.com", true),  // any depth
            ("*.example.com", "example.com",     false), // at least one label
            ("*.example.com", "aexample.com",    false), // labels, not letters
            ("a.example.com", "b.example.com",   false), // another host
        ];
        for (pattern, host, want) in rows {
            assert_eq!(HostPattern::parse(pattern).matches(host), want, "{pattern} {host}");
        }
    }

    #[test]
    fn intersections_are_the_narrower_pattern() {
        #[rustfmt::skip]
        let rows = [
            ("a.x.com", "a.x.com",   Some("a.x.com")),   // the same
            ("*.x.com", "a.x.com",   Some("a.x.com")),   // the exact one
            ("a.x.com", "*.x.com",   Some("a.x.com")),   // either way round
            ("*.x.com", "*.a.x.com", Some("*.a.x.com")), // the longer suffix
            ("*.x.com", "*.y.com",   None),              // nothing in common
            ("*.x.com", "x.com",     None),              // a wildcard needs a label
            ("a.com",   "b.com",     None),              // two hosts
        ];
        for (a, b, want) in rows {
            let got = HostPattern::parse(a).intersection(&HostPattern::parse(b));
            assert_eq!(got.map(|host| host.to_string()).as_deref(), want, "{a} {b}");
        }
    }
}
