//! The subcommands of `tollgate backend` that add, test, rotate and remove providers, and that route model names.

use std::process::ExitCode;

use serde_json::json;
use tollgate_admin_types::providers::{
    self, ConnectionTest, ConnectionTestRequest, FieldValues, PresetField, ProviderList, ProviderRequest,
    RemoveProviderRequest, RotateProviderRequest, SECRET_FIELDS,
};
use tollgate_admin_types::routing::{self, RoutingList, RoutingRequest, RoutingTarget};

use super::admin_client::post_json;
use super::forms::submit;
use super::output::{align, escape_query, join_lines, parse_response, sanitize, show};
use super::report;
use crate::settings::{
    AddBackendArgs, AdminArgs, FieldArgs, FormArgs, QueryArgs, RotateBackendArgs, RouteArgs,
};

/// The field that `--secret-env` and `--secret-file` set if their argument has no `FIELD=`.
const DEFAULT_SECRET: &str = "api_key";
/// The preset of a new backend that has only `--url`.
const URL_PRESET: &str = "url";

pub(super) fn presets(query_args: &QueryArgs) -> ExitCode {
    show(query_args, providers::PATH, |list: &ProviderList| {
        let describe = |field: &PresetField| {
            if field.is_required { field.name.clone() } else { format!("[{}]", field.name) }
        };
        let rows = list.presets.iter().map(|preset| {
            let fields: Vec<String> = preset.fields.iter().map(describe).collect();
            json!([preset.name, preset.title, fields.join(" ")])
        });
        align(&["PRESET", "PROVIDER", "FIELDS"], rows)
    })
}

pub(super) fn add(args: &AddBackendArgs) -> Result<String, String> {
    let AddBackendArgs { backend, preset, fields, models, all_models, update, no_test, form, target } = args;
    let values = read_values(fields)?;
    let preset = preset.clone().or_else(|| (!update).then(|| URL_PRESET.to_owned()));
    let mut models = models.clone();
    // The connection test also lists the provider's models, for `--all-models` or to check those that were named.
    if !no_test {
        let name = update.then(|| backend.clone());
        let request =
            ConnectionTestRequest { preset: preset.clone(), name, namespace: None, values: values.clone() };
        let result = test_before_change(target, &request)?;
        if *all_models {
            if result.models.is_empty() {
                return Err(
                    "nothing was changed: the provider lists no models, so name them with --model".to_owned()
                );
            }
            models = result.models;
        } else if result.lists_models {
            for model in models.iter().filter(|model| !model.contains('*') && !result.models.contains(model))
            {
                report(&format!("the provider does not list the model {}", sanitize(model)));
            }
        }
    }
    let name = backend.clone();
    let request = ProviderRequest { name, namespace: None, preset, values, models, is_update: *update };
    submit(target, form, providers::PATH, &request)
}

pub(super) fn test(
    backend: Option<&str>,
    preset: Option<&str>,
    fields: &FieldArgs,
    target: &AdminArgs,
) -> Result<String, String> {
    let request = ConnectionTestRequest {
        preset: preset.or(backend.is_none().then_some(URL_PRESET)).map(str::to_owned),
        name: backend.map(str::to_owned),
        namespace: None,
        values: read_values(fields)?,
    };
    let result = run_test(target, &request)?;
    report(&sanitize(&result.message));
    Ok(join_lines(&result.models))
}

pub(super) fn rotate(args: &RotateBackendArgs) -> Result<String, String> {
    let RotateBackendArgs { backend, fields, no_test, form, target } = args;
    let values = read_values(fields)?;
    if values.is_empty() {
        return Err("expected a new credential in --secret-env or --secret-file".to_owned());
    }
    if !no_test {
        let name = Some(backend.clone());
        test_before_change(
            target,
            &ConnectionTestRequest { name, values: values.clone(), preset: None, namespace: None },
        )?;
    }
    let request = RotateProviderRequest { name: backend.clone(), namespace: None, values };
    submit(target, form, providers::ROTATE_PATH, &request)
}

