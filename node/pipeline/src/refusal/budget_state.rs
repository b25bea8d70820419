//! Formats a budget's balance, as known to this node, for error messages and for each dialect's rate limit headers.

use std::fmt::{self, Write as _};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use jiff::Timestamp;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::ReservationMode;
use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::unit::{Amount, Unit};

use crate::quota::budget_headers::BudgetHeaders;
use crate::quota::{BudgetStatus, Remaining, RequestBucket};

/// A reset later than this (100 years) means never. The quota state uses such times for budgets that do not reset.
const NEVER_MS: u64 = 100 * 366 * 24 * 60 * 60 * 1_000;

/// The bytes to allocate for the values of the limit, remaining and reset headers together.
const HEADER_VALUES_CAPACITY: usize = 64;

/// The names of the limit, remaining and reset headers.
type HeaderNames = [HeaderName; 3];

static OPENAI_REQUESTS: HeaderNames =
    names(["x-ratelimit-limit-requests", "x-ratelimit-remaining-requests", "x-ratelimit-reset-requests"]);
static OPENAI_TOKENS: HeaderNames =
    names(["x-ratelimit-limit-tokens", "x-ratelimit-remaining-tokens", "x-ratelimit-reset-tokens"]);
static ANTHROPIC_REQUESTS: HeaderNames = names([
    "anthropic-ratelimit-requests-limit",
    "anthropic-ratelimit-requests-remaining",
    "anthropic-ratelimit-requests-reset",
]);
static ANTHROPIC_INPUT_TOKENS: HeaderNames = names([
    "anthropic-ratelimit-input-tokens-limit",
    "anthropic-ratelimit-input-tokens-remaining",
    "anthropic-ratelimit-input-tokens-reset",
]);
static ANTHROPIC_OUTPUT_TOKENS: HeaderNames = names([
    "anthropic-ratelimit-output-tokens-limit",
    "anthropic-ratelimit-output-tokens-remaining",
    "anthropic-ratelimit-output-tokens-reset",
]);
static ANTHROPIC_TOKENS: HeaderNames = names([
    "anthropic-ratelimit-tokens-limit",
    "anthropic-ratelimit-tokens-remaining",
    "anthropic-ratelimit-tokens-reset",
]);

/// A budget's limit.
#[derive(Clone, Copy)]
pub(crate) struct Limit<'a> {
    pub(crate) unit: &'a Unit,
    pub(crate) limit: Amount,
}

/// The client that will read the headers: its dialect, and the current Unix time, from which a reset time is computed.
#[derive(Clone, Copy)]
pub(crate) struct Reader {
    pub(crate) dialect: Dialect,
    pub(crate) now_ms: u64,
}

const fn names([limit, remaining, reset]: [&'static str; 3]) -> HeaderNames {
    [HeaderName::from_static(limit), HeaderName::from_static(remaining), HeaderName::from_static(reset)]
}

/// The state of a budget when it refused a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BudgetState {
    /// The budget's kind and name, such as `Budget default/acme`.
    budget: String,
    /// The budget's name without its kind.
    name: String,
    /// The team whose bucket it is, if the budget is for one team or has a bucket for each.
    team: Option<String>,
    unit: Unit,
    limit: Amount,
    is_concurrency_limit: bool,
    refusal_status: StatusCode,
    /// The max amount that the request may use.
    requested: Amount,
    /// What this node could still reserve. It is reported in the dialect's rate limit headers.
    remaining: Remaining,
    /// The budget's spend, which is reported in the gateway's own budget headers.
    budget_status: BudgetStatus,
}

impl BudgetState {
    pub(crate) fn new(
        bucket: &RequestBucket,
        requested: Amount,
        remaining: Remaining,
        budget_status: BudgetStatus,
    ) -> Self {
        let budget = &bucket.budget;
        let Budget { name, unit, limit, .. } = &budget.budget;
        let is_concurrency_limit = budget.reservation_mode == ReservationMode::Concurrency;
        Self {
            budget: budget.resource.clone(),
            name: name.clone(),
            team: team_of(&budget.budget, &bucket.local_bucket.name().key),
            budget_status,
            unit: unit.clone(),
            limit: *limit,
            is_concurrency_limit,
            refusal_status: budget.refusal_status,
            requested,
            remaining,
        }
    }

