//! Settles background responses, which the provider keeps generating after their request has returned.
//!
//! The node that admitted one moves its reservation to a job, which the leader settles. If that is not possible, the
//! node keeps the reservation and polls the provider itself. If the node then stops, the whole reservation is charged.
//!
//! The functions at the end query and cancel a background response, for `deletion`.

use std::time::{Duration, Instant};

use http::{Method, StatusCode};
use serde_json::Value;
use tollgate_api::endpoint::{Endpoint, Schema};
use tollgate_api::exchange::{self, ResponseStats};
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::timing::OutputTiming;

use super::{Job, JobKind, ReserveError, are_supported};
use crate::billing::Admission;
use crate::billing::job::JobCost;
use crate::detach::detach;
use crate::jobs::JobSpec;
use crate::refusal::Refusal;
use crate::state::objects::ids::Origin;
use crate::state::objects::scope::Scope;
use crate::steps::send::account::{AccountClient, AccountRequest, Payload};

/// The bounds of the pause between two polls of the provider.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(2);
/// A response that takes longer is charged its whole reservation. OpenAI's longest completion window is 8 hours, and
/// its background guide calls that only a target.
pub(crate) const MAX_DURATION: Duration = Duration::from_hours(24);

/// Follows one background response until it is settled or handed over.
pub(crate) struct Poller {
    /// The account that generates the response.
    account: AccountClient,
    /// The response's owner and provider account, which are encrypted into the ID that the job stores.
    origin: Origin,
}

impl Poller {
    pub(crate) fn new(account: AccountClient, scope: &Scope) -> Self {
        let origin = scope.new_origin(account.candidate(), account.key);
        Self { account, origin }
    }

    /// Starts a task that hands the reservation over to a job, or else polls and settles the response itself. `stats`
    /// are those of the unfinished response. The usage is logged as a request of its own.
    pub(crate) fn spawn(mut self, mut admission: Admission, stats: ResponseStats, request: &RequestContext) {
        let job = self.job(&admission, &stats, request);
        let mut context = request.for_part();
        context.original_model.clone_from(&request.original_model);
        detach(async move {
            if let Some((job, cost)) = job
                && reserve(job, cost).await
            {
                // The job now holds the reservation, and whichever node settles it logs the usage.
                context.discard();
                return admission.hand_over();
            }

            // No job took over, so this node polls until the response ends, and settles it.
            context.operation = "responses_background";
            context.begin_attempt(
                &self.account.rule,
                self.account.candidate,
                &context.original_model.clone(),
            );
            let stats = self.final_stats(stats.response_id.as_deref()).await.unwrap_or(stats);
            context.status = StatusCode::OK;
            context.end = EndReason::Complete;
            let mut counted = admission.count(&stats);
            // The journal record is written when its handle is dropped, and the log line when `context` is.
            context.cost_nano_usd = admission
                .settle(&mut counted, &stats, OutputTiming::default())
                .and_then(|(cost, _written_on_drop)| cost);
            context.record_usage(counted.usage, counted.certainty, OutputTiming::default());
        });
    }

    /// The job that can take over the reservation, if the cluster can settle this response.
    fn job(
        &self,
        admission: &Admission,
        stats: &ResponseStats,
        request: &RequestContext,
    ) -> Option<(Job, JobCost)> {
        let Self { account, origin } = self;
        let gateway = &account.gateway;
        // The whole cluster must support jobs and be reachable. The leader could not poll with a client's own key.
        let is_possible = are_supported(gateway)
            && !account.has_client_credentials()
            && gateway.member.partition_reason().is_none();
        if !is_possible {
            return None;
        }

        let cost = admission.as_job(&request.original_model)?;
        let spec =
            JobSpec { kind: JobKind::Response, endpoint: endpoint_of(account), owner: Some(origin.owner) };
        let mut job = Job::new(gateway, spec, &cost, request);
        job.task.id = Some(gateway.cipher().encrypt(*origin, stats.response_id.as_ref()?));
        Some((job, cost))
    }

