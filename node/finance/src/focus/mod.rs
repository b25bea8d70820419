//! Reads billing exports in the FinOps Foundation's FOCUS format, versions 1.0 to 1.3: <https://focus.finops.org/>.
//!
//! Rows are added up as they are read, so memory depends on the number of distinct charges and not on that of rows. The
//! readers in `csv_file` and `parquet_file` pass a file's header to `Sums::positions`, and each row to `Sums::add`.
//!
//! A [`Charge`] describes what was billed: the provider, the description, the key and so on. A `Day` counts the days
//! since 1970-01-01. `Decimals` learns from a file's numbers whether its decimal separator is a point or a comma.

mod charge;
mod csv_file;
mod parquet_file;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use hashbrown::HashMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

use self::charge::{Charge, Total};
use self::values::{Dates, Decimals};
use crate::reconcile::invoice::{Day, Invoice, nano_usd, today};

/// Max combinations of day, description and key.
pub const MAX_CHARGES: usize = 100_000;
/// A longer value is truncated.
const MAX_VALUE_BYTES: usize = 160;
/// The number of most recent days whose costs may still change. Azure's costs can take 72 hours to appear, and those of
/// the other clouds less.
const OPEN_DAYS: Day = 3;
/// The files that are read from a directory.
const EXTENSIONS: [&str; 4] = ["csv", "tsv", "gz", "parquet"];
/// The max number of billing accounts that a report names.
const MAX_ACCOUNTS: usize = 10;
/// Separates the values of a charge in a map key.
const SEPARATOR: char = '\u{1f}';
const MIXED_SEPARATORS: &str = "earlier rows have numbers such as 1.234 that were read with another decimal \
    separator; save the file without thousands separators";

/// The columns that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    BilledCost,
    BillingCurrency,
    ChargePeriodStart,
    ServiceName,
    Provider,
    BillingAccountId,
    BillingPeriodStart,
    BillingPeriodEnd,
    ChargePeriodEnd,
    ChargeCategory,
    ChargeClass,
    ChargeDescription,
    PricingQuantity,
    PricingUnit,
    BlockSize,
    UnitDescription,
    ContractedUnitPrice,
    ListUnitPrice,
    SkuMeter,
    SkuPriceDetails,
    Principal,
    ResourceName,
    SubAccountId,
}

/// The names of each [`Column`], in order of preference. The columns up to `Provider` are required.
const NAMES: [&[&str]; Column::SubAccountId as usize + 1] = [
    &["BilledCost"],
    &["BillingCurrency"],
    &["ChargePeriodStart"],
    &["ServiceName"],
    &["ProviderName", "HostProviderName", "ServiceProviderName", "InvoiceIssuerName"],
    &["BillingAccountId"],
    &["BillingPeriodStart"],
    &["BillingPeriodEnd"],
    &["ChargePeriodEnd"],
    &["ChargeCategory"],
    &["ChargeClass"],
    &["ChargeDescription"],
    &["PricingQuantity"],
    &["PricingUnit"],
    &["x_PricingBlockSize"],
    &["x_PricingUnitDescription"],
    &["ContractedUnitPrice"],
    &["ListUnitPrice"],
    &["SkuMeter", "x_SkuMeterName", "x_UsageType"],
    &["SkuPriceDetails"],
    &["x_IamPrincipal"],
    &["ResourceName"],
    &["SubAccountId"],
];

/// The position of each column in a file.
type Positions = [Option<usize>; NAMES.len()];

/// The values of one row. Those of missing columns are empty.
#[derive(Clone, Copy)]
struct Record<'a>([&'a str; NAMES.len()]);

/// One provider's charges for AI services.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Export {
    /// The provider, as the export names it.
    pub provider: String,
    /// Its billing accounts.
    pub accounts: Vec<String>,
    /// The first day that the export covers, and the day after the last, counted from 1970-01-01.
    pub days: [Day; 2],
    /// The charges.
    pub invoice: Invoice,
}

/// The sums of the rows so far.
#[derive(Default)]
struct Sums {
    providers: BTreeMap<String, Coverage>,
    /// The totals by day and by the joined values of a [`Charge`].
    charges: HashMap<(Day, Box<str>), Total>,
    /// A reused buffer for joining those values.
    key: String,
    /// A date parser for each of the three date columns.
    charge_starts: Dates,
    charge_ends: Dates,
    period_ends: Dates,
    rows: u64,
    notes: BTreeSet<String>,
}

/// The days and billing accounts that one provider's rows cover.
struct Coverage {
    first_day: Day,
    last_day: Day,
    /// The end of the latest billing period.
    period_end: Day,
    accounts: BTreeSet<String>,
}

