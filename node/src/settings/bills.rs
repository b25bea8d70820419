//! Arguments of the commands that read providers' bills.

use std::path::PathBuf;

use clap::Args;
use jiff::civil::Date;
use tollgate_finance::currency::{Currency, MICROS, Money, micros};
use tollgate_finance::reconcile::report::ShareKind;
use tollgate_ratelimit::money::parse_usd;

use super::QueryArgs;

/// What the ledger is compared with.
#[derive(Debug, Args)]
pub(crate) struct InvoiceArgs {
    /// Billing exports in the FOCUS format: CSV, gzipped CSV or Parquet files, or directories of them.
    #[arg(value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// The BillingAccounts whose reports to fetch, in addition to any exports. `*` is a wildcard.
    #[arg(long, value_name = "NAME")]
    pub(crate) account: Option<String>,
    /// Comma-separated backends that the invoice covers. With several providers' exports, write each as PROVIDER=NAME
    /// [default: those of the export's provider].
    #[arg(long, value_name = "NAMES")]
    pub(crate) backend: Option<String>,
    /// Take the export's charges whose description contains TEXT as those of MODEL. Can be repeated.
    #[arg(long, value_name = "TEXT=MODEL", value_parser = parse_alias, requires = "files")]
    pub(crate) model: Vec<(String, String)>,
    /// Store each --model as a BillMapping, so that it applies to later bills too.
    #[arg(long, requires = "model")]
    pub(crate) save: bool,
    /// The USD for one unit of a currency, such as EUR=1.08. An export's own USD amounts come first. Can be repeated.
    #[arg(long, value_name = "CURRENCY=USD", value_parser = parse_rate)]
    pub(crate) rate: Vec<(Currency, f64)>,
    /// Count a reservation when it is paid, and not over its term.
    #[arg(long, requires = "files")]
    pub(crate) no_amortize: bool,
}

/// Arguments of `tollgate reconcile`.
#[derive(Debug, Args)]
pub(crate) struct ReconcileArgs {
    #[command(flatten)]
    pub(crate) invoice: InvoiceArgs,
    /// The month of the invoice, such as 2026-11. An export's rows are selected by their billing period.
    #[arg(long, value_name = "MONTH", conflicts_with_all = ["since", "until"])]
    pub(crate) month: Option<String>,
    /// The first day in UTC: 2026-11, 2026-11-23, yesterday, or an age such as 7d [default: the export's, or the last 30 days].
    #[arg(long, value_name = "DAY")]
    pub(crate) since: Option<String>,
    /// The day after the last one, in the same formats as --since.
    #[arg(long, value_name = "DAY")]
    pub(crate) until: Option<String>,
    /// Print only the PriceLists that give the provider's prices, for `tollgate apply -f -`.
    #[arg(long, conflicts_with = "json")]
    pub(crate) price_list: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Arguments of `tollgate statement`.
#[derive(Debug, Args)]
pub(crate) struct StatementArgs {
    /// The month, such as 2026-11. It is in UTC, unless an export has billing periods [default: the last full month].
    #[arg(long, value_name = "MONTH")]
    pub(crate) month: Option<String>,
    /// The invoice's total, such as "1234.56 USD" or "980 EUR". Without it, an export or --account, the total is the ledger's.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_total, conflicts_with_all = ["files", "account"])]
    pub(crate) total: Option<Money>,
    #[command(flatten)]
    pub(crate) invoice: InvoiceArgs,
    /// The statement's currency [default: that of the bills, or USD if they have several].
    #[arg(long, value_name = "CODE")]
    pub(crate) currency: Option<Currency>,
    /// Comma-separated charges that no team pays: outside, unrecognized, fees, credits or corrections.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = parse_kind)]
    pub(crate) unallocated: Vec<ShareKind>,
    /// Add up each team's accounts into one row.
    #[arg(long)]
    pub(crate) combine: bool,
    /// Print CSV.
    #[arg(long, conflicts_with = "json")]
    pub(crate) csv: bool,
    #[command(flatten)]
    pub(crate) query_args: QueryArgs,
}

/// Returns the first day of a month.
pub(crate) fn parse_month(text: &str) -> Result<Date, String> {
    let first = format!("{}-01", text.trim()).parse();
    first.map_err(|_| format!("--month: expected a month such as 2026-11, got `{text}`"))
}

/// Parses an amount such as `980 EUR`. Without a currency, it is in USD.
fn parse_total(text: &str) -> Result<Money, String> {
    let (number, currency) = match text.trim().rsplit_once(' ') {
        Some((number, code)) => (number.trim(), code.parse()?),
        None => (text.trim(), Currency::usd()),
    };
    if currency.is_usd() {
        let nano_usd = parse_usd(&format!("{number} USD")).map_err(|error| error.to_string())?;
        return Ok(Money { currency, micros: (nano_usd / 1_000).try_into().unwrap_or(i64::MAX) });
    }

    // Three decimals are refused, because the dot in `1.234 EUR` may separate thousands. A currency whose smallest
    // unit is a whole one allows no decimals.
    let max_decimals = if currency.micros_per_cent() == MICROS { 0 } else { 2 };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_plain = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    match number.parse() {
        Ok(units) if is_plain && whole.len() <= 12 && fraction.len() <= max_decimals => {
            Ok(Money { currency, micros: micros(units) })
        }
        _ => Err(format!("expected an amount such as \"{} {currency}\"", currency.format(123_456))),
    }
}

fn parse_rate(text: &str) -> Result<(Currency, f64), &'static str> {
    let expected = "expected a currency other than USD and its value in USD, such as EUR=1.08";
    let (code, rate) = text.split_once('=').ok_or(expected)?;
    let currency: Currency = code.parse()?;
    match rate.trim().parse::<f64>() {
        Ok(rate) if (1e-7..1e3).contains(&rate) && !currency.is_usd() => Ok((currency, rate)),
        _ => Err(expected),
    }
}

fn parse_kind(text: &str) -> Result<ShareKind, &'static str> {
    let kind =
        ShareKind::ALL.into_iter().find(|kind| *kind != ShareKind::Usage && kind.name() == text.trim());
    kind.ok_or("expected outside, unrecognized, fees, credits or corrections")
}

fn parse_alias(text: &str) -> Result<(String, String), &'static str> {
    match text.rsplit_once('=') {
        Some((text, model)) if !text.trim().is_empty() && !model.trim().is_empty() => {
            Ok((text.trim().to_lowercase(), model.trim().to_owned()))
        }
        Some(_) | None => Err("expected TEXT=MODEL"),
    }
}
