//! Lists the fields in which two versions of a resource differ, without showing secrets.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tollgate_crds::{Audience, REDACTED, ResourceSource};

/// kubectl's copy of the whole manifest, which would repeat every change.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Stands for a secret value.
const HIDDEN: &str = "(hidden)";

/// A value that was added, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldChange {
    /// Such as `spec.rules[0].models[1]`, or `${NAME}` for a variable.
    pub path: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// The value at one path in one version of a resource. `shown` has its secrets redacted, and is used for output. `real`
/// still has them, so that a changed secret is detected.
#[derive(Clone, Copy)]
struct Side<'a> {
    shown: &'a Value,
    real: &'a Value,
}

/// Whether two versions describe the same resource. Their file, line, comments and layout may differ.
pub fn is_equivalent(one: &ResourceSource, other: &ResourceSource) -> bool {
    if one.has_same_content(other) {
        return true;
    }
    // The text of an unparsable document is all that there is to compare.
    let (Some(one_json), Some(other_json)) = (one.to_raw_json(), other.to_raw_json()) else { return false };
    one_json["kind"] == other_json["kind"]
        && one_json["apiVersion"] == other_json["apiVersion"]
        && content(one_json) == content(other_json)
        && loaded_content(one) == loaded_content(other)
}

/// The fields that differ. `None` stands for a resource that does not exist.
pub fn differences(before: Option<&ResourceSource>, after: Option<&ResourceSource>) -> Vec<FieldChange> {
    // `Audience::Others` is the redaction for logs and for those who cannot change the resource.
    let shown = |source: Option<&ResourceSource>| {
        source.map_or(Value::Null, |source| content(source.redacted(Audience::Others)))
    };
    let real = |source: &ResourceSource| source.to_raw_json().map_or(Value::Null, content);
    // If a resource is created or deleted, all of its values differ, so the secret ones need not be parsed.
    let (real_before, real_after) = before.zip(after).map_or_default(|(old, new)| (real(old), real(new)));
    let mut fields = Vec::new();
    let old = Side { shown: &shown(before), real: &real_before };
    let new = Side { shown: &shown(after), real: &real_after };
    compare("", old, new, &mut fields);

    // Also report each variable whose value has changed. The values may be secrets, so they are hidden.
    let earlier: BTreeMap<_, _> = before.into_iter().flat_map(ResourceSource::variables).collect();
    for (name, value) in after.into_iter().flat_map(ResourceSource::variables) {
        if earlier.get(name).is_some_and(|earlier| *earlier != value) {
            let hidden = Some(HIDDEN.to_owned());
            fields.push(FieldChange { path: format!("${{{name}}}"), before: hidden.clone(), after: hidden });
        }
    }
    fields
}

impl FieldChange {
    /// Whether the old and the new value are both secret.
    pub(crate) fn is_hidden(&self) -> bool {
        self.before == self.after
    }
}

/// The resource after variables and short forms are expanded. `None` if it is invalid.
fn loaded_content(source: &ResourceSource) -> Option<Value> {
    let (loaded, _problems) = source.load();
    let loaded = loaded?;
    if loaded.is_rejected() { None } else { Some(content(loaded.to_json().into_owned())) }
}

/// Removes the fields that identify the resource and those that the Kubernetes API server adds.
fn content(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|name, _| !["apiVersion", "kind", "status"].contains(&name.as_str()));
    }
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|name, _| name == "labels" || name == "annotations");
    }
    object
}

/// Appends each scalar below `path` that differs between `old` and `new`.
fn compare(path: &str, old: Side<'_>, new: Side<'_>, fields: &mut Vec<FieldChange>) {
    if (old.real == new.real && old.shown == new.shown) || path.ends_with(LAST_APPLIED) {
        return;
    }

    // A value may change its type, so compare it as an object, as a list and as a scalar. The steps that do not apply
    // find nothing.
    let objects = [old.shown, new.shown].into_iter().filter_map(Value::as_object);
    for name in objects.flat_map(|object| object.keys()).collect::<BTreeSet<_>>() {
        compare(format!("{path}.{name}").trim_start_matches('.'), old.field(name), new.field(name), fields);
    }
    compare_items(path, &old.items(), &new.items(), fields);

    let mut before = old.text();
    let mut after = new.text();
    // A number that gets or loses its quotes would look unchanged.
    if before.is_some() && before == after && old.shown != new.shown {
        before = Some(old.shown.to_string());
        after = Some(new.shown.to_string());
    }
    if before.is_some() || after.is_some() {
        fields.push(FieldChange { path: path.to_owned(), before, after });
    }
}

