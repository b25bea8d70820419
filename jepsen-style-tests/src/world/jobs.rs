//! Batch jobs, which outlive a request. A job is reserved in the global quota state, and settled by whichever leader
//! sees it end. The commands for both steps are sent more than once, and may be lost when the leader changes.

use tollgate_ratelimit::quota_state::command::{Command, SessionId};
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};
use tollgate_ratelimit::window::Window;

use super::World;
use super::action::Job;
use super::cost::{amount, row};
use super::ground_truth::CreatedJob;
use super::log::GLOBAL;
use super::sent::{ExpectedRecord, SentRequest};
use super::spend::{Bucket, Session, Spent};

/// The delays after which a job's reservation is proposed, three times in all. A later copy is a retry, or arrives
/// after the job has been settled.
const PROPOSALS_MS: [u64; 3] = [0, 400, 3_000];
/// The ground truth files jobs under this session, which no node has.
const NO_SESSION: Session = Session { log: GLOBAL, id: SessionId(0) };
/// How long the receipt of a settled job is kept.
const RECEIPT_MS: u64 = 3_600_000;

impl World {
    /// Submits the commands that reserve the max cost of a job in all of its user's budgets.
    pub(super) fn start_job(&mut self, job: Job) {
        let mut portions = Vec::new();
        for budget in self.budget_terms() {
            let bucket = self.bucket_of(budget.index, budget.id, job.user);
            portions.push((bucket, amount(&budget.terms.unit, job.max_tokens)));
        }

        // The number of events scheduled so far is unique, because each job schedules more.
        let id = JobId(u128::from(self.events.pushed()).to_le_bytes());
        self.truth.jobs.insert(id, CreatedJob { job, ends_at_ms: None });
        // `task` tells a real node how to finish the job. The quota state does not read it.
        let command = Command::Job(Box::new(JobCommand::Reserve { id, portions, task: String::new() }));
        for delay_ms in PROPOSALS_MS {
            self.submit_later(delay_ms, command.clone());
        }
    }

    /// Records a job's spend in the ground truth, after the quota state has applied `command`. The provider runs a job
    /// once, so only the first `Reserve` has an effect.
    pub(super) fn observe_job(&mut self, command: &JobCommand) {
        let JobCommand::Reserve { id, .. } = command else { return };
        let Some(created) = self.truth.jobs.get_mut(id) else { return };
        if created.ends_at_ms.is_some() {
            return;
        }
        let job = created.job;
        created.ends_at_ms = Some(self.now_ms + job.duration_ms);

        for portion in &self.logs[&GLOBAL].quota_state.jobs().open[id].portions {
            let budget = &self.truth.budgets[&portion.bucket.budget];
            let leased = amount(&budget.unit, job.actual);
            // At settlement, a rolling bucket may have refilled already, and then gets no refund of the unused part.
            // `unjournaled` records that part as an amount that the quota state may or may not count.
            let unjournaled =
                if matches!(budget.window, Window::Rolling(_)) { portion.amount - leased } else { 0 };
            let bucket = Bucket { name: portion.bucket.clone(), start: portion.start };
            let spent = self.truth.spent.entry(bucket.clone()).or_default();
            spent.add(Spent { leased, unjournaled, ..Spent::default() });
            self.truth.touched.push(bucket);
        }

        // A job is in no journal, so its journal offset is 0.
        let mut sent = SentRequest::new(NO_SESSION, job.user, job.max_tokens, 0);
        sent.expected = ExpectedRecord::Cost(job.actual);
        self.truth.requests.push(sent);
    }

    /// Proposes the settlement of each job that has ended. The leader does so twice, like a node that retries.
    pub(super) fn settle_jobs(&mut self) {
        let mut settlements = Vec::new();
        for (id, reserved) in &self.global().jobs().open {
            let CreatedJob { job, ends_at_ms } = self.truth.jobs[id];
            if ends_at_ms.is_none_or(|at_ms| at_ms > self.now_ms) {
                continue;
            }
            let units =
                reserved.portions.iter().map(|portion| &self.truth.budgets[&portion.bucket.budget].unit);
            settlements.push(JobCommand::Settle {
                id: *id,
                actual: units.map(|unit| amount(unit, job.actual)).collect(),
                rows: vec![(self.row_key(job.user), row(job.actual))],
                // The text of the receipt, which the simulator does not need, and its lifetime.
                receipt: (String::new(), RECEIPT_MS),
            });
        }

        for settlement in settlements {
            let command = Command::Job(Box::new(settlement));
            self.propose(GLOBAL, command.clone());
            self.propose(GLOBAL, command);
        }
    }
}
