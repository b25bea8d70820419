//! Decides which clock a node uses for cluster time, by comparing its own with those of its peers.
//!
//! Cluster time never runs backwards, so one leader whose clock is a day ahead would start the next day's budgets and
//! stop all refills until that day comes. A node therefore compares clocks when it starts and when its clock jumps. If
//! its clock is wrong, it uses its peers' time until the clock is corrected.

use std::cmp::Reverse;

use crate::time::Timestamp;

/// Clocks agree if they differ by at most this much.
/// Larger: a wrong clock shifts windows unnoticed. Smaller: network delay looks like a wrong clock.
pub const TOLERANCE_MS: u64 = 2_000;

/// A node's clocks. All readings in one comparison must be for the same instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The system clock.
    pub wall: Timestamp,
    /// The time that the node uses.
    pub cluster: Timestamp,
    /// Whether other nodes have confirmed `cluster`, or there were no others.
    pub is_verified: bool,
}

/// Returns this node's reading after a comparison. `peers` are the responses of the `asked` nodes.
pub fn compare(own: Reading, peers: &[Reading], asked: usize) -> Reading {
    let agree = |one: Timestamp, other: Timestamp| one.0.abs_diff(other.0) <= TOLERANCE_MS;
    let nodes = asked + 1; // Including this node.
    let is_majority = |count: usize| 2 * count > nodes;
    if is_majority(peers.len() + 1) && peers.iter().all(|peer| agree(peer.wall, own.wall)) {
        // A majority has responded and all their system clocks agree, so this node's is trusted. This is also how an
        // operator's correction of all clocks takes effect.
        return Reading { cluster: own.wall, is_verified: true, ..own };
    }

    // Otherwise the nodes vote on the time. If any clocks are verified, only those vote.
    let mut voters: Vec<&Reading> = peers.iter().chain([&own]).collect();
    let has_verified = voters.iter().any(|voter| voter.is_verified);
    if has_verified {
        voters.retain(|voter| voter.is_verified);
    }
    let support = |time: Timestamp| voters.iter().filter(|voter| agree(voter.cluster, time)).count();
    // In a tie the earlier time wins, because a step forward cannot be undone.
    let best = voters.iter().map(|voter| voter.cluster).max_by_key(|time| (support(*time), Reverse(*time)));
    let best = best.unwrap_or(own.cluster);

    // Prefer this node's own clocks, if they agree with the result.
    let cluster = [own.wall, own.cluster].into_iter().find(|time| agree(*time, best)).unwrap_or(best);
    Reading { cluster, is_verified: has_verified || is_majority(support(best)), ..own }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 100_000_000;
    const LATE: u64 = NOW + 86_400_000;
    const EARLY: u64 = NOW - 3_600_000;

    const fn verified(wall: u64, cluster: u64) -> Reading {
        Reading { wall: Timestamp(wall), cluster: Timestamp(cluster), is_verified: true }
    }

    const fn starting(wall: u64) -> Reading {
        Reading { is_verified: false, ..verified(wall, wall) }
    }

    #[test]
    fn a_wrong_clock_follows_the_peers() {
        let right = verified(NOW, NOW);
        let following = verified(LATE, NOW);
        #[rustfmt::skip]
        let rows: [(Reading, &[Reading], usize, Reading, &str); 12] = [
            (starting(NOW + 900), &[right],                          4, verified(NOW + 900, NOW + 900), "a small skew"),
            (starting(LATE),      &[right],                          4, following, "one running peer is enough"),
            (starting(EARLY),     &[right],                          1, verified(EARLY, NOW), "a clock that is behind"),
            (starting(LATE),      &[starting(LATE), starting(LATE), right], 3, following, "a whole region boots wrong"),
            (starting(LATE),      &[starting(NOW), starting(NOW)],   2, following, "all start together"),
            (starting(LATE),      &[starting(NOW)],                  1, Reading { is_verified: false, ..following }, "a tie"),
            (starting(LATE),      &[],                               2, starting(LATE), "nobody responds"),
            (starting(LATE),      &[],                               0, verified(LATE, LATE), "a cluster of one"),
            (following,           &[right, right],                   2, following, "a jump of a running node"),
            (following,           &[following, following],           5, following, "a jump of a partitioned region"),
            (following,           &[following, following],           2, verified(LATE, LATE), "all clocks were set"),
            (verified(NOW + 5, NOW), &[following],                   4, verified(NOW + 5, NOW + 5), "the clock is right again"),
        ];
        for (own, peers, asked, expected, why) in rows {
            assert_eq!(compare(own, peers, asked), expected, "{why}");
        }
    }
}
