//! Admits a request at a node: it reserves, may wait for a lease, and may extend its reservation. Requests that reach
//! the provider are recorded in the ground truth.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::journal::{Intent, Part as Noted, Place, Record, Spent as Notes};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::{Allotment, Asked, HeldPart, Hold, Part, Refused, Wallet};

use super::answers::Answer;
use super::cost::{PRICE, amount, usage, usage_between};
use super::plan::{Fate, Request, Told};
use super::truth::{Known, Sent, Where};
use super::world::{Event, World};

/// A request that waits for a lease.
#[derive(Debug)]
pub struct Waiting {
    request: Request,
    parts: Vec<(Arc<Allotment>, Unit)>,
    /// The number of tokens to reserve initially.
    first: u64,
}

/// An in-flight request.
#[derive(Debug)]
pub struct Running {
    pub(super) hold: Hold,
    pub(super) parts: Vec<(Arc<Allotment>, Unit)>,
    pub(super) request: Request,
    /// The number of tokens that the reservation covers.
    pub(super) held: u64,
    /// The request's index in `GroundTruth::requests`.
    pub(super) sent: usize,
    /// The response, if it is streamed.
    pub(super) answer: Option<Answer>,
}

impl World {
    /// Handles a new client request.
    pub(super) fn request(&mut self, request: Request) {
        let node = request.node;
        let now = self.nodes[node].clock(self.now_ms);
        let Some(wallet) = self.nodes[node].serving().map(|serving| serving.wallet.clone()) else {
            self.figures.unserved += 1;
            return;
        };
        let parts = self.allotments(node, &wallet, request.user);
        let first = self.first_tokens(node, &request);
        let asks = asks(&parts, first);
        let asks: Vec<Part<'_>> =
            asks.iter().map(|(allotment, amount)| Part { allotment, amount: *amount }).collect();
        let result = match wallet.reserve(&asks, now) {
            Err(refused) if refused.why.is_dry() => {
                self.figures.waited += 1;
                match wallet.ask(&asks, now.plus(request.patience_ms), now) {
                    Asked::Wait(ticket) => {
                        self.nodes[node].waiting.insert(ticket, Waiting { request, parts, first });
                        self.look_soon(node);
                        return;
                    }
                    Asked::Known(result) => result,
                }
            }
            known @ (Ok(_) | Err(_)) => known,
        };
        self.decided(node, Waiting { request, parts, first }, result);
        self.look_soon(node);
    }

    fn allotments(&self, node: usize, wallet: &Arc<Wallet>, user: u64) -> Vec<(Arc<Allotment>, Unit)> {
        let known = self.nodes[node].terms.iter().enumerate();
        let known = known.filter_map(|(number, terms)| Some((number, terms.as_ref()?)));
        let allotments = known.map(|(number, (id, terms))| {
            let name = self.bucket(number, *id, user);
            (
                wallet.allotment(&name, terms).expect("a run has fewer users than a wallet's capacity"),
                terms.unit.clone(),
            )
        });
        allotments.collect()
    }

    /// Completes admission: counts the refusal, or journals the reservation and sends the request.
    pub(super) fn decided(&mut self, node: usize, waiting: Waiting, result: Result<Hold, Refused>) {
        let Waiting { request, parts, first: bound } = waiting;
        let hold = match result {
            Ok(hold) => hold,
            Err(refused) => {
                self.figures.refused += 1;
                self.note(|| format!("node {node} refuses u{}: {}", request.user, refused.why));
                return;
            }
        };
        let Some(session) = self.nodes[node].serving().map(|one| one.session) else { return };
        self.figures.admitted += 1;
        let key = RowKey {
            consumer: format!("u{}", request.user),
            model: format!("m{}", request.user % 3),
            backend: "default/one".to_owned(),
            hour: self.plan.shape.start.plus(self.now_ms).hour(),
        };
        let intent =
            Intent { key: key.clone().into(), usage: usage(bound), cost_nano_usd: bound * PRICE, prices: 1 };
        let noted: Vec<Noted> = hold.held().map(|one| noted(&one, &parts)).collect();
        let record =
            Record::Reserved { hold: hold.number(), parts: Cow::Owned(noted), intent: Cow::Owned(intent) };
        let reserved_at = self.nodes[node].disk.append(&record);
        self.truth.requests.push(Sent {
            session,
            key: RowKey { hour: 0, ..key },
            known: Known::Open,
            bound,
            more: Vec::new(),
            reserved_at,
            is_spent: false,
            ended_at: None,
            rest: Vec::new(),
            excess: Vec::new(),
        });
        self.next_request += 1;
        let (number, asker) = (self.next_request, (node, self.nodes[node].run));
        self.note(|| {
            format!("node {node} sends request {number} of u{}, at most {bound} tokens", request.user)
        });
        let answer = match request.fate {
            Fate::Grows(writer) => {
                self.queue.push(self.now_ms + writer.every_ms, Event::Piece(asker, number));
                Some(Answer::new(writer, (bound, request.bound), &self.nodes[node].typical, self.now_ms))
            }
            Fate::Extends => {
                self.queue.push(self.now_ms + request.runs_ms / 2, Event::Extend(asker, number));
                None
            }
            Fate::Settles | Fate::Vanishes | Fate::Passes(_) => None,
        };
        if answer.is_none() {
            self.queue.push(self.now_ms + 1 + request.runs_ms, Event::End(asker, number));
        }
        let sent = self.truth.requests.len() - 1;
        self.nodes[node].running.insert(number, Running { hold, parts, request, held: bound, sent, answer });
    }

