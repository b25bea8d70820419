//! Simulates the provider whose rate limits the nodes share, and a node's handling of its responses.
//!
//! The provider is the mock provider's rate limiter, which counts requests and tokens as a real vendor does, and
//! responds with 429 beyond its limits. If the gateway has a Capacity, requests first wait in their node's capacity
//! queue (see `capacity`), which learns from each response's rate limit headers and 429s.

use std::sync::Arc;

use tollgate_mock_provider::rate_limit::{Demand, RateLimit, RateLimiter, Refused, Standing, Vendor};
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::capacity::{Counting, Ending, Meter, RateLimitStatus, Settings, Source, Throttle};

use super::World;
use super::capacity::{Clearance, ProviderCall};
use super::event::{Event, ProcessEvent};
use super::observation::Observation;

/// The name of the Capacity.
pub(super) const CAPACITY: &str = "default/provider";
/// The gateway queues a request again this many times after a 429.
const MAX_RETRIES: u32 = 3;
/// The time that the provider takes to respond with 429.
const REFUSAL_MS: u64 = 20;

/// A provider, and what the gateway is told about it.
#[derive(Clone, Debug)]
pub struct CapacityConfig {
    /// What the provider enforces.
    pub provider: RateLimit,
    /// How the gateway believes that the provider counts tokens.
    pub counting: Counting,
    /// The gateway's Capacity. Without one, requests go straight to the provider.
    pub settings: Option<Arc<Settings>>,
}

/// The state of the provider.
pub struct Provider {
    /// Counts and refuses requests.
    pub limiter: RateLimiter,
}

/// A response that is on its way to a node.
pub(super) struct ProviderResponse {
    call: ProviderCall,
    /// The request's admission by the capacity queue, which ends with this response.
    clearance: Clearance,
    sent_ms: u64,
    /// The reason for a 429. `None` if the request was served.
    refused: Option<Refused>,
    /// The state of the provider's limits on requests, tokens and output tokens, as in its response headers.
    headers: [Option<Standing>; 3],
}

impl CapacityConfig {
    /// The budgets that enforce the Capacity.
    pub(super) fn budgets(&self) -> impl Iterator<Item = Budget> {
        Source::ALL.into_iter().filter_map(|source| source.budget(CAPACITY, self.settings.as_ref()?))
    }

    /// What the gateway reads from this vendor's 429 response.
    fn throttle(&self, refused: Refused, headers: [Option<Standing>; 3]) -> Throttle {
        let is_exhausted = |header: &Option<Standing>| header.is_some_and(|standing| standing.remaining == 0);
        let [requests_header, ..] = &headers;
        Throttle {
            wait_ms: self.stated_wait_ms(refused),
            is_used_up: headers.iter().take(self.reported_meters().len()).any(is_exhausted),
            // Only Google's error message says that the provider is busy although no limit is reached.
            is_contention: refused == Refused::Contention && self.provider.vendor == Vendor::Gemini,
            // Every vendor's error message names the limit that is reached, even if the vendor sends no headers.
            is_about_requests: matches!(refused, Refused::Wait(_)) && is_exhausted(requests_header),
        }
    }

    /// The wait that a 429 states. Anthropic states whole seconds. A provider without rate limit headers states none.
    const fn stated_wait_ms(&self, refused: Refused) -> Option<u64> {
        match (self.provider.vendor, refused) {
            (Vendor::OpenAi | Vendor::Azure, Refused::Wait(wait_ms)) => Some(wait_ms),
            (Vendor::Anthropic, Refused::Wait(wait_ms)) => Some(wait_ms.next_multiple_of(1_000)),
            (Vendor::OpenAi | Vendor::Azure | Vendor::Anthropic, Refused::Contention) => Some(1_000),
            (Vendor::Bedrock | Vendor::Gemini, _) | (_, Refused::TooLarge(_)) => None,
        }
    }

    /// The meters that the provider's response headers describe, in their order.
    const fn reported_meters(&self) -> &'static [Meter] {
        match self.provider.vendor {
            Vendor::OpenAi | Vendor::Azure => &[Meter::Requests, Meter::Tokens],
            Vendor::Anthropic => &[Meter::Requests, Meter::InputTokens, Meter::OutputTokens],
            Vendor::Bedrock | Vendor::Gemini => &[],
        }
    }
}

