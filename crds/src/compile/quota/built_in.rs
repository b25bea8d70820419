//! Compiles the built-in model catalog. A node parses the entries of a vendor only when a backend needs them, and all
//! snapshots share the result.

use std::sync::OnceLock;

use super::prices;
use crate::catalog::{MODELS, RULES, Vendor};
use crate::resources::{PriceEntry, PriceLayer};
use crate::snapshot::PriceRows;

/// Returns the built-in price rows of a vendor. For `None`, it returns the rows that apply to all vendors.
pub(super) fn rows(vendor: Option<Vendor>) -> &'static PriceRows {
    // One cache slot for the rows that apply to all vendors, one for each built-in vendor, and one that the other
    // vendors share. Those occur only in imported price lists, so their slot has no rows.
    static ROWS: [OnceLock<PriceRows>; Vendor::ALL.len() + 2] = [const { OnceLock::new() }; _];
    let slot = match vendor {
        None => 0,
        Some(vendor) => 1 + vendor.position().unwrap_or(Vendor::ALL.len()),
    };
    ROWS[slot].get_or_init(|| parse_rows(vendor))
}

fn parse_rows(vendor: Option<Vendor>) -> PriceRows {
    // Each entry is a JSON object on one line, and its first field is the vendor, if it has one. The entries can thus
    // be selected without parsing the others.
    let line_prefix = match vendor {
        Some(vendor) => format!(r#"{{"vendor":"{}""#, vendor.name()),
        None => r#"{"models""#.to_owned(),
    };
    // The `source` line says where the catalog came from. It is part of the version of each built-in price.
    let source = MODELS.lines().find_map(|line| line.strip_prefix("source ")).unwrap_or_default();
    let lines = RULES.lines().chain(MODELS.lines()).filter(|line| line.starts_with(&line_prefix));
    let rows = lines.flat_map(|line| {
        let entry: PriceEntry = serde_json::from_str(line).expect("a test checks that the catalog parses");
        let rows = prices::read(&entry, None, PriceLayer::Catalog, |_| format!("built-in, {source}"));
        rows.expect("a test checks that the catalog is valid")
    });
    PriceRows::new(rows.collect())
}
