//! Service counters: the tokens that each flow has recently received on all nodes.
//!
//! This is the Virtual Token Counter (Sheng et al., "Fairness in Serving Large Language Models", OSDI 2024) with
//! counters that decay. Decayed counters of different nodes can be added, and those of idle flows vanish.
//!
//! A flow is the requests of one class and one owner, such as a team. Among equal priorities, the flow with the least
//! service goes first. A class may also have a minimum share of all service, and is *starved* while it has less.
//!
//! A request's *cost* is the time in which the provider's limit refills what the request uses.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Flow, MAX_FLOWS, Settings, real};

/// A flow's counter decays by the factor e in this time.
/// Larger: an old burst keeps a flow last. Smaller: one request decides the order.
const FLOW_DECAY_MS: f64 = 30_000.0;
/// The same for a class's counter.
/// Larger: an idle class saves up its minimum share. Smaller: that share is uneven.
const CLASS_DECAY_MS: f64 = 10_000.0;
/// Counters of other nodes arrive late, so a flow is ahead only if its counter is below this fraction of another.
/// Larger: nodes yield to each other's outdated counters. Smaller: flows on different nodes are served unevenly.
const CLEAR_LEAD: f64 = 0.97;
/// When a flow starts to wait, its counter is raised to this fraction of the lowest waiting flow's.
/// Larger: a light flow no longer goes first. Smaller: an idle flow saves up service.
const LIFT: f64 = 0.9;
/// A smaller counter is dropped.
/// Larger: light flows are forgotten. Smaller: idle ones fill the table.
const MIN_TOKENS: f64 = 0.5;
/// The max flows in a report. Those with the most service are reported.
const MAX_REPORTED_FLOWS: usize = 256;

/// A place in the order of requests.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Rank {
    /// Whether the request's class has less than its minimum share.
    pub(super) is_starved: bool,
    pub(super) priority: i32,
    /// The flow's counter, divided by its weight.
    pub(super) service: f64,
}

/// The service of one flow, in tokens.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counter {
    /// The tokens that the flow has received.
    served: f64,
    /// Tokens that the flow did not receive, but is treated as if it had; see [`Service::lift`].
    lifted: f64,
}

/// The counters of one node, as it reports them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counters {
    flows: Vec<(Flow, Counter)>,
    /// The tokens of each class, by index.
    classes: Vec<f64>,
    /// The total cost of the requests that the node has admitted. It decays like the flows' counters.
    busy_ms: f64,
}

/// What a flow has recently received on one node.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) flow: Flow,
    pub(super) tokens: f64,
    /// The fraction of the provider's rate that the flow took.
    pub(super) share: f64,
}

/// The service counters of this node and of the nodes that report to it.
#[derive(Debug, Default)]
pub(super) struct Service {
    /// The cost of the requests that this node has admitted. It decays like the flows' counters.
    busy_ms: f64,
    own: Table,
    /// The sum of the other nodes' counters.
    others: Table,
}

/// Counters by flow, and tokens by class index.
#[derive(Debug, Default)]
struct Table {
    flows: BTreeMap<Flow, Counter>,
    classes: Vec<f64>,
}

impl Rank {
    /// Orders the requests of one node. The lesser rank goes first: a starved class, then the higher priority, then the
    /// least service.
    pub(super) fn order(&self, other: &Self) -> std::cmp::Ordering {
        let starved_first = other.is_starved.cmp(&self.is_starved);
        let higher_priority_first = other.priority.cmp(&self.priority);
        let least_service_first = self.service.total_cmp(&other.service);
        starved_first.then(higher_priority_first).then(least_service_first)
    }

    /// Whether this rank is clearly ahead of `other`: it has a higher priority, or so much less service that late
    /// reports cannot explain the difference.
    pub(super) fn leads(&self, other: &Self) -> bool {
        if self.priority == other.priority {
            self.service < other.service * CLEAR_LEAD
        } else {
            self.priority > other.priority
        }
    }
}

impl Counter {
    fn total(self) -> f64 {
        self.served + self.lifted
    }
}

impl Counters {
    /// The flows that have recently received tokens on the reporting node.
    pub(super) fn served(&self) -> impl Iterator<Item = Served> {
        let total: f64 = self.flows.iter().map(|(_, counter)| counter.served).sum();
        self.flows.iter().filter(|(_, counter)| counter.served >= MIN_TOKENS).map(move |(flow, counter)| {
            Served {
                flow: flow.clone(),
                tokens: counter.served,
                // The flow's part of the node's tokens, times the node's part of the provider's rate. If the node
                // steadily takes half of the rate, the decaying `busy_ms` settles at half of `FLOW_DECAY_MS`.
                share: counter.served / total * self.busy_ms / FLOW_DECAY_MS,
            }
        })
    }
}

impl Service {
    /// The tokens that the flow has received on all nodes, without any lift.
    pub(super) fn tokens(&self, flow: &Flow) -> f64 {
        self.own.counter(flow).served + self.others.counter(flow).served
    }

