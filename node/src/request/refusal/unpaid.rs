//! Refusals that budgets cause, and whether and when the client should retry after each.

use std::fmt;
use std::time::Duration;

use http::StatusCode;
use tollgate_api::error::ErrorKind;
use tollgate_runtime::clock::in_words;

use super::budget_state::BudgetState;

/// The max `Retry-After`. Some SDKs sleep for any duration that they are given, so for a longer wait the client is told
/// not to retry, and the message states when quota is available.
const LONGEST_WAIT: Duration = Duration::from_mins(1);
/// The min `Retry-After` for temporary conditions, such as quota that in-flight requests will release.
const SOON: Duration = Duration::from_secs(1);

/// The reason why a budget refused a request.
#[derive(Debug)]
pub(crate) enum Unpaid {
    /// The budget has no quota left.
    Exhausted(Box<BudgetState>),
    /// In-flight requests have reserved the remaining quota. `wait` is their median duration.
    HeldByOthers {
        state: Box<BudgetState>,
        wait: Duration,
    },
    /// The request alone exceeds the budget's limit.
    OverBudget(Box<BudgetState>),
    /// The balance cannot be checked right now.
    NoQuorum {
        budget: Option<String>,
        reason: &'static str,
    },
    NoPrice {
        budget: String,
        model: String,
        backend: String,
    },
    /// The budget's cost expression failed for this request.
    Uncountable {
        budget: String,
    },
    KeyTooLong {
        budget: String,
    },
    /// The budget's configuration is invalid, so its limit is unknown.
    Unread {
        budget: String,
    },
}

impl Unpaid {
    /// A fixed label for logs and metrics.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Exhausted(_) => "budget_exhausted",
            Self::HeldByOthers { .. } => "budget_held",
            Self::OverBudget(_) => "over_budget",
            Self::NoQuorum { .. } => "no_quorum",
            Self::NoPrice { .. } => "no_price",
            Self::Uncountable { .. } => "uncountable",
            Self::KeyTooLong { .. } => "key_too_long",
            Self::Unread { .. } => "budget_unread",
        }
    }

    /// How long the client should wait before a retry. None if it should not retry.
    pub(crate) fn pause(&self) -> Option<Duration> {
        match self {
            Self::Exhausted(state) => state.until().filter(|until| *until <= LONGEST_WAIT),
            Self::HeldByOthers { wait, .. } => Some((*wait).clamp(SOON, LONGEST_WAIT)),
            Self::NoQuorum { .. } => Some(SOON),
            Self::OverBudget(_)
            | Self::NoPrice { .. }
            | Self::Uncountable { .. }
            | Self::KeyTooLong { .. }
            | Self::Unread { .. } => None,
        }
    }

    /// The HTTP status and error type.
    pub(crate) fn outcome(&self) -> (StatusCode, ErrorKind) {
        match self {
            Self::Exhausted(_) if self.pause().is_some() => {
                (StatusCode::TOO_MANY_REQUESTS, ErrorKind::RateLimited)
            }
            Self::Exhausted(_) | Self::OverBudget(_) => {
                (StatusCode::TOO_MANY_REQUESTS, ErrorKind::QuotaExhausted)
            }
            Self::HeldByOthers { .. } => (StatusCode::TOO_MANY_REQUESTS, ErrorKind::RateLimited),
            Self::NoQuorum { .. } => (StatusCode::SERVICE_UNAVAILABLE, ErrorKind::Overloaded),
            Self::NoPrice { .. } => (StatusCode::FORBIDDEN, ErrorKind::Permission),
            Self::Uncountable { .. } | Self::Unread { .. } => {
                (StatusCode::INTERNAL_SERVER_ERROR, ErrorKind::Internal)
            }
            Self::KeyTooLong { .. } => (StatusCode::BAD_REQUEST, ErrorKind::InvalidRequest),
        }
    }

    /// The name of the budget that refused.
    pub(crate) fn budget(&self) -> Option<&str> {
        match self {
            Self::Exhausted(state) | Self::HeldByOthers { state, .. } | Self::OverBudget(state) => {
                Some(state.budget())
            }
            Self::NoQuorum { budget, .. } => budget.as_deref(),
            Self::NoPrice { budget, .. }
            | Self::Uncountable { budget }
            | Self::KeyTooLong { budget }
            | Self::Unread { budget } => Some(budget),
        }
    }

    /// The state of the budget that refused.
    pub(crate) fn state(&self) -> Option<&BudgetState> {
        match self {
            Self::Exhausted(state) | Self::HeldByOthers { state, .. } | Self::OverBudget(state) => {
                Some(state)
            }
            Self::NoQuorum { .. }
            | Self::NoPrice { .. }
            | Self::Uncountable { .. }
            | Self::KeyTooLong { .. }
            | Self::Unread { .. } => None,
        }
    }
}

impl fmt::Display for Unpaid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exhausted(state) => match state.until() {
                Some(until) => write!(f, "{state} is exhausted; more is available in {}", in_words(until)),
                None => write!(f, "{state} is exhausted"),
            },
            Self::HeldByOthers { state, .. } => {
                write!(f, "in-flight requests have reserved the rest of {state}; try again")
            }
            Self::OverBudget(state) => {
                write!(f, "this request may use up to {}, which exceeds {state}", state.amount())
            }
            Self::NoQuorum { budget: Some(budget), reason } => {
                write!(f, "cannot check the balance of {budget}: {reason}; try again")
            }
            Self::NoQuorum { budget: None, reason } => {
                write!(f, "cannot check budgets: {reason}; try again")
            }
            Self::NoPrice { budget, model, backend } => write!(
                f,
                "{budget} limits cost, but no price is known for the model `{model}` at backend {backend}"
            ),
            Self::Uncountable { budget } => {
                write!(f, "the cost expression of {budget} failed for this request; see the gateway's log")
            }
            Self::KeyTooLong { budget } => {
                write!(f, "this request's values for the `per` keys of {budget} are too long")
            }
            Self::Unread { budget } => {
                write!(f, "{budget} is invalid, so the requests it covers are refused; see its status")
            }
        }
    }
}

/// Rounds up to whole seconds, with a minimum of 1.
pub(crate) fn seconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis().div_ceil(1_000)).unwrap_or(u64::MAX).max(1)
}
