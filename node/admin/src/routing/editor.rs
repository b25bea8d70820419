//! Changes which backends serve a model name, by editing AIGatewayRoutes. This module does no I/O.
//!
//! The routing and provider forms make their changes through an [`Editor`], which works on a copy of the routes: a
//! [`Table`]. An *entry* is one model name in one rule, and its *targets* are the rule's backends. An entry is *plain*
//! if the name is its only condition. Routes and rules are addressed by their positions.
//!
//! A name is edited in the route that has it, and its rule keeps its other settings. Policies that target the route
//! therefore still apply. For the same reason, a new name joins the route of the model or provider that it extends. It
//! gets a new route only if a form can edit none.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::routing::RoutingTarget;
use tollgate_config::entry::ResourceMap;
use tollgate_config::environment::DEMO_MODEL;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::providers::{self, Api};
use tollgate_crds::{Backend, ResourceName, Snapshot};
use tollgate_ratelimit::selector::matches;

use super::table::{ANY_MODEL, Entry, KIND, Route, Table, Target, as_list, conditions};
use crate::forms::{self, Written};

/// The limit of a rule's `matches`, which `models` expands to.
const MAX_RULE_MODELS: usize = 128;
const MAX_MODEL_BYTES: usize = 256;
/// Leaves room for a number in a name of 63 characters.
const MAX_ROUTE_NAME_BYTES: usize = 56;

/// The routes, with the edits so far.
pub(crate) struct Editor<'a> {
    resources: &'a ResourceMap,
    snapshot: &'a Snapshot,
    table: Table,
    /// The positions of the edited routes in the table.
    edited: BTreeSet<usize>,
    warnings: Vec<String>,
}

impl<'a> Editor<'a> {
    pub(super) fn new(resources: &'a ResourceMap, snapshot: &'a Snapshot) -> Self {
        let mut table = Table::read(resources, snapshot);
        // While no route is stored, a node generates one from the API keys in its environment. Storing any route would
        // end that, so `finish` stores the generated route too, without its demo model.
        for route in table.routes.iter_mut().filter(|route| route.is_generated) {
            route.is_editable = true;
            rules_of(route).retain(|rule| rule["models"][0] != DEMO_MODEL);
        }
        Self { resources, snapshot, table, edited: BTreeSet::new(), warnings: Vec::new() }
    }

    /// Makes `targets` the backends of `name`. Without targets, it removes the name.
    pub(super) fn set(&mut self, name: &str, targets: &[RoutingTarget]) -> Result<(), ApiError> {
        check_model(name)?;
        let targets =
            targets.iter().map(|target| self.resolve(name, target)).collect::<Result<Vec<_>, _>>()?;
        if !targets.is_empty() && targets.iter().all(|target| target.weight == 0) {
            return Err(ApiError::bad_request("expected a weight above 0 for at least one backend"));
        }

        let mut entries = self.table.entries_where(|known| known == name);
        entries.retain(|entry| entry.is_plain);
        match &entries[..] {
            [] => self.add_name(name, &targets),
            [entry] if entry.is_editable => {
                self.replace_targets(entry, &targets);
                Ok(())
            }
            [entry] => Err(self.not_editable(entry)),
            _ => Err(ApiError::conflict(format!(
                "nothing was changed: several rules have the name {name}, so change them with `tollgate apply`"
            ))),
        }
    }

