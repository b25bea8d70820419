//! Applies a session's batch exactly once. The sequence number is checked first and the response is stored, so a batch
//! that is resent after a lost response or a leader change has no effect and gets the original response.
//!
//! A batch has one *item* per lease, with the lease's totals and a request for more, and rows of usage for the ledger.
//! The totals count from the start of the lease: *settled* is spent within it, *overrun* is spent beyond it, and
//! *returned* is given back. The holder of a share also reports what it has *refilled* by itself.

use super::QuotaState;
use super::accounts::{BucketIndex, LeaseIndex, Recall};
use super::command::{Batch, Item, Keep, SessionId, Target};
use super::grant::GrantRequest;
use super::legacy::OldRule;
use super::limits::{MAX_BATCH_ROWS, MAX_BATCHES_IN_FLIGHT, MAX_ITEMS, MAX_LEASES};
use super::outcome::{BatchResponse, BatchVerdict, Field, ItemResponse, LeaseNotification, Rejected};
use super::session::SessionStatus;
use super::shares::ShareDemand;
use crate::fault::{self, PlantedFault};
use crate::time::Timestamp;
use crate::unit::{Amount, MAX_AMOUNT};

impl QuotaState {
    /// Applies a batch if it is the next one of its session.
    pub(super) fn apply_batch(
        &mut self,
        batch: &Batch,
        notifications: &mut Vec<LeaseNotification>,
    ) -> BatchResponse {
        self.restore_session(batch.session);
        let respond = |verdict, items| BatchResponse {
            session: batch.session,
            sequence: batch.sequence,
            at: self.now,
            verdict,
            items,
        };
        let Some(session) = self.sessions.get(&batch.session) else {
            return respond(BatchVerdict::NoSession, Vec::new());
        };
        if session.status == SessionStatus::Forgotten {
            // The session's node was declared gone, but its process is alive. After this response, it moves its
            // unreported usage to a new session. Remove the old session, so that a second copy of this batch cannot
            // count that usage again.
            self.sessions.remove(&batch.session);
            return respond(BatchVerdict::NoSession, Vec::new());
        }

        let expected = session.last_sequence + 1;
        let is_unchecked = fault::planted(PlantedFault::SequenceUnchecked)
            || (batch.sequence > expected && fault::planted(PlantedFault::GapIgnored));
        if batch.sequence != expected && !is_unchecked {
            return match session.response_to(batch.sequence) {
                Some(stored) => stored.clone(),
                None => respond(BatchVerdict::OutOfSequence { expected }, Vec::new()),
            };
        }

        // The sequence number is consumed even if the batch is too large. Otherwise two batches could share a number
        // and get each other's response.
        let (verdict, items) = if batch.items.len() > MAX_ITEMS || batch.rows.len() > MAX_BATCH_ROWS {
            (BatchVerdict::TooLarge, Vec::new())
        } else {
            for (key, row) in &batch.rows {
                self.record_row(key, row);
            }
            let items = batch.items.iter().map(|item| self.apply_item(batch.session, item, notifications));
            (BatchVerdict::Applied, items.collect())
        };
        let response =
            BatchResponse { session: batch.session, sequence: batch.sequence, at: self.now, verdict, items };

        let now = self.now;
        let has_one_in_flight = self.is_regional() || self.behavior.has(OldRule::OneBatchInFlight);
        let in_flight = if has_one_in_flight { 1 } else { MAX_BATCHES_IN_FLIGHT };
        if let Some(session) = self.sessions.get_mut(&batch.session) {
            session.last_sequence = batch.sequence;
            session.store_response(response.clone(), in_flight);
            session.last_seen_at = now;
            session.status = session.status.after_batch();
        }
        response
    }

