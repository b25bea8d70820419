//! Reads billing exports in the FinOps Foundation's FOCUS format, versions 1.0 to 1.3: <https://focus.finops.org/>.
//!
//! Rows are added up as they are read, so memory depends on the number of distinct charges and not on that of rows. The
//! readers in `csv_file` and `parquet_file` pass a file's header to `Sums::positions`, and each row to `Sums::add`.
//! That asks `periods` for the row's invoice and day, `services` whether it is for a model, `costs` and `tokens` for
//! its amounts, and `charge` and `dialects` for what was billed.

mod charge;
mod columns;
mod costs;
mod csv_file;
mod dates;
mod dialects;
mod numbers;
mod parquet_file;
mod periods;
mod services;
mod sums;
mod tokens;
mod total_rows;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use walkdir::WalkDir;

use self::sums::Sums;
use crate::currency::Rates;
use crate::reconcile::invoice::{Day, Invoice, today};

/// Max combinations of day, description and key.
pub const MAX_CHARGES: usize = 100_000;
/// The files that are read from a directory.
const EXTENSIONS: [&str; 4] = ["csv", "tsv", "gz", "parquet"];

/// How exports are read.
#[derive(Debug)]
pub struct Options {
    /// The first day of the month whose invoice is wanted. `None` reads all rows.
    pub month: Option<Day>,
    /// The rates for rows that have no amount in USD.
    pub rates: Rates,
    /// Whether a reservation counts when it is used, and not when it is paid.
    pub amortizes: bool,
}

/// One provider's charges.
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

/// Reads files, and the files in directories. Each is read once, however often it is named.
pub fn read(paths: &[PathBuf], options: &Options) -> Result<Vec<Export>, String> {
    let mut sums = Sums::new(options);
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
    let rows = sums.rows;
    let exports = sums.into_exports(today())?;
    if exports.is_empty() {
        return Err(format!("none of the {rows} rows is a charge for an AI service"));
    }
    Ok(exports)
}

/// Reads one file. Its first bytes decide the format.
fn read_file(path: &Path, sums: &mut Sums<'_>) -> Result<(), String> {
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

#[cfg(test)]
mod dialects_test;
#[cfg(test)]
mod focus_test;
