//! Refusals that budgets cause, and whether and when the client should retry after each.

use std::fmt;
use std::time::Duration;

use http::StatusCode;
use tollgate_api::error::ErrorKind;
use tollgate_runtime::clock::format_duration;

use super::budget_state::BudgetState;

/// The max `Retry-After`. Some SDKs sleep for any duration that they are given, so for a longer wait the client is told
/// not to retry, and the message states when quota is available.
const MAX_RETRY_AFTER: Duration = Duration::from_mins(1);
/// The min `Retry-After` for temporary conditions, such as quota that in-flight requests will release.
const MIN_RETRY_AFTER: Duration = Duration::from_secs(1);

/// The label of all cases in which the cluster gave no decision.
const NO_QUORUM: &str = "no_quorum";

/// The reason why a budget refused a request.
#[derive(Debug)]
pub enum BudgetRefusal {
    /// The budget has no quota left.
    Exhausted(Box<BudgetState>),
    /// In-flight requests have reserved the remaining quota. `wait` is their average duration.
    Contended { state: Box<BudgetState>, wait: Duration },
    /// The request alone exceeds the budget's limit.
    OverBudget(Box<BudgetState>),
    /// The balance cannot be checked right now.
    Unavailable { budget: Option<String>, cause: Unavailable },
    /// The budget limits cost, but the model has no price.
    NoPrice { budget: String, model: String, backend: String },
    /// The budget reserves the worst case, but the request has a hosted tool with no limit on its uses.
    UnboundedTool { budget: String },
    /// The budget's cost expression failed for this request.
    ExpressionFailed { budget: String },
    /// The request's values for the budget's `per` keys are too long to name a bucket.
    KeyTooLong { budget: String },
    /// The budget requires a session, and the request names none.
    NoSession { budget: String },
    /// The budget's configuration is invalid, so its limit is unknown.
    InvalidBudget { budget: String },
}

/// Why a balance cannot be checked. `Display` is a part of the client's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error("the cluster did not respond in time")]
    NoResponse,
    #[error("this node did not get a lease in time")]
    NoLease,
    #[error("the budget is not registered in the cluster yet")]
    NotRegistered,
    #[error("this node has not received the cluster's latest configuration")]
    OutdatedConfig,
    #[error("the cluster has no bucket for this budget")]
    NoBucket,
    #[error("this node has reached its bucket limit")]
    BucketLimit,
    #[error("this node cannot write to its journal")]
    JournalFailed,
    #[error("this node is draining")]
    Draining,
    #[error("too many requests are waiting for this budget")]
    QueueFull,
    #[error("this node has too much usage that it could not report to the ledger yet")]
    UsageBacklog,
    #[error("counting the input tokens failed")]
    TokenizerFailed,
    #[error("the cluster has reached its limit of running batches")]
    JobLimit,
    /// One consumer holds too many of the cluster's open jobs.
    #[error("you have reached your share of the cluster's limit of running batches")]
    JobShare,
    #[error("the cluster refused the reservation")]
    Rejected,
    #[error("batches need data format 6; finish the upgrade of all nodes")]
    UpgradePending,
}

impl Unavailable {
    const fn name(self) -> &'static str {
        match self {
            Self::NoResponse | Self::NoLease | Self::NotRegistered | Self::OutdatedConfig => NO_QUORUM,
            Self::NoBucket => "no_bucket",
            Self::BucketLimit => "bucket_limit",
            Self::JournalFailed => "journal_failed",
            Self::Draining => "draining",
            Self::QueueFull => "queue_full",
            Self::UsageBacklog => "usage_backlog",
            Self::TokenizerFailed => "tokenizer_failed",
            Self::JobLimit | Self::JobShare => "job_limit",
            Self::Rejected => "reservation_rejected",
            Self::UpgradePending => "upgrade_pending",
        }
    }

    /// Whether this node could not get a decision from the cluster.
    pub(crate) fn is_lost_quorum(self) -> bool {
        self.name() == NO_QUORUM
    }
}

impl From<Unavailable> for BudgetRefusal {
    fn from(cause: Unavailable) -> Self {
        Self::Unavailable { budget: None, cause }
    }
}

