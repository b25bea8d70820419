//! Recognizes the rows that people add below a table: totals and remarks.

use std::borrow::Cow;

use super::columns::{Column, Record};
use super::numbers::Decimals;

/// The words that label a total, in the languages of the most common spreadsheet locales.
const LABELS: [&str; 9] =
    ["total", "totals", "subtotal", "sum", "summe", "gesamt", "somme", "totale", "totaal"];
/// A total may differ by this much from the sum of its rows, because it is rounded.
const TOLERANCE: f64 = 0.011;

/// The sum of the charges in one file.
#[derive(Default)]
pub(super) struct Totals {
    all: f64,
    since_last_total: f64,
}

/// What a row is.
pub(super) enum RowKind {
    Charge,
    /// A total that agrees with the rows before it.
    Total,
    /// Another row that is skipped, and what to tell the reader about it.
    Other(String),
}

impl Totals {
    /// `cells` has the whole row.
    pub(super) fn classify<'c>(
        &mut self,
        record: &Record<'_>,
        cells: impl Iterator<Item = Cow<'c, str>>,
        mut decimals: Decimals,
    ) -> RowKind {
        let amount = decimals.parse(record.get(Column::BilledCost));
        let date = record.get(Column::ChargePeriodStart);
        if date.contains(|c: char| c.is_ascii_digit()) && !is_label(date) {
            self.all += amount.unwrap_or(0.0);
            self.since_last_total += amount.unwrap_or(0.0);
            return RowKind::Charge;
        }

        let filled: Vec<_> = cells.filter(|cell| !cell.trim().is_empty()).collect();
        let agrees = |amount: f64| {
            [self.all, self.since_last_total].iter().any(|sum| (sum - amount).abs() < TOLERANCE)
        };
        let has_label = filled.iter().any(|cell| is_label(cell));
        // A charge that has only lost its date must not be taken for a total.
        let is_bare = record.get(Column::ServiceName).is_empty() || record.get(Column::Provider).is_empty();
        let kind = match amount {
            _ if !is_bare => return RowKind::Charge,
            Some(amount) if agrees(amount) => RowKind::Total,
            Some(amount) if has_label => RowKind::Other(format!(
                "it states a total of {amount}, but the rows before it add up to {:.2}",
                self.all
            )),
            None if has_label => RowKind::Total,
            None if filled.len() <= 1 => RowKind::Other("it is not a charge, and was skipped".to_owned()),
            Some(_) | None => return RowKind::Charge,
        };
        self.since_last_total = 0.0;
        kind
    }
}

fn is_label(cell: &str) -> bool {
    cell.split(|c: char| !c.is_alphabetic())
        .any(|word| LABELS.iter().any(|label| word.eq_ignore_ascii_case(label)))
}
