//! `tollgate apply`, `get` and `delete`: manage resources through a node's admin API.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tollgate_crds::{Loaded, ResourceSource, Severity, kinds};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::fail;
use super::inspect::{format_value, print, table};
use crate::admin::resources::{PATH, WRITTEN_MEDIA_TYPE, is_kind};
use crate::config;
use crate::settings::{AdminArgs, Apply, Delete, Get, Output};

pub(crate) fn apply(settings: &Apply) -> ExitCode {
    let query = query(&[("dry-run", settings.dry_run), ("take-over", settings.take_over)]);
    let sent = read(&settings.files).and_then(|loaded| send(&settings.ask, (Method::PUT, &query), &loaded));
    match sent {
        Ok(response) => print_changes(&response),
        Err(message) => fail(&message),
    }
}

/// Builds a query string from only the flags that are set, because older nodes do not know all of them.
fn query(flags: &[(&str, bool)]) -> String {
    let enabled: Vec<String> =
        flags.iter().filter(|(_, enabled)| *enabled).map(|(name, _)| format!("{name}=true")).collect();
    if enabled.is_empty() { String::new() } else { format!("?{}", enabled.join("&")) }
}

pub(crate) fn delete(settings: &Delete) -> ExitCode {
    let query = query(&[("take-over", settings.take_over)]);
    let response = if settings.files.is_empty() {
        match settings.kind_and_name() {
            Some((kind, name)) => {
                let path = path(&settings.ask, kind, name) + &query;
                call_admin_with_body(&settings.ask, Method::DELETE, &path, None)
            }
            None => return fail("expected KIND NAME, or files after -f"),
        }
    } else {
        read(&settings.files).and_then(|loaded| send(&settings.ask, (Method::DELETE, &query), &loaded))
    };
    match response {
        Ok(response) => print_changes(&response),
        Err(message) => fail(&message),
    }
}

pub(crate) fn get(settings: &Get) -> ExitCode {
    let Get { ask: target, kind, name, output } = settings;
    if let Some(kind) = kind.as_ref().filter(|kind| !kinds().iter().any(|one| is_kind(kind, one.kind))) {
        let names: Vec<&str> = kinds().iter().map(|one| one.kind).collect();
        return fail(&format!("unknown kind `{kind}`; expected one of {}", names.join(", ")));
    }
    let result = match (kind, name) {
        (Some(kind), Some(name)) => call_admin(target, Method::GET, &path(target, kind, name)),
        (Some(kind), None) => {
            call_admin(target, Method::GET, &format!("{PATH}?kind={}", escape_segment(kind)))
        }
        (None, _) => call_admin(target, Method::GET, PATH),
    };
    let response: Value = match result.and_then(|text| parse_response(&text)) {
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
            let names: Vec<String> = all
                .iter()
                .map(|one| format!("{} {}\n", format_value(&one["kind"]), qualified_name(one)))
                .collect();
            print(&names.concat())
        }
        None => {
            let problems = all.iter().flat_map(|one| one["problems"].as_array().into_iter().flatten());
            let problems: Vec<String> = problems.map(|one| format!("\n{}", format_problem(one))).collect();
            let problems = problems.concat();
            let columns = [
                ("KIND", "kind"),
                ("NAMESPACE", "namespace"),
                ("NAME", "name"),
                ("SOURCE", "source"),
                ("STATUS", "status"),
            ];
            print(&format!(
                "{}{problems}{}",
                table(&Value::from(all), &columns),
                if problems.is_empty() { "" } else { "\n" }
            ))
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
        for problem in problems {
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

fn send(target: &AdminArgs, (method, query): (Method, &str), loaded: &[Loaded]) -> Result<String, String> {
    let written: Vec<&ResourceSource> = loaded.iter().map(Loaded::source).collect();
    let body = serde_json::to_vec(&written).map_err(|error| error.to_string())?;
    call_admin_with_body(
        target,
        method,
        &format!("{PATH}{query}"),
        Some(RequestBody { content_type: WRITTEN_MEDIA_TYPE, body: body.into() }),
    )
}

/// Prints the warnings and the action taken for each resource.
fn print_changes(response: &str) -> ExitCode {
    let response = match parse_response(response) {
        Ok(response) => response,
        Err(message) => return fail(&message),
    };
    for warning in response["warnings"].as_array().into_iter().flatten() {
        eprintln!("{}", format_value(warning));
    }
    let suffix = if response["dry_run"] == true { " (dry run)" } else { "" };
    let lines = response["resources"].as_array().into_iter().flatten();
    let lines = lines
        .map(|one| format!("{} {}{suffix}\n", format_value(&one["resource"]), format_value(&one["action"])));
    print(&lines.collect::<String>())
}

fn parse_response(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("expected JSON from the admin API: {error}"))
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
    let parts: BTreeMap<&str, &str> = ["resource", "field", "value", "expected"]
        .into_iter()
        .map(|name| (name, one[name].as_str().unwrap_or_default()))
        .collect();
    let field = if parts["field"].is_empty() { String::new() } else { format!("{}: ", parts["field"]) };
    let got = if parts["value"].is_empty() { String::new() } else { format!(", got {}", parts["value"]) };
    format!("{location}{}: {field}expected {}{got}", parts["resource"], parts["expected"])
}

/// Percent-encodes a path segment.
fn escape_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
