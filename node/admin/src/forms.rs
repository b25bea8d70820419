//! Forms: endpoints that turn a few fields into ordinary resources, and store them through [`super::change`].
//!
//! A form may use every shorthand of configuration files. Its text is literal: a `$` in it never starts a variable.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::resources::ChangeResult;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::{ResourceMap, Source, StoredResource, name_of};
use tollgate_crds::{Loaded, Problem, ResourceName, ResourceSource, Snapshot, escape_variables};

use super::Admin;
use super::change::{ChangeOptions, ChangeRequest, FormChange, change, rejected};
use super::manifest_text::manifest_of;
use super::params::{ParamError, Parameter, Values, only};
use super::reply::{Json, JsonResult};
use super::sent_manifests::{escape_new_strings, possible_keys};
pub(super) use tollgate_config::resource_map::key;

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
        let change = form(resources, snapshot)?.into_change(resources)?;
        *manifest.lock() = manifest_of(&change.sources);
        Ok(FormChange { is_expected, ..change })
    };
    let change = without_locations(change(admin, &ChangeRequest::Form(&plan), options, operator).await)?;
    Ok(Json(FormResult { change, manifest: manifest.into_inner() }))
}

impl Written {
    /// Fails if a form may not change one of the resources.
    pub(super) fn into_change(self, resources: &ResourceMap) -> Result<FormChange, ApiError> {
        for key in &self.delete {
            check_editable(resources, key)?;
        }
        let sources = self.apply.into_iter().map(|object| source_of(object, resources));
        Ok(FormChange {
            sources: sources.collect::<Result<_, _>>()?,
            deleted: self.delete,
            ..FormChange::default()
        })
    }
}

/// Removes `form:LINE: ` from the errors and the warnings, because the user has never seen that file.
pub(super) fn without_locations(result: JsonResult<ChangeResult>) -> Result<ChangeResult, ApiError> {
    let Json(mut change) =
        result.map_err(|error| ApiError { message: strip_locations(&error.message), ..error })?;
    for warning in &mut change.warnings {
        *warning = strip_locations(warning);
    }
    Ok(change)
}

fn strip_locations(message: &str) -> String {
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
    Err(ApiError::conflict(format!("nothing was changed: {name} comes from {owner}, so change it there"))
        .with_code(ErrorCode::ReadOnlyResource))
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
    escape_variables(&mut object);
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
    let keys = possible_keys(&object);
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
