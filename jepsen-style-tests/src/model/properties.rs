//! The properties that the model check verifies in every reachable state. They compare the quota state with the actual
//! spend (`World::truth`), which only the model knows.
//!
//! An `always` property must hold in every state. A `sometimes` property must hold in at least one, which shows that
//! the search is not trivial. `World::violation` records an error that was visible only during the last transition.

use stateright::Property;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::LeaseView;
use tollgate_ratelimit::unit::Amount;

use super::node::{LocalLease, Node, Run, Tally, Totals};
use super::world::{TransitionError, WINDOW_MS, WINDOWS, World};
use super::{QuotaModel, Scope, State};

/// The main safety property. The other properties support it.
pub const LIMITS_HOLD: &str = "no window is spent beyond its limit";

/// The safety properties, and reachability properties that prove that the search covers the relevant states.
pub(super) fn all() -> Vec<Property<QuotaModel>> {
    vec![
        Property::always(LIMITS_HOLD, |_, state: &State| within_limits(&state.world)),
        Property::always("the quota state's invariants hold", |_, state: &State| {
            state.world.violation != Some(TransitionError::Stopped) && state.world.quota_state.is_valid
        }),
        Property::always("value is conserved", |_, state: &State| conserved(&state.world)),
        Property::always("the quota state records only what happened", |_, state: &State| {
            records_only_actual(&state.world)
        }),
        Property::always("a batch counts once", |_, state: &State| {
            state.world.violation != Some(TransitionError::Reapplied)
        }),
        Property::always("valid batches are accepted", |_, state: &State| {
            state.world.violation != Some(TransitionError::ValidBatchRejected)
        }),
        Property::always("a lease belongs to the current window", |_, state: &State| {
            state.world.violation != Some(TransitionError::Window)
        }),
        Property::always("cluster time never runs backwards", |_, state: &State| {
            state.world.violation != Some(TransitionError::Backwards)
        }),
        Property::always("at rest, the quota state matches the actual spend", |_, state: &State| {
            !is_quiescent(&state.world) || matches_ground_truth(&state.world)
        }),
        Property::always("at rest, every lease has a live holder", |_, state: &State| {
            !is_quiescent(&state.world) || nothing_stranded(&state.world)
        }),
        Property::sometimes("a full limit is spent and reported", |_, state: &State| {
            let truth = &state.world.truth;
            is_quiescent(&state.world)
                && truth.spent.iter().zip(&truth.highest).any(|(spent, limit)| spent >= limit)
        }),
        Property::sometimes("every event in the scope has occurred", |model: &QuotaModel, state: &State| {
            has_exhausted_scope(&state.world, &model.scope)
        }),
    ]
}

/// Whether every event that the scope allows has occurred as often as it may, and the cluster has got over them.
fn has_exhausted_scope(world: &World, scope: &Scope) -> bool {
    let counts = &world.counts;
    let all_occurred = world.clock + 1 == scope.times_ms.len()
        && counts.crashes == scope.crashes
        && counts.forgotten == scope.forgotten
        && counts.limits == scope.limits.len();
    // A scope that forgets a node need not come to rest.
    let is_at_rest = || is_quiescent(world) || scope.forgotten > 0;
    let spent_in_each_window = || world.window() == 0 || world.truth.spent.iter().all(|spent| *spent > 0);
    all_occurred && is_at_rest() && spent_in_each_window()
}

/// The state of each node's running process. A node that is down has none.
fn runs(world: &World) -> impl Iterator<Item = &Run> {
    world.nodes.iter().filter_map(|node| node.run.as_ref())
}

/// Whether each window's spend is within its limit, apart from overruns, which are costs that no lease covered. Open
/// reservations count as spent, because nothing can prevent a node from spending them.
fn within_limits(world: &World) -> bool {
    let mut used = world.truth.spent;
    for (window, reserved) in runs(world).flat_map(Run::open_reservations) {
        used[window.min(WINDOWS - 1)] += reserved;
    }
    // A window may use the highest limit that it ever had, plus the spend that no lease covered.
    let bounds = world.truth.highest.iter().zip(&world.truth.overran).map(|(limit, overran)| limit + overran);
    used.iter().zip(bounds).all(|(used, bound)| *used <= bound)
}

