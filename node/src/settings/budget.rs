//! Arguments of `tollgate budget`.

use std::time::Duration;
use tollgate_admin_types::limits::Period;

use clap::{Args, Subcommand};
use tollgate_runtime::clock;

use super::{AdminArgs, FormArgs, QueryArgs, values};

#[derive(Debug, Subcommand)]
pub(crate) enum BudgetCommand {
    /// List all budgets and their balances.
    List(QueryArgs),
    /// Create a budget, or change one. What is omitted stays as it is.
    Set(Box<SetBudgetArgs>),
    /// Forecast whether buckets will last until their windows end, most used first.
    Forecast {
        /// Show only the buckets whose budget name or `per` values contain these words.
        search: Vec<String>,
        /// Maximum number of buckets to show.
        #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        query_args: QueryArgs,
    },
    /// Show a budget and its buckets.
    Show {
        /// Budget name, as shown by `budget list`.
        name: String,
        #[command(flatten)]
        query_args: QueryArgs,
    },
    /// Top up a budget for its current window only.
    #[command(name = "credit", alias = "give")]
    Give {
        #[command(flatten)]
        entry: AdjustmentArgs,
        /// Amount to add, written as in manifests: 50k or "25.00 USD".
        amount: String,
    },
    /// Take back a top-up of the current window, as far as it is not spent.
    #[command(name = "debit", alias = "take-back")]
    TakeBack {
        #[command(flatten)]
        entry: AdjustmentArgs,
        /// Amount to take back, written as in manifests [default: all top-ups].
        amount: Option<String>,
    },
    /// Reset a budget: credit back what was spent in its current window. Top-ups stay.
    Reset(AdjustmentArgs),
    /// List top-ups and resets, with their time and reason.
    Log(QueryArgs),
    /// Give back what lost nodes have forfeited. What they spent and never reported can then be spent a second time.
    ReturnForfeits {
        /// Budget name, as shown by `budget list` [default: all budgets].
        name: Option<String>,
        #[command(flatten)]
        query_args: QueryArgs,
    },
    /// Let the reachable nodes serve strict budgets while there is no quorum. The usage is charged afterwards.
    ///
    /// Each node may spend what a budget had left, so together they can exceed it. Rate limits do not apply meanwhile.
    FailOpen {
        /// For how long, such as 30m. At most 24h.
        #[arg(long = "for", value_name = "DURATION", value_parser = clock::duration, required_unless_present = "stop")]
        duration: Option<Duration>,
        /// End an earlier order.
        #[arg(long, conflicts_with = "duration")]
        stop: bool,
        #[command(flatten)]
        query_args: QueryArgs,
    },
}

/// Arguments shared by `tollgate budget credit`, `debit` and `reset`.
#[derive(Debug, Args)]
pub(crate) struct AdjustmentArgs {
    /// Budget name, as shown by `budget list`.
    pub(crate) name: String,
    /// The bucket to adjust, for a budget with `per`: alice or user=alice.
    #[arg(long = "for", value_name = "BUCKET")]
    pub(crate) whom: Option<String>,
    /// Reason to record in the log.
    #[arg(long)]
    pub(crate) reason: String,
    /// Operator name to record in the log, unless you have signed in.
    #[arg(long, value_name = "NAME", env = "USER", default_value = "somebody")]
    pub(crate) by: String,
    /// Idempotency key: repeating the command with the same ID has no further effect [default: random].
    #[arg(long)]
    pub(crate) id: Option<String>,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate budget set`.
#[derive(Debug, Args)]
pub(crate) struct SetBudgetArgs {
    /// Budget name, as NAME or NAMESPACE/NAME.
    pub(crate) name: String,
    /// The limit of each bucket, such as "250 USD", or 10M with --unit.
    pub(crate) limit: String,
    /// What is counted, such as requests or totalTokens [default: cost].
    #[arg(long)]
    pub(crate) unit: Option<String>,
    /// When the budget resets [default: month].
    #[arg(long, visible_alias = "period", value_name = "PERIOD", value_parser = values::period())]
    pub(crate) every: Option<Period>,
    /// Instead of resetting, refill by the limit within this duration, such as 1m.
    #[arg(long, value_name = "DURATION", conflicts_with = "every")]
    pub(crate) rolling: Option<String>,
    /// Give each value of these dimensions its own bucket, such as `user` or `team,model`.
    #[arg(long, value_name = "DIMENSIONS", value_delimiter = ',')]
    pub(crate) per: Option<Vec<String>>,
    /// Count only this team's requests [default: all requests].
    #[arg(long, value_name = "NAME")]
    pub(crate) team: Option<String>,
    /// Count only this user's requests.
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Count only this consumer's requests.
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Count only the requests for this model. `*` is a wildcard. Can be repeated.
    #[arg(long = "model", value_name = "MODEL")]
    pub(crate) models: Option<Vec<String>>,
    #[command(flatten)]
    pub(crate) form: FormArgs,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}
