//! Arguments for the ledger, incidents and the audit log.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use tollgate_ratelimit::money::parse_usd;

use super::QueryArgs;

/// Arguments of `tollgate run` for the ledger, budget alerts and the data format.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    /// Export each ledger segment to this directory or to s3://BUCKET/PREFIX. S3 is configured by the AWS_* variables.
    #[arg(long, value_name = "DESTINATION", env = "TOLLGATE_LEDGER_EXPORT")]
    pub(crate) ledger_export: Option<String>,
    /// URL that receives a POST when a budget reaches 50%, 80% and 100% of its limit. Use the same URL on all nodes.
    #[arg(long, value_name = "URL", env = "TOLLGATE_BUDGET_WEBHOOK", hide_env_values = true)]
    pub(crate) budget_webhook: Option<String>,
    /// Secret that signs the webhook's requests, as `whsec_` and base64 (Standard Webhooks). Separate several with
    /// spaces. Prefer the environment variable or the file, because other users can read the command line.
    #[arg(long, value_name = "SECRET", env = "TOLLGATE_BUDGET_WEBHOOK_SECRET", hide_env_values = true)]
    pub(crate) budget_webhook_secret: Option<String>,
    /// File that holds the webhook's secret. It is read again for each request.
    #[arg(
        long,
        value_name = "FILE",
        env = "TOLLGATE_BUDGET_WEBHOOK_SECRET_FILE",
        conflicts_with = "budget_webhook_secret"
    )]
    pub(crate) budget_webhook_secret_file: Option<PathBuf>,
    /// Tell the webhook when a user or team spends more than N times its usual amount in an hour. Use the same value on
    /// all nodes.
    #[arg(long, value_name = "N", env = "TOLLGATE_SPEND_ALERT_FACTOR", requires = "budget_webhook", value_parser = clap::value_parser!(u32).range(2..))]
    pub(crate) spend_alert_factor: Option<u32>,
    /// The least spend in an hour that causes such an alert.
    #[arg(long, value_name = "AMOUNT", env = "TOLLGATE_SPEND_ALERT_MIN", default_value = "10 USD", value_parser = parse_usd)]
    pub(crate) spend_alert_min: u64,
    /// Tell the webhook when a backend becomes degraded or down, and when it recovers. Use this on all nodes.
    #[arg(long, env = "TOLLGATE_HEALTH_ALERTS", requires = "budget_webhook")]
    pub(crate) health_alerts: bool,
    /// Do not upgrade the cluster's data format, so that nodes can be rolled back to the previous version.
    #[arg(long)]
    pub(crate) keep_format: bool,
}

/// The time range of a query.
#[derive(Clone, Debug, Args)]
pub(crate) struct TimeRange {
    /// Start of the time range: 2026-11, 2026-11-23, 2026-11-23T14:00, today, yesterday, or an age such as 7d.
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<String>,
    /// End of the time range (exclusive), in the same formats as --since.
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// Time zone for all times, days and months, such as Europe/Berlin [default: UTC].
    #[arg(long, value_name = "ZONE", visible_alias = "tz", env = "TOLLGATE_TIME_ZONE")]
    pub(crate) time_zone: Option<String>,
}

