//! Ranks the endpoints of a pool for a request. A pure function of the endpoints' load.
//!
//! Each endpoint has a cost, measured in queued requests. A cached prompt prefix lowers the cost, but never enough to
//! outweigh a long queue.

use smallvec::SmallVec;
use tollgate_crds::Distance;

use super::server_metrics::ServerMetrics;

/// The cost of a running request. It is below 1 because it takes only a share of each decoding step.
const RUNNING_COST: f64 = 0.25;
/// The cost of a full KV cache, which makes the server evict prompts and recompute them.
const FULL_CACHE_COST: f64 = 4.0;
/// The discount for a fully cached prompt. Recomputing a prompt takes about as long as this many queued requests.
const CACHED_PROMPT_DISCOUNT: f64 = 3.0;
/// Another zone costs as much as a short queue, and another region as much as a long one.
const OTHER_ZONE_COST: f64 = 2.0;
const OTHER_REGION_COST: f64 = 10.0;
/// Costs closer than this are a tie, broken at random. Otherwise all nodes would pick the same endpoint from slightly
/// stale metrics.
const TIE_MARGIN: f64 = 0.2;
/// Max endpoints to try for one request.
const MAX_ATTEMPTS: usize = 3;

/// The inputs to an endpoint's cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ScoreInputs {
    /// The last scraped metrics.
    pub(super) metrics: ServerMetrics,
    /// The change in this node's in-flight requests since that scrape.
    pub(super) in_flight_delta: f64,
    /// The fraction of the prompt that the endpoint recently received as a prefix.
    pub(super) cached_share: f64,
    pub(super) distance: Distance,
}

impl ScoreInputs {
    fn cost(&self) -> f64 {
        let ServerMetrics { waiting, running, cache_used } = self.metrics;
        // If the server already has a queue, new requests wait too.
        let delta_cost =
            if waiting > 0.0 { self.in_flight_delta } else { self.in_flight_delta * RUNNING_COST };
        let distance_cost = match self.distance {
            Distance::Zone => 0.0,
            Distance::Region => OTHER_ZONE_COST,
            Distance::Far => OTHER_REGION_COST,
        };
        distance_cost + waiting + running * RUNNING_COST + delta_cost + cache_used * FULL_CACHE_COST
            - self.cached_share * CACHED_PROMPT_DISCOUNT
    }
}

/// Returns the indexes of the endpoints to try, best first. `random` is uniform in 0..2^32.
pub(super) fn order(endpoints: &[(usize, ScoreInputs)], random: u32) -> SmallVec<[usize; MAX_ATTEMPTS]> {
    let mut costs: SmallVec<[(usize, f64); 16]> =
        endpoints.iter().map(|(index, item)| (*index, item.cost())).collect();
    costs.sort_by(|(_, item), (_, other)| item.total_cmp(other));
    let Some((_, best)) = costs.first().copied() else { return SmallVec::new() };
    let tied = costs.iter().take_while(|(_, cost)| cost - best < TIE_MARGIN).count();
    // Scale `random` to an index among the tied endpoints, and move that endpoint to the front.
    let chosen = usize::try_from((u64::from(random) * tied as u64) >> 32).unwrap_or(0);
    costs[..=chosen].rotate_right(1);
    costs.iter().take(MAX_ATTEMPTS).map(|(index, _)| *index).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_endpoint_is_found() {
        let one = |waiting: f64, running: f64, cache_used: f64| ScoreInputs {
            metrics: ServerMetrics { waiting, running, cache_used },
            ..ScoreInputs::default()
        };
        let idle = one(0.0, 0.0, 0.0);
        let since = |since: f64, one: ScoreInputs| ScoreInputs { in_flight_delta: since, ..one };
        let known = |known: f64, one: ScoreInputs| ScoreInputs { cached_share: known, ..one };
        let near = |one: ScoreInputs| ScoreInputs { distance: Distance::Region, ..one };
        #[rustfmt::skip]
        let rows: [(&[ScoreInputs], u32, &[usize], &str); 14] = [
            (&[idle, near(one(2.0, 4.0, 0.1))],                    0, &[1, 0],    "the own region, though some wait there"),
            (&[idle, near(one(9.0, 4.0, 0.1))],                    0, &[0, 1],    "but not when it is full"),
            (&[],                                                  0, &[],        "nobody is there"),
            (&[one(2.0, 4.0, 0.1), idle],                          0, &[1, 0],    "the shorter queue"),
            (&[one(0.0, 8.0, 0.1), one(0.0, 2.0, 0.1)],            0, &[1, 0],    "fewer that run"),
            (&[one(0.0, 2.0, 0.9), one(0.0, 2.0, 0.2)],            0, &[1, 0],    "more room"),
            (&[idle, idle, idle],                                  0, &[0, 1, 2], "any of those that are alike"),
            (&[idle, idle, idle],                           u32::MAX, &[2, 0, 1], "as chance has it"),
            (&[since(4.0, idle), idle],                            0, &[1, 0],    "what was sent there since counts"),
            (&[since(1.0, one(1.0, 4.0, 0.1)), one(1.5, 4.0, 0.1)], 0, &[1, 0],   "all the more where others wait"),
            (&[idle, known(1.0, one(0.0, 4.0, 0.3))],              0, &[1, 0],    "a cached prompt outweighs some load"),
            (&[idle, known(1.0, one(4.0, 4.0, 0.3))],              0, &[0, 1],    "but not at the end of a long queue"),
            (&[known(0.2, idle), known(0.9, idle)],                0, &[1, 0],    "the longer cached prefix"),
            (&[idle, idle, one(9.0, 0.0, 0.0), idle, idle],        0, &[0, 1, 3], "three are tried, the worst not"),
        ];
        for (all, draw, want, why) in rows {
            let all: Vec<(usize, ScoreInputs)> = all.iter().copied().enumerate().collect();
            assert_eq!(&order(&all, draw)[..], want, "{why}");
        }
    }
}
