//! Arguments of `tollgate prices`, and those of `tollgate run` that schedule imports.

use std::time::Duration;

use clap::{Args, Subcommand};
use tollgate_ratelimit::money::parse_usd;

use tollgate_admin::prices::Schedule;

use super::{AdminArgs, FormArgs, QueryArgs, values};

#[derive(Debug, Subcommand)]
pub(crate) enum PricesCommand {
    /// List the price of each served model, in US dollars per million tokens.
    List {
        /// Show only the models whose name and backend contain these words.
        search: Vec<String>,
        #[command(flatten)]
        query_args: QueryArgs,
    },
    /// Set the price of a model. It overrides the catalog's.
    Set(Box<SetPriceArgs>),
    /// Update the model catalog from genai-prices' or LiteLLM's JSON, and print what changes.
    Import(ImportArgs),
    /// Set the price of all models that have no other price. Their ledger rows are marked as provisional.
    Fallback(FallbackArgs),
}

/// Arguments of `tollgate prices set`.
#[derive(Debug, Args)]
pub(crate) struct SetPriceArgs {
    /// The model's name at the backend, as `prices list` shows it. `*` is a wildcard.
    pub(crate) model: String,
    /// Price of a million input tokens.
    #[arg(long, value_name = "USD", value_parser = parse_price)]
    pub(crate) input: String,
    /// Price of a million input tokens that are read from the provider's cache [default: as for input].
    #[arg(long, value_name = "USD", value_parser = parse_price)]
    pub(crate) cached_input: Option<String>,
    /// Price of a million output tokens.
    #[arg(long, value_name = "USD", value_parser = parse_price)]
    pub(crate) output: String,
    /// Set the price only at this backend [default: at all].
    #[arg(long, visible_alias = "provider", value_name = "NAME")]
    pub(crate) backend: Option<String>,
    #[command(flatten)]
    pub(crate) form: FormArgs,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate prices import`.
#[derive(Debug, Args)]
pub(crate) struct ImportArgs {
    /// A file, an http or https URL, or `-` for standard input. The size limit is 64 MiB.
    #[arg(value_name = "FILE_OR_URL")]
    pub(crate) source: String,
    /// Show what would change without changing anything.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also import the models' rules and shutdown dates. Only LiteLLM's JSON has them.
    #[arg(long)]
    pub(crate) rules: bool,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Arguments of `tollgate prices fallback`.
#[derive(Debug, Args)]
pub(crate) struct FallbackArgs {
    /// Price of a million input tokens.
    #[arg(long, value_name = "USD", value_parser = parse_price)]
    pub(crate) input: String,
    /// Price of a million output tokens.
    #[arg(long, value_name = "USD", value_parser = parse_price)]
    pub(crate) output: String,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// The arguments of `tollgate run` that schedule imports.
#[derive(Debug, Args)]
pub(crate) struct ScheduledImportArgs {
    /// While this node is the leader, import prices from this URL of genai-prices' or LiteLLM's JSON. Implausible changes
    /// are held back. Use the same URL on all voters.
    #[arg(long, value_name = "URL", env = "TOLLGATE_PRICES_FROM", hide_env_values = true, value_parser = parse_url)]
    prices_from: Option<String>,
    /// Time between two scheduled imports, such as 6h or 7d.
    #[arg(long, value_name = "DURATION", default_value = "1d", requires = "prices_from", value_parser = values::retention)]
    prices_interval: Duration,
    /// Let scheduled imports also bring the models' rules and shutdown dates. Only LiteLLM's JSON has them.
    #[arg(long = "prices-with-rules", env = "TOLLGATE_PRICES_WITH_RULES", requires = "prices_from")]
    with_rules: bool,
}

impl ScheduledImportArgs {
    /// The schedule, or `None` without `--prices-from`.
    pub(crate) fn schedule(&self) -> Option<Schedule> {
        let url = self.prices_from.clone().filter(|url| !url.is_empty())?;
        Some(Schedule { url, interval: self.prices_interval, with_rules: self.with_rules })
    }
}

/// Checks an HTTP or HTTPS URL. An empty value is accepted, so that an empty environment variable means no URL.
fn parse_url(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    let is_web = |uri: http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    if text.is_empty() || text.parse().is_ok_and(is_web) {
        Ok(text.to_owned())
    } else {
        Err("expected an http or https URL")
    }
}

/// Returns the number of a price such as `2.50` or `2.50 USD`.
fn parse_price(text: &str) -> Result<String, &'static str> {
    let number = text.trim().trim_end_matches("USD").trim_end();
    match parse_usd(&format!("{number} USD")) {
        Ok(_) => Ok(number.to_owned()),
        Err(_) => Err("expected a price such as 2.50, up to 2300000000 and with at most 9 decimal places"),
    }
}
