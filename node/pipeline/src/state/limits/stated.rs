//! Parses a provider's rate limit headers: the limits per minute that they state, and the provider account that they
//! belong to. The queues for provider capacity learn their limits from these.
//!
//! An account is an organization, and within it a project (at OpenAI) or a workspace (at Anthropic). Each level can
//! have its own limits. A backend's API keys may belong to several accounts, whose limits then add up.
//!
//! <https://platform.openai.com/docs/guides/rate-limits> <https://docs.claude.com/en/api/rate-limits>
//! <https://console.groq.com/docs/rate-limits>

use std::time::Duration;

use http::HeaderMap;
use jiff::SignedDuration;
use tollgate_ratelimit::capacity::{Counting, Meter, RateLimitStatus};
use tollgate_routing::stable_hash;
use tollgate_upstream::keys::{Account, AccountCount};
use tollgate_upstream::token_limits::TokenLimit;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
/// The latest reset that a limit per minute can state: a minute, plus a margin because providers round up.
const LATEST_MINUTE_RESET_MS: u64 = MINUTE_MS + 5_000;

/// A derived period within 2% of a day counts as a day.
const DAY_TOLERANCE_MS: u64 = DAY_MS / 50;

/// The names of the headers of one limit.
struct Names {
    limit: &'static str,
    remaining: &'static str,
    /// The time until the limit is full again.
    reset: Option<&'static str>,
    /// Azure's period of the limit, in seconds.
    period: Option<&'static str>,
}

macro_rules! openai {
    ($what:literal) => {
        Names {
            limit: concat!("x-ratelimit-limit-", $what),
            remaining: concat!("x-ratelimit-remaining-", $what),
            reset: Some(concat!("x-ratelimit-reset-", $what)),
            period: Some(concat!("x-ratelimit-renewalperiod-", $what)),
        }
    };
}

macro_rules! anthropic {
    ($what:literal) => {
        Names {
            limit: concat!("anthropic-ratelimit-", $what, "-limit"),
            remaining: concat!("anthropic-ratelimit-", $what, "-remaining"),
            reset: None,
            period: None,
        }
    };
}

const REQUESTS: Names = openai!("requests");
const TOKENS: Names = openai!("tokens");
const PROJECT_TOKENS: Names = openai!("project-tokens");
const ANTHROPIC_REQUESTS: Names = anthropic!("requests");
const ANTHROPIC_INPUT: Names = anthropic!("input-tokens");
const ANTHROPIC_OUTPUT: Names = anthropic!("output-tokens");
/// The most restrictive limit. Without a workspace's limit, that is one of the two above, or their sum.
const ANTHROPIC_TOKENS: Names = anthropic!("tokens");

/// One limit per minute.
#[derive(Clone, Copy)]
struct Stated {
    limit: u64,
    remaining: u64,
    reset_ms: Option<u64>,
}

impl Stated {
    /// Reads a limit. `None` if the headers lack it, or if its period is longer than a minute.
    fn read(headers: &HeaderMap, names: &Names) -> Option<Self> {
        let text = |name: &str| headers.get(name)?.to_str().ok().map(str::trim);
        let limit: u64 = text(names.limit)?.parse().ok().filter(|limit| *limit > 0)?;
        let remaining: u64 = text(names.remaining)?.parse().ok()?;
        let reset = names.reset.and_then(text).and_then(parse_duration);
        let reset_ms = reset.map(|reset| u64::try_from(reset.as_millis()).unwrap_or(u64::MAX));
        let stated = Self { limit, remaining, reset_ms };

        match names.period.and_then(text).and_then(|seconds| seconds.parse::<u64>().ok()) {
            Some(seconds @ 1..=60) => Some(Self { limit: limit.saturating_mul(60) / seconds, ..stated }),
            Some(61..) => None,
            Some(0) | None => (!stated.has_long_period()).then_some(stated),
        }
    }

    /// Whether the reset shows that the limit is not per minute. Groq's headers for requests count a day.
    fn has_long_period(self) -> bool {
        let Some(reset_ms) = self.reset_ms else { return false };
        if reset_ms > LATEST_MINUTE_RESET_MS {
            return true;
        }
        // A daily limit that is hardly used also refills within a minute, so derive the period from the refill rate.
        // For example, if 1 of 14,400 is used and refills in 6 s, the period is 14,400 * 6 s, which is a day.
        let used = self.limit.saturating_sub(self.remaining);
        let period_ms = reset_ms.saturating_mul(self.limit).checked_div(used);
        period_ms.is_some_and(|ms| ms.abs_diff(DAY_MS) < DAY_TOLERANCE_MS)
    }

