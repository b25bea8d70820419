//! `tollgate budget`: shows budget balances and makes manual adjustments.

use std::process::ExitCode;
use std::time::Duration;
use tollgate_admin_types::limits::AmountText;

use http::Method;
use serde_json::{Value, json};
use tollgate_admin_types::Extensible;
use tollgate_admin_types::adjustments::{AdjustmentLog, AdjustmentRecord, AdjustmentRequest};
use tollgate_admin_types::budgets::{
    BucketStatus, BudgetForm, BudgetList, BudgetStatus, FailOpenRequest, FailOpenResult, PATH,
    ReturnForfeitsRequest, ReturnedForfeits,
};
use tollgate_admin_types::forecast::{BucketForecast, Forecast};
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::money::format_usd;
use tollgate_runtime::clock::format_duration;

use super::admin_client::{RequestBody, call_admin, post_json, send_request};
use super::output::{
    align, cell, escape_query, parse_response, print_result, print_warning, received_list, render, show,
    warn_of_missing_regions,
};
use super::times::format_time;
use crate::settings::{AdjustmentArgs, AdminArgs, BudgetCommand, QueryArgs, SetBudgetArgs};

const TAKE_BACK_PATH: &str = "/v1/budgets/take-back";

pub(crate) fn run(command: &BudgetCommand) -> ExitCode {
    match command {
        BudgetCommand::List(query_args) => print_result(
            fetch_budgets(&query_args.target, "").and_then(|text| render(query_args, text, format_budgets)),
        ),
        BudgetCommand::Set(args) => print_result(set(args)),
        BudgetCommand::Forecast { search, limit, query_args } => {
            let path =
                format!("/v1/budgets/forecast?limit={limit}&search={}", escape_query(&search.join(" ")));
            show(query_args, &path, |forecast: &Forecast| {
                let table = format_forecasts(&forecast.buckets);
                let more = (forecast.total as u64).saturating_sub((*limit).into());
                if more == 0 {
                    return table;
                }
                format!("{table}{more} more buckets: raise --limit, or add words to search for.\n")
            })
        }
        BudgetCommand::Show { name, query_args } => print_result(show_budget(name, query_args)),
        BudgetCommand::Give { amount, entry } => submit_adjustment(entry, "/v1/budgets/give", Some(amount)),
        BudgetCommand::TakeBack { amount, entry } => {
            submit_adjustment(entry, TAKE_BACK_PATH, amount.as_deref())
        }
        BudgetCommand::Reset(entry) => submit_adjustment(entry, "/v1/budgets/reset", None),
        BudgetCommand::Log(query_args) => {
            show(query_args, "/v1/budgets/log", |log: &AdjustmentLog| format_log(&log.entries))
        }
        BudgetCommand::ReturnForfeits { name, query_args } => {
            let request = ReturnForfeitsRequest { budget: name.clone() };
            let response = post_json(&query_args.target, "/v1/budgets/return-forfeits", &request);
            print_result(response.and_then(|text| render(query_args, text, format_returned)))
        }
        // `--stop` excludes `--for`, so it leaves the duration at zero, which tells the nodes to stop failing open.
        BudgetCommand::FailOpen { duration, stop: _, query_args } => {
            let request = FailOpenRequest { seconds: duration.unwrap_or_default().as_secs() };
            let response = post_json(&query_args.target, "/v1/budgets/fail-open", &request);
            print_result(response.and_then(|text| render(query_args, text, format_fail_open)))
        }
    }
}

fn set(args: &SetBudgetArgs) -> Result<String, String> {
    let form = BudgetForm {
        name: args.name.clone(),
        limit: AmountText::Text(args.limit.clone()),
        unit: args.unit.clone(),
        period: args.every,
        rolling: args.rolling.clone(),
        per: args.per.clone(),
        team: args.team.clone(),
        user: args.user.clone(),
        consumer: args.consumer.clone(),
        models: args.models.clone(),
    };
    super::forms::submit(&args.target, &args.form, PATH, &form)
}

fn show_budget(name: &str, query_args: &QueryArgs) -> Result<String, String> {
    let text = fetch_budgets(&query_args.target, &format!("?search={}", escape_query(name)))?;
    let BudgetList { budgets, .. } =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    let index = find_budget(&budgets, name)?;
    let budget = &budgets[index];
    if budget.omitted_buckets > 0 {
        let shown = budget.buckets.len();
        let total = shown + budget.omitted_buckets;
        print_warning(&format!("only the {shown} lowest balances of {total} are shown"));
    }
    if query_args.json {
        return Ok(format!("{:#}\n", received_list(&text, "budgets")?[index]));
    }
    Ok(format_budget(budget))
}

