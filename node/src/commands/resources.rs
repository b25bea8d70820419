//! `tollgate apply`, `diff` and `delete`: manage resources through a node's admin API.

use std::path::PathBuf;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tollgate_admin_types::resources::{ChangeResult, DIFF_PATH, PATH, WRITTEN_MEDIA_TYPE};
use tollgate_config::{self as config, batches};
use tollgate_crds::{Loaded, ResourceSource, Severity};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::changes::{UNCHANGED, format_result};
use super::output::{parse_response, print_result, sanitize};
use super::{fail, print};
use crate::settings::{AdminArgs, Apply, Delete, Diff};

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
            super::report(&format!("tollgate: {message}"));
            return ExitCode::from(DIFF_FAILED);
        }
    };

    result.resources.retain(|change| change.action != UNCHANGED);
    let printed = if query_args.json {
        print(&format!("{text}\n"))
    } else {
        if !result.replaced_files.is_empty() {
            super::report(&format!(
                "compared as the new content of {}",
                sanitize(&result.replaced_files.join(", "))
            ));
        }
        print(&format_result(&result, ""))
    };
    if printed != ExitCode::SUCCESS {
        return ExitCode::from(DIFF_FAILED);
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
pub(super) fn path(target: &AdminArgs, kind: &str, name: &str) -> String {
    let (namespace, bare) = name.split_once('/').unwrap_or(("default", name));
    let cluster_scoped = format!("{PATH}/{}/{}", escape_segment(kind), escape_segment(bare));
    // Only the node knows which kinds are cluster-scoped.
    if !name.contains('/') && call_admin(target, Method::GET, &cluster_scoped).is_ok() {
        return cluster_scoped;
    }
    format!("{PATH}/{}/{}/{}", escape_segment(kind), escape_segment(namespace), escape_segment(bare))
}

/// Percent-encodes a path segment.
pub(super) fn escape_segment(text: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}
