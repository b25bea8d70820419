//! The forward step: sends a request to a backend, and fails over to the next candidate until one responds or none is
//! left. The client has received no output yet, so a failed attempt needs no rollback.

mod counting;
mod distrust;
mod failover;
mod gather;
mod health;
mod hear;
mod opening;
mod parts;
mod prove;
pub(super) mod proxy;
pub(super) mod send;

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use tollgate_api::endpoint::Endpoint as ApiEndpoint;
use tollgate_api::exchange::{self, Additions, Has, Mode, Replies, Seen};
use tollgate_crds::Candidate;
use tollgate_ratelimit::price::Aside;
use tollgate_ratelimit::{Certainty, Usage};
use tollgate_upstream::answer::Answer;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::breaker::Breaker;
use tollgate_upstream::keys::InUse;
use tollgate_upstream::ways::{Letter, NoWay, Seated, Ways};
use tollgate_upstream::{Endpoint, Place, Upstream};

use super::accept::Accepted;
use super::admit::{Admission, Work};
use super::gateway::Gateway;
use super::meter::Counted;
use super::refusal::Refusal;
use super::route::{Plan, Routed};
use super::translate::{self, Manner, Outgoing, Prepared, Source};
use crate::telemetry::context::{self, Scarce, Trail};
pub(crate) use failover::{Failover, Tried, choose};
use prove::{Call, Proof};
use send::{PermitBody, SendError};

/// The max number of API keys that one attempt tries when keys are rejected or rate limited.
const MOST_KEYS: u32 = 8;
/// The max number of retries after a backend rejects fields that the gateway added.
const MOST_UNWANTED: u32 = 3;
/// The max size of a response that must be buffered completely for translation.
const COLLECT_LIMIT: usize = 64 * 1024 * 1024;

/// The response of the backend that served a model call.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) reading: exchange::Reply,
    pub(crate) content: Content,
    /// The deadline for the entire request.
    pub(crate) deadline: Option<Instant>,
    /// The max time between two chunks of a stream.
    pub(crate) idle: Option<Duration>,
    /// The budget that truncated the response, if the response was assembled from a stream.
    pub(crate) cut_by: Option<Scarce>,
    taken: Option<Taken>,
}

/// The resources that a response holds until it ends: in-flight count, stream permit and API key.
struct Taken {
    _seated: Seated,
    _place: Place,
    key: Option<InUse>,
    /// The circuit breaker of the responding endpoint.
    breaker: Arc<Breaker>,
}

/// A response body.
pub(crate) enum Content {
    /// The chunks that are already processed, and the unread rest of the body.
    Flowing(Vec<Bytes>, Answer),
    Whole(Vec<Bytes>),
}

/// The response headers, and the credential that was used.
struct Sent {
    response: Response<PermitBody>,
    proof: Proof,
}

/// A failed attempt.
struct Failed {
    refusal: Refusal,
    /// The usage to charge despite the failure, if some parts of a split batch succeeded.
    spent: Option<Box<Usage>>,
    did: Did,
    /// The fields that the gateway added and the backend rejected.
    unwanted: Additions,
    again: Again,
    /// The status 200 response that contains this error. The client receives it unchanged if there is no retry.
    response: Option<Box<Reply>>,
}

/// How far a failed attempt got, which decides whether it is charged.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Did {
    Nothing,
    /// The backend returned an error.
    Refuse,
    /// The backend received the request and may have processed all of it.
    Work,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Again {
    /// Do not retry: the request is invalid or its deadline has passed.
    Never,
    /// Retry at a context window fallback: the prompt is too long for this model.
    WithLargerContext,
    /// Retry the same backend immediately with another API key.
    WithAnotherKey,
    /// Retry only at another backend, for example after a rate limit or a timeout.
    Elsewhere,
    /// Retry at another backend, or at the same one after a backoff.
    Anywhere,
}

/// Tries candidates in the plan's order until one responds. For a stream, waits for the first output.
pub(crate) async fn first_output(
    mut failover: Failover<'_>,
    admission: &mut Admission,
    trail: &mut Trail,
) -> Result<Reply, Refusal> {
    let routed = failover.routed;
    routed.gateway.retries.earn();
    let mut index = admission.candidate;
    loop {
        failover.begin(index);
        let mut failed = match admission.move_to(routed, index).await {
            Ok(()) => match attempt(&failover, index, admission, trail).await {
                Ok(reply) => return Ok(reply),
                Err(failed) => failed,
            },
            Err(refusal) => Failed::with(refusal, Again::Elsewhere),
        };
        let next = failover.next(index, failed.again);
        if let (None, Some(response)) = (next, failed.response.take()) {
            return Ok(*response);
        }
        if let Some(spent) = &failed.spent {
            let counted = Counted { usage: **spent, aside: Aside::default(), certainty: Certainty::Reported };
            admission.settle(counted, &Seen::default());
        }
        failed.refusal.record_failover(index, trail);
        admission.failed(failed.did.into());
        let next = next.ok_or(failed.refusal)?;
        if next == index && failed.again == Again::Anywhere {
            failover::backoff().await;
        }
        index = next;
    }
}