/// Fetches all budgets, and warns if a region's usage is missing from them.
fn fetch_budgets(target: &AdminArgs, query: &str) -> Result<String, String> {
    let text = call_admin(target, Method::GET, &format!("/v1/budgets{query}"))?;
    if let Ok(list) = parse_response::<BudgetList>(&text) {
        warn_of_missing_regions(&list.missing_regions);
    }
    Ok(text)
}

/// Submits an adjustment. The client generates the ID, so that a retry after a lost response is idempotent.
fn submit_adjustment(entry: &AdjustmentArgs, path: &str, amount: Option<&str>) -> ExitCode {
    let AdjustmentArgs { name, whom, reason, by, id, query_args } = entry;
    let id = id.clone().unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()));
    let request = AdjustmentRequest {
        budget: name.clone(),
        whom: whom.clone(),
        amount: amount.map(Value::from),
        reason: reason.clone(),
        by: Some(by.clone()),
        id: Some(id.clone()),
    };
    let response = send_request(&query_args.target, Method::POST, path, Some(RequestBody::json(&request)))
        .map_err(|message| format!("{message}\nThe adjustment may have been applied. Retry with --id {id}"))
        .and_then(|response| response.into_text(&query_args.target))
        .and_then(|text| if path == TAKE_BACK_PATH { require_debit(text) } else { Ok(text) });
    print_result(
        response.and_then(|text| render(query_args, text, |record| format_log(std::slice::from_ref(record)))),
    )
}

/// Fails if a node has responded to a debit with the top-up of the same ID, as older releases do.
fn require_debit(response: String) -> Result<String, String> {
    let record: AdjustmentRecord = parse_response(&response)?;
    if record.changes.iter().any(|change| change.amount > 0) {
        return Err(
            "nothing was debited: this node's version needs another --id than the top-up's".to_owned()
        );
    }
    Ok(response)
}

fn format_budgets(list: &BudgetList) -> String {
    let rows = list.budgets.iter().map(|budget| {
        // `counts` is the name of the budget's unit.
        let counts = &budget.counts;
        let mut limit = format_amount(counts, budget.limit);
        if budget.adjusted != 0 {
            let sign = if budget.adjusted > 0 { "+" } else { "" };
            limit = format!("{limit} {sign}{}", format_amount(counts, budget.adjusted));
        }

        // Older nodes send only the amount that can still be leased.
        let mut left = budget.remaining.or(budget.left).map(|left| format_amount(counts, left));
        // For a budget with `per`, the amount is that of the bucket with the lowest balance, which this names.
        if let Some(whom) = &budget.left_for {
            left = Some(format!("{} ({whom})", cell(&left)));
        }

        let used = budget.spent.map(|spent| spent.saturating_sub(budget.forfeited.unwrap_or(0)));
        let spent = used.map(|used| format_amount(counts, used));
        let forfeited = budget.forfeited.map(|forfeited| format_amount(counts, forfeited));
        let held = budget.held.map(|held| format_amount(counts, held));
        json!([
            budget.name,
            counts,
            limit,
            spent,
            forfeited,
            held,
            left,
            format_time(budget.whole_ms),
            enforcement(budget)
        ])
    });
    // LEASED is the part of LEFT that nodes hold. RESETS is when the budget is full again.
    align(&["NAME", "UNIT", "LIMIT", "SPENT", "FORFEITED", "LEASED", "LEFT", "RESETS", "ENFORCEMENT"], rows)
}

fn format_fail_open(result: &FailOpenResult) -> String {
    let reached = cell(&result.reached.join(", "));
    let order = if result.seconds == 0 {
        format!("These nodes need a quorum for strict budgets again: {reached}\n")
    } else {
        let duration = format_duration(Duration::from_secs(result.seconds));
        format!("For {duration}, these nodes serve strict budgets also without a quorum: {reached}\n")
    };
    if result.unreached.is_empty() {
        return order;
    }
    format!("{order}Not reached: {}\n", cell(&result.unreached.join(", ")))
}

