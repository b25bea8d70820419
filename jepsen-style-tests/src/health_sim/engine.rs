//! The event loop of the health simulator.
//!
//! Requests arrive at random nodes. Each node picks a *target* (a provider's address) with the gateway's real picker,
//! and feeds the result of the attempt into its own `AddressHealth` for that target. On every tick, a node publishes
//! its *findings* about unhealthy targets, which the other nodes of its region receive a few ticks later.
//!
//! The provider is a function that decides the reply to each attempt.

use std::collections::{BTreeMap, VecDeque};

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_routing::health::{
    AddressHealth, CallerId, Outcome, PeerFinding, Request, RequestClass, TICK_MS, Ticket,
};
use tollgate_routing::picker::{self, Target};

use super::{Call, Reply, Served, Setup};

/// How long a client waits for its first output.
const PATIENCE_MS: u64 = 30_000;
/// How long a response goes on after its first output.
const STREAM_MS: u64 = 400;
const MAX_ATTEMPTS: u32 = 4;
/// A finding reaches the other nodes after this many ticks.
const GOSSIP_TICKS: usize = 4;
/// The number of conversations that take turns.
const OPEN_CONVERSATIONS: usize = 64;

struct Simulation<'a> {
    setup: Setup,
    provider: &'a dyn Fn(Call, &mut SmallRng) -> Reply,
    random: SmallRng,
    now_ms: u64,
    /// The future events, keyed by time and then by sequence number.
    events: BTreeMap<(u64, u64), Event>,
    /// The sequence number of the last scheduled event.
    scheduled: u64,
    /// What each node knows about each target: `health[node][target]`.
    health: Vec<Vec<AddressHealth>>,
    /// The findings in transit, with one element for each tick of delay. An element has a list for each target.
    gossip: VecDeque<Vec<Vec<PeerFinding>>>,
    conversations: [Conversation; OPEN_CONVERSATIONS],
    requests: Vec<Served>,
}

#[derive(Clone, Copy)]
struct Conversation {
    id: u64,
    /// The number of requests that it has had so far.
    turns: u64,
}

enum Event {
    /// The nodes update their health state and exchange findings.
    Tick,
    /// A new request arrives.
    Arrival,
    /// An attempt produces its first output. It will end with this outcome.
    Output(Running, Outcome),
    /// An attempt ends.
    End(Running, Outcome),
}

/// A request between its attempts.
struct Pending {
    /// The request's index in `Simulation::requests`.
    index: usize,
    /// The hash of its conversation, so that all turns prefer the same target.
    draw: u32,
    attempts: u32,
    /// For each target, whether the request has tried it.
    tried: Vec<bool>,
}

/// An attempt in flight.
struct Running {
    pending: Pending,
    /// Identifies the attempt to the target's `AddressHealth`.
    ticket: Ticket,
    /// The time from the request's arrival to its first output. `None` until there is output.
    waited_ms: Option<u64>,
}

/// Runs the traffic of `setup` against `provider`, and returns the requests in the order of their arrival.
pub fn run(setup: Setup, provider: &dyn Fn(Call, &mut SmallRng) -> Reply) -> Vec<Served> {
    let of_node = |_| setup.priorities.iter().map(|_| AddressHealth::default()).collect();
    let mut simulation = Simulation {
        setup,
        provider,
        random: SmallRng::seed_from_u64(setup.seed),
        now_ms: 0,
        events: BTreeMap::new(),
        scheduled: 0,
        health: (0..setup.nodes).map(of_node).collect(),
        gossip: vec![vec![Vec::new(); setup.priorities.len()]; GOSSIP_TICKS].into(),
        // Each conversation starts as finished, so that its first request replaces it.
        conversations: [Conversation { id: 0, turns: setup.turns }; OPEN_CONVERSATIONS],
        requests: Vec::new(),
    };
    simulation.schedule(0, Event::Tick);
    simulation.schedule(0, Event::Arrival);
    while let Some(((at_ms, _), event)) = simulation.events.pop_first() {
        simulation.now_ms = at_ms;
        simulation.handle(event);
    }
    simulation.requests
}

