//! Selects the requests that a budget applies to. A budget's `match` conditions test *dimensions* of a request, such as
//! its team or model. Its `per` dimensions divide the matching requests into buckets, which the module `key` names.
//!
//! The *data format* is the version of the cluster's replicated state. A cluster can use a dimension only once it has
//! been upgraded to the format that introduced it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;

/// Max matchers per budget.
const MAX_MATCHERS: usize = 32;
/// Max patterns per matcher.
const MAX_PATTERNS: usize = 256;
/// Max length of a pattern, label name or header name. A bucket's key has the same limit.
const MAX_BYTES: usize = 256;
/// Max total length of a selector's patterns, 256 KiB. A whole budget must fit into one 1 MiB chunk of a snapshot.
const MAX_PATTERN_BYTES: usize = 256 << 10;
/// Max `per` dimensions of a budget.
const MAX_DIMENSIONS: usize = 8;

/// A request attribute that a budget can match on or be divided by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Dimension {
    /// The consumer's organization.
    Organization,
    /// The consumer's team.
    Team,
    /// The consumer's user.
    User,
    /// The name of the API key that was used.
    ApiKey,
    /// The model that the client requested.
    Model,
    /// The matched route.
    Route,
    /// The selected backend, as `namespace/name`.
    Backend,
    /// One of the consumer's labels.
    Label(String),
    /// A request header, by its lowercase name.
    Header(String),
    /// The consumer itself, as `namespace/name`.
    Consumer,
    /// The client address, as text.
    Source,
    /// The end user on whose behalf the consumer calls, if it is trusted to name one. Otherwise the consumer itself.
    EndUser,
    /// One run of an agent, with its subagents. Since data format 8.
    Session {
        /// A bucket is closed when no node has used it for this long.
        idle_ms: u64,
    },
    /// Marks an internal budget that enforces a provider's capacity. It is not a request attribute, so no request has a
    /// value for it. Since data format 8.
    Capacity,
}

/// Selects the requests that satisfy all matchers. An empty selector matches every request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetSelector {
    /// The conditions.
    pub matchers: Vec<Matcher>,
}

/// A condition on one dimension.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matcher {
    /// The attribute to test.
    pub dimension: Dimension,
    /// At least one pattern must match. `*` matches any sequence of characters.
    pub patterns: Vec<String>,
}

/// The attributes of a request. A missing attribute is `None` and matches no pattern, not even `*`.
#[derive(Clone, Copy)]
pub struct RequestAttributes<'a> {
    /// The consumer's organization.
    pub organization: Option<&'a str>,
    /// The consumer's team.
    pub team: Option<&'a str>,
    /// The consumer's user.
    pub user: Option<&'a str>,
    /// The consumer itself, as `namespace/name`.
    pub consumer: Option<&'a str>,
    /// The client address, as text.
    pub source: Option<&'a str>,
    /// The end user on whose behalf the consumer calls, if it is trusted to name one. Otherwise the consumer itself.
    pub end_user: Option<&'a str>,
    /// The consumer and the ID of its agent session, joined by a slash.
    pub session: Option<&'a str>,
    /// The name of the API key that was used.
    pub api_key: Option<&'a str>,
    /// The model that the client requested.
    pub model: Option<&'a str>,
    /// The matched route.
    pub route: Option<&'a str>,
    /// The selected backend, as `namespace/name`.
    pub backend: Option<&'a str>,
    /// Looks up a consumer label.
    pub label: &'a (dyn Fn(&str) -> Option<&'a str> + Sync),
    /// Looks up a request header by its lowercase name.
    pub header: &'a (dyn Fn(&str) -> Option<&'a str> + Sync),
}

impl Default for RequestAttributes<'_> {
    fn default() -> Self {
        Self {
            organization: None,
            team: None,
            user: None,
            consumer: None,
            source: None,
            end_user: None,
            session: None,
            api_key: None,
            model: None,
            route: None,
            backend: None,
            label: &|_| None,
            header: &|_| None,
        }
    }
}

impl<'a> RequestAttributes<'a> {
    /// The request's value for `dimension`.
    pub fn value(&self, dimension: &Dimension) -> Option<&'a str> {
        match dimension {
            Dimension::Organization => self.organization,
            Dimension::Team => self.team,
            Dimension::User => self.user,
            Dimension::ApiKey => self.api_key,
            Dimension::Model => self.model,
            Dimension::Route => self.route,
            Dimension::Backend => self.backend,
            Dimension::Label(name) => (self.label)(name),
            Dimension::Header(name) => (self.header)(name),
            Dimension::Consumer => self.consumer,
            Dimension::Source => self.source,
            Dimension::EndUser => self.end_user,
            Dimension::Session { .. } => self.session,
            Dimension::Capacity => None,
        }
    }
}

impl BudgetSelector {
    /// A selector that matches no request, for a budget that is only kept to remember its spend. It requires the client
    /// address to be `nobody`, which no address is. An empty list of patterns would fail validation.
    pub fn match_none() -> Self {
        let patterns = vec!["nobody".to_owned()];
        Self { matchers: vec![Matcher { dimension: Dimension::Source, patterns }] }
    }

