//! `tollgate apply`, `get` and `delete`: manage resources through a node's admin API.

use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tollgate_admin::resources::{PATH, WRITTEN_MEDIA_TYPE, is_kind};
use tollgate_config as config;
use tollgate_crds::{Loaded, ResourceSource, Severity, kinds};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::fail;
use super::inspect::{format_value, items, parse_response, print, print_result, table};
use crate::settings::{AdminArgs, Apply, Delete, Get, Output};

pub(crate) fn apply(settings: &Apply) -> ExitCode {
    let query = query(&[("dry-run", settings.dry_run), ("take-over", settings.take_over)]);
    print_changes(send(&settings.target, Method::PUT, &query, &settings.files))
}

/// Builds a query string from only the flags that are set, because older nodes do not know all of them.
fn query(flags: &[(&str, bool)]) -> String {
    let enabled: Vec<String> =
        flags.iter().filter(|(_, enabled)| *enabled).map(|(name, _)| format!("{name}=true")).collect();
    if enabled.is_empty() { String::new() } else { format!("?{}", enabled.join("&")) }
}

pub(crate) fn delete(settings: &Delete) -> ExitCode {
    let query = query(&[("take-over", settings.take_over)]);
    if !settings.files.is_empty() {
        return print_changes(send(&settings.target, Method::DELETE, &query, &settings.files));
    }
    let (Some(kind), Some(name)) = (&settings.kind, &settings.name) else {
        return fail("expected KIND NAME, or files after -f");
    };
    print_changes(call_admin(
        &settings.target,
        Method::DELETE,
        &(path(&settings.target, kind, name) + &query),
    ))
}

pub(crate) fn get(settings: &Get) -> ExitCode {
    let Get { target, kind, name, output } = settings;
    if let Some(kind) = kind.as_ref().filter(|kind| !kinds().iter().any(|one| is_kind(kind, one.kind))) {
        let names: Vec<&str> = kinds().iter().map(|one| one.kind).collect();
        return fail(&format!("unknown kind `{kind}`; expected one of {}", names.join(", ")));
    }
    let path = match (kind, name) {
        (Some(kind), Some(name)) => path(target, kind, name),
        (Some(kind), None) => format!("{PATH}?kind={}", escape_segment(kind)),
        (None, _) => PATH.to_owned(),
    };
    let response = match call_admin(target, Method::GET, &path).and_then(|text| parse_response(&text)) {
        Ok(response) => response,
        Err(message) => return fail(&message),
    };
    let all = response["resources"].as_array().cloned().unwrap_or_else(|| vec![response]);
    match output {
        Some(Output::Json) if name.is_some() => print(&format!("{:#}\n", all[0]["object"])),
        Some(Output::Json) => {
            let objects: Vec<&Value> = all.iter().map(|one| &one["object"]).collect();
            let list = serde_json::json!({"apiVersion": "v1", "kind": "List", "items": objects});
            print(&format!("{list:#}\n"))
        }
        Some(Output::Yaml) => {
            let documents: Vec<String> =
                all.iter().map(|one| tollgate_crds::yaml_of(&one["object"])).collect();
            print(&documents.join("---\n"))
        }
        Some(Output::Name) => {
            let line = |one: &Value| format!("{} {}\n", format_value(&one["kind"]), qualified_name(one));
            print(&all.iter().map(line).collect::<Vec<_>>().concat())
        }
        None => {
            let problems = all.iter().flat_map(|one| items(&one["problems"]));
            let problems: Vec<String> = problems.map(|one| format!("\n{}", format_problem(one))).collect();
            let end = if problems.is_empty() { "" } else { "\n" };
            let columns = [
                ("KIND", "kind"),
                ("NAMESPACE", "namespace"),
                ("NAME", "name"),
                ("SOURCE", "source"),
                ("STATUS", "status"),
            ];
            print(&format!("{}{}{end}", table(&Value::from(all), &columns), problems.concat()))
        }
    }
}

