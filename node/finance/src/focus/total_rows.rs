//! Recognizes the rows that people add to a billing export in a spreadsheet: totals and remarks.
//!
//! Such rows must be skipped, but a damaged charge must not be. So a row counts as a charge unless it clearly is none,
//! and the caller then reports what is wrong with it.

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
    /// Classifies the next row, and updates the sums. `cells` has the whole row, including the columns that `record`
    /// lacks.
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

        // A charge that has only lost its date must not be taken for a total.
        if !record.get(Column::ServiceName).is_empty() && !record.get(Column::Provider).is_empty() {
            return RowKind::Charge;
        }
        let filled: Vec<_> = cells.filter(|cell| !cell.trim().is_empty()).collect();
        let Some(kind) = self.total_or_remark(amount, &filled) else { return RowKind::Charge };
        self.since_last_total = 0.0;
        kind
    }

    /// Classifies a row without a date, from its cost and its non-empty cells. `None` if it may be a damaged charge.
    fn total_or_remark(&self, amount: Option<f64>, filled: &[Cow<'_, str>]) -> Option<RowKind> {
        let has_label = filled.iter().any(|cell| is_label(cell));
        let Some(amount) = amount else {
            if has_label {
                return Some(RowKind::Total);
            }
            let is_remark = filled.len() <= 1;
            return is_remark.then(|| RowKind::Other("it is not a charge, and was skipped".to_owned()));
        };

        // The amount may be a grand total or a subtotal.
        if [self.all, self.since_last_total].iter().any(|sum| (sum - amount).abs() < TOLERANCE) {
            return Some(RowKind::Total);
        }
        has_label.then(|| {
            RowKind::Other(format!(
                "it states a total of {amount}, but the rows before it add up to {:.2}",
                self.all
            ))
        })
    }
}

fn is_label(cell: &str) -> bool {
    cell.split(|c: char| !c.is_alphabetic())
        .any(|word| LABELS.iter().any(|label| word.eq_ignore_ascii_case(label)))
}
