//! The maps in which the journal state keeps its totals, and arithmetic on them.
//!
//! Each settled request is added to its row, and each batch of rows that is sent to the quota state is subtracted. What
//! remains is the unreported usage. It is a difference of sums, so it does not depend on the order in which threads
//! settle and send.

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::record::{FundingSource, OpenReservation, Spent};
use crate::quota_state::rows::{Row, RowKey, Rows};

/// Rows by key. This and the following types are hash maps, because every request looks up its row and its sources.
/// Use `sorted` where order matters.
pub(super) type RowsByKey = HashMap<Arc<RowKey>, Row, FixedState>;
/// Spend by funding source.
pub(super) type SpentBySource = HashMap<FundingSource, Spent, FixedState>;

/// Open reservations by ID.
pub(super) type OpenReservations = HashMap<u64, OpenReservation, FixedState>;

/// Adds `rows` to `into`.
pub(super) fn merge<'a>(into: &mut RowsByKey, rows: impl IntoIterator<Item = (&'a Arc<RowKey>, &'a Row)>) {
    for (key, row) in rows {
        into.entry_ref(key).or_default().merge(row);
    }
}

/// The entries of a map sorted by key, which is deterministic.
pub(super) fn sorted<K: Ord, V>(table: &HashMap<K, V, FixedState>) -> Vec<(&K, &V)> {
    let mut all: Vec<_> = table.iter().collect();
    all.sort_unstable_by_key(|(key, _)| *key);
    all
}

/// Subtracts a batch from `rows`. Returns `None` and changes nothing if the batch contains more than `rows`.
///
/// In the journal of an older release, a batch may have an *overflow row*, named [`Rows::OTHER`], into which the wallet
/// merged some rows of an hour. Such a batch cannot be matched key by key. So that hour is *summed* here too: until it
/// is fully reported, only its total is kept, in an overflow row.
pub(super) fn subtract(rows: &mut RowsByKey, batch: &RowsByKey) -> Option<()> {
    let hours: BTreeSet<u32> = batch.keys().map(|key| key.hour).collect();
    let is_summed =
        |hour: &u32| rows.contains_key(&overflow_key(*hour)) || batch.contains_key(&overflow_key(*hour));
    let summed: BTreeSet<u32> = hours.into_iter().filter(is_summed).collect();

    // The amounts to subtract. For a summed hour, that is one total.
    let mut taken = RowsByKey::default();
    for (key, row) in batch {
        let key = if summed.contains(&key.hour) { overflow_key(key.hour) } else { Arc::clone(key) };
        taken.entry(key).or_default().merge(row);
    }

    // All differences are computed before `rows` changes, because any of them can fail.
    let mut remainders = Vec::with_capacity(taken.len());
    for (key, row) in taken {
        let before =
            if summed.contains(&key.hour) { hour_total(rows, key.hour) } else { row_for_key(rows, &key) };
        remainders.push((key, before.minus(&row)?));
    }

    // The overflow row in `remainders` replaces all rows of a summed hour.
    rows.retain(|key, _| !summed.contains(&key.hour));
    for (key, row) in remainders {
        if row.is_empty() {
            rows.remove(&key);
        } else {
            rows.insert(key, row);
        }
    }
    Some(())
}

fn row_for_key(rows: &RowsByKey, key: &RowKey) -> Row {
    rows.get(key).copied().unwrap_or_default()
}

fn hour_total(rows: &RowsByKey, hour: u32) -> Row {
    let mut sum = Row::default();
    for (key, row) in rows {
        if key.hour == hour {
            sum.merge(row);
        }
    }
    sum
}

/// The key of the row that holds an hour's total.
fn overflow_key(hour: u32) -> Arc<RowKey> {
    let name = || Rows::OTHER.to_owned();
    Arc::new(RowKey { consumer: name(), model: name(), backend: name(), hour })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: u64 = u64::MAX;

    /// Rows as tuples: consumer, hour, requests, nano-dollars.
    type RowTuples = &'static [(&'static str, u32, u64, u64)];

    fn rows(tuples: RowTuples) -> RowsByKey {
        let row = |requests, cost_nano_usd| Row { requests, cost_nano_usd, prices: 3, ..Row::default() };
        let key = |name: &str, hour| match name {
            Rows::OTHER => overflow_key(hour),
            _ => Arc::new(RowKey {
                consumer: name.to_owned(),
                model: "gpt".into(),
                backend: "a/b".into(),
                hour,
            }),
        };
        tuples.iter().map(|&(name, hour, requests, cost)| (key(name, hour), row(requests, cost))).collect()
    }

    #[test]
    fn a_batch_is_taken_out_exactly_or_not_at_all() {
        const OTHER: &str = Rows::OTHER;
        #[rustfmt::skip]
        let cases: [(RowTuples, RowTuples, Option<RowTuples>); 14] = [
            // settled                           batch                       left                              why
            (&[("a", 1, 2, 9)],                  &[],                        Some(&[("a", 1, 2, 9)])),         // nothing was sent
            (&[("a", 1, 2, 9)],                  &[("a", 1, 1, 4)],          Some(&[("a", 1, 1, 5)])),         // one of two requests
            (&[("a", 1, 2, 9), ("b", 1, 1, 1)],  &[("a", 1, 2, 9)],          Some(&[("b", 1, 1, 1)])),         // all of a: no empty row stays
            (&[("a", 1, 1, 9)],                  &[("a", 1, 2, 9)],          None),                            // more requests than were settled
            (&[("a", 1, 1, 9)],                  &[("a", 1, 1, 10)],         None),                            // more money
            (&[("a", 1, 1, 9), ("b", 1, 1, 9)],  &[("a", 1, 1, 9), ("c", 1, 1, 1)], None),                     // one never settled: none is taken
            (&[("a", 1, 1, 9)],                  &[("a", 2, 1, 9)],          None),                            // of another hour
            (&[],                                &[("a", 1, 0, 0)],          Some(&[])),                       // a row that says nothing
            (&[("a", 1, 2, FULL)],               &[("a", 1, 1, 5)],          Some(&[("a", 1, 1, FULL)])),      // how much was behind full is not known
            (&[("a", 1, 1, 4), ("b", 1, 1, 5), ("b", 2, 1, 6)], &[(OTHER, 1, 1, 5)], Some(&[(OTHER, 1, 1, 4), ("b", 2, 1, 6)])), // whose it was is not known
            (&[(OTHER, 1, 1, 4)],                &[("a", 1, 1, 4)],          Some(&[])),                       // nor then, but what is left is told
            (&[(OTHER, 1, 1, 4), ("a", 1, 1, 3)], &[("a", 1, 2, 5)],         Some(&[(OTHER, 1, 0, 2)])),       // settled before and after
            (&[("a", 1, 1, 4), ("b", 1, 1, 5)],  &[(OTHER, 1, 2, 10)],       None),                            // more than the hour has
            (&[("a", 2, 1, 4)],                  &[(OTHER, 1, 1, 4)],        None),                            // of another hour
        ];
        for (case, (settled, batch, expected)) in cases.into_iter().enumerate() {
            let mut left = rows(settled);
            let taken = subtract(&mut left, &rows(batch));
            assert_eq!(taken.is_some(), expected.is_some(), "row {case}");
            assert_eq!(left, rows(expected.unwrap_or(settled)), "row {case}");
        }
    }
}
