//! Forms: endpoints that turn a few fields into ordinary resources, and store them through [`super::change`].
//!
//! A form may use every shorthand of configuration files. Its text is literal: a `$` in it never starts a variable.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::forms::FormResult;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{ResourceMap, Source, StoredResource, name_of};
use tollgate_crds::{Audience, Loaded, Problem, ResourceName, ResourceSource, Snapshot};

use super::Admin;
use super::change::{ChangeOptions, ChangeRequest, FormChange, change, rejected};
use super::params::{ParamError, Parameter, Values, only};
use super::reply::{Json, JsonResult};

pub(super) const PARAMETERS: [Parameter; 1] =
    [Parameter::new("dry-run", Values::Boolean, "Show the change and its effects without storing it.")];

const DEFAULT_NAMESPACE: &str = "default";
/// The file name that is recorded for the resources of forms.
const FILE: &str = "form";
/// The file name of the resources that a node generates from an API key in its environment.
const ENVIRONMENT_FILE: &str = "<environment>";

/// What a form writes.
#[derive(Default)]
pub(super) struct Written {
    /// Manifests. To change a stored resource, start from its `entry.written.to_raw_json()`. The strings that the form
    /// leaves as they are keep their variables.
    pub(super) apply: Vec<Value>,
    pub(super) delete: Vec<ResourceKey>,
}

type Form<'a> = dyn Fn(&ResourceMap, &Snapshot) -> Result<Written, ApiError> + Sync + 'a;

/// Stores what `form` writes, or previews it if the query has `dry-run`. `form` runs again after a conflict.
pub(super) async fn submit(
    admin: &Admin,
    query: Option<&str>,
    operator: &str,
    form: &Form<'_>,
) -> JsonResult<FormResult> {
    submit_expecting(admin, query, operator, form, |_| false).await
}

/// Like `submit`, but leaves out the warnings that `is_expected` accepts.
pub(super) async fn submit_expecting(
    admin: &Admin,
    query: Option<&str>,
    operator: &str,
    form: &Form<'_>,
    is_expected: fn(&Problem) -> bool,
) -> JsonResult<FormResult> {
    let options = only(query, "dry-run", parse_dry_run).map_err(ApiError::bad_request)?;
    let options = options.unwrap_or(ChangeOptions::DEFAULT);

    // `plan` may run several times, and leaves the YAML of its last run here.
    let manifest = Mutex::new(String::new());
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        let Written { apply, delete } = form(resources, snapshot)?;
        for key in &delete {
            check_editable(resources, key)?;
        }
        let sources = apply.into_iter().map(|object| source_of(object, resources));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        *manifest.lock() = manifest_of(&sources);
        Ok(FormChange { sources, deleted: delete, is_expected })
    };
    let result = change(admin, &ChangeRequest::Form(&plan), options, operator).await;
    let Json(mut change) =
        result.map_err(|error| ApiError { message: without_locations(&error.message), ..error })?;
    for warning in &mut change.warnings {
        *warning = without_locations(warning);
    }
    let manifest = manifest.into_inner();
    Ok(Json(FormResult { change, manifest }))
}

