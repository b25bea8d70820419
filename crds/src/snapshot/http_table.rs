//! The HTTPRoute table: matches requests to rules, and holds each rule's filters.
//!
//! Hosts are matched as in [`super::RouteTable`]. Within a host, Gateway API's precedence applies: exact path, longest
//! prefix, method, most headers, most query parameters, oldest route, route name, rule order.
//!
//! A *match* is one element of a rule's `matches`: conditions that must all hold. A *candidate* is one of a rule's
//! backends, with its weight.

use std::cmp::Reverse;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use regex::Regex;

use super::host::HostMap;
use super::listener_table::ListenerIds;
use super::table::by_host;
use super::{Attachment, HeaderMatch, ListenerId, McpEndpoint, Rule, UserSignIn, ValueMatch};

/// All HTTPRoutes.
#[derive(Debug, Default)]
pub struct HttpTable {
    hosts: HostMap<Vec<Entry>>,
    is_empty: bool,
}

/// One rule of an HTTPRoute.
#[derive(Debug)]
pub struct HttpRule {
    /// The settings that HTTPRoute rules have in common with AIGatewayRoute rules. It has one candidate for each
    /// backend, in order.
    pub rule: Arc<Rule>,
    /// The header changes of each candidate, in addition to the rule's.
    pub candidate_changes: Vec<HttpChanges>,
    /// The header changes for all candidates.
    pub changes: HttpChanges,
    /// Replaces the client's Host header.
    pub host: Option<HeaderValue>,
    /// Rewrites the path.
    pub path: Option<PathChange>,
    /// Responds with a redirect instead of proxying.
    pub redirect: Option<Redirect>,
    /// The total weight of invalid backends. That fraction of the requests fails, as Gateway API requires.
    pub invalid_weight: u32,
    /// Set if the rule serves an MCPRoute endpoint instead of proxying.
    pub mcp: Option<McpEndpoint>,
}

impl HttpRule {
    /// Whether the rule only forwards requests, and adds no credential. Any header that it sets may be one.
    pub fn is_plain_proxy(&self) -> bool {
        let mut changes =
            self.candidate_changes.iter().chain([&self.changes]).map(|changes| &changes.request);
        let sets_headers = changes.any(|request| !request.set.is_empty() || !request.add.is_empty());
        let has_credential = self.rule.candidates.iter().any(|candidate| candidate.backend.has_credential());
        self.mcp.is_none() && !sets_headers && !has_credential
    }
}

/// Changes to request and response headers.
#[derive(Clone, Debug, Default)]
pub struct HttpChanges {
    /// Changes to the request headers.
    pub request: HeaderChanges,
    /// Changes to the response headers.
    pub response: HeaderChanges,
}

/// Changes to headers, applied in field order.
#[derive(Clone, Debug, Default)]
pub struct HeaderChanges {
    /// Headers to set, replacing existing values.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Headers to append.
    pub add: Vec<(HeaderName, HeaderValue)>,
    /// Headers to remove.
    pub remove: Vec<HeaderName>,
}

/// A path rewrite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathChange {
    /// Replaces the full path.
    Full(String),
    /// Replaces the matched prefix.
    Prefix(String),
}

/// The target of a redirect. An unset part keeps its value from the request.
#[derive(Clone, Debug)]
pub struct Redirect {
    /// `http` or `https`.
    pub scheme: Option<String>,
    /// The new host.
    pub host: Option<String>,
    /// The new port.
    pub port: Option<u16>,
    /// The new path.
    pub path: Option<PathChange>,
    /// The status code, from 301 to 308.
    pub status: u16,
}

/// The parts of a request that HTTPRoutes match on.
#[derive(Clone, Copy, Debug)]
pub struct HttpMatchInput<'a> {
    /// The listener that accepted the request.
    pub listener_id: ListenerId,
    /// The host, in lowercase and without a port.
    pub host: &'a str,
    /// The request method.
    pub method: &'a Method,
    /// The path, without the query.
    pub path: &'a str,
    /// The query, without the `?`. Empty if there is none.
    pub query: &'a str,
    /// The request headers.
    pub headers: &'a HeaderMap,
}

/// The result of a successful lookup.
#[derive(Clone, Debug)]
pub struct MatchedHttpRule {
    /// The matching rule.
    pub rule: Arc<HttpRule>,
    /// The length of the matched path prefix, in bytes.
    pub prefix: usize,
    /// How specific the matched hostname is, for comparison with a match in the table of model routes. See
    /// `RouteTable::host_specificity`.
    pub host_specificity: usize,
}

