//! Compiles Envoy Gateway's `clientSelectors`. Exact header values become the rate limiter's `Matcher`s. Everything
//! that a `Matcher` cannot express, such as a regular expression or a path, becomes a `Condition`.

use http::{HeaderName, Method};
use tollgate_ratelimit::selector::{Dimension, Matcher};

use super::covers;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    ClientSelector, HeaderSelector, HeaderSelectorType, MethodSelector, PathSelector, PathSelectorType,
    SourceSelector, SourceSelectorType,
};
use crate::snapshot::{Condition, HeaderMatch, Network, PathMatch, ValueMatch};

/// The longest value that a matcher supports.
const MAX_MATCHED_BYTES: usize = 256;

/// The requests that a limit applies to, and the dimensions that divide it into buckets.
#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) matchers: Vec<Matcher>,
    pub(super) conditions: Vec<Condition>,
    pub(super) per: Vec<Dimension>,
}

/// Compiles the selectors at `path`. Returns `None` if one is invalid, because the limit would then apply to the wrong
/// requests.
pub(super) fn read(
    loaded: &Loaded,
    path: &str,
    selectors: &[ClientSelector],
    problems: &mut Vec<Problem>,
) -> Option<Selection> {
    let mut selection = Selection::default();
    let before = problems.len();
    for (i, selector) in selectors.iter().enumerate() {
        let ClientSelector { headers, methods, path: path_selector, source_cidr, query_params } = selector;
        let path = format!("{path}.clientSelectors[{i}]");
        let mut report = |field: &str, value: &str, expected: String| {
            problems.push(loaded.problem(&format!("{path}.{field}"), excerpt(value), expected));
        };
        for (number, header) in headers.iter().enumerate() {
            if let Err((field, expected)) = selection.add_header(header) {
                let value = header.value.as_deref().unwrap_or_default();
                report(&format!("headers[{number}].{field}"), value, expected);
            }
        }
        if !methods.is_empty() && selection.add_methods(methods).is_none() {
            report("methods", "", "valid HTTP methods".to_owned());
        }
        if let Some(path_selector) = path_selector
            && let Err(expected) = selection.add_path(path_selector)
        {
            report("path.value", &path_selector.value, expected);
        }
        if let Some(source) = source_cidr
            && selection.add_source(source).is_none()
        {
            report("sourceCIDR.value", &source.value, "a CIDR range such as 192.168.0.0/24".to_owned());
        }
        if !query_params.is_empty() {
            report("queryParams", "", "no queryParams (not supported)".to_owned());
        }
    }
    (problems.len() == before).then_some(selection)
}

impl Selection {
    /// Adds a header selector. The type `Distinct` matches no value, but gives each value its own bucket. An error has
    /// the invalid field and what was expected.
    fn add_header(&mut self, header: &HeaderSelector) -> Result<(), (&'static str, String)> {
        let HeaderSelector { selector_type, name, value, invert } = header;
        let name = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| ("name", "a valid header name".to_owned()))?;
        let value = match (selector_type, value) {
            (HeaderSelectorType::Distinct, Some(_)) => {
                return Err(("value", "no value with type Distinct".to_owned()));
            }
            (HeaderSelectorType::Distinct, None) if *invert => {
                return Err(("invert", "no invert with type Distinct".to_owned()));
            }
            (HeaderSelectorType::Distinct, None) => {
                self.add_dimension(covers::header(name.as_str()));
                return Ok(());
            }
            (HeaderSelectorType::Exact | HeaderSelectorType::RegularExpression, None) => {
                return Err(("value", "a value to match".to_owned()));
            }
            (HeaderSelectorType::Exact, Some(value)) => ValueMatch::Exact(value.clone()),
            (HeaderSelectorType::RegularExpression, Some(value)) => {
                let expected = |error| format!("a valid regular expression ({error})");
                ValueMatch::pattern(value).map_err(|error| ("value", expected(error)))?
            }
        };
        match value {
            // A `Matcher` can express only an exact value that is not inverted.
            ValueMatch::Exact(exact) if !invert && is_matchable(&exact) => {
                self.matchers
                    .push(Matcher { dimension: covers::header(name.as_str()), patterns: vec![exact] });
            }
            value @ (ValueMatch::Exact(_) | ValueMatch::Pattern(_)) => {
                let matched = HeaderMatch { name, value };
                self.conditions.push(Condition::Header { matched, inverted: *invert });
            }
        }
        Ok(())
    }

    /// Adds a condition on the HTTP method. Returns `None` if a method is invalid.
    fn add_methods(&mut self, methods: &[MethodSelector]) -> Option<()> {
        let read = |MethodSelector { value, invert }: &MethodSelector| {
            Some((Method::from_bytes(value.as_bytes()).ok()?, *invert))
        };
        self.conditions.push(Condition::Methods(methods.iter().map(read).collect::<Option<_>>()?));
        Some(())
    }

    /// Adds a condition on the URL path. An error describes what was expected.
    fn add_path(
        &mut self,
        PathSelector { selector_type, value, invert }: &PathSelector,
    ) -> Result<(), String> {
        let matched = match selector_type {
            PathSelectorType::Exact => PathMatch::Exact(value.clone()),
            PathSelectorType::PathPrefix => PathMatch::Prefix(value.clone()),
            PathSelectorType::RegularExpression => PathMatch::Pattern(
                ValueMatch::anchored(value)
                    .map_err(|error| format!("a valid regular expression ({error})"))?,
            ),
        };
        self.conditions.push(Condition::Path { matched, inverted: *invert });
        Ok(())
    }

    /// Adds a condition on the client's IP address. With `Distinct`, each address also gets its own bucket. Returns
    /// `None` if the range is invalid.
    fn add_source(&mut self, SourceSelector { selector_type, value, invert }: &SourceSelector) -> Option<()> {
        self.conditions.push(Condition::Source { network: Network::parse(value)?, inverted: *invert });
        match selector_type {
            SourceSelectorType::Exact => {}
            SourceSelectorType::Distinct => self.add_dimension(Dimension::Source),
        }
        Some(())
    }

    fn add_dimension(&mut self, dimension: Dimension) {
        if !self.per.contains(&dimension) {
            self.per.push(dimension);
        }
    }
}

/// Whether a matcher can express the value. Matchers treat `*` as a wildcard and reject empty patterns.
fn is_matchable(value: &str) -> bool {
    !value.contains('*') && (1..=MAX_MATCHED_BYTES).contains(&value.len())
}
