//! Reserves and settles *jobs*: batches and background responses, which end long after their request. A job's
//! reservation is in the replicated quota state, so it outlives the node that made it and the budget's window.
//!
//! ```text
//!  any node: reserve ─▶ create at the provider ─▶ record the ID
//!  leader:   poll ─▶ read the results ─▶ one log entry refunds, writes the rows and marks the job
//! ```
//!
//! The quota state stores each job's details as opaque JSON text: a `Task` while the job is open, and a `Receipt` once
//! it is settled. A job's *owner* is the consumer or team that may see its batch or response.

pub(crate) mod background;
pub mod deletion;
pub mod lines;
pub mod poller;
pub(crate) mod results;
pub mod submission;
mod unparsed;
pub mod unreserved;

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tollgate_api::endpoint::Endpoint;
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_cluster::wallet::clock;
use tollgate_history::owner::Owner;
use tollgate_identity::share::is_fair_share;
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};
use tollgate_ratelimit::quota_state::limits::MAX_OPEN_JOBS;
use tollgate_ratelimit::quota_state::outcome::Rejected;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::{Command, Outcome, Row};
use tollgate_telemetry::context::RequestContext;

use crate::billing::job::{JobCharges, JobCost, JobUsage};
use crate::detach::detach;
use crate::quota::wait::Wait;
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;
use crate::state::gateway::Gateway;

/// Long enough for a leader election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long a settled batch is listed. Providers keep its results for 29 or 30 days.
const BATCH_RECEIPT_MS: u64 = 30 * 86_400_000;
/// How long the quota state remembers any other settled job. That only has to outlast a delayed command for the job.
const RECEIPT_MS: u64 = 3_600_000;

/// A job as it is stored in the quota state. New fields must be optional, so that stored tasks can still be read.
/// `owner` must stay first, because [`tasks_of`] finds an owner's tasks by the start of their JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Task {
    owner: String,
    /// The gateway's ID of the batch or response. `None` until the provider has created it.
    pub(crate) id: Option<String>,
    pub(crate) kind: JobKind,
    /// The path of the endpoint that the job's requests call.
    endpoint: String,
    route: String,
    consumer: String,
    api_key: Option<String>,
    charges: JobCharges,
    /// The age at which a background response was last known to wait in the provider's queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    queued_ms: Option<u64>,
}

/// Whether a job is a batch or a background response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JobKind {
    Batch,
    Response,
}

/// What the quota state keeps of a settled batch. Its fields are a subset of `Task`'s, so a task's JSON can be parsed
/// as a receipt too.
#[derive(Serialize, Deserialize)]
struct Receipt {
    owner: String,
    id: Option<String>,
}

/// Why a job was not reserved.
pub(crate) enum ReserveError {
    Refused(Refusal),
    /// The cluster did not respond, and may still apply the reservation.
    Unknown,
}

/// A job that this node proposes or settles.
#[derive(Clone)]
pub struct Job {
    gateway: Arc<Gateway>,
    id: JobId,
    pub(crate) task: Task,
}

/// What a job is, and who may see it.
#[derive(Clone, Copy)]
pub(crate) struct JobSpec {
    pub(crate) kind: JobKind,
    pub(crate) endpoint: Endpoint,
    pub(crate) owner: Option<Owner>,
}

