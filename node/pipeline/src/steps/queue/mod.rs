//! Queue: gets an attempt its clearance at each Capacity that covers its backend. A request that has to wait releases
//! its reservation first, so that it holds no budget.
//!
//! A Capacity describes what a provider account or an InferencePool can take. A `Claim` names a Capacity that covers
//! the request, and a `Clearance` is that Capacity's permission to send. A request *spills* over if it goes to another
//! backend instead of waiting. A *flow* is the requests of one class and one owner, such as a team.
//!
//! A request takes the clearances of all its Capacities together. While it waits at one, it gives back those of the
//! others.
//!
//! A request that has spilled over, and has to wait after all, also waits at its *origin*, the backend that it came
//! from. It goes to the backend that has a clearance for it first.

mod wait;

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use tollgate_api::bound;
use tollgate_cluster::wallet::clock;
use tollgate_crds::{Claim, OnFull};
use tollgate_ratelimit::capacity::{Counting, LimitId, Meter, Size, Status};
use tollgate_ratelimit::time::NodeTime;
use tollgate_telemetry::capacity::{self as telemetry, Outcome};
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::PoolGauge;
use tollgate_upstream::token_limits::TokenLimit;

use crate::billing::Admission;
use crate::call::headers;
use crate::call::kind::{Kind, Step};
use crate::call::plan::Routed;
use crate::call::response::ClientLink;
use crate::refusal::Refusal;
use crate::state::capacity::{
    Clearance, Destination, PickerHeaders, SharedQueue, millis, requested_priority,
};
use crate::state::limits::separate_tier;
use wait::Waiter;

/// A request that has waited for one clearance keeps it this long while it waits for another. Without that, it would
/// hardly ever get two clearances at once from two busy Capacities.
const MAX_HOLD: Duration = Duration::from_secs(1);

/// The attempt that needs a clearance.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) routed: Routed<'a>,
    pub(crate) client: &'a ClientLink,
    /// Whether another backend could take the call.
    pub(crate) has_fallback: bool,
    /// The time that must pass before the attempt is sent, because the backend has just refused the call.
    pub(crate) delay: Duration,
    /// Set if the call has spilled over to this backend.
    pub(crate) origin: Option<Origin>,
}

/// An earlier candidate that the call has left for lack of capacity.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) candidate: usize,
    /// The time that must pass before the call is sent there again.
    pub(crate) delay: Duration,
}

/// One of the Capacities that a request has to pass.
struct Gate<'a> {
    claim: Claim<'a>,
    priority: i32,
    /// The InferenceObjective that a pool's endpoint picker is told.
    objective: Option<Arc<str>>,
    queue: Arc<SharedQueue>,
    /// The load of the backend, if it is an InferencePool whose limit is learned.
    pool: Option<PoolGauge>,
    clearance: Option<Clearance>,
    has_waited: bool,
}

/// A request's place in one Capacity, for a dry run.
pub struct Preview {
    pub capacity: Arc<str>,
    pub class: Arc<str>,
    pub priority: i32,
    pub spills: bool,
    pub status: Status,
}