pub(super) fn remove(backend: &str, form: &FormArgs, target: &AdminArgs) -> Result<String, String> {
    let request = RemoveProviderRequest { name: backend.to_owned(), namespace: None };
    submit(target, form, providers::REMOVE_PATH, &request)
}

/// Routes the model `name` to the backends in `--to`, and then to each `--fallback` in order.
pub(super) fn route(name: &str, args: &RouteArgs) -> Result<String, String> {
    let mut targets = args.to.clone();
    for (priority, fallback) in (1..).zip(&args.fallback) {
        targets.push(RoutingTarget { priority, ..fallback.clone() });
    }
    submit(
        &args.query_args.target,
        &args.form,
        routing::PATH,
        &RoutingRequest { name: name.to_owned(), targets },
    )
}

/// Lists the model names that contain `search`, with one row for each of their backends.
pub(super) fn list_routes(search: &str, query_args: &QueryArgs) -> ExitCode {
    show(query_args, &format!("{}?search={}", routing::PATH, escape_query(search)), |list: &RoutingList| {
        let mut rows = Vec::new();
        for model in &list.models {
            for one in &model.targets {
                let backend = format!("{}/{}", one.namespace, one.backend);
                let health = if one.is_disabled { "disabled" } else { &one.health };
                rows.push(json!([
                    model.name,
                    backend,
                    one.model,
                    one.priority,
                    one.weight,
                    health,
                    model.source
                ]));
            }
        }
        align(&["MODEL", "BACKEND", "SENT AS", "PRIORITY", "WEIGHT", "STATE", "SOURCE"], rows.into_iter())
    })
}

/// Collects the values of the fields, and reads the secrets among them.
fn read_values(FieldArgs { url, set, secret_env, secret_file }: &FieldArgs) -> Result<FieldValues, String> {
    let mut values = FieldValues::new();
    values.extend(url.iter().map(|url| ("url".to_owned(), url.clone())));
    for pair in set {
        let (field, value) = pair.split_once('=').ok_or("--set: expected FIELD=VALUE")?;
        if SECRET_FIELDS.contains(&field) {
            return Err(format!(
                "other users can see arguments, so pass {field} with --secret-env or --secret-file"
            ));
        }
        values.insert(field.to_owned(), value.to_owned());
    }
    // The errors do not quote the argument, which may be the secret itself by mistake.
    for argument in secret_env {
        let (field, variable) = split_field(argument);
        let value = std::env::var(variable).ok().filter(|value| !value.trim().is_empty());
        let value = value
            .ok_or_else(|| format!("--secret-env: expected the name of a variable that holds {field}"))?;
        values.insert(field.to_owned(), value);
    }
    for argument in secret_file {
        let (field, path) = split_field(argument);
        let text = if path == "-" {
            std::io::read_to_string(std::io::stdin())
        } else {
            std::fs::read_to_string(path)
        };
        let text = text.map_err(|error| format!("--secret-file: cannot read {field}: {error}"))?;
        if text.trim().is_empty() {
            return Err(format!("--secret-file: {field} is empty"));
        }
        values.insert(field.to_owned(), text);
    }
    Ok(values)
}

/// Splits `[FIELD=]SOURCE`.
fn split_field(argument: &str) -> (&str, &str) {
    let is_field = |name: &str| SECRET_FIELDS.contains(&name) || name == "access_key_id";
    argument.split_once('=').filter(|(field, _)| is_field(field)).unwrap_or((DEFAULT_SECRET, argument))
}

fn test_before_change(target: &AdminArgs, request: &ConnectionTestRequest) -> Result<ConnectionTest, String> {
    run_test(target, request)
        .map_err(|message| format!("{message}\nNothing was changed. --no-test skips this test."))
}

fn run_test(target: &AdminArgs, request: &ConnectionTestRequest) -> Result<ConnectionTest, String> {
    let result: ConnectionTest = parse_response(&post_json(target, providers::TEST_PATH, request)?)?;
    if result.is_ok { Ok(result) } else { Err(sanitize(&result.message)) }
}
