//! The homes of small rate limits. Gossip is instant among the nodes that reach each other. A request that another node
//! counts moves to that node, where it arrives after a round trip.

use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::home::{HomeTable, Lender, Peer, check_contention};
use tollgate_ratelimit::wallet::Terms;

use super::World;
use super::event::{Event, ProcessEvent};
use super::log::GLOBAL;
use super::network::Endpoint;
use super::node::Life;
use super::observation::Arrival;

/// A process's homes.
#[derive(Debug, Default)]
pub(super) struct Homes {
    table: HomeTable,
    announcement: String,
}

impl World {
    /// Exchanges announcements.
    pub(super) fn update_homes(&mut self, node: usize) {
        if !self.config.uses_homes {
            return;
        }
        let serving = (0..self.nodes.len()).filter(|other| self.can_call(node, *other));
        let heard: Vec<_> = serving
            .map(|other| &self.nodes[other])
            .map(|other| (other.id, other.region.to_string(), other.view.homes.announcement.clone()))
            .collect();
        let peers: Vec<_> = heard
            .iter()
            .map(|(node, region, announcement)| Peer { node: *node, region, announcement })
            .collect();
        let now = self.clock(node);
        let region = self.nodes[node].region.to_string();
        let homes = &mut self.nodes[node].view.homes;
        homes.announcement = homes.table.update(&region, &peers, now);

        let wallet = self.find_account(node, GLOBAL).and_then(|account| self.accounts[account].wallet());
        if let Some((wallet, (bucket, terms))) = wallet.zip(self.small_limit(node))
            && let Ok(local_bucket) = wallet.local_bucket(&bucket, terms)
        {
            let host = &self.nodes[node];
            local_bucket.set_home(host.view.homes.table.is_settled(&local_bucket, host.id, now));
        }
    }

    /// Adds a request to its node's demand.
    pub(super) fn record_demand(&mut self, node: usize) {
        let Some((bucket, terms)) = self.small_limit(node) else { return };
        let Some(wallet) = self.paying_account(node).and_then(|account| self.accounts[account].wallet())
        else {
            return;
        };
        let Ok(local_bucket) = wallet.local_bucket(&bucket, terms) else { return };
        let host = &self.nodes[node];
        let lender = if host.view.preferred == GLOBAL { Lender::Leader } else { Lender::Group };
        let is_counted_by_leader =
            check_contention(self.global(), &local_bucket, &host.region.to_string(), lender);
        let now = self.clock(node);
        self.nodes[node].view.homes.table.record_request(&bucket, is_counted_by_leader, now);
    }

    /// Sends a request to its home, and returns whether it has one that is another node.
    pub(super) fn send_home(&mut self, mut arrival: Arrival) -> bool {
        let node = arrival.request.node;
        let Some(home) = self.home_of(node).filter(|home| *home != node && !arrival.is_at_home) else {
            return false;
        };
        let Some(latency_ms) = self.latency_ms(Endpoint::Node(node), Endpoint::Node(home)) else {
            return false;
        };
        arrival.request.node = home;
        arrival.is_at_home = true;
        let arrives = Event::Process(self.process(home), ProcessEvent::Retry(Box::new(arrival)));
        self.events.push(self.now_ms + 2 * latency_ms, arrives);
        true
    }

    pub(super) fn is_home(&self, node: usize) -> bool {
        self.home_of(node) == Some(node)
    }

    fn home_of(&self, node: usize) -> Option<usize> {
        let (bucket, _) = self.small_limit(node)?;
        let home = self.nodes[node].view.homes.table.home(&bucket, self.clock(node))?;
        usize::try_from(home.0).ok().filter(|home| self.can_call(node, *home))
    }

    fn can_call(&self, node: usize, other: usize) -> bool {
        let is_reachable = self.latency_ms(Endpoint::Node(node), Endpoint::Node(other)).is_some();
        is_reachable && self.nodes[other].life == Life::Running && self.paying_account(other).is_some()
    }

    /// The first user's bucket of the first budget, if it can have a home.
    fn small_limit(&self, node: usize) -> Option<(BucketName, &Terms)> {
        let budget = self.nodes[node].view.budgets.first().filter(|budget| budget.is_small)?;
        Some((self.bucket_of(budget.index, budget.id, 0), &budget.terms))
    }
}
