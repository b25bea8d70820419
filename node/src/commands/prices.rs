//! `tollgate prices`: lists, sets and imports the prices of models. The commands create PriceLists through the admin
//! API, so syncing a node's files or Kubernetes does not delete these lists.

use std::fs::File;
use std::io::Read as _;
use std::process::ExitCode;
use tollgate_admin_types::limits::AmountText;
use tollgate_admin_types::prices::{self, ModelPrice, ModelPrices, PriceForm};

use bytes::Bytes;
use http::Method;
use serde_json::json;
use tollgate_admin::prices::{DOWNLOAD_TIMEOUT, MAX_LIST_BYTES, today};
use tollgate_admin_types::resources::{PATH, ResourceList, ResourceStatus};
use tollgate_crds::catalog::lists::{self, MAX_SOURCE_BYTES, RulesUpdate, StoredList, Trust, Update};
use tollgate_crds::catalog::{Changes, Import};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::output::{align, escape_query, parse_response_of, print_result, show};
use super::resources::print_changes;
use crate::settings::{AdminArgs, FallbackArgs, ImportArgs, PricesCommand, SetPriceArgs};

const FALLBACK_NAME: &str = "fallback";

pub(crate) fn run(command: &PricesCommand) -> ExitCode {
    match command {
        PricesCommand::List { search, query_args } => show(
            query_args,
            &format!("{}?search={}", prices::PATH, escape_query(&search.join(" "))),
            format_prices,
        ),
        PricesCommand::Set(args) => print_result(set(args)),
        PricesCommand::Import(args) => print_result(import(args)),
        PricesCommand::Fallback(args) => print_changes(fallback(args)),
    }
}

fn format_prices(list: &ModelPrices) -> String {
    let rows =
        list.prices.iter().map(|ModelPrice { model, backend, source, input, cached_input, output }| {
            json!([model, backend, input, cached_input, output, source.as_deref().unwrap_or("no price")])
        });
    align(&["MODEL", "BACKEND", "INPUT", "CACHED INPUT", "OUTPUT", "SOURCE"], rows)
}

fn set(
    SetPriceArgs { model, input, cached_input, output, backend, form, target }: &SetPriceArgs,
) -> Result<String, String> {
    let price = PriceForm {
        model: model.clone(),
        backend: backend.clone(),
        input: AmountText::Text(input.clone()),
        cached_input: cached_input.clone().map(AmountText::Text),
        output: AmountText::Text(output.clone()),
    };
    super::forms::submit(target, form, prices::PATH, &price)
}

/// Returns the report to print.
fn import(ImportArgs { source, dry_run, rules, target }: &ImportArgs) -> Result<String, String> {
    let today = today();
    let of_source = |reason| format!("{source}: {reason}");
    let bytes = read(source).map_err(of_source)?;
    let new = Import::from_bytes(&bytes, &today).map_err(of_source)?;

    let stored = price_lists(target)?;
    let new_rules = if *rules {
        lists::update_rules(&bytes, &stored, MAX_LIST_BYTES).map_err(of_source)?
    } else {
        RulesUpdate::default()
    };
    let Update { changes: Changes { added, changed, unchanged }, manifests, .. } =
        lists::update(new.catalog, &stored, Trust::AllChanges, &today, MAX_LIST_BYTES);
    let manifests: String = manifests.into_iter().chain(new_rules.manifests).collect();
    if !manifests.is_empty() && !dry_run {
        apply(target, manifests)?;
    }
    let outcome = if added.is_empty() && changed.is_empty() && new_rules.changes.is_empty() {
        "nothing changed"
    } else if *dry_run {
        "dry run: nothing was applied"
    } else {
        "applied"
    };

    let lines = added.iter().map(|line| format!("added {line}\n"));
    let lines = lines.chain(changed.iter().map(|line| format!("changed {line}\n")));
    let lines: Vec<String> = lines.chain(new_rules.changes.iter().map(|line| format!("{line}\n"))).collect();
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
        |list: &StoredList| list.local_name() == Some(FALLBACK_NAME) && !list.has_layer("Fallback");
    if price_lists(target)?.iter().any(is_other) {
        return Err(format!(
            "PriceList default/{FALLBACK_NAME} exists without `layer: Fallback`; rename it first"
        ));
    }
    let entry = json!({"models": ["*"], "perMillionTokens": {"input": input, "output": output}});
    apply(target, lists::manifest(&json!({"name": FALLBACK_NAME}), "Fallback", &[entry.to_string()]))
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

/// The cluster's PriceLists, as the admin API lists them.
fn price_lists(target: &AdminArgs) -> Result<Vec<StoredList>, String> {
    let text = call_admin(target, Method::GET, &format!("{PATH}?kind=PriceList"))?;
    let list = |ResourceStatus { namespace, name, object, .. }| StoredList { namespace, name, object };
    Ok(parse_response_of::<ResourceList>(target, &text)?.resources.into_iter().map(list).collect())
}

fn apply(target: &AdminArgs, yaml: String) -> Result<String, String> {
    let body = RequestBody { content_type: "application/yaml", body: yaml.into() };
    call_admin_with_body(target, Method::PUT, PATH, Some(body))
}
