//! The requests that wait on one node, in one FIFO line per flow and priority.
//!
//! A flow is the requests of one class and one owner, such as a team. Capacity is shared fairly between flows.

use std::collections::{BTreeMap, BTreeSet};

use super::{Flow, Request, Ticket};
use crate::time::NodeTime;

/// A request that waits for capacity.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) request: Request,
    /// When the request began to wait.
    pub(super) since: NodeTime,
    /// The predicted cost: the time in which the provider's limit refills what this request counts.
    pub(super) cost_ms: f64,
}

/// The waiting requests of one flow and priority, with their total size and cost.
#[derive(Debug, Default)]
pub(super) struct Line {
    pub(super) tickets: BTreeSet<Ticket>,
    pub(super) bytes: usize,
    pub(super) cost_ms: f64,
}

/// All waiting requests of a node.
#[derive(Debug, Default)]
pub(super) struct Lines {
    waiters: BTreeMap<Ticket, Waiter>,
    /// The lines by priority and flow. An empty line is removed.
    by_flow: BTreeMap<(i32, Flow), Line>,
    bytes: usize,
    /// The number of the last ticket.
    issued: u64,
}

impl Lines {
    /// Adds a request to the end of its line.
    pub(super) fn push(&mut self, waiter: Waiter) -> Ticket {
        self.issued += 1;
        let ticket = Ticket(self.issued);

        let request = &waiter.request;
        let line = self.by_flow.entry((request.priority, request.flow.clone())).or_default();
        line.tickets.insert(ticket);
        line.bytes += request.bytes;
        line.cost_ms += waiter.cost_ms;

        self.bytes += request.bytes;
        self.waiters.insert(ticket, waiter);
        ticket
    }

    pub(super) fn remove(&mut self, ticket: Ticket) -> Option<Waiter> {
        let waiter = self.waiters.remove(&ticket)?;
        let request = &waiter.request;
        let key = (request.priority, request.flow.clone());

        let line = self.by_flow.get_mut(&key)?;
        line.tickets.remove(&ticket);
        line.bytes -= request.bytes;
        line.cost_ms -= waiter.cost_ms;
        self.bytes -= request.bytes;
        if line.tickets.is_empty() {
            self.by_flow.remove(&key);
        }
        Some(waiter)
    }

    pub(super) fn waiter(&self, ticket: Ticket) -> Option<&Waiter> {
        self.waiters.get(&ticket)
    }

    pub(super) fn newest(&self) -> Option<(Ticket, &Waiter)> {
        self.waiters.last_key_value().map(|(ticket, waiter)| (*ticket, waiter))
    }

    pub(super) fn oldest(&self) -> Option<&Waiter> {
        self.waiters.values().next()
    }

    /// Recomputes the cost of every request, after the limits have changed.
    pub(super) fn set_costs(&mut self, cost_ms: impl Fn(&Request) -> f64) {
        for line in self.by_flow.values_mut() {
            line.cost_ms = 0.0;
            for ticket in &line.tickets {
                let Some(waiter) = self.waiters.get_mut(ticket) else { continue };
                waiter.cost_ms = cost_ms(&waiter.request);
                line.cost_ms += waiter.cost_ms;
            }
        }
    }

    /// Whether another request of the same flow and priority is waiting.
    pub(super) fn has_line(&self, request: &Request) -> bool {
        self.by_flow.contains_key(&(request.priority, request.flow.clone()))
    }

    /// The priority, flow and state of each line.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i32, &Flow, &Line)> {
        self.by_flow.iter().map(|((priority, flow), line)| (*priority, flow, line))
    }

    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}
