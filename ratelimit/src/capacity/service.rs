//! Service counters: the tokens that each flow has recently received on all nodes.
//!
//! This is the Virtual Token Counter (Sheng et al., "Fairness in Serving Large Language Models", OSDI 2024) with
//! counters that decay. Decayed counters of different nodes can be added, and those of idle flows vanish.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Flow, Settings, real};

/// The time constant of a flow's counter. It is long compared with the time that one request is worth.
const FLOW_DECAY_MS: f64 = 30_000.0;
/// That of a class's counter. It is shorter, because an idle class must not save up its minimum share.
const CLASS_DECAY_MS: f64 = 10_000.0;
/// Counters of other nodes arrive late, so a flow is ahead only if its counter is below this fraction of another.
const CLEAR_LEAD: f64 = 0.97;
/// A flow that starts to wait gets at least this fraction of the lowest counter, so idleness earns no credit. The
/// remaining lead keeps a light flow ahead of backlogged ones.
const LIFT: f64 = 0.9;
/// A smaller counter is dropped.
const MIN_TOKENS: f64 = 0.5;
/// The max flows that a node counts, and that it reports. Those with the least service are dropped.
const MAX_FLOWS: usize = 4_096;
const MAX_REPORTED_FLOWS: usize = 256;

/// A place in the order of requests.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Rank {
    /// Its class has less than its minimum share.
    pub(super) is_starved: bool,
    pub(super) priority: i32,
    /// The flow's counter, divided by its weight.
    pub(super) service: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counter {
    served: f64,
    /// What the flow did not receive, but is treated as if it had.
    lifted: f64,
}

/// The counters of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Counters {
    flows: Vec<(Flow, Counter)>,
    classes: Vec<f64>,
    busy_ms: f64,
}

/// What a flow has recently received on one node.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) flow: Flow,
    pub(super) tokens: f64,
    /// Its fraction of the provider's rate.
    pub(super) share: f64,
}

#[derive(Debug, Default)]
pub(super) struct Service {
    /// The time of the provider's rate that this node has taken. It decays like the flows' counters.
    busy_ms: f64,
    own: Table,
    /// The sum of the other nodes' counters.
    others: Table,
}

#[derive(Debug, Default)]
struct Table {
    flows: BTreeMap<Flow, Counter>,
    classes: Vec<f64>,
}

impl Rank {
    /// Orders the requests of one node. Less goes first.
    pub(super) fn order(&self, other: &Self) -> std::cmp::Ordering {
        let tiers = (other.is_starved, other.priority).cmp(&(self.is_starved, self.priority));
        tiers.then(self.service.total_cmp(&other.service))
    }

    /// Whether it is ahead by priority, or by more service than delays can explain.
    pub(super) fn leads(&self, other: &Self) -> bool {
        self.priority > other.priority
            || self.priority == other.priority && self.service < other.service * CLEAR_LEAD
    }
}

impl Counters {
    pub(super) fn served(&self) -> impl Iterator<Item = Served> {
        let total: f64 = self.flows.iter().map(|(_, counter)| counter.served).sum();
        self.flows.iter().filter(|(_, counter)| counter.served >= MIN_TOKENS).map(move |(flow, counter)| {
            Served {
                flow: flow.clone(),
                tokens: counter.served,
                share: counter.served / total * self.busy_ms / FLOW_DECAY_MS,
            }
        })
    }
}

impl Service {
    /// The flow's counter on this node and those that report.
    pub(super) fn tokens(&self, flow: &Flow) -> f64 {
        [&self.own, &self.others]
            .iter()
            .filter_map(|table| table.flows.get(flow))
            .map(|counter| counter.served)
            .sum()
    }