async fn attempt(
    failover: &Failover<'_>,
    index: usize,
    admission: &mut Admission,
    trail: &mut Trail,
) -> Result<Reply, Failed> {
    let Routed { gateway, plan, accepted } = failover.routed;
    trail.attempt(&plan.rule, index, &accepted.peek.model);
    let one = Attempt {
        gateway,
        plan,
        accepted,
        endpoint: failover.endpoint,
        failover,
        index,
        model: &plan.rule.candidates[index].model(&accepted.peek.model),
        deadline: plan.rule.request_timeout.map(|timeout| trail.started + timeout),
        request_id: trail.request_id(),
        answered_as: OnceLock::new(),
        further_keys: AtomicU32::new(0),
    };
    admission.sent();
    let answered = match one.carry_out(admission.manner()).await {
        Ok(reply) if reply.reading.mode() == Mode::Gather => one.gather(reply, admission).await,
        Ok(reply) if reply.reading.mode() == Mode::Stream => one.await_output(reply, admission).await,
        answered => answered.and_then(|reply| one.unless_error_body(reply)),
    };
    let Attempt { answered_as, further_keys, .. } = one;
    trail.attempts += further_keys.into_inner();
    trail.upstream_request_id = answered_as.into_inner();
    answered
}

impl From<Did> for Work {
    fn from(did: Did) -> Self {
        match did {
            Did::Nothing => Self::Nothing,
            Did::Refuse => Self::Refused,
            Did::Work => Self::Begun { at: Instant::now(), ended: None },
        }
    }
}

/// One attempt at one candidate backend.
struct Attempt<'a> {
    gateway: &'a Gateway,
    plan: &'a Plan,
    accepted: &'a Accepted,
    endpoint: ApiEndpoint,
    failover: &'a Failover<'a>,
    index: usize,
    /// The model name that is sent to the backend.
    model: &'a str,
    deadline: Option<Instant>,
    request_id: &'a str,
    /// The request ID in the backend's first response.
    answered_as: OnceLock<Box<str>>,
    /// The number of extra calls made with other API keys.
    further_keys: AtomicU32,
}