impl Simulation<'_> {
    fn schedule(&mut self, delay_ms: u64, event: Event) {
        self.scheduled += 1;
        self.events.insert((self.now_ms + delay_ms, self.scheduled), event);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick => self.tick(),
            Event::Arrival => self.arrive(),
            Event::Output(running, outcome) => self.first_output(running, outcome),
            Event::End(running, outcome) => self.end_attempt(running, outcome),
        }
    }

    fn first_output(&mut self, mut running: Running, outcome: Outcome) {
        let Served { node, target, at_ms, .. } = self.requests[running.pending.index];
        self.health[node][target].output(&running.ticket, self.now_ms);
        running.waited_ms = Some(self.now_ms - at_ms);
        self.schedule(STREAM_MS, Event::End(running, outcome));
    }

    /// Records the outcome of an attempt. A request is retried only if it failed before any output.
    fn end_attempt(&mut self, running: Running, outcome: Outcome) {
        let Running { pending, ticket, waited_ms } = running;
        let request = &mut self.requests[pending.index];
        self.health[request.node][request.target].end(ticket, outcome, self.now_ms);
        let can_retry = waited_ms.is_none() && pending.attempts < MAX_ATTEMPTS;
        if outcome == Outcome::Succeeded {
            request.waited_ms = waited_ms;
        } else if outcome == Outcome::Failed && can_retry {
            self.attempt(pending);
        }
    }

    /// Gives each node the findings that have arrived from its region, and sends out its own.
    fn tick(&mut self) {
        let Setup { nodes, regions, .. } = self.setup;
        let arrived = self.gossip.pop_front().unwrap_or_default();
        let mut sent = vec![Vec::new(); arrived.len()];
        for (node, targets) in (0..).zip(&mut self.health) {
            let is_neighbor = |peer: &&PeerFinding| {
                peer.node != node && peer.node % regions as u64 == node % regions as u64
            };
            for (target, health) in targets.iter_mut().enumerate() {
                let heard: Vec<PeerFinding> = arrived[target].iter().filter(is_neighbor).copied().collect();
                health.tick(&heard, nodes / regions, self.now_ms);
                let findings = health.findings(self.now_ms);
                sent[target].extend(findings.map(|(model, finding)| PeerFinding { node, model, finding }));
            }
        }
        self.gossip.push_back(sent);
        // The ticks stop with the last request, which ends the run.
        if !self.events.is_empty() {
            self.schedule(TICK_MS, Event::Tick);
        }
    }

    /// Starts a request at a random node, and schedules the next arrival.
    fn arrive(&mut self) {
        let Setup { nodes, interval_ms, duration_ms, consumers, priorities, .. } = self.setup;
        let index = self.requests.len();
        let conversation = self.next_turn();
        let node = self.random.random_range(0..nodes);
        let consumer = conversation % consumers;
        self.requests.push(Served { at_ms: self.now_ms, node, consumer, conversation, ..Served::default() });
        let draw = tollgate_routing::stable_hash(conversation.to_le_bytes());
        self.attempt(Pending { index, draw, attempts: 0, tried: vec![false; priorities.len()] });

        let delay_ms = self.random.random_range(0..=2 * interval_ms);
        if self.now_ms + delay_ms < duration_ms {
            self.schedule(delay_ms, Event::Arrival);
        }
    }

    /// Adds a turn to a random conversation, and returns its ID. A finished conversation is replaced by a new one.
    fn next_turn(&mut self) -> u64 {
        let conversation = &mut self.conversations[self.random.random_range(0..OPEN_CONVERSATIONS)];
        if conversation.turns == self.setup.turns {
            *conversation = Conversation { id: self.random.random(), turns: 0 };
        }
        conversation.turns += 1;
        conversation.id
    }

    /// Sends a request to a target, and schedules the provider's reply or the moment at which the client gives up.
    fn attempt(&mut self, mut pending: Pending) {
        let Served { at_ms, node, consumer, .. } = self.requests[pending.index];
        let request = Request {
            caller: CallerId::of(&consumer.to_string()),
            model: "model",
            class: Some(RequestClass::new(0, 0)),
            draw: pending.draw,
            may_probe: true,
        };
        let mut target = self.pick(node, &request, &pending.tried);
        if target.is_none() {
            // No untried target is left, so all of them become eligible again.
            pending.tried.fill(false);
            target = self.pick(node, &request, &pending.tried);
        }
        let target = target.expect("a first attempt always has a target");
        pending.tried[target] = true;
        pending.attempts += 1;
        self.requests[pending.index].target = target;

        let ticket = self.health[node][target].begin(&request, self.now_ms);
        let running = Running { pending, ticket, waited_ms: None };
        let patience_ms = (at_ms + PATIENCE_MS).saturating_sub(self.now_ms);
        let reply = (self.provider)(Call { target, node, consumer, at_ms: self.now_ms }, &mut self.random);
        let (Reply::Whole(delay_ms) | Reply::Cut(delay_ms) | Reply::Error(delay_ms)) = reply;
        let event = match reply {
            _ if delay_ms > patience_ms => Event::End(running, Outcome::Abandoned),
            Reply::Whole(_) => Event::Output(running, Outcome::Succeeded),
            Reply::Cut(_) => Event::Output(running, Outcome::Failed),
            Reply::Error(_) => Event::End(running, Outcome::Failed),
        };
        self.schedule(delay_ms.min(patience_ms), event);
    }

    /// Runs the gateway's picker with what `node` knows about the targets.
    #[expect(clippy::cast_precision_loss, reason = "few attempts run at a time")]
    fn pick(&mut self, node: usize, request: &Request<'_>, tried: &[bool]) -> Option<usize> {
        let mut targets = Vec::new();
        for (index, health) in self.health[node].iter().enumerate() {
            targets.push(Target {
                priority: self.setup.priorities[index],
                weight: 1,
                readiness: health.readiness(request, self.now_ms),
                tried: tried[index],
                session_draw: (self.setup.turns > 1)
                    .then(|| picker::session_draw(request.draw, index.to_le_bytes())),
                load: health.running() as f64,
                latency: health.recent_latency(request, self.now_ms),
                ..Target::default()
            });
        }
        picker::pick(&targets, self.random.random())
    }
}
