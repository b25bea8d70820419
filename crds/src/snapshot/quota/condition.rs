//! The conditions of Envoy Gateway's client selectors that the rate limiter's own matchers lack: regular expressions,
//! inversion, methods, paths and networks.

use std::fmt;
use std::net::IpAddr;

use http::Method;
use regex::Regex;

use super::BudgetRequest;
use crate::snapshot::HeaderMatch;

/// A condition on a request.
#[derive(Clone, Debug)]
pub(crate) enum Condition {
    /// A header match, optionally inverted.
    Header {
        matched: HeaderMatch,
        inverted: bool,
    },
    /// Matches if any entry does. The flag inverts an entry.
    Methods(Vec<(Method, bool)>),
    Path {
        matched: PathMatch,
        inverted: bool,
    },
    Source {
        network: Network,
        inverted: bool,
    },
    /// The model name that is sent to the upstream.
    UpstreamModel(String),
    /// The consumer or the route is in this namespace.
    Namespace(String),
}

/// A condition on the path.
#[derive(Clone, Debug)]
pub(crate) enum PathMatch {
    Exact(String),
    /// Matches complete segments, as in Gateway API.
    Prefix(String),
    Pattern(Regex),
}

/// An IP address range in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    address: IpAddr,
    prefix_len: u8,
}

impl Condition {
    /// Whether the condition depends on more than the consumer, model, rule and candidate.
    pub(super) fn uses_request_attributes(&self) -> bool {
        match self {
            Self::Header { .. } | Self::Methods(_) | Self::Path { .. } | Self::Source { .. } => true,
            Self::UpstreamModel(_) | Self::Namespace(_) => false,
        }
    }

    pub(super) fn matches(&self, request: &BudgetRequest<'_>) -> bool {
        match self {
            Self::Header { matched, inverted } => {
                matched.matches(request.model, request.headers) != *inverted
            }
            Self::Methods(methods) => {
                methods.iter().any(|(method, inverted)| (method == request.method) != *inverted)
            }
            Self::Path { matched, inverted } => matched.matches(request.path) != *inverted,
            Self::Source { network, inverted } => {
                request.source.is_some_and(|address| network.contains(address) != *inverted)
            }
            Self::UpstreamModel(model) => **model == *request.upstream_model(),
            Self::Namespace(namespace) => {
                request.rule.route.namespace == *namespace
                    || request.consumer.is_some_and(|consumer| consumer.name.namespace == *namespace)
            }
        }
    }
}

impl PathMatch {
    fn matches(&self, path: &str) -> bool {
        match self {
            Self::Exact(exact) => exact == path,
            Self::Prefix(prefix) => {
                let prefix = prefix.trim_end_matches('/');
                path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Self::Pattern(pattern) => pattern.is_match(path),
        }
    }
}

impl Network {
    /// Parses `10.0.0.0/8` or a single address.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address: IpAddr = address.parse().ok()?;
        let max_bits = if address.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(max_bits), |bits| bits.parse().ok()).filter(|bits| *bits <= max_bits)?;
        Some(Self { address, prefix_len: bits })
    }

    fn contains(&self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
        };
        common_bits >= u32::from(self.prefix_len)
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let not = |inverted: &bool| if *inverted { "not " } else { "" };
        match self {
            Self::Header { matched, inverted } => write!(f, "{}{matched}", not(inverted)),
            Self::Methods(methods) => {
                f.write_str("method")?;
                methods.iter().try_for_each(|(method, inverted)| write!(f, " {}{method}", not(inverted)))
            }
            Self::Path { matched, inverted } => write!(f, "{}path {matched}", not(inverted)),
            Self::Source { network: Network { address, prefix_len }, inverted } => {
                write!(f, "{}from {address}/{prefix_len}", not(inverted))
            }
            Self::UpstreamModel(model) => write!(f, "upstream model {model}"),
            Self::Namespace(namespace) => write!(f, "namespace {namespace}"),
        }
    }
}

impl fmt::Display for PathMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(path) => write!(f, "={path}"),
            Self::Prefix(path) => write!(f, "{path}*"),
            Self::Pattern(pattern) => write!(f, "~{pattern}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_read_and_matched() {
        #[rustfmt::skip]
        let rows = [
            ("10.0.0.0/8",      "10.1.2.3",        Some(true),  "inside"),
            ("10.0.0.0/8",      "11.1.2.3",        Some(false), "outside"),
            ("10.0.0.0/8",      "::ffff:10.1.2.3", Some(true),  "IPv4-mapped address"),
            ("10.1.2.3",        "10.1.2.3",        Some(true),  "one address"),
            ("0.0.0.0/0",       "8.8.8.8",         Some(true),  "all of IPv4"),
            ("0.0.0.0/0",       "::1",             Some(false), "and no IPv6"),
            ("2001:db8::/32",   "2001:db8::1",     Some(true),  "inside"),
            ("2001:db8::/32",   "2001:db9::1",     Some(false), "outside"),
            ("10.0.0.0/33",     "10.0.0.0",        None,        "more bits than it has"),
            ("10.0.0.0/-1",     "10.0.0.0",        None,        "no number"),
            ("10.0.0/8",        "10.0.0.0",        None,        "no address"),
            ("",                "10.0.0.0",        None,        "nothing"),
        ];
        for (network, address, want, why) in rows {
            let address = address.parse().unwrap();
            let got = Network::parse(network).map(|network| network.contains(address));
            assert_eq!(got, want, "{network} {address}: {why}");
        }
    }

    #[test]
    fn prefixes_are_whole_segments() {
        #[rustfmt::skip]
        let rows = [
            ("/",    "/v1/chat", true,  "everything"),
            ("/v1",  "/v1",      true,  "itself"),
            ("/v1/", "/v1/chat", true,  "a trailing slash is ignored"),
            ("/v1",  "/v1beta",  false, "half a segment"),
            ("/v2",  "/v1",      false, "another"),
        ];
        for (prefix, path, want, why) in rows {
            assert_eq!(PathMatch::Prefix(prefix.to_owned()).matches(path), want, "{prefix} {path}: {why}");
        }
    }
}
