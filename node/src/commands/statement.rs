//! `tollgate statement`: divides a month's cost among the teams, in whole cents that add up to it.
//!
//! The cost comes from the providers' bills if an account or a billing export is given, and otherwise from the ledger.
//! This file collects those bills and formats the result. `tollgate_finance::statement` divides them into *parts*, one
//! for each team and account.

use std::collections::BTreeMap;
use std::process::ExitCode;

use jiff::ToSpan as _;
use jiff::civil::Date;
use serde_json::{Value, json};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::ledger::{LedgerReport, LedgerRow};
use tollgate_admin_types::tokens::Me;
use tollgate_crds::{CLIENT_IDENTITY, Role};
use tollgate_finance::currency::{Currency, Money};
use tollgate_finance::reconcile::invoice::{date_of, format_dollars, today};
use tollgate_finance::reconcile::report::{Comparison, ShareKind, TeamUsage};
use tollgate_finance::statement::{Bill, Line, Part, Settings, Statement};
use tollgate_ledger::spreadsheet::quoted;
use tollgate_ratelimit::selector::matches_name;

use super::bills::{self, Period, days_of_month};
use super::output::{align, fetch, print_result, print_warning, sanitize, warn_of_missing_regions};
use super::report;
use crate::settings::{AdminArgs, StatementArgs, parse_month};

pub(crate) fn run(args: &StatementArgs) -> ExitCode {
    print_result(statement(args))
}

fn statement(args: &StatementArgs) -> Result<String, String> {
    let first = match &args.month {
        Some(text) => parse_month(text)?,
        None => date_of(today()).first_of_month().saturating_sub(1.month()),
    };
    let has_invoice = args.invoice.account.is_some() || !args.invoice.files.is_empty();
    let bills =
        if has_invoice { bills_of_providers(args, first)? } else { vec![bill_of_ledger(args, first)?] };
    let settings = Settings {
        currency: args.currency.clone(),
        rates: args.invoice.rate.iter().cloned().collect(),
        unallocated: args.unallocated.clone(),
    };
    let mut statement = Statement::new(bills, &settings)?;
    if args.combine {
        statement.combine_accounts();
    }
    let unpriced: u64 = statement.parts.iter().map(|part| part.usage().unpriced_requests).sum();
    if unpriced > 0 {
        print_warning(&format!("{unpriced} requests have no price in the ledger"));
    }

    let month = first.strftime("%Y-%m").to_string();
    Ok(if args.query_args.json {
        format_json(&month, &statement)
    } else if args.csv {
        format_csv(&month, &statement)
    } else {
        format_table(&month, &statement)
    })
}

/// Returns one bill for each provider account, with the amount that the provider has billed.
fn bills_of_providers(args: &StatementArgs, first: Date) -> Result<Vec<Bill>, String> {
    let target = &args.query_args.target;
    let (_, result) = bills::compare(target, &args.invoice, &Period::Month(first))?;
    bills::check_compared(&result)?;
    bills::print_notes(&result);

    let end = first.saturating_add(1.month()).to_string();
    let mut accounts_by_backend = BTreeMap::<String, Vec<String>>::new();
    let mut are_backends_known = true;
    let mut all = Vec::new();
    for one in result.accounts {
        let Some(comparison) = one.comparison else { continue };
        let account = one.account;
        warn_of_incomplete_bill(&account, &comparison, &end);
        // A node of version 0.2.0 does not name the backends.
        are_backends_known &= comparison.teams.is_empty() || !comparison.backends.is_empty();
        for backend in &comparison.backends {
            accounts_by_backend.entry(backend.clone()).or_default().push(account.clone());
        }
        all.push(Bill::of_account(account, comparison));
    }

    for (backend, accounts) in accounts_by_backend.iter().filter(|(_, accounts)| accounts.len() > 1) {
        print_warning(&format!(
            "the usage of {backend} is compared with several bills: {}",
            accounts.join(", ")
        ));
    }
    // The statement does not depend on this check, so an error from the ledger is ignored.
    if are_backends_known && let Ok(ledger) = read_ledger(target, first) {
        note_backends_without_bill(&ledger, &accounts_by_backend);
    }
    Ok(all)
}

