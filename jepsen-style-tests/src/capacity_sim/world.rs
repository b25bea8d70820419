//! The event loop: clients, nodes, the quota state, the network and the provider.

use std::sync::Arc;

use tollgate_mock_provider::rate_limit::{Demand, RateLimiter, Standing, Vendor};
use tollgate_ratelimit::capacity::{
    Class, Counting, Ending, Flow, Meter, RateLimitStatus, Report, Request, Settings, Size, Source,
};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId};
use tollgate_ratelimit::quota_state::outcome::{Applied, BatchResponse, LeaseNotification};
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::{Command, Outcome as QuotaStateOutcome, QuotaState, Usage};

use super::node::{CAPACITY, Node, Turn};
use super::{
    FAULT_AT_MS, Fault, Limits, MEASURED_MS, NODES, Outcome, PARTITION_MS, Scenario, TeamOutcome, WARM_UP_MS,
    demand, ratio,
};
use crate::sim::queue::Queue;
use crate::sim::rng::Rng;

const START: Timestamp = Timestamp(20_700 * 24 * 3_600_000);
const STEP_MS: u64 = 5;
const REPORT_MS: u64 = 100;
const MAX_WAIT_MS: u64 = 30_000;
const ELECTION_MS: u64 = 1_500;
/// The gateway queues a request again this often after a 429.
const MAX_RETRIES: u32 = 3;

/// A client's request. A team beyond the scenario's bypasses the gateway.
#[derive(Clone, Copy)]
pub(super) struct Call {
    team: usize,
    node: usize,
    demand: Demand,
    arrived_ms: u64,
    retries: u32,
}

enum Event {
    Batch(Batch),
    Response(usize, BatchResponse),
    Notification(usize, LeaseNotification),
    Report {
        from: usize,
        to: usize,
        report: Box<Report>,
    },
    /// The provider's response has ended. An error is the wait that a 429 states.
    End(Call, Box<Turn>, Result<(), u64>, [Option<Standing>; 3]),
}

pub(super) struct World<'a> {
    scenario: &'a Scenario,
    now_ms: u64,
    events: Queue<Event>,
    rng: Rng,
    quota_state: QuotaState,
    sessions: Vec<SessionId>,
    nodes: Vec<Node>,
    provider: RateLimiter,
    outcome: Outcome,
    /// In the measured time: the requests sent to the provider, those that it refused, and the time that they ran.
    totals: (u64, u64, u64),
}

impl<'a> World<'a> {
    pub(super) fn new(scenario: &'a Scenario) -> Self {
        let settings = Arc::new(settings(scenario));
        let mut quota_state = QuotaState::new(1);
        for budget in Source::ALL.into_iter().filter_map(|source| source.budget(CAPACITY, &settings)) {
            quota_state.apply(&Command::SetBudget(Box::new(budget)), START);
        }
        quota_state.apply(&RegionCommand::Configure(Rules::default()).into(), START);
        let open = |node| {
            let applied =
                quota_state.apply(&Command::OpenSession { node: NodeId(node), incarnation: 1 }, START);
            let QuotaStateOutcome::SessionOpened { session, .. } = applied.outcome else {
                unreachable!("three sessions are below the limit")
            };
            session
        };
        let sessions: Vec<_> = (0..NODES as u64).map(open).collect();
        let latency_ms = |node: usize| scenario.round_trip_ms * (1 + u64::from(node > 0)) + STEP_MS;
        let nodes = (0..NODES)
            .map(|node| Node::new(&quota_state, sessions[node], &settings, latency_ms(node)))
            .collect();
        Self {
            scenario,
            now_ms: 0,
            events: Queue::default(),
            rng: Rng::new(scenario.seed, 6),
            quota_state,
            sessions,
            nodes,
            provider: RateLimiter::new(scenario.provider),
            outcome: Outcome {
                teams: vec![TeamOutcome::default(); scenario.teams.len()],
                ..Outcome::default()
            },
            totals: (0, 0, 0),
        }
    }

    pub(super) fn run(mut self) -> Outcome {
        let rates = self.scenario.rates();
        let mut before = [0; 3];
        for now_ms in (0..WARM_UP_MS + MEASURED_MS).step_by(usize::try_from(STEP_MS).unwrap_or(1)) {
            self.now_ms = now_ms;
            if now_ms == WARM_UP_MS {
                before = self.provider.counted;
            }
            if let (FAULT_AT_MS, Some(Fault::LostLeader(node))) = (now_ms, self.scenario.fault) {
                self.nodes[node].is_dead = true;
            }
            while let Some(event) = self.events.pop_due(now_ms) {
                self.handle(event);
            }
            for (team, per_hour) in rates.iter().enumerate() {
                if self.rng.chance(per_hour * STEP_MS, 3_600_000) {
                    self.arrive(team);
                }
            }
            (0..NODES).for_each(|node| self.step(node));
        }
        assert_eq!(self.quota_state.check(), Ok(()));
        let (sent, throttled, busy_ms) = self.totals;
        let used = match self.scenario.limits {
            Limits::Concurrency(slots) => ratio(busy_ms, slots * MEASURED_MS),
            Limits::None | Limits::Declared | Limits::Learned => {
                self.scenario.used(std::array::from_fn(|index| self.provider.counted[index] - before[index]))
            }
        };
        Outcome { used, throttled: ratio(throttled, sent), ..self.outcome }
    }

