//! The conditions that a request must meet for a budget to apply, in addition to the budget's selector.
//!
//! Envoy Gateway's client selectors can express more than the rate limiter's own matchers: regular expressions,
//! inversion, methods, paths and networks. Those parts are evaluated here. `inverted` negates a condition.

use std::fmt;

use http::Method;
use regex::Regex;
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, RequestAttributes};

use super::BudgetRequest;
use crate::snapshot::{Candidate, HeaderMatch, MODEL_HEADER, Network};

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
    /// Matches the requests that another rule does not match. The fields are that rule's selector, its conditions, and
    /// the dimensions for which a request must have a value.
    Unless(BudgetSelector, Vec<Self>, Vec<Dimension>),
}

/// A condition on the path.
#[derive(Clone, Debug)]
pub(crate) enum PathMatch {
    Exact(String),
    /// Matches complete segments, as in Gateway API.
    Prefix(String),
    Pattern(Regex),
}

/// Whether a dimension's value is the model. Envoy's policies refer to the model by its header.
pub(in crate::snapshot) fn is_model(dimension: &Dimension) -> bool {
    *dimension == Dimension::Model || matches!(dimension, Dimension::Header(name) if name == MODEL_HEADER)
}

impl Condition {
    /// Whether the condition depends on more than the consumer, model, rule and candidate.
    pub(super) fn uses_request_attributes(&self) -> bool {
        match self {
            Self::Header { .. }
            | Self::Methods(_)
            | Self::Path { .. }
            | Self::Source { .. }
            | Self::Unless(..) => true,
            Self::UpstreamModel(_) | Self::Namespace(_) => false,
        }
    }

    pub(in crate::snapshot) fn depends_on_model(&self) -> bool {
        match self {
            Self::Header { matched, .. } => matched.name == MODEL_HEADER,
            Self::UpstreamModel(_) => true,
            Self::Unless(selector, conditions, _) => {
                selector.matchers.iter().any(|matcher| is_model(&matcher.dimension))
                    || conditions.iter().any(Self::depends_on_model)
            }
            Self::Methods(_) | Self::Path { .. } | Self::Source { .. } | Self::Namespace(_) => false,
        }
    }

    /// The model that the condition names exactly.
    pub(in crate::snapshot) fn named_model(&self) -> Option<&str> {
        if let Self::Header { matched, .. } = self {
            return matched.exact_model();
        }
        if let Self::UpstreamModel(model) = self { Some(model) } else { None }
    }

    /// Whether some request for `model` at `candidate` can meet the condition.
    pub(in crate::snapshot) fn allows_model(&self, model: &str, candidate: &Candidate) -> bool {
        match self {
            Self::Header { matched, inverted } => {
                matched.name != MODEL_HEADER || matched.value.matches(model.as_bytes()) != *inverted
            }
            Self::UpstreamModel(upstream) => **upstream == *candidate.model(model),
            Self::Methods(_)
            | Self::Path { .. }
            | Self::Source { .. }
            | Self::Namespace(_)
            | Self::Unless(..) => true,
        }
    }

    pub(in crate::snapshot) fn matches(
        &self,
        request: &BudgetRequest<'_>,
        attributes: &RequestAttributes<'_>,
    ) -> bool {
        match self {
            Self::Unless(selector, conditions, dimensions) => {
                !(selector.matches(attributes)
                    && conditions.iter().all(|condition| condition.matches(request, attributes))
                    && dimensions.iter().all(|dimension| attributes.value(dimension).is_some()))
            }
            Self::Header { matched, inverted } => {
                matched.matches(request.model, request.headers) != *inverted
            }
            Self::Methods(methods) => {
                methods.iter().any(|(method, inverted)| (method == request.method) != *inverted)
            }
            Self::Path { matched, inverted } => matched.matches(request.path) != *inverted,
            Self::Source { network, inverted } => {
                // A request without a known address matches neither the condition nor its inverse.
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
            Self::Source { network, inverted } => write!(f, "{}from {network}", not(inverted)),
            Self::UpstreamModel(model) => write!(f, "upstream model {model}"),
            Self::Unless(..) => f.write_str("unless another rule matches"),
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