impl Provider {
    pub(super) const fn new(config: &CapacityConfig) -> Self {
        Self { limiter: RateLimiter::new(config.provider) }
    }
}

impl World {
    /// Counts a request that somebody else sent to the provider.
    pub(super) fn bypass_gateway(&mut self, demand: Demand) {
        if let Some(provider) = &mut self.provider {
            let _may_be_refused = provider.limiter.arrive(demand, self.now_ms);
        }
    }

    /// Sends a request to the provider. `clearance` is its admission by a capacity queue, and is `None` if the gateway
    /// has no Capacity. Then no queue waits for the response, and a 429 is final.
    pub(super) fn call_provider(&mut self, call: ProviderCall, clearance: Option<Clearance>) {
        let Some(provider) = &mut self.provider else { return };
        // `Ok` has the tokens that the provider counted.
        let result = provider.limiter.arrive(call.request.demand, self.now_ms);
        let duration_ms = if result.is_ok() { call.request.demand.duration_ms } else { REFUSAL_MS };
        self.observations.push(Observation::ReachedProvider { call, tokens: result.ok(), duration_ms });

        let Some(clearance) = clearance else {
            if result.is_err() {
                self.observations.push(Observation::NoCapacity(call));
            }
            return;
        };
        let headers = provider.limiter.standings();
        let response = Box::new(ProviderResponse {
            call,
            clearance,
            sent_ms: self.now_ms,
            refused: result.err(),
            headers,
        });
        let event = Event::Process(self.process(call.request.node), ProcessEvent::ProviderResponse(response));
        // A client that leaves ends the request.
        let leaves_at_ms = call.leaves_at_ms().max(self.now_ms);
        self.events.push(leaves_at_ms.min(self.now_ms + duration_ms), event);
    }

    /// Gives the node's capacity queue a response's rate limit headers, and tells it how the request ended. After a
    /// 429, the request is queued again, up to `MAX_RETRIES` times.
    pub(super) fn end_provider_call(&mut self, response: ProviderResponse) {
        let ProviderResponse { mut call, clearance, sent_ms, refused, headers } = response;
        let now = self.clock(call.request.node);
        let Some(config) = &self.config.capacity else { return };
        let Some(capacity) = &mut self.nodes[call.request.node].capacity else { return };
        let queue = &mut capacity.queue;

        let has_client_left = self.now_ms >= call.leaves_at_ms();
        if has_client_left {
            queue.finish(clearance.admission, Ending::Unknown, now);
            // If the request had to wait, the queue learns from this how long its client is willing to wait.
            let queued_ms = sent_ms.saturating_sub(call.arrived_ms);
            if queued_ms > 0 {
                queue.record_departure(&call.flow(), queued_ms, now);
            }
            return;
        }

        for (&meter, header) in config.reported_meters().iter().zip(headers) {
            let Some(Standing { limit, remaining, reset_ms }) = header else { continue };
            let reset_ms = Some(reset_ms.next_multiple_of(1_000)); // Azure states whole seconds.
            let status = RateLimitStatus::new(config.counting, meter, (limit, remaining), reset_ms);
            queue.record_status(&clearance.admission, meter, status, now);
        }

        let Some(refused) = refused else {
            let Demand { input, output, .. } = call.request.demand;
            queue.finish(clearance.admission, Ending::Used(Usage { input, output, ..Usage::default() }), now);
            return;
        };
        // The response is a 429. If the request can never fit into the provider's limit, a retry would be useless.
        if matches!(refused, Refused::TooLarge(_)) || queue.is_too_large(&clearance.admission) {
            queue.finish(clearance.admission, Ending::NotSent, now);
            self.observations.push(Observation::NoCapacity(call));
            return;
        }

        let throttle = config.throttle(refused, headers);
        queue.finish_throttled(clearance.admission, throttle, now);
        if call.retries < MAX_RETRIES {
            call.retries += 1;
            self.enqueue_call(call, throttle.delay_ms());
        } else {
            self.observations.push(Observation::NoCapacity(call));
        }
    }
}