impl Job {
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        JobSpec { kind, endpoint, owner }: JobSpec,
        cost: &JobCost,
        request: &RequestContext,
    ) -> Self {
        let task = Task {
            owner: owner.map_or_default(Owner::to_hex),
            id: None,
            kind,
            endpoint: endpoint.path().to_owned(),
            route: request.rule.as_ref().map_or_default(|rule| rule.route.to_string()),
            consumer: request.consumer.as_ref().map_or_default(|consumer| consumer.name().to_owned()),
            api_key: request.api_key.as_deref().map(str::to_owned),
            charges: cost.charges(),
            queued_ms: None,
        };
        Self { gateway: Arc::clone(gateway), id: JobId(rand::random()), task }
    }

    /// Reserves `cost`, and waits up to `max_wait` for nodes and regions to return their leases.
    pub(crate) async fn reserve(
        &mut self,
        cost: &mut JobCost,
        max_wait: Duration,
    ) -> Result<(), ReserveError> {
        let wait = Wait::start();
        if !self.has_fair_share() {
            return Err(ReserveError::Refused(Unavailable::JobShare.into()));
        }
        loop {
            // `use_alternative` below changes `cost`, so the charges are derived again in each round.
            self.task.charges = cost.charges();
            let command =
                JobCommand::Reserve { id: self.id, portions: cost.portions(), task: encode(&self.task) };
            let refusal = match self.write(command).await.ok_or(ReserveError::Unknown)? {
                Ok(()) => return Ok(()),
                // `portion` is the index of the budget that cannot pay.
                Err(Rejected::Unfunded { portion, is_leased }) => {
                    // Quota that is leased to nodes or regions may come back. `pause` sleeps before the next try, and
                    // returns `false` once `max_wait` has passed.
                    if is_leased && wait.pause(max_wait).await {
                        continue;
                    }
                    // Another budget may be allowed to pay in its place.
                    if cost.use_alternative(portion as usize) {
                        continue;
                    }
                    cost.refusal(&self.gateway.member, portion as usize, is_leased.then_some(max_wait))
                }
                Err(Rejected::Full { .. }) => Unavailable::JobLimit.into(),
                Err(rejected) => {
                    tracing::warn!("cannot reserve a batch or a background response: {rejected}");
                    Unavailable::Rejected.into()
                }
            };
            return Err(ReserveError::Refused(refusal.into()));
        }
    }

    /// Whether the consumer may have another open job. The cluster limits the number of open jobs, and one consumer
    /// must not take them all. A job without an owner is exempt, because it only charges past usage and is settled at
    /// once (see `unreserved`).
    fn has_fair_share(&self) -> bool {
        if self.task.owner.is_empty() {
            return true;
        }
        // This is how the consumer appears in a task's JSON, so tasks can be searched without parsing them.
        let consumer_json = format!(r#","consumer":{},"#, encode(&self.task.consumer));
        self.gateway.member.node.replica().with_state(|state| {
            let open = &state.quota().jobs().open;
            has_room(open.values().map(|job| &*job.task), &consumer_json, MAX_OPEN_JOBS)
        })
    }

    /// Records the ID of the batch or response that the provider has created. From then on, the leader polls the job.
    pub(crate) async fn start(mut self, id: String) {
        self.task.id = Some(id);
        let command = JobCommand::Update { id: self.id, task: encode(&self.task) };
        self.commit(command).await;
    }

    /// Records that the provider has not started the job yet, so that the time so far is not charged. If the write
    /// fails, it is not retried, and the stored job still counts that time.
    pub(crate) async fn record_queued(&mut self) {
        self.task.queued_ms = Some(self.age_ms());
        let _otherwise_it_is_charged =
            self.write(JobCommand::Update { id: self.id, task: encode(&self.task) }).await;
    }

    /// The time since the reservation, or 0 if the job is not open.
    fn age_ms(&self) -> u64 {
        self.gateway.member.node.replica().with_state(|state| {
            // The quota state's clock advances only when it applies a command, so use this node's clock if that is
            // later.
            let now = state.quota().now().max(Timestamp(tollgate_runtime::clock::unix_ms()));
            state.quota().jobs().open.get(&self.id).map_or(0, |job| now.since(job.at))
        })
    }

    /// Ends a job that the provider never ran.
    pub(crate) async fn release(self) {
        let command = self.settlement(&self.task.charges.nothing());
        self.commit(command).await;
    }

    /// Writes a command, and keeps trying in the background if the cluster does not respond.
    async fn commit(self, command: JobCommand) {
        if self.write(command.clone()).await.is_none() {
            detach(async move {
                while self.write(command.clone()).await.is_none() {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            });
        }
    }

    /// The command that charges the job's usage and ends its reservation.
    fn settlement(&self, JobUsage { actual, rows, .. }: &JobUsage) -> JobCommand {
        let Task { owner, id, kind, .. } = self.task.clone();
        // A receipt is a text and the time to keep it. Only a batch needs the text, to stay in its owner's list of
        // batches.
        let is_listed = kind == JobKind::Batch && id.is_some();
        let receipt = if is_listed {
            (encode(&Receipt { owner, id }), BATCH_RECEIPT_MS)
        } else {
            (String::new(), RECEIPT_MS)
        };
        let is_used = |row: &Row| row.requests > 0 || row.cost_nano_usd > 0 || row.usage.total > 0;
        let rows = rows.iter().filter(|(_, row)| is_used(row)).cloned().collect();
        JobCommand::Settle { id: self.id, actual: actual.clone(), rows, receipt }
    }

    async fn write(&self, command: JobCommand) -> Option<Result<(), Rejected>> {
        write(&self.gateway, command).await
    }
}

/// Proposes a command to the cluster. Returns `None` if the outcome is unknown.
async fn write(gateway: &Gateway, command: JobCommand) -> Option<Result<(), Rejected>> {
    let proposal = Proposal::Quota { at: clock::stamp(), commands: vec![Command::Job(Box::new(command))] };
    let forward = gateway.member.node.forward().clone();
    let write = async move { forward.write_idempotent(proposal, WRITE_TIMEOUT).await };
    // The outcome is unknown if the task was cancelled or the write failed.
    let written = gateway.member.runtime().spawn(write).await.ok()?.ok()?;
    // The proposal had one command, so it has one outcome.
    let Applied::Quota(mut outcomes) = written.applied else { return None };
    Some(if let Outcome::Rejected(rejected) = outcomes.pop()? { Err(rejected) } else { Ok(()) })
}

/// Whether all nodes can apply the commands of jobs.
pub(crate) fn are_supported(gateway: &Gateway) -> bool {
    gateway.member.node.replica().with_state(tollgate_cluster::state::State::supports_jobs)
}

/// Waits briefly until this node knows of the jobs that other nodes have just started.
pub async fn catch_up(gateway: &Gateway) {
    let forward = gateway.member.node.forward().clone();
    let timeout = gateway.admission_wait();
    let _may_be_partitioned =
        gateway.member.runtime().spawn(async move { forward.catch_up(timeout).await }).await;
}

/// An owner's jobs that are not settled. They are found by the start of their JSON, so that other owners' tasks need
/// not be parsed.
pub(crate) fn tasks_of(gateway: &Arc<Gateway>, owner: Owner) -> Vec<Job> {
    let prefix = owner_prefix(owner);
    gateway.member.node.replica().with_state(|state| {
        let own = state.quota().jobs().open.iter().filter(|(_, job)| job.task.starts_with(&prefix));
        own.filter_map(|(id, job)| Job::stored(gateway, *id, &job.task)).collect()
    })
}

/// The gateway's IDs of an owner's jobs, including the settled batches.
pub fn ids_of(gateway: &Gateway, owner: Owner) -> Vec<String> {
    let prefix = owner_prefix(owner);
    gateway.member.node.replica().with_state(|state| {
        let jobs = state.quota().jobs();
        let open = jobs.open.values().map(|job| &job.task);
        let own = open.chain(jobs.settled.values()).filter(|text| text.starts_with(&prefix));
        own.filter_map(|text| serde_json::from_str::<Receipt>(text).ok()?.id).collect()
    })
}

impl Job {
    /// Parses a job from the quota state. Returns `None` if `task` is not valid.
    fn stored(gateway: &Arc<Gateway>, id: JobId, task: &str) -> Option<Self> {
        Some(Self { gateway: Arc::clone(gateway), id, task: serde_json::from_str(task).ok()? })
    }
}

/// Whether a consumer may open another job, if the cluster allows `limit` jobs. `tasks` has the JSON of all open jobs,
/// and the consumer's are those that contain `consumer_json`. `is_fair_share` limits the jobs that it holds relative to
/// the number that stay free.
fn has_room<'a>(tasks: impl ExactSizeIterator<Item = &'a str>, consumer_json: &str, limit: usize) -> bool {
    // Both `used` and `held` include the new job.
    let used = tasks.len() + 1;
    let free = limit.saturating_sub(used);
    // If the consumer would be allowed to hold all open jobs, there is no need to count its own.
    if is_fair_share(used, free) {
        return true;
    }

    let mut held = 1;
    for _ in tasks.filter(|task| task.contains(consumer_json)) {
        held += 1;
        if !is_fair_share(held, free) {
            return false;
        }
    }
    true
}