impl BudgetRefusal {
    /// A fixed label for logs and metrics.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Exhausted(_) => "budget_exhausted",
            Self::Contended { .. } => "budget_held",
            Self::OverBudget(_) => "over_budget",
            Self::Unavailable { cause, .. } => cause.name(),
            Self::NoPrice { .. } => "no_price",
            Self::UnboundedTool { .. } => "unbounded_tool",
            Self::ExpressionFailed { .. } => "uncountable",
            Self::KeyTooLong { .. } => "key_too_long",
            Self::NoSession { .. } => "no_session",
            Self::InvalidBudget { .. } => "budget_unread",
        }
    }

    /// How long the client should wait before a retry. None if it should not retry.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Exhausted(state) => state.reset_after().filter(|until| *until <= MAX_RETRY_AFTER),
            Self::Contended { wait, .. } => Some((*wait).clamp(MIN_RETRY_AFTER, MAX_RETRY_AFTER)),
            Self::Unavailable { .. } => Some(MIN_RETRY_AFTER),
            Self::OverBudget(_)
            | Self::NoPrice { .. }
            | Self::UnboundedTool { .. }
            | Self::ExpressionFailed { .. }
            | Self::KeyTooLong { .. }
            | Self::NoSession { .. }
            | Self::InvalidBudget { .. } => None,
        }
    }

    /// The time until a retry could succeed. Unlike `retry_after`, it is also returned if it exceeds `MAX_RETRY_AFTER`.
    pub fn wait(&self) -> Option<Duration> {
        if let Self::Exhausted(state) = self { state.reset_after() } else { self.retry_after() }
    }

    /// The HTTP status and error type.
    pub(crate) fn status_and_kind(&self) -> (StatusCode, ErrorKind) {
        match self {
            // A budget that refills within `MAX_RETRY_AFTER` is reported as a rate limit, which SDKs retry.
            Self::Exhausted(_) if self.retry_after().is_some() => {
                (StatusCode::TOO_MANY_REQUESTS, ErrorKind::RateLimited)
            }
            // The budget's configuration chooses the status of a refusal that should not be retried.
            Self::Exhausted(state) | Self::OverBudget(state) => {
                (state.refusal_status(), ErrorKind::QuotaExhausted)
            }
            Self::Contended { .. } => (StatusCode::TOO_MANY_REQUESTS, ErrorKind::RateLimited),
            Self::Unavailable { .. } => (StatusCode::SERVICE_UNAVAILABLE, ErrorKind::Overloaded),
            Self::NoPrice { .. } => (StatusCode::FORBIDDEN, ErrorKind::Permission),
            Self::ExpressionFailed { .. } | Self::InvalidBudget { .. } => {
                (StatusCode::INTERNAL_SERVER_ERROR, ErrorKind::Internal)
            }
            Self::KeyTooLong { .. } | Self::NoSession { .. } | Self::UnboundedTool { .. } => {
                (StatusCode::BAD_REQUEST, ErrorKind::InvalidRequest)
            }
        }
    }

    /// The name of the budget that refused.
    pub(crate) fn budget(&self) -> Option<&str> {
        match self {
            Self::Exhausted(state) | Self::Contended { state, .. } | Self::OverBudget(state) => {
                Some(state.budget())
            }
            Self::Unavailable { budget, .. } => budget.as_deref(),
            Self::NoPrice { budget, .. }
            | Self::UnboundedTool { budget }
            | Self::ExpressionFailed { budget }
            | Self::KeyTooLong { budget }
            | Self::NoSession { budget }
            | Self::InvalidBudget { budget } => Some(budget),
        }
    }

    /// The state of the budget that refused.
    pub fn state(&self) -> Option<&BudgetState> {
        match self {
            Self::Exhausted(state) | Self::Contended { state, .. } | Self::OverBudget(state) => Some(state),
            Self::Unavailable { .. }
            | Self::NoPrice { .. }
            | Self::UnboundedTool { .. }
            | Self::ExpressionFailed { .. }
            | Self::KeyTooLong { .. }
            | Self::NoSession { .. }
            | Self::InvalidBudget { .. } => None,
        }
    }
}

impl fmt::Display for BudgetRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The coding agent opencode retries any error whose text contains a number such as 429 or 500. A 402 must not
        // be retried, so its message has no amounts. They are still in the response headers.
        let (status, _) = self.status_and_kind();
        let has_amounts = status != StatusCode::PAYMENT_REQUIRED;
        match self {
            Self::Exhausted(state) => {
                // `state` is displayed as the budget with its limit, and `state.budget()` as the budget alone.
                let budget: &dyn fmt::Display = if has_amounts { state } else { &state.budget() };
                write!(f, "{budget} is exhausted{}", state.for_team())?;
                if let Some(until) = state.reset_after() {
                    write!(f, "; more is available in {}", format_duration(until))?;
                }
                Ok(())
            }
            Self::OverBudget(state) if !has_amounts => {
                write!(f, "this request may use more than the whole limit of {}", state.budget())
            }
            Self::Contended { state, .. } => {
                write!(
                    f,
                    "in-flight requests have reserved the rest of {state}{}; try again",
                    state.for_team()
                )
            }
            Self::OverBudget(state) => {
                write!(f, "this request may use up to {}, which exceeds {state}", state.format_requested())
            }
            Self::Unavailable { budget: Some(budget), cause } => {
                write!(f, "cannot check the balance of {budget}: {cause}; try again")
            }
            Self::Unavailable { budget: None, cause } => {
                write!(f, "cannot check budgets: {cause}; try again")
            }
            Self::NoPrice { budget, model, backend } => write!(
                f,
                "{budget} limits cost, but no price is known for the model `{model}` at backend {backend}; \
                 an operator can add one with `tollgate prices import` or `tollgate prices fallback`"
            ),
            Self::UnboundedTool { budget } => write!(
                f,
                "{budget} reserves the worst case, so each hosted tool needs a limit; \
                 set `max_uses` or `max_tool_calls`, or remove the tool"
            ),
            Self::ExpressionFailed { budget } => {
                write!(f, "the cost expression of {budget} failed for this request; see the gateway's log")
            }
            Self::NoSession { budget } => {
                write!(
                    f,
                    "{budget} requires a session; send the ID of this agent run in the header agent-session-id"
                )
            }
            Self::KeyTooLong { budget } => {
                write!(f, "this request's values for the `per` keys of {budget} are too long")
            }
            Self::InvalidBudget { budget } => {
                write!(f, "{budget} is invalid, so the requests it covers are refused; see its status")
            }
        }
    }
}

/// Rounds up to whole seconds, with a minimum of 1.
pub fn ceil_seconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis().div_ceil(1_000)).unwrap_or(u64::MAX).max(1)
}
