//! Made-up requests that reach the rules of a configuration. Routing them in two configurations shows what a change
//! moves to another rule or backend.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use regex::Regex;
use regex_syntax::hir::{Class, ClassUnicodeRange, Hir, HirKind};

use super::{
    HeaderMatch, HttpMatchInput, InboundPort, ListenerId, MODEL_HEADER, McpEndpoint, PathCondition, Rule,
    Snapshot, ValueMatch,
};

/// The character that stands for any text in an example, as it does in a pattern.
const WILDCARD: char = '*';

/// A request, as far as routing looks at it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Probe {
    port: InboundPort,
    host: String,
    headers: Vec<(HeaderName, HeaderValue)>,
    target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Target {
    Model(String),
    Http { method: Method, path: String, query: String },
}

impl Snapshot {
    /// A probe for each match of each rule. A match that takes many models also gets one for each of `models` that it
    /// takes. The result may have duplicates.
    pub fn probes(&self, models: &BTreeSet<&str>) -> Vec<Probe> {
        let mut probes = Vec::new();
        let mut add = |host: &str, listeners: &[ListenerId], conditions: &[HeaderMatch], target: Target| {
            let headers = example_headers(conditions);
            for port in listeners.iter().filter_map(|id| self.listeners[*id].inbound()) {
                probes.push(Probe {
                    port,
                    host: host.to_owned(),
                    headers: headers.clone(),
                    target: target.clone(),
                });
            }
        };
        self.routes.for_each_match(|host, listeners, exact_model, conditions| {
            let names =
                exact_model.map_or_else(|| example_models(conditions, models), |name| vec![name.to_owned()]);
            for name in names {
                add(host, listeners, conditions, Target::Model(name));
            }
        });
        self.http.for_each_match(|host, listeners, matched| {
            let path = match &matched.path {
                PathCondition::Prefix(path) if path.is_empty() => "/".to_owned(),
                PathCondition::Exact(path) | PathCondition::Prefix(path) => path.clone(),
                PathCondition::Pattern(pattern) => example_of(pattern),
            };
            let mut query = form_urlencoded::Serializer::new(String::new());
            query.extend_pairs(matched.query.iter().map(|(name, value)| (name, example_value(value))));
            let method = matched.method.clone().unwrap_or(Method::POST);
            add(host, listeners, &matched.headers, Target::Http { method, path, query: query.finish() });
        });
        probes
    }

    /// The rule that would serve a probe. An MCP endpoint has a rule for each server.
    pub fn rules_for(&self, probe: &Probe) -> Vec<Arc<Rule>> {
        let Probe { port, host, headers, target } = probe;
        let Some(listener_id) = self.find_listener(*port, host) else { return Vec::new() };
        let headers = &headers.iter().cloned().collect::<HeaderMap>();
        match target {
            Target::Model(model) => Vec::from_iter(
                self.routes.find_including_protected(listener_id, host, model, headers).cloned(),
            ),
            Target::Http { method, path, query } => {
                let input = HttpMatchInput { listener_id, host, method, path, query, headers };
                let Some(found) = self.http.find(&input) else { return Vec::new() };
                if let Some(McpEndpoint::Servers(route)) = &found.rule.mcp {
                    return route.rules.clone();
                }
                vec![Arc::clone(&found.rule.rule)]
            }
        }
    }
}

impl Probe {
    /// The requested model, or an empty string for an HTTPRoute or an MCPRoute.
    pub fn model(&self) -> &str {
        if let Target::Model(model) = &self.target { model } else { "" }
    }

    /// What the probe asks for, such as `the model gpt-5` or `the path /mcp`.
    pub fn describe(&self) -> String {
        match &self.target {
            Target::Model(model) => format!("the model {model}"),
            Target::Http { path, .. } => format!("the path {path}"),
        }
    }
}

/// Names that meet the conditions on the model: one made from them, and those among `models`.
fn example_models(conditions: &[HeaderMatch], models: &BTreeSet<&str>) -> Vec<String> {
    let on_model = conditions.iter().find(|header| header.name == MODEL_HEADER).map(|header| &header.value);
    let example = on_model.map_or_else(|| WILDCARD.to_string(), example_value);
    let taken = models.iter().filter(|model| on_model.is_none_or(|value| value.matches(model.as_bytes())));
    taken.map(|model| (*model).to_owned()).chain([example]).collect()
}

fn example_headers(conditions: &[HeaderMatch]) -> Vec<(HeaderName, HeaderValue)> {
    let others = conditions.iter().filter(|header| header.name != MODEL_HEADER);
    others
        .filter_map(|header| {
            Some((
                header.name.clone(),
                HeaderValue::from_bytes(example_value(&header.value).as_bytes()).ok()?,
            ))
        })
        .collect()
}

fn example_value(value: &ValueMatch) -> String {
    match value {
        ValueMatch::Exact(text) => text.clone(),
        ValueMatch::Pattern(pattern) => example_of(pattern),
    }
}

/// A text that the expression matches, such as `gpt-*` for `gpt-.*`.
fn example_of(pattern: &Regex) -> String {
    let mut text = String::new();
    if let Ok(expression) = regex_syntax::parse(pattern.as_str()) {
        write_example(&expression, &mut text);
    }
    text
}

fn write_example(expression: &Hir, text: &mut String) {
    match expression.kind() {
        HirKind::Empty | HirKind::Look(_) => {}
        HirKind::Literal(literal) => text.push_str(&String::from_utf8_lossy(&literal.0)),
        HirKind::Class(Class::Unicode(class)) => {
            let has_wildcard = class.iter().any(|range| (range.start()..=range.end()).contains(&WILDCARD));
            text.extend(if has_wildcard {
                Some(WILDCARD)
            } else {
                class.ranges().first().map(ClassUnicodeRange::start)
            });
        }
        HirKind::Class(Class::Bytes(class)) => {
            text.extend(class.iter().next().map(|range| char::from(range.start())));
        }
        HirKind::Repetition(repetition) => {
            for _ in 0..repetition.min.max(1) {
                write_example(&repetition.sub, text);
            }
        }
        HirKind::Capture(capture) => write_example(&capture.sub, text),
        HirKind::Concat(parts) => parts.iter().for_each(|part| write_example(part, text)),
        HirKind::Alternation(choices) => {
            choices.iter().take(1).for_each(|choice| write_example(choice, text));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_matches_its_expression() {
        #[rustfmt::skip]
        let rows = [
            ("gpt-.*",                 "gpt-*"),
            (r"gpt-4\.1.+",            "gpt-4.1*"),
            ("claude-(opus|haiku)-.*", "claude-opus-*"),
            ("/v[0-9]{2}/[^/]+",       "/v00/*"),
            ("(?i)é?",                 "É"),
        ];
        for (expression, expected) in rows {
            let pattern = ValueMatch::anchored(expression).unwrap();
            assert_eq!(example_of(&pattern), expected);
            assert!(pattern.is_match(expected), "{expression}");
        }
    }
}