impl Attempt<'_> {
    /// Makes one upstream call, or several if a batch is too large for one.
    async fn carry_out(&self, manner: Manner) -> Result<Reply, Failed> {
        let (endpoint, body) = (self.endpoint, &self.accepted.body);
        if endpoint.only_counts() {
            return self.count().await;
        }
        let target = translate::target(self.candidate(), self.model, manner);
        match exchange::parts(endpoint, body, &target) {
            Ok(None) => self.ask(body, manner).await,
            Ok(Some(parts)) => self.in_parts(&parts).await,
            Err(error) => Err(Failed::for_good(Refusal::Untranslatable(error))),
        }
    }

    /// Calls the backend, and retries with its other API keys while keys are rejected or rate limited.
    async fn ask(&self, body: &Bytes, manner: Manner) -> Result<Reply, Failed> {
        let mut answered = self.ask_with_a_key(body, manner).await;
        for _ in 1..MOST_KEYS {
            match &answered {
                Err(failed) if failed.again == Again::WithAnotherKey => {}
                Ok(_) | Err(_) => break,
            }
            self.further_keys.fetch_add(1, Ordering::Relaxed);
            answered = self.ask_with_a_key(body, manner).await;
        }
        if let Err(Failed { again: again @ Again::WithAnotherKey, .. }) = &mut answered {
            *again = Again::Elsewhere;
        }
        answered
    }

    /// Retries without the added fields that the backend rejects, and remembers them for later requests.
    /// OpenAI-compatible servers support only part of the API, and only a request reveals which part.
    async fn ask_with_a_key(&self, body: &Bytes, manner: Manner) -> Result<Reply, Failed> {
        let upstream = self.plan.config.upstream(self.candidate());
        let upstream = upstream.ok_or_else(|| self.unreachable("its configuration is invalid"))?;
        let mut answered = self.ask_as_known(upstream, body, manner).await;
        for _ in 0..MOST_UNWANTED {
            let Err(Failed { unwanted, .. }) = &answered else { break };
            if !unwanted.is_any() {
                break;
            }
            upstream.learned.refused(*unwanted);
            answered = self.ask_as_known(upstream, body, manner).await;
        }
        answered
    }

    /// Falls back to Chat Completions if the backend does not serve the requested API path.
    async fn ask_as_known(&self, upstream: &Upstream, body: &Bytes, manner: Manner) -> Result<Reply, Failed> {
        let candidate = self.candidate();
        let manner = Manner { refuses: upstream.learned.refuses(), ..manner };
        let prepare = |has| {
            let manner = Manner { has, ..manner };
            let source = Source { accepted: self.accepted, endpoint: self.endpoint, body };
            let prepared = translate::prepare(source, &self.plan.rule, candidate, manner);
            prepared.map_err(|refusal| {
                // Another backend may support the feature that this one lacks.
                let again = if matches!(refusal, Refusal::Untranslatable(_)) {
                    Again::Elsewhere
                } else {
                    Again::Never
                };
                Failed::with(refusal, again)
            })
        };
        let prepared = prepare(upstream.has(self.gateway.elapsed_ms()))?;
        let may_lack = prepared.may_lack;
        let answered = self.call(upstream, prepared).await;
        if !may_lack || !answered.as_ref().is_err_and(Failed::knows_no_such_path) {
            return answered;
        }
        let Ok(as_chat) = prepare(Has::ChatOnly) else {
            return answered;
        };
        match self.call(upstream, as_chat).await {
            Ok(reply) => {
                upstream.has_chat_only(self.gateway.elapsed_ms());
                Ok(reply)
            }
            // Either the model is unknown, or the backend is not a model server.
            Err(failed) if failed.knows_no_such_path() => answered,
            Err(failed) => Err(failed),
        }
    }

    async fn call(&self, upstream: &Upstream, mut prepared: Prepared) -> Result<Reply, Failed> {
        let Prepared { path, headers, body, .. } = &mut prepared;
        let letter = Letter { model: self.model, method: &Method::POST, path, headers, body };
        let ways = Ways::find(upstream, self.gateway.elapsed_ms(), letter).await;
        let mut ways = ways.map_err(|why| self.no_way(why, &prepared.replies))?;
        let (endpoint, sent) = loop {
            let endpoint = ways.next().ok_or_else(|| self.unreachable("it has no address"))?;
            match self.send((upstream, &endpoint), prepared.outgoing(ways.left())).await {
                Err(Failed { again: Again::Anywhere, .. }) if ways.left() > 0 => {}
                sent => break (endpoint, sent?),
            }
        };
        let Sent { response, proof } = sent;
        let call = Call { upstream, endpoint: &endpoint, proof };
        let seated = ways.answered(&endpoint, &response);
        let (head, PermitBody { body, permit }) = response.into_parts();
        let response = Answer::of(Response::from_parts(head, body));
        if let Some(id) = context::upstream_id(response.headers()) {
            let _only_the_first_is_kept = self.answered_as.set(id);
        }
        let status = response.status();
        if status.is_success() {
            let reply = self.read(response, &call, prepared.replies.named(self.request_id)).await?;
            let taken = Taken {
                _seated: seated,
                _place: permit,
                key: call.proof.into_key(),
                breaker: Arc::clone(&endpoint.breaker),
            };
            Ok(Reply { taken: Some(taken), ..reply })
        } else if status.is_client_error() || status.is_server_error() {
            Err(self.refused(response, &call, &prepared).await)
        } else {
            // A client that followed the redirect would bypass the gateway.
            Err(self.broken(&endpoint.breaker, &format!("status {status}; redirects are not followed")))
        }
    }

    /// Authenticates and sends the request, and waits for the response headers.
    async fn send(
        &self,
        (upstream, endpoint): (&Upstream, &Endpoint),
        mut outgoing: Outgoing<'_>,
    ) -> Result<Sent, Failed> {
        let uri = endpoint.uri(outgoing.path).map_err(|_| self.unreachable("its URI is invalid"))?;
        let proof = self.prove((upstream, endpoint), &uri, &mut outgoing).await?;
        let was_sent = Arc::default();
        let mut request = Request::new(UpstreamBody::noting(outgoing.body, &was_sent));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = outgoing.headers;

        let limit = self.headers_timeout().or_else(|| self.limit());
        match send::send(self.gateway, endpoint, request, limit).await {
            Ok(response) => Ok(Sent { response, proof }),
            Err(SendError::Timeout(_)) => Err(self.timeout_failure(limit).at_work(&was_sent)),
            Err(error) => {
                Err(Failed::with(error.into_refusal(self.backend()), Again::Anywhere).at_work(&was_sent))
            }
        }
    }

    fn no_way(&self, why: NoWay, replies: &Replies) -> Failed {
        match why {
            NoWay::Refused { status, body } => {
                let body = replies.error(status, body, self.request_id);
                let refusal = Refusal::Upstream { status, headers: Box::default(), body };
                Failed::with(refusal, Again::Elsewhere)
            }
            NoWay::Silent => self.unreachable("its endpoint picker is unavailable"),
            NoWay::NoneReady => self.unreachable("none of its endpoints is ready"),
        }
    }

    fn candidate(&self) -> &Candidate {
        &self.plan.rule.candidates[self.index]
    }

    /// How long this attempt may wait for the next data from the backend.
    fn limit(&self) -> Option<Duration> {
        let rule = &self.plan.rule;
        let left = self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        let idle = rule.stream_idle_timeout.filter(|_| self.accepted.peek.stream);
        [left, rule.attempt_timeout, idle].into_iter().flatten().min()
    }

    /// A shorter timeout for response headers that are not delayed by generation. It does not apply to the last
    /// backend, because some backends send no headers until the model has finished reasoning.
    fn headers_timeout(&self) -> Option<Duration> {
        let (endpoint, peek) = (self.endpoint, &self.accepted.peek);
        let is_quick = peek.stream
            || endpoint.only_counts()
            || matches!(endpoint, ApiEndpoint::Embeddings | ApiEndpoint::Rerank);
        self.plan.rule.trying.headers_timeout.filter(|_| is_quick && self.failover.fallback().is_some())
    }

    fn timed_out(&self, endpoint: &Endpoint) -> Failed {
        self.timed_out_after(&endpoint.breaker, self.limit())
    }

    fn timed_out_after(&self, breaker: &Breaker, limit: Option<Duration>) -> Failed {
        breaker.failed(self.gateway.elapsed_ms());
        self.timeout_failure(limit)
    }

    fn timeout_failure(&self, limit: Option<Duration>) -> Failed {
        let out_of_time = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        let timeout = if out_of_time { self.plan.rule.request_timeout } else { limit };
        let timeout = timeout.unwrap_or_default();
        let refusal = Refusal::UpstreamTimeout { backend: self.backend(), timeout };
        Failed::with(refusal, if out_of_time { Again::Never } else { Again::Elsewhere })
    }

    fn broken(&self, breaker: &Breaker, reason: &str) -> Failed {
        // A backend with a nonstandard token counting API may still serve other requests correctly.
        if !self.endpoint.only_counts() {
            breaker.failed(self.gateway.elapsed_ms());
        }
        let refusal = Refusal::BrokenAnswer { backend: self.backend(), reason: reason.to_owned() };
        Failed::with(refusal, Again::Anywhere)
    }

    fn unreachable(&self, reason: &'static str) -> Failed {
        Failed::with(Refusal::Unreachable { backend: self.backend(), reason }, Again::Anywhere)
    }

    fn backend(&self) -> String {
        self.candidate().backend.name.to_string()
    }
}

