//! The three steps that end a request: spend the cost in the wallet, write the cost to the journal, and add it to a
//! usage row for the quota state. Between any two steps, the process may die or send a batch.
//!
//! The steps are `spend`, `settle` and `record_row`. `account` is the index of the paying account, which is a node's
//! wallet and journal for one Raft log, and `number` identifies the request.

use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::journal::{FundingSource, Portion as JournalPortion, Record, Spent as JournalSpent};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{PaidPortion, PendingSettlement, ReservedPortion};

use super::World;
use super::action::Behavior;
use super::config::Detail;
use super::cost::{amount, row};
use super::event::AccountEvent;
use super::observation::Observation;
use super::requests::{Payer, Running, source_of};
use super::sent::ExpectedRecord;
use super::spend::Spent;

/// A request that has ended but is not in a row yet.
#[derive(Debug)]
pub(super) struct Settling {
    /// The cost as the wallet has spent it. Recording it adds the usage row.
    spending: PendingSettlement,
    /// The local bucket and unit of each budget that pays.
    payers: Vec<Payer>,
    key: Arc<RowKey>,
    tokens: u64,
    /// The request's index in `GroundTruth::requests`.
    sent: usize,
}

impl World {
    /// Ends a request: releases the reservation of an aborted one, and begins the three steps for any other.
    pub(super) fn end(&mut self, account: usize, number: u64) {
        let Some(running) = self.accounts[account].running.remove(&number) else { return };
        self.observations
            .push(Observation::Ended { request: running.request, admitted_ms: running.admitted_ms });
        if running.request.behavior == Behavior::Aborts {
            self.release(account, running);
        } else {
            self.spend(account, number, running);
        }
        self.poll_soon(account);
    }

    /// Returns the whole reservation of a request that never reached the provider.
    fn release(&mut self, account: usize, running: Running) {
        let ended_at =
            self.accounts[account].disk.append(&Record::Released { hold: running.reservation.id() });
        let sent = &mut self.truth.requests[running.sent];
        sent.ended_at = Some(ended_at);
        sent.expected = ExpectedRecord::Nothing;
        // The wallet is done with the request, at a cost of 0.
        sent.is_spent = true;
        for portion in running.reservation.reserved_portions() {
            sent.unspent.push((
                source_of(&portion, sent.session, &running.payers),
                portion.leased + portion.allowance,
            ));
        }
        running.reservation.release();
    }

    /// The first step: spends a request's cost in the wallet, and records it in the ground truth. With `Detail::Light`,
    /// there is no journal, and the row is added at once.
    fn spend(&mut self, account: usize, number: u64, running: Running) {
        let Running { request, reservation, payers, reserved, sent, .. } = running;
        // `reserved` is the number of tokens that the reservation covers. Only overruns and streams may exceed it.
        let tokens = match request.behavior {
            Behavior::Overruns(more) => reserved + more,
            Behavior::Streams(_) => request.actual,
            Behavior::Settles
            | Behavior::Prepays
            | Behavior::HoldsSlot
            | Behavior::Extends
            | Behavior::Aborts => request.actual.min(reserved),
        };
        let costs: Vec<Amount> = if request.behavior == Behavior::HoldsSlot {
            // A slot of a concurrency limit is returned, so it costs nothing.
            vec![0; payers.len()]
        } else {
            payers.iter().map(|payer| amount(&payer.unit, tokens)).collect()
        };

        let reserved_portions: Vec<ReservedPortion> = reservation.reserved_portions().collect();
        let spending = reservation.spend(&costs);
        let session = self.truth.requests[sent].session;
        for (reserved, PaidPortion { paid, .. }) in reserved_portions.iter().zip(spending.portions()) {
            let source = source_of(reserved, session, &payers);
            // The wallet calls all spend without a lease `overrun`. The ground truth separates the part that was
            // reserved from the budget's per-node allowance, as `lent`.
            let lent = paid.overrun.min(reserved.allowance);
            let spent = Spent { leased: paid.leased, lent, overrun: paid.overrun - lent, ..Spent::default() };
            self.truth.spend(&source, spent);
            if self.config.detail == Detail::Full {
                self.truth.requests[sent].record_difference(source, *reserved, paid.leased, paid.overrun);
            }
        }
        self.truth.requests[sent].is_spent = true;
        self.trace(|| format!("account {account}: request {number} cost {tokens}"));

        let key = Arc::new(self.row_key(request.user));
        if self.config.detail == Detail::Light {
            self.truth.requests[sent].expected = ExpectedRecord::Cost(tokens);
            spending.record((key, row(tokens)));
            return;
        }
        self.accounts[account].settling.insert(number, Settling { spending, payers, key, tokens, sent });
        match self.next_step_ms() {
            Some(at_ms) => self.schedule_in_account(account, at_ms, AccountEvent::Settle(number)),
            None => self.settle(account, number),
        }
    }

