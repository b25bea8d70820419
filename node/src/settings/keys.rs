//! Arguments of `tollgate key`, and those of `tollgate run` that concern API keys.

use std::time::Duration;
use tollgate_ratelimit::unit::Unit;

use clap::{Args, Subcommand};
use jiff::Timestamp;
use serde_json::{Map, Value};
use tollgate_admin::expiry::{parse_expiry, parse_grace_end};
use tollgate_admin_types::Patch;
use tollgate_admin_types::limits::{AmountText, LimitsChange, Period};

use super::{AdminArgs, QueryArgs, values};

/// The value that removes a setting.
const NONE: &str = "none";

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// List all API keys with their consumer, spend, expiry and last use.
    List(QueryArgs),
    /// Create an API key, and its consumer if needed. The key is printed only once: the cluster stores only its hash.
    Create(Box<CreateKeyArgs>),
    /// Show an API key's state, limits and spend.
    Show(OneKeyArgs),
    /// Change an API key's limits, expiry or metadata. The value `none` removes one.
    Update(Box<UpdateKeyArgs>),
    /// Refuse an API key on all nodes until it is resumed.
    Suspend(OneKeyArgs),
    /// Accept a suspended API key again.
    Resume(OneKeyArgs),
    /// Replace an API key with a new one, which continues its budgets. The old key stays valid for a grace period.
    Replace {
        /// The key to replace, as CONSUMER/KEY (see `key list`), or its ID.
        key: String,
        /// When the old key expires: a duration from now (0s, 24h, 7d), a UTC date or an RFC 3339 timestamp.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_grace_end)]
        until: Timestamp,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Revoke an API key, and list the nodes that have not confirmed it.
    ///
    /// If the cluster leader is unreachable, the key is revoked only on the reachable nodes, and the exit code is 3.
    #[command(name = "revoke", visible_alias = "delete")]
    Delete {
        /// The key to revoke, as CONSUMER/KEY (see `key list`), its ID, or the key itself.
        key: String,
        #[command(flatten)]
        target: AdminArgs,
    },
}

