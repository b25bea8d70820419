//! Batches: jobs that are reserved in the quota state and settled by whichever leader sees them end. Their commands are
//! repeated, and lost with a leader.

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::quota_state::command::{Command, SessionId};
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};
use tollgate_ratelimit::window::Window;

use super::cost::{amount, row};
use super::ground_truth::{ExpectedRecord, SentRequest, Spent};
use super::plan::Job;
use super::world::{Event, World};

/// When a reservation is proposed. A later copy is a retry, or arrives after the job has been settled.
const PROPOSALS_MS: [u64; 3] = [0, 400, 3_000];

impl World {
    /// Reserves the max cost of a job in all of its user's budgets.
    pub(super) fn start_job(&mut self, job: Job) {
        let budgets =
            self.terms().into_iter().enumerate().filter_map(|(number, terms)| Some((number, terms?.0)));
        let part = |(number, id)| {
            (
                self.bucket(number, id, job.user),
                amount(&self.plan.config.budgets[number].unit, job.max_tokens),
            )
        };
        let parts = budgets.map(part).collect();
        let id = JobId(u128::from(self.queue.pushed()).to_le_bytes());
        let command = Command::Job(Box::new(JobCommand::Reserve { id, parts, task: String::new() }));
        self.truth.jobs.insert(id, (job, None));
        for delay_ms in PROPOSALS_MS {
            self.queue.push(self.now_ms + delay_ms, Event::OperatorCommand(command.clone()));
        }
    }

    /// The provider runs a job once, when it is first reserved.
    pub(super) fn observe_job(&mut self, command: &JobCommand) {
        let JobCommand::Reserve { id, .. } = command else { return };
        let Some((job, ends_at_ms @ None)) = self.truth.jobs.get_mut(id) else { return };
        let job = *job;
        *ends_at_ms = Some(self.now_ms + job.duration_ms);
        for part in &self.cluster.quota_state.jobs().open[id].parts {
            let budget = &self.truth.budgets[&part.bucket.budget];
            let bucket = (part.bucket.clone(), part.start);
            let leased = amount(&budget.unit, job.actual);
            // A rolling bucket is not refunded what it has refilled.
            let unjournaled =
                if matches!(budget.window, Window::Rolling(_)) { part.amount - leased } else { 0 };
            self.truth.spent.entry(bucket.clone()).or_default().add(Spent {
                leased,
                unjournaled,
                ..Spent::default()
            });
            self.truth.touched.push(bucket);
        }
        self.truth.requests.push(SentRequest {
            session: SessionId(0),
            key: RowKey { hour: 0, ..self.row_key(job.user) },
            expected: ExpectedRecord::Cost(job.actual),
            initial_tokens: job.max_tokens,
            extensions: Vec::new(),
            reserved_at: 0,
            is_spent: true,
            ended_at: Some(0),
            unspent: Vec::new(),
            excess: Vec::new(),
        });
    }

    /// Proposes the settlement of each job that has ended. The leader does so twice, like a node that retries.
    pub(super) fn settle_jobs(&mut self) {
        let ended = self.cluster.quota_state.jobs().open.iter().filter_map(|(id, reserved)| {
            let (job, ends_at_ms) = self.truth.jobs[id];
            let actual = reserved
                .parts
                .iter()
                .map(|part| amount(&self.truth.budgets[&part.bucket.budget].unit, job.actual));
            let rows = vec![(self.row_key(job.user), row(job.actual))];
            let receipt = (String::new(), 3_600_000);
            (ends_at_ms? <= self.now_ms).then(|| JobCommand::Settle {
                id: *id,
                actual: actual.collect(),
                rows,
                receipt,
            })
        });
        for command in ended.flat_map(|command| [command.clone(), command]).collect::<Vec<_>>() {
            self.operator_command(Command::Job(Box::new(command)));
        }
    }
}
