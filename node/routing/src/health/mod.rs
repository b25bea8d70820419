//! Tracks the health of one address of a backend from the outcomes of real requests, like a circuit breaker. Each
//! *attempt* (one request sent to the address) is reported to `AddressHealth`, whose readiness guides the picker.
//!
//! ```text
//!            faults outweigh successes        a probe succeeds             enough successes
//!  healthy ───────────────────────────▶ cooling ───────────────▶ recovering ───────────────▶ healthy
//!                                         ▲ │ a probe fails          │ a fault
//!                                         └─┴────────────────────────┘ the cooldown doubles
//! ```
//!
//! Each model at the address has a `Record`. The address has one more, for failures to connect and for requests that
//! name no model. In a record, the `detector` weighs faults against successes, and `latency` says when an attempt is
//! overdue. An `avoidance` then moves new requests away, for one consumer or for all. Nothing is ever cancelled.
//! `peers` adds the evidence of the other nodes in the region.

mod avoidance;
mod detector;
mod latency;
mod peers;
mod record;
mod summary;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use slab::Slab;

use crate::picker::{Readiness, RecentLatency};
use crate::stable_hash;
pub use latency::RequestClass;
pub use peers::{Finding, PeerFinding};
use record::{Attempt, Record};
pub use summary::{Reason, State, Summary};

/// How often [`AddressHealth::tick`] must be called.
pub const TICK_MS: u64 = 100;
/// A longer time between two ticks means that this node itself was paused, which must not count against a backend.
const MAX_TICK_GAP_MS: u64 = 1_000;
/// The max number of models per address. A limit is needed because clients choose the names.
const MAX_MODELS: usize = 256;

/// Who sent a request. One consumer's requests can make a server fail, so its faults move only that consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CallerId(u32);

/// A model's name, short enough for gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ModelId(u32);

/// What went wrong with an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// No connection could be opened.
    Unreachable,
    /// An error or a timeout before the first output.
    #[default]
    Error,
    /// The response broke off after its first output.
    Cut,
    /// The first output was overdue.
    Slow,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response was complete.
    Succeeded,
    /// No connection could be opened.
    Unreachable,
    /// The server failed, before or after its first output.
    Failed,
    /// The server refused this request, which says nothing about the model's health.
    Rejected,
    /// The server returned an error that may concern only this request, such as 403. Operators see a failure, but no
    /// request moves.
    Denied,
    /// The gateway or the client has stopped waiting.
    Abandoned,
}

/// A request, as far as health depends on it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Request<'a> {
    /// Who sent it.
    pub caller: CallerId,
    /// Empty if the request names no model.
    pub model: &'a str,
    /// The class whose latency is normal for this request. With `None`, its latency is not judged, and it does not
    /// avoid slow targets.
    pub class: Option<RequestClass>,
    /// A random number that is the same for all turns of a conversation. It decides how early in a recovery the request
    /// returns to the target.
    pub draw: u32,
    /// Whether the request's outcome will be recorded, so that it can serve as a probe.
    pub may_probe: bool,
}

/// An operator's settings for passive health checking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ejection {
    /// How many errors in a row move requests away. With 0, errors never do.
    pub errors_in_row: Option<u32>,
    /// The first cooldown. Each further one is longer by this much.
    pub base_cooldown_ms: Option<u64>,
}

/// How many results of an active health check in a row change its verdict.
#[derive(Clone, Copy, Debug)]
pub struct CheckThresholds {
    /// The number of failures.
    pub unhealthy: u32,
    /// The number of successes.
    pub healthy: u32,
}

/// Identifies a running attempt. It must be passed to [`AddressHealth::end`], and has no effect after that.
#[derive(Clone, Copy, Debug)]
pub struct Ticket {
    key: usize,
    /// Tells the attempt from a later one with the same key.
    number: u64,
}

/// The health of one address.
#[derive(Debug, Default)]
pub struct AddressHealth {
    address: Record,
    models: BTreeMap<ModelId, Record>,
    running: Slab<Running>,
    ejection: Ejection,
    check: Option<ActiveCheck>,
    last_tick_ms: Option<u64>,
}

/// A running attempt, in the two records that it concerns.
#[derive(Debug)]
struct Running {
    number: u64,
    /// `None` once the address has responded to a request for a model.
    at_address: Option<Attempt>,
    /// `None` if the request names no model, or if there was no room for the model's record.
    at_model: Option<(ModelId, Attempt)>,
    has_model: bool,
    has_output: bool,
}

/// The results of the active health check.
#[derive(Clone, Copy, Debug, Default)]
struct ActiveCheck {
    is_failing: bool,
    has_passed: bool,
    /// The results in a row that contradict `is_failing`.
    contrary: u32,
}

impl CallerId {
    /// Stands for all callers, or for an unknown one.
    pub const ANY: Self = Self(0);

