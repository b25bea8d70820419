//! `tollgate prices`: imports model prices and sets the fallback price. Both commands create PriceLists through the
//! admin API, so syncing a node's files or Kubernetes does not delete these lists.

use std::fs::File;
use std::io::Read as _;
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tollgate_admin_types::resources::{PATH, ResourceList, ResourceStatus};
use tollgate_config::entry::MAX_ENTRY_BYTES;
use tollgate_crds::catalog::{Catalog, Changes, Import};
use tollgate_runtime::clock;

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::output::{parse_response_of, print_result};
use super::resources::print_changes;
use crate::settings::{AdminArgs, FallbackArgs, ImportArgs, PricesCommand};

const MAX_SOURCE_BYTES: usize = 64 << 20;
const DOWNLOAD_TIMEOUT: Duration = Duration::from_mins(2);
/// The maximum number of entries that the PriceList schema allows.
const MAX_LIST_ENTRIES: usize = 1_024;
/// The store escapes a list's text, which can double its size.
const MAX_LIST_BYTES: usize = MAX_ENTRY_BYTES / 3;
const IMPORTED_PREFIX: &str = "imported-";
const FALLBACK_NAME: &str = "fallback";
/// An entry that has no effect, because it repeats the built-in catalog. It replaces the entries of a list that is no
/// longer needed, because a list cannot be empty and an apply request cannot delete a resource.
const NEUTRAL_ENTRY: &str = r#"{"models":["tollgate-demo"],"hiddenReasoning":false}"#;

pub(crate) fn run(command: &PricesCommand) -> ExitCode {
    match command {
        PricesCommand::Import(args) => print_result(import(args)),
        PricesCommand::Fallback(args) => print_changes(fallback(args)),
    }
}

/// Returns the report to print.
fn import(ImportArgs { source, dry_run, target }: &ImportArgs) -> Result<String, String> {
    let today = clock::now().strftime("%Y-%m-%d").to_string();
    let new = read(source).and_then(|bytes| parse(&bytes, &today));
    let new = new.map_err(|reason| format!("{source}: {reason}"))?;

    let lists = price_lists(target)?;
    let imported = lists.iter().filter(|list| imported_name(list).is_some());
    let entries = imported.filter_map(|list| list.object["spec"]["prices"].as_array()).flatten();
    let mut catalog = Catalog::from_entries(&entries.cloned().collect::<Vec<_>>(), &today);
    let drops_built_in = lists.iter().any(|list| list.object["spec"]["builtIn"] == "Drop");
    let built_in = if drops_built_in { Catalog::default() } else { Catalog::built_in(&today) };
    // `catalog` has the prices of earlier imports, and the new ones are merged into it.
    let Changes { added, changed, unchanged } = catalog.update(new.catalog, &built_in);

    let outcome = if added.is_empty() && changed.is_empty() {
        "nothing changed"
    } else if *dry_run {
        "dry run: nothing was applied"
    } else {
        apply(target, manifests(&catalog, &lists))?;
        "applied"
    };

    let lines = added.iter().map(|line| format!("added {line}\n"));
    let lines: Vec<String> = lines.chain(changed.iter().map(|line| format!("changed {line}\n"))).collect();
    Ok(format!(
        "{}{} added, {} changed, {unchanged} unchanged; skipped {} of other vendors and {} without usable token prices\n{outcome}\n",
        lines.concat(),
        added.len(),
        changed.len(),
        new.other_vendors,
        new.unsupported,
    ))
}

/// Returns the admin API's response.
fn fallback(FallbackArgs { input, output, target }: &FallbackArgs) -> Result<String, String> {
    let is_other =
        |list: &ResourceStatus| local_name(list) == Some(FALLBACK_NAME) && !has_layer(list, "Fallback");
    if price_lists(target)?.iter().any(is_other) {
        return Err(format!(
            "PriceList default/{FALLBACK_NAME} exists without `layer: Fallback`; rename it first"
        ));
    }
    let entry = json!({"models": ["*"], "perMillionTokens": {"input": input, "output": output}});
    apply(target, manifest(FALLBACK_NAME, "Fallback", &[entry.to_string()]))
}

fn read(source: &str) -> Result<Bytes, String> {
    if source.starts_with("http://") || source.starts_with("https://") {
        return download(source);
    }
    let mut bytes = Vec::new();
    // One byte more than the limit shows whether the input exceeds it.
    let limit = MAX_SOURCE_BYTES as u64 + 1;
    let result = if source == "-" {
        std::io::stdin().take(limit).read_to_end(&mut bytes)
    } else {
        File::open(source).and_then(|file| file.take(limit).read_to_end(&mut bytes))
    };
    if result.map_err(|error| error.to_string())? > MAX_SOURCE_BYTES {
        return Err(format!("the input is too large: the limit is {MAX_SOURCE_BYTES} bytes"));
    }
    Ok(bytes.into())
}

fn download(url: &str) -> Result<Bytes, String> {
    let runtime = tollgate_upstream::outbound::runtime()?;
    let body = async {
        tokio::time::timeout(DOWNLOAD_TIMEOUT, tollgate_upstream::download(url, MAX_SOURCE_BYTES)).await
    };
    runtime
        .block_on(body)
        .map_err(|_elapsed| format!("the download did not finish within {DOWNLOAD_TIMEOUT:?}"))?
}