/// The part of a lease that its holder has neither spent nor returned, as far as the quota state knows.
fn outstanding(lease: &LeaseView) -> i128 {
    i128::from(lease.record.granted) - i128::from(lease.record.settled) - i128::from(lease.record.returned)
}

/// Whether each bucket's spent, leased and free amounts add up to its limit plus its adjustments.
fn conserved(world: &World) -> bool {
    world.quota_state.buckets().all(|bucket| {
        let leased: i128 =
            world.quota_state.leases(&bucket.name, bucket.window.start).iter().map(outstanding).sum();
        let overran: Amount = world.truth.overran.iter().sum();
        // The only adjustment in this model is debt carried over from spend beyond a lease, so it is never positive and
        // never exceeds that spend.
        let is_valid_debt = bucket.adjusted <= 0 && bucket.adjusted.unsigned_abs() <= overran;
        let allowed = i128::from(world.truth.limit) + i128::from(bucket.adjusted);
        is_valid_debt && i128::from(bucket.spent) + leased + bucket.free == allowed
    })
}

fn all_leases(quota_state: &QuotaState) -> impl Iterator<Item = LeaseView> {
    quota_state.buckets().flat_map(|bucket| quota_state.leases(&bucket.name, bucket.window.start))
}

/// The holder's own copy of a lease, if the holder is running and knows of it.
fn local_lease<'a>(world: &'a World, lease: &LeaseView) -> Option<&'a LocalLease> {
    let run = runs(world).find(|run| run.session == lease.session)?;
    run.leases.iter().find(|local| local.id == lease.record.lease)
}

/// The quota state records only amounts that were actually spent or returned, and no node holds more than it was
/// granted.
fn records_only_actual(world: &World) -> bool {
    let buckets_agree = world.quota_state.buckets().all(|bucket| {
        let window = usize::try_from(bucket.window.start.0 / WINDOW_MS).unwrap_or(usize::MAX);
        let spent = world.truth.spent.get(window).copied().unwrap_or_default();
        // Forfeited leases count as spent in full, whether or not they were used.
        bucket.spent - bucket.forfeited <= spent
    });
    let leases_agree = all_leases(&world.quota_state).all(|lease| {
        local_lease(world, &lease).is_none_or(|local| {
            lease.record.settled <= local.totals.settled
                && lease.record.returned <= local.totals.returned
                && local.granted <= lease.record.granted
        })
    });
    let recorded = recorded_total(world);
    let truth = world.truth.finished;
    buckets_agree && leases_agree && recorded.requests <= truth.requests && recorded.cost <= truth.cost
}

/// The requests and cost in all usage rows of the quota state. The model's cost is a number of tokens.
fn recorded_total(world: &World) -> Tally {
    let mut sum = Tally::default();
    for (_, row) in world.quota_state.rows().rows() {
        sum.add(Tally { requests: row.requests, cost: row.usage.total });
    }
    sum
}

/// Whether the cluster is at rest: every node is running, the quota state has confirmed all usage, and no earlier run
/// is left to settle.
pub(super) fn is_quiescent(world: &World) -> bool {
    let is_idle = |node: &Node| node.journal.is_none() && node.run.as_ref().is_some_and(Run::is_quiescent);
    world.nodes.iter().all(is_idle)
}

/// Whether the quota state has counted exactly the actual spend of the model's only budget. It may count more if a
/// session ended without a final batch, because that session's leases count as spent in full.
fn matches_ground_truth(world: &World) -> bool {
    let spent: Amount = world.truth.spent.iter().sum();
    let counted = world.quota_state.total_spent(BudgetId(1));
    if world.truth.forfeited {
        counted >= spent
    } else {
        counted == spent && recorded_total(world) == world.truth.finished
    }
}

/// Whether every lease in the quota state belongs to a running node that agrees with the quota state's amounts.
fn nothing_stranded(world: &World) -> bool {
    all_leases(&world.quota_state).all(|lease| {
        let reported = Totals {
            settled: lease.record.settled,
            overrun: lease.record.overrun,
            returned: lease.record.returned,
        };
        local_lease(world, &lease)
            .is_some_and(|local| local.granted == lease.record.granted && local.totals == reported)
    })
}
