//! The arguments of `tollgate requests`, and those of `tollgate run` for the request log and the content log.

use std::time::Duration;

use clap::Args;
use tollgate_history::LogSetup;
use tollgate_logs::requests::Limits;

use super::{QueryArgs, Switch, TimeRange, values};

#[derive(Debug, Args)]
pub(crate) struct LogArgs {
    /// Keep a record of each request in the data directory, for `tollgate requests` and the console.
    #[arg(long, value_name = "MODE", env = "TOLLGATE_REQUEST_LOG", default_value = "on")]
    request_log: Switch,
    /// How long this node keeps those records.
    #[arg(long, value_name = "DURATION", env = "TOLLGATE_REQUEST_LOG_RETENTION", default_value = "30d", value_parser = values::retention)]
    request_log_retention: Duration,
    /// Maximum size of those records on this node. The oldest are deleted first.
    #[arg(long, value_name = "SIZE", env = "TOLLGATE_REQUEST_LOG_SIZE", default_value = "1Gi", value_parser = values::size)]
    request_log_size: u64,
    /// Maximum size of the prompts and responses that ContentLogs store on this node.
    #[arg(long, value_name = "SIZE", env = "TOLLGATE_CONTENT_LOG_SIZE", default_value = "4Gi", value_parser = values::size)]
    content_log_size: u64,
    /// Maximum memory of the turns that this node keeps for `previous_response_id`, where the provider keeps none. 0
    /// keeps none.
    #[arg(long, value_name = "SIZE", env = "TOLLGATE_KEPT_TURNS_SIZE", default_value = "128Mi", value_parser = values::size_or_zero)]
    kept_turns_size: u64,
    /// Maximum memory of the responses that this node stores for ResponseCaches. With 0, the other nodes of its region
    /// store them.
    #[arg(long, value_name = "SIZE", env = "TOLLGATE_RESPONSE_CACHE_SIZE", default_value = "256Mi", value_parser = values::size_or_zero)]
    response_cache_size: u64,
    /// Copy the content of ContentLogs that have `export` to this directory or to s3://BUCKET/PREFIX, unencrypted.
    #[arg(long, value_name = "DESTINATION", env = "TOLLGATE_CONTENT_EXPORT")]
    content_export: Option<String>,
    /// Labels of this node's disk, content export and traces, such as region=eu-west. A caller's content is stored only
    /// if they meet its `limitedTo.backendLabels`.
    #[arg(long, value_name = "NAME=VALUE", env = "TOLLGATE_CONTENT_LABELS", value_delimiter = ',', value_parser = values::label)]
    content_labels: Vec<(String, String)>,
}

/// Arguments of `tollgate requests`.
#[derive(Debug, Args)]
pub(crate) struct RequestsArgs {
    /// Show one request, by its x-tollgate-request-id or by the provider's ID.
    pub(crate) id: Option<String>,
    /// Also show its prompt and response. This needs the permission readContent, and is audited.
    #[arg(long, requires = "id")]
    pub(crate) content: bool,
    /// Filter by consumer. In all filters, `*` is a wildcard and the namespace is optional.
    #[arg(long, value_name = "NAME")]
    consumer: Option<String>,
    /// Filter by team.
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Filter by user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Filter by end user.
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Filter by API key name.
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// Filter by agent session.
    #[arg(long, value_name = "ID")]
    session: Option<String>,
    /// Filter by requested model or tool.
    #[arg(long, value_name = "NAME")]
    model: Option<String>,
    /// Filter by route.
    #[arg(long, value_name = "NAME")]
    route: Option<String>,
    /// Filter by the backend that was called last.
    #[arg(long, value_name = "NAME")]
    backend: Option<String>,
    /// Filter by HTTP status, such as 429 or 5xx.
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// Filter by reason code, such as `expired_key`.
    #[arg(long, value_name = "CODE")]
    reason: Option<String>,
    /// Only incidents: refused, cut (truncated), failed_over, waited, flagged, or any.
    #[arg(long, value_name = "KIND")]
    kind: Option<String>,
    /// Only requests that took at least this many milliseconds.
    #[arg(long, value_name = "MS")]
    min_duration_ms: Option<String>,
    /// Only requests that cost at least this many US dollars, such as 0.05.
    #[arg(long, value_name = "USD")]
    min_cost: Option<String>,
    /// Number of requests to show, up to 1000 [default: 100].
    #[arg(long, value_name = "N")]
    limit: Option<String>,
    /// Continue after an earlier page, which prints this value.
    #[arg(long, value_name = "POSITION")]
    before: Option<String>,
    #[command(flatten)]
    pub(crate) times: TimeRange,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

impl LogArgs {
    pub(super) fn setup(&self) -> LogSetup {
        let retention_ms = u64::try_from(self.request_log_retention.as_millis()).unwrap_or(u64::MAX);
        LogSetup {
            records_requests: self.request_log == Switch::On,
            request_limits: Limits { retention_ms, max_bytes: self.request_log_size },
            content_bytes: self.content_log_size,
            kept_turn_bytes: usize::try_from(self.kept_turns_size).unwrap_or(usize::MAX),
            cache_bytes: usize::try_from(self.response_cache_size).unwrap_or(usize::MAX),
            content_export: self.content_export.clone().filter(|destination| !destination.is_empty()),
            content_labels: self.content_labels.iter().cloned().collect(),
        }
    }
}

impl RequestsArgs {
    /// The parameters of `/v1/requests`, without the time range.
    #[rustfmt::skip]
    pub(crate) const fn parameters(&self) -> [(&'static str, &Option<String>); 17] {
        [
            ("id", &self.id), ("consumer", &self.consumer), ("team", &self.team), ("user", &self.user),
            ("end_user", &self.end_user), ("key", &self.key), ("session", &self.session), ("model", &self.model),
            ("route", &self.route), ("backend", &self.backend), ("status", &self.status), ("reason", &self.reason),
            ("kind", &self.kind), ("limit", &self.limit), ("before", &self.before),
            ("min-duration-ms", &self.min_duration_ms), ("min-cost", &self.min_cost),
        ]
    }
}