    /// The rank of a request with this flow and priority.
    pub(super) fn rank(&self, flow: &Flow, priority: i32, settings: &Settings) -> Rank {
        let class = settings.class(flow);
        let own = self.own.counter(flow);
        let others = self.others.counter(flow);
        // Several nodes may have lifted the flow for the same reason, so only the largest lift counts.
        let tokens = own.served + others.served + own.lifted.max(others.lifted);
        Rank {
            is_starved: class.min_share > 0.0 && self.has_less_than(class.min_share, flow.class),
            priority,
            service: tokens / f64::from(class.weight),
        }
    }

    /// Whether a class has received less than the fraction `share` of all service.
    fn has_less_than(&self, share: f64, class: usize) -> bool {
        let of_class = self.own.class_tokens(class) + self.others.class_tokens(class);
        let total: f64 = self.own.classes.iter().chain(&self.others.classes).sum();
        of_class < share * total
    }

    /// Counts a request's tokens and cost. A correction after the request has ended may be negative.
    pub(super) fn add(&mut self, flow: &Flow, tokens: f64, busy_ms: f64) {
        self.busy_ms = (self.busy_ms + busy_ms).max(0.0);
        let served = &mut self.own.flows.entry(flow.clone()).or_default().served;
        *served = (*served + tokens).max(0.0);
        self.own.add_to_class(flow.class, tokens);
    }

    /// Raises the counter of a flow that starts to wait. `lowest` is the least service of the flows that wait already.
    pub(super) fn lift(&mut self, flow: &Flow, lowest: f64, settings: &Settings) {
        // Only the rank's service is used, so any priority will do.
        let missing = lowest * LIFT - self.rank(flow, 0, settings).service;
        if missing > 0.0 {
            // `missing` already allows for the largest lift on any node, so it is added to that lift. The weight
            // converts it from service back to tokens.
            let lifted_elsewhere = self.others.counter(flow).lifted;
            let counter = self.own.flows.entry(flow.clone()).or_default();
            counter.lifted =
                counter.lifted.max(lifted_elsewhere) + missing * f64::from(settings.class(flow).weight);
        }
    }

    /// Lets the counters of this node decay, and drops the smallest.
    pub(super) fn decay(&mut self, elapsed_ms: u64) {
        let flow_factor = (-real(elapsed_ms) / FLOW_DECAY_MS).exp();
        let class_factor = (-real(elapsed_ms) / CLASS_DECAY_MS).exp();

        self.busy_ms *= flow_factor;
        for tokens in &mut self.own.classes {
            *tokens *= class_factor;
        }

        let cutoff = self.own.cutoff(MAX_FLOWS).max(MIN_TOKENS);
        self.own.flows.retain(|_, counter| counter.total() > cutoff);
        for counter in self.own.flows.values_mut() {
            counter.served *= flow_factor;
            counter.lifted *= flow_factor;
        }
    }

    /// The flow that has received the most tokens, either on this node or on the other nodes together.
    pub(super) fn heaviest(&self) -> Option<&Flow> {
        let all = self.own.flows.iter().chain(&self.others.flows);
        all.max_by(|(_, one), (_, other)| one.served.total_cmp(&other.served)).map(|(flow, _)| flow)
    }

    /// The largest counters of this node, for its report.
    pub(super) fn counters(&self) -> Counters {
        let cutoff = self.own.cutoff(MAX_REPORTED_FLOWS);
        let largest = self.own.flows.iter().filter(|(_, counter)| counter.total() > cutoff);
        let flows = largest.map(|(flow, counter)| (flow.clone(), *counter)).collect();
        Counters { flows, classes: self.own.classes.clone(), busy_ms: self.busy_ms }
    }

    /// Replaces the counters of the other nodes by the sum of their latest reports.
    pub(super) fn set_others<'a>(&mut self, all: impl Iterator<Item = &'a Counters>) {
        self.others = Table::default();
        for Counters { flows, classes, .. } in all {
            for (flow, counter) in flows {
                let sum = self.others.flows.entry(flow.clone()).or_default();
                sum.served += counter.served;
                // Two nodes may lift a flow at the same time, so lifts are not added.
                sum.lifted = sum.lifted.max(counter.lifted);
            }
            for (class, served) in classes.iter().enumerate() {
                self.others.add_to_class(class, *served);
            }
        }
    }
}

impl Table {
    fn counter(&self, flow: &Flow) -> Counter {
        self.flows.get(flow).copied().unwrap_or_default()
    }

    fn class_tokens(&self, class: usize) -> f64 {
        self.classes.get(class).copied().unwrap_or(0.0)
    }

    fn add_to_class(&mut self, class: usize, tokens: f64) {
        self.classes.resize(self.classes.len().max(class + 1), 0.0);
        self.classes[class] = (self.classes[class] + tokens).max(0.0);
    }

    /// The threshold for keeping only the `count` largest counters: keep those above it. It is 0 if all fit.
    fn cutoff(&self, count: usize) -> f64 {
        if self.flows.len() <= count {
            return 0.0;
        }
        let mut totals: Vec<f64> = self.flows.values().map(|counter| counter.total()).collect();
        let (_larger, cutoff, _smaller) =
            totals.select_nth_unstable_by(count, |one, other| other.total_cmp(one));
        *cutoff
    }
}
