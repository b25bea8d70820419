//! Updates the ground truth from the commands that quota states apply: leases, reported rows, limits, adjustments,
//! jobs, and sessions that are forgotten or inactive. The *ground truth* is the simulator's independent record of a
//! run, against which the checks compare the quota states.
//!
//! Also notes which *account* (a node's wallet and journal for one Raft log) holds each new session.

use std::collections::BTreeSet;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::command::{
    Adjustment, Batch, BucketAdjustment, Command, Item, NodeId, Target,
};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse, Outcome};
use tollgate_ratelimit::window::Window;

use super::World;
use super::config::Detail;
use super::ground_truth::LimitChange;
use super::log::{GLOBAL, LogId};
use super::spend::{Bucket, Lease, LeaseOrigin, Session};

impl World {
    /// Records the effect of a command that the quota state of `log` has just applied.
    pub(super) fn observe(&mut self, log: LogId, command: &Command, outcome: &Outcome) {
        if self.config.detail == Detail::Full {
            self.observe_fenced(log);
        }
        match (command, outcome) {
            (Command::Batches(batches), Outcome::Answers(responses)) => {
                for (batch, response) in batches.iter().zip(responses) {
                    self.observe_batch(log, batch, response);
                }
            }
            (Command::OpenSession { node, .. }, Outcome::SessionOpened { session, .. }) => {
                let index = self.nodes.iter().position(|candidate| candidate.id == *node);
                let account = index.and_then(|index| self.find_account(index, log));
                self.log_mut(log).holders.insert(*session, account.expect("only accounts open sessions"));
            }
            (Command::ForgetNode { node }, Outcome::Done) => self.observe_forgotten(log, *node),
            (Command::WriteOff { .. }, Outcome::Done) => self.stats.write_offs += 1,
            (_, Outcome::BudgetSet { budget }) => self.observe_budget(*budget),
            (Command::DeleteBudget { .. }, Outcome::Done) => self.observe_deleted_budgets(),
            (Command::Adjust(adjustment), Outcome::Done) => self.observe_adjustment(adjustment),
            (Command::Job(command), Outcome::Done) => self.observe_job(command),
            _ => {}
        }
    }

    /// Records the rows and leases of a wallet's batch. Each item of the batch requests or reports on one lease, and
    /// has one entry in the response.
    fn observe_batch(&mut self, log: LogId, batch: &Batch, response: &BatchResponse) {
        self.stats.batches += 1;
        self.stats.items += batch.items.len() as u64;
        let session = Session { log, id: batch.session };
        if response.verdict == BatchVerdict::Applied {
            let last_applied = self.truth.applied.entry(session).or_default();
            // A resent batch is also answered with `Applied`, but its rows count only once.
            if batch.sequence > *last_applied {
                *last_applied = batch.sequence;
                self.truth.reported_requests += batch.rows.iter().map(|(_, row)| row.requests).sum::<u64>();
            }
        }

        for (item, item_response) in batch.items.iter().zip(&response.items) {
            self.observe_rolling_lease(log, item, item_response);
            let ItemResponse::Lease(state) = item_response else { continue };
            // Only a request for a new lease names its bucket.
            let (Target::Current(name) | Target::Next(name) | Target::Ahead { bucket: name, .. }) =
                &item.target
            else {
                continue;
            };
            let origin = LeaseOrigin { name: name.clone(), window: state.window, session };
            self.truth.leases.entry(Lease { log, id: state.lease }).or_insert(origin);
        }
    }

    /// Tracks, for each lease on a rolling bucket, whether it is a share and how much the quota state would count as
    /// spent if the lease were forfeited.
    fn observe_rolling_lease(&mut self, log: LogId, item: &Item, response: &ItemResponse) {
        let leases = &mut self.truth.rolling_leases;
        match (&item.target, response) {
            // A request for a lease in the current window. Tracking starts here.
            (Target::Current(name), ItemResponse::Lease(state)) => {
                let budget = self.truth.budgets.get(&name.budget);
                if budget.is_some_and(|budget| matches!(budget.window, Window::Rolling(_))) {
                    leases.entry(Lease { log, id: state.lease }).or_default().counted = state.granted;
                }
            }
            // Any other item. `wanted` is the size of the share that it asks for, or 0 for an ordinary lease.
            (target, ItemResponse::Lease(state)) => {
                if let Some(lease) = leases.get_mut(&Lease { log, id: state.lease }) {
                    lease.is_share |= target.wanted() > 0;
                    lease.counted = state.granted.saturating_sub(item.returned);
                }
            }
            (Target::Lease(id) | Target::Share { lease: id, .. }, ItemResponse::Closed) => {
                leases.remove(&Lease { log, id: *id });
            }
            _ => {}
        }
    }