    /// The budget's kind and name, such as `Budget default/acme`.
    pub fn budget(&self) -> &str {
        &self.budget
    }

    /// The budget's name, such as `default/acme`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Names the team that shares the bucket, as the end of a clause. Empty if no team does.
    pub(crate) fn for_team(&self) -> String {
        self.team.as_ref().map_or_default(|team| format!(" for team {team}"))
    }

    /// The status of a refusal that the client should not retry.
    pub(crate) const fn refusal_status(&self) -> StatusCode {
        self.refusal_status
    }

    /// The max amount that the request may use, and what the budget had not spent.
    pub const fn requested_and_left(&self) -> (Amount, Amount) {
        (self.requested, self.budget_status.left())
    }

    /// The requested amount with its unit, such as `51 tokens`.
    pub(crate) fn format_requested(&self) -> String {
        format_amount(self.requested, &self.unit)
    }

    /// The time until more quota is available.
    pub(crate) fn reset_after(&self) -> Option<Duration> {
        reset_after(self.remaining)
    }

    /// Writes the dialect's rate limit headers, and the gateway's own budget headers. A concurrency limit has no spend
    /// to report in the latter.
    pub(crate) fn write_headers(&self, dialect: Dialect, now_ms: u64, headers: &mut HeaderMap) {
        write_headers(
            Limit { unit: &self.unit, limit: self.limit },
            self.remaining,
            Reader { dialect, now_ms },
            headers,
        );
        if !self.is_concurrency_limit {
            BudgetHeaders::default().write(&self.name, &self.unit, self.budget_status, headers);
        }
    }
}

fn reset_after(remaining: Remaining) -> Option<Duration> {
    remaining.until_ms.filter(|until_ms| *until_ms < NEVER_MS).map(Duration::from_millis)
}

/// Writes a budget's limit, remaining and reset headers.
pub(crate) fn write_headers(
    Limit { unit, limit }: Limit<'_>,
    remaining: Remaining,
    Reader { dialect, now_ms }: Reader,
    headers: &mut HeaderMap,
) {
    let Some([limit_name, remaining_name, reset_name]) = header_names(unit, dialect) else { return };
    // This runs for every response, so the three values are written into one string, and each header gets a slice of
    // it. For example, `100425s` is the limit `100`, the remaining amount `42` and the reset `5s`.
    let mut text = String::with_capacity(HEADER_VALUES_CAPACITY);
    let mut digits = itoa::Buffer::new();
    text.push_str(digits.format(limit));
    let limit_end = text.len();
    text.push_str(digits.format(remaining.amount.min(limit)));
    let remaining_end = text.len();
    if let Some(until) = reset_after(remaining) {
        match dialect {
            Dialect::OpenAi => write_duration(until, &mut text),
            Dialect::Anthropic => write_timestamp(now_ms, until, &mut text),
            Dialect::Gemini | Dialect::Cohere => {}
        }
    }
    let text = Bytes::from(text);
    let value = |range: Range<usize>| {
        HeaderValue::from_maybe_shared(text.slice(range)).expect("numbers and times are valid header values")
    };
    // Several budgets may map to the same headers. All three headers must describe the budget that was written last.
    headers.insert(limit_name, value(0..limit_end));
    headers.insert(remaining_name, value(limit_end..remaining_end));
    // Without a reset time, remove the one that another budget may have written.
    if remaining_end < text.len() {
        headers.insert(reset_name, value(remaining_end..text.len()));
    } else {
        headers.remove(reset_name);
    }
}

