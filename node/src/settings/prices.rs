//! Arguments of `tollgate prices`.

use clap::{Args, Subcommand};
use tollgate_ratelimit::money::parse_usd;

use super::AdminArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum PricesCommand {
    /// Update the model catalog from genai-prices' or LiteLLM's JSON, and print what changes.
    Import(ImportArgs),
    /// Set the price of all models that have no other price. Their ledger rows are marked as provisional.
    Fallback(FallbackArgs),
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

/// Returns the number of a price such as `2.50` or `2.50 USD`.
fn parse_price(text: &str) -> Result<String, &'static str> {
    let number = text.trim().trim_end_matches("USD").trim_end();
    match parse_usd(&format!("{number} USD")) {
        Ok(_) => Ok(number.to_owned()),
        Err(_) => Err("expected a price such as 2.50, up to 2300000000 and with at most 9 decimal places"),
    }
}