    /// Applies one item atomically: records its totals, and then closes the lease or decides what to grant.
    fn apply_item(
        &mut self,
        session: SessionId,
        item: &Item,
        notifications: &mut Vec<LeaseNotification>,
    ) -> ItemResponse {
        let lease = match self.resolve_lease(session, item) {
            Ok(lease) => lease,
            Err(rejected) => return ItemResponse::Rejected(rejected),
        };
        let answers_recall = matches!(self.accounts[lease].recall, Recall::Requested(_));
        self.apply_totals(lease, item);
        // The lease becomes a share if the item wants a share size above 0, and an ordinary lease otherwise. The demand
        // is that of one node.
        self.set_demand(lease, ShareDemand { wanted: item.target.wanted(), min: item.need, nodes: 1 });
        let bucket = self.accounts[lease].bucket;
        let response = match item.keep {
            Keep::Close => {
                self.end_lease(lease);
                ItemResponse::Closed
            }
            Keep::Open | Keep::Exact { .. } if item.target.wanted() > 0 => {
                let verdict = self.grant_share(lease, notifications);
                ItemResponse::Lease(self.lease_state(lease, verdict))
            }
            Keep::Open => ItemResponse::Lease(self.grant(lease, GrantRequest::of(item), notifications)),
            Keep::Exact { patience_ms } => {
                let request = GrantRequest::of(item);
                ItemResponse::Lease(self.grant_exactly(lease, request, patience_ms, notifications))
            }
        };
        // What the item has returned may be enough for a session that was denied earlier.
        self.notify_denied(bucket, notifications);
        if answers_recall {
            self.end_local_recall(bucket, notifications);
        }
        response
    }

    /// Finds or creates the lease that an item refers to. Nothing is created for an invalid item.
    fn resolve_lease(&mut self, session: SessionId, item: &Item) -> Result<LeaseIndex, Rejected> {
        let bucket_index = match &item.target {
            Target::Lease(lease) | Target::Share { lease, .. } => {
                let lease_index = self.accounts.own_lease(session, *lease)?;
                self.check_totals(lease_index, item)?;
                return Ok(lease_index);
            }
            Target::Current(_) | Target::Next(_) | Target::Ahead { .. }
                if self.accounts.leases.len() >= MAX_LEASES =>
            {
                return Err(Rejected::full("leases", MAX_LEASES));
            }
            Target::Current(name) => {
                check_new(item)?;
                match item.keep {
                    Keep::Open | Keep::Exact { .. } => self.current_bucket(name)?,
                    // The item only records spend and is sent once, so it needs a bucket even if the budget's list of
                    // windows has run out.
                    Keep::Close => self.bucket_to_charge(name)?,
                }
            }
            Target::Next(name) => {
                check_new(item)?;
                self.next_bucket(name)?
            }
            Target::Ahead { bucket, start, .. } => {
                check_new(item)?;
                self.bucket_ahead(bucket, *start)?
            }
        };
        self.accounts.open_lease(bucket_index, session)
    }

    /// Checks that totals only grow and do not exceed what was granted.
    fn check_totals(&self, lease_index: LeaseIndex, item: &Item) -> Result<(), Rejected> {
        let lease = &self.accounts[lease_index];
        let refilled = item.target.refilled();
        let granted = lease.granted().saturating_add(refilled);
        if refilled > 0 && (granted > MAX_AMOUNT || !self.accounts.is_rolling(lease.bucket)) {
            return Err(Rejected::invalid("refilled", "a part of a rolling bucket"));
        }
        // A holder may refill only what it has spent, so its spend must have grown by at least the refill.
        let min_settled = lease.settled() + refilled;
        for (field, got, before) in
            [(Field::Settled, item.settled, min_settled), (Field::Returned, item.returned, lease.returned())]
        {
            if got < before {
                return Err(Rejected::Impossible { field, bound: before, got });
            }
        }
        let used_up = item.settled.saturating_add(item.returned);
        if used_up > granted {
            let field = Field::SettledAndReturned;
            return Err(Rejected::Impossible { field, bound: granted, got: used_up });
        }
        check_overrun(lease.overrun(), item.overrun)
    }