/// The header names for a unit. SDKs only read headers for requests and tokens.
fn header_names(unit: &Unit, dialect: Dialect) -> Option<&'static HeaderNames> {
    let names = match (dialect, unit) {
        (_, Unit::Cost | Unit::Expression(_)) | (Dialect::Gemini | Dialect::Cohere, _) => return None,
        (Dialect::OpenAi, Unit::Requests) => &OPENAI_REQUESTS,
        (Dialect::OpenAi, _) => &OPENAI_TOKENS,
        (Dialect::Anthropic, Unit::Requests) => &ANTHROPIC_REQUESTS,
        (Dialect::Anthropic, Unit::InputTokens) => &ANTHROPIC_INPUT_TOKENS,
        (Dialect::Anthropic, Unit::OutputTokens) => &ANTHROPIC_OUTPUT_TOKENS,
        (Dialect::Anthropic, Unit::TotalTokens | Unit::CachedInputTokens | Unit::ReasoningTokens) => {
            &ANTHROPIC_TOKENS
        }
    };
    Some(names)
}

impl fmt::Display for BudgetState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_concurrency_limit {
            return write!(f, "the concurrency limit of {} (requestsAtOnce: {})", self.budget, self.limit);
        }
        write!(f, "{} (limit: {})", self.budget, format_amount(self.limit, &self.unit))
    }
}

/// The team that shares a bucket. A bucket that is further divided by caller belongs to that caller.
fn team_of(budget: &Budget, key: &Key) -> Option<String> {
    let is_shared = |dimension: &Dimension| {
        matches!(
            dimension,
            Dimension::Organization
                | Dimension::Team
                | Dimension::Model
                | Dimension::Route
                | Dimension::Backend
        )
    };
    if !budget.per.iter().all(is_shared) {
        return None;
    }
    let team = if let Some(position) = budget.per.iter().position(|dimension| *dimension == Dimension::Team) {
        // A key joins its values with slashes, and escapes those within a value.
        key.0.split('/').nth(position)?.replace("%2F", "/")
    } else {
        let matcher = budget.covers.matchers.iter().find(|matcher| matcher.dimension == Dimension::Team)?;
        matcher.patterns.first()?.clone()
    };
    if team.is_empty() || team.contains('*') { None } else { Some(team) }
}

fn format_amount(amount: Amount, unit: &Unit) -> String {
    let name = match unit {
        Unit::Cost => return format_usd(amount),
        Unit::Requests => "requests",
        Unit::InputTokens => "input tokens",
        Unit::OutputTokens => "output tokens",
        Unit::TotalTokens => "tokens",
        Unit::CachedInputTokens => "cached input tokens",
        Unit::ReasoningTokens => "reasoning tokens",
        Unit::Expression(_) => "units",
    };
    format!("{amount} {name}")
}

/// Writes a duration in OpenAI's format: `1h2m3s`, `6m0s`, `1.5s`, `20ms`.
fn write_duration(time: Duration, text: &mut String) {
    let s = time.as_secs();
    let ms = time.subsec_millis();
    let mut write_parts = |parts: &[(u64, &str)]| {
        for (number, unit) in parts {
            text.push_str(itoa::Buffer::new().format(*number));
            text.push_str(unit);
        }
    };
    match s {
        0 => write_parts(&[(ms.into(), "ms")]),
        1..60 if ms > 0 => {
            text.push_str(format!("{s}.{ms:03}").trim_end_matches('0'));
            text.push('s');
        }
        1..60 => write_parts(&[(s, "s")]),
        60..3_600 => write_parts(&[(s / 60, "m"), (s % 60, "s")]),
        _ => write_parts(&[(s / 3_600, "h"), (s / 60 % 60, "m"), (s % 60, "s")]),
    }
}