/// One match of one rule.
#[derive(Clone, Debug)]
pub(crate) struct HttpMatch {
    pub(crate) path: PathCondition,
    pub(crate) method: Option<Method>,
    pub(crate) headers: Vec<HeaderMatch>,
    pub(crate) query: Vec<(String, ValueMatch)>,
}

/// A condition on the path.
#[derive(Clone, Debug)]
pub(crate) enum PathCondition {
    Exact(String),
    /// Has no trailing slash. An empty prefix matches every path.
    Prefix(String),
    Pattern(Regex),
}

#[derive(Clone, Debug)]
struct Entry {
    listener_ids: Arc<[ListenerId]>,
    matches: Arc<HttpMatch>,
    rule: Arc<HttpRule>,
}

/// A match to insert into the table, with its rule and the listeners and hosts that the route is attached to.
pub(crate) type NewHttpEntry = (HttpMatch, Arc<HttpRule>, Arc<[Attachment]>);

/// The precedence of a match. The fields are compared in order, and the greater rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MatchRank {
    path_kind: PathKind,
    path_length: usize,
    has_method: bool,
    header_count: usize,
    query_count: usize,
}

/// The kinds of path conditions, from the lowest precedence to the highest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum PathKind {
    Prefix,
    Pattern,
    Exact,
}

impl HttpTable {
    /// `entries` must be in order of route, rule and match. The sort is stable, so that order breaks ties in rank.
    pub(crate) fn new(mut entries: Vec<NewHttpEntry>) -> Self {
        entries.sort_by_key(|(matches, ..)| Reverse(matches.rank()));
        let mut table = Self { hosts: HostMap::default(), is_empty: entries.is_empty() };
        for (matches, rule, attachments) in entries {
            let matches = Arc::new(matches);
            for (host, listener_ids) in by_host(&attachments) {
                let matches = Arc::clone(&matches);
                let rule = Arc::clone(&rule);
                table.hosts.entry(host).push(Entry { listener_ids, matches, rule });
            }
        }
        table
    }

    /// Whether the table has no rules.
    pub fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Returns the rule that matches a request. Authenticate the client before using the rule.
    pub fn find(&self, request: &HttpMatchInput<'_>) -> Option<MatchedHttpRule> {
        for (host_specificity, entries) in self.hosts.matching(request.host) {
            let mut attached =
                entries.iter().filter(|entry| entry.listener_ids.contains(&request.listener_id));
            let found = attached.find_map(|entry| Some((entry, entry.matches.match_request(request)?)));
            if let Some((entry, prefix)) = found {
                return Some(MatchedHttpRule { rule: Arc::clone(&entry.rule), prefix, host_specificity });
            }
        }
        None
    }

    /// Returns a pair for every match and every listener that serves it: the listener, and the match's rule.
    pub fn attachments(&self) -> Vec<(ListenerId, &Rule)> {
        let entries = self.hosts.patterns().into_values().flatten();
        entries.flat_map(|entry| entry.listener_ids.iter().map(|id| (*id, &*entry.rule.rule))).collect()
    }

    /// The MCP servers at which each user signs in. A server may be listed several times.
    pub fn user_sign_ins(&self) -> impl Iterator<Item = &Arc<UserSignIn>> {
        let entries = self.hosts.patterns().into_values().flatten();
        let routes = entries.filter_map(|entry| match entry.rule.mcp.as_ref()? {
            McpEndpoint::Servers(route) => Some(route),
            McpEndpoint::ResourceMetadata(_) | McpEndpoint::IssuerMetadata(_) => None,
        });
        routes.flat_map(|route| &route.servers).filter_map(|server| server.user_sign_in.as_ref())
    }

    /// The rules of HTTPRoutes that send requests to their backends. A rule may be listed several times.
    pub(super) fn proxying_rules(&self) -> impl Iterator<Item = &Rule> {
        let rules = self.hosts.patterns().into_values().flatten().map(|entry| &*entry.rule);
        rules.filter(|rule| rule.mcp.is_none() && rule.redirect.is_none()).map(|rule| &*rule.rule)
    }

    /// Calls `visit` with each match, after its host pattern and its listeners.
    pub(super) fn for_each_match(&self, mut visit: impl FnMut(&str, &[ListenerId], &HttpMatch)) {
        for (host, entries) in self.hosts.patterns() {
            for entry in entries {
                visit(&host, &entry.listener_ids, &entry.matches);
            }
        }
    }