/// Arguments of `tollgate ledger`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct LedgerArgs {
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
    #[command(flatten)]
    pub(crate) times: TimeRange,
    /// Report one calendar month, such as 2026-11. Without a value, the current one.
    #[arg(long, value_name = "MONTH", num_args = 0..=1, default_missing_value = "", conflicts_with_all = ["since", "until"])]
    pub(crate) month: Option<String>,
    /// Filter by consumer. In all filters, `*` is a wildcard and the namespace is optional.
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Filter by API key name.
    #[arg(long, value_name = "NAME")]
    pub(crate) key: Option<String>,
    /// Filter by user.
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Filter by end user.
    #[arg(long, value_name = "NAME")]
    pub(crate) end_user: Option<String>,
    /// Filter by team.
    #[arg(long, value_name = "NAME")]
    pub(crate) team: Option<String>,
    /// Filter by organization.
    #[arg(long, value_name = "NAME")]
    pub(crate) organization: Option<String>,
    /// Filter by the model that the client requested.
    #[arg(long, value_name = "NAME")]
    pub(crate) model: Option<String>,
    /// Filter by the model sent to the backend.
    #[arg(long, value_name = "NAME")]
    pub(crate) served_model: Option<String>,
    /// Filter by backend.
    #[arg(long, value_name = "NAME")]
    pub(crate) backend: Option<String>,
    /// Filter by provider account.
    #[arg(long, value_name = "NAME")]
    pub(crate) account: Option<String>,
    /// Filter by the model that the provider billed.
    #[arg(long, value_name = "NAME")]
    pub(crate) billed_model: Option<String>,
    /// Filter by the source of the price, such as provider or price_list.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) price_source: Option<String>,
    /// Filter by route.
    #[arg(long, value_name = "NAME")]
    pub(crate) route: Option<String>,
    /// Filter by the region of the node that served the request.
    #[arg(long, value_name = "NAME")]
    pub(crate) region: Option<String>,
    /// Filter by tag. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    pub(crate) tag: Vec<(String, String)>,
    /// Comma-separated columns to group by: the name of any filter, tag:NAME, hour, day or month.
    #[arg(long, value_name = "COLUMNS", default_value = "consumer,model,backend,day")]
    pub(crate) group_by: String,
    /// Show only the N groups with the highest cost, in descending order.
    #[arg(long, value_name = "N")]
    pub(crate) top: Option<String>,
    /// Print CSV.
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
    /// Print CSV in the FOCUS format, with one row per UTC day, user and model. `--group-by hour` gives one per hour.
    #[arg(long, conflicts_with_all = ["json", "csv", "top"])]
    pub(crate) focus: bool,
    /// Read the node's local replica without contacting the leader. The result may be stale.
    #[arg(long)]
    pub(crate) replica: bool,
    /// Skip unavailable segments instead of failing.
    #[arg(long)]
    pub(crate) partial: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum SegmentCommand {
    /// List all segments and whether the node has a copy.
    List(QueryArgs),
    /// Write all rows recorded so far to a new segment.
    Close(QueryArgs),
    /// Set how long the cluster keeps segments. Older segments are permanently deleted from all nodes.
    Retention {
        /// A number of days, such as 400d, or `forever`. The minimum is 7d.
        keep: String,
        /// Apply a change that shortens the retention or deletes segments. Without this flag, the command only reports
        /// what such a change would delete.
        #[arg(long)]
        confirm: bool,
        #[command(flatten)]
        query_args: QueryArgs,
    },
}

/// Arguments of `tollgate explain`.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
    #[command(flatten)]
    pub(crate) times: TimeRange,
    /// Filter by consumer. With --model, the consumer of the dry run.
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Filter by team.
    #[arg(long, value_name = "NAME")]
    pub(crate) team: Option<String>,
    /// Show incidents within an hour of this time, or on this day: 2026-12-17T14:00 or "yesterday 14:00".
    #[arg(long, value_name = "TIME", conflicts_with_all = ["since", "until"])]
    pub(crate) at: Option<String>,
    /// Show the request with this x-tollgate-request-id.
    #[arg(long, value_name = "ID")]
    pub(crate) request: Option<String>,
    /// Filter by incident kind: refused, cut (truncated), failed_over, waited or flagged.
    #[arg(long, value_name = "KIND")]
    pub(crate) kind: Option<String>,
    /// Dry-run a request for this model. Exits with status 1 if it would be refused.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["at", "since", "until", "request", "kind", "team"])]
    pub(crate) model: Option<String>,
    /// API key or token for the dry run, or the name of a key as CONSUMER/NAME.
    #[arg(long, value_name = "KEY", requires = "model", conflicts_with = "consumer")]
    pub(crate) key: Option<String>,
    /// Host for the dry run [default: localhost].
    #[arg(long, value_name = "HOST", requires = "model")]
    pub(crate) host: Option<String>,
    /// Client IP address for the dry run [default: 127.0.0.1].
    #[arg(long, value_name = "ADDRESS", requires = "model")]
    pub(crate) source: Option<IpAddr>,
    /// Request header for the dry run. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair, requires = "model")]
    pub(crate) header: Vec<(String, String)>,
}

/// Arguments of `tollgate pseudonymize`.
#[derive(Debug, Args)]
pub(crate) struct PseudonymizeArgs {
    /// The person's exact names as a user, end user, consumer or API key.
    #[arg(required = true, value_name = "NAME")]
    pub(crate) names: Vec<String>,
    /// Make the change, which cannot be undone. Without this flag, the command only reports what it would change.
    #[arg(long)]
    pub(crate) confirm: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate audit`.
#[derive(Debug, Args)]
pub(crate) struct AuditArgs {
    /// Filter by words in the resource's kind and name, such as `budget monthly`.
    pub(crate) resource: Vec<String>,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
    #[command(flatten)]
    pub(crate) times: TimeRange,
    /// Filter by operator.
    #[arg(long, value_name = "NAME")]
    pub(crate) by: Option<String>,
    /// Maximum number of entries to show, counted from the newest [default: 100].
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<String>,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once(['=', ':']).ok_or("expected NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}
