//! Computes the metrics of a run from what the simulated world reports.
//!
//! Each request reserves from two budgets: first its user's, then the organisation's. Only one window of a run is
//! measured, and it has two phases. The *steady* phase lasts until a tenth of the organisation's limit is left, and the
//! *tail* is the rest of the window.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::command::{Command, Item, Target};
use tollgate_ratelimit::quota_state::outcome::{ItemResponse, Outcome};
use tollgate_ratelimit::quota_state::rows::Cursor;
use tollgate_ratelimit::wallet::{RefusalReason, Refused};
use tollgate_ratelimit::wire::encode_command;

use super::bucket_usage::{BucketKey, BucketUsage, Refusal};
use super::metrics::{ItemCounts, Metrics, Phase};
use super::{ORGANISATION, REGIONS, Scenario, WINDOW_MS};
use crate::world::World;
use crate::world::action::Request;
use crate::world::log::{GLOBAL, LogId};
use crate::world::observation::{Arrival, Observation};
use crate::world::spend::Lease;

/// The metrics so far, and what is needed to compute the rest.
pub(super) struct Measurement {
    scenario: Scenario,
    metrics: Metrics,
    /// The actual usage of every bucket, in all windows.
    buckets: BTreeMap<BucketKey, BucketUsage>,
    /// The start of the tail, or `None` if it has not begun.
    tail_since_ms: Option<u64>,
    /// The ID of the organisation's budget.
    organisation: BudgetId,
    /// The leases on that budget. A node's updates to an existing lease name only the lease, and not its budget.
    organisation_leases: BTreeSet<Lease>,
}

impl Measurement {
    pub(super) fn new(scenario: Scenario, world: &World) -> Self {
        // Only the budget's ID is needed, not its definition.
        let (organisation, _) =
            world.global().budget(ORGANISATION).expect("the world has the scenario's budgets");
        Self {
            scenario,
            metrics: Metrics::default(),
            buckets: BTreeMap::new(),
            tail_since_ms: None,
            organisation,
            organisation_leases: BTreeSet::new(),
        }
    }

    pub(super) fn count_request(&mut self, now_ms: u64) {
        if let Some(phase) = self.phase(now_ms) {
            phase.requests += 1;
        }
    }

    pub(super) fn observe(&mut self, now_ms: u64, observation: &Observation) {
        match observation {
            Observation::Queued { lacks_last_budget } => {
                // The last budget of a request is the organisation's.
                if *lacks_last_budget && let Some(phase) = self.phase(now_ms) {
                    phase.waited_for_organisation += 1;
                }
            }
            Observation::Admitted { arrival, .. } => self.count_admission(now_ms, arrival),
            Observation::Refused(arrival, refused) => self.count_refusal(now_ms, arrival, *refused),
            Observation::Ended { request, admitted_ms } => self.count_end(request, *admitted_ms),
            Observation::Applied { log, command, outcome } => {
                self.count_entry(now_ms, *log, command, outcome);
            }
            Observation::ReachedProvider { .. }
            | Observation::NoCapacity(_)
            | Observation::Stopped { .. } => {}
        }
    }

    /// Counts an admitted request in the phase in which it arrived. Its reservation is charged to the current window,
    /// which can be a later one if the request has waited.
    fn count_admission(&mut self, now_ms: u64, arrival: &Arrival) {
        if let Some(phase) = self.phase(arrival.arrived_ms) {
            phase.admitted += 1;
            if arrival.has_waited {
                phase.waits_ms.push(now_ms - arrival.arrived_ms);
            }
        }

        let window = now_ms / WINDOW_MS;
        for key in BucketKey::of_request(window, arrival.request.user) {
            self.bucket(key).reserve(arrival.request.max_tokens);
        }
        let organisation = self.bucket(BucketKey { window, user: None });
        let is_tail = organisation.free() <= organisation.limit() / 10;
        if is_tail && window == self.scenario.measured_window() {
            self.tail_since_ms.get_or_insert(now_ms);
        }
    }

    /// A refusal counts for the window in which the request arrived.
    fn count_refusal(&mut self, now_ms: u64, arrival: &Arrival, refused: Refused) {
        let waited_ms = now_ms - arrival.arrived_ms;
        if let Some(phase) = self.phase(arrival.arrived_ms) {
            phase.refused += 1;
            if arrival.has_waited {
                phase.waits_ms.push(waited_ms);
                phase.refused_after_waiting += 1;
            }
        }

        let is_exhausted = matches!(refused.reason, RefusalReason::Exhausted { .. });
        let refusal = if is_exhausted { Refusal::Final } else { Refusal::Temporary };
        let has_timed_out = !is_exhausted && waited_ms >= arrival.request.timeout_ms;

        // Find the bucket that caused the refusal. `refused.part` is its index among the request's buckets. A timeout
        // names only the first bucket that lacked a lease, so the later ones are suspects too, and the one with the
        // least left takes the blame.
        let keys = BucketKey::of_request(arrival.arrived_ms / WINDOW_MS, arrival.request.user);
        let suspects =
            if has_timed_out { &keys[refused.portion..] } else { &keys[refused.portion..=refused.portion] };
        let emptiest = suspects.iter().copied().min_by_key(|key| self.free(*key));
        let culprit = emptiest.expect("the reported part is a suspect");
        self.bucket(culprit).refuse(arrival.request.max_tokens, refusal);
    }

