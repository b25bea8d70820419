//! Reads AIGatewayRoutes as a list of model names, each with its backends. This module does no I/O.
//!
//! The console shows this list, and [`super::editor`] changes it. It is read from the routes' JSON, in which a rule
//! names its models in one of two ways: with the shorthand `models`, or with `matches` on the model header.

use std::collections::HashSet;

use serde_json::{Value, json};
use tollgate_config::entry::{ResourceMap, Source};
use tollgate_config::environment::DEMO_MODEL;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{MODEL_HEADER, ResourceName, Rule, Snapshot};

use crate::forms;

pub(super) const KIND: &str = "AIGatewayRoute";
/// The name that matches every model.
pub(super) const ANY_MODEL: &str = "*";
/// The route that a node generates from its environment while no route is stored.
const GENERATED: &str = "environment";

/// The routes that serve requests.
pub(crate) struct Table {
    pub(super) routes: Vec<Route>,
}

/// One AIGatewayRoute.
pub(super) struct Route {
    pub(super) name: ResourceName,
    pub(super) source: String,
    pub(super) is_editable: bool,
    /// Whether the node has generated it, so that it is not stored.
    pub(super) is_generated: bool,
    /// An editable route is as it was written. Any other has its shorthands and variables expanded.
    pub(super) object: Value,
}

/// One model name in one rule.
pub(crate) struct Entry {
    pub(crate) name: String,
    /// The route's position in the table.
    pub(super) route: usize,
    /// The rule's position in the route.
    pub(super) rule: usize,
    /// Whether the name is the only condition, and is exact or has only `*` as a wildcard.
    pub(super) is_plain: bool,
    pub(super) is_editable: bool,
    pub(crate) targets: Vec<Target>,
}

/// One of a rule's backends.
pub(crate) struct Target {
    pub(crate) backend: ResourceName,
    /// The model name to send to the backend instead of the requested one.
    pub(super) model: Option<String>,
    pub(super) priority: u32,
    pub(super) weight: u32,
}

/// The model that one of a rule's matches is about.
pub(super) struct Condition {
    pub(super) name: String,
    /// See [`Entry::is_plain`].
    pub(super) is_plain: bool,
}

impl Table {
    pub(crate) fn read(resources: &ResourceMap, snapshot: &Snapshot) -> Self {
        let serving: HashSet<&ResourceName> =
            snapshot.routes.rules().iter().map(|rule| &rule.route).collect();
        let mut routes = Vec::new();
        for (key, stored) in of_kind(resources, KIND) {
            let name = ResourceName::new(&key.namespace, &key.name);
            let Some(loaded) = stored.good.as_ref().or(stored.written.as_ref()) else { continue };
            // A route with variables is not editable, because a form would replace them with their values.
            let is_editable = forms::is_editable(stored) && !stored.entry.written.has_variables();
            if !is_editable && !serving.contains(&name) {
                continue;
            }
            let written = if is_editable { stored.entry.written.to_raw_json() } else { None };
            let object = written.unwrap_or_else(|| loaded.to_json().into_owned());
            routes.push(Route {
                name,
                source: forms::source_name(stored),
                is_editable,
                is_generated: false,
                object,
            });
        }
        if of_kind(resources, KIND).next().is_none() {
            routes.extend(generated_route(snapshot));
        }
        Self { routes }
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.entries_where(|_| true)
    }