fn parse(bytes: &[u8], today: &str) -> Result<Import, String> {
    let text = std::str::from_utf8(bytes)
        .map_err(|error| format!("expected uncompressed JSON in UTF-8: {error}"))?;
    // U+FEFF is a byte order mark.
    if text.trim_start_matches('\u{feff}').trim_start().starts_with('<') {
        return Err("expected JSON, got an HTML page; use the URL of the raw file".to_owned());
    }
    Import::read(text, today)
}

/// The cluster's PriceLists, as the admin API lists them.
fn price_lists(target: &AdminArgs) -> Result<Vec<ResourceStatus>, String> {
    let text = call_admin(target, Method::GET, &format!("{PATH}?kind=PriceList"))?;
    Ok(parse_response_of::<ResourceList>(target, &text)?.resources)
}

/// The name of a list in the namespace that these commands write to.
fn local_name(list: &ResourceStatus) -> Option<&str> {
    if list.namespace == "default" { Some(&list.name) } else { None }
}

/// The name of a list that an import wrote.
fn imported_name(list: &ResourceStatus) -> Option<&str> {
    let name = local_name(list)?;
    let is_numbered = name.strip_prefix(IMPORTED_PREFIX)?.parse::<usize>().is_ok();
    (is_numbered && has_layer(list, "Catalog")).then_some(name)
}

fn has_layer(list: &ResourceStatus, layer: &str) -> bool {
    list.object["spec"]["layer"] == layer
}

/// The lists that hold `catalog`. They replace all imported lists among `existing`, and no others.
fn manifests(catalog: &Catalog, existing: &[ResourceStatus]) -> String {
    let imported: Vec<String> = existing.iter().filter_map(imported_name).map(str::to_owned).collect();
    let mut lists = split(catalog.to_entries());
    // Imported lists that are no longer needed are overwritten with the neutral entry.
    lists.resize(lists.len().max(imported.len()), vec![NEUTRAL_ENTRY.to_owned()]);
    // New lists get the lowest numbers that are free. This range has enough even if every existing list uses one.
    let unused = (1..=existing.len() + lists.len())
        .map(|number| format!("{IMPORTED_PREFIX}{number}"))
        .filter(|name| existing.iter().all(|list| local_name(list) != Some(name.as_str())));
    let names = imported.into_iter().chain(unused);
    names.zip(&lists).map(|(name, entries)| manifest(&name, "Catalog", entries)).collect()
}

/// Distributes the entries of each model over lists. One model's entries stay together and in order.
fn split(models: Vec<Vec<String>>) -> Vec<Vec<String>> {
    let mut lists = Vec::<Vec<String>>::new();
    let mut list_bytes = 0;
    for entries in models {
        let bytes: usize = entries.iter().map(String::len).sum();
        list_bytes += bytes;
        match lists.last_mut() {
            Some(list) if list.len() + entries.len() <= MAX_LIST_ENTRIES && list_bytes <= MAX_LIST_BYTES => {
                list.extend(entries);
            }
            Some(_) | None => {
                lists.push(entries);
                list_bytes = bytes;
            }
        }
    }
    lists
}

/// A PriceList as a YAML document. Each entry is one line of JSON.
fn manifest(name: &str, layer: &str, entries: &[String]) -> String {
    let head = "---\napiVersion: tollgate.dev/v1alpha1\nkind: PriceList";
    let entries = entries.join("\n  - ");
    format!("{head}\nmetadata: {{name: {name}}}\nspec:\n  layer: {layer}\n  prices:\n  - {entries}\n")
}

fn apply(target: &AdminArgs, yaml: String) -> Result<String, String> {
    let body = RequestBody { content_type: "application/yaml", body: yaml.into() };
    call_admin_with_body(target, Method::PUT, PATH, Some(body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_respect_the_limits_and_keep_models_together() {
        let third = MAX_LIST_BYTES / 3;
        #[rustfmt::skip]
        let rows = [
            // models, entries of each, bytes of each entry, entries of each list
            (1_025, 1, 1,     vec![1_024, 1]),
            (342,   3, 1,     vec![1_023, 3]),
            (7,     1, third, vec![3, 3, 1]),
        ];
        for (models, entries, bytes, want) in rows {
            let lists = split(vec![vec!["x".repeat(bytes); entries]; models]);
            assert_eq!(lists.iter().map(Vec::len).collect::<Vec<_>>(), want);
        }
    }

    #[test]
    fn all_imported_lists_are_replaced_and_no_others() {
        let list = |name: &str, layer: &str| ResourceStatus {
            namespace: "default".to_owned(),
            name: name.to_owned(),
            object: json!({"spec": {"layer": layer}}),
            ..ResourceStatus::default()
        };
        let entry = json!({"vendor": "openai", "models": ["a"], "perMillionTokens": {"input": "1"}});
        let catalog = Catalog::from_entries(&[entry], "2026-01-01");
        #[rustfmt::skip]
        let rows = [
            (vec![list("imported-1", "Override")],                               vec!["imported-2"]),
            (vec![list("imported-old", "Catalog")],                              vec!["imported-1"]),
            (vec![list("imported-1", "Catalog"), list("imported-3", "Catalog")], vec!["imported-1", "imported-3"]),
        ];
        for (existing, want) in rows {
            let (loaded, problems) = tollgate_crds::parse_as_is("api", &manifests(&catalog, &existing));
            assert!(problems.is_empty(), "{problems:?}");
            assert_eq!(loaded.iter().map(|list| list.name.name.as_str()).collect::<Vec<_>>(), want);
        }
    }
}