    /// The amount that is left in a bucket. A bucket that has seen no request yet ranks as the fullest.
    fn free(&self, key: BucketKey) -> u64 {
        self.buckets.get(&key).map_or(u64::MAX, BucketUsage::free)
    }

    /// Settles a request in the window in which it was admitted.
    fn count_end(&mut self, request: &Request, admitted_ms: u64) {
        let window = admitted_ms / WINDOW_MS;
        for key in BucketKey::of_request(window, request.user) {
            self.bucket(key).settle(request.max_tokens, request.actual);
        }
        // All spend counts as unrecorded, until `finish` subtracts what the global quota state has recorded.
        self.metrics.unrecorded += i128::from(request.actual);
        if window == self.scenario.measured_window() {
            let region = request.node % REGIONS;
            self.metrics.spent[region] += request.actual;
        }
    }

    /// Counts a Raft log entry that a global or regional quota state has applied. An entry can have batches from
    /// several nodes, and each item of a batch requests or updates one lease.
    fn count_entry(&mut self, now_ms: u64, log: LogId, command: &Command, outcome: &Outcome) {
        let mut items = ItemCounts::default();
        if let (Command::Batches(batches), Outcome::Answers(responses)) = (command, outcome) {
            for (batch, response) in batches.iter().zip(responses) {
                for (item, item_response) in batch.items.iter().zip(&response.items) {
                    items.count(item);
                    if self.track_organisation(log, item, item_response) {
                        items.organisation += 1;
                    }
                }
            }
        }

        let Some(phase) = self.phase(now_ms) else { return };
        phase.items.add(items);
        // Ticks only advance the clock, so they are not overhead of leases.
        if log == GLOBAL && *command != Command::Tick {
            phase.entries += 1;
            phase.bytes += encode_command(command).map_or(0, |bytes| bytes.len() as u64);
        }
    }

    /// Remembers new leases of the organisation's bucket. Returns whether the item is for that bucket. The ID of a new
    /// lease is in `item_response`.
    fn track_organisation(&mut self, log: LogId, item: &Item, item_response: &ItemResponse) -> bool {
        match &item.target {
            // The item updates an existing lease.
            Target::Lease(id) | Target::Share { lease: id, .. } => {
                self.organisation_leases.contains(&Lease { log, id: *id })
            }
            // The item requests a new lease.
            Target::Current(name) | Target::Next(name) | Target::Ahead { bucket: name, .. } => {
                let is_organisation = name.budget == self.organisation;
                if is_organisation && let ItemResponse::Lease(state) = item_response {
                    self.organisation_leases.insert(Lease { log, id: state.lease });
                }
                is_organisation
            }
        }
    }

    /// Completes the metrics once all requests have ended and been reported.
    pub(super) fn finish(mut self, world: &World) -> Metrics {
        let window = self.scenario.measured_window();
        let start_ms = window * WINDOW_MS;
        let end_ms = start_ms + WINDOW_MS;
        let tail_since_ms = self.tail_since_ms.unwrap_or(end_ms);
        self.metrics.steady.length_ms = tail_since_ms - start_ms;
        self.metrics.tail.length_ms = end_ms - tail_since_ms;

        self.metrics.organisation = self.bucket(BucketKey { window, user: None }).unused();
        for (key, bucket) in &self.buckets {
            if key.window == window && key.user.is_some() && bucket.was_refused() {
                self.metrics.users.push(bucket.unused());
            }
        }

        // The rows are the quota state's record of usage. A new cursor without a limit reads all of them.
        for entry in world.global().rows().entries(&mut Cursor::default(), usize::MAX) {
            self.metrics.unrecorded -= i128::from(entry.row.usage.total);
        }
        self.metrics
    }

    /// Returns a bucket's usage, and creates it on first use.
    fn bucket(&mut self, key: BucketKey) -> &mut BucketUsage {
        let limit = if key.user.is_some() { self.scenario.user_limit() } else { self.scenario.limit() };
        self.buckets.entry(key).or_insert_with(|| BucketUsage::new(limit))
    }

    /// The phase that contains `at_ms`, or `None` outside the measured window.
    fn phase(&mut self, at_ms: u64) -> Option<&mut Phase> {
        if at_ms / WINDOW_MS != self.scenario.measured_window() {
            return None;
        }
        let is_tail = self.tail_since_ms.is_some_and(|since_ms| since_ms <= at_ms);
        Some(if is_tail { &mut self.metrics.tail } else { &mut self.metrics.steady })
    }
}