/// Compares two lists. The items at their ends that are the same are paired first, so that inserting or removing one
/// item does not look like a change to all that follow.
fn compare_items(path: &str, old: &[Side<'_>], new: &[Side<'_>], fields: &mut Vec<FieldChange>) {
    let is_same = |(old, new): &(&Side<'_>, &Side<'_>)| old.real == new.real && old.shown == new.shown;
    let start = old.iter().zip(new).take_while(is_same).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(is_same).count();
    let old = &old[..old.len() - end];
    let new = &new[..new.len() - end];
    for index in start..old.len().max(new.len()) {
        let before = old.get(index).copied().unwrap_or(Side::ABSENT);
        let after = new.get(index).copied().unwrap_or(Side::ABSENT);
        compare(&format!("{path}[{index}]"), before, after, fields);
    }
}

impl Side<'_> {
    const ABSENT: Side<'static> = Side { shown: &Value::Null, real: &Value::Null };

    fn field(self, name: &str) -> Self {
        Self { shown: &self.shown[name], real: &self.real[name] }
    }

    fn items(self) -> Vec<Self> {
        let count = self.shown.as_array().map_or(0, Vec::len);
        (0..count).map(|index| Self { shown: &self.shown[index], real: &self.real[index] }).collect()
    }

    /// The text of a scalar.
    fn text(self) -> Option<String> {
        match self.shown {
            Value::Null | Value::Array(_) | Value::Object(_) => None,
            Value::String(text) if text == REDACTED => Some(HIDDEN.to_owned()),
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(self.shown.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(spec: &str) -> ResourceSource {
        let text = format!("kind: Consumer\nmetadata: {{name: a}}\nspec: {spec}");
        let (mut loaded, _) = tollgate_crds::parse("a.yaml", &text, &|_| None);
        loaded.remove(0).source().clone()
    }

    fn describe(field: FieldChange) -> String {
        let [before, after] = [field.before, field.after].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        format!("{} {before} {after}", field.path)
    }

    #[test]
    fn all_values_of_a_created_or_deleted_resource_are_listed() {
        let source = consumer("{team: a, apiKeys: [{key: sk-1}]}");
        let listed = |before, after| differences(before, after).into_iter().map(describe).collect::<Vec<_>>();
        assert_eq!(listed(None, Some(&source)), ["spec.apiKeys[0].key - (hidden)", "spec.team - a"]);
        assert_eq!(listed(Some(&source), None), ["spec.apiKeys[0].key (hidden) -", "spec.team a -"]);
    }

    #[test]
    fn only_the_values_that_differ_are_listed() {
        #[rustfmt::skip]
        let rows = [
            ("{team: a}",                        "{team: b}",                     "spec.team a b"),
            ("{team: a}",                        "{team: 'a'} # a comment",       ""),
            ("{limitedTo: {requestsAtOnce: 1}}", "{limitedTo: {requestsAtOnce: '1'}}", "spec.limitedTo.requestsAtOnce 1 \"1\""),
            ("{limitedTo: {models: [a, b, c]}}", "{limitedTo: {models: [b, c]}}", "spec.limitedTo.models[0] a -"),
            ("{apiKeys: [{key: sk-1}]}",         "{apiKeys: [{key: sk-2}]}",      "spec.apiKeys[0].key (hidden) (hidden)"),
        ];
        for (old, new, want) in rows {
            let found = differences(Some(&consumer(old)), Some(&consumer(new)));
            assert_eq!(found.into_iter().map(describe).collect::<String>(), want);
            assert_eq!(is_equivalent(&consumer(old), &consumer(new)), want.is_empty(), "{new}");
        }
    }
}