    pub(super) fn rank(&self, flow: &Flow, priority: i32, settings: &Settings) -> Rank {
        let class = settings.class(flow);
        let tables = [&self.own, &self.others];
        let [own, others] = tables.map(|table| table.flows.get(flow).copied().unwrap_or_default());
        let service = (own.served + others.served + own.lifted.max(others.lifted)) / f64::from(class.weight);
        let of_class = || tables.iter().filter_map(|table| table.classes.get(flow.class)).sum::<f64>();
        let total = || tables.iter().flat_map(|table| &table.classes).sum::<f64>();
        Rank {
            is_starved: class.min_share > 0.0 && of_class() < class.min_share * total(),
            priority,
            service,
        }
    }

    /// The amounts are negative for a correction.
    pub(super) fn add(&mut self, flow: &Flow, tokens: f64, busy_ms: f64) {
        self.busy_ms = (self.busy_ms + busy_ms).max(0.0);
        let served = &mut self.own.flows.entry(flow.clone()).or_default().served;
        *served = (*served + tokens).max(0.0);
        self.own.add_to_class(flow.class, tokens);
    }

    /// Raises the counter of a flow that starts to wait. `lowest` is the least service of the flows that wait already.
    pub(super) fn lift(&mut self, flow: &Flow, lowest: f64, settings: &Settings) {
        let missing = lowest * LIFT - self.rank(flow, 0, settings).service;
        if missing > 0.0 {
            let elsewhere = self.others.flows.get(flow).map_or(0.0, |counter| counter.lifted);
            let lifted = &mut self.own.flows.entry(flow.clone()).or_default().lifted;
            *lifted = lifted.max(elsewhere) + missing * f64::from(settings.class(flow).weight);
        }
    }

    pub(super) fn decay(&mut self, elapsed_ms: u64) {
        let [factor, of_classes] = [FLOW_DECAY_MS, CLASS_DECAY_MS].map(|ms| (-real(elapsed_ms) / ms).exp());
        self.busy_ms *= factor;
        self.own.classes.iter_mut().for_each(|served| *served *= of_classes);
        let min = self.own.smallest_of_largest(MAX_FLOWS).max(MIN_TOKENS);
        self.own.flows.retain(|_, Counter { served, lifted }| {
            let is_kept = *served + *lifted > min;
            *served *= factor;
            *lifted *= factor;
            is_kept
        });
    }

    /// The flow with the most service on one node.
    pub(super) fn heaviest(&self) -> Option<&Flow> {
        let all = self.own.flows.iter().chain(&self.others.flows);
        all.max_by(|(_, one), (_, other)| one.served.total_cmp(&other.served)).map(|(flow, _)| flow)
    }

    pub(super) fn counters(&self) -> Counters {
        let min = self.own.smallest_of_largest(MAX_REPORTED_FLOWS);
        let largest = self.own.flows.iter().filter(|(_, counter)| counter.served + counter.lifted > min);
        let flows = largest.map(|(flow, counter)| (flow.clone(), *counter)).collect();
        Counters { flows, classes: self.own.classes.clone(), busy_ms: self.busy_ms }
    }

    pub(super) fn set_others<'a>(&mut self, all: impl Iterator<Item = &'a Counters>) {
        self.others = Table::default();
        for Counters { flows, classes, .. } in all {
            for (flow, counter) in flows {
                let sum = self.others.flows.entry(flow.clone()).or_default();
                // Two nodes may lift a flow at the same time.
                *sum =
                    Counter { served: sum.served + counter.served, lifted: sum.lifted.max(counter.lifted) };
            }
            for (class, served) in classes.iter().enumerate() {
                self.others.add_to_class(class, *served);
            }
        }
    }
}

impl Table {
    fn add_to_class(&mut self, class: usize, tokens: f64) {
        self.classes.resize(self.classes.len().max(class + 1), 0.0);
        self.classes[class] = (self.classes[class] + tokens).max(0.0);
    }

    /// A value that at most `count` counters exceed.
    fn smallest_of_largest(&self, count: usize) -> f64 {
        if self.flows.len() <= count {
            return 0.0;
        }
        let mut sizes: Vec<f64> =
            self.flows.values().map(|counter| counter.served + counter.lifted).collect();
        *sizes.select_nth_unstable_by(count, |one, other| other.total_cmp(one)).1
    }
}
