//! `tollgate statement`: divides a month's cost among the teams, in whole cents that add up to it.

use std::collections::BTreeMap;
use std::process::ExitCode;

use jiff::ToSpan as _;
use jiff::civil::Date;
use serde_json::{Value, json};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::ledger::LedgerReport;
use tollgate_admin_types::tokens::Me;
use tollgate_crds::{CLIENT_IDENTITY, Role};
use tollgate_finance::reconcile::invoice::{date_of, format_dollars, today};
use tollgate_finance::reconcile::report::TeamUsage;
use tollgate_ledger::spreadsheet::quoted;
use tollgate_ratelimit::selector::matches_name;

use super::output::{align, fetch, warn_of_missing_regions};
use super::{fail, print, reconcile, report};
use crate::settings::{AdminArgs, StatementArgs, TimeRange};

/// One cent in nano-USD.
const CENT: i64 = 10_000_000;
const NO_TEAM: &str = "(no team)";
/// The name in place of a team for the total of an account that no team has used.
const UNALLOCATED: &str = "(unallocated)";

/// An amount, and the usage to divide it by.
struct Bill {
    account: String,
    nano_usd: i64,
    teams: BTreeMap<String, TeamUsage>,
}

/// One team's part of one bill.
struct Part {
    team: String,
    account: String,
    usage: TeamUsage,
    cents: i64,
}

pub(crate) fn run(args: &StatementArgs) -> ExitCode {
    statement(args).map_or_else(|message| fail(&message), |text| print(&text))
}

fn statement(args: &StatementArgs) -> Result<String, String> {
    let first = match &args.month {
        Some(text) => format!("{}-01", text.trim())
            .parse::<Date>()
            .map_err(|_| format!("--month: expected a month such as 2026-11, got `{text}`"))?,
        // The default is the previous month.
        None => date_of(today()).first_of_month().saturating_sub(1.month()),
    };
    let end = first.saturating_add(1.month());
    let times = TimeRange { since: Some(first.to_string()), until: Some(end.to_string()), time_zone: None };

    let has_invoice = args.invoice.account.is_some() || !args.invoice.files.is_empty();
    let bills = if has_invoice { invoiced(args, &times)? } else { vec![recorded(args, &times)?] };
    let mut parts: Vec<Part> = bills.into_iter().flat_map(Bill::divide).collect();
    parts.sort_by(|one, other| one.team.cmp(&other.team));

    let month = first.strftime("%Y-%m").to_string();
    let total = usd(parts.iter().map(|part| part.cents).sum());
    Ok(if args.query_args.json {
        format_json(&month, &total, &parts)
    } else if args.csv {
        format_csv(&month, &parts)
    } else {
        format_table(&month, &total, &parts)
    })
}

fn format_json(month: &str, total: &str, parts: &[Part]) -> String {
    let to_json = |part: &Part| {
        json!({
            "team": part.team,
            "account": part.account,
            "tokens": part.usage.tokens,
            "ledger_usd": part.ledger_usd(),
            "charge_usd": usd(part.cents),
            "charge_cents": part.cents,
        })
    };
    let parts: Vec<Value> = parts.iter().map(to_json).collect();
    format!("{:#}\n", json!({"month": month, "total_usd": total, "parts": parts}))
}

fn format_csv(month: &str, parts: &[Part]) -> String {
    let mut lines = vec!["month,team,account,tokens,ledger_usd,charge_usd".to_owned()];
    for part in parts {
        let team = quoted(&part.team);
        let account = quoted(&part.account);
        lines.push(format!(
            "{month},{team},{account},{},{},{}",
            part.usage.tokens,
            part.ledger_usd(),
            usd(part.cents)
        ));
    }
    lines.join("\n") + "\n"
}

fn format_table(month: &str, total: &str, parts: &[Part]) -> String {
    let rows = parts
        .iter()
        .map(|part| json!([part.team, part.account, part.usage.tokens, part.ledger_usd(), usd(part.cents)]));
    let total_row = json!([format!("total for {month}"), "", "", "", total]);
    align(&["TEAM", "ACCOUNT", "TOKENS", "LEDGER USD", "CHARGE USD"], rows.chain([total_row]))
}

/// Returns one bill for each provider account, with the amount that the provider has billed.
fn invoiced(args: &StatementArgs, times: &TimeRange) -> Result<Vec<Bill>, String> {
    // The first value is the response's unparsed text.
    let (_, result) = reconcile::request(&args.query_args.target, &args.invoice, times)?;
    reconcile::check_compared(&result)?;
    reconcile::print_notes(&result);
    let bills = result.accounts.into_iter().filter_map(|one| {
        let comparison = one.comparison?;
        // `open_from` is the first day to which the provider may still add usage. ISO dates compare as strings.
        if times.until.as_ref().is_some_and(|until| comparison.open_from < *until) {
            report(&format!(
                "tollgate: warning: {}: the provider has not closed the days from {}",
                one.account, comparison.open_from
            ));
        }
        Some(Bill {
            account: one.account,
            nano_usd: comparison.amounts.provider_nano_usd,
            teams: comparison.teams,
        })
    });
    Ok(bills.collect())
}

