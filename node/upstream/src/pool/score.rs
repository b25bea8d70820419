//! Ranks the endpoints of a pool for a request. A pure function of the endpoints' load.
//!
//! Each endpoint has a cost, measured in queued requests. A cached prompt prefix lowers the cost, but never enough to
//! outweigh a long queue.

use smallvec::SmallVec;
use tollgate_crds::Distance;

use super::figures::Figures;

/// A running request only takes a share of each decoding step, so it costs less than a queued one.
const RUNNING: f64 = 0.25;
/// A server with a full KV cache evicts prompts and has to recompute them.
const FULL_CACHE: f64 = 4.0;
/// Recomputing a whole prompt takes about as long as this many queued requests.
const KNOWN_PROMPT: f64 = 3.0;
/// Another zone costs as much as a short queue, and another region as much as a long one.
const OTHER_ZONE: f64 = 2.0;
const OTHER_REGION: f64 = 10.0;
/// Costs closer than this are a tie, broken at random. Otherwise all nodes would pick the same endpoint from slightly
/// stale metrics.
const ALIKE: f64 = 0.2;
/// Max endpoints to try for one request.
const MOST: usize = 3;

/// The inputs to an endpoint's cost.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Standing {
    /// The last scraped metrics.
    pub(super) figures: Figures,
    /// The change in this node's in-flight requests since that scrape.
    pub(super) since: f64,
    /// The fraction of the prompt that the endpoint recently received as a prefix.
    pub(super) known: f64,
    pub(super) distance: Distance,
}

impl Standing {
    fn price(&self) -> f64 {
        let Figures { waiting, running, cache_used } = self.figures;
        // If the server already has a queue, new requests wait too.
        let since = if waiting > 0.0 { self.since } else { self.since * RUNNING };
        let way = match self.distance {
            Distance::Zone => 0.0,
            Distance::Region => OTHER_ZONE,
            Distance::Far => OTHER_REGION,
        };
        way + waiting + running * RUNNING + since + cache_used * FULL_CACHE - self.known * KNOWN_PROMPT
    }
}

/// Returns the indexes of the endpoints to try, best first. `random` is uniform in 0..2^32.
pub(super) fn order(all: &[(usize, Standing)], draw: u32) -> SmallVec<[usize; MOST]> {
    let mut prices: SmallVec<[(usize, f64); 16]> = all.iter().map(|(at, one)| (*at, one.price())).collect();
    prices.sort_by(|(_, one), (_, other)| one.total_cmp(other));
    let Some((_, best)) = prices.first().copied() else { return SmallVec::new() };
    let alike = prices.iter().take_while(|(_, price)| price - best < ALIKE).count();
    let chosen = usize::try_from((u64::from(draw) * alike as u64) >> 32).unwrap_or(0);
    prices[..=chosen].rotate_right(1);
    prices.iter().take(MOST).map(|(at, _)| *at).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_endpoint_is_found() {
        let one = |waiting: f64, running: f64, cache_used: f64| Standing {
            figures: Figures { waiting, running, cache_used },
            ..Standing::default()
        };
        let idle = one(0.0, 0.0, 0.0);
        let since = |since: f64, one: Standing| Standing { since, ..one };
        let known = |known: f64, one: Standing| Standing { known, ..one };
        let near = |one: Standing| Standing { distance: Distance::Region, ..one };
        #[rustfmt::skip]
        let rows: [(&[Standing], u32, &[usize], &str); 14] = [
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
            (&[idle, known(1.0, one(0.0, 4.0, 0.3))],              0, &[1, 0],    "who knows the prompt, though it has more to do"),
            (&[idle, known(1.0, one(4.0, 4.0, 0.3))],              0, &[0, 1],    "but not at the end of a long queue"),
            (&[known(0.2, idle), known(0.9, idle)],                0, &[1, 0],    "who knows more of it"),
            (&[idle, idle, one(9.0, 0.0, 0.0), idle, idle],        0, &[0, 1, 3], "three are tried, the worst not"),
        ];
        for (all, draw, want, why) in rows {
            let all: Vec<(usize, Standing)> = all.iter().copied().enumerate().collect();
            assert_eq!(&order(&all, draw)[..], want, "{why}");
        }
    }
}
