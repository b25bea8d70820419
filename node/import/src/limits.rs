//! Converts LiteLLM's spending limits and rate limits into Budgets.
//!
//! In LiteLLM's names, `rpm` is requests per minute, `tpm` tokens per minute, and `tpd` tokens per day.

use serde_json::{Value, json};

use super::Import;
use super::access::Models;
use super::fields::Fields;

/// The largest amount of money that a Budget or PriceList accepts.
const MAX_USD: f64 = 2.3e9;
/// A count that fits a Budget and is exact as a float.
const MAX_COUNT: f64 = 9e15;
/// The max number of hours in a Gateway API duration, which allows five digits per unit.
const MAX_HOURS: u64 = 99_999;

const MINUTE_S: u64 = 60;
const HOUR_S: u64 = 60 * MINUTE_S;
const DAY_S: u64 = 24 * HOUR_S;
const WEEK_S: u64 = 7 * DAY_S;
/// Thirty days count as a month.
const MONTH_S: u64 = 30 * DAY_S;

/// The requests that a limit applies to.
#[derive(Clone)]
pub(super) struct Scope {
    /// The start of the names of its Budgets.
    pub(super) name: String,
    /// The fields that all its Budgets share.
    pub(super) spec: Value,
    /// What LiteLLM has already charged, in USD.
    pub(super) spent: f64,
}

/// The window of a Budget.
struct Window {
    spec: Value,
    /// How it differs from LiteLLM's, for the report.
    difference: Option<&'static str>,
}

impl Scope {
    pub(super) fn new(name: impl Into<String>, conditions: &Value) -> Self {
        Self { name: name.into(), spec: json!({"match": conditions}), spent: 0.0 }
    }

    /// The scope of all requests to these backends. LiteLLM skips a deployment that is over its limit, so an exhausted
    /// Budget sends the request to the next priority.
    pub(super) fn of_backends(name: &str, backends: &[&str]) -> Self {
        let spec = json!({"match": {"backends": backends}, "onExhausted": "NextPriority"});
        Self { name: name.to_owned(), spec, spent: 0.0 }
    }

    /// Narrows the scope to one model and its aliases.
    fn for_model(&self, model: &str, models: &Models) -> Self {
        let mut spec = self.spec.clone();
        spec["match"]["models"] = models.with_aliases(vec![model.to_owned()]).into();
        Self { name: format!("{}-{model}", self.name), spec, spent: 0.0 }
    }
}

/// Writes all limits in a row of the database (`proxy/schema.prisma`).
pub(super) fn write_all(import: &mut Import<'_>, scope: &Scope, row: &mut Fields<'_>, models: &Models) {
    write_entry(import, scope, row);
    for mut window in row.children("budget_limits", &mut import.report) {
        // This is LiteLLM's state, not a setting. Taking it keeps it out of the report.
        window.take("reset_at");
        write_entry(import, &Scope { spent: 0.0, ..scope.clone() }, &mut window);
        window.finish(&mut import.report);
    }

    let mut budgets = row.child("model_max_budget");
    for model in budgets.names() {
        let scope = scope.for_model(&model, models);
        let mut entry = budgets.child(&model);
        // Older versions store only an amount.
        if let Some(usd) = budgets.number(&model) {
            entry.set_default("max_budget", &usd.into());
        }
        write_entry(import, &scope, &mut entry);
        entry.finish(&mut import.report);
    }
    budgets.finish(&mut import.report);

    for (field, unit) in [("model_rpm_limit", "requests"), ("model_tpm_limit", "totalTokens")] {
        let mut rates = row.child(field);
        for model in rates.names() {
            if let Some(rate) = rates.number(&model) {
                write_rate(import, &scope.for_model(&model, models), unit, rate);
            }
        }
        rates.finish(&mut import.report);
    }
}

/// Writes the limits of a mapping with the fields of `BudgetConfig` in `types/utils.py`.
pub(super) fn write_entry(import: &mut Import<'_>, scope: &Scope, entry: &mut Fields<'_>) {
    if let Some(usd) = entry.number("max_budget").or_else(|| entry.number("budget_limit")) {
        write_cost(import, scope, usd, entry);
    }
    for (field, unit) in [("rpm_limit", "requests"), ("tpm_limit", "totalTokens")] {
        if let Some(rate) = entry.number(field) {
            write_rate(import, scope, unit, rate);
        }
    }
    if let Some(tokens) = entry.number("tpd_limit") {
        write(
            import,
            scope,
            "tpd",
            json!({"unit": "totalTokens", "limit": count(tokens), "window": {"every": "day"}}),
        );
    }
}

/// Writes a limit per minute.
pub(super) fn write_rate(import: &mut Import<'_>, scope: &Scope, unit: &str, rate: f64) {
    // A rolling window cannot have the limit 0.
    let window = if count(rate) == 0 { json!({"every": "minute"}) } else { json!({"rolling": "1m"}) };
    let suffix = if unit == "requests" { "rpm" } else { "tpm" };
    write(import, scope, suffix, json!({"unit": unit, "limit": count(rate), "window": window}));
}

