//! Request headers that become metric labels, span attributes and access log fields. Envoy AI Gateway's variables
//! select them, as lists of `header:attribute`.

use std::sync::Arc;

use http::{HeaderMap, HeaderName};
use tollgate_upstream::credentials::is_credential;

/// The mapping for spans and the access log, unless their own variable is set.
const DEFAULT_MAPPING: &str = "agent-session-id:session.id";
/// The variable that applies to all signals.
const SHARED_VARIABLE: &str = "OTEL_AIGW_REQUEST_HEADER_ATTRIBUTES";
const MAX_VALUE_BYTES: usize = 256;

/// Where an attribute is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    Metrics,
    Span,
    Log,
}

/// A header, and its name in one signal.
#[derive(Debug)]
pub(crate) struct Mapping {
    signal: Signal,
    header: HeaderName,
    pub(crate) attribute: String,
}

/// The mappings of all signals.
#[derive(Debug, Default)]
pub struct HeaderAttributes(Vec<Arc<Mapping>>);

/// The values of the mapped headers in one request.
#[derive(Clone, Default)]
pub(crate) struct Attributes(Vec<(Arc<Mapping>, Box<str>)>);

impl HeaderAttributes {
    /// Reads the variables. An invalid entry is logged and skipped.
    pub fn from_variables(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let mut attributes = Self::default();
        let signals = [
            (Signal::Metrics, "OTEL_AIGW_METRICS_REQUEST_HEADER_ATTRIBUTES", ""),
            (Signal::Span, "OTEL_AIGW_SPAN_REQUEST_HEADER_ATTRIBUTES", DEFAULT_MAPPING),
            (Signal::Log, "OTEL_AIGW_LOG_REQUEST_HEADER_ATTRIBUTES", DEFAULT_MAPPING),
        ];
        for (signal, own_variable, default) in signals {
            let shared = variable(SHARED_VARIABLE).unwrap_or_default();
            attributes.add_list(signal, SHARED_VARIABLE, &shared);

            let own = variable(own_variable).unwrap_or_else(|| default.to_owned());
            attributes.add_list(signal, own_variable, &own);
        }
        attributes
    }

    /// Adds the mappings of one variable. Each replaces an earlier one that has the same header or label.
    fn add_list(&mut self, signal: Signal, variable: &str, list: &str) {
        for entry in list.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            match Mapping::parse(signal, entry) {
                Ok(new) => {
                    let is_same = |old: &Mapping| old.header == new.header || old.label() == new.label();
                    self.0.retain(|old| old.signal != signal || !is_same(old));
                    self.0.push(Arc::new(new));
                }
                Err(reason) => tracing::warn!("{variable}: ignoring `{entry}`: {reason}"),
            }
        }
    }

    /// The mappings of one signal.
    pub(crate) fn of(&self, signal: Signal) -> impl Iterator<Item = &Mapping> {
        self.0.iter().map(|mapping| &**mapping).filter(move |mapping| mapping.signal == signal)
    }

    /// Copies the mapped headers of a request, truncating long values.
    pub(crate) fn read(&self, headers: &HeaderMap) -> Attributes {
        let found = self.0.iter().filter_map(|mapping| {
            let value = std::str::from_utf8(headers.get(&mapping.header)?.as_bytes()).ok()?;
            Some((Arc::clone(mapping), value[..value.floor_char_boundary(MAX_VALUE_BYTES)].into()))
        });
        Attributes(found.collect())
    }
}

#[derive(Debug, thiserror::Error)]
enum InvalidMapping {
    #[error("expected header:attribute")]
    Syntax,
    #[error("the header name is not valid")]
    Header,
    #[error("the header carries a credential")]
    Credential,
    #[error("the attribute must start with a letter")]
    Attribute,
}

impl Mapping {
    fn parse(signal: Signal, entry: &str) -> Result<Self, InvalidMapping> {
        let (header, attribute) = entry.split_once(':').ok_or(InvalidMapping::Syntax)?;
        let header = HeaderName::try_from(header.trim()).map_err(|_| InvalidMapping::Header)?;
        if is_credential(&header) {
            Err(InvalidMapping::Credential)
        } else if attribute.trim().starts_with(|first: char| first.is_ascii_alphabetic()) {
            Ok(Self { signal, header, attribute: attribute.trim().to_owned() })
        } else {
            Err(InvalidMapping::Attribute)
        }
    }

    /// The attribute as Prometheus spells it.
    pub(crate) fn label(&self) -> String {
        self.attribute.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
    }
}

impl Attributes {
    /// The names and values for one signal.
    pub(crate) fn of(&self, signal: Signal) -> impl Iterator<Item = (&str, &str)> {
        let own = self.0.iter().filter(move |(mapping, _)| mapping.signal == signal);
        own.map(|(mapping, value)| (&*mapping.attribute, &**value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_has_the_common_mappings_and_its_own() {
        let variables = [
            ("OTEL_AIGW_REQUEST_HEADER_ATTRIBUTES", "X-A:a, x-b : b,authorization:key,x-c,x-d:,"),
            ("OTEL_AIGW_METRICS_REQUEST_HEADER_ATTRIBUTES", "x-a:own"),
            ("OTEL_AIGW_LOG_REQUEST_HEADER_ATTRIBUTES", ""),
        ];
        let variable = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, list)| (*list).to_owned())
        };
        let all = HeaderAttributes::from_variables(&variable);
        for (signal, expected) in
            [(Signal::Metrics, "b own"), (Signal::Span, "a b session.id"), (Signal::Log, "a b")]
        {
            assert_eq!(all.of(signal).map(|one| &*one.attribute).collect::<Vec<_>>().join(" "), expected);
        }
    }
}
