//! A request's wait in the queue of one Capacity: how long it may take, and how it ends.
//!
//! A Capacity describes a provider's limits. A `Gate` is one Capacity that the request must pass, and a `Clearance` is
//! its permission to send. Instead of waiting, a request may *spill* over to another backend. If it has to wait there
//! too, it also waits at its *origin*, the backend that it came from, and goes to whichever has a clearance first.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_crds::OnFull;
use tollgate_ratelimit::capacity::{Dismissal, LimitId, Obstacle, Request, Size, Timing};
use tollgate_ratelimit::time::NodeTime;
use tollgate_telemetry::capacity::{self as telemetry, CapacityWait, Outcome};
use tollgate_telemetry::context::RequestContext;

use super::{Entry, Gate, MAX_HOLD, Origin, open_gates, status};
use crate::billing::Admission;
use crate::call::plan::Routed;
use crate::call::preference;
use crate::call::response::Queueing;
use crate::refusal::Refusal;
use crate::refusal::capacity::{NoCapacity, Reason};
use crate::state::capacity::{Clearance, Decision, Destination, Waiting, millis, stated_timeout};

/// A waiting request takes about this much memory besides its body.
const MIN_REQUEST_BYTES: usize = 16 << 10;
/// How often a waiting request checks whether its backend is still worth the wait.
const HEALTH_INTERVAL: Duration = Duration::from_millis(500);
/// A stream gets keep-alives while it waits only if the Capacity's `maxWait` is longer than this, which is the default.
const LONGEST_SILENT_WAIT: Duration = Duration::from_secs(30);

/// A request on its way through the Capacities of one backend.
pub(super) struct Waiter<'a> {
    pub(super) entry: Entry<'a>,
    pub(super) destination: Destination<'a>,
    pub(super) size: Size,
    pub(super) arrived_at: NodeTime,
    pub(super) admission: &'a mut Admission,
    pub(super) context: &'a mut RequestContext,
    /// Gets the clearance with which the request returns to its origin.
    pub(super) returning: &'a mut Option<Box<Clearance>>,
}

/// What ends a wait.
enum Ending {
    Decided(Decision),
    /// The backend has gone out of service, and another one is left.
    OutOfService,
    ClearanceAtOrigin(Clearance),
    /// The node is shutting down.
    Draining,
}