    /// Refills the bucket up to now, and records the increase of the item's totals over the stored ones. Also marks a
    /// pending recall as answered.
    fn apply_totals(&mut self, lease_index: LeaseIndex, item: &Item) {
        self.refill(self.accounts[lease_index].bucket);
        self.add_refilled(lease_index, item.target.refilled());
        let lease = &self.accounts[lease_index];
        let returned = item.returned - lease.returned();
        let settled = item.settled - lease.settled();
        let overrun = item.overrun.saturating_sub(lease.overrun());
        if returned > 0 {
            self.accounts.give_back(lease_index, returned);
        }
        if settled > 0 {
            self.spend(lease_index, settled);
        }
        if overrun > 0 {
            self.record_overrun(lease_index, overrun);
        }
        // Mark as covered the part of the lease's overrun that the bucket can pay for now.
        self.cover_overrun(lease_index);
        let now = self.now;
        let lease = &mut self.accounts[lease_index];
        // Any item for the lease counts as the reply to a recall.
        if matches!(lease.recall, Recall::Requested(_)) {
            lease.recall = Recall::Acknowledged(now);
        }
    }

    /// Refills a rolling bucket up to now. Call this before recording spend, because a bucket that was full
    /// gained nothing in the meantime.
    pub(super) fn refill(&mut self, bucket: BucketIndex) {
        if self.is_regional() {
            self.refill_borrowed(bucket); // A regional group refills by its own rules.
            return self.return_expired_stock(bucket);
        }
        self.refill_until(bucket, self.now);
    }

    /// Refills a rolling bucket of the global quota state up to `at`.
    pub(super) fn refill_until(&mut self, bucket: BucketIndex, at: Timestamp) {
        self.accounts.refill(bucket, self.refilled_elsewhere(bucket), at);
    }

    /// Moves a leased amount to spent.
    pub(super) fn spend(&mut self, lease: LeaseIndex, amount: Amount) {
        self.accounts.settle(lease, amount);
        self.count_spend(lease, amount);
    }

    /// Records spend beyond a lease, as a debt if necessary.
    pub(super) fn record_overrun(&mut self, lease: LeaseIndex, amount: Amount) {
        if !fault::planted(PlantedFault::OverrunForgotten) {
            let amount = self.accounts.add_overrun(lease, amount);
            self.count_spend(lease, amount);
        }
    }

    /// Counts a lease's spend against the reserve of its region, and as activity of a shared session.
    fn count_spend(&mut self, lease: LeaseIndex, amount: Amount) {
        self.spend_reserved(lease, amount);
        if amount > 0 {
            self.touch_shared_session(self.accounts[lease].bucket);
            self.extend_stock(self.accounts[lease].bucket, 0);
        }
    }

    /// Marks as covered the part of a lease's overrun that the bucket can pay for. Covered spend no longer counts
    /// towards what the node may spend without a lease.
    pub(super) fn cover_overrun(&mut self, index: LeaseIndex) {
        let lease = &self.accounts[index];
        let uncovered = lease.overrun() - lease.covered();
        if uncovered == 0 {
            return;
        }
        let deficit = (-self.free_for(lease.bucket, lease.session)).max(0);
        let still_uncovered = Amount::try_from(deficit).unwrap_or(uncovered).min(uncovered);
        self.accounts.cover(index, uncovered - still_uncovered);
    }
}

/// Checks the item for a new lease. It cannot have settled or returned anything, but it can report overrun that the
/// node spent before it had a lease.
fn check_new(item: &Item) -> Result<(), Rejected> {
    let got = item.settled.max(item.returned);
    if got > 0 {
        return Err(Rejected::Impossible { field: Field::SettledAndReturned, bound: 0, got });
    }
    check_overrun(0, item.overrun)
}

/// Checks that a reported overrun total has not decreased and is at most `MAX_AMOUNT`.
fn check_overrun(before: Amount, got: Amount) -> Result<(), Rejected> {
    let field = Field::Overrun;
    if got < before {
        return Err(Rejected::Impossible { field, bound: before, got });
    }
    if got > MAX_AMOUNT {
        return Err(Rejected::Impossible { field, bound: MAX_AMOUNT, got });
    }
    Ok(())
}
