//! `tollgate apply`, `diff`, `get` and `delete`: manage resources through a node's admin API.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tollgate_admin_types::resources::{
    ChangeResult, ConfigProblem, DIFF_PATH, Location, PATH, ResourceList, ResourceStatus, WRITTEN_MEDIA_TYPE,
    is_kind,
};
use tollgate_config::{self as config, batches};
use tollgate_crds::{Loaded, ResourceSource, Severity, kinds};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::changes::{UNCHANGED, format_result};
use super::output::{align, cell, fetch, parse_response, print_result, sanitize};
use super::{fail, print};
use crate::settings::{AdminArgs, Apply, Delete, Diff, Get, Output};

const PAGE_RESOURCES: usize = 20_000;
/// The exit status of `diff` after an error. As with `kubectl diff`, 1 means that there are differences.
const DIFF_FAILED: u8 = 2;

pub(crate) fn apply(settings: &Apply) -> ExitCode {
    let query = query(&[("dry-run", settings.dry_run), ("take-over", settings.take_over)]);
    let loaded = match read(&settings.files, &|name| std::env::var(name).ok()) {
        Ok(loaded) => loaded,
        Err(message) => return fail(&message),
    };

    // `split` returns the indexes of the resources in each atomic change. It takes `None` for a deletion.
    let sizes: Vec<_> = loaded.iter().map(|one| (Some(one), batches::stored_bytes(one.source()))).collect();
    let parts = batches::split(&sizes);
    if parts.len() > 1 && !settings.in_parts {
        let count = loaded.len();
        let max_mib = batches::MAX_ATOMIC_BYTES >> 20;
        return fail(&format!(
            "nothing was changed: these {count} resources exceed the {max_mib} MiB of one atomic change; \
             pass --in-parts"
        ));
    }

    for (number, part) in (1..).zip(&parts) {
        if parts.len() > 1 {
            eprintln!("part {number} of {}", parts.len());
        }
        let printed = print_changes(send(
            &settings.target,
            Method::PUT,
            &format!("{PATH}{query}"),
            part.iter().map(|at| &loaded[*at]),
        ));
        if printed != ExitCode::SUCCESS {
            return if number > 1 {
                fail("the earlier parts are applied; run the command again to continue")
            } else {
                printed
            };
        }
    }
    ExitCode::SUCCESS
}