/// Returns one bill whose amount is `--total`, or else the cost in the ledger.
fn recorded(args: &StatementArgs, times: &TimeRange) -> Result<Bill, String> {
    let target = &args.query_args.target;
    if args.total.is_some() && !sees_all_usage(target)? {
        return Err("--total needs the role admin or read-only, because others see only a part of the usage"
            .to_owned());
    }

    let path = format!("/v1/ledger?{}&group_by=team,backend,account", times.query(&[]));
    let response: LedgerReport = fetch(target, &path)?;
    for note in &response.notes {
        report(&format!("tollgate: note: {note}"));
    }
    warn_of_missing_regions(&response.missing_regions);

    let backends = args.invoice.backend.as_deref().unwrap_or("*");
    let mut teams = BTreeMap::<_, TeamUsage>::new();
    let mut unpriced = 0;
    for row in &response.rows {
        let text = |field: &str| row.group.get(field).and_then(Value::as_str).unwrap_or_default();
        // Usage with a client's own provider credential is not on the operator's bill.
        if backends.split(',').any(|pattern| matches_name(pattern.trim(), text("backend")))
            && !text("account").ends_with(CLIENT_IDENTITY)
        {
            let usage = teams.entry(text("team").to_owned()).or_default();
            usage.nano_usd = usage.nano_usd.saturating_add(row.cost_nano_usd);
            usage.tokens = usage.tokens.saturating_add(row.usage.total);
            unpriced += row.unpriced_requests;
        }
    }

    if teams.is_empty() && args.invoice.backend.is_some() {
        return Err(format!("no backend that matches `{backends}` was used in this month"));
    } else if unpriced > 0 {
        report(&format!("tollgate: warning: {unpriced} requests have no price in the ledger"));
    }
    let total =
        args.total.unwrap_or_else(|| teams.values().map(|usage| usage.nano_usd).fold(0, u64::saturating_add));
    Ok(Bill {
        account: args.invoice.backend.as_deref().unwrap_or("all").to_owned(),
        nano_usd: total.try_into().unwrap_or(i64::MAX),
        teams,
    })
}

fn sees_all_usage(target: &AdminArgs) -> Result<bool, String> {
    let me: Me = fetch(target, "/v1/me")?;
    Ok(matches!(me.grant.role, Extensible::Known(Role::Admin | Role::ReadOnly)))
}

impl Part {
    /// The cost that the ledger has recorded, in dollars.
    fn ledger_usd(&self) -> String {
        format_dollars(self.usage.nano_usd.try_into().unwrap_or(i64::MAX))
    }
}

impl Bill {
    /// Divides the bill among the teams by their cost in the ledger, or by their tokens if all usage was free.
    fn divide(self) -> Vec<Part> {
        // Rounded to the nearest cent.
        let cents = self.nano_usd.saturating_add(CENT / 2).div_euclid(CENT);
        let has_cost = self.teams.values().any(|usage| usage.nano_usd > 0);
        let weights: Vec<u64> =
            self.teams.values().map(|usage| if has_cost { usage.nano_usd } else { usage.tokens }).collect();
        let part = |team: &str, usage, cents| Part {
            team: team.to_owned(),
            account: self.account.clone(),
            usage,
            cents,
        };
        let Some(shares) = apportion(cents, &weights) else {
            if cents == 0 {
                return Vec::new();
            }
            return vec![part(UNALLOCATED, TeamUsage::default(), cents)];
        };
        self.teams
            .iter()
            .zip(shares)
            .map(|((team, usage), cents)| part(if team.is_empty() { NO_TEAM } else { team }, *usage, cents))
            .collect()
    }
}

/// Divides `total` in proportion to `weights`, by the largest remainder method. Returns `None` if all weights are 0.
fn apportion(total: i64, weights: &[u64]) -> Option<Vec<i64>> {
    let sum: i128 = weights.iter().map(|weight| i128::from(*weight)).sum();
    if sum == 0 {
        return None;
    }

    // `exact` divided by `sum` is a weight's exact part. Each part is rounded down, and the units that are left over go
    // to the largest remainders.
    let exact = |index: usize| i128::from(total) * i128::from(weights[index]);
    let mut shares: Vec<i64> = (0..weights.len())
        .map(|index| exact(index).div_euclid(sum).try_into().ok())
        .collect::<Option<_>>()?;

    let mut order: Vec<usize> = (0..weights.len()).collect();
    order.sort_by_key(|index| std::cmp::Reverse(exact(*index).rem_euclid(sum)));
    let left = usize::try_from(total - shares.iter().sum::<i64>()).ok()?;
    for index in order.into_iter().take(left) {
        shares[index] += 1;
    }
    Some(shares)
}

fn usd(cents: i64) -> String {
    format_dollars(cents.saturating_mul(CENT))
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn the_parts_add_up_and_are_each_within_a_cent() {
        assert_eq!(apportion(100, &[1, 1, 1, 0]), Some(vec![34, 33, 33, 0]));
        assert_eq!(apportion(100, &[0, 0]), None);
        for seed in 0..500 {
            let mut rng = StdRng::seed_from_u64(seed);
            let total = rng.random_range(-1_000..100_000_000_000);
            let weights: Vec<u64> = (0..rng.random_range(1..50))
                .map(|_| 1 + (rng.random::<u64>() >> rng.random_range(1..64)))
                .collect();
            let shares = apportion(total, &weights).unwrap();
            let sum = weights.iter().map(|one| i128::from(*one)).sum::<i128>();
            assert_eq!(shares.iter().sum::<i64>(), total, "seed {seed}");
            for (share, weight) in shares.into_iter().zip(weights) {
                assert!(
                    (i128::from(share) * sum - i128::from(total) * i128::from(weight)).abs() < sum,
                    "seed {seed}"
                );
            }
        }
    }
}