    /// Lets `backend` serve exactly these `models` under their own names. Its aliases stay.
    pub(crate) fn serve(&mut self, backend: &ResourceName, models: &[String]) -> Result<(), ApiError> {
        let models: BTreeSet<&str> = models.iter().map(|model| model.trim()).collect();
        for model in &models {
            check_model(model)?;
        }
        // This is found first, because the route may lose all of its earlier models.
        let own_route = self.table.route_of_backend(backend);
        self.stop_serving_others(backend, &models);

        let mut unserved = Vec::new();
        for model in models {
            match self.serving(model) {
                // The backend serves this model already.
                Some(entry) if entry.targets.iter().any(|target| target.backend == *backend) => {}
                Some(entry) => self.add_fallback(&entry, model, backend),
                None if self.is_served_by_expression(model) => self.warnings.push(format!(
                    "{backend} does not serve {model}, which a regular expression of another route matches"
                )),
                None => unserved.push(model),
            }
        }
        if unserved.is_empty() {
            return Ok(());
        }
        let route = match own_route {
            Some(route) => route,
            None => self.new_route(&backend.namespace, &backend.name)?,
        };
        let references = json!([{"name": backend.name}]);
        // A rule that has nothing but this backend and its models takes further models as they are.
        let is_bare = |rule: &Value| *rule == json!({"models": rule["models"], "backendRefs": references});
        let rules = self.edit(route);
        if let Some(rule) = rules.iter_mut().find(|rule| is_bare(rule))
            && let Some(names) = rule["models"].as_array_mut()
        {
            let room = MAX_RULE_MODELS.saturating_sub(names.len()).min(unserved.len());
            names.extend(unserved.drain(..room).map(Value::from));
        }
        for names in unserved.chunks(MAX_RULE_MODELS) {
            rules.push(json!({"models": names, "backendRefs": references}));
        }
        Ok(())
    }

    /// Takes `backend` out of every route. Fails if a route that cannot be edited has it.
    pub(crate) fn remove_backend(&mut self, backend: &ResourceName) -> Result<(), ApiError> {
        let is_backend = |target: &Target| target.backend == *backend;
        let has_backend = |entry: &Entry| entry.targets.iter().any(is_backend);
        while let Some(entry) = self.table.entries().into_iter().find(has_backend) {
            if !self.table.routes[entry.route].is_editable {
                return Err(self.not_editable(&entry));
            }
            self.remove_targets(entry.route, entry.rule, is_backend);
        }
        Ok(())
    }

    pub(crate) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Adds the edited routes to `written`, and returns the warnings. A route that has no rule left is deleted.
    pub(super) fn finish(mut self, written: &mut Written) -> Vec<String> {
        let has_edits = !self.edited.is_empty();
        for (index, mut route) in self.table.routes.into_iter().enumerate() {
            let is_taken_over = route.is_generated && has_edits;
            if !is_taken_over && !self.edited.contains(&index) {
                continue;
            }
            if !rules_of(&mut route).is_empty() {
                if is_taken_over {
                    let name = &route.name;
                    self.warnings
                        .push(format!("the route {name} keeps the environment's providers in service"));
                }
                written.apply.push(route.object);
            } else if !route.is_generated {
                written.delete.push(forms::key(KIND, &route.name.namespace, &route.name.name));
            }
        }
        self.warnings
    }

    /// Adds a rule for a name that none has yet. An alias gets the settings of its model's rule.
    fn add_name(&mut self, name: &str, targets: &[Target]) -> Result<(), ApiError> {
        let Some(first) = targets.first() else {
            return Err(ApiError::not_found(format!("no route has the model name {name}")));
        };
        let primary = targets.iter().min_by_key(|target| target.priority).unwrap_or(first);
        let mut rule = Map::new();
        let route = if let Some(entry) = self.table.entry_of_model(name, primary) {
            rule = self.rule_settings(&entry);
            // A rule's name is unique in its route.
            rule.remove("name");
            entry.route
        } else if let Some(route) = self.table.route_of_backend(&primary.backend) {
            route
        } else {
            self.new_route(&first.backend.namespace, name)?
        };
        let references = self.references(route, targets, rule.get("backendRefs").map_or(&[], as_list));
        rule.insert("models".to_owned(), json!([name]));
        rule.insert("backendRefs".to_owned(), references.into());
        self.edit(route).push(rule.into());
        Ok(())
    }

    /// Replaces the entry's backends, or removes the entry if `targets` is empty.
    fn replace_targets(&mut self, entry: &Entry, targets: &[Target]) {
        let rule = self.isolate(entry);
        if targets.is_empty() {
            self.remove_rule(entry.route, rule);
            return;
        }
        let before = as_list(&self.edit(entry.route)[rule]["backendRefs"]).to_vec();
        let references = self.references(entry.route, targets, &before);
        self.edit(entry.route)[rule]["backendRefs"] = references.into();
    }