/// Warns if an account's bill may still grow, or has charges that are unrecognized or excluded. `end` is the first day
/// after the month.
fn warn_of_incomplete_bill(account: &str, comparison: &Comparison, end: &str) {
    // `open_from` is the first day to which the provider may still add usage. ISO dates compare as strings.
    if comparison.open_from.as_str() < end {
        print_warning(&format!(
            "{account}: the provider has not closed the days from {}",
            comparison.open_from
        ));
    }
    if !comparison.rows.unrecognized.is_empty() {
        let amount = format_dollars(comparison.rows.unrecognized_nano_usd);
        print_warning(&format!(
            "{account}: {amount} USD are unrecognized; `tollgate reconcile` names these charges"
        ));
    }
    if !comparison.rows.excluded.is_empty() {
        let amount = format_dollars(comparison.rows.excluded_nano_usd);
        report(&sanitize(&format!(
            "tollgate: note: {account}: {amount} USD are excluded, and not in this statement"
        )));
    }
}

/// Names the backends that have a cost in the ledger, but that no account's bill covers.
fn note_backends_without_bill(ledger: &LedgerReport, accounts_by_backend: &BTreeMap<String, Vec<String>>) {
    let paid = ledger.rows.iter().filter(|row| row.cost_nano_usd > 0);
    let mut without_bill: Vec<&str> = paid.map(|row| column(row, "backend")).collect();
    without_bill.retain(|backend| !accounts_by_backend.contains_key(*backend));
    without_bill.sort_unstable();
    without_bill.dedup();
    if !without_bill.is_empty() {
        report(&format!("tollgate: note: no bill covers the usage of {}", without_bill.join(", ")));
    }
}

/// Returns one bill whose amount is `--total`, or else the cost in the ledger.
fn bill_of_ledger(args: &StatementArgs, first: Date) -> Result<Bill, String> {
    let target = &args.query_args.target;
    if args.total.is_some() && !sees_all_usage(target)? {
        return Err("--total needs the role admin or read-only, because others see only a part of the usage"
            .to_owned());
    }
    let ledger = read_ledger(target, first)?;
    for note in &ledger.notes {
        report(&format!("tollgate: note: {note}"));
    }
    warn_of_missing_regions(&ledger.missing_regions);

    let backends = args.invoice.backend.as_deref().unwrap_or("*");
    let mut teams = BTreeMap::<_, TeamUsage>::new();
    for row in &ledger.rows {
        if backends.split(',').any(|pattern| matches_name(pattern.trim(), column(row, "backend"))) {
            teams.entry(column(row, "team").to_owned()).or_default().add(TeamUsage {
                nano_usd: row.cost_nano_usd,
                tokens: row.usage.total,
                unpriced_requests: row.unpriced_requests,
            });
        }
    }
    if teams.is_empty() && args.invoice.backend.is_some() {
        return Err(format!("no backend that matches `{backends}` was used in this month"));
    }

    let nano_usd = teams.values().map(|usage| usage.nano_usd).fold(0, u64::saturating_add);
    let in_ledger =
        Money { currency: Currency::usd(), micros: (nano_usd / 1_000).try_into().unwrap_or(i64::MAX) };
    let account = args.invoice.backend.as_deref().unwrap_or("all").to_owned();
    Ok(Bill::of_usage(account, &teams, args.total.clone().unwrap_or(in_ledger)))
}

/// The month's usage by team and backend.
fn read_ledger(target: &AdminArgs, first: Date) -> Result<LedgerReport, String> {
    let path = format!("/v1/ledger?{}&group_by=team,backend,account", days_of_month(first).query(&[]));
    let mut ledger: LedgerReport = fetch(target, &path)?;
    // Usage with a client's own provider credential is not on the operator's bill.
    ledger.rows.retain(|row| !column(row, "account").ends_with(CLIENT_IDENTITY));
    Ok(ledger)
}

fn column<'r>(row: &'r LedgerRow, name: &str) -> &'r str {
    row.group.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn sees_all_usage(target: &AdminArgs) -> Result<bool, String> {
    let me: Me = fetch(target, "/v1/me")?;
    Ok(matches!(me.grant.role, Extensible::Known(Role::Admin | Role::ReadOnly)))
}

