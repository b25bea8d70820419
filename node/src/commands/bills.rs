//! Asks the node to compare providers' bills with the ledger, for `tollgate reconcile` and `tollgate statement`.
//!
//! A bill comes from a billing *export* (a file that this command reads and uploads), or from a BillingAccount that is
//! configured on the node. If both are compared, the two responses are merged.

use std::collections::BTreeSet;

use http::Method;
use jiff::ToSpan as _;
use jiff::civil::Date;
use jiff::tz::Offset;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_admin_types::reconciliation::{Exports, Reconciliation};
use tollgate_admin_types::resources;
use tollgate_crds::BillRule;
use tollgate_finance::focus::{self, Export, Options};
use tollgate_finance::reconcile::invoice::day_of;
use tollgate_finance::reconcile::report::AccountReport;

use super::admin_client::{RequestBody, call_admin, call_admin_with_body, post_json};
use super::output::{print_warning, sanitize, warn_of_missing_regions};
use super::report;
use crate::settings::{AdminArgs, InvoiceArgs, TimeRange};

const PATH: &str = "/v1/ledger/reconciliation";

/// The time that is compared.
pub(super) enum Period {
    /// The invoice of the month that starts on this day.
    Month(Date),
    Days(TimeRange),
}

/// The UTC days of the month that starts on `first`.
pub(super) fn days_of_month(first: Date) -> TimeRange {
    let end = first.saturating_add(1.month());
    TimeRange { since: Some(first.to_string()), until: Some(end.to_string()), time_zone: None }
}

/// Compares the exports and the BillingAccounts. Returns the node's JSON and its parsed form.
pub(super) fn compare(
    target: &AdminArgs,
    invoice: &InvoiceArgs,
    period: &Period,
) -> Result<(String, Reconciliation), String> {
    let InvoiceArgs { files, account, backend, .. } = invoice;
    if files.is_empty() && backend.is_some() {
        return Err("--backend needs a billing export; a BillingAccount names its backends itself".to_owned());
    }

    let mut responses = Vec::new();
    if !files.is_empty() {
        responses.push(compare_exports(target, invoice, period)?);
    }
    if files.is_empty() || account.is_some() {
        let filter = [("account", account)];
        let query = match period {
            Period::Month(first) => days_of_month(*first).query(&filter),
            Period::Days(times) => times.query(&filter),
        };
        responses.push(call_admin(target, Method::GET, &format!("{PATH}?{query}"))?);
    }

    let invalid = |error| format!("invalid admin API response: {error}");
    let text = match <[String; 2]>::try_from(responses) {
        Ok(both) => merge(&both).map_err(invalid)?,
        Err(only) => only.concat(),
    };
    let parsed = serde_json::from_str(&text).map_err(invalid)?;
    Ok((text, parsed))
}

fn compare_exports(target: &AdminArgs, invoice: &InvoiceArgs, period: &Period) -> Result<String, String> {
    let filter = [("backend", &invoice.backend)];
    let (month, query) = match period {
        // The query has no time range, because the days are taken from the rows of that month's invoice.
        Period::Month(first) => {
            let start = Offset::UTC.to_timestamp((*first).into()).map_err(|error| error.to_string())?;
            (Some(day_of(start)), TimeRange { since: None, until: None, time_zone: None }.query(&filter))
        }
        Period::Days(times) => (None, times.query(&filter)),
    };
    let options =
        Options { month, rates: invoice.rate.iter().cloned().collect(), amortizes: !invoice.no_amortize };
    let mut exports = focus::read(&invoice.files, &options)?;

    let unused = apply_aliases(&mut exports, &invoice.model);
    if let Some(text) = unused.first() {
        let message = format!("--model: no charge for a model has `{text}` in its name");
        if invoice.save {
            return Err(format!("{message}; nothing was saved"));
        }
        print_warning(&message);
    }
    let response = post_exports(target, &format!("{PATH}?{query}"), Exports { exports })?;
    if invoice.save {
        save_aliases(target, &invoice.model)?;
    }
    Ok(response)
}

/// Uploads the exports. If an older node refuses a field, sends them again without the newer fields.
fn post_exports(target: &AdminArgs, path: &str, mut body: Exports) -> Result<String, String> {
    match post_json(target, path, &body) {
        Err(message) if message.contains("unknown field") => {
            print_warning(
                "the node has an older version, which recognizes fewer names and divides a bill as a whole",
            );
            body.exports.iter_mut().for_each(|export| export.invoice.drop_newer_fields());
            body.exports.retain(|export| !export.invoice.lines.is_empty());
            post_json(target, path, &body)
        }
        result => result,
    }
}

/// Applies `--model`. Each alias is a text in the name of a charge, and the model that it stands for. Returns the texts
/// that were not used.
fn apply_aliases(exports: &mut [Export], aliases: &[(String, String)]) -> BTreeSet<String> {
    let rule = |(text, model): &(String, String)| BillRule {
        contains: text.clone(),
        model: Some(model.clone()),
        ..BillRule::default()
    };
    let rules: Vec<BillRule> = aliases.iter().map(rule).collect();
    let mut unused: BTreeSet<String> = rules.iter().map(|rule| rule.contains.clone()).collect();
    for line in exports.iter_mut().flat_map(|export| &mut export.invoice.lines) {
        if let Some(rule) = line.apply_first(&rules) {
            unused.remove(&rule.contains);
        }
    }
    unused
}

/// Stores one BillMapping per alias. Its name depends only on the text, so saving a text again replaces its model.
fn save_aliases(target: &AdminArgs, aliases: &[(String, String)]) -> Result<(), String> {
    let name = |text: &str| format!("saved-{}", hex::encode(&digest(&SHA256, text.as_bytes()).as_ref()[..5]));
    let manifest = |(text, model): &(String, String)| {
        let spec = json!({"rules": [{"contains": text, "model": model}]});
        format!(
            "---\n{}\n",
            json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "BillMapping", "metadata": {"name": name(text)}, "spec": spec})
        )
    };
    let yaml: String = aliases.iter().map(manifest).collect();
    let body = RequestBody { content_type: "application/yaml", body: yaml.into() };
    call_admin_with_body(target, Method::PUT, resources::PATH, Some(body))?;
    for (text, model) in aliases {
        report(&sanitize(&format!("tollgate: note: BillMapping {} maps `{text}` to {model}", name(text))));
    }
    Ok(())
}

/// Appends the accounts of the second response to those of the first.
fn merge([first, second]: &[String; 2]) -> serde_json::Result<String> {
    let mut merged: Value = serde_json::from_str(first)?;
    let mut second: Value = serde_json::from_str(second)?;
    let more = second.get_mut("accounts").and_then(Value::as_array_mut);
    if let (Some(accounts), Some(more)) = (merged.get_mut("accounts").and_then(Value::as_array_mut), more) {
        accounts.append(more);
    }
    Ok(format!("{merged}\n"))
}

/// Prints the notes of each comparison, and warns about missing regions.
pub(super) fn print_notes(result: &Reconciliation) {
    for AccountReport { account, comparison, .. } in &result.accounts {
        for note in comparison.iter().flat_map(|comparison| &comparison.notes) {
            report(&sanitize(&format!("tollgate: note: {account}: {note}")));
        }
    }
    warn_of_missing_regions(&result.missing_regions);
}

/// Fails if any account was not compared.
pub(super) fn check_compared(result: &Reconciliation) -> Result<(), String> {
    let mut errors = Vec::new();
    for AccountReport { account, error, .. } in &result.accounts {
        if let Some(error) = error {
            errors.push(format!("{account} was not compared: {error}"));
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
}
