//! Scores the endpoints of a pool of model servers. It fills in each [`Target`], from which the load balancer in
//! `tollgate_routing` then picks the cheapest.
//!
//! Each endpoint has a cost, measured in queued requests. A cached prompt prefix lowers the cost, but never enough to
//! outweigh a long queue.

use tollgate_routing::picker::Target;

use super::server_metrics::ServerMetrics;

/// The cost of a running request. It is below 1 because it takes only a share of each decoding step.
const RUNNING_COST: f64 = 0.25;
/// The cost of a full KV cache, which makes the server evict prompts and recompute them.
const FULL_CACHE_COST: f64 = 4.0;
/// The discount for a fully cached prompt. Recomputing a prompt takes about as long as this many queued requests.
const CACHED_PROMPT_DISCOUNT: f64 = 3.0;
/// The cost of each distance. Another zone costs as much as a short queue, and another region as much as a long one.
const DISTANCE_COSTS: [f64; 3] = [0.0, 2.0, 10.0];

/// The inputs to an endpoint's cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ScoreInputs {
    /// The last scraped metrics.
    pub(super) metrics: ServerMetrics,
    /// The change in this node's in-flight requests since that scrape.
    pub(super) in_flight_delta: f64,
    /// The fraction of the prompt that the endpoint recently received as a prefix.
    pub(super) cached_share: f64,
}

impl ScoreInputs {
    /// Sets the target's load and discount.
    pub(super) fn apply(&self, target: &mut Target) {
        let ServerMetrics { waiting, running, cache_used } = self.metrics;
        // If the server already has a queue, new requests wait too.
        let delta_cost =
            if waiting > 0.0 { self.in_flight_delta } else { self.in_flight_delta * RUNNING_COST };
        target.load = (waiting + running * RUNNING_COST + delta_cost + cache_used * FULL_CACHE_COST).max(0.0);
        target.discount = self.cached_share * CACHED_PROMPT_DISCOUNT;
    }
}

/// Lets requests leave a zone that is full. The load balancer prefers a lower `distance` regardless of load. So this
/// finds the cheapest of the healthiest endpoints, with distance counted as a cost, and renumbers its distance to 0.
/// If that endpoint is in another zone, the distances 0, 1, 2 become 1, 0, 3.
pub(super) fn weigh_distance(targets: &mut [Target]) {
    let cost = |target: &Target| DISTANCE_COSTS[usize::from(target.distance)] + target.load - target.discount;
    let cheapest = targets.iter().min_by(|one, other| {
        let by_health = (one.readiness, one.priority).cmp(&(other.readiness, other.priority));
        by_health.then(cost(one).total_cmp(&cost(other)))
    });
    let Some(best) = cheapest.map(|target| target.distance) else { return };
    for target in targets {
        target.distance = if target.distance == best { 0 } else { target.distance + 1 };
    }
}

#[cfg(test)]
mod tests {
    use tollgate_crds::Distance;

    use super::*;
    use crate::selection::order;

    #[test]
    fn the_best_endpoint_is_found() {
        type Server = (ScoreInputs, Distance);
        let one = |waiting: f64, running: f64, cache_used: f64| {
            let metrics = ServerMetrics { waiting, running, cache_used };
            (ScoreInputs { metrics, ..ScoreInputs::default() }, Distance::Far)
        };
        let idle = one(0.0, 0.0, 0.0);
        let since = |since: f64, (inputs, distance): Server| {
            (ScoreInputs { in_flight_delta: since, ..inputs }, distance)
        };
        let known = |known: f64, (inputs, distance): Server| {
            (ScoreInputs { cached_share: known, ..inputs }, distance)
        };
        let near = |(inputs, _): Server| (inputs, Distance::Region);
        #[rustfmt::skip]
        let rows: [(&[Server], u64, &[usize], &str); 14] = [
            (&[idle, near(one(2.0, 4.0, 0.1))],                    0, &[1, 0],    "the own region, though some wait there"),
            (&[idle, near(one(9.0, 4.0, 0.1))],                    0, &[0, 1],    "but not when it is full"),
            (&[],                                                  0, &[],        "nobody is there"),
            (&[one(2.0, 4.0, 0.1), idle],                          0, &[1, 0],    "the shorter queue"),
            (&[one(0.0, 8.0, 0.1), one(0.0, 2.0, 0.1)],            0, &[1, 0],    "fewer that run"),
            (&[one(0.0, 2.0, 0.9), one(0.0, 2.0, 0.2)],            0, &[1, 0],    "more room"),
            (&[idle, idle, idle],                                  0, &[0, 1, 2], "any of those that are alike"),
            (&[idle, idle, idle],                                  2, &[2, 0, 1], "as chance has it"),
            (&[since(4.0, idle), idle],                            0, &[1, 0],    "what was sent there since counts"),
            (&[since(1.0, one(1.0, 4.0, 0.1)), one(1.5, 4.0, 0.1)], 0, &[1, 0],   "all the more where others wait"),
            (&[idle, known(1.0, one(0.0, 4.0, 0.3))],              0, &[1, 0],    "a cached prompt outweighs some load"),
            (&[idle, known(1.0, one(4.0, 4.0, 0.3))],              0, &[0, 1],    "but not at the end of a long queue"),
            (&[known(0.2, idle), known(0.9, idle)],                0, &[1, 0],    "the longer cached prefix"),
            (&[idle, idle, one(9.0, 0.0, 0.0), idle, idle],        0, &[0, 1, 3], "three are tried, the worst not"),
        ];
        for (all, draw, want, why) in rows {
            let target = |(inputs, distance): &Server| {
                let mut target = Target { weight: 1, distance: *distance as u8, ..Target::default() };
                inputs.apply(&mut target);
                target
            };
            let mut targets: Vec<Target> = all.iter().map(target).collect();
            weigh_distance(&mut targets);
            assert_eq!(&order(&mut targets, draw)[..], want, "{why}");
        }
    }
}