    /// Whether the request satisfies all matchers.
    pub fn matches(&self, attributes: &RequestAttributes<'_>) -> bool {
        self.matchers.iter().all(|matcher| matcher.matches(attributes))
    }

    /// Validates the selector.
    pub fn check(&self) -> Result<(), InvalidField> {
        if self.matchers.len() > MAX_MATCHERS {
            let expected = format!("at most {MAX_MATCHERS} conditions, not {}", self.matchers.len());
            return Err(InvalidField::new("match", expected));
        }
        self.matchers.iter().try_for_each(Matcher::check)?;
        let patterns = self.matchers.iter().flat_map(|matcher| &matcher.patterns);
        let bytes: usize = patterns.map(String::len).sum();
        if bytes > MAX_PATTERN_BYTES {
            let expected = format!("at most {MAX_PATTERN_BYTES} bytes of patterns in total, not {bytes}");
            return Err(InvalidField::new("match", expected));
        }
        Ok(())
    }
}

/// Validates a budget's `per` dimensions.
pub fn check_dimensions(per: &[Dimension]) -> Result<(), InvalidField> {
    if per.len() > MAX_DIMENSIONS {
        let expected = format!("at most {MAX_DIMENSIONS} dimensions, not {}", per.len());
        return Err(InvalidField::new("per", expected));
    }
    for (index, dimension) in per.iter().enumerate() {
        if per[..index].contains(dimension) {
            return Err(InvalidField::new("per", format!("each dimension once, not {dimension} twice")));
        }
        dimension.check("per")?;
    }
    Ok(())
}

impl Matcher {
    fn matches(&self, attributes: &RequestAttributes<'_>) -> bool {
        let value = attributes.value(&self.dimension);
        value.is_some_and(|value| self.patterns.iter().any(|pattern| matches(pattern, value)))
    }

    fn check(&self) -> Result<(), InvalidField> {
        self.dimension.check("match")?;
        if !(1..=MAX_PATTERNS).contains(&self.patterns.len()) {
            let expected =
                format!("1 to {MAX_PATTERNS} patterns for {}, not {}", self.dimension, self.patterns.len());
            return Err(InvalidField::new("match", expected));
        }
        if let Some(bytes) =
            self.patterns.iter().map(String::len).find(|bytes| !(1..=MAX_BYTES).contains(bytes))
        {
            let expected = format!("patterns of 1 to {MAX_BYTES} bytes for {}, not {bytes}", self.dimension);
            return Err(InvalidField::new("match", expected));
        }
        Ok(())
    }
}

impl Dimension {
    /// Whether both are the same dimension, ignoring the idle timeout of `Session`.
    pub fn is_same(&self, other: &Self) -> bool {
        self == other || matches!((self, other), (Self::Session { .. }, Self::Session { .. }))
    }

    /// Validates the name of a label or header. Other dimensions have none. `field` is the budget's field to blame.
    fn check(&self, field: &'static str) -> Result<(), InvalidField> {
        let (name, what, is_valid) = if let Self::Label(name) = self {
            (name, "a label name of visible ASCII", name.bytes().all(|byte| byte.is_ascii_graphic()))
        } else if let Self::Header(name) = self {
            (name, "a valid lowercase header name", name.bytes().all(is_header_char))
        } else {
            return Ok(());
        };
        if !(1..=MAX_BYTES).contains(&name.len()) || !is_valid {
            let expected = format!("{what}, 1 to {MAX_BYTES} bytes long, not {name:?}");
            return Err(InvalidField::new(field, expected));
        }
        Ok(())
    }
}

impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Organization => "organization",
            Self::Team => "team",
            Self::User => "user",
            Self::ApiKey => "apiKey",
            Self::Model => "model",
            Self::Route => "route",
            Self::Backend => "backend",
            Self::Consumer => "consumer",
            Self::Source => "source",
            Self::EndUser => "endUser",
            Self::Session { .. } => "session",
            Self::Capacity => "capacity",
            Self::Label(name) => return write!(f, "label:{name}"),
            Self::Header(name) => return write!(f, "header:{name}"),
        };
        f.write_str(name)
    }
}

/// A token character of RFC 9110, section 5.6.2, excluding uppercase letters.
fn is_header_char(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Whether `pattern` matches all of `value`. The text before the first `*` must be a prefix, and the text after the
/// last one a suffix. Each piece in between is matched as early as possible. That leaves the most text for the later
/// pieces, so no backtracking is needed.
pub fn matches(pattern: &str, value: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == value };
    let Some(mut rest) = value.strip_prefix(head) else { return false };
    let mut parts = tail.split('*');
    let last = parts.next_back().unwrap_or_default();
    for part in parts {
        let Some(found) = rest.find(part) else { return false };
        rest = &rest[found + part.len()..];
    }
    rest.ends_with(last)
}

/// Whether `pattern` matches `namespace/name`. The pattern may omit the namespace. It is compared with the full name
/// only if it has a slash, so that `prod*` does not match everything in the namespace `prod`.
pub fn matches_name(pattern: &str, full_name: &str) -> bool {
    match full_name.split_once('/') {
        Some((_, name)) => matches(pattern, name) || (pattern.contains('/') && matches(pattern, full_name)),
        None => matches(pattern, full_name),
    }
}

#[cfg(test)]
#[path = "selector_test.rs"]
mod tests;