/// Writes a timestamp in Anthropic's format: RFC 3339, in whole seconds. Writes nothing if the time is out of range.
fn write_timestamp(now_ms: u64, reset_after: Duration, text: &mut String) {
    let at_s = Duration::from_millis(now_ms).saturating_add(reset_after).as_millis().div_ceil(1_000);
    if let Some(at) = i64::try_from(at_s).ok().and_then(|at_s| Timestamp::from_second(at_s).ok()) {
        write!(text, "{at}").expect("writing to a String cannot fail");
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn state(unit: Unit, until: Option<u64>) -> BudgetState {
        let left = Remaining { amount: 33, until_ms: until };
        BudgetState {
            is_concurrency_limit: false,
            refusal_status: StatusCode::TOO_MANY_REQUESTS,
            budget: "Budget default/b".to_owned(),
            name: "default/b".to_owned(),
            team: None,
            budget_status: BudgetStatus { limit: 600, spent: 567, until_ms: until },
            unit,
            limit: 600,
            requested: 51,
            remaining: left,
        }
    }

    #[test]
    fn each_dialect_gets_its_rate_limit_headers() {
        #[rustfmt::skip]
        let rows: [(BudgetState, Dialect, &[&str], &str); 7] = [
            (state(Unit::TotalTokens, Some(90_000)), Dialect::OpenAi, &["x-ratelimit-limit-tokens: 600", "x-ratelimit-remaining-tokens: 33", "x-ratelimit-reset-tokens: 1m30s"], "tokens"),
            (state(Unit::Requests, Some(1_500)), Dialect::OpenAi, &["x-ratelimit-limit-requests: 600", "x-ratelimit-remaining-requests: 33", "x-ratelimit-reset-requests: 1.5s"], "requests"),
            (state(Unit::InputTokens, None), Dialect::OpenAi, &["x-ratelimit-limit-tokens: 600", "x-ratelimit-remaining-tokens: 33"], "never resets"),
            (state(Unit::InputTokens, Some(1_500)), Dialect::Anthropic, &["anthropic-ratelimit-input-tokens-limit: 600", "anthropic-ratelimit-input-tokens-remaining: 33", "anthropic-ratelimit-input-tokens-reset: 1970-01-01T00:00:03Z"], "input has its own headers, with a timestamp"),
            (state(Unit::OutputTokens, None), Dialect::Anthropic, &["anthropic-ratelimit-output-tokens-limit: 600", "anthropic-ratelimit-output-tokens-remaining: 33"], "output has its own headers"),
            (state(Unit::Cost, Some(1)), Dialect::OpenAi, &[], "cost has no header"),
            (state(Unit::Cost, Some(1)), Dialect::Anthropic, &[], "in either dialect"),
        ];
        for (state, dialect, want, why) in rows {
            let mut headers = HeaderMap::new();
            state.write_headers(dialect, 1_000, &mut headers);
            let mut got: Vec<String> =
                headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
            let own: Vec<_> = got.extract_if(.., |line| line.starts_with("x-tollgate-budget")).collect();
            assert_eq!(own.len(), 4 + usize::from(state.budget_status.until_ms.is_some()), "{why}: {own:?}");
            got.sort();
            let mut want = want.to_vec();
            want.sort_unstable();
            assert_eq!(got, want, "{why}");
        }
    }

    #[test]
    fn headers_describe_only_the_last_budget() {
        let mut headers = HeaderMap::new();
        state(Unit::TotalTokens, Some(90_000)).write_headers(Dialect::OpenAi, 0, &mut headers);
        state(Unit::TotalTokens, None).write_headers(Dialect::OpenAi, 0, &mut headers);
        assert_eq!(headers.get("x-ratelimit-reset-tokens"), None, "the last budget never resets");
    }

    #[test]
    fn durations_use_openais_format() {
        #[rustfmt::skip]
        let rows = [(20, "20ms"), (1_000, "1s"), (1_050, "1.05s"), (60_000, "1m0s"), (3_600_000, "1h0m0s"), (90_061_000, "25h1m1s")];
        for (ms, want) in rows {
            let mut text = String::new();
            write_duration(Duration::from_millis(ms), &mut text);
            assert_eq!(text, want);
        }
    }
}
