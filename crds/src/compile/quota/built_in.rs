//! Compiles the built-in model catalog. A node parses the entries of a vendor only when a backend needs them, and all
//! snapshots share the result.

use std::sync::OnceLock;

use super::prices;
use crate::catalog::{MODELS, RULES, Vendor};
use crate::resources::{PriceEntry, PriceLayer};
use crate::snapshot::PriceRows;

/// Returns the rows of a vendor, or with `None` those that apply to all vendors.
pub(super) fn rows(vendor: Option<Vendor>) -> &'static PriceRows {
    static ROWS: [OnceLock<PriceRows>; Vendor::ALL.len() + 2] = [const { OnceLock::new() }; _];
    // Slot 0 holds the rows for all vendors. The last stays empty, for the vendors that only imports have.
    let slot = vendor.map_or(0, |vendor| vendor.position().unwrap_or(Vendor::ALL.len()) + 1);
    ROWS[slot].get_or_init(|| {
        // Each line is a JSON object. Its first field is the vendor, if it has one.
        let start = match vendor {
            Some(vendor) => format!(r#"{{"vendor":"{}""#, vendor.name()),
            None => r#"{"models""#.to_owned(),
        };
        let source = MODELS.lines().find_map(|line| line.strip_prefix("source ")).unwrap_or_default();
        let lines = RULES.lines().chain(MODELS.lines()).filter(|line| line.starts_with(&start));
        let rows = lines.flat_map(|line| {
            let entry: PriceEntry =
                serde_json::from_str(line).expect("a test checks that the catalog parses");
            let rows = prices::read(&entry, None, PriceLayer::Catalog, |_| format!("built-in, {source}"));
            rows.expect("a test checks that the catalog is valid")
        });
        PriceRows::new(rows.collect())
    })
}