fn format_returned(returned: &ReturnedForfeits) -> String {
    if returned.budgets.is_empty() {
        return "Nothing is forfeited. The leases of a dead node are forfeited once it is removed: see `tollgate node list`.\n".to_owned();
    }
    let rows = returned
        .budgets
        .iter()
        .map(|one| json!([one.name, one.counts, format_amount(&one.counts, one.amount)]));
    align(&["NAME", "UNIT", "RETURNED"], rows)
}

/// The amount that a bucket can still spend. Older nodes send only the amount that can still be leased.
pub(super) fn remaining(bucket: &BucketStatus) -> i64 {
    bucket.remaining.unwrap_or(bucket.left)
}

fn format_budget(budget: &BudgetStatus) -> String {
    let counts = &budget.counts;
    let rows = budget.buckets.iter().map(|bucket| {
        let allowed = format_amount(counts, bucket.allowed);
        let spent = format_amount(counts, bucket.spent.saturating_sub(bucket.forfeited));
        let forfeited = format_amount(counts, bucket.forfeited);
        let leased = format_amount(counts, bucket.leased);
        let left = format_amount(counts, remaining(bucket));
        json!([
            bucket_name(&bucket.r#for),
            allowed,
            spent,
            forfeited,
            leased,
            left,
            format_time(bucket.whole_ms)
        ])
    });
    let table = align(&["FOR", "ALLOWED", "SPENT", "FORFEITED", "LEASED", "LEFT", "RESETS"], rows);
    let limit = format_amount(counts, budget.limit);
    format!("{}: {limit} {}, {}\n{table}", budget.name, cell(counts), enforcement(budget))
}

/// Formats buckets with their balances and forecasts.
pub(super) fn format_forecasts(buckets: &[BucketForecast]) -> String {
    let rows = buckets.iter().map(|bucket| {
        let counts = &bucket.counts;
        let name = bucket_name(&bucket.r#for);
        let allowed = format_amount(counts, bucket.allowed);
        let spent = format_amount(counts, bucket.spent);
        let left = format_amount(counts, bucket.left);
        let ends = if bucket.refill.is_some() { "rolling".to_owned() } else { format_time(bucket.until_ms) };
        let forecast = bucket.forecast.map(|forecast| format_amount(counts, forecast));
        json!([bucket.budget, name, counts, allowed, spent, left, ends, forecast, runs_out(bucket)])
    });
    align(&["BUDGET", "FOR", "UNIT", "ALLOWED", "SPENT", "LEFT", "WINDOW ENDS", "FORECAST", "RUNS OUT"], rows)
}

/// Says when a bucket runs out. Returns `None` if it has no forecast.
fn runs_out(bucket: &BucketForecast) -> Option<String> {
    if bucket.left == 0 {
        return Some("used up".to_owned());
    }
    match (bucket.forecast, bucket.runs_out_ms) {
        (None, _) => None,
        (Some(_), None) => Some("no".to_owned()),
        (Some(_), Some(at_ms)) => Some(format_time(Some(at_ms))),
    }
}

fn format_log(entries: &[AdjustmentRecord]) -> String {
    let rows = entries.iter().flat_map(|entry| {
        entry.changes.iter().map(move |change| {
            let at = format_time(Some(entry.at_ms));
            let name = change.r#for.as_deref().map(bucket_name);
            let given = format_amount(change.counts.as_deref().unwrap_or_default(), change.amount);
            json!([at, entry.by, change.budget, name, given, entry.reason, entry.id])
        })
    });
    align(&["AT", "BY", "BUDGET", "FOR", "CREDITED", "REASON", "ID"], rows)
}

/// The API calls the only bucket of a budget without `per` "everybody", and the tables call it "all".
fn bucket_name(name: &str) -> &str {
    if name == "everybody" { "all" } else { name }
}

/// Formats a cost as USD, and any other amount as a plain number. `counts` is the name of the budget's unit.
fn format_amount(counts: &str, amount: impl Into<i128>) -> String {
    let amount = amount.into();
    match i64::try_from(amount) {
        Ok(nano_usd) if counts == "cost" => {
            let sign = if nano_usd < 0 { "-" } else { "" };
            format!("{sign}{}", format_usd(nano_usd.unsigned_abs()))
        }
        Ok(_) | Err(_) => amount.to_string(),
    }
}

/// Returns `strict`, `shadow` or `bounded`.
fn enforcement(budget: &BudgetStatus) -> String {
    match &budget.enforcement {
        Extensible::Known(Enforcement::Bounded { .. }) => "bounded".to_owned(),
        other @ (Extensible::Known(_) | Extensible::Unknown(_)) => cell(other).to_lowercase(),
    }
}

/// Finds the index of a budget by its name. The namespace may be omitted if the name is unique.
fn find_budget(budgets: &[BudgetStatus], name: &str) -> Result<usize, String> {
    if let Some(index) = budgets.iter().position(|budget| budget.name == name) {
        return Ok(index);
    }

    let has_short_name =
        |index: &usize| budgets[*index].name.split_once('/').is_some_and(|(_, short)| short == name);
    let found: Vec<usize> = (0..budgets.len()).filter(has_short_name).collect();
    match found.as_slice() {
        [index] => Ok(*index),
        [] => Err(format!("there is no budget `{name}`; see `tollgate budget list`")),
        several => {
            let names: Vec<&str> = several.iter().map(|index| budgets[*index].name.as_str()).collect();
            Err(format!("`{name}` matches several budgets: {}", names.join(", ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_top_up_does_not_pass_for_a_debit() {
        let response = |amount: i64| json!({"id": "p1", "changes": [{"amount": amount}]}).to_string();
        assert_eq!(require_debit(response(-3)), Ok(response(-3)));
        assert!(require_debit(response(10)).is_err_and(|message| message.contains("nothing was debited")));
    }

    #[test]
    fn an_unambiguous_budget_is_found_without_its_namespace() {
        let response = r#"{"budgets": [{"name": "a/x"}, {"name": "b/x"}, {"name": "b/y"}, {"name": "x"}, {"name": "b/p/0"}]}"#;
        let budgets = parse_response::<BudgetList>(response).unwrap().budgets;
        let of = |name| find_budget(&budgets, name).map(|index| budgets[index].name.clone());
        for (name, want) in [("b/x", "b/x"), ("y", "b/y"), ("x", "x"), ("p/0", "b/p/0")] {
            assert_eq!(of(name).as_deref(), Ok(want));
        }
        assert!(of("z").is_err_and(|message| message.contains("there is no budget `z`")));
        let two = r#"{"budgets": [{"name": "a/x"}, {"name": "b/x"}]}"#;
        let two = parse_response::<BudgetList>(two).unwrap().budgets;
        assert!(find_budget(&two, "x").is_err_and(|message| message.contains("a/x, b/x")));
    }

    #[test]
    fn budgets_are_listed_in_their_units() {
        let response = json!({"budgets": [
            {"name": "a/money", "counts": "cost", "limit": 500_000_000_000_u64, "spent": 1_250_000_000, "forfeited": 250_000_000, "held": 0, "adjusted": 5_000_000_000_u64,
             "left": -50_000_000, "left_for": null, "whole_ms": 1_800_000_000_000_u64, "enforcement": "Strict"},
            {"name": "a/each", "counts": "requests", "limit": 10, "spent": 12, "held": 1,
             "left": 0, "left_for": "user=alice", "whole_ms": null, "enforcement": {"Bounded": {"per_node": 1}}},
        ]});
        let text = format_budgets(&serde_json::from_value(response).unwrap());
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            lines[1],
            "a/money cost 500.00 USD +5.00 USD 1.00 USD 0.25 USD 0.00 USD -0.05 USD 2027-01-15 08:00:00Z strict"
        );
        assert_eq!(lines[2], "a/each requests 10 12 - 1 0 (user=alice) never bounded");
    }

    #[test]
    fn amounts_that_the_oldest_release_lacks_are_not_shown_as_zero() {
        let bucket = json!({"key": "", "from_ms": 0, "until_ms": u64::MAX, "allowed": 10, "spent": 3, "leased": 1, "left": 6});
        let budget = json!({"name": "a/b", "unit": "Requests", "limit": 10, "enforcement": "Strict", "buckets": [bucket]});
        let list: BudgetList = serde_json::from_value(json!({"budgets": [budget]})).unwrap();
        let last_row =
            |text: String| text.lines().last().unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(last_row(format_budgets(&list)), "a/b - 10 - - - - never strict");
        assert_eq!(last_row(format_budget(&list.budgets[0])), "- 10 3 0 1 6 never");
    }
}