    /// Polls the response with the provider's `id` until it ends. Returns `None` if the provider does not tell how it
    /// ended.
    async fn final_stats(&mut self, id: Option<&str>) -> Option<ResponseStats> {
        let started = Instant::now();
        let id = id?;
        while started.elapsed() < MAX_DURATION {
            // The pause grows with the response's age, so short responses are settled soon and long ones cost few
            // polls.
            tokio::time::sleep((started.elapsed() / 4).clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
            let latest = self.account.gateway.config.latest();
            if latest.upstream(self.account.candidate()).is_some() {
                self.account.config = latest; // The key may have been rotated.
            }
            match stored_stats(&self.account, id).await {
                // The response is still being generated.
                Ok(Some(stats)) if stats.in_background => {}
                Ok(stats) => return stats,
                // A client error other than 429 would only repeat. Any other error is retried.
                Err(Refusal::Upstream { status, .. })
                    if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS =>
                {
                    return None;
                }
                Err(_) => {}
            }
        }
        None
    }
}

/// The endpoint that creates the account's background responses. Google calls them interactions.
fn endpoint_of(account: &AccountClient) -> Endpoint {
    if account.candidate().backend.schema == Schema::GcpVertexAi {
        Endpoint::Interactions
    } else {
        Endpoint::Responses
    }
}

/// The path segment of the account's background responses: `responses` or `interactions`.
fn collection(account: &AccountClient) -> &'static str {
    endpoint_of(account).path().trim_start_matches('/')
}

/// Fetches the response with the provider's `id`. Returns `None` if the provider sends something else.
pub(super) async fn stored_stats(
    account: &AccountClient,
    id: &str,
) -> Result<Option<ResponseStats>, Refusal> {
    let body = account.get(&[collection(account), id], &[]).await?;
    Ok(exchange::stored_response_stats(endpoint_of(account), &body))
}

/// Reserves `cost` for the job, and returns whether that succeeded. The node still holds its own reservation, so the
/// budgets need room for both. An unknown outcome is retried, because the node must know which of the two to settle.
async fn reserve(mut job: Job, mut cost: JobCost) -> bool {
    loop {
        // The max wait for quota is zero.
        match job.reserve(&mut cost, Duration::ZERO).await {
            Err(ReserveError::Unknown) => tokio::time::sleep(MAX_INTERVAL).await,
            result => return result.is_ok(),
        }
    }
}

/// How far the provider is with a stored response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// It is not a background response.
    Foreground,
    Queued,
    Running,
    Ended,
}

/// Asks the provider for the state of the response with its `id`.
pub(crate) async fn state(account: &AccountClient, id: &str) -> Result<State, Refusal> {
    let response: Value =
        serde_json::from_slice(&account.get(&[collection(account), id], &[]).await?).unwrap_or_default();
    // Only OpenAI's responses say whether they ran in the background. Google's interactions do not.
    if endpoint_of(account) == Endpoint::Responses && response["background"] != true {
        return Ok(State::Foreground);
    }
    Ok(match response["status"].as_str() {
        Some("queued") => State::Queued,
        Some("in_progress") => State::Running,
        Some(_) | None => State::Ended,
    })
}

/// Asks the provider to cancel a response. A failure is ignored, because the response may have ended already.
pub(crate) async fn cancel(account: &AccountClient, id: &str) {
    let segments = &[collection(account), id, "cancel"];
    let payload = Payload::Empty;
    let _may_have_ended =
        account.send(AccountRequest { method: Method::POST, segments, query: &[], payload }).await;
}

/// Sleeps for two of a `Poller`'s longest pauses, so that any node that polls a response can read its final usage
/// before it is deleted.
pub(crate) async fn wait_for_poller() {
    tokio::time::sleep(MAX_INTERVAL * 2).await;
}