    fn arrive(&mut self, team: usize) {
        let Some(known) = self.scenario.teams.get(team) else {
            let size = self.rng.pick(&self.scenario.teams[0].sizes);
            let _may_be_refused = self.provider.arrive(demand(size), self.now_ms);
            return;
        };
        let node = self.rng.pick(&known.nodes);
        let demand = demand(self.rng.pick(&known.sizes));
        let node = if self.nodes[node].is_dead { (node + 1) % NODES } else { node };
        self.enqueue(Call { team, node, demand, arrived_ms: self.now_ms, retries: 0 });
    }

    fn enqueue(&mut self, call: Call) {
        if self.scenario.limits == Limits::None {
            return self.send(call, None);
        }
        let request = Request {
            flow: Flow { class: call.team, owner: "team".into() },
            priority: self.scenario.teams[call.team].priority,
            counting: counting(self.scenario),
            size: Size { input: call.demand.characters / 4, max_output: call.demand.max_tokens },
            bytes: 1,
        };
        let node = &mut self.nodes[call.node];
        node.waiting.insert(node.queue.enqueue(request, NodeTime(self.now_ms)), call);
    }

    fn step(&mut self, index: usize) {
        let now = NodeTime(self.now_ms);
        let node = &mut self.nodes[index];
        if node.is_dead {
            return;
        }
        node.wake(node.wallet.tick(now), now);
        let mut decided = node.poll(now);
        while let Some(first) =
            node.waiting.first_entry().filter(|first| now.0 - first.get().arrived_ms > MAX_WAIT_MS)
        {
            node.queue.cancel(*first.key());
            decided.push((first.remove(), None));
        }
        let report = now.0.is_multiple_of(REPORT_MS).then(|| Box::new(node.queue.report(now)));
        if let Some(batch) = node.wallet.poll(now) {
            // A batch commits one round trip after it has reached the leader.
            self.transmit((index, self.leader()), self.scenario.round_trip_ms, Event::Batch(batch));
        }
        for (to, report) in (0..NODES).filter(|to| *to != index).filter_map(|to| Some((to, report.clone()?)))
        {
            self.transmit((index, to), 0, Event::Report { from: index, to, report });
        }
        for (call, turn) in decided {
            if turn.is_some() { self.send(call, turn) } else { self.refuse(call) }
        }
    }

    fn send(&mut self, call: Call, turn: Option<Turn>) {
        let result = self.provider.arrive(call.demand, self.now_ms);
        let duration_ms = if result.is_ok() { call.demand.duration_ms } else { 20 };
        if self.now_ms >= WARM_UP_MS {
            let (sent, throttled, busy_ms) = &mut self.totals;
            *sent += 1;
            *throttled += u64::from(result.is_err());
            *busy_ms += duration_ms;
            let team = &mut self.outcome.teams[call.team];
            team.tokens += result.unwrap_or(0);
            team.waits_ms.extend(result.ok().map(|_| self.now_ms - call.arrived_ms));
        }
        match turn {
            Some(turn) => {
                let event = Event::End(call, Box::new(turn), result.map(drop), self.provider.standings());
                self.events.push(self.now_ms + duration_ms, event);
            }
            None if result.is_err() => self.refuse(call),
            None => {}
        }
    }

    fn refuse(&mut self, call: Call) {
        self.outcome.teams[call.team].refused += u64::from(self.now_ms >= WARM_UP_MS);
    }

    fn handle(&mut self, event: Event) {
        let now = NodeTime(self.now_ms);
        match event {
            Event::Batch(batch) => self.commit(batch),
            Event::Response(node, response) => {
                let results = self.nodes[node].wallet.handle(&response, now);
                self.nodes[node].wake(results, now);
            }
            Event::Notification(node, notification) => self.nodes[node].wallet.notify(&notification, now),
            Event::Report { from, to, report } => {
                self.nodes[to].queue.receive(
                    from as u64,
                    *report,
                    self.scenario.round_trip_ms + STEP_MS,
                    now,
                );
            }
            Event::End(call, turn, result, standings) => self.end(call, *turn, result, standings),
        }
    }