    /// Records the sessions that the quota state has declared inactive (fenced), which makes them forfeit their leases
    /// on rolling buckets. Data format 3, in which `rules` is `None`, has no such forfeits, so nothing is recorded.
    fn observe_fenced(&mut self, log: LogId) {
        let quota_state = &self.logs[&log].quota_state;
        if quota_state.rules().is_none() {
            return;
        }
        for (id, .., is_inactive) in quota_state.sessions() {
            if is_inactive {
                self.truth.fenced.insert(Session { log, id });
            }
        }
    }

    /// Records the amounts that an operator is about to return: the forfeits of one budget, or of all.
    pub(super) fn observe_return_of_forfeits(&mut self, budget: Option<BudgetId>) {
        for view in self.logs[&GLOBAL].quota_state.buckets() {
            let is_selected = budget.is_none_or(|budget| budget == view.name.budget);
            if is_selected && view.forfeited > 0 {
                let bucket = Bucket { name: view.name, start: view.window.start };
                *self.truth.returned.entry(bucket).or_default() += view.forfeited;
                self.stats.returned_forfeits += 1;
            }
        }
    }

    /// Records that a node's sessions with a log will never report again.
    pub(super) fn observe_forgotten(&mut self, log: LogId, node: NodeId) {
        for (&id, &account) in &self.logs[&log].holders {
            if self.nodes[self.accounts[account].node].id == node {
                self.truth.forget(Session { log, id });
            }
        }
    }

    /// Records a budget's new limit, and whether the budget is retired, which means removed from the configuration.
    fn observe_budget(&mut self, id: BudgetId) {
        let budget = self.global().budget_by_id(id).expect("the budget was just set");
        let budget = self.with_override(id, budget);
        let burst = match &budget.window {
            Window::Rolling(rolling) => rolling.burst,
            Window::Fixed(_) | Window::Lifetime => 0,
        };
        let change = LimitChange { at: self.global().now(), limit: budget.limit, burst };
        self.truth.limits.entry(id).or_default().push(change);

        if budget.is_retired() {
            self.truth.missing.insert(id);
        } else {
            self.truth.missing.remove(&id);
        }
        self.truth.budgets.entry(id).or_insert(budget);
    }

    /// Records every budget that the global quota state no longer has.
    fn observe_deleted_budgets(&mut self) {
        let existing: BTreeSet<BudgetId> = self.global().budgets().map(|(id, _)| id).collect();
        let gone = self.truth.budgets.keys().filter(|id| !existing.contains(id));
        self.truth.deleted.extend(gone);
    }

    /// Records an operator's credits, debits and row corrections. A repeated id is ignored, as in the quota state.
    fn observe_adjustment(&mut self, adjustment: &Adjustment) {
        let is_new = self.truth.adjustment_ids.insert(adjustment.id.clone());
        if !is_new {
            return;
        }

        let global = &self.logs[&GLOBAL].quota_state;
        for BucketAdjustment { bucket: name, window, amount } in &adjustment.buckets {
            let budget = global.budgets().find(|(id, _)| *id == name.budget);
            let current = budget.and_then(|(_, budget)| budget.window.span_at(global.now()));
            let Some(start) = window.or(current.map(|span| span.start)) else { continue };
            let bucket = Bucket { name: name.clone(), start };
            // `credits` ignores debits, which are negative. `adjusted` includes them.
            *self.truth.credits.entry(bucket.clone()).or_default() += u64::try_from(*amount).unwrap_or(0);
            *self.truth.adjusted.entry(bucket).or_default() += amount;
        }
        for (key, change) in &adjustment.rows {
            // Setting the hour to 0 sums the corrections of all hours.
            let sum = self.truth.corrections.entry(RowKey { hour: 0, ..key.clone() }).or_default();
            sum.output += change.output;
            sum.total += change.total;
            sum.cost_nano_usd += change.cost_nano_usd;
        }
    }
}