/// The text that the JSON of each of the owner's tasks and receipts starts with.
fn owner_prefix(owner: Owner) -> String {
    format!(r#"{{"owner":"{}""#, owner.to_hex())
}

fn encode(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("tasks and receipts have only string keys")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch's task, copied from a data directory of release 0.3.0.
    const RELEASED_TASK: &str = include_str!("task-0.3.0.json");

    #[test]
    fn a_released_task_is_parsed_and_stored_unchanged() {
        let task: Task = serde_json::from_str(RELEASED_TASK).unwrap();
        assert_eq!(task.charges.everything().totals[0].usage.total, 104);
        assert_eq!(encode(&task), RELEASED_TASK.trim_end());
    }

    #[test]
    fn a_task_whose_row_is_an_array_is_parsed() {
        let mut stored: serde_json::Value = serde_json::from_str(RELEASED_TASK).unwrap();
        let row = &mut stored["charges"]["models"][0]["max"];
        *row = vec![row.take()].into();
        let task: Task = serde_json::from_value(stored).unwrap();
        assert_eq!(encode(&task), RELEASED_TASK.trim_end());
    }

    #[test]
    fn one_consumer_leaves_jobs_for_the_others() {
        let tasks = |a: usize, b: usize| [vec!["a"; a], vec!["b"; b]].concat().into_iter();
        assert!(has_room(tasks(69, 0), "a", 80));
        assert!(!has_room(tasks(70, 0), "a", 80), "7/8 of the limit");
        assert!(has_room(tasks(70, 7), "b", 80));
        assert!(!has_room(tasks(70, 8), "b", 80), "7/8 of the rest");
        assert!(has_room(tasks(70, 9), "c", 80), "the first job needs only room");
    }
}