impl Waiter<'_> {
    /// Puts the request into a gate's queue.
    pub(super) fn enqueue(&self, gate: &Gate<'_>) -> Waiting {
        let mut request = self.request(gate, self.destination.limit(), self.entry.delay);
        if self.spills(gate) {
            request.timing.max_wait_ms = 0;
        }
        gate.queue.enqueue(gate.pool.clone(), request)
    }

    /// Also puts the request into a queue of its origin: the first that has no clearance at once, or else the last.
    fn enqueue_at_origin(&self) -> Option<Waiting> {
        let Origin { candidate: index, delay } = self.entry.origin?;
        let routed @ Routed { plan, call, .. } = self.entry.routed;
        let candidate = &plan.rule.candidates[index];
        let model = candidate.model(call.model.name());
        let destination = Destination { candidate, model: &model, tier: self.destination.tier };
        if is_out_of_service(routed, destination) {
            return None;
        }

        let gates = open_gates(routed, index, destination).ok()?;
        let enqueue = |gate: &Gate<'_>| {
            gate.queue.enqueue(gate.pool.clone(), self.request(gate, destination.limit(), delay))
        };
        let (last, others) = gates.split_last()?;
        for gate in others {
            let mut waiting = enqueue(gate);
            match waiting.take_decision() {
                Some(Ok(_unused_clearance)) => {}
                Some(Err(_)) => return None,
                None => return Some(waiting),
            }
        }
        Some(enqueue(last))
    }

    /// Describes the request to a gate's queue.
    fn request(&self, gate: &Gate<'_>, limit: LimitId, delay: Duration) -> Request {
        let call = self.entry.routed.call;
        // Earlier waits of this request count toward the max wait.
        let max_wait = gate.claim.capacity.max_wait.saturating_sub(self.waited());
        let timing = Timing {
            arrived_at: self.arrived_at,
            delay_ms: millis(delay),
            max_wait_ms: millis(max_wait),
            timeout_ms: self
                .timeout(gate)
                .map(|timeout| millis(timeout.saturating_sub(self.context.started.elapsed()))),
            is_streamed: call.peek.stream,
        };
        Request {
            flow: gate.claim.flow.clone(),
            priority: gate.priority,
            counting: gate.claim.counting,
            size: self.size,
            bytes: call.body.len().max(MIN_REQUEST_BYTES),
            limit,
            timing,
        }
    }

    /// Waits for the request's clearance, until it is dismissed, spills over to another backend or the node drains.
    /// `known` is the decision, if that was made at once. The clearance of another gate, `held`, is given back after
    /// `MAX_HOLD`.
    pub(super) async fn wait(
        &mut self,
        gate: &Gate<'_>,
        mut waiting: Waiting,
        known: Option<Decision>,
        held: &mut Option<Clearance>,
    ) -> Result<Clearance, Refusal> {
        self.admission.release_reservation();
        let record = self.new_record(gate);
        // This records the request's `outcome` in the metrics when it is dropped.
        let mut gauge = telemetry::Waiting::start(&record);
        let limit = record.limit;
        self.context.capacity_wait = Some(Box::new(record));

        // A request that has not been sent anywhere leaves a draining node at once, because another node can serve it.
        let drain = &self.entry.routed.gateway.drain;
        let drain = if self.context.attempts == 0 { &drain.started } else { &drain.timed_out };
        let ended = if let Some(decision) = known {
            Ending::Decided(decision)
        } else {
            self.entry.client.begin_queueing(Queueing {
                queue: Arc::clone(&gate.queue),
                flow: gate.claim.flow.clone(),
                is_long: gate.claim.capacity.max_wait > LONGEST_SILENT_WAIT,
                since: Instant::now(),
                waited: None,
            });
            let at_origin = self.enqueue_at_origin();
            gauge.count_as_queued();
            let ending = async {
                tokio::select! {
                    biased;
                    ending = await_decision(self.entry, self.destination, &mut waiting, held) => ending,
                    Some(clearance) = await_clearance(at_origin) => Ending::ClearanceAtOrigin(clearance),
                }
            };
            let ended = drain.unless_set(pin!(ending)).await.unwrap_or(Ending::Draining);
            self.entry.client.end_queueing();
            ended
        };
        drop(waiting);
        let delay = std::mem::take(&mut self.entry.delay);
        // Stop the record's clock: `before` now has the total of all waits, including this one.
        if let Some(record) = &mut self.context.capacity_wait {
            record.before = record.duration();
            record.since = None;
        }

        let reason = match ended {
            Ending::Decided(Ok(clearance)) => {
                gauge.outcome = Outcome::Waited;
                return Ok(clearance);
            }
            Ending::Draining => {
                gauge.outcome = Outcome::Refused;
                return Err(Refusal::Draining);
            }
            Ending::ClearanceAtOrigin(clearance) => {
                *self.returning = Some(Box::new(clearance));
                Reason::Returned
            }
            Ending::OutOfService => Reason::Spilled,
            Ending::Decided(Err(_)) if self.spills(gate) => Reason::Spilled,
            Ending::Decided(Err(Dismissal::Full)) => Reason::QueueFull,
            Ending::Decided(Err(Dismissal::TimedOut)) => Reason::TimedOut,
            Ending::Decided(Err(Dismissal::Hopeless)) => Reason::Hopeless,
        };
        let moves_on = matches!(reason, Reason::Spilled | Reason::Returned);
        gauge.outcome = if moves_on { Outcome::Spilled } else { Outcome::Refused };
        Err(self.refusal(gate, limit, reason, delay))
    }

    /// The refusal of a request that leaves a gate's queue without a clearance. The client is told to retry once the
    /// queue has cleared, and not before `delay` has passed.
    fn refusal(&self, gate: &Gate<'_>, limit: &'static str, reason: Reason, delay: Duration) -> Refusal {
        let clears_in_ms =
            status(&gate.queue, &gate.claim, gate.priority, self.destination.limit()).clears_in_ms;
        let waited = self.waited();
        let retry_after = Duration::from_millis(clears_in_ms.max(1)).max(delay.saturating_sub(waited));
        let capacity = Arc::clone(&gate.claim.capacity.name);
        Refusal::NoCapacity(Box::new(NoCapacity { capacity, limit, reason, waited, retry_after }))
    }

    /// The request's record of a wait that begins now, with the state of the queue as the request finds it.
    fn new_record(&self, Gate { claim, priority, queue, .. }: &Gate<'_>) -> CapacityWait {
        let settings = &claim.capacity.settings;
        let found = status(queue, claim, *priority, self.destination.limit());
        let obstacle = if self.entry.delay.is_zero() { found.obstacle } else { Some(Obstacle::Throttled) };
        CapacityWait {
            capacity: Arc::clone(&claim.capacity.name),
            class: Arc::clone(&settings.class(&claim.flow).name),
            priority: *priority,
            limit: obstacle.map_or("queue", Obstacle::name),
            behind: found.behind.map(|flow| (Arc::clone(&settings.class(&flow).name), flow.owner)),
            before: self.waited(),
            since: Some(Instant::now()),
        }
    }

    /// The total of the request's waits so far.
    fn waited(&self) -> Duration {
        self.context.capacity_wait.as_ref().map_or(Duration::ZERO, |record| record.duration())
    }

    /// The time after its arrival at which the request fails: that of its rule, or the one that its client states.
    fn timeout(&self, gate: &Gate<'_>) -> Option<Duration> {
        let Routed { plan, call, .. } = self.entry.routed;
        // An SDK's timeout for a stream starts again with each keep-alive.
        let gets_keep_alives = call.peek.stream && gate.claim.capacity.max_wait > LONGEST_SILENT_WAIT;
        // So the stated timeout is ignored, unless it would expire before the keep-alives begin.
        let stated = stated_timeout(&call.headers)
            .filter(|timeout| !gets_keep_alives || *timeout < LONGEST_SILENT_WAIT);
        stated.into_iter().chain(plan.rule.request_timeout).min()
    }

    /// Whether the request goes to another backend instead of waiting.
    fn spills(&self, gate: &Gate<'_>) -> bool {
        let on_full = self.entry.routed.plan.rule.on_full.unwrap_or(gate.claim.capacity.on_full);
        self.entry.has_fallback
            && (on_full == OnFull::Spill || is_out_of_service(self.entry.routed, self.destination))
    }
}