/// Reads files, and the files in directories. Each is read once, however often it is named.
pub fn read(paths: &[PathBuf]) -> Result<Vec<Export>, String> {
    let mut sums = Sums::default();
    let mut seen = BTreeSet::new();
    for entry in paths.iter().flat_map(|path| WalkDir::new(path).follow_links(true).sort_by_file_name()) {
        let entry = entry.map_err(|error| error.to_string())?;
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let extension = name.rsplit('.').next().unwrap_or_default();
        let is_export = !name.starts_with('.') && EXTENSIONS.contains(&extension);
        let is_named_by_user = entry.depth() == 0;
        if entry.file_type().is_dir() || !(is_named_by_user || is_export) {
            continue;
        }

        let is_new = seen.insert(path.canonicalize().unwrap_or_else(|_| path.to_owned()));
        if is_new {
            read_file(path, &mut sums).map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }

    if seen.is_empty() {
        return Err(format!("found no file that ends in .{}", EXTENSIONS.join(", .")));
    }
    if sums.charges.is_empty() {
        return Err(format!("none of the {} rows is a charge for an AI service", sums.rows));
    }
    Ok(sums.into_exports(today()))
}

/// Reads one file. Its first bytes decide the format.
fn read_file(path: &Path, sums: &mut Sums) -> Result<(), String> {
    let mut file = File::open(path).map_err(|error| error.to_string())?;
    let mut start = Vec::new();
    (&mut file).take(4).read_to_end(&mut start).map_err(|error| error.to_string())?;
    match start[..] {
        [b'P', b'A', b'R', b'1'] => parquet_file::read(file, sums),
        [b'P', b'K', 3, 4] => {
            Err("this is a ZIP archive or an Excel workbook; unpack it, or save it as CSV".to_owned())
        }
        // These bytes start a gzip file.
        [0x1f, 0x8b, ..] => csv_file::read(flate2::read::MultiGzDecoder::new(start.chain(file)), sums),
        _ => csv_file::read(start.chain(file), sums),
    }
}

impl<'a> Record<'a> {
    fn get(&self, column: Column) -> &'a str {
        let value = self.0[column as usize].trim();
        if value.eq_ignore_ascii_case("null") { "" } else { value }
    }

    /// The error for a column with an unexpected value.
    fn invalid(&self, column: Column, expected: &str) -> String {
        format!("{}: expected {expected}, got `{}`", NAMES[column as usize][0], truncate(self.get(column)))
    }
}

impl Sums {
    /// Finds the columns in a file's header. Fails if a required one is missing, and adds a note if a useful one is.
    fn positions(&mut self, header: &[&str]) -> Result<Positions, String> {
        // Case, spaces and underscores are ignored, so `billed_cost` and `Billed Cost` both match `BilledCost`.
        let is_same = |found: &&str, name: &str| {
            found.trim().replace([' ', '_'], "").eq_ignore_ascii_case(&name.replace('_', ""))
        };
        let positions = NAMES
            .map(|names| names.iter().find_map(|name| header.iter().position(|found| is_same(found, name))));

        let required = 0..=Column::Provider as usize;
        let missing: Vec<_> =
            required.filter(|index| positions[*index].is_none()).map(|index| NAMES[index][0]).collect();
        if !missing.is_empty() {
            return Err(format!("the header lacks the FOCUS column {}", missing.join(", ")));
        }

        for column in [Column::ChargeDescription, Column::PricingQuantity, Column::PricingUnit] {
            if positions[column as usize].is_none() {
                let name = NAMES[column as usize][0];
                self.notes
                    .insert(format!("the export lacks the column {name}, so differences may be unexplained"));
            }
        }
        Ok(positions)
    }

    /// Adds a row. A row of another service than AI only extends the days that the export covers.
    fn add(&mut self, record: &Record<'_>, decimals: &mut Decimals) -> Result<(), String> {
        // A billing period starts on the first of a month, which shows the parser whether `3/4/2026` has the day first.
        let period_start = record.get(Column::BillingPeriodStart);
        let day = self.charge_starts.day(record.get(Column::ChargePeriodStart), period_start);
        let day = day.map_err(|expected| record.invalid(Column::ChargePeriodStart, expected))?;
        let period_end = record.get(Column::BillingPeriodEnd);
        // A billing period also ends on the first of a month, so this date resolves its own ambiguity. The column is
        // optional, and the fallback, day 0, never extends the coverage.
        let period_end = self.period_ends.day(period_end, period_end).unwrap_or(0);

        let provider = truncate(record.get(Column::Provider));
        // The limit only bounds memory, in case the column has arbitrary values.
        if !self.providers.contains_key(provider) && self.providers.len() < MAX_CHARGES {
            let coverage = Coverage { first_day: day, last_day: day, period_end, accounts: BTreeSet::new() };
            self.providers.insert(provider.to_owned(), coverage);
        }
        let Some(coverage) = self.providers.get_mut(provider) else {
            return Err(record.invalid(Column::Provider, "one of a few providers"));
        };
        coverage.first_day = coverage.first_day.min(day);
        coverage.last_day = coverage.last_day.max(day);
        coverage.period_end = coverage.period_end.max(period_end);
        self.rows += 1;

        for column in [Column::BilledCost, Column::PricingQuantity] {
            if !decimals.observe(record.get(column)) {
                return Err(MIXED_SEPARATORS.to_owned());
            }
        }
        if !charge::is_ai_service(record) {
            return Ok(());
        }
        if !record.get(Column::BillingCurrency).eq_ignore_ascii_case("USD") {
            return Err(record.invalid(Column::BillingCurrency, "USD, the ledger's currency"));
        }

        let account = truncate(record.get(Column::BillingAccountId));
        if !account.is_empty()
            && !coverage.accounts.contains(account)
            && coverage.accounts.len() < MAX_ACCOUNTS
        {
            coverage.accounts.insert(account.to_owned());
        }
        self.add_charge(record, day, decimals)
    }