    /// The number of tokens that a request reserves before its response starts.
    fn first_tokens(&self, node: usize, request: &Request) -> u64 {
        match request.fate {
            Fate::Grows(writer) if writer.told == Told::Nothing => {
                self.nodes[node].typical.length(900).unwrap_or(request.bound / 4).clamp(1, request.bound)
            }
            Fate::Grows(_) | Fate::Extends => request.bound.div_ceil(2),
            Fate::Settles | Fate::Vanishes | Fate::Passes(_) => request.bound,
        }
    }

    /// Reserves the rest of a request's maximum cost. If that fails, the request ends when its reservation is used up.
    pub(super) fn extend(&mut self, node: usize, number: u64) {
        let now = self.nodes[node].clock(self.now_ms);
        let one = &mut self.nodes[node];
        let Some(running) = one.running.get_mut(&number) else { return };
        let to = running.request.bound;
        let more = running.more(to);
        let before: Vec<HeldPart> = running.hold.held().collect();
        if running.hold.extend(&more, now).is_err() {
            running.request.actual = running.request.actual.min(running.held);
            return;
        }
        self.note_more(node, number, &before, to);
    }

    /// Journals the extension of a reservation to `to` tokens.
    pub(super) fn note_more(&mut self, node: usize, number: u64, before: &[HeldPart], to: u64) {
        let one = &mut self.nodes[node];
        let Some(running) = one.running.get_mut(&number) else { return };
        let more_tokens = to - running.held;
        let added = difference(before, running.hold.held());
        let record = Record::Extended {
            hold: running.hold.number(),
            parts: added.iter().map(|one| noted(one, &running.parts)).collect(),
            usage: usage_between(running.held, to),
            cost_nano_usd: more_tokens * PRICE,
        };
        running.held = to;
        let at = one.disk.append(&record);
        self.truth.requests[running.sent].more.push((at, more_tokens));
    }
}

impl Running {
    /// The additional amount that each part needs to cover `to` tokens.
    pub(super) fn more(&self, to: u64) -> Vec<Amount> {
        let held = self.held;
        self.parts.iter().map(|(_, unit)| amount(unit, to) - amount(unit, held)).collect()
    }
}

fn asks(parts: &[(Arc<Allotment>, Unit)], tokens: u64) -> Vec<(&Arc<Allotment>, Amount)> {
    parts.iter().map(|(allotment, unit)| (allotment, amount(unit, tokens))).collect()
}

fn noted(held: &HeldPart, parts: &[(Arc<Allotment>, Unit)]) -> Noted {
    let bucket = || Place::Bucket(parts[held.part].0.name().clone());
    Noted {
        place: held.lease.map_or_else(bucket, Place::Lease),
        spent: Notes { leased: held.leased, overrun: held.lent },
    }
}

pub(super) fn place(
    held: &HeldPart,
    session: tollgate_ratelimit::ledger::command::SessionId,
    parts: &[(Arc<Allotment>, Unit)],
) -> (Where, HeldPart) {
    let unplaced = || Where::Unplaced(session, parts[held.part].0.name().clone());
    (held.lease.map_or_else(unplaced, Where::Lease), *held)
}

fn difference(before: &[HeldPart], after: impl Iterator<Item = HeldPart>) -> Vec<HeldPart> {
    let added = after.enumerate().map(|(at, now)| match before.get(at) {
        Some(was) => HeldPart { leased: now.leased - was.leased, lent: now.lent - was.lent, ..now },
        None => now,
    });
    added.filter(|one| one.leased + one.lent > 0).collect()
}