    /// Identifies a caller by its name.
    pub fn of(name: &str) -> Self {
        Self(stable_hash(name.bytes()).max(1))
    }
}

impl ModelId {
    /// Stands for the address itself.
    const NONE: Self = Self(0);

    /// Identifies a model by its name.
    pub fn of(name: &str) -> Self {
        if name.is_empty() { Self::NONE } else { Self(stable_hash(name.bytes()).max(1)) }
    }
}

impl AddressHealth {
    /// Applies an operator's settings. The results of an active check are forgotten unless `has_check` says that there
    /// still is one.
    pub fn configure(&mut self, ejection: Ejection, has_check: bool) {
        self.ejection = ejection;
        self.check = has_check.then(|| self.check.unwrap_or_default());
    }

    /// Whether `request` should go to this address. An operator's view is [`Self::summary`].
    pub fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        if self.check.is_some_and(|check| check.is_failing) {
            return Readiness::Unhealthy;
        }
        let of_model = self.models.get(&ModelId::of(request.model));
        let of_model = of_model.map_or(Readiness::Ready, |record| record.readiness(request, now_ms));
        self.address.readiness(request, now_ms).max(of_model)
    }

    /// How long the last few requests like this one have waited for their first output.
    pub fn recent_latency(&self, request: &Request<'_>, now_ms: u64) -> Option<RecentLatency> {
        self.models.get(&ModelId::of(request.model))?.recent_latency(request.class?, now_ms)
    }

    /// The number of running attempts.
    pub fn running(&self) -> usize {
        self.running.len()
    }

    /// Starts an attempt.
    pub fn begin(&mut self, request: &Request<'_>, now_ms: u64) -> Ticket {
        let id = ModelId::of(request.model);
        let has_model = id != ModelId::NONE;
        let number = self.address.attempts();
        let at_address = Some(self.address.begin(&Request::default(), now_ms));
        let record = if has_model { self.find_or_add_record(id) } else { None };
        let at_model = record.map(|record| (id, record.begin(request, now_ms)));
        Ticket {
            key: self.running.insert(Running { number, at_address, at_model, has_model, has_output: false }),
            number,
        }
    }

    /// Records a response that has arrived whole, with this many output tokens.
    pub fn whole_output(&mut self, ticket: &Ticket, tokens: u64, now_ms: u64) {
        let running = self.running.get_mut(ticket.key).filter(|running| running.number == ticket.number);
        if let Some(Running { at_model: Some((id, attempt)), .. }) = running
            && let Some(record) = self.models.get_mut(id)
        {
            record.weigh_length(attempt, tokens, now_ms);
        }
        self.output(ticket, now_ms);
    }

    /// Records the first output of an attempt.
    pub fn output(&mut self, ticket: &Ticket, now_ms: u64) {
        let Some(running) =
            self.running.get_mut(ticket.key).filter(|running| running.number == ticket.number)
        else {
            return;
        };
        if running.has_output {
            return;
        }
        running.has_output = true;
        if let Some(attempt) = &mut running.at_address {
            self.address.output(attempt, now_ms);
        }
        // The address has responded. Whatever happens from now on concerns only the model.
        if running.has_model
            && let Some(attempt) = running.at_address.take()
        {
            self.address.end(attempt, Outcome::Succeeded, self.ejection, now_ms);
        }
        if let Some((id, attempt)) = &mut running.at_model
            && let Some(record) = self.models.get_mut(id)
        {
            record.output(attempt, now_ms);
        }
    }

    /// Records that the client has stopped waiting for an attempt that goes on.
    pub fn give_up(&mut self, ticket: Ticket, now_ms: u64) {
        let running = self.running.get_mut(ticket.key).filter(|running| running.number == ticket.number);
        if let Some(Running { at_model: Some((id, attempt)), .. }) = running
            && let Some(record) = self.models.get_mut(id)
        {
            record.give_up(attempt, self.ejection, now_ms);
        }
    }

    /// Ends an attempt.
    pub fn end(&mut self, ticket: Ticket, outcome: Outcome, now_ms: u64) {
        if self.running.get(ticket.key).is_none_or(|running| running.number != ticket.number) {
            return;
        }
        if outcome == Outcome::Succeeded {
            self.output(&ticket, now_ms);
        }
        let Running { at_address, at_model, has_model, has_output, .. } = self.running.remove(ticket.key);
        // The server has done its part if the client leaves during the response.
        let outcome = if has_output && outcome == Outcome::Abandoned { Outcome::Succeeded } else { outcome };
        if let Some(mut attempt) = at_address {
            // Whatever went wrong with a model, its address could be reached.
            let is_reached = matches!(outcome, Outcome::Rejected | Outcome::Denied)
                || (has_model && outcome == Outcome::Failed);
            if is_reached {
                self.address.output(&mut attempt, now_ms);
            }
            let address_outcome = if is_reached { Outcome::Succeeded } else { outcome };
            self.address.end(attempt, address_outcome, self.ejection, now_ms);
            if !has_model {
                self.address.count(outcome, now_ms);
            }
        }
        if let Some((id, attempt)) = at_model
            && let Some(record) = self.models.get_mut(&id)
        {
            record.count(outcome, now_ms);
            // A failure to connect counts against the address, so it is neutral for the model.
            let model_outcome = if outcome == Outcome::Unreachable { Outcome::Rejected } else { outcome };
            record.end(attempt, model_outcome, self.ejection, now_ms);
        }
    }

    /// Records the result of the active health check, if one is configured.
    pub fn record_check(&mut self, has_passed: bool, thresholds: CheckThresholds, now_ms: u64) {
        let Some(check) = &mut self.check else { return };
        check.has_passed |= has_passed;
        let is_contrary = has_passed == check.is_failing;
        check.contrary = if is_contrary { check.contrary + 1 } else { 0 };
        let needed = if check.is_failing { thresholds.healthy } else { thresholds.unhealthy };
        if check.contrary >= needed.max(1) {
            check.is_failing = !check.is_failing;
            check.contrary = 0;
        }
        // A passed check shows that the address can be reached, so it counts as an attempt that reached the address.
        // It says nothing about the models.
        if has_passed && self.address.is_unreachable() {
            let ticket = self.begin(&Request::default(), now_ms);
            self.end(ticket, Outcome::Rejected, now_ms);
        }
    }

    /// Counts the attempts that have become overdue, and weighs what the other nodes of the region have found at this
    /// address. `region_size` includes this node.
    pub fn tick(&mut self, peers: &[PeerFinding], region_size: usize, now_ms: u64) {
        let gap_ms = self.last_tick_ms.map_or(0, |last_ms| now_ms.saturating_sub(last_ms));
        self.last_tick_ms = Some(now_ms);
        for (_, running) in &mut self.running {
            let Some((id, attempt)) = &mut running.at_model else { continue };
            if gap_ms > MAX_TICK_GAP_MS {
                attempt.postpone(gap_ms, now_ms);
            } else if attempt.is_overdue(now_ms)
                && let Some(record) = self.models.get_mut(id)
            {
                record.overdue(attempt, self.ejection, now_ms);
            }
        }

        // Create the records of models that only other nodes have used, so that their findings apply here too.
        for peer in peers.iter().filter(|peer| peer.model != ModelId::NONE) {
            self.find_or_add_record(peer.model);
        }
        let address = (&ModelId::NONE, &mut self.address);
        for (id, record) in self.models.iter_mut().chain([address]) {
            let findings = peers.iter().filter(|peer| peer.model == *id);
            record.tick(&findings, region_size, self.ejection, now_ms);
        }
    }

    /// What the other nodes of the region should know.
    pub fn findings(&self, now_ms: u64) -> impl Iterator<Item = (ModelId, Finding)> {
        let records = self.models.iter().chain([(&ModelId::NONE, &self.address)]);
        records.flat_map(move |(id, record)| record.findings(now_ms).map(|finding| (*id, finding)))
    }

    /// The health of one model for an operator, or that of all models together.
    pub fn summary(&self, model: Option<&str>, now_ms: u64) -> Summary {
        // The address's own latency is only that of connecting.
        let address = Summary { latency_ms: None, ..self.address.summary(now_ms) };
        let wanted = model.map(ModelId::of);
        let records = self.models.iter().filter(|(id, _)| wanted.is_none_or(|wanted| wanted == **id));
        let parts = records.map(|(_, record)| record.summary(now_ms)).chain([address]);
        let summary =
            Summary::of_parts(parts.filter(|part| part.state != State::Unknown || part.reason.is_some()));
        match self.check {
            Some(check) if check.is_failing => {
                Summary { state: State::Down, reason: Some(Reason::FailedCheck), ..summary }
            }
            _ if address.state == State::Down => {
                Summary { state: State::Down, reason: address.reason, ..summary }
            }
            Some(check) if check.has_passed && summary.state == State::Unknown => {
                Summary { state: State::Healthy, ..summary }
            }
            Some(_) | None => summary,
        }
    }

    /// The models that this node has sent to the address.
    pub fn models(&self) -> impl Iterator<Item = &str> {
        self.models.values().map(Record::name).filter(|name| !name.is_empty())
    }

    /// The record of a model. If there are too many, the least used one makes room. `None` if all have running attempts.
    fn find_or_add_record(&mut self, id: ModelId) -> Option<&mut Record> {
        if self.models.len() >= MAX_MODELS && !self.models.contains_key(&id) {
            let idle = self.models.iter().filter(|(_, record)| record.is_idle());
            let (&least_used, _) = idle.min_by_key(|(_, record)| record.attempts())?;
            self.models.remove(&least_used);
        }
        Some(self.models.entry(id).or_default())
    }
}

#[cfg(test)]
#[path = "health_test.rs"]
mod tests;
