//! Reads billing exports in the FinOps Foundation's FOCUS format, versions 1.0 to 1.3: <https://focus.finops.org/>.
//!
//! Rows are added up as they are read, so memory depends on the number of distinct charges and not on that of rows.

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

use self::values::{Dates, Decimals};
use crate::reconcile::invoice::{Day, Invoice, nano_usd, today};

/// Max combinations of day, description and key.
pub const MAX_CHARGES: usize = 100_000;
/// A longer value is cut.
const MAX_VALUE_BYTES: usize = 160;
/// Azure's costs can take 72 hours to appear, and those of the other clouds less.
const OPEN_DAYS: Day = 3;
/// The files that are read from a directory.
const EXTENSIONS: [&str; 4] = ["csv", "tsv", "gz", "parquet"];
/// The billing accounts that a report names.
const MAX_ACCOUNTS: usize = 10;
const SEPARATOR: char = '\u{1f}';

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

/// The names of each [`Column`], of which a file's first counts. The columns up to `Provider` are required.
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
    /// By the values that [`charge::add`] reads: the quantity and the cost in nano-dollars.
    charges: HashMap<(Day, Box<str>), (f64, i64)>,
    key: String,
    dates: [Dates; 3],
    rows: u64,
    notes: BTreeSet<String>,
}

struct Coverage {
    first_day: Day,
    last_day: Day,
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
        let is_export =
            !name.starts_with('.') && EXTENSIONS.contains(&name.rsplit('.').next().unwrap_or_default());
        if !entry.file_type().is_dir()
            && (entry.depth() == 0 || is_export)
            && seen.insert(path.canonicalize().unwrap_or_else(|_| path.to_owned()))
        {
            read_file(path, &mut sums).map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }
    if seen.is_empty() {
        return Err(format!("found no file that ends in .{}", EXTENSIONS.join(", .")));
    } else if sums.charges.is_empty() {
        return Err(format!("none of the {} rows is a charge for an AI service", sums.rows));
    }
    Ok(sums.into_exports(today()))
}

fn read_file(path: &Path, sums: &mut Sums) -> Result<(), String> {
    let mut file = File::open(path).map_err(|error| error.to_string())?;
    let mut start = Vec::new();
    (&mut file).take(4).read_to_end(&mut start).map_err(|error| error.to_string())?;
    match start[..] {
        [b'P', b'A', b'R', b'1'] => parquet_file::read(file, sums),
        [b'P', b'K', 3, 4] => {
            Err("this is a ZIP archive or an Excel workbook; unpack it, or save it as CSV".to_owned())
        }
        [0x1f, 0x8b, ..] => csv_file::read(flate2::read::MultiGzDecoder::new(start.chain(file)), sums),
        _ => csv_file::read(start.chain(file), sums),
    }
}

impl<'a> Record<'a> {
    fn get(&self, column: Column) -> &'a str {
        let value = self.0[column as usize].trim();
        if value.eq_ignore_ascii_case("null") { "" } else { value }
    }
}

impl Sums {
    /// Finds the columns in a file's header.
    fn positions(&mut self, header: &[&str]) -> Result<Positions, String> {
        let is_same = |found: &&str, name: &str| {
            found.trim().replace([' ', '_'], "").eq_ignore_ascii_case(&name.replace('_', ""))
        };
        let positions = NAMES
            .map(|names| names.iter().find_map(|name| header.iter().position(|found| is_same(found, name))));
        let missing = |columns: &[usize]| -> Vec<_> {
            columns
                .iter()
                .filter(|index| positions[**index].is_none())
                .map(|index| NAMES[*index][0])
                .collect()
        };
        let required = missing(&(0..=Column::Provider as usize).collect::<Vec<_>>());
        if !required.is_empty() {
            return Err(format!("the header lacks the FOCUS column {}", required.join(", ")));
        }
        let useful = [Column::ChargeDescription, Column::PricingQuantity, Column::PricingUnit]
            .map(|column| column as usize);
        self.notes.extend(
            missing(&useful)
                .iter()
                .map(|name| format!("the export lacks the column {name}, so differences may be unexplained")),
        );
        Ok(positions)
    }