    /// Takes `backend` out of the editable entries whose name is not in `models`, unless the name is an alias.
    fn stop_serving_others(&mut self, backend: &ResourceName, models: &BTreeSet<&str>) {
        let is_direct = |target: &Target| target.backend == *backend && target.model.is_none();
        let is_dropped = |entry: &Entry| entry.is_editable && entry.targets.iter().any(is_direct);
        // An edit shifts the positions of rules, so the entries are read again each time.
        while let Some(entry) =
            self.table.entries_where(|name| !models.contains(name)).into_iter().find(is_dropped)
        {
            let rule = self.isolate(&entry);
            self.remove_targets(entry.route, rule, is_direct);
        }
    }

    /// Validates a requested target of `name`, and fills in its defaults.
    fn resolve(&self, name: &str, target: &RoutingTarget) -> Result<Target, ApiError> {
        let backend = forms::resource_name(target.namespace.as_deref(), &target.backend);
        if !self.snapshot.backends.iter().any(|known| known.name == backend) {
            return Err(ApiError::not_found(format!(
                "there is no backend {backend}; see `tollgate backend list`"
            )));
        }
        let model =
            target.model.as_deref().map(str::trim).filter(|model| !model.is_empty() && *model != name);
        model.map(check_model).transpose()?;
        let model = model.map(str::to_owned);
        Ok(Target { backend, model, priority: target.priority, weight: target.weight.unwrap_or(1) })
    }

    /// The `backendRefs` for `targets`. A backend that is in `before` keeps its other settings, such as header changes.
    fn references(&self, route: usize, targets: &[Target], before: &[Value]) -> Vec<Value> {
        let route = &self.table.routes[route].name;
        let mut references = Vec::new();
        for target in targets {
            let same_backend = before.iter().filter(|old| Target::read(old, route).backend == target.backend);
            // If the backend is there several times, prefer the reference with the same model.
            let closest = same_backend.min_by_key(|old| Target::read(old, route).model != target.model);
            let mut fields = closest.and_then(Value::as_object).cloned().unwrap_or_else(Map::new);
            fields.retain(|name, _| {
                !["model", "modelNameOverride", "priority", "weight"].contains(&name.as_str())
            });

            let mut reference = Value::Object(fields);
            reference["name"] = target.backend.name.clone().into();
            if target.backend.namespace != route.namespace {
                reference["namespace"] = target.backend.namespace.clone().into();
            }
            if let Some(model) = &target.model {
                reference["model"] = model.clone().into();
            }
            if target.priority != 0 {
                reference["priority"] = target.priority.into();
            }
            if target.weight != 1 {
                reference["weight"] = target.weight.into();
            }
            references.push(reference);
        }
        references
    }

    /// The entry that serves `model` now: the one with that name, or else the narrowest wildcard.
    fn serving(&self, model: &str) -> Option<Entry> {
        let mut entries = self.table.entries_where(|name| matches(name, model));
        // A catch-all rule does not count if all its providers are known to lack the model.
        let lacks_model = |target: &Target| {
            let backend = self.snapshot.backends.iter().find(|known| known.name == target.backend);
            target.model.is_none() && backend.is_some_and(|backend| self.is_known_to_lack(backend, model))
        };
        entries.retain(|entry| entry.name != ANY_MODEL || !entry.targets.iter().all(lacks_model));
        // A rule with further conditions keeps its traffic, because it takes precedence over a plain one.
        entries.retain(|entry| entry.is_plain);
        // `rev` lets the first entry win a tie.
        entries.into_iter().rev().max_by_key(|entry| entry.specificity(model))
    }

    /// Whether the price catalog lists the models of this hosted provider, and `model` is not among them.
    fn is_known_to_lack(&self, backend: &Backend, model: &str) -> bool {
        let is_hosted =
            backend.preset.and_then(providers::named).is_some_and(|preset| preset.api != Api::Local);
        let catalog = self.snapshot.quota.prices.catalog_models(backend);
        // Dated versions and fine-tuned models contain the name of their base.
        is_hosted && !catalog.is_empty() && !catalog.iter().any(|known| model.contains(known))
    }