fn format_json(month: &str, statement: &Statement) -> String {
    let currency = &statement.currency;
    let line = |line: &Line| json!({"kind": line.kind, "model": line.model, "tokens": line.usage.tokens, "charge": currency.format(line.cents)});
    let part = |part: &Part| {
        let usage = part.usage();
        let mut object = json!({
            "team": part.team,
            "account": part.account,
            "tokens": usage.tokens,
            "ledger_usd": ledger_usd(usage),
            "charge_usd": usd(part.usd_cents),
            "charge_cents": part.cents(),
            "charge": currency.format(part.cents()),
            "unpriced_requests": usage.unpriced_requests,
        });
        for kind in ShareKind::ALL {
            object[kind.name()] = json!(currency.format(part.cents_of(kind)));
        }
        object["lines"] = part.lines.iter().map(line).collect();
        object
    };
    let document = json!({
        "month": month,
        "total_usd": usd(statement.usd_cents()),
        "currency": currency,
        "total": currency.format(statement.cents()),
        "parts": statement.parts.iter().map(part).collect::<Value>(),
    });
    format!("{document:#}\n")
}

fn format_csv(month: &str, Statement { currency, parts }: &Statement) -> String {
    let kinds = ShareKind::ALL.map(ShareKind::name).join(",");
    let mut rows = vec![format!(
        "month,team,account,tokens,ledger_usd,charge_usd,currency,charge,{kinds},unpriced_requests"
    )];
    for part in parts {
        let usage = part.usage();
        let cells = [
            month.to_owned(),
            quoted(&part.team),
            quoted(&part.account),
            usage.tokens.to_string(),
            ledger_usd(usage),
            usd(part.usd_cents).unwrap_or_default(),
            quoted(&currency.to_string()),
            currency.format(part.cents()),
            ShareKind::ALL.map(|kind| currency.format(part.cents_of(kind))).join(","),
            usage.unpriced_requests.to_string(),
        ];
        rows.push(cells.join(","));
    }
    rows.join("\n") + "\n"
}

/// Formats each line of each team, and the totals.
fn format_table(month: &str, statement: &Statement) -> String {
    let currency = &statement.currency;
    let mut rows = Vec::new();
    for parts in statement.parts.chunk_by(|one, other| one.team == other.team) {
        let lines: Vec<_> =
            parts.iter().flat_map(|part| part.lines.iter().map(move |line| (part, line))).collect();
        for (Part { team, account, .. }, Line { kind, model, usage, cents }) in &lines {
            let name = if model.is_empty() { kind.name() } else { model };
            let has_usage = usage.tokens > 0 || usage.nano_usd > 0;
            let [tokens, ledger] =
                if has_usage { [usage.tokens.to_string(), ledger_usd(*usage)] } else { Default::default() };
            rows.push(json!([team, account, name, tokens, ledger, currency.format(*cents)]));
        }
        if lines.len() > 1 {
            rows.push(json!([
                parts[0].team,
                "",
                "total",
                "",
                "",
                currency.format(parts.iter().map(Part::cents).sum())
            ]));
        }
    }

    let kinds = ShareKind::ALL.map(|kind| (kind.name(), statement.cents_of(kind)));
    let mut totals: Vec<_> = kinds.into_iter().filter(|(_, cents)| *cents != 0).collect();
    // The subtotal of a single kind would only repeat the total.
    if totals.len() == 1 {
        totals.clear();
    }
    for (name, cents) in totals.into_iter().chain([("total", statement.cents())]) {
        rows.push(json!([format!("all in {month}"), "", name, "", "", currency.format(cents)]));
    }
    align(
        &["TEAM", "ACCOUNT", "LINE", "TOKENS", "LEDGER USD", &format!("CHARGE {currency}")],
        rows.into_iter(),
    )
}

fn ledger_usd(usage: TeamUsage) -> String {
    format_dollars(usage.nano_usd.try_into().unwrap_or(i64::MAX))
}

fn usd(cents: Option<i64>) -> Option<String> {
    cents.map(|cents| Currency::usd().format(cents))
}