    fn add(&mut self, record: &Record<'_>, decimals: &mut Decimals) -> Result<(), String> {
        use Column::{
            BilledCost, BillingCurrency, BillingPeriodEnd, BillingPeriodStart, ChargePeriodStart,
            PricingQuantity,
        };
        let invalid = |column: Column, expected: &str| {
            format!("{}: expected {expected}, got `{}`", NAMES[column as usize][0], cut(record.get(column)))
        };
        let [starts, charge_ends, ends] = &mut self.dates;
        let day = starts
            .day(record.get(ChargePeriodStart), record.get(BillingPeriodStart))
            .map_err(|expected| invalid(ChargePeriodStart, expected))?;
        let period_end = ends.day(record.get(BillingPeriodEnd), record.get(BillingPeriodEnd)).unwrap_or(0);
        let provider = cut(record.get(Column::Provider));
        if !self.providers.contains_key(provider) && self.providers.len() < MAX_CHARGES {
            self.providers.insert(
                provider.to_owned(),
                Coverage { first_day: day, last_day: day, period_end, accounts: BTreeSet::new() },
            );
        }
        let coverage = self
            .providers
            .get_mut(provider)
            .ok_or_else(|| invalid(Column::Provider, "one of a few providers"))?;
        coverage.first_day = coverage.first_day.min(day);
        coverage.last_day = coverage.last_day.max(day);
        coverage.period_end = coverage.period_end.max(period_end);
        self.rows += 1;
        let is_consistent =
            [BilledCost, PricingQuantity].into_iter().all(|column| decimals.observe(record.get(column)));
        if !is_consistent {
            return Err("earlier rows have numbers such as 1.234 that were read with another decimal separator; save the file without thousands separators".to_owned());
        }
        if !charge::is_ai_service(record) {
            return Ok(());
        } else if !record.get(BillingCurrency).eq_ignore_ascii_case("USD") {
            return Err(invalid(BillingCurrency, "USD, the ledger's currency"));
        }
        let account = cut(record.get(Column::BillingAccountId));
        if !account.is_empty()
            && !coverage.accounts.contains(account)
            && coverage.accounts.len() < MAX_ACCOUNTS
        {
            coverage.accounts.insert(account.to_owned());
        }
        let cost = decimals
            .parse(record.get(BilledCost))
            .and_then(nano_usd)
            .ok_or_else(|| invalid(BilledCost, "an amount"))?;
        let quantity = Some(record.get(PricingQuantity))
            .filter(|text| !text.is_empty())
            .map_or(Some(0.0), |text| decimals.parse(text));
        let quantity = quantity.ok_or_else(|| invalid(PricingQuantity, "a number"))?;
        let quantity = charge::in_pricing_units(record, quantity, *decimals);
        let end = charge_ends.day(record.get(Column::ChargePeriodEnd), record.get(BillingPeriodStart));
        if end.is_ok_and(|end| end > day + 1) && charge::is_tokens(record) {
            return Err("the charge spans several days; export the costs by day or by hour".to_owned());
        }
        self.key.clear();
        for value in charge::values(record) {
            self.key.extend(cut(value).split(SEPARATOR));
            self.key.push(SEPARATOR);
        }
        let sum = self.charges.entry((day, self.key.as_str().into())).or_default();
        *sum = (sum.0 + quantity, sum.1.saturating_add(cost));
        if self.charges.len() > MAX_CHARGES {
            return Err(format!(
                "more than {MAX_CHARGES} combinations of day, description and key; export a shorter period"
            ));
        }
        Ok(())
    }

    fn into_exports(self, today: Day) -> Vec<Export> {
        let mut invoices: BTreeMap<String, Invoice> = BTreeMap::new();
        for ((day, key), sum) in self.charges {
            let mut values = key.split(SEPARATOR);
            let values: charge::Values<'_> = std::array::from_fn(|_| values.next().unwrap_or_default());
            charge::add(invoices.entry(values[0].to_owned()).or_default(), day, values, sum);
        }
        let exports = self.providers.into_iter().filter_map(
            |(provider, Coverage { first_day, last_day, period_end, accounts })| {
                // An export that ends within its billing period was made before its last days were closed.
                let is_partial = last_day + 1 < period_end;
                let open_from =
                    if is_partial { today.min(last_day + 1) } else { today }.saturating_sub(OPEN_DAYS);
                let invoice = Invoice {
                    open_from,
                    notes: self.notes.iter().cloned().collect(),
                    ..invoices.remove(&provider)?
                };
                let days = [first_day, period_end.min(today + 1).max(last_day + 1)];
                Some(Export { provider, accounts: accounts.into_iter().collect(), days, invoice })
            },
        );
        exports.collect()
    }
}

impl Export {
    /// The vendors whose backends this provider bills for.
    pub fn vendors(&self) -> Vec<&'static str> {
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

fn cut(value: &str) -> &str {
    &value[..value.floor_char_boundary(MAX_VALUE_BYTES)]
}

#[cfg(test)]
mod focus_test;