    /// The second step: writes a request's cost to the journal.
    pub(super) fn settle(&mut self, account: usize, number: u64) {
        let own = &mut self.accounts[account];
        let Some(settling) = own.settling.get(&number) else { return };
        // The lease is looked up now, because the first lease may have arrived since the amount was spent.
        let portions = settling.spending.portions().map(|PaidPortion { portion, lease, paid }| {
            let source = match lease {
                Some(lease) => FundingSource::Lease(lease),
                None => FundingSource::Bucket(settling.payers[portion].local_bucket.name().clone()),
            };
            JournalPortion { source, spent: JournalSpent { leased: paid.leased, overrun: paid.overrun } }
        });
        let record = Record::Settled {
            hold: settling.spending.id(),
            portions: portions.collect(),
            key: Some(Arc::clone(&settling.key)),
            row: row(settling.tokens),
        };

        let sent = &mut self.truth.requests[settling.sent];
        sent.ended_at = Some(own.disk.append(&record));
        sent.expected = ExpectedRecord::Cost(settling.tokens);
        match self.next_step_ms() {
            Some(at_ms) => self.schedule_in_account(account, at_ms, AccountEvent::RecordRow(number)),
            None => self.record_row(account, number),
        }
    }

    /// The third step: adds a request's cost to the rows for the next batch.
    pub(super) fn record_row(&mut self, account: usize, number: u64) {
        if let Some(Settling { spending, key, tokens, .. }) = self.accounts[account].settling.remove(&number)
        {
            spending.record((key, row(tokens)));
        }
    }

    /// When the next step of a settlement runs, or `None` if it runs at once. A delay is sometimes long enough for
    /// batches, responses or a window's end to intervene.
    fn next_step_ms(&mut self) -> Option<u64> {
        if self.rng.chance(2, 3) {
            return None;
        }
        let mean_ms = self.rng.pick(&[1, 10, 100]);
        Some(self.now_ms + 1 + self.rng.delay_ms(mean_ms))
    }

    /// Records the in-flight requests of an account that is about to be lost. Each request spends part of its
    /// reservation at the provider, and the node never learns how much.
    pub(super) fn spend_open_reservations(&mut self, account: usize) {
        for running in std::mem::take(&mut self.accounts[account].running).into_values() {
            let session = self.truth.requests[running.sent].session;
            let is_free = matches!(running.request.behavior, Behavior::Aborts | Behavior::HoldsSlot);
            let mut unpaid: Vec<Amount> = if is_free {
                vec![0; running.payers.len()]
            } else {
                let tokens = self.rng.between(1, running.reserved);
                running.payers.iter().map(|payer| amount(&payer.unit, tokens)).collect()
            };

            // `unpaid` has the remaining cost for each budget. It is taken from the lease first, and then from the
            // allowance.
            for reserved in running.reservation.reserved_portions() {
                let leased = unpaid[reserved.portion].min(reserved.leased);
                let lent = (unpaid[reserved.portion] - leased).min(reserved.allowance);
                unpaid[reserved.portion] -= leased + lent;
                let source = source_of(&reserved, session, &running.payers);
                self.truth.spend(&source, Spent { leased, lent, ..Spent::default() });
                self.truth.requests[running.sent].record_difference(source, reserved, leased, lent);
            }
        }
    }
}