    /// The sum of this many equal limits.
    const fn times(self, count: u64) -> Self {
        Self {
            limit: self.limit.saturating_mul(count),
            remaining: self.remaining.saturating_mul(count),
            ..self
        }
    }
}

/// The limits per minute of a backend whose keys have these accounts. Each account is assumed to have the limits of the
/// one that has responded. `counting` is the provider's rule for counting tokens.
pub(crate) fn limits(
    headers: &HeaderMap,
    counting: Counting,
    accounts: AccountCount,
) -> impl Iterator<Item = (Meter, RateLimitStatus)> {
    let of_organization =
        |names: &Names| Stated::read(headers, names).map(|one| one.times(accounts.organizations));
    let workspace = workspace_tokens(headers).map(|one| one.times(accounts.projects));
    let all = [
        (Meter::Requests, of_organization(&REQUESTS).or_else(|| of_organization(&ANTHROPIC_REQUESTS))),
        (Meter::Tokens, openai_tokens(headers, accounts).or(workspace)),
        (Meter::InputTokens, of_organization(&ANTHROPIC_INPUT)),
        (Meter::OutputTokens, of_organization(&ANTHROPIC_OUTPUT)),
    ];
    all.into_iter().filter_map(move |(meter, stated)| {
        let Stated { limit, remaining, reset_ms } = stated?;
        Some((meter, RateLimitStatus::new(counting, meter, (limit, remaining), reset_ms)))
    })
}

/// The token limit of the account that responded, from OpenAI's headers. A request's output cap counts toward it.
pub(crate) fn token_limit(headers: &HeaderMap) -> Option<TokenLimit> {
    let Stated { limit, remaining, .. } = openai_tokens(headers, AccountCount::ONE)?;
    Some(TokenLimit { limit, remaining })
}

/// The lower of the organization's and the project's limit on tokens.
fn openai_tokens(headers: &HeaderMap, accounts: AccountCount) -> Option<Stated> {
    let organization = Stated::read(headers, &TOKENS).map(|one| one.times(accounts.organizations));
    let project = Stated::read(headers, &PROJECT_TOKENS).map(|one| one.times(accounts.projects));
    organization.into_iter().chain(project).min_by_key(|one| (one.limit, one.remaining))
}

/// The limit of an Anthropic workspace, if it has one of its own.
fn workspace_tokens(headers: &HeaderMap) -> Option<Stated> {
    let tightest = Stated::read(headers, &ANTHROPIC_TOKENS)?;
    let limit_of = |names: &Names| Stated::read(headers, names).map_or(0, |one| one.limit);
    let input = limit_of(&ANTHROPIC_INPUT);
    let output = limit_of(&ANTHROPIC_OUTPUT);
    // Without a workspace limit, the header only repeats the organization's input or output limit, or their sum.
    let is_repeated = [input, output, input.saturating_add(output)].contains(&tightest.limit);
    (!is_repeated).then_some(tightest)
}

/// Whether the headers say that nothing is left of some limit, of whatever period or tier.
pub(super) fn is_used_up(headers: &HeaderMap) -> bool {
    headers.iter().any(|(name, value)| {
        let name = name.as_str();
        let is_remainder = name.starts_with("x-ratelimit-remaining-")
            || (name.starts_with("anthropic-") && name.ends_with("-remaining"));
        is_remainder && value == "0"
    })
}

/// The account that the headers name.
pub(crate) fn account(headers: &HeaderMap) -> Option<Account> {
    let hash = |names: [&str; 2]| {
        let value = names.into_iter().find_map(|name| headers.get(name))?;
        Some(stable_hash(value.as_bytes().iter().copied()).max(1))
    };
    let organization = hash(["openai-organization", "anthropic-organization-id"])?;
    let project = hash(["openai-project", "anthropic-workspace-id"]).unwrap_or(0);
    Some(Account { organization, project })
}

/// Parses a duration such as `2m59.56s` or `120ms`, or a number of seconds, as Azure writes it.
pub(super) fn parse_duration(text: &str) -> Option<Duration> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => text.parse::<SignedDuration>().ok()?.try_into().ok(),
    }
}