impl Failed {
    fn for_good(refusal: Refusal) -> Self {
        Self::with(refusal, Again::Never)
    }

    const fn with(refusal: Refusal, again: Again) -> Self {
        Self { refusal, spent: None, did: Did::Nothing, unwanted: Additions::NONE, again, response: None }
    }

    /// Marks the attempt as started if the request was sent.
    fn at_work(self, was_sent: &AtomicBool) -> Self {
        let did = if was_sent.load(Ordering::Relaxed) { Did::Work } else { Did::Nothing };
        Self { did, ..self }
    }

    /// Marks the attempt as started, because the backend had begun to respond.
    fn half_way(self) -> Self {
        Self { did: Did::Work, ..self }
    }

    /// Whether the status is one that servers return for an unknown path.
    fn knows_no_such_path(&self) -> bool {
        matches!(&self.refusal, Refusal::Upstream { status, .. } if matches!(status.as_u16(), 404 | 405 | 501))
    }
}

fn milliseconds(pause: Duration) -> u64 {
    u64::try_from(pause.as_millis()).unwrap_or(u64::MAX)
}

async fn within<T>(limit: Option<Duration>, future: impl Future<Output = T>) -> Option<T> {
    match limit {
        Some(limit) => tokio::time::timeout(limit, future).await.ok(),
        None => Some(future.await),
    }
}
