//! The event loop that drives nodes and clients.

use std::sync::Arc;

use tollgate_ratelimit::budget::{BucketName, BudgetId, Enforcement, Key};
use tollgate_ratelimit::ledger::outcome::{Answer, Nudge};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::wallet::{Allotment, Asked, Hold, Part, Refused, Terms, Why, Woken};
use tollgate_ratelimit::{Row, RowKey, Usage};

use super::cluster::{ORGANISATION, START, USER};
use super::figures::{Figures, Phase};
use super::ledgers::{FAR_MS, Ledgers, Step};
use super::load::{Load, Request};
use super::node::{Node, Running, Waiting};
use super::truth::{Pot, PotName, Pots, Refusal};
use super::{Design, REGIONS, Setting, WINDOW_MS};
use crate::sim::dice::Dice;
use crate::sim::queue::Queue;

/// The time for the last requests to end and be reported: a fixed part, and a part for each window before the measured
/// one.
const ENDING_MS: (u64, u64) = (30_000, 2_000);
/// The interval at which nodes poll their wallets. An urgent wallet is also polled after 1 ms.
const BEAT_MS: u64 = 10;
/// The maximum time that a request waits for a lease.
const PATIENCE_MS: u64 = 250;

pub(super) enum Event {
    Arrive,
    Beat(usize),
    Look(usize),
    AtLedger(Step),
    Answered(usize, Answer),
    Nudged(usize, Nudge),
    End(usize, Running),
}

/// The complete state of an efficiency run.
pub(super) struct World {
    pub(super) setting: Setting,
    pub(super) now_ms: u64,
    pub(super) queue: Queue<Event>,
    pub(super) dice: Dice,
    load: Load,
    pub(super) ledgers: Ledgers,
    nodes: Vec<Node>,
    pots: Pots,
    figures: Figures,
    /// The time at which only a tenth of the measured window's limit was left.
    tail_since_ms: Option<u64>,
}

impl World {
    pub(super) fn new(setting: Setting) -> Self {
        let mut ledgers = Ledgers::new(&setting);
        let mut queue = Queue::default();
        for node in 0..setting.nodes {
            queue.push(node as u64 % BEAT_MS, Event::Beat(node));
        }
        ledgers.first_steps().for_each(|step| queue.push(0, Event::AtLedger(step)));
        let mut load = Load::new(&setting, (setting.measured() + 1) * WINDOW_MS);
        if let Some(at_ms) = load.next_moment() {
            queue.push(at_ms, Event::Arrive);
        }
        Self {
            setting,
            now_ms: 0,
            queue,
            dice: Dice::new(setting.seed, 5),
            load,
            nodes: (0..setting.nodes).map(|node| Node::new(ledgers.open_session(node))).collect(),
            ledgers,
            pots: Pots::new(),
            figures: Figures::default(),
            tail_since_ms: None,
        }
    }

