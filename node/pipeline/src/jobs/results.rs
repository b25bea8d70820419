//! Asks the provider how a job ended, and settles it. Any node may do so, because the quota state takes only the first
//! settlement.
//!
//! A job's *account* is the backend and the API key that created it. The gateway's ID of the job is the provider's ID,
//! encrypted together with that account.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange;
use tollgate_api::objects::batches::{self, Progress};
use tollgate_crds::Rule;
use tollgate_identity::consumer::Consumer;
use tollgate_ratelimit::{Certainty, Row};
use tollgate_telemetry::context::{EndReason, RequestContext};
use tollgate_telemetry::timing::OutputTiming;

use super::lines::Lines;
use super::{Job, JobKind};
use crate::billing::bill::RuleCandidate;
use crate::billing::job::{JobMeter, JobUsage};
use crate::detach::detach;
use crate::refusal::Refusal;
use crate::refusal::budget::Unavailable;
use crate::state::objects;
use crate::steps::send::account::{AccountClient, AccountRequest, OVERSIZED_BATCH, Payload};

/// The max length of one line in a batch's results.
const MAX_RESULT_BYTES: usize = 64 * 1024 * 1024;
/// The endpoints that a job's requests can call. A task stores only the path, which is looked up here.
const ENDPOINTS: [Endpoint; 8] = [
    Endpoint::ChatCompletions,
    Endpoint::Responses,
    Endpoint::Embeddings,
    Endpoint::Completions,
    Endpoint::Moderations,
    Endpoint::Messages,
    Endpoint::GenerateContent,
    Endpoint::Interactions,
];

/// The state of a job after a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Polled {
    Running,
    Settled,
}

/// What a provider says about a job.
enum Reading {
    Running,
    Ended(JobUsage),
    /// It has ended, but a result cannot be read.
    Unreadable,
}

impl Job {
    /// Polls the provider once, and settles the job if it has ended. A job that has no ID yet counts as running.
    pub(crate) async fn settle_if_ended(&self) -> Result<Polled, Refusal> {
        let Some(id) = &self.task.id else { return Ok(Polled::Running) };
        let found = self.account(id);
        let (account, provider_id) =
            found.ok_or_else(|| Refusal::NoBackend { route: self.task.route.clone() })?;
        match self.read(&account, &provider_id).await? {
            Reading::Running => return Ok(Polled::Running),
            Reading::Ended(usage) => self.settle(&usage, Some(&account)).await?,
            Reading::Unreadable => self.give_up("its results are too large or cannot be read").await?,
        }
        Ok(Polled::Settled)
    }

    /// Settles the job in the background if it has ended, without waiting for the next poll.
    pub fn settle_soon(self) {
        detach(async move { drop(self.settle_if_ended().await) });
    }

    /// Charges the whole reservation, as unknown usage.
    pub(crate) async fn give_up(&self, reason: &str) -> Result<(), Refusal> {
        tracing::warn!(
            consumer = %self.task.consumer,
            "charging the whole reservation of a batch or a background response: {reason}"
        );
        let account = self.task.id.as_ref().and_then(|id| self.account(id));
        self.settle(&self.task.charges.everything(), account.as_ref().map(|(account, _)| account)).await
    }

    /// Decrypts the gateway's `id`, and returns a client for the job's account and the provider's ID. If the job's
    /// route is gone from the latest configuration, any other route with the same backend is used.
    fn account(&self, id: &str) -> Option<(AccountClient, String)> {
        let gateway = Arc::clone(&self.gateway);
        let config = self.gateway.config.latest();
        let (origin, provider_id) = gateway.cipher().decrypt(id)?;
        let rules = config.snapshot.routes.rules().iter();
        let rules_with_backend = rules
            .filter_map(|rule| Some((rule, objects::candidate_of(gateway.cipher(), rule, origin.account)?)));
        // `false` sorts first, so the job's own route is preferred.
        let (rule, candidate) =
            rules_with_backend.min_by_key(|(rule, _)| rule.route.to_string() != self.task.route)?;
        let rule = Arc::clone(rule);
        let memory = Arc::new(gateway.body_memory.empty_permit());
        let key = origin.account.key;
        let account =
            AccountClient { gateway, config, rule, candidate, key, headers: HeaderMap::new(), memory };
        Some((account, provider_id))
    }

    fn endpoint(&self) -> Endpoint {
        ENDPOINTS.into_iter().find(|known| known.path() == self.task.endpoint).unwrap_or(Endpoint::Responses)
    }

    /// Asks the provider about the job, and adds up the usage if it has ended. `id` is the provider's ID.
    async fn read(&self, account: &AccountClient, id: &str) -> Result<Reading, Refusal> {
        let charges = &self.task.charges;
        let is_batch = self.task.kind == JobKind::Batch;
        let endpoint = self.endpoint();
        let served_by = RuleCandidate { rule: &account.rule, candidate: account.candidate };
        let meter = JobMeter {
            usage_stats: &self.gateway.usage_stats,
            config: &account.config,
            served_by,
            charges,
            is_batch,
            key: Some(account.key),
        };
        if !is_batch {
            let stats = super::background::stored_stats(account, id).await?;
            let stats = stats.ok_or_else(|| account.invalid("it is not a response"))?;
            if stats.in_background {
                return Ok(Reading::Running);
            }
            // The time in the provider's queue is not charged.
            let running_ms = self.age_ms().saturating_sub(self.task.queued_ms.unwrap_or(0));
            return Ok(Reading::Ended(meter.background_usage(&stats, Duration::from_millis(running_ms))));
        }

        Self::read_batch(account, id, endpoint, &meter).await
    }

