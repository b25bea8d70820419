//! Warns about the names of models, routes, Gateways and backends that match nothing in the configuration. They occur
//! in `limitedTo`, where a typo would lock the caller out, and in a policy's `match.models`, where a typo would leave
//! requests uncovered.
//!
//! Consumers and Budgets are not compiled again when routes change, so the check cannot be part of their compilation.
//! Instead, [`NameIndex`] records the names that they use, and [`KnownNames`] holds the names that exist. The two are
//! compared whenever the problems are listed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use http::HeaderMap;
use imbl::{OrdMap, OrdSet};
use tollgate_ratelimit::selector::matches;

use crate::compile::index::{Entry, Index};
use crate::compile::quota::covers;
use crate::compile::rules::read_header;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{BudgetMatch, ConsumerSpec, HttpHeaderMatch, LimitedTo, Pattern, Resource};
use crate::snapshot::{HeaderMatch, MODEL_HEADER, Snapshot};

/// The number of resources that get a warning for one name. Each warning reads a manifest again.
const MAX_WARNINGS: usize = 20;
/// A model name that needs no route, because it stands for the provider's own choice of fallback models.
const DEFAULT_FALLBACKS: &str = "default";

/// What a name refers to. Each variant is one of the lists in `limitedTo`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum List {
    Models,
    Routes,
    Gateways,
    Backends,
}

/// A name or wildcard pattern that a resource uses. Except for models, it has the form `namespace/name`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    list: List,
    pattern: String,
}

/// For each name, the Consumers or Budgets that use it, as `namespace/name`.
#[derive(Clone, Default)]
pub(super) struct NameIndex(OrdMap<Name, OrdSet<Arc<str>>>);

/// The models, routes, Gateways and backends that exist.
#[derive(Default)]
pub(super) struct KnownNames {
    /// The models that route rules name exactly, and the model aliases of Teams.
    models: BTreeSet<String>,
    /// The header matches by which route rules select models. `None` if some rule accepts every model.
    conditions: Option<Vec<HttpHeaderMatch>>,
    /// `conditions` in compiled form. They are compiled only when a model is not found in `models`.
    compiled: OnceLock<Vec<HeaderMatch>>,
    /// Whether some rule accepts models other than by their exact names.
    has_wildcards: bool,
    routes: BTreeSet<String>,
    gateways: BTreeSet<String>,
    backends: BTreeSet<String>,
}

impl NameIndex {
    pub(super) fn add(&mut self, resource: &Arc<str>, loaded: &Loaded) {
        for (_, name) in names(loaded) {
            self.0.entry(name).or_default().insert(Arc::clone(resource));
        }
    }

    pub(super) fn remove(&mut self, resource: &Arc<str>, loaded: &Loaded) {
        for (_, name) in names(loaded) {
            let Some(resources) = self.0.get_mut(&name) else { continue };
            resources.remove(resource);
            if resources.is_empty() {
                self.0.remove(&name);
            }
        }
    }

    /// Returns a warning for each use of a name that is not `known`. `find` looks up a resource by `namespace/name`.
    pub(super) fn warnings<'a>(
        &self,
        known: &KnownNames,
        find: impl Fn(&str) -> Option<&'a Loaded>,
    ) -> Vec<Problem> {
        let mut warnings = Vec::new();
        for (name, resources) in self.0.iter().filter(|(name, _)| !known.has(name)) {
            for loaded in resources.iter().take(MAX_WARNINGS).filter_map(|name| find(name)) {
                let places = names(loaded).into_iter().filter(|(_, own)| own == name);
                let expected = name.list.expected();
                warnings.extend(places.map(|(field, _)| loaded.unmatched(&field, &name.pattern, expected)));
            }
        }
        warnings
    }
}

/// The names that a Consumer or Budget uses, each with the path of its field.
fn names(loaded: &Loaded) -> Vec<(String, Name)> {
    if let Resource::Consumer(spec) = &loaded.resource {
        limit_names(loaded, spec)
    } else if let Resource::Budget(spec) = &loaded.resource {
        model_names(&spec.covers)
    } else {
        Vec::new()
    }
}

fn model_names(covers: &BudgetMatch) -> Vec<(String, Name)> {
    let named = |(i, pattern): (usize, &Pattern)| {
        (format!("spec.match.models[{i}]"), Name { list: List::Models, pattern: pattern.to_string() })
    };
    covers.models.iter().enumerate().map(named).collect()
}

/// The names in the `limitedTo` of a Consumer and of its keys.
fn limit_names(loaded: &Loaded, spec: &ConsumerSpec) -> Vec<(String, Name)> {
    let of_keys = spec.api_keys.iter().enumerate().map(|(position, key)| (Some(position), &key.limited_to));
    let mut all = Vec::new();
    for (key, limits) in [(None, &spec.limited_to)].into_iter().chain(of_keys) {
        let owner = key.map_or_default(|position| format!(".apiKeys[{position}]"));
        all.extend(names_in(loaded, &format!("spec{owner}"), limits, &spec.model_aliases));
    }
    all
}

