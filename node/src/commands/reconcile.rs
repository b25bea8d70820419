//! `tollgate reconcile`: compares the ledger with what providers have billed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use serde_json::{Value, json};
use tollgate_finance::reconcile::invoice::format_dollars;
use tollgate_finance::reconcile::report::{AccountReport, Amounts, Comparison, ReportLine, Rows};

use super::bills::{self, Period, check_compared, print_notes};
use super::output::{align, sanitize};
use super::{fail, print};
use crate::settings::{ReconcileArgs, TimeRange, parse_month};

/// The table names this many excluded charges, the largest first.
const MAX_EXCLUDED: usize = 10;
/// The table rounds to a millionth of a dollar.
const SHOWN_NANO_USD: i64 = 1_000;

pub(crate) fn run(args: &ReconcileArgs) -> ExitCode {
    let period = match args.month.as_deref().map(parse_month) {
        Some(Ok(first)) => Period::Month(first),
        Some(Err(message)) => return fail(&message),
        None => {
            Period::Days(TimeRange { since: args.since.clone(), until: args.until.clone(), time_zone: None })
        }
    };
    let (text, result) = match bills::compare(&args.query_args.target, &args.invoice, &period) {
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

fn describe(AccountReport { account, since, until, .. }: &AccountReport, comparison: &Comparison) -> String {
    let Comparison { open_from, lines, price_list, .. } = comparison;
    let table = format_table(comparison);
    let mut text = format!("{}, from {since} until {until}, in USD\n{table}", sanitize(account));
    if open_from < until {
        let _ = writeln!(text, "\nThe provider may still add usage to the days from {open_from}.");
    }

    // A node of version 0.2.0 does not count the rows.
    if comparison.rows != Rows::default() {
        text.push_str(&describe_rows(comparison));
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

/// Says how much of the bill was matched to models, and lists the unrecognized and the excluded charges.
fn describe_rows(Comparison { rows, currencies, .. }: &Comparison) -> String {
    let Rows { unrecognized, excluded, .. } = rows;
    let [bill, matched, unknown, left_out] =
        [rows.bill_nano_usd, rows.matched_nano_usd, rows.unrecognized_nano_usd, rows.excluded_nano_usd]
            .map(dollars);
    let mut text = format!(
        "\nThe bill is {bill} USD: {matched} matched, {unknown} unrecognized and {left_out} excluded.\n"
    );
    for total in currencies {
        let currency = &total.currency;
        let amount = currency.format(currency.to_cents(total.micros.saturating_add(total.excluded_micros)));
        let _ = writeln!(text, "It includes {amount} {}.", sanitize(&currency.to_string()));
    }

    if !unrecognized.is_empty() {
        let rows = unrecognized.iter().map(|(name, amount)| json!([name, dollars(*amount)]));
        text.extend(["\n", &align(&["UNRECOGNIZED", "USD"], rows)]);
        text.push_str(
            "To name the model of a charge, pass --model 'TEXT=MODEL' --save, or apply a BillMapping.\n",
        );
    }
    if !excluded.is_empty() {
        let mut largest: Vec<_> = excluded.iter().collect();
        largest.sort_by_key(|(_, amount)| Reverse(amount.unsigned_abs()));
        let rest = largest.split_off(largest.len().min(MAX_EXCLUDED));
        let rest_amount = rest.iter().map(|(_, amount)| **amount).fold(0, i64::saturating_add);
        let rest_row =
            (!rest.is_empty()).then(|| json!([format!("{} more", rest.len()), dollars(rest_amount)]));
        let rows = largest.into_iter().map(|(name, amount)| json!([name, dollars(*amount)]));
        text.extend(["\n", &align(&["EXCLUDED", "USD"], rows.chain(rest_row))]);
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
        let prefix = if is_approximate { "~" } else { "" };
        for cause in &causes {
            let amount = difference(amounts, cause);
            cells.push(if rounded(amount) == 0 {
                String::new()
            } else {
                format!("{prefix}{}", dollars(amount))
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