    fn end(&mut self, call: Call, turn: Turn, result: Result<(), u64>, standings: [Option<Standing>; 3]) {
        let now = NodeTime(self.now_ms);
        let queue = &mut self.nodes[call.node].queue;
        let vendor = self.provider.vendor();
        let meters: &[Meter] = match vendor {
            Vendor::OpenAi | Vendor::Azure => &[Meter::Requests, Meter::Tokens],
            Vendor::Anthropic => &[Meter::Requests, Meter::InputTokens, Meter::OutputTokens],
            Vendor::Bedrock | Vendor::Gemini => &[],
        };
        for (meter, standing) in meters.iter().zip(standings).filter_map(|(meter, one)| Some((*meter, one?)))
        {
            let Standing { limit, remaining, reset_ms } = standing;
            let reset_ms = Some(reset_ms.next_multiple_of(1_000)); // Azure states whole seconds.
            let status = RateLimitStatus::new(counting(self.scenario), meter, (limit, remaining), reset_ms);
            queue.record_status(&turn.admission, meter, status, now);
        }
        if let Err(wait_ms) = result {
            if queue.is_too_large(&turn.admission) {
                queue.finish(turn.admission, Ending::NotSent, now);
                return self.refuse(call);
            }
            queue.finish(turn.admission, Ending::Rejected, now);
            queue.record_throttle((!meters.is_empty()).then_some(wait_ms), now);
            if call.retries < MAX_RETRIES {
                self.enqueue(Call { retries: call.retries + 1, ..call });
            } else {
                self.refuse(call);
            }
            return;
        }
        let Demand { input, output, .. } = call.demand;
        queue.finish(turn.admission, Ending::Used(Usage { input, output, ..Usage::default() }), now);
    }

    fn commit(&mut self, batch: Batch) {
        let is_electing = matches!(self.scenario.fault, Some(Fault::LostLeader(_)))
            && (FAULT_AT_MS..FAULT_AT_MS + ELECTION_MS).contains(&self.now_ms);
        if is_electing {
            return;
        }
        let at = START.plus(self.now_ms);
        let mut notifications = self.quota_state.apply(&Command::Tick, at).notifications;
        let Applied { outcome, notifications: more } =
            self.quota_state.apply(&Command::Batches(vec![batch]), at);
        notifications.extend(more);
        let QuotaStateOutcome::Answers(responses) = outcome else { return };
        let sessions = self.sessions.clone();
        let node_of = |session| sessions.iter().position(|known| *known == session).expect("a known session");
        for response in responses {
            let node = node_of(response.session);
            self.transmit((self.leader(), node), 0, Event::Response(node, response));
        }
        for notification in notifications {
            let node = node_of(notification.session);
            self.transmit((self.leader(), node), 0, Event::Notification(node, notification));
        }
    }

    fn leader(&self) -> usize {
        match self.scenario.fault {
            Some(Fault::LostLeader(node)) if !self.nodes[node].is_dead => node,
            Some(Fault::LostLeader(node) | Fault::Partition(node)) => (node + 1) % NODES,
            None => 0,
        }
    }

    fn transmit(&mut self, (from, to): (usize, usize), extra_ms: u64, event: Event) {
        let is_cut = |node| {
            self.scenario.fault == Some(Fault::Partition(node))
                && (FAULT_AT_MS..FAULT_AT_MS + PARTITION_MS).contains(&self.now_ms)
        };
        if !(is_cut(from) || is_cut(to) || self.nodes[to].is_dead) {
            let latency_ms = if from == to { 0 } else { self.scenario.round_trip_ms / 2 };
            self.events.push(self.now_ms + latency_ms + extra_ms + 1 + self.rng.below(2), event);
        }
    }
}

const fn counting(scenario: &Scenario) -> Counting {
    match scenario.provider.vendor {
        _ if matches!(scenario.limits, Limits::Concurrency(_)) => Counting::Gemini,
        Vendor::OpenAi => Counting::OpenAi,
        Vendor::Azure => Counting::Azure,
        Vendor::Anthropic => Counting::Anthropic,
        Vendor::Bedrock => Counting::Bedrock { output_rate: 5 },
        Vendor::Gemini => Counting::Gemini,
    }
}

fn settings(scenario: &Scenario) -> Settings {
    let [requests, tokens, output] = scenario.provider.per_minute;
    let per_minute = match (scenario.limits, scenario.provider.vendor) {
        (Limits::Declared, Vendor::Anthropic) => [requests, None, tokens, output],
        (Limits::Declared, _) => [requests, tokens, None, output],
        (Limits::None | Limits::Learned | Limits::Concurrency(_), _) => [None; 4],
    };
    let class = |team: &super::Team| Class {
        name: "".into(),
        priority: team.priority,
        weight: team.weight,
        min_share: team.min_share,
    };
    Settings {
        per_minute,
        concurrency: if let Limits::Concurrency(slots) = scenario.limits { Some(slots) } else { None },
        burst_ms: counting(scenario).default_burst_ms(),
        max_bytes: 4_096,
        classes: scenario.teams.iter().map(class).collect(),
    }
}