/// Removes `form:LINE: ` from the start of each line, because the user has never seen that file.
fn without_locations(message: &str) -> String {
    let lines = message.lines().map(|line| {
        let located = line.strip_prefix(FILE).and_then(|rest| rest.strip_prefix(':')?.split_once(": "));
        located.map_or(line, |(_number, problem)| problem)
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Whether a form may change or delete the resource.
pub(super) fn is_editable(stored: &StoredResource) -> bool {
    source_name(stored) == "api"
}

/// Where a resource comes from: `api`, `files`, `kubernetes` or `environment`.
pub(super) fn source_name(stored: &StoredResource) -> String {
    if stored.entry.written.file == ENVIRONMENT_FILE {
        return Source::Environment.to_string();
    }
    stored.entry.source.to_string()
}

/// Fails if the resource exists and a form may not change it.
pub(super) fn check_editable(resources: &ResourceMap, key: &ResourceKey) -> Result<(), ApiError> {
    let Some(stored) = resources.get(key) else { return Ok(()) };
    if is_editable(stored) {
        return Ok(());
    }
    let owner = match &stored.entry.source {
        Source::Files if stored.entry.written.file != ENVIRONMENT_FILE => {
            format!("the file {}", stored.entry.written.file)
        }
        Source::Kubernetes(_) => "Kubernetes".to_owned(),
        Source::Files | Source::Api | Source::Environment => "a node's environment variables".to_owned(),
    };
    let name = name_of(key);
    Err(ApiError::conflict(format!("nothing was changed: {name} comes from {owner}, so change it there")))
}

/// The store key of a resource of a known kind.
pub(super) fn key(kind: &str, namespace: &str, name: &str) -> ResourceKey {
    let known = tollgate_crds::kinds().iter().find(|known| known.kind == kind);
    ResourceKey {
        group: known.map(|known| known.group).unwrap_or_default().to_owned(),
        kind: kind.to_owned(),
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}

/// The resource that a form's fields name. `name` may also be `NAMESPACE/NAME`.
pub(super) fn resource_name(namespace: Option<&str>, name: &str) -> ResourceName {
    let namespace = namespace.filter(|namespace| !namespace.is_empty()).unwrap_or(DEFAULT_NAMESPACE);
    let (namespace, name) = name.trim().split_once('/').unwrap_or((namespace, name.trim()));
    ResourceName::new(namespace, name)
}

/// The shortest `metadata` of a resource.
pub(super) fn metadata(ResourceName { namespace, name }: &ResourceName) -> Value {
    if namespace == DEFAULT_NAMESPACE {
        json!({"name": name})
    } else {
        json!({"name": name, "namespace": namespace})
    }
}

/// Loads a manifest as a form would store it, but without any stored resource.
pub(super) fn parse_literal(mut object: Value) -> (Vec<Loaded>, Vec<Problem>) {
    visit_strings("", &mut object, &mut |_, text| *text = escape(text));
    tollgate_crds::parse(FILE, &format!("{object:#}\n"), &|_| None)
}

fn parse_dry_run(name: &str, value: &str) -> Result<ChangeOptions, ParamError> {
    match value {
        "true" | "" => Ok(ChangeOptions::DRY_RUN),
        "false" => Ok(ChangeOptions::DEFAULT),
        _ => Err(ParamError::invalid_value(name, value, "true or false")),
    }
}

/// Turns a manifest into the form in which it is stored.
fn source_of(mut object: Value, resources: &ResourceMap) -> Result<ResourceSource, ApiError> {
    let kind = object["kind"].as_str().unwrap_or_default();
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or(DEFAULT_NAMESPACE);
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    // A kind without a namespace is stored under an empty one.
    let keys = [key(kind, namespace, name), key(kind, "", name)];
    for key in &keys {
        check_editable(resources, key)?;
    }
    let stored = keys.iter().find_map(|key| resources.get(key)).map(|stored| &stored.entry.written);

    escape_new_strings(&mut object, stored);

    let variables: BTreeMap<_, _> = stored.into_iter().flat_map(ResourceSource::variables).collect();
    let variable = |name: &str| variables.get(&name.to_owned()).map(|value| (*value).clone());
    let (loaded, problems) = tollgate_crds::parse(FILE, &format!("{object:#}\n"), &variable);
    loaded.first().map(|one| one.source().clone()).ok_or_else(|| rejected(&problems))
}

/// Escapes the strings that the form has added or changed, so that they stay literal. A string that `stored` already
/// has in a field of the same name is left alone, so that its variables and escapes keep their meaning.
fn escape_new_strings(object: &mut Value, stored: Option<&ResourceSource>) {
    let mut stored_strings = BTreeSet::new();
    let uses_substitution =
        |source: &&ResourceSource| source.has_variables() || source.constant_document().is_some();
    if let Some(mut before) = stored.filter(uses_substitution).and_then(ResourceSource::to_raw_json) {
        visit_strings("", &mut before, &mut |field, text| {
            stored_strings.insert((field.to_owned(), text.clone()));
        });
    }
    visit_strings("", object, &mut |field, text| {
        if text.contains('$') && !stored_strings.contains(&(field.to_owned(), text.clone())) {
            *text = escape(text);
        }
    });
}

/// Escapes text, so that the substitution of variables gives it back. A lone `$`, as in `$100`, needs no escape.
fn escape(text: &str) -> String {
    if text.contains("${") || text.contains("$$") { text.replace('$', "$$") } else { text.to_owned() }
}

/// Calls `visit` with each string below `value`, and with the name of the field that holds it.
fn visit_strings(field: &str, value: &mut Value, visit: &mut dyn FnMut(&str, &mut String)) {
    match value {
        Value::String(text) => visit(field, text),
        Value::Array(items) => items.iter_mut().for_each(|item| visit_strings(field, item, visit)),
        Value::Object(fields) => {
            fields.iter_mut().for_each(|(name, child)| visit_strings(name, child, visit));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The resources as the YAML of a configuration file. Secrets appear as variables, such as `${OPENAI_API_KEY}`.
fn manifest_of(sources: &[ResourceSource]) -> String {
    let mut variables = BTreeSet::new();
    let mut documents = Vec::new();
    for source in sources {
        let real = source.to_raw_json().unwrap_or_default();
        let mut shown = source.redacted(Audience::Admins);
        let resource = real["metadata"]["name"].as_str().unwrap_or_default();
        name_secrets("", &mut shown, &real, &mut |field| new_variable(resource, field, &mut variables));
        documents.push(tollgate_crds::yaml_of(&shown));
    }
    documents.join("---\n")
}

/// Replaces each value that redaction has changed with the variable that `variable` returns for its field.
fn name_secrets(field: &str, shown: &mut Value, real: &Value, variable: &mut dyn FnMut(&str) -> String) {
    match shown {
        Value::Object(fields) => {
            for (name, child) in fields {
                name_secrets(name, child, &real[name], variable);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                name_secrets(field, item, &real[index], variable);
            }
        }
        Value::String(text) if real != text.as_str() => *text = format!("${{{}}}", variable(field)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns a name that is not in `taken`, such as `OPENAI_API_KEY` for the field `apiKey` of `openai`.
fn new_variable(resource: &str, field: &str, taken: &mut BTreeSet<String>) -> String {
    let mut base = String::new();
    for character in format!("{resource}_{field}").chars() {
        let starts_word = character.is_ascii_uppercase();
        let is_leading_digit = base.is_empty() && character.is_ascii_digit();
        if starts_word || is_leading_digit {
            base.push('_');
        }
        base.push(if character.is_ascii_alphanumeric() { character.to_ascii_uppercase() } else { '_' });
    }
    let mut name = base.clone();
    let mut number = 1;
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{base}_{number}");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_stored_as_typed_and_shown_as_a_variable() {
        for secret in ["sk-1", "sk-${HOME}", "sk-$$1", "sk-$1", "sk-\"1\": #"] {
            let spec = json!({"url": "http://a.test/v1", "apiKey": secret});
            let object = json!({"kind": "AIServiceBackend", "metadata": {"name": "4-all"}, "spec": spec});
            let source = source_of(object, &ResourceMap::new()).unwrap();

            let (snapshot, _) = tollgate_crds::compile(&Vec::from_iter(source.load().0));
            assert_eq!(snapshot.backends[0].credential.as_ref().unwrap().keys[0].secret.expose(), secret);
            let manifest = manifest_of(&[source]);
            assert!(manifest.contains("${_4_ALL_API_KEY}") && !manifest.contains("sk-"), "{manifest}");
        }
    }
}