    pub(super) fn run(mut self) -> Figures {
        let last = self.setting.measured();
        let length_ms = (last + 1) * WINDOW_MS;
        while let Some((at_ms, event)) = self.queue.pop() {
            self.now_ms = at_ms;
            if at_ms > length_ms + ENDING_MS.0 + last * ENDING_MS.1 {
                break;
            }
            self.happen(event);
        }
        let starts_ms = last * WINDOW_MS;
        let tail_since_ms = self.tail_since_ms.unwrap_or(length_ms);
        self.figures.steady.length_ms = tail_since_ms - starts_ms;
        self.figures.tail.length_ms = length_ms - tail_since_ms;
        self.figures.organisation = self.pot((last, None)).left();
        let measured = self.pots.range((last, Some(0))..(last + 1, None));
        let refused = measured.map(|(_, pot)| pot).filter(|pot| pot.was_refused());
        self.figures.users = refused.map(Pot::left).collect();
        self.figures.unbooked -= self.ledgers.booked();
        self.figures
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive => {
                let mut request = self.load.request();
                if self.setting.design() == Design::HomeNode {
                    let home = request.user as usize % (self.setting.nodes / REGIONS);
                    request.node = home * REGIONS + request.node % REGIONS;
                }
                self.arrive(request);
                if let Some(at_ms) = self.load.next_moment() {
                    self.queue.push(at_ms, Event::Arrive);
                }
            }
            Event::Beat(node) => {
                self.look(node);
                self.queue.push(self.now_ms + BEAT_MS, Event::Beat(node));
            }
            Event::Look(node) => {
                self.nodes[node].looks_soon = false;
                self.look(node);
            }
            Event::AtLedger(step) => self.step(step),
            Event::Answered(node, answer) => {
                self.nodes[node].is_away = false;
                let woken = self.nodes[node].wallet.handle(&answer, self.clock());
                self.wake(node, woken);
            }
            Event::Nudged(node, nudge) => {
                self.nodes[node].wallet.nudge(&nudge, self.clock());
                self.look_soon(node);
            }
            Event::End(node, running) => self.end(node, running),
        }
    }

    /// All nodes share one clock. Clock faults are tested in `sim`.
    const fn clock(&self) -> NodeTime {
        NodeTime(1 + self.now_ms)
    }

    /// The admission timeout. As in the gateway, it is ten round trips longer when the voters are in different regions.
    fn patience_ms(&self) -> u64 {
        PATIENCE_MS + self.setting.regions.map_or(0, |_| 20 * FAR_MS)
    }

    fn look(&mut self, node: usize) {
        let now = self.clock();
        let woken = self.nodes[node].wallet.tick(now);
        if let Some(batch) = self.nodes[node].wallet.poll(now) {
            self.nodes[node].is_away = true;
            self.send(node, batch);
        }
        self.wake(node, woken);
    }

    fn look_soon(&mut self, node: usize) {
        let one = &mut self.nodes[node];
        if one.wallet.is_urgent() && !one.is_away && !one.looks_soon {
            one.looks_soon = true;
            self.queue.push(self.now_ms + 1, Event::Look(node));
        }
    }

    fn arrive(&mut self, request: Request) {
        if let Some(phase) = self.phase(self.now_ms) {
            phase.requests += 1;
        }
        let (node, now) = (request.node, self.clock());
        let wallet = Arc::clone(&self.nodes[node].wallet);
        let [user, organisation] = self.allotments(&request);
        let parts = [&user, &organisation].map(|allotment| Part { allotment, amount: request.bound });
        let result = match wallet.reserve(&parts, now) {
            Err(refused) if refused.why.is_dry() => {
                match wallet.ask(&parts, now.plus(self.patience_ms()), now) {
                    Asked::Wait(ticket) => {
                        self.nodes[node].waiting.insert(ticket, Waiting { request, since_ms: self.now_ms });
                        let lacks = u64::from(organisation.avail(now) < request.bound);
                        if let Some(phase) = self.phase(self.now_ms) {
                            phase.waited_for_organisation += lacks;
                        }
                        self.look_soon(node);
                        return;
                    }
                    Asked::Known(result) => result,
                }
            }
            known @ (Ok(_) | Err(_)) => known,
        };
        self.decide(request, self.now_ms, result);
        self.look_soon(node);
    }

    fn allotments(&self, request: &Request) -> [Arc<Allotment>; 2] {
        let user = (USER, format!("u{}", request.user), self.setting.user_limit());
        let organisation = (ORGANISATION, String::new(), self.setting.limit());
        [user, organisation].map(|(budget, key, limit): (BudgetId, String, u64)| {
            let name = BucketName { budget, key: Key(key.into()) };
            // The wallet sizes its first lease as a fraction of this limit.
            let limit = if self.setting.design() == Design::LongLeases { 10 * limit } else { limit };
            let terms = Terms { unit: Unit::TotalTokens, enforcement: Enforcement::Strict, limit };
            self.nodes[request.node].wallet.allotment(&name, &terms).expect("fewer users than allotments")
        })
    }

    fn wake(&mut self, node: usize, woken: Vec<Woken>) {
        for Woken { ticket, result } in woken {
            let Some(Waiting { request, since_ms }) = self.nodes[node].waiting.remove(&ticket) else {
                continue;
            };
            let waited_ms = self.now_ms - since_ms;
            let refused = u64::from(result.is_err());
            if let Some(phase) = self.phase(since_ms) {
                phase.waits_ms.push(waited_ms);
                phase.refused_after_asking += refused;
            }
            self.decide(request, since_ms, result);
        }
        self.look_soon(node);
    }

    fn decide(&mut self, request: Request, since_ms: u64, result: Result<Hold, Refused>) {
        // An admitted request is charged to the current window. A refusal counts for the window in which the request
        // arrived.
        let window = if result.is_ok() { self.now_ms } else { since_ms } / WINDOW_MS;
        let names = [(window, Some(request.user)), (window, None)];
        let is_admitted = result.is_ok();
        match result {
            Ok(hold) => {
                for name in names {
                    self.pot(name).hold(request.bound);
                }
                let running = Running { hold, request, window };
                self.queue.push(self.now_ms + request.runs_ms, Event::End(request.node, running));
            }
            Err(Refused { part, why }) => {
                let refusal = if let Why::Exhausted { .. } = why { Refusal::Final } else { Refusal::ForNow };
                // A timeout reports only the first part that lacked a lease. The next part may have lacked one too.
                let in_vain = refusal == Refusal::ForNow && self.now_ms - since_ms >= self.patience_ms();
                let lacked = if in_vain { &names[part..] } else { &names[part..=part] };
                let name =
                    *lacked.iter().min_by_key(|name| self.free(**name)).expect("at least the first part");
                self.pot(name).refuse(request.bound, refusal);
            }
        }
        if let Some(phase) = self.phase(since_ms) {
            phase.admitted += u64::from(is_admitted);
            phase.refused += u64::from(!is_admitted);
        }
        let organisation = self.pot((window, None));
        let is_tail = organisation.free() <= organisation.limit() / 10;
        if window == self.setting.measured() && is_tail {
            self.tail_since_ms.get_or_insert(self.now_ms);
        }
    }

    fn end(&mut self, node: usize, running: Running) {
        let Running { hold, request, window } = running;
        let Request { actual, bound, user, .. } = request;
        for name in [(window, Some(user)), (window, None)] {
            self.pot(name).settle(bound, actual);
        }
        self.figures.unbooked += i128::from(actual);
        if window == self.setting.measured() {
            self.figures.spent[node % REGIONS] += actual;
        }
        let usage = Usage { total: actual, ..Usage::default() };
        let row = Row { requests: 1, usage, ..Row::default() };
        let key = RowKey {
            consumer: format!("u{user}"),
            model: "model".to_owned(),
            backend: "backend".to_owned(),
            hour: START.hour(),
        };
        hold.settle(&[actual, actual], (key, row));
        self.look_soon(node);
    }

    fn free(&self, name: PotName) -> u64 {
        self.pots.get(&name).map_or(u64::MAX, Pot::free)
    }

    fn pot(&mut self, name: PotName) -> &mut Pot {
        let limit = if name.1.is_some() { self.setting.user_limit() } else { self.setting.limit() };
        self.pots.entry(name).or_insert_with(|| Pot::new(limit))
    }

    /// The phase that contains `at_ms`, or `None` outside the measured window.
    pub(super) fn phase(&mut self, at_ms: u64) -> Option<&mut Phase> {
        if at_ms / WINDOW_MS != self.setting.measured() {
            return None;
        }
        let is_tail = self.tail_since_ms.is_some_and(|since_ms| since_ms <= at_ms);
        Some(if is_tail { &mut self.figures.tail } else { &mut self.figures.steady })
    }
}
