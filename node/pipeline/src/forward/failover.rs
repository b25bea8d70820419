//! Failover: decides which candidate backend a request tries next, and when to give up.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::HeaderMap;
use smallvec::SmallVec;
use tokio::sync::SetOnce;
use tollgate_api::endpoint::Endpoint;
use tollgate_crds::Candidate;
use tollgate_upstream::Upstream;
use tollgate_upstream::choice::{self, CandidateState, Readiness};

use super::RetryDecision;
use crate::gateway::Gateway;
use crate::route::{Plan, Routed};

/// The max number of attempts after the first, unless a policy overrides it.
const DEFAULT_RETRIES: u32 = 3;
/// Per-candidate state is stored on the stack for up to this many candidates, which covers most rules.
const INLINE_CANDIDATES: usize = 8;
/// The max delay before a request is retried at the same backend. Jitter scales it to 50-100%.
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// One flag per candidate of a rule: whether it was already tried or is excluded.
pub(crate) type Tried = SmallVec<[bool; INLINE_CANDIDATES]>;

/// The state that the forward step shares with the client's connection.
#[derive(Default)]
pub(crate) struct ClientLink {
    /// The response headers of a stream that has opened but is slow to produce output. Failover can continue after the
    /// client has received them.
    pub(crate) early_headers: SetOnce<HeaderMap>,
    /// The current attempt must run to its end even if the client disconnects.
    pub(crate) needs_final_usage: AtomicBool,
    /// The client has disconnected, so no further attempt is made.
    pub(crate) is_gone: AtomicBool,
}

/// The failover state of one request.
pub(crate) struct Failover<'a> {
    pub(super) routed: Routed<'a>,
    pub(super) endpoint: Endpoint,
    pub(super) client: &'a ClientLink,
    tried: Tried,
    attempts: u32,
    /// The prompt exceeded a context window, so only context window fallbacks are eligible.
    needs_larger_context: bool,
}

impl<'a> Failover<'a> {
    pub(crate) fn new(routed: Routed<'a>, endpoint: Endpoint, tried: Tried, client: &'a ClientLink) -> Self {
        Self { routed, endpoint, client, tried, attempts: 0, needs_larger_context: false }
    }

    pub(super) fn begin_attempt(&mut self, index: usize) {
        self.tried[index] = true;
        self.attempts += 1;
    }

    /// A candidate that could take over from the current attempt.
    pub(super) fn fallback(&self) -> Option<usize> {
        self.has_retries().then(|| {
            choose(self.routed.gateway, self.routed.plan, &self.routed.accepted.peek.model, &self.tried)
        })?
    }

    /// Whether the rule has context window fallbacks that are not in use yet.
    pub(super) fn has_context_fallback(&self) -> bool {
        !self.needs_larger_context
            && self.routed.plan.rule.candidates.iter().any(|candidate| candidate.is_context_fallback)
    }

    /// Returns the candidate to try after the one at `index` failed, or `None` to give up.
    pub(super) fn next(&mut self, index: usize, retry: RetryDecision) -> Option<usize> {
        match retry {
            RetryDecision::WithLargerContext if self.has_context_fallback() => {
                self.tried = self
                    .routed
                    .plan
                    .rule
                    .candidates
                    .iter()
                    .map(|candidate| !candidate.is_context_fallback)
                    .collect();
                (self.needs_larger_context, self.attempts) = (true, 0);
                self.fallback()
            }
            RetryDecision::WithLargerContext if self.needs_larger_context => self.fallback(),
            RetryDecision::WithLargerContext | RetryDecision::Never => None,
            RetryDecision::WithAnotherKey if self.attempts == 1 && self.has_retries() => Some(index),
            RetryDecision::OnAnotherConnection => self.has_retries().then_some(index),
            RetryDecision::WithAnotherKey | RetryDecision::OtherBackend => self.fallback(),
            // Retrying the same backend adds to its load, so it is paid from the retry budget.
            RetryDecision::AnyBackend => self.fallback().or_else(|| {
                (self.attempts == 1 && self.has_retries() && self.routed.gateway.retries.spend())
                    .then_some(index)
            }),
        }
    }

    fn has_retries(&self) -> bool {
        !self.client.is_gone.load(Ordering::Relaxed)
            && self.attempts <= self.routed.plan.rule.retry_policy.retries.unwrap_or(DEFAULT_RETRIES)
    }
}

/// Picks an untried candidate by priority, health, distance and weight. Returns `None` if none is left.
pub(crate) fn choose(gateway: &Gateway, plan: &Plan, model: &str, tried: &[bool]) -> Option<usize> {
    if let ([only], [false]) = (&plan.rule.candidates[..], tried) {
        return (only.weight > 0).then_some(0); // The only candidate is used even if it is unhealthy.
    }
    let now_ms = gateway.elapsed_ms();
    let states = plan.rule.candidates.iter().zip(tried).enumerate().map(|(index, (candidate, tried))| {
        plan.affinity.apply(
            index,
            candidate,
            CandidateState {
                priority: candidate.priority,
                distance: plan.config.upstream(candidate).map(Upstream::distance).unwrap_or_default(),
                weight: candidate.weight,
                readiness: readiness(plan, candidate, model, now_ms),
                tried: *tried,
                session_draw: None,
            },
        )
    });
    // Collected because `choice::next` iterates more than once.
    let states: SmallVec<[CandidateState; INLINE_CANDIDATES]> = states.collect();
    choice::next(states.iter().copied(), rand::random())
}

fn readiness(plan: &Plan, candidate: &Candidate, model: &str, now_ms: u64) -> Readiness {
    let upstream = plan.config.upstream(candidate);
    upstream.map_or(Readiness::Unhealthy, |upstream| upstream.readiness(&candidate.model(model), now_ms))
}

pub(super) async fn backoff() {
    let jitter = 0.5 + rand::random::<f64>() / 2.0;
    tokio::time::sleep(MAX_BACKOFF.mul_f64(jitter)).await;
}
