//! Updates the ground truth from applied commands: each lease's bucket, the limits in force, and the forgotten
//! sessions.

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId};
use tollgate_ratelimit::quota_state::command::{Adjustment, Batch, BucketAdjustment, Command, Target};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, BatchVerdict, ItemResponse, Outcome};
use tollgate_ratelimit::wallet::Terms;
use tollgate_ratelimit::window::Window;

use super::ground_truth::LeaseOrigin;
use super::world::World;

impl World {
    pub(super) fn observe(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::Batches(batches), Outcome::Answers(responses)) => {
                for (batch, response) in batches.iter().zip(responses) {
                    self.observe_leases(batch, response);
                }
            }
            (Command::SetBudget(budget), Outcome::BudgetSet { budget: id }) => {
                self.observe_budget(*id, budget);
            }
            (Command::OpenSession { node, .. }, Outcome::SessionOpened { session, .. }) => {
                let index = self.nodes.iter().position(|candidate| candidate.id == *node);
                self.holders.insert(*session, index.expect("only nodes open sessions"));
            }
            (Command::ForgetNode { node }, Outcome::Done) => {
                let of_node = self.holders.iter().filter(|(_, holder)| self.nodes[**holder].id == *node);
                let sessions: Vec<_> = of_node.map(|(session, _)| *session).collect();
                self.truth.lost.extend(sessions.iter().copied());
                self.truth.forgotten.extend(sessions);
            }
            (Command::DeleteBudget { .. }, Outcome::Done) => {
                let kept: std::collections::BTreeSet<_> =
                    self.cluster.quota_state.budgets().map(|(id, _)| id).collect();
                let gone = self.truth.budgets.keys().filter(|id| !kept.contains(id)).copied();
                self.truth.deleted.extend(gone);
            }
            (Command::Adjust(adjustment), Outcome::Done) => self.observe_adjustment(adjustment),
            (Command::Job(command), Outcome::Done) => self.observe_job(command),
            _ => {}
        }
    }

    fn observe_adjustment(&mut self, adjustment: &Adjustment) {
        if !self.truth.adjustment_ids.insert(adjustment.id.clone()) {
            return;
        }
        let quota_state = &self.cluster.quota_state;
        for BucketAdjustment { bucket, window, amount } in &adjustment.buckets {
            let budget = quota_state.budgets().find(|(id, _)| *id == bucket.budget);
            let current = budget.and_then(|(_, budget)| budget.window.span_at(quota_state.now()));
            let Some(start) = window.or(current.map(|span| span.start)) else { continue };
            let bucket = (bucket.clone(), start);
            *self.truth.credits.entry(bucket.clone()).or_default() += u64::try_from(*amount).unwrap_or(0);
            *self.truth.adjusted.entry(bucket).or_default() += amount;
        }
        for (key, change) in &adjustment.rows {
            let sum = self.truth.corrections.entry(RowKey { hour: 0, ..key.clone() }).or_default();
            sum.output += change.output;
            sum.total += change.total;
            sum.cost_nano_usd += change.cost_nano_usd;
        }
    }

    fn observe_leases(&mut self, batch: &Batch, response: &BatchResponse) {
        self.stats.batches += 1;
        self.stats.items += batch.items.len() as u64;
        if response.verdict == BatchVerdict::Applied {
            self.truth.applied.insert(batch.session, batch.sequence);
        }
        for (item, item_response) in batch.items.iter().zip(&response.items) {
            let (Target::Current(bucket) | Target::Next(bucket), ItemResponse::Lease(state)) =
                (&item.target, item_response)
            else {
                continue;
            };
            let origin = LeaseOrigin { bucket: bucket.clone(), window: state.window, session: batch.session };
            self.truth.leases.entry(state.lease).or_insert(origin);
        }
    }

    fn observe_budget(&mut self, id: BudgetId, budget: &Budget) {
        let now = self.cluster.quota_state.now();
        let burst = match &budget.window {
            Window::Rolling(rolling) => rolling.burst,
            Window::Fixed(_) | Window::Lifetime => 0,
        };
        self.truth.budgets.entry(id).or_insert_with(|| budget.clone());
        if budget.is_retired() {
            self.truth.missing.insert(id);
        } else {
            self.truth.missing.remove(&id);
        }
        self.truth.limits.entry(id).or_default().push((now, budget.limit, burst));
    }

    /// The current terms of each budget, in the plan's order.
    pub(super) fn terms(&self) -> Vec<Option<(BudgetId, Terms)>> {
        let known = self.plan.config.budgets.iter().map(|planned| {
            let (id, budget) = self.cluster.quota_state.budget(&planned.name)?;
            let terms = Terms::of(budget);
            Some((id, terms))
        });
        known.collect()
    }

    /// The bucket that pays for `user` in the budget at index `number` of the plan.
    pub(super) fn bucket(&self, number: usize, id: BudgetId, user: u64) -> BucketName {
        BucketName { budget: id, key: super::config::SimConfig::key(&self.plan.config.budgets[number], user) }
    }
}