pub(crate) fn diff(Diff { files, prune, query_args }: &Diff) -> ExitCode {
    // `prune` says which stored resources count as deleted if the files lack them.
    let query = if *prune {
        "?prune=all"
    } else if files.iter().any(|path| path.is_dir()) {
        "?prune=directory"
    } else {
        ""
    };
    let response = read(files, &|name| std::env::var(name).ok())
        .and_then(|loaded| {
            send(&query_args.target, Method::POST, &format!("{DIFF_PATH}{query}"), loaded.iter())
        })
        .and_then(|text| Ok((parse_response::<ChangeResult>(&text)?, text)));
    let (mut result, text) = match response {
        Ok(parsed) => parsed,
        Err(message) => {
            fail(&message);
            return ExitCode::from(DIFF_FAILED);
        }
    };

    result.resources.retain(|change| change.action != UNCHANGED);
    if query_args.json {
        print(&format!("{text}\n"));
    } else {
        if !result.replaced_files.is_empty() {
            super::report(&format!(
                "compared as the new content of {}",
                sanitize(&result.replaced_files.join(", "))
            ));
        }
        print(&format_result(&result, ""));
    }
    if result.resources.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Builds a query string from only the flags that are set, because older nodes do not know all of them.
fn query(flags: &[(&str, bool)]) -> String {
    let enabled: Vec<String> =
        flags.iter().filter(|(_, enabled)| *enabled).map(|(name, _)| format!("{name}=true")).collect();
    if enabled.is_empty() { String::new() } else { format!("?{}", enabled.join("&")) }
}

pub(crate) fn delete(settings: &Delete) -> ExitCode {
    let query = query(&[("dry-run", settings.dry_run), ("take-over", settings.take_over)]);
    if !settings.files.is_empty() {
        // Only the names matter, so the providers' keys need not be set.
        let variable = |name: &str| match std::env::var(name) {
            Ok(value) => Some(value),
            Err(_) if name.ends_with("_KEY") || name.ends_with("_TOKEN") => Some(name.to_owned()),
            Err(_) => None,
        };
        let loaded = read(&settings.files, &variable);
        return print_changes(loaded.and_then(|loaded| {
            send(&settings.target, Method::DELETE, &format!("{PATH}{query}"), loaded.iter())
        }));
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
    if let Some(kind) = kind
        && !kinds().iter().any(|one| is_kind(kind, one.kind))
    {
        let names: Vec<&str> = kinds().iter().map(|one| one.kind).collect();
        return fail(&format!("unknown kind `{kind}`; expected one of {}", names.join(", ")));
    }

    let all = match (kind, name) {
        (Some(kind), Some(name)) => fetch(target, &path(target, kind, name)).map(|one| vec![one]),
        (Some(kind), None) => fetch_list(target, &format!("{PATH}?kind={}&", escape_segment(kind))),
        (None, _) => fetch_list(target, &format!("{PATH}?")),
    };
    let all = match all {
        Ok(all) => all,
        Err(message) => return fail(&message),
    };

    match output {
        Some(Output::Json) if name.is_some() => print(&format!("{:#}\n", all[0].object)),
        Some(Output::Json) => {
            let objects: Vec<&Value> = all.iter().map(|one| &one.object).collect();
            let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
            print(&format!("{list:#}\n"))
        }
        Some(Output::Yaml) => {
            let documents: Vec<String> = all.iter().map(|one| tollgate_crds::yaml_of(&one.object)).collect();
            print(&documents.join("---\n"))
        }
        Some(Output::Name) => {
            let line = |one: &ResourceStatus| format!("{} {}\n", one.kind, qualified_name(one));
            print(&all.iter().map(line).collect::<Vec<_>>().concat())
        }
        None => print(&format_resources(&all)),
    }
}

/// Formats the table of resources, followed by their problems.
fn format_resources(all: &[ResourceStatus]) -> String {
    let rows = all.iter().map(|one| json!([one.kind, one.namespace, one.name, one.source, one.status]));
    let table = align(&["KIND", "NAMESPACE", "NAME", "SOURCE", "STATUS"], rows);
    let problems: Vec<String> = all.iter().flat_map(|one| &one.problems).map(format_problem).collect();
    if problems.is_empty() { table } else { format!("{table}\n{}\n", problems.join("\n")) }
}

/// Fetches all pages of a list, and shows the progress on a terminal. `path` ends where a parameter can start.
fn fetch_list(target: &AdminArgs, path: &str) -> Result<Vec<ResourceStatus>, String> {
    let mut all: Vec<ResourceStatus> = Vec::new();
    for page in 1_usize.. {
        let mut response = fetch(target, &format!("{path}limit={PAGE_RESOURCES}&page={page}"));
        if response.is_err() && page == 1 {
            // Older nodes refuse these parameters.
            response = fetch(target, path.trim_end_matches(['?', '&']));
        }
        let ResourceList { resources, total, .. } = response?;

        all.extend(resources);
        if page * PAGE_RESOURCES >= total {
            break;
        }
        if std::io::stderr().is_terminal() {
            eprintln!("{} of {total} resources", all.len());
        }
    }
    // A resource that is created meanwhile moves another one to the next page, where it is listed a second time.
    all.dedup_by(|one, other| {
        one.kind == other.kind && one.namespace == other.namespace && one.name == other.name
    });
    Ok(all)
}

/// Loads resources from files and substitutes environment variables. Reports problems before any request is sent.
fn read(files: &[PathBuf], variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<Loaded>, String> {
    let mut loaded = Vec::new();
    let mut rejected = Vec::new();
    for file in config::read_files(files) {
        let name = file.path.display().to_string();
        let text = file.text.map_err(|reason| format!("{name}: {reason}"))?;
        let (of_file, problems) = tollgate_crds::parse(&name, &text, variable);
        loaded.extend(of_file);
        // `server_list` has the problems of an `mcpServers` file.
        for problem in problems.into_iter().chain(file.server_list.into_iter().flatten()) {
            match problem.severity {
                Severity::Rejected => rejected.push(format!("\n{problem}")),
                Severity::Ignored => super::report(&problem.to_string()),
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

fn send<'a>(
    target: &AdminArgs,
    method: Method,
    path: &str,
    resources: impl Iterator<Item = &'a Loaded>,
) -> Result<String, String> {
    let written: Vec<&ResourceSource> = resources.map(Loaded::source).collect();
    let body = serde_json::to_vec(&written).map_err(|error| error.to_string())?;
    let body = RequestBody { content_type: WRITTEN_MEDIA_TYPE, body: body.into() };
    call_admin_with_body(target, method, path, Some(body))
}

/// Prints the warnings and the action taken for each resource.
pub(super) fn print_changes(response: Result<String, String>) -> ExitCode {
    print_result(
        response.and_then(|text| parse_response(&text)).map(|result: ChangeResult| {
            format_result(&result, if result.dry_run { " (dry run)" } else { "" })
        }),
    )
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

fn qualified_name(ResourceStatus { namespace, name, .. }: &ResourceStatus) -> String {
    if namespace.is_empty() { name.clone() } else { format!("{namespace}/{name}") }
}

fn format_problem(ConfigProblem { resource, field, value, expected, at, .. }: &ConfigProblem) -> String {
    let location = match at {
        Some(Location { file, line }) => format!("{}:{line}: ", cell(file)),
        None => String::new(),
    };
    let field = if field.is_empty() { String::new() } else { format!("{field}: ") };
    let got = if value.is_empty() { String::new() } else { format!(", got {value}") };
    format!("{location}{resource}: {field}expected {expected}{got}")
}

/// Percent-encodes a path segment.
fn escape_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
