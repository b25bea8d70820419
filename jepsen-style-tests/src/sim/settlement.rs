//! The three steps that end a request: spend the cost in the wallet, write the cost to the journal, and add it to a
//! usage row for the quota state. Between any two steps, the process may die or send a batch.

use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::journal::{FundingSource, Part as JournalPart, Record, Spent as JournalSpent};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{PaidPart, PendingSettlement, ReservedPart};

use super::cost::{amount, row};
use super::ground_truth::{ExpectedRecord, Spent};
use super::plan::Behavior;
use super::requests::{Running, source_of};
use super::world::{Event, World};

/// A request that has ended but is not in a row yet.
#[derive(Debug)]
pub struct Settling {
    spending: PendingSettlement,
    /// The bucket of each part.
    buckets: Vec<BucketName>,
    key: RowKey,
    tokens: u64,
    /// The request's index in `GroundTruth::requests`.
    sent: usize,
}

impl World {
    /// Ends a request.
    pub(super) fn end(&mut self, node: usize, number: u64) {
        let Some(running) = self.nodes[node].running.remove(&number) else { return };
        if running.request.behavior == Behavior::Aborts {
            self.release(node, running);
        } else {
            self.spend(node, number, running);
        }
        self.poll_soon(node);
    }

    fn release(&mut self, node: usize, running: Running) {
        let session = self.truth.requests[running.sent].session;
        let ended_at = self.nodes[node].disk.append(&Record::Released { hold: running.reservation.id() });
        let unspent =
            |part: ReservedPart| (source_of(&part, session, &running.parts), part.leased + part.allowance);
        let rest = running.reservation.reserved_parts().map(unspent).collect();
        let sent = &mut self.truth.requests[running.sent];
        sent.ended_at = Some(ended_at);
        sent.expected = ExpectedRecord::Nothing;
        sent.unspent = rest;
        sent.is_spent = true;
        running.reservation.release();
    }

    fn spend(&mut self, node: usize, number: u64, running: Running) {
        let tokens = match running.request.behavior {
            Behavior::Overruns(more) => running.reserved + more,
            Behavior::Settles | Behavior::Extends | Behavior::Aborts => {
                running.request.actual.min(running.reserved)
            }
            Behavior::Streams(_) => running.request.actual,
        };
        let Running { reservation, parts, sent, .. } = running;
        let session = self.truth.requests[sent].session;
        let actual: Vec<Amount> = parts.iter().map(|(_, unit)| amount(unit, tokens)).collect();
        let reserved: Vec<ReservedPart> = reservation.reserved_parts().collect();
        let spending = reservation.spend(&actual);
        let spent: Vec<PaidPart> = spending.parts().collect();
        for (reserved, PaidPart { paid, .. }) in reserved.iter().zip(spent) {
            let source = source_of(reserved, session, &parts);
            let lent = paid.overrun.min(reserved.allowance);
            let beyond = paid.overrun - lent;
            self.truth
                .spend(&source, Spent { leased: paid.leased, lent, overrun: beyond, ..Spent::default() });
            self.truth.record_difference(sent, source, *reserved, paid.leased, paid.overrun);
        }
        self.truth.requests[sent].is_spent = true;
        let hour = self.plan.config.start.plus(self.now_ms).hour();
        let key = RowKey { hour, ..self.truth.requests[sent].key.clone() };
        self.log(|| format!("node {node}: request {number} cost {tokens}"));
        let buckets = parts.iter().map(|(local_bucket, _)| local_bucket.name().clone()).collect();
        self.nodes[node].settling.insert(number, Settling { spending, buckets, key, tokens, sent });
        if self.continues_immediately() {
            self.settle(node, number);
        } else {
            let at_ms = self.random_later_ms();
            let process = (node, self.nodes[node].run);
            self.queue.push(at_ms, Event::Settle(process, number));
        }
    }

    /// Writes a request's cost to the journal.
    pub(super) fn settle(&mut self, node: usize, number: u64) {
        let host = &mut self.nodes[node];
        let Some(ending) = host.settling.get_mut(&number) else { return };
        // Look up the lease now, because the first lease may have arrived since the amount was spent.
        let parts = ending.spending.parts().map(|PaidPart { part, lease, paid }| JournalPart {
            source: lease
                .map_or_else(|| FundingSource::Bucket(ending.buckets[part].clone()), FundingSource::Lease),
            spent: JournalSpent { leased: paid.leased, overrun: paid.overrun },
        });
        let record = Record::Settled {
            hold: ending.spending.id(),
            parts: parts.collect(),
            key: Some(Arc::new(ending.key.clone())),
            row: row(ending.tokens),
        };
        let ended_at = host.disk.append(&record);
        let sent = &mut self.truth.requests[ending.sent];
        sent.ended_at = Some(ended_at);
        sent.expected = ExpectedRecord::Cost(ending.tokens);
        if self.continues_immediately() {
            self.record_row(node, number);
        } else {
            let at_ms = self.random_later_ms();
            let process = (node, self.nodes[node].run);
            self.queue.push(at_ms, Event::RecordRow(process, number));
        }
    }

    /// Adds a request's cost to the rows for the next batch.
    pub(super) fn record_row(&mut self, node: usize, number: u64) {
        let Some(Settling { spending, key, tokens, .. }) = self.nodes[node].settling.remove(&number) else {
            return;
        };
        spending.record((key, row(tokens)));
    }

    fn continues_immediately(&mut self) -> bool {
        self.rng.chance(2, 3)
    }

    /// A random time in the near future, sometimes late enough for batches, responses or a window's end to intervene.
    fn random_later_ms(&mut self) -> u64 {
        let mean_ms = self.rng.pick(&[1, 10, 100]);
        self.now_ms + 1 + self.rng.delay_ms(mean_ms)
    }

    /// Records the in-flight requests of a dying process. Each request spends part of its reservation at the provider,
    /// and the node never learns how much.
    pub(super) fn spend_open_reservations(&mut self, node: usize) {
        for (_, running) in std::mem::take(&mut self.nodes[node].running) {
            let session = self.truth.requests[running.sent].session;
            let is_aborted = running.request.behavior == Behavior::Aborts;
            let tokens = if is_aborted { 0 } else { self.rng.between(1, running.reserved) };
            let costs = |(_, unit): &(_, _)| if is_aborted { 0 } else { amount(unit, tokens) };
            let mut unpaid: Vec<Amount> = running.parts.iter().map(costs).collect();
            for reserved in running.reservation.reserved_parts() {
                let leased = unpaid[reserved.part].min(reserved.leased);
                let lent = (unpaid[reserved.part] - leased).min(reserved.allowance);
                unpaid[reserved.part] -= leased + lent;
                let source = source_of(&reserved, session, &running.parts);
                self.truth.spend(&source, Spent { leased, lent, ..Spent::default() });
                self.truth.record_difference(running.sent, source, reserved, leased, lent);
            }
        }
    }
}