/// Returns when the attempt may be sent. Its reservation must then be renewed, because it may have been released.
/// If the backend is an InferencePool, the result has the headers for its endpoint picker.
///
/// If the request gets a clearance at its origin first, it is refused with `Reason::Returned`, and `returning` gets
/// that clearance. The attempt at the origin passes it in again.
pub(crate) async fn enter(
    entry: Entry<'_>,
    returning: &mut Option<Box<Clearance>>,
    admission: &mut Admission,
    context: &mut RequestContext,
) -> Result<Option<PickerHeaders>, Refusal> {
    let routed @ Routed { plan, call, .. } = entry.routed;
    let clearance_at_origin = returning.take();
    let candidate = &plan.rule.candidates[admission.candidate];
    let model = candidate.model(call.model.name());
    let destination = Destination { candidate, model: &model, tier: separate_tier(plan.terms) };
    let mut gates = open_gates(routed, admission.candidate, destination)?;
    let Some(first) = gates.first() else { return Ok(None) };

    let picker = tollgate_crds::is_pool(&candidate.backend).then(|| PickerHeaders {
        objective: first.objective.clone(),
        fairness_id: Arc::clone(&first.claim.flow.owner),
    });
    for cap in gates.iter().filter_map(|gate| fitting_cap(&gate.claim)) {
        admission.limit_cap(cap);
    }
    if let Some(clearance) = clearance_at_origin
        && let Some(gate) = gates.iter_mut().find(|gate| clearance.is_of(&gate.queue))
    {
        gate.clearance = Some(*clearance);
        gate.has_waited = true;
        record_return(gate, context);
    }

    let arrived_at = NodeTime(clock::now().0.saturating_sub(millis(context.started.elapsed())));
    let size = size(routed, admission);
    let mut waiter = Waiter { entry, destination, size, arrived_at, admission, context, returning };
    take_clearances(&mut waiter, &mut gates).await?;

    for Gate { claim: Claim { capacity, flow, .. }, clearance, has_waited, .. } in gates {
        if !has_waited {
            telemetry::record(&capacity.name, &capacity.settings.class(&flow).name, Outcome::Admitted, None);
        }
        admission.clearances.extend(clearance);
    }
    Ok(picker)
}

/// Records the wait of a request that has returned to its origin. The wait is attributed to the origin's `gate`,
/// because that gave the request its clearance.
fn record_return(gate: &Gate<'_>, context: &mut RequestContext) {
    let Some(wait) = &mut context.capacity_wait else { return };
    let capacity = gate.claim.capacity;
    wait.capacity = Arc::clone(&capacity.name);
    wait.class = Arc::clone(&capacity.settings.class(&gate.claim.flow).name);
    wait.priority = gate.priority;
    telemetry::record(&wait.capacity, &wait.class, Outcome::Waited, Some((wait.limit, wait.duration())));
}

/// The gates of the candidate with this index, without clearances.
fn open_gates<'a>(
    routed @ Routed { gateway, plan, call }: Routed<'a>,
    index: usize,
    destination: Destination<'_>,
) -> Result<SmallVec<Gate<'a>, 2>, Refusal> {
    let candidate = destination.candidate;
    let mut gates = SmallVec::new();
    for claim in claims(routed, index) {
        let settings = &claim.capacity.settings;
        // The client's headers may lower the priority of its class.
        let (priority, objective) = requested_priority(
            &call.headers,
            &plan.config.snapshot.quota,
            &candidate.backend,
            settings.class(&claim.flow).priority,
            claim.objective,
        )?;
        // A Capacity without configured limits learns them. For a pool, it watches the pool's load.
        let pool = match plan.config.upstream(candidate) {
            Some(upstream) if settings.is_learned() => upstream.pool_gauge(),
            _ => None,
        };
        let queue = gateway.queues.open(&claim, destination);
        gates.push(Gate { claim, priority, objective, queue, pool, clearance: None, has_waited: false });
    }
    Ok(gates)
}

/// Returns when every gate has a clearance.
async fn take_clearances(waiter: &mut Waiter<'_>, gates: &mut [Gate<'_>]) -> Result<(), Refusal> {
    // The gate whose clearance the request has waited for.
    let mut earned = gates.iter().position(|gate| gate.has_waited);
    while let Some(index) = gates.iter().position(|gate| gate.clearance.is_none()) {
        let mut waiting = waiter.enqueue(&gates[index]);
        let decision = waiting.take_decision();
        if let Some(Ok(clearance)) = decision {
            gates[index].clearance = Some(clearance);
            continue;
        }

        // The request must wait at this gate, so it gives back the clearances that it got without waiting. The
        // clearance that it last waited for is held for up to `MAX_HOLD`.
        let mut held = earned.and_then(|earned: usize| gates[earned].clearance.take());
        for gate in &mut *gates {
            gate.clearance = None;
        }
        let clearance = Box::pin(waiter.wait(&gates[index], waiting, decision, &mut held)).await?;
        if let Some(earned) = earned {
            gates[earned].clearance = held;
        }
        gates[index].clearance = Some(clearance);
        gates[index].has_waited = true;
        earned = Some(index);
    }
    Ok(())
}