/// The names in the `limitedTo` at the path `parent`. Models that match one of `aliases` need no route, and are left
/// out.
fn names_in(
    loaded: &Loaded,
    parent: &str,
    limits: &LimitedTo,
    aliases: &BTreeMap<String, Pattern>,
) -> Vec<(String, Name)> {
    let lists = [
        (List::Models, "models", &limits.models),
        (List::Routes, "routes", &limits.routes),
        (List::Gateways, "gateways", &limits.gateways),
        (List::Backends, "backends", &limits.backends),
    ];
    let mut all = Vec::new();
    for (list, field, patterns) in lists {
        for (i, pattern) in patterns.iter().enumerate() {
            let is_model = list == List::Models;
            if is_model && aliases.keys().any(|alias| matches(pattern, alias)) {
                continue;
            }
            let pattern = if is_model {
                pattern.to_string()
            } else {
                covers::qualified(&loaded.name.namespace, pattern)
            };
            all.push((format!("{parent}.limitedTo.{field}[{i}]"), Name { list, pattern }));
        }
    }
    all
}

impl List {
    const fn expected(self) -> &'static str {
        match self {
            Self::Models => "a model that a route serves",
            Self::Routes => "an existing route",
            Self::Gateways => "an existing Gateway",
            Self::Backends => "an existing backend",
        }
    }
}

impl KnownNames {
    pub(super) fn new(index: &Index<'_>, snapshot: &Snapshot) -> Self {
        let rules = snapshot.routes.rules();
        let backends = snapshot.backends.iter().map(|backend| backend.name.to_string());
        // A Consumer may be limited to an alias of its Team.
        let aliases = snapshot.teams.all().flat_map(|(_, team)| team.model_aliases.keys());
        Self {
            models: rules.iter().flat_map(|rule| &rule.models).chain(aliases).cloned().collect(),
            conditions: model_conditions(index),
            compiled: OnceLock::new(),
            has_wildcards: rules.iter().any(|rule| rule.any_model),
            routes: rules.iter().map(|rule| rule.route.to_string()).collect(),
            gateways: snapshot.listeners.iter().map(|listener| listener.gateway.to_string()).collect(),
            backends: backends.collect(),
        }
    }

    /// The warnings about the models in the `match` of the policies on content, and about the limits of Teams.
    pub(super) fn unmatched_models(&self, index: &Index<'_>) -> Vec<Problem> {
        let guardrails = index.guardrails.iter().map(|entry| (entry.loaded, model_names(&entry.spec.covers)));
        let logs = index.content_logs.iter().map(|entry| (entry.loaded, model_names(&entry.spec.covers)));
        let caches =
            index.response_caches.iter().map(|entry| (entry.loaded, model_names(&entry.spec.covers)));
        let teams = index.teams.iter().map(|Entry { loaded, spec }| {
            (loaded, names_in(loaded, "spec", &spec.limited_to, &spec.model_aliases))
        });
        let mut warnings = Vec::new();
        for (loaded, names) in guardrails.chain(logs).chain(caches).chain(teams) {
            for (field, name) in names.into_iter().filter(|(_, name)| !self.has(name)) {
                warnings.push(loaded.unmatched(&field, &name.pattern, name.list.expected()));
            }
        }
        warnings
    }

    /// Whether the name matches something that exists, or may do so.
    fn has(&self, Name { list, pattern }: &Name) -> bool {
        let names = match list {
            List::Models => &self.models,
            List::Routes => &self.routes,
            List::Gateways => &self.gateways,
            List::Backends => &self.backends,
        };
        if self.routes.is_empty() {
            // Each node then generates routes from its environment, so their names are not known here.
            return true;
        }
        names.contains(pattern)
            || (pattern.contains('*') && names.iter().any(|name| matches(pattern, name)))
            || (*list == List::Models && self.may_serve(pattern))
    }

    /// Whether some rule may accept a model that matches the pattern, although no rule names that model exactly.
    fn may_serve(&self, pattern: &str) -> bool {
        let Some(conditions) = &self.conditions else { return true };
        if pattern == DEFAULT_FALLBACKS || (pattern.contains('*') && self.has_wildcards) {
            return true;
        }
        let compiled = self
            .compiled
            .get_or_init(|| conditions.iter().filter_map(|header| read_header(header).ok()).collect());
        compiled.iter().any(|condition| condition.matches(pattern, &HeaderMap::new()))
    }
}

/// The header matches on the model in all route rules. Returns `None` if some rule accepts every model.
fn model_conditions(index: &Index<'_>) -> Option<Vec<HttpHeaderMatch>> {
    let mut all = Vec::new();
    for rule in index.routes.iter().flat_map(|route| &route.spec.rules) {
        if rule.matches.is_empty() {
            return None;
        }
        for rule_match in &rule.matches {
            let on_model =
                rule_match.headers.iter().find(|header| header.name.eq_ignore_ascii_case(MODEL_HEADER))?;
            all.push(on_model.clone());
        }
    }
    Some(all)
}
