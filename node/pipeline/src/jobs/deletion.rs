//! Settles jobs before a deletion or a cancellation removes the only record of their usage.
//!
//! A *job* holds the reservation of a batch or a background response. An object's `Origin` is its owner, and the
//! provider account that stores it.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use tollgate_api::error::Malformed;

use super::background::{self, State};
use super::results::Polled;
use super::{Job, JobKind, catch_up, tasks_of};
use crate::refusal::Refusal;
use crate::state::objects::ids::Origin;
use crate::steps::send::account::AccountClient;

const CONCURRENT_POLLS: usize = 8;

/// Settles the jobs whose usage would be lost if the object at `path` were deleted. `path` has the provider's IDs.
pub async fn prepare(account: &AccountClient, origin: Origin, path: &[&str]) -> Result<(), Refusal> {
    match path {
        [collection @ ("responses" | "interactions"), id] => {
            settle_response(account, origin, collection, id).await
        }
        ["batches", id] | ["messages", "batches", id] => settle_batch(account, origin, id).await,
        // Any file may be the output of a batch.
        ["files", _] => settle_ended_batches(account, origin).await,
        _ => Ok(()),
    }
}

/// Ends a background response, and waits until its usage has been read. `collection` is `responses` at OpenAI, and
/// `interactions` at Google.
async fn settle_response(
    account: &AccountClient,
    origin: Origin,
    collection: &str,
    id: &str,
) -> Result<(), Refusal> {
    let state = background::state(account, id).await?;
    if state == State::Foreground {
        return Ok(());
    }
    let job = background_job(account, origin, id, state).await;
    // A running response is cancelled first, so that its final usage can be read before it is deleted.
    if state != State::Ended {
        background::cancel(account, id).await;
    }
    let is_settled = match job {
        Some(job) => job.settle_if_ended().await? == Polled::Settled,
        // An interaction does not say whether it ran in the background. One that has ended and has no job nearly always
        // ran in the foreground, so it was settled with its request.
        None => collection == "interactions" && state == State::Ended,
    };
    if !is_settled {
        // Without a settled job, a node may still be polling this response for its usage.
        background::wait_for_poller().await;
    }
    Ok(())
}

/// Settles a batch if its job is still open. Fails if the batch is still running.
async fn settle_batch(account: &AccountClient, origin: Origin, id: &str) -> Result<(), Refusal> {
    let Some(job) = open_jobs(account, origin, Some(id)).await.pop() else { return Ok(()) };
    if job.settle_if_ended().await? == Polled::Running {
        return Err(Refusal::Malformed(Malformed::new(
            "the batch is still running; cancel it, and delete it when it has ended",
        )));
    }
    Ok(())
}

/// Settles all of the owner's batches in the account that have ended.
async fn settle_ended_batches(account: &AccountClient, origin: Origin) -> Result<(), Refusal> {
    let polls = open_jobs(account, origin, None).await.into_iter().map(|job| async move {
        match job.settle_if_ended().await {
            // 404 means that the batch is already gone from the provider, so there is no usage to protect.
            Ok(_) | Err(Refusal::Upstream { status: StatusCode::NOT_FOUND, .. }) => Ok(()),
            Err(refusal) => Err(refusal),
        }
    });
    stream::iter(polls.collect::<Vec<_>>()).buffer_unordered(CONCURRENT_POLLS).try_collect::<()>().await
}

/// Prepares a request to cancel a background response. Returns the job to settle afterwards.
pub async fn prepare_cancellation(account: &AccountClient, origin: Origin, id: &str) -> Option<Job> {
    let state = background::state(account, id).await.ok()?;
    background_job(account, origin, id, state).await
}

/// Finds the job of a background response. If the response is still queued, records that in the job, because after a
/// cancellation the provider no longer tells whether it ever ran.
async fn background_job(account: &AccountClient, origin: Origin, id: &str, state: State) -> Option<Job> {
    let mut job = open_jobs(account, origin, Some(id)).await.pop()?;
    if state == State::Queued {
        job.record_queued().await;
    }
    Some(job)
}

/// The owner's unsettled job with the provider's `id`, or else all its unsettled batches in the account.
async fn open_jobs(
    AccountClient { gateway, .. }: &AccountClient,
    origin: Origin,
    id: Option<&str>,
) -> Vec<Job> {
    // Another node may just have created the job, so this node's replica is brought up to date first.
    catch_up(gateway).await;
    let mut jobs = tasks_of(gateway, origin.owner);
    jobs.retain(|Job { task, .. }| {
        // A job stores the ID that the client knows: the origin and the provider's ID, encrypted together.
        let Some(gateway_id) = &task.id else { return false };
        let Some((stored, provider_id)) = gateway.cipher().decrypt(gateway_id) else { return false };
        // Gemini's IDs start with `batches/`, which `id` lacks.
        let is_wanted = match id {
            Some(id) => provider_id.trim_start_matches("batches/") == id,
            None => task.kind == JobKind::Batch,
        };
        is_wanted && stored.account == origin.account
    });
    jobs
}