    /// Adds the cost and the quantity of a row to the total of its day and charge.
    fn add_charge(&mut self, record: &Record<'_>, day: Day, decimals: &mut Decimals) -> Result<(), String> {
        let cost = decimals.parse(record.get(Column::BilledCost)).and_then(nano_usd);
        let cost = cost.ok_or_else(|| record.invalid(Column::BilledCost, "an amount"))?;
        let quantity = match record.get(Column::PricingQuantity) {
            "" => 0.0,
            text => {
                decimals.parse(text).ok_or_else(|| record.invalid(Column::PricingQuantity, "a number"))?
            }
        };
        let quantity = charge::in_pricing_units(record, quantity, *decimals);

        let charge = Charge::of(record);
        let end =
            self.charge_ends.day(record.get(Column::ChargePeriodEnd), record.get(Column::BillingPeriodStart));
        if end.is_ok_and(|end| end > day + 1) && charge.item().is_tokens() {
            return Err("the charge spans several days; export the costs by day or by hour".to_owned());
        }

        // Join the charge's values into the map key. Any separator within a value is removed.
        self.key.clear();
        for value in charge.to_values() {
            self.key.extend(truncate(value).split(SEPARATOR));
            self.key.push(SEPARATOR);
        }
        let total = self.charges.entry((day, self.key.as_str().into())).or_default();
        total.quantity += quantity;
        total.nano_usd = total.nano_usd.saturating_add(cost);

        if self.charges.len() > MAX_CHARGES {
            return Err(format!(
                "more than {MAX_CHARGES} combinations of day, description and key; export a shorter period"
            ));
        }
        Ok(())
    }

    /// Builds one export for each provider that has charges for AI services.
    fn into_exports(self, today: Day) -> Vec<Export> {
        let mut invoices: BTreeMap<String, Invoice> = BTreeMap::new();
        for ((day, key), total) in self.charges {
            let mut values = key.split(SEPARATOR);
            let charge = Charge::from_values(std::array::from_fn(|_| values.next().unwrap_or_default()));
            let invoice = invoices.entry(charge.provider.to_owned()).or_default();
            charge.add_to(invoice, day, total);
        }

        let mut exports = Vec::new();
        for (provider, Coverage { first_day, last_day, period_end, accounts }) in self.providers {
            let Some(mut invoice) = invoices.remove(&provider) else { continue };

            // The export's date is not recorded. If its rows stop before the end of the billing period, it was made on
            // the day after the last row. The costs of the `OPEN_DAYS` before that date may be incomplete.
            let is_partial = last_day + 1 < period_end;
            let exported_on = if is_partial { today.min(last_day + 1) } else { today };
            invoice.open_from = exported_on.saturating_sub(OPEN_DAYS);
            invoice.notes = self.notes.iter().cloned().collect();

            // The export covers its billing period up to today, and at least every day that has a row.
            let end = period_end.min(today + 1).max(last_day + 1);
            exports.push(Export {
                provider,
                accounts: accounts.into_iter().collect(),
                days: [first_day, end],
                invoice,
            });
        }
        exports
    }
}

impl Export {
    /// The vendors whose backends this provider bills for.
    pub fn vendors(&self) -> Vec<&'static str> {
        // Each row has a word in the provider's name, and the vendors that it implies.
        const VENDORS: [(&str, &[&str]); 8] = [
            ("aws", &["aws"]),
            ("amazon", &["aws"]),
            ("microsoft", &["azure"]),
            ("azure", &["azure"]),
            ("google", &["google", "vertex"]),
            ("vertex", &["vertex"]),
            ("openai", &["openai"]),
            ("anthropic", &["anthropic"]),
        ];
        let provider = self.provider.to_lowercase();
        VENDORS
            .iter()
            .find(|(name, _)| provider.contains(name))
            .map_or(Vec::new(), |(_, vendors)| vendors.to_vec())
    }
}

fn truncate(value: &str) -> &str {
    &value[..value.floor_char_boundary(MAX_VALUE_BYTES)]
}

#[cfg(test)]
mod focus_test;