/// The largest output cap that a budget may add to the request. Some providers count the cap toward their token limit,
/// so it must fit into that. `None` if the provider does not, or the Capacity has no configured token limit.
fn fitting_cap(claim: &Claim<'_>) -> Option<u64> {
    let limit = claim.capacity.settings.per_minute[Meter::Tokens as usize]?;
    let counts_cap = !matches!(claim.counting, Counting::Anthropic | Counting::Gemini | Counting::Usage);
    counts_cap.then(|| TokenLimit { limit, remaining: limit }.fitting_cap())
}

/// For a dry run, the state of each queue that the request would enter at the candidate with this index.
pub(crate) fn preview(
    routed @ Routed { gateway, plan, call }: Routed<'_>,
    index: usize,
) -> Result<Vec<Preview>, Refusal> {
    let quota = &plan.config.snapshot.quota;
    let candidate = &plan.rule.candidates[index];
    let model = candidate.model(call.model.name());
    let destination = Destination { candidate, model: &model, tier: separate_tier(plan.terms) };
    let preview = |claim: Claim<'_>| {
        let capacity = claim.capacity;
        let class = claim.capacity.settings.class(&claim.flow);
        // A preview does not report the InferenceObjective.
        let (priority, _) =
            requested_priority(&call.headers, quota, &candidate.backend, class.priority, None)?;
        let queue = gateway.queues.find(&claim, destination);
        let unused = || Status { per_minute: capacity.settings.per_minute, ..Status::default() };
        Ok(Preview {
            capacity: Arc::clone(&capacity.name),
            class: Arc::clone(&class.name),
            priority,
            spills: plan.rule.on_full.unwrap_or(capacity.on_full) == OnFull::Spill,
            status: queue.map_or_else(unused, |queue| status(&queue, &claim, priority, destination.limit())),
        })
    };
    claims(routed, index).into_iter().map(preview).collect()
}

/// The Capacities that cover the call at this candidate.
fn claims(routed @ Routed { plan, call, .. }: Routed<'_>, candidate: usize) -> Vec<Claim<'_>> {
    // A client's own provider account has its own limits.
    let is_exempt = !call.kind.passes(Step::Capacity)
        || headers::has_client_credentials(&plan.rule.candidates[candidate].backend, &call.headers);
    if is_exempt { Vec::new() } else { plan.config.snapshot.quota.claims(&routed.budget_request(candidate)) }
}

/// The request's tokens, as a provider counts them toward its rate limits.
fn size(Routed { call, .. }: Routed<'_>, admission: &Admission) -> Size {
    let (Kind::Model(endpoint), Some(active)) = (call.kind, &admission.active) else {
        return Size { input: bound::Bound::default().typical_input(call.body.len()), max_output: None };
    };
    let bound = bound::bound_peeked(endpoint, &call.peek, &call.body, active.account.facts.images());
    let cap = active.cap.or(call.peek.output_cap);
    Size {
        input: bound.input_by_characters(call.body.len()),
        max_output: if endpoint.has_output() {
            cap.map(|cap| cap.saturating_mul(bound.choices.max(1)))
        } else {
            Some(0)
        },
    }
}

fn status(queue: &SharedQueue, claim: &Claim<'_>, priority: i32, limit: LimitId) -> Status {
    queue.with(|queue| queue.status(priority, limit, millis(claim.capacity.max_wait)))
}