    /// Formats each match in order of precedence, for [`super::describe`].
    pub(super) fn lines(&self) -> Vec<String> {
        let line = |host: &str, Entry { listener_ids, matches, rule }: &Entry| {
            format!("{host}: {matches} at {} -> rule {}, proxied", ListenerIds(listener_ids), rule.rule.index)
        };
        let hosts = self.hosts.patterns().into_iter();
        hosts.flat_map(|(host, all)| all.iter().map(|entry| line(&host, entry)).collect::<Vec<_>>()).collect()
    }
}

impl HttpMatch {
    /// Returns a match for all requests.
    pub(crate) fn match_all() -> Self {
        let path = PathCondition::Prefix(String::new());
        Self { path, method: None, headers: Vec::new(), query: Vec::new() }
    }

    fn rank(&self) -> MatchRank {
        let (path_kind, path_length) = match &self.path {
            PathCondition::Exact(path) => (PathKind::Exact, path.len()),
            PathCondition::Pattern(pattern) => (PathKind::Pattern, pattern.as_str().len()),
            PathCondition::Prefix(prefix) => (PathKind::Prefix, prefix.len()),
        };
        MatchRank {
            path_kind,
            path_length,
            has_method: self.method.is_some(),
            header_count: self.headers.len(),
            query_count: self.query.len(),
        }
    }

    /// Returns the length of the matched path prefix, or `None` if the request does not match.
    fn match_request(&self, request: &HttpMatchInput<'_>) -> Option<usize> {
        let prefix = self.path.match_path(request.path)?;
        let method_matches = self.method.as_ref().is_none_or(|method| method == request.method);
        // A request to an HTTPRoute has no model, so the model name is empty.
        let headers_match = || self.headers.iter().all(|header| header.matches("", request.headers));
        let query_matches = || {
            self.query.iter().all(|(name, expected)| {
                // Gateway API: if a parameter is repeated, only its first value is matched.
                let mut pairs = form_urlencoded::parse(request.query.as_bytes());
                pairs
                    .find(|(key, _)| key == name)
                    .is_some_and(|(_, value)| expected.matches(value.as_bytes()))
            })
        };
        (method_matches && headers_match() && query_matches()).then_some(prefix)
    }
}

impl PathCondition {
    /// Returns the length of the matched prefix, which is 0 for a pattern. A prefix matches only whole path segments.
    pub(crate) fn match_path(&self, path: &str) -> Option<usize> {
        match self {
            Self::Exact(exact) => (exact == path).then_some(path.len()),
            Self::Pattern(pattern) => pattern.is_match(path).then_some(0),
            Self::Prefix(prefix) => {
                let rest = path.strip_prefix(prefix.as_str())?;
                (rest.is_empty() || rest.starts_with('/')).then_some(prefix.len())
            }
        }
    }
}

impl PathChange {
    /// Rewrites `path`, of which the first `prefix` bytes were matched. For example, replacing the prefix `/old` by
    /// `/new` turns `/old/a` into `/new/a`, and `/old` into `/new`. The result is never empty.
    pub fn apply(&self, path: &str, prefix: usize) -> String {
        match self {
            Self::Full(full) => full.clone(),
            Self::Prefix(new) => {
                let rest = path.get(prefix..).unwrap_or_default().trim_start_matches('/');
                let new = new.trim_end_matches('/');
                if rest.is_empty() && !new.is_empty() { new.to_owned() } else { format!("{new}/{rest}") }
            }
        }
    }
}

impl HeaderChanges {
    /// Applies the changes to `headers`.
    pub fn apply(&self, headers: &mut HeaderMap) {
        let Self { set, add, remove } = self;
        for (name, value) in set {
            headers.insert(name, value.clone());
        }
        for (name, value) in add {
            headers.append(name, value.clone());
        }
        for name in remove {
            headers.remove(name);
        }
    }
}

impl std::fmt::Display for HttpMatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.path {
            PathCondition::Exact(path) => write!(f, "path {path}")?,
            PathCondition::Prefix(prefix) => write!(f, "path {prefix}/…")?,
            PathCondition::Pattern(pattern) => write!(f, "path ~{}", pattern.as_str())?,
        }
        if let Some(method) = &self.method {
            write!(f, " by {method}")?;
        }
        self.headers.iter().try_for_each(|header| write!(f, " {header}"))?;
        self.query.iter().try_for_each(|(name, value)| write!(f, " ?{name}{value}"))
    }
}

#[cfg(test)]
#[path = "http_table_test.rs"]
mod tests;