/// Loads resources from files and substitutes environment variables. Reports problems before any request is sent.
fn read(files: &[PathBuf]) -> Result<Vec<Loaded>, String> {
    let (mut loaded, mut rejected) = (Vec::new(), Vec::new());
    for file in config::read_files(files) {
        let name = file.path.display().to_string();
        let text = file.text.map_err(|reason| format!("{name}: {reason}"))?;
        let (of_file, problems) = tollgate_crds::parse(&name, &text, &|name| std::env::var(name).ok());
        loaded.extend(of_file);
        for problem in problems.into_iter().chain(file.server_list.into_iter().flatten()) {
            match problem.severity {
                Severity::Rejected => rejected.push(format!("\n{problem}")),
                Severity::NotHonoured => eprintln!("{problem}"),
            }
        }
    }
    if !rejected.is_empty() {
        return Err(format!("nothing was changed, because of these problems:{}", rejected.concat()));
    }
    if loaded.is_empty() {
        let named: Vec<String> = files.iter().map(|path| path.display().to_string()).collect();
        return Err(format!("no resources found in {}", named.join(", ")));
    }
    Ok(loaded)
}

/// Sends the resources that `files` define.
fn send(target: &AdminArgs, method: Method, query: &str, files: &[PathBuf]) -> Result<String, String> {
    let loaded = read(files)?;
    let written: Vec<&ResourceSource> = loaded.iter().map(Loaded::source).collect();
    let body = serde_json::to_vec(&written).map_err(|error| error.to_string())?;
    let body = RequestBody { content_type: WRITTEN_MEDIA_TYPE, body: body.into() };
    call_admin_with_body(target, method, &format!("{PATH}{query}"), Some(body))
}

/// Prints the warnings and the action taken for each resource.
pub(super) fn print_changes(response: Result<String, String>) -> ExitCode {
    print_result(response.and_then(|text| parse_response(&text)).map(|response| {
        for warning in items(&response["warnings"]) {
            eprintln!("{}", format_value(warning));
        }
        let suffix = if response["dry_run"] == true { " (dry run)" } else { "" };
        let lines = items(&response["resources"]).map(|one| {
            format!("{} {}{suffix}\n", format_value(&one["resource"]), format_value(&one["action"]))
        });
        lines.collect::<Vec<_>>().concat()
    }))
}

/// Returns a resource's API path. `name` is `NAMESPACE/NAME`, a name in the `default` namespace, or a cluster-scoped
/// name.
fn path(target: &AdminArgs, kind: &str, name: &str) -> String {
    let (namespace, bare) = name.split_once('/').unwrap_or(("default", name));
    let cluster_scoped = format!("{PATH}/{}/{}", escape_segment(kind), escape_segment(bare));
    // Only the node knows which kinds are cluster-scoped.
    if !name.contains('/') && call_admin(target, Method::GET, &cluster_scoped).is_ok() {
        return cluster_scoped;
    }
    format!("{PATH}/{}/{}/{}", escape_segment(kind), escape_segment(namespace), escape_segment(bare))
}

fn qualified_name(one: &Value) -> String {
    match one["namespace"].as_str() {
        None | Some("") => format_value(&one["name"]),
        Some(namespace) => format!("{namespace}/{}", format_value(&one["name"])),
    }
}

fn format_problem(one: &Value) -> String {
    let at = &one["at"];
    let location = if at.is_null() {
        String::new()
    } else {
        format!("{}:{}: ", format_value(&at["file"]), format_value(&at["line"]))
    };
    let [resource, field, value, expected] =
        ["resource", "field", "value", "expected"].map(|name| one[name].as_str().unwrap_or_default());
    let field = if field.is_empty() { String::new() } else { format!("{field}: ") };
    let got = if value.is_empty() { String::new() } else { format!(", got {value}") };
    format!("{location}{resource}: {field}expected {expected}{got}")
}

/// Percent-encodes a path segment.
fn escape_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
