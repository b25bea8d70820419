//! The arithmetic that divides a bucket among the holders of its shares (see `shares`).
//!
//! A holder wants a tenth more than its traffic, rounded up to a whole request for each of its nodes. That surplus is
//! its *margin*. In a small limit, the margins of quiet nodes can be a large part, which stays unused while busy nodes
//! refuse requests. A limit on requests therefore hands out the margins last.

use super::ShareDemand;
use crate::unit::Amount;

/// One part in this many of a share's demand is margin, so a node asks for 110 % of its traffic.
/// Larger: uneven traffic queues. Smaller: quiet nodes hold what busy ones need.
pub(crate) const MARGIN_DIVISOR: u64 = 11;
/// Holders count as equally overloaded if each of their nodes needs this many requests more than an equal part.
/// Larger: spare requests keep moving between overloaded nodes. Smaller: they stay with a node that hardly needs them.
const OVERLOAD_REQUESTS: Amount = 3;

/// One holder's claim to a bucket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) demand: ShareDemand,
    /// The amount that the holder has now.
    pub(super) held: Amount,
}

/// Divides `amount` with max-min fairness, and returns the size of each share. `demands` must be sorted, with the
/// smallest demand per node first.
///
/// Each holder is due an equal part for each of its nodes, and leaves what it does not want to the others. For example,
/// three nodes that want 10, 60 and 80 of 100 get 10, 45 and 45.
pub(super) fn divide_fairly(amount: Amount, demands: &[ShareDemand]) -> Vec<Amount> {
    let mut left = amount;
    let mut nodes_left: u128 = demands.iter().map(|demand| u128::from(demand.nodes)).sum();
    let mut sizes = Vec::with_capacity(demands.len());
    for &ShareDemand { wanted, min, nodes } in demands {
        let fair = Amount::try_from(u128::from(left) * u128::from(nodes) / nodes_left).unwrap_or(left);
        // A share that is too small for one request is raised to `min`. If not even that is left, it is 0.
        let useful = fair.max(min).min(wanted);
        let size = if useful <= left { useful } else { 0 };
        sizes.push(size);
        left -= size;
        nodes_left -= u128::from(nodes);
    }
    sizes
}

/// Divides `amount` requests fairly among the demands without their margins, and then adds the margins from what is
/// left. Returns the size of each share. `claims` must be sorted as for [`divide_fairly`]. Since data format 9.
///
/// For example, two nodes with 1.2 and 3.9 requests a second want 2 and 5. Of 5, they get 1 and 4, where
/// [`divide_fairly`] would give 2 and 3. Requests then queue on the first node, until it wants 3 and gets 2 again.
pub(super) fn divide_margins_last(amount: Amount, claims: &[Claim]) -> Vec<Amount> {
    let demands: Vec<ShareDemand> = claims.iter().map(|claim| claim.demand).collect();
    let fair_sizes = divide_fairly(amount, &demands);

    let order = serving_order(amount, claims);
    let needs: Vec<ShareDemand> = order.iter().map(|&index| without_margin(demands[index])).collect();
    let needed_sizes = divide_fairly(amount, &needs);
    let mut left = amount - needed_sizes.iter().sum::<Amount>();

    // What is left tops the holders up to their fair sizes. The busiest comes first, because it is the most likely to
    // use its margin.
    let mut sizes = vec![0; claims.len()];
    for (index, needed_size) in order.into_iter().zip(needed_sizes).rev() {
        let margin = fair_sizes[index].saturating_sub(needed_size).min(left);
        sizes[index] = needed_size + margin;
        left -= margin;
    }
    sizes
}

/// The part of a demand that the holder is sure to use. Each of its nodes keeps room for one request.
fn without_margin(demand: ShareDemand) -> ShareDemand {
    let nodes = u64::from(demand.nodes);
    let rounded_traffic = demand.wanted - demand.wanted / MARGIN_DIVISOR;
    let one_request_each = nodes.min(demand.wanted);
    ShareDemand { wanted: rounded_traffic.saturating_sub(nodes).max(one_request_each), ..demand }
}

/// The indexes of the claims, with the smallest need per node first.
///
/// The last holders in this order get the requests that remain after an equal division. Among holders with equal needs,
/// and among overloaded ones, those that have these requests now come last. A request that moves to another holder
/// loses some of its refill.
fn serving_order(amount: Amount, claims: &[Claim]) -> Vec<usize> {
    let node_count: u64 = claims.iter().map(|claim| u64::from(claim.demand.nodes)).sum();
    let overloaded_from = (amount / node_count.max(1)).saturating_add(OVERLOAD_REQUESTS);

    let mut order: Vec<usize> = (0..claims.len()).collect();
    order.sort_by_key(|&index| {
        let Claim { demand, held } = claims[index];
        let nodes = u64::from(demand.nodes);
        let need_per_node = without_margin(demand).wanted / nodes;
        (need_per_node.min(overloaded_from), held / nodes)
    });
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn margins_come_from_what_nobody_needs() {
        #[rustfmt::skip]
        let rows = [
            // amount  wanted     held    nodes  sizes     why
            (  9,      [2, 4],    [0, 0], 1,     [2, 4],   "there is enough for all"),
            (  5,      [2, 4],    [0, 0], 1,     [2, 3],   "the busy node may need only three"),
            (  5,      [2, 5],    [0, 0], 1,     [1, 4],   "if it needs four, the quiet one loses its margin"),
            (  4,      [1, 30],   [0, 0], 1,     [1, 3],   "but keeps room for one request"),
            (  12,     [6, 30],   [0, 0], 3,     [3, 9],   "a group has a margin for each node"),
            (  100,    [33, 300], [0, 0], 1,     [29, 71], "a tenth of the traffic is margin too"),
            (  5,      [4, 5],    [3, 2], 1,     [2, 3],   "the odd request goes to the larger need"),
            (  5,      [20, 30],  [3, 2], 1,     [3, 2],   "but stays where it is if both are overloaded"),
            (  0,      [2, 4],    [2, 3], 1,     [0, 0],   "nothing is left"),
        ];
        for (amount, wanted, held, nodes, sizes, why) in rows {
            let claims = [0, 1].map(|index| Claim {
                demand: ShareDemand { wanted: wanted[index], min: 1, nodes },
                held: held[index],
            });
            assert_eq!(divide_margins_last(amount, &claims), sizes, "{why}");
        }
    }
}