    /// The entries whose name `is_wanted`.
    pub(super) fn entries_where(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Entry> {
        let mut entries = Vec::new();
        for (route_index, route) in self.routes.iter().enumerate() {
            for (rule_index, rule) in as_list(&route.object["spec"]["rules"]).iter().enumerate() {
                let conditions = conditions(rule);
                let references = as_list(&rule["backendRefs"]);
                // Only a reference to an InferencePool has a `kind`.
                let has_pool = references.iter().any(|reference| !reference["kind"].is_null());
                // Policies refer to a rule by its name, so a name that moved to a rule of its own would lose them.
                let can_split = conditions.len() == 1 || rule["name"].is_null();
                let is_rule_editable = route.is_editable && can_split && !has_pool;
                for Condition { name, is_plain } in conditions.into_iter().filter(|one| is_wanted(&one.name))
                {
                    entries.push(Entry {
                        name,
                        route: route_index,
                        rule: rule_index,
                        is_plain,
                        is_editable: is_rule_editable && is_plain,
                        targets: references.iter().map(|one| Target::read(one, &route.name)).collect(),
                    });
                }
            }
        }
        entries
    }
}

impl Entry {
    /// Orders the entries that match `model`: its exact name wins, then the wildcard with most literal characters.
    pub(super) fn specificity(&self, model: &str) -> (bool, usize) {
        (self.name == model, self.name.replace('*', "").len())
    }
}

impl Target {
    /// Reads an item of `backendRefs` in `route`.
    pub(super) fn read(reference: &Value, route: &ResourceName) -> Self {
        let namespace = reference["namespace"].as_str().unwrap_or(&route.namespace);
        let prefix = if reference["kind"].is_null() { "" } else { "inferencepool/" };
        let name = reference["name"].as_str().unwrap_or_default();
        let model = reference["model"].as_str().or(reference["modelNameOverride"].as_str());
        Self {
            backend: ResourceName::new(namespace, format!("{prefix}{name}")),
            model: model.map(str::to_owned),
            priority: number(&reference["priority"]).unwrap_or(0),
            weight: number(&reference["weight"]).unwrap_or(1),
        }
    }
}

/// One condition for each item of the rule's `models` or `matches`, in their order.
pub(super) fn conditions(rule: &Value) -> Vec<Condition> {
    let plain = |name: &str| Condition { name: name.to_owned(), is_plain: true };
    if !rule["models"].is_null() {
        return as_list(&rule["models"])
            .iter()
            .map(|name| plain(name.as_str().unwrap_or_default()))
            .collect();
    }
    let matches = as_list(&rule["matches"]);
    if matches.is_empty() {
        return vec![plain(ANY_MODEL)];
    }
    matches.iter().map(|one| condition(as_list(&one["headers"]))).collect()
}

/// Treats a single value as a list of one, and null as an empty list.
pub(super) fn as_list(value: &Value) -> &[Value] {
    if value.is_null() {
        return &[];
    }
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

/// Reads the header conditions of one item of `matches`.
fn condition(headers: &[Value]) -> Condition {
    let is_model =
        |header: &&Value| header["name"].as_str().is_some_and(|name| name.eq_ignore_ascii_case(MODEL_HEADER));
    let Some(header) = headers.iter().find(is_model) else {
        return Condition { name: ANY_MODEL.to_owned(), is_plain: headers.is_empty() };
    };
    let value = header["value"].as_str().unwrap_or_default();
    let name = if header["type"] == "RegularExpression" { wildcard(value) } else { Some(value.to_owned()) };
    let is_plain = headers.len() == 1 && name.is_some();
    Condition { name: name.unwrap_or_else(|| value.to_owned()), is_plain }
}

/// Converts a regular expression to a wildcard name, such as `gpt-4\.1.*` to `gpt-4.1*`. `None` if it has anything
/// other than literal characters, `.*` and `.+`.
fn wildcard(pattern: &str) -> Option<String> {
    let mut name = String::new();
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '.' if matches!(characters.next(), Some('*' | '+')) => name.push('*'),
            '\\' => name.push(characters.next().filter(|escaped| !escaped.is_alphanumeric())?),
            _ if ".*+?()[]{}|^$".contains(character) => return None,
            _ => name.push(character),
        }
    }
    Some(name)
}

/// A file may have a number in quotes.
fn number(value: &Value) -> Option<u32> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok())?;
    u32::try_from(number).ok()
}

/// Rebuilds the JSON of the route that [`tollgate_config::environment`] generates, which is not stored anywhere.
/// Compiled rules do not keep their patterns, so each is inferred: the only exact name is the demo model, the last rule
/// takes every model, and the rules before it are for Anthropic and Gemini.
fn generated_route(snapshot: &Snapshot) -> Option<Route> {
    let name = ResourceName::new("default", GENERATED);
    let rules: Vec<_> = snapshot.routes.rules().iter().filter(|rule| rule.route == name).collect();
    let last = rules.last()?.index;
    let short_form = |rule: &Rule| {
        let is_anthropic = rule.candidates.iter().any(|one| one.backend.name.name == "anthropic");
        let model = if !rule.any_model {
            DEMO_MODEL
        } else if rule.index == last {
            ANY_MODEL
        } else if is_anthropic {
            "claude-*"
        } else {
            "gemini-*"
        };
        let references = rule
            .candidates
            .iter()
            .map(|one| json!({"name": one.backend.name.name, "priority": one.priority}));
        json!({"models": [model], "backendRefs": references.collect::<Vec<_>>()})
    };
    let rules: Vec<Value> = rules.into_iter().map(|rule| short_form(rule)).collect();
    let object = json!({"kind": KIND, "metadata": {"name": GENERATED}, "spec": {"rules": rules}});
    Some(Route {
        name,
        source: Source::Environment.to_string(),
        is_editable: false,
        is_generated: true,
        object,
    })
}