/// Writes a spending limit, whose duration is read from `entry`.
pub(super) fn write_cost(import: &mut Import<'_>, scope: &Scope, usd: f64, entry: &mut Fields<'_>) {
    let duration = entry.text("budget_duration").or_else(|| entry.text("time_period"));
    // Without a duration, or with a limit of 0, the budget never resets.
    let mut window = None;
    if let Some(duration) = duration
        && decimal(usd) != "0"
    {
        let Window { mut spec, difference } = parse_window(&duration);
        if let Some(reason) = difference {
            import.report.changed(entry.path_of("budget_duration"), reason);
        }
        if spec.get("every").is_some() {
            spec["timeZone"] = import.time_zone.clone().into();
        }
        window = Some(spec);
    }

    if scope.spent > 0.0 {
        let reason = match window {
            Some(_) => "The budget's current window starts without the spending in LiteLLM",
            None => "The budget never resets, so its limit is what was left in LiteLLM",
        };
        import.report.changed(entry.path_of("max_budget"), reason);
    }
    // A budget that never resets gets only what is left.
    let usd = if window.is_none() { (usd - scope.spent).max(0.0) } else { usd };
    let window = window.unwrap_or_else(|| json!({"lifetime": true}));
    write(
        import,
        scope,
        "cost",
        json!({"unit": "cost", "limit": format!("{} USD", decimal(usd)), "window": window}),
    );
}

/// Writes one Budget: `spec` plus the scope's fields, named after the scope and `suffix`.
pub(super) fn write(import: &mut Import<'_>, scope: &Scope, suffix: &str, mut spec: Value) {
    for (name, value) in scope.spec.as_object().into_iter().flatten() {
        spec[name] = value.clone();
    }
    import.manifests.add("Budget", &format!("{}-{suffix}", scope.name), spec);
}

/// The window for a duration such as `30d` or `weekly` (`litellm_core_utils/duration_parser.py`). Exactly one calendar
/// unit becomes a calendar window, and any other duration a rolling one.
fn parse_window(duration: &str) -> Window {
    if let Some(period) = calendar_period(duration) {
        return Window { spec: json!({"every": period}), difference: None };
    }
    match parse_seconds(duration) {
        None | Some(0) => Window {
            spec: json!({"every": "day"}),
            difference: Some("The duration is not valid, so the budget resets daily, as in LiteLLM"),
        },
        Some(seconds) => Window {
            spec: json!({"rolling": format_duration(seconds)}),
            difference: Some(
                "This is not a calendar period, so the budget refills continuously at the same rate",
            ),
        },
    }
}

/// The `every` of a Budget's window, if the duration is exactly one calendar unit.
pub fn calendar_period(duration: &str) -> Option<&'static str> {
    Some(match (&*duration.trim().to_ascii_lowercase(), parse_seconds(duration)) {
        ("12mo", _) => "year",
        ("monthly", _) | (_, Some(MONTH_S)) => "month",
        ("weekly", _) | (_, Some(WEEK_S)) => "week",
        ("daily", _) | (_, Some(DAY_S)) => "day",
        ("hourly", _) | (_, Some(HOUR_S)) => "hour",
        (_, Some(MINUTE_S)) => "minute",
        (_, Some(1)) => "second",
        _ => return None,
    })
}

/// Parses a number and a unit, such as `90m` or `2mo`.
pub fn parse_seconds(duration: &str) -> Option<u64> {
    let duration = duration.trim().to_ascii_lowercase();
    let (digits, unit) = duration.split_at(duration.find(|letter: char| !letter.is_ascii_digit())?);
    let unit_s = match unit.chars().next()? {
        'm' if unit.starts_with("mo") => MONTH_S,
        's' => 1,
        'm' => MINUTE_S,
        'h' => HOUR_S,
        'd' => DAY_S,
        'w' => WEEK_S,
        _ => return None,
    };
    Some(unit_s.saturating_mul(digits.parse().ok()?))
}

/// Formats seconds as a Gateway API duration.
pub(super) fn format_duration(seconds: u64) -> String {
    match (seconds / HOUR_S, seconds % HOUR_S) {
        (0, rest) => format!("{rest}s"),
        (hours, 0) => format!("{}h", hours.min(MAX_HOURS)),
        (hours, rest) => format!("{}h{rest}s", hours.min(MAX_HOURS)),
    }
}

/// Rounds to a whole number between 0 and `MAX_COUNT`.
pub(super) fn count(number: f64) -> u64 {
    format!("{:.0}", number.clamp(0.0, MAX_COUNT)).parse().unwrap_or(0)
}

/// Formats an amount of money with at most nine decimal places.
pub(super) fn decimal(usd: f64) -> String {
    format!("{:.9}", usd.min(MAX_USD)).trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_become_windows() {
        #[rustfmt::skip]
        let rows = [
            ("24h", "day"), ("1d", "day"), ("7d", "week"), ("1w", "week"), ("30d", "month"), ("1mo", "month"), ("Monthly", "month"),
            ("12mo", "year"), ("1hr", "hour"), ("60s", "minute"), ("14d", "336h"), ("90m", "1h1800s"), ("30s", "30s"),
            ("99999999999999999d", "99999h"), ("soon", "day"), ("0d", "day"),
        ];
        for (duration, want) in rows {
            let window = parse_window(duration).spec;
            let got = window["every"].as_str().or(window["rolling"].as_str()).unwrap();
            assert!(got.starts_with(want), "{duration}: {got}");
        }
    }
}
