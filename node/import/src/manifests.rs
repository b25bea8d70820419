//! Collects the resources that the import generates, and gives them valid, unique names.
//!
//! Null fields and empty collections are removed from a resource, so callers write `null` for a field to leave out.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tollgate_crds::yaml_of;

use super::variables::map_strings;

/// Leaves room for a suffix within the 63 characters of a DNS label.
const MAX_NAME_CHARS: usize = 54;
/// The order of kinds in the output.
const KINDS: [&str; 13] = [
    "AIServiceBackend",
    "Backend",
    "ConfigMap",
    "BackendSecurityPolicy",
    "Secret",
    "AIGatewayRoute",
    "BackendTrafficPolicy",
    "PriceList",
    "Team",
    "Consumer",
    "Budget",
    "Guardrail",
    "ResponseCache",
];

#[derive(Default)]
pub(super) struct Manifests {
    objects: Vec<Value>,
    names: BTreeSet<(&'static str, String)>,
}

impl Manifests {
    /// Reserves a name that resembles `wanted`.
    pub(super) fn name(&mut self, kind: &'static str, wanted: &str) -> String {
        let lower = wanted.to_ascii_lowercase();
        let words: Vec<&str> = lower
            .split(|letter: char| !letter.is_ascii_alphanumeric())
            .filter(|word| !word.is_empty())
            .collect();
        let mut base = if words.is_empty() { kind.to_ascii_lowercase() } else { words.join("-") };
        base.truncate(MAX_NAME_CHARS);
        let base = base.trim_end_matches('-');
        let mut name = base.to_owned();
        let mut number = 1;
        while !self.names.insert((kind, name.clone())) {
            number += 1;
            name = format!("{base}-{number}");
        }
        name
    }

    /// Adds a resource, and returns its name.
    pub(super) fn add(&mut self, kind: &'static str, wanted: &str, spec: Value) -> String {
        let name = self.name(kind, wanted);
        let mut object = json!({"kind": kind, "metadata": {"name": name}});
        object[if kind == "Secret" { "stringData" } else { "spec" }] = spec;
        self.push(object);
        name
    }

    /// Adds a resource whose name is reserved.
    pub(super) fn push(&mut self, mut object: Value) {
        remove_nulls(&mut object);
        self.objects.push(object);
    }

    /// Removes the Budgets that match no Consumer, which a node would report as errors. Returns their names.
    pub(super) fn remove_unmatched_budgets(&mut self) -> Vec<String> {
        let mut known: BTreeSet<_> = self
            .of_kind("Consumer")
            .flat_map(|one| attributes(&one["metadata"]["name"], &one["spec"]))
            .collect();
        // A Team makes its team known, even without a Consumer.
        let team_name = |one: &Value| one["spec"].get("name").unwrap_or(&one["metadata"]["name"]).to_string();
        known.extend(self.of_kind("Team").map(|one| ("team", team_name(one))));
        let is_unmatched = |object: &mut Value| {
            let conditions = &object["spec"]["match"];
            let required = attributes(&conditions["consumer"], conditions);
            object["kind"] == "Budget" && required.iter().any(|attribute| !known.contains(attribute))
        };
        let removed = self.objects.extract_if(.., is_unmatched);
        removed.filter_map(|budget| budget["metadata"]["name"].as_str().map(str::to_owned)).collect()
    }

    /// Converts all strings, except in Consumers and Teams, whose text comes from the database.
    pub(super) fn map_strings(&mut self, convert: &dyn Fn(&str) -> String) {
        for object in
            self.objects.iter_mut().filter(|object| object["kind"] != "Consumer" && object["kind"] != "Team")
        {
            *object = map_strings(object.take(), convert);
        }
    }

    pub(super) fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    pub(super) fn to_yaml(&self) -> String {
        self.yaml_of_kinds(&KINDS)
    }

    pub(super) fn yaml_of_kinds(&self, kinds: &[&'static str]) -> String {
        let documents: Vec<String> = kinds.iter().flat_map(|kind| self.of_kind(kind)).map(yaml_of).collect();
        documents.join("---\n")
    }
}

/// The attributes that a Consumer has or a Budget requires, each as its name and its JSON: `("team", "\"search\"")`.
/// `consumer` is the Consumer's name, and `fields` is its `spec` or the Budget's `match`.
fn attributes(consumer: &Value, fields: &Value) -> Vec<(&'static str, String)> {
    let others = ["organization", "team", "user", "labels"].into_iter().map(|name| (name, &fields[name]));
    let present = others.chain([("consumer", consumer)]).filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name, value.to_string())).collect()
}

/// Removes absent fields, and the mappings that are empty without them.
fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|name, field| {
            remove_nulls(field);
            // An empty `spec` is kept.
            name == "spec" || !(field.is_null() || *field == json!({}) || *field == json!([]))
        });
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(remove_nulls);
    }
}
