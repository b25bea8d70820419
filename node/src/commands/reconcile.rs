//! `tollgate reconcile`: compares the ledger with what providers have billed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use http::Method;
use serde_json::Value;
use tollgate_admin_types::reconciliation::{Exports, Reconciliation};
use tollgate_finance::focus;
use tollgate_finance::focus::Export;
use tollgate_finance::reconcile::invoice::{Item, format_dollars};
use tollgate_finance::reconcile::report::{AccountReport, Amounts, Comparison, ReportLine};

use super::admin_client::{call_admin, post_json};
use super::output::{align, sanitize, warn_of_missing_regions};
use super::{fail, print, report};
use crate::settings::{AdminArgs, InvoiceArgs, ReconcileArgs, TimeRange};

/// The table rounds to a millionth of a dollar.
const SHOWN_NANO_USD: i64 = 1_000;

pub(crate) fn run(args: &ReconcileArgs) -> ExitCode {
    let times = TimeRange { since: args.since.clone(), until: args.until.clone(), time_zone: None };
    let (text, result) = match request(&args.query_args.target, &args.invoice, &times) {
        Ok(response) => response,
        Err(message) => return fail(&message),
    };

    let compared = result.accounts.iter().filter_map(|account| Some((account, account.comparison.as_ref()?)));
    let output = if args.query_args.json {
        text
    } else if args.price_list {
        let lists: Vec<&str> =
            compared.filter_map(|(_, comparison)| comparison.price_list.as_deref()).collect();
        lists.join("---\n")
    } else {
        let sections: Vec<String> =
            compared.map(|(account, comparison)| describe(account, comparison)).collect();
        sections.join("\n")
    };
    let printed = print(&output);

    print_notes(&result);
    match check_compared(&result) {
        Ok(()) => printed,
        Err(message) => fail(&message),
    }
}

/// Asks the node for the comparison. Returns the response's text and its parsed form.
pub(super) fn request(
    target: &AdminArgs,
    invoice: &InvoiceArgs,
    times: &TimeRange,
) -> Result<(String, Reconciliation), String> {
    let InvoiceArgs { files, account, backend, model: aliases } = invoice;
    let path =
        format!("/v1/ledger/reconciliation?{}", times.query(&[("account", account), ("backend", backend)]));

    let text = if files.is_empty() {
        if backend.is_some() {
            return Err(
                "--backend needs a billing export; a BillingAccount names its backends itself".to_owned()
            );
        }
        call_admin(target, Method::GET, &path)?
    } else {
        let mut exports = focus::read(files)?;
        rename_models(&mut exports, aliases);
        post_json(target, &path, &Exports { exports })?
    };
    let parsed =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    Ok((text, parsed))
}

/// Applies `--model`. Each alias is a text in the description of a charge, and the model that it stands for.
fn rename_models(exports: &mut [Export], aliases: &[(String, String)]) {
    let lines = exports.iter_mut().flat_map(|export| &mut export.invoice.lines);
    for line in lines.filter(|line| line.item != Item::Fee) {
        let description = line.model.to_lowercase();
        if let Some((_, model)) = aliases.iter().find(|(text, _)| description.contains(text)) {
            line.model.clone_from(model);
            // `model` is now a name, and no longer a description in which the name has to be found.
            line.is_description = false;
        }
    }
}

/// Prints the notes of each comparison, and warns about missing regions.
pub(super) fn print_notes(result: &Reconciliation) {
    for AccountReport { account, comparison, .. } in &result.accounts {
        for note in comparison.iter().flat_map(|comparison| &comparison.notes) {
            report(&format!("tollgate: note: {account}: {note}"));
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

fn describe(AccountReport { account, since, until, .. }: &AccountReport, comparison: &Comparison) -> String {
    let Comparison { open_from, lines, price_list, .. } = comparison;
    let table = format_table(comparison);
    let mut text = format!("{}, from {since} until {until}, in USD\n{table}", sanitize(account));
    if open_from < until {
        let _ = writeln!(text, "\nThe provider may still add usage to the days from {open_from}.");
    }

    // A bypass is usage that the provider has billed, but that did not go through the gateway.
    let mut by_key = BTreeMap::<&str, i64>::new();
    for (key, amount) in lines.iter().flat_map(|ReportLine { bypass_by_key, .. }| bypass_by_key) {
        *by_key.entry(key).or_default() += amount;
    }
    by_key.retain(|_, amount| rounded(*amount) != 0);
    if !by_key.is_empty() {
        let rows =
            by_key.into_iter().map(|(key, amount)| [key.to_owned(), dollars(amount)].into_iter().collect());
        text.extend(["\n", &align(&["PROVIDER KEY", "BYPASS"], rows)]);
    }

    if let Some(yaml) = price_list {
        text.push_str("\nThis PriceList gives the provider's prices:\n");
        text.extend(yaml.lines().map(|line| sanitize(line) + "\n"));
    }
    text
}

/// Formats one row for each day and model, and the total. A cause of differences has a column only if a row has it.
fn format_table(Comparison { amounts: total, lines, .. }: &Comparison) -> String {
    let mut causes: Vec<&str> = total.difference_nano_usd.named().map(|(cause, _)| cause).into();
    causes.retain(|cause| lines.iter().any(|line| rounded(difference(&line.amounts, cause)) != 0));

    let cause_headings: Vec<String> = causes.iter().map(|cause| cause.to_uppercase()).collect();
    let mut headings = vec!["DAY", "MODEL", "PROVIDER", "LEDGER", "DIFFERENCE"];
    headings.extend(cause_headings.iter().map(String::as_str));

    let row = |day: &str, model: &str, amounts: &Amounts, is_approximate: bool| {
        let billed = amounts.provider_nano_usd;
        let recorded = amounts.ledger_nano_usd;
        let mut cells = vec![
            day.to_owned(),
            model.to_owned(),
            dollars(billed),
            dollars(recorded),
            dollars(billed.saturating_sub(recorded)),
        ];
        let mark = if is_approximate { "~" } else { "" };
        for cause in &causes {
            let amount = difference(amounts, cause);
            cells.push(if rounded(amount) == 0 {
                String::new()
            } else {
                format!("{mark}{}", dollars(amount))
            });
        }
        Value::from(cells)
    };
    let rows = lines.iter().map(|line| row(&line.day, &line.model, &line.amounts, line.is_approximate));
    let total_row = row("total", "", total, lines.iter().any(|line| line.is_approximate));
    align(&headings, rows.chain([total_row]))
}

/// The part of a difference that has this cause.
fn difference(amounts: &Amounts, cause: &str) -> i64 {
    let mut parts = amounts.difference_nano_usd.named().into_iter();
    parts.find(|(name, _)| *name == cause).map_or(0, |(_, amount)| amount)
}

const fn rounded(nano_usd: i64) -> i64 {
    nano_usd.saturating_add(SHOWN_NANO_USD / 2).div_euclid(SHOWN_NANO_USD) * SHOWN_NANO_USD
}

fn dollars(nano_usd: i64) -> String {
    format_dollars(rounded(nano_usd))
}
