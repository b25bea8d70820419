//! State that reservations update without locking the reporter: the rows of finished requests, the lists of changed
//! allotments, and the draining flag. The only data that every request writes is one stripe of the rows.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::balance::Pace;
use super::sync::{AtomicBool, AtomicU64, Ordering, lock};
use crate::ledger::rows::{Row, RowKey, Rows};
use crate::time::NodeTime;

/// The number of stripes, which reduces contention between threads. A power of two.
const STRIPES: u64 = 16;
/// Max rows per stripe. Further rows are merged into [`Rows::OTHER`]. Rows only pile up while no leader responds.
const MOST_ROWS_A_SHARD: usize = 2_048;

/// Up to this many rows are sent with every report.
const FEW_ROWS: usize = 256;

/// A reservation counter and its rows, in their own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe {
    holds: AtomicU64,
    booked: Mutex<Booked>,
}

/// The results of a stripe's reservations.
#[derive(Debug, Default)]
struct Booked {
    rows: HashMap<Arc<RowKey>, Row, FixedState>,
    /// Reservations that have ended, with or without a row.
    ended: u64,
}

/// State shared by a wallet's reservations and its reporter.
#[derive(Debug)]
pub(super) struct Notes {
    stripes: Vec<Stripe>,
    /// Allotments with new spend. Each is listed once until the reporter processes it.
    spent: Mutex<Vec<u32>>,
    /// The same for allotments whose bucket is nearly exhausted.
    spent_soon: Mutex<Vec<u32>>,
    /// Allotments whose balance is low. Each is listed once until the reporter processes it.
    low: Mutex<Vec<u32>>,
    hurry: AtomicBool,
    draining: AtomicBool,
    valid_until: AtomicU64,
}

impl Notes {
    pub(super) fn new() -> Self {
        Self {
            stripes: (0..STRIPES).map(|_| Stripe::default()).collect(),
            spent: Mutex::default(),
            spent_soon: Mutex::default(),
            low: Mutex::default(),
            hurry: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            valid_until: AtomicU64::new(0),
        }
    }

    /// Allocates a unique reservation ID. `hint` spreads the reservations of different allotments over the stripes.
    pub(super) fn begin(&self, near: u32) -> u64 {
        let stripe = u64::from(near) % STRIPES;
        let count = self.stripe(stripe).holds.fetch_add(1, Ordering::Relaxed);
        count * STRIPES + stripe
    }

    /// Ends a reservation and adds its usage to a row.
    pub(super) fn book(&self, number: u64, key: Arc<RowKey>, row: &Row) {
        let mut booked = lock(&self.stripe(number % STRIPES).booked);
        booked.ended += 1;
        let rows = &mut booked.rows;
        if rows.len() >= MOST_ROWS_A_SHARD && !rows.contains_key(&key) {
            let other = || Rows::OTHER.to_owned();
            let key = RowKey { consumer: other(), model: other(), backend: other(), hour: key.hour };
            rows.entry(Arc::new(key)).or_default().merge(row);
        } else {
            rows.entry(key).or_default().merge(row);
        }
    }

    /// Ends a reservation that cost nothing or was merged into another.
    pub(super) fn end(&self, number: u64) {
        lock(&self.stripe(number % STRIPES).booked).ended += 1;
    }

    /// Whether rows should be reported now: there are few, or a stripe is filling up and would start to merge them.
    pub(super) fn has_few_rows(&self) -> bool {
        let rows = self.stripes.iter().map(|stripe| lock(&stripe.booked).rows.len());
        let (sum, most) = rows.fold((0, 0), |(sum, most), rows| (sum + rows, most.max(rows)));
        sum <= FEW_ROWS || most >= MOST_ROWS_A_SHARD / 2
    }

    /// Moves all rows into `sums`.
    pub(super) fn collect(&self, sums: &mut BTreeMap<RowKey, Row>) {
        for stripe in &self.stripes {
            let rows = {
                let rows = &mut lock(&stripe.booked).rows;
                let usual = rows.len();
                mem::replace(rows, HashMap::with_capacity_and_hasher(usual, FixedState::default()))
            };
            for (key, row) in rows {
                sums.entry(Arc::unwrap_or_clone(key)).or_default().merge(&row);
            }
        }
    }

    /// Whether rows are waiting to be collected, or open reservations may still produce some.
    pub(super) fn expects_rows(&self) -> bool {
        self.stripes.iter().any(|stripe| {
            let booked = lock(&stripe.booked);
            !booked.rows.is_empty() || booked.ended != stripe.holds.load(Ordering::Acquire)
        })
    }

    fn stripe(&self, stripe: u64) -> &Stripe {
        let place = usize::try_from(stripe % STRIPES).expect("the stripe index fits in a usize");
        &self.stripes[place]
    }

    pub(super) fn note_spent(&self, allotment: u32, pace: Pace) {
        let list = match pace {
            Pace::Usual => &self.spent,
            Pace::Soon => &self.spent_soon,
        };
        lock(list).push(allotment);
    }

    pub(super) fn note_low(&self, allotment: u32) {
        lock(&self.low).push(allotment);
        self.hurry();
    }

    pub(super) fn take_spent(&self) -> Vec<u32> {
        mem::take(&mut *lock(&self.spent))
    }

    pub(super) fn take_spent_soon(&self) -> Vec<u32> {
        mem::take(&mut *lock(&self.spent_soon))
    }

    pub(super) fn take_low(&self) -> Vec<u32> {
        mem::take(&mut *lock(&self.low))
    }

    /// Signals that the reporter should be polled soon.
    pub(super) fn hurry(&self) {
        self.hurry.store(true, Ordering::Release);
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.hurry.load(Ordering::Acquire)
    }

    pub(super) fn calm(&self) {
        self.hurry.store(false, Ordering::Release);
    }

    pub(super) fn close(&self) {
        self.draining.store(true, Ordering::Release);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    pub(super) fn set_valid_until(&self, until: NodeTime) {
        self.valid_until.store(until.0, Ordering::Release);
    }

    /// Until when leases may be spent without another response from the ledger. 0 before the first response.
    pub(super) fn valid_until(&self) -> NodeTime {
        NodeTime(self.valid_until.load(Ordering::Acquire))
    }
}