    /// Fetches the batch with the provider's `id`. If it has ended, adds up the usage of all its responses.
    async fn read_batch(
        account: &AccountClient,
        id: &str,
        endpoint: Endpoint,
        meter: &JobMeter<'_>,
    ) -> Result<Reading, Refusal> {
        let dialect = endpoint.dialect();
        let mut usage = meter.charges.nothing();
        // Adds one response to `usage`, and returns whether it could be read.
        let mut add = |response: Bytes| {
            let Some(stats) = exchange::whole_response_stats(endpoint, &response) else { return false };
            meter.add(&stats, &mut usage);
            true
        };
        let path = batches::path(dialect, id);
        let payload = Payload::Empty;
        let request = AccountRequest { method: Method::GET, segments: &as_strs(&path), query: &[], payload };
        let batch = match account.collect_batch(account.send(request).await?.into_body()).await {
            Err(Refusal::InvalidResponse { reason, .. }) if reason == OVERSIZED_BATCH => {
                return Ok(Reading::Unreadable);
            }
            batch => batch?,
        };

        let progress =
            batches::progress(dialect, &batch).ok_or_else(|| account.invalid("it is not a batch"))?;
        let is_readable = match progress {
            Progress::Running => return Ok(Reading::Running),
            // The batch itself contains the responses, at these byte ranges.
            Progress::Inline(responses) => responses.into_iter().all(|response| add(batch.slice(response))),
            // The results are in a file with one JSON line for each request.
            Progress::Download(path) => {
                let mut lines = Lines::open(account, &as_strs(&path), MAX_RESULT_BYTES).await?;
                let mut is_readable = true;
                while is_readable && let Some(line) = lines.next().await? {
                    is_readable = match batches::response_of_line(dialect, &line) {
                        Ok(Some(response)) => add(line.slice(response)),
                        // The line has no response to charge.
                        Ok(None) => true,
                        Err(_) => false,
                    };
                }
                is_readable
            }
        };
        Ok(if is_readable { Reading::Ended(usage) } else { Reading::Unreadable })
    }

    /// Charges and logs the usage, unless this node's replica shows that the job is already settled.
    async fn settle(&self, usage: &JobUsage, account: Option<&AccountClient>) -> Result<(), Refusal> {
        let node = &self.gateway.member.node;
        let is_open = node.replica().with_state(|state| state.quota().jobs().open.contains_key(&self.id));
        if is_open {
            let written = self.write(self.settlement(usage)).await.and_then(Result::ok);
            written.ok_or(Unavailable::NoResponse)?;
            self.log(usage, account);
        }
        Ok(())
    }

    /// Writes one access log line per model, which also updates the metrics. Each `RequestContext` does so when it is
    /// dropped.
    fn log(&self, usage: &JobUsage, account: Option<&AccountClient>) {
        // No client is connected, so the log line gets an empty request and an unspecified address.
        let peer = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let used = self.task.charges.models.iter().zip(&usage.totals).filter(|(_, row)| row.requests > 0);
        for (model, row) in used {
            let mut context = RequestContext::new(
                &self.gateway.telemetry,
                &Request::new(()),
                peer,
                self.endpoint().dialect(),
            );
            context.operation =
                if self.task.kind == JobKind::Batch { "batch" } else { "responses_background" };
            context.path.clone_from(&self.task.endpoint);
            let served_by = account.map(|account| (&account.rule, account.candidate));
            self.describe(&mut context, served_by, &model.requested, row);
        }
    }

    /// Fills in the log record of the job's usage of one model. `served_by` is the route rule and its candidate.
    pub(super) fn describe(
        &self,
        context: &mut RequestContext,
        served_by: Option<(&Arc<Rule>, usize)>,
        model: &str,
        row: &Row,
    ) {
        let config = self.gateway.config.latest();
        model.clone_into(&mut context.original_model);
        context.consumer =
            config.snapshot.consumers.by_name(&self.task.consumer).cloned().map(Consumer::Authenticated);
        context.api_key = self.task.api_key.as_deref().map(Arc::from);
        if let Some((rule, candidate)) = served_by {
            context.set_rule(rule);
            context.begin_attempt(rule, candidate, model);
        }
        context.status = StatusCode::OK;
        context.end = EndReason::Complete;
        // `prices` is the version of the price list, which is 0 if no price was known.
        context.cost_nano_usd = (row.prices != 0 || row.cost_nano_usd > 0).then_some(row.cost_nano_usd);
        let certainty = if row.unknown_requests > 0 {
            Certainty::Unknown
        } else if row.estimated_requests > 0 {
            Certainty::Estimated
        } else {
            Certainty::Reported
        };
        context.record_usage(row.usage, certainty, OutputTiming::default());
    }
}

fn as_strs(segments: &[String]) -> Vec<&str> {
    segments.iter().map(String::as_str).collect()
}