    /// Whether a route with a regular expression that the table cannot evaluate serves `model`.
    fn is_served_by_expression(&self, model: &str) -> bool {
        let headers = http::HeaderMap::new();
        let routes = &self.snapshot.routes;
        let mut found = (0..self.snapshot.listeners.len())
            .filter_map(|listener| routes.find_including_protected(listener, "", model, &headers));
        found.any(|rule| {
            let route = self.table.routes.iter().find(|route| route.name == rule.route);
            let rules = route.map_or(&[][..], |route| as_list(&route.object["spec"]["rules"]));
            rules.iter().flat_map(conditions).any(|one| !one.is_plain && one.name != ANY_MODEL)
        })
    }

    /// Adds `backend` after the backends with which `entry` serves `model`.
    fn add_fallback(&mut self, entry: &Entry, model: &str, backend: &ResourceName) {
        let route = self.table.routes[entry.route].name.clone();
        let is_exact = entry.name == model;
        let has_wildcard = |target: &Target| target.model.as_ref().is_some_and(|name| name.contains('*'));
        let is_named = !self.table.routes[entry.route].object["spec"]["rules"][entry.rule]["name"].is_null();
        // If the entry is a wildcard, the model needs its own copy of the rule, so that other models get no fallback.
        let can_copy = !is_named && !entry.targets.iter().any(has_wildcard);
        let can_add = entry.is_editable && route.namespace == backend.namespace && (is_exact || can_copy);
        if !can_add {
            self.warnings.push(format!(
                "{backend} does not serve {model}: the route {route} already does, and a form cannot add to it"
            ));
            return;
        }

        let rule = if is_exact { self.isolate(entry) } else { self.copy_rule(entry, model) };
        let last = entry.targets.iter().map(|target| target.priority).max().unwrap_or(0);
        let rule = &mut self.edit(entry.route)[rule];
        let mut references = as_list(&rule["backendRefs"]).to_vec();
        references.push(json!({"name": backend.name, "priority": last.saturating_add(1)}));
        rule["backendRefs"] = references.into();
        self.warnings
            .push(format!("another backend already serves {model}, so {backend} is its last fallback"));
    }

    /// Gives the entry's name a rule of its own, and returns the position of that rule.
    fn isolate(&mut self, entry: &Entry) -> usize {
        let rule = &mut self.edit(entry.route)[entry.rule];
        let all = conditions(rule);
        if all.len() == 1 {
            return entry.rule;
        }
        let field = if rule["models"].is_null() { "matches" } else { "models" };
        let items = as_list(&rule[field]).iter().zip(&all);
        let others = items.filter(|(_, one)| !one.is_plain || one.name != entry.name);
        let others: Vec<Value> = others.map(|(item, _)| item.clone()).collect();
        if others.is_empty() {
            return entry.rule;
        }
        rule[field] = others.into();
        self.copy_rule(entry, &entry.name)
    }

    /// Inserts a copy of the entry's rule that is for `model` alone, and returns the position of the copy.
    fn copy_rule(&mut self, entry: &Entry, model: &str) -> usize {
        let mut copy = self.rule_settings(entry);
        copy.insert("models".to_owned(), json!([model]));
        self.edit(entry.route).insert(entry.rule + 1, copy.into());
        entry.rule + 1
    }

    /// The fields of the entry's rule, without its `matches`.
    fn rule_settings(&mut self, entry: &Entry) -> Map<String, Value> {
        let mut fields = self.edit(entry.route)[entry.rule].as_object().cloned().unwrap_or_default();
        fields.remove("matches");
        fields
    }

    /// Removes some of a rule's backends, and the rule if none is left.
    fn remove_targets(&mut self, route: usize, rule: usize, is_removed: impl Fn(&Target) -> bool) {
        let route_name = self.table.routes[route].name.clone();
        let object = &mut self.edit(route)[rule];
        let mut references = as_list(&object["backendRefs"]).to_vec();
        references.retain(|reference| !is_removed(&Target::read(reference, &route_name)));
        if references.is_empty() {
            self.remove_rule(route, rule);
        } else {
            object["backendRefs"] = references.into();
        }
    }