/// Arguments of `tollgate key create`.
#[derive(Debug, Args)]
pub(crate) struct CreateKeyArgs {
    /// The consumer that owns the key, as NAME, NAMESPACE/NAME or a user's e-mail address [default: a new one that is
    /// named after --id, or else yourself, after `tollgate login`].
    pub(crate) consumer: Option<String>,
    /// Your own ID for the key, such as a customer's. If a key has it already, nothing is created or printed.
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// The consumer's team. A new consumer gets it, and an existing one must have it.
    #[arg(long)]
    pub(crate) team: Option<String>,
    /// Name of the key in budgets, the ledger and the access log [default: --id, or key-1, or the next free number].
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// When the key expires: a duration from now (12h, 90d), a UTC date (2027-01-31) or an RFC 3339 timestamp [default:
    /// never, or the latest time that your role allows].
    #[arg(long, value_name = "TIME", value_parser = parse_expiry)]
    pub(crate) until: Option<Timestamp>,
    #[command(flatten)]
    pub(crate) limits: LimitArgs,
    /// Any data of your own, as a JSON object.
    #[arg(long, value_name = "JSON", value_parser = parse_metadata)]
    pub(crate) metadata: Option<Map<String, Value>>,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of the commands that need only a key.
#[derive(Debug, Args)]
pub(crate) struct OneKeyArgs {
    /// The key, as CONSUMER/KEY (see `key list`), its ID, or the key itself.
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate key update`.
#[derive(Debug, Args)]
pub(crate) struct UpdateKeyArgs {
    #[command(flatten)]
    pub(crate) one: OneKeyArgs,
    /// When the key expires: a duration from now (12h, 90d), a UTC date (2027-01-31) or an RFC 3339 timestamp.
    #[arg(long, value_name = "TIME", value_parser = or_none(expiry_text))]
    pub(crate) until: Option<Patch<String>>,
    #[command(flatten)]
    pub(crate) limits: LimitArgs,
    /// Any data of your own, as a JSON object. It replaces all of the key's metadata.
    #[arg(long, value_name = "JSON", value_parser = or_none(parse_metadata))]
    pub(crate) metadata: Option<Patch<Map<String, Value>>>,
}

/// A key's own limits.
#[derive(Debug, Args)]
pub(crate) struct LimitArgs {
    /// The most that the key may spend in each period, such as 50 or "50 USD".
    #[arg(long, value_name = "USD", value_parser = or_none(|text| Ok(AmountText::Text(text.to_owned()))))]
    budget: Option<Patch<AmountText>>,
    /// When the budget resets, in UTC [default: month].
    #[arg(long, visible_alias = "period", value_name = "PERIOD", value_parser = values::period())]
    every: Option<Period>,
    /// Maximum number of requests per minute.
    #[arg(long, value_name = "N", value_parser = or_none(parse_count))]
    rpm: Option<Patch<u64>>,
    /// Maximum number of input and output tokens per minute.
    #[arg(long, value_name = "N", value_parser = or_none(parse_count))]
    tpm: Option<Patch<u64>>,
    /// Restrict the key to this model. `*` is a wildcard. Can be repeated.
    #[arg(long = "model", value_name = "MODEL")]
    models: Vec<String>,
    /// Maximum number of concurrent requests with this key, across all nodes.
    #[arg(long = "max-concurrent-requests", alias = "at-once", value_name = "N", value_parser = or_none(parse_concurrency))]
    at_once: Option<Patch<u32>>,
}

/// The arguments of `tollgate run` that concern API keys.
#[derive(Debug, Args)]
pub(crate) struct KeyOptions {
    /// Delete a key once it has been expired for this long, such as 1h or 7d. The ledger keeps its usage. Keys that
    /// manifests declare stay. Use the same value on all voters [default: keep them].
    #[arg(long, value_name = "DURATION", env = "TOLLGATE_DELETE_EXPIRED_KEYS", value_parser = values::nonzero_duration)]
    pub(crate) delete_expired_keys: Option<Duration>,
    /// Serve LiteLLM's calls for keys, users and teams on the client port. They need a token of the admin API.
    #[arg(long, env = "TOLLGATE_LITELLM_API")]
    pub(crate) litellm_api: bool,
}

impl LimitArgs {
    pub(crate) fn to_change(&self) -> LimitsChange {
        let models = if self.models.is_empty() { Patch::Keep } else { Patch::Set(self.models.clone()) };
        LimitsChange {
            budget: self.budget.clone().unwrap_or_default(),
            period: self.every,
            requests_per_minute: self.rpm.unwrap_or_default(),
            tokens_per_minute: self.tpm.unwrap_or_default(),
            concurrent_requests: self.at_once.unwrap_or_default(),
            models,
        }
    }
}

/// Extends a parser with the value `none`.
fn or_none<T>(parse: fn(&str) -> Result<T, String>) -> impl Fn(&str) -> Result<Patch<T>, String> + Clone {
    move |text| if text.trim() == NONE { Ok(Patch::Remove) } else { parse(text).map(Patch::Set) }
}

fn expiry_text(text: &str) -> Result<String, String> {
    parse_expiry(text).map(|at| at.to_string()).map_err(|error| error.to_string())
}

fn parse_count(text: &str) -> Result<u64, String> {
    tollgate_crds::read_amount(text.trim(), &Unit::Requests)
        .map_err(|_| "expected a whole number, such as 600 or 200k".to_owned())
}

fn parse_concurrency(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| (1..=1_000_000).contains(count));
    count.ok_or_else(|| "expected a whole number from 1 to 1000000".to_owned())
}

fn parse_metadata(text: &str) -> Result<Map<String, Value>, String> {
    serde_json::from_str(text)
        .map_err(|error| format!(r#"expected a JSON object, such as {{"plan":"pro"}}: {error}"#))
}