/// Returns `None` if the request is not in a queue, or is dismissed from it.
async fn await_clearance(waiting: Option<Waiting>) -> Option<Clearance> {
    let mut waiting = waiting?;
    (&mut waiting.decision).await.ok()?.ok()
}

/// Waits for the queue's decision, unless the backend goes out of service and another one is left.
async fn await_decision(
    entry: Entry<'_>,
    destination: Destination<'_>,
    waiting: &mut Waiting,
    held: &mut Option<Clearance>,
) -> Ending {
    let since = Instant::now();
    loop {
        if let Ok(decision) = tokio::time::timeout(HEALTH_INTERVAL, &mut waiting.decision).await {
            // The channel never closes without a decision, so the fallback value is not used in practice.
            return Ending::Decided(decision.unwrap_or(Err(Dismissal::Full)));
        }
        if since.elapsed() >= MAX_HOLD {
            *held = None;
        }
        if entry.has_fallback && is_out_of_service(entry.routed, destination) {
            return Ending::OutOfService;
        }
    }
}

/// Whether the backend fails or has been disabled. Its slots may then be held by stalled requests for a long time.
fn is_out_of_service(
    Routed { gateway, plan, call }: Routed<'_>,
    Destination { candidate, .. }: Destination<'_>,
) -> bool {
    let name = preference::health_name(plan, call, candidate);
    let request = preference::health_request(plan, call, &name);
    gateway.config.latest().disabled.contains(&candidate.backend.name)
        || plan.config.upstream(candidate).is_some_and(|upstream| upstream.is_failing(&request))
}