    /// Removes a rule, and warns if its requests then go to another one, which may send them to a public provider.
    fn remove_rule(&mut self, route: usize, rule: usize) {
        let removed = self.edit(route).remove(rule);
        for name in conditions(&removed).into_iter().map(|condition| condition.name) {
            if let Some(broader) = self.table.entries_where(|pattern| matches(pattern, &name)).first() {
                let route = &self.table.routes[broader.route].name;
                self.warnings
                    .push(format!("requests for {name} now match {} in the route {route}", broader.name));
            }
        }
    }

    /// Adds a route without rules, whose name resembles `wanted`. Returns its position.
    fn new_route(&mut self, namespace: &str, wanted: &str) -> Result<usize, ApiError> {
        let base = route_name(wanted);
        let mut name = ResourceName::new(namespace, &base);
        let mut number = 1;
        while self.is_taken(&name) {
            number += 1;
            name.name = format!("{base}-{number}");
        }

        let mut object = json!({"kind": KIND, "metadata": forms::metadata(&name), "spec": {"rules": []}});
        if let Some(parent) = self.parent()? {
            object["spec"]["parentRefs"] = json!([parent]);
        }
        self.table.routes.push(Route {
            name,
            source: String::new(),
            is_editable: true,
            is_generated: false,
            object,
        });
        Ok(self.table.routes.len() - 1)
    }

    /// Whether a route has this name. HTTPRoutes count, because an AIGatewayRoute of the same name would displace one.
    fn is_taken(&self, name: &ResourceName) -> bool {
        let is_stored =
            |kind: &&str| self.resources.contains_key(&forms::key(kind, &name.namespace, &name.name));
        [KIND, "HTTPRoute"].iter().any(is_stored) || self.table.routes.iter().any(|route| route.name == *name)
    }

    /// The Gateway that a new route must name, unless there is a default one.
    fn parent(&self) -> Result<Option<Value>, ApiError> {
        let mut gateways = Vec::new();
        for (key, stored) in of_kind(self.resources, "Gateway") {
            let Some(loaded) = stored.good.as_ref().or(stored.written.as_ref()) else { continue };
            if loaded.to_json()["spec"]["defaultScope"] == "All" {
                return Ok(None);
            }
            gateways.push(json!({"name": key.name, "namespace": key.namespace}));
        }
        if gateways.len() > 1 {
            return Err(ApiError::conflict(
                "nothing was changed: a new route needs a Gateway, so set `defaultScope: All` in one of them",
            ));
        }
        Ok(gateways.pop())
    }

    fn not_editable(&self, entry: &Entry) -> ApiError {
        let route = &self.table.routes[entry.route].name;
        let key = forms::key(KIND, &route.namespace, &route.name);
        forms::check_editable(self.resources, &key).err().unwrap_or_else(|| {
            ApiError::conflict(format!(
                "nothing was changed: {} is in the route {route}, which has variables, an InferencePool or a named \
                 rule for several models, so change it with `tollgate apply`",
                entry.name
            ))
        })
    }

    /// The rules of a route, which counts as edited from now on.
    fn edit(&mut self, route: usize) -> &mut Vec<Value> {
        self.edited.insert(route);
        rules_of(&mut self.table.routes[route])
    }
}

fn rules_of(route: &mut Route) -> &mut Vec<Value> {
    let rules = &mut route.object["spec"]["rules"];
    if !rules.is_array() {
        *rules = as_list(rules).into();
    }
    rules.as_array_mut().expect("it has just been made a list")
}

fn check_model(name: &str) -> Result<(), ApiError> {
    if name.is_empty() || name.len() > MAX_MODEL_BYTES || name.contains(char::is_control) {
        let expected =
            format!("expected a model name of 1 to {MAX_MODEL_BYTES} bytes, without control characters");
        return Err(ApiError::bad_request(expected));
    }
    Ok(())
}

/// A valid resource name that resembles `text`, such as `meta-llama-3-1` for `Meta/Llama-3.1`.
fn route_name(text: &str) -> String {
    let words = text.split(|character: char| !character.is_ascii_alphanumeric());
    let mut name = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_ascii_lowercase();
    name.truncate(MAX_ROUTE_NAME_BYTES);
    if name.is_empty() { "model".to_owned() } else { name.trim_end_matches('-').to_owned() }
}
