//! Executes the plan's actions: client requests, faults and operator commands.

use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::window::Window;

use super::adjustments::TargetWindow;
use super::lifecycle::Death;
use super::node::ProcessState;
use super::plan::ActionKind;
use super::world::{Event, World};
use crate::properties::Violation;

impl World {
    /// Executes one action.
    pub(super) fn execute(&mut self, kind: ActionKind) -> Result<(), Violation> {
        if !matches!(kind, ActionKind::Request(_)) {
            self.log(|| format!("{kind:?}"));
        }
        match kind {
            ActionKind::Request(request) => self.request(request),
            ActionKind::Job(job) => self.start_job(job),
            ActionKind::Kill(node, down) => self.die(node, Death::Killed, down),
            ActionKind::PowerLoss(node, down) => self.die(node, Death::PowerLost, down),
            ActionKind::Suspend(node, for_ms) => self.nodes[node].suspended_until = self.now_ms + for_ms,
            ActionKind::SlowDisk(node, flush_ms) => self.nodes[node].flush_ms = flush_ms,
            ActionKind::CutOff(node, for_ms) => self.nodes[node].cut_off_until = self.now_ms + for_ms,
            ActionKind::Drain(node) => self.drain(node),
            ActionKind::Forget(node) => self.forget(node),
            ActionKind::ForgetLive(node, for_ms) => {
                self.nodes[node].cut_off_until = self.now_ms + for_ms;
                self.forget(node);
            }
            ActionKind::NewLeader(gap_ms, skew_ms) => return self.depose(gap_ms, skew_ms),
            ActionKind::SetLimit(number, percent) => self.set_limit(number, percent),
            ActionKind::RecreateBudget(number, gap_ms) => {
                let budget = self.plan.config.budgets[number].clone();
                self.truth.recreated.extend(self.cluster.quota_state.budget(&budget.name).map(|(id, _)| id));
                self.operator_command(Command::DeleteBudget { name: budget.name.clone() });
                let recreate = Event::OperatorCommand(Command::SetBudget(Box::new(budget)));
                self.queue.push(self.now_ms + gap_ms, recreate);
            }
            ActionKind::OmitBudget(number, gap_ms) => self.omit_budget(number, gap_ms),
            ActionKind::Credit(number, user, percent) => {
                self.credit(number, user, percent, TargetWindow::Current);
            }
            ActionKind::LateCredit(number, user, percent) => {
                self.credit(number, user, percent, TargetWindow::Previous);
            }
            ActionKind::Correct(user, tokens) => self.correct(user, tokens),
            ActionKind::RepeatAdjustment => self.repeat_adjustment(),
            ActionKind::RestoreFollower => return self.cluster.restore_follower(),
        }
        Ok(())
    }

    /// Removes a budget from the configuration for `gap_ms`, during which the leader reconciles the quota state twice.
    fn omit_budget(&mut self, number: usize, gap_ms: u64) {
        self.reconcile_without(number);
        self.queue.push(self.now_ms + gap_ms / 2, Event::ReconcileWithout(number));
        let recreate = Command::SetBudget(Box::new(self.plan.config.budgets[number].clone()));
        self.queue.push(self.now_ms + gap_ms, Event::OperatorCommand(recreate));
    }

    /// Reconciles the quota state with a configuration that lacks budget `number`.
    pub(super) fn reconcile_without(&mut self, number: usize) {
        let budget = &self.plan.config.budgets[number];
        let known = self.cluster.quota_state.budgets().map(|(_, known)| known);
        let wanted =
            known.filter(|known| !known.is_retired() && known.name != budget.name).cloned().collect();
        for command in self.cluster.quota_state.reconcile(wanted, self.cluster.quota_state.now()) {
            self.operator_command(command);
        }
    }

    /// Proposes an operator's command. Without a leader the command fails and is not retried.
    pub(super) fn operator_command(&mut self, command: Command) {
        if self.cluster.has_leader {
            self.propose(command, Vec::new());
        }
    }

    pub(super) fn drain(&mut self, node: usize) {
        let now = self.nodes[node].clock(self.now_ms);
        let ProcessState::Serving(serving) = &mut self.nodes[node].process else { return };
        serving.is_draining = true;
        let results = serving.wallet.clone().drain(now);
        for waiter in results {
            if let Some(request) = self.nodes[node].waiting.remove(&waiter.ticket) {
                self.finish_admission(node, request, waiter.result);
            }
        }
    }

    /// Forgets a node, but only if it is down or unreachable.
    fn forget(&mut self, node: usize) {
        let host = &self.nodes[node];
        if matches!(host.process, ProcessState::Down) || host.cut_off_until > self.now_ms {
            let node = host.id;
            self.operator_command(Command::ForgetNode { node });
        }
    }

    fn set_limit(&mut self, number: usize, percent: u64) {
        let planned = &self.plan.config.budgets[number];
        let change = |amount: u64| (amount * percent / 100).max(1);
        let mut budget = Budget { limit: change(planned.limit), ..planned.clone() };
        if let Window::Rolling(rolling) = &mut budget.window {
            rolling.burst = change(rolling.burst);
        }
        self.operator_command(Command::SetBudget(Box::new(budget)));
    }

    /// Ends all faults: removes partitions, resumes suspended nodes and restarts stopped ones.
    pub(super) fn heal(&mut self) {
        self.healed = true;
        self.log(|| "all faults have ended".to_owned());
        for node in 0..self.nodes.len() {
            let host = &mut self.nodes[node];
            host.suspended_until = host.suspended_until.min(self.now_ms);
            host.cut_off_until = host.cut_off_until.min(self.now_ms);
            host.flush_ms = 0;
            if matches!(host.process, ProcessState::Down) {
                self.queue.push(self.now_ms + 1, Event::Start(node));
            }
        }
    }
}
