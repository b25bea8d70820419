//! The leader's task that settles jobs, whether or not their clients poll.
//!
//! It asks the provider about each open job, less often as the job gets older. A job whose outcome will never be known
//! is *given up*, which charges its whole reservation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};

use super::results::Polled;
use super::{Job, JobKind, background, unparsed};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;

/// A job is polled again after a quarter of its age, within these limits.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(30);
const MAX_CONCURRENT_POLLS: usize = 32;
/// A job without an ID is given up after this time, which is longer than the timeout of its creation.
const START_TIMEOUT: Duration = Duration::from_mins(5);
/// Errors are tolerated silently up to this age, because a provider may not find an object that it has just created.
const MIN_MISSING_AGE: Duration = Duration::from_mins(1);
/// Batches expire after 24 hours, and Gemini's after 48. The rest is time for an operator to repair a backend.
const MAX_BATCH_AGE: Duration = Duration::from_hours(7 * 24);

/// Where an open job is in its cycle of polls.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextPoll {
    DueAt(Instant),
    InProgress,
}

/// A job whose poll is due.
enum Due {
    /// The job and its age.
    Parsed(Box<Job>, Duration),
    /// The job's task cannot be parsed. `settlement` gives it up.
    Unparsed { id: JobId, age: Duration, settlement: JobCommand },
}

/// Runs until the node stops.
pub async fn run(gateway: Arc<Gateway>) {
    let mut schedule: BTreeMap<JobId, NextPoll> = BTreeMap::new();
    let mut polls = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(MIN_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some((id, next)) = polls.next() => {
                schedule.insert(id, NextPoll::DueAt(next));
            }
            _ = ticks.tick() => if gateway.member.node.is_leader() {
                let due = take_due(&gateway, &mut schedule, MAX_CONCURRENT_POLLS - polls.len());
                polls.extend(due.into_iter().map(|due| poll(&gateway, due)));
            }
        }
    }
}

/// Returns up to `max` jobs. Those that have been due longest come first, so that none starves.
fn take_due(gateway: &Arc<Gateway>, schedule: &mut BTreeMap<JobId, NextPoll>, max: usize) -> Vec<Due> {
    gateway.member.node.replica().with_state(|state| {
        let quota_state = state.quota();
        let now = Instant::now();
        let open = &quota_state.jobs().open;
        // Forget the jobs that are no longer open, unless a poll of them is still running.
        schedule.retain(|id, next| *next == NextPoll::InProgress || open.contains_key(id));

        let mut due = Vec::new();
        for (id, job) in open {
            // A new job is due at once.
            let next = *schedule.entry(*id).or_insert(NextPoll::DueAt(now));
            if let NextPoll::DueAt(at) = next
                && at <= now
            {
                due.push((at, *id, job));
            }
        }
        due.sort_unstable_by_key(|(at, id, _)| (*at, *id));

        let mut started = Vec::new();
        for (_, id, stored) in due.into_iter().take(max) {
            schedule.insert(id, NextPoll::InProgress);
            let age = Duration::from_millis(quota_state.now().since(stored.at));
            started.push(match Job::stored(gateway, id, &stored.task) {
                Some(job) => Due::Parsed(Box::new(job), age),
                None => Due::Unparsed { id, age, settlement: unparsed::settlement(quota_state, id, stored) },
            });
        }
        started
    })
}

/// Polls a job, and returns when it is due again.
async fn poll(gateway: &Gateway, due: Due) -> (JobId, Instant) {
    match due {
        Due::Parsed(job, age) => {
            settle_or_give_up(&job, age).await;
            (job.id, Instant::now() + (age / 4).clamp(MIN_INTERVAL, MAX_INTERVAL))
        }
        Due::Unparsed { id, age, settlement } => {
            // Until then, a leader with a newer release may still settle it with its real usage.
            if age > MAX_BATCH_AGE {
                tracing::warn!(
                    "charging the whole reservation of a batch or a background response: it cannot be parsed"
                );
                let _retried_at_the_next_poll = super::write(gateway, settlement).await;
            } else {
                tracing::warn!("cannot poll a batch or a background response: this release cannot parse it");
            }
            (id, Instant::now() + MAX_INTERVAL)
        }
    }
}

/// Settles the job if it has ended, or gives it up if it never will.
async fn settle_or_give_up(job: &Job, age: Duration) {
    let max_age = if job.task.kind == JobKind::Batch { MAX_BATCH_AGE } else { background::MAX_DURATION };
    // The reason to give the job up, or `None` if it is settled or may still end.
    let reason = match job.settle_if_ended().await {
        Ok(Polled::Settled) => None,
        Ok(Polled::Running) if job.task.id.is_none() => {
            (age > START_TIMEOUT).then(|| "its node did not record the provider's ID".to_owned())
        }
        Ok(Polled::Running) => (age > max_age).then(|| "it has not ended".to_owned()),
        Err(Refusal::Upstream { status: StatusCode::NOT_FOUND, .. }) if age > MIN_MISSING_AGE => {
            Some("the provider no longer has it".to_owned())
        }
        Err(error) => {
            if age > MIN_MISSING_AGE {
                tracing::warn!(consumer = %job.task.consumer, "cannot poll a batch or a background response: {error}");
            }
            (age > max_age).then(|| error.to_string())
        }
    };
    if let Some(reason) = reason {
        let _retried_at_the_next_poll = job.give_up(&reason).await;
    }
}
