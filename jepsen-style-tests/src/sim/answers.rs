//! Streamed responses of unknown length. As in the gateway, the reservation grows with the response, and the request is
//! cancelled when no more can be reserved. The provider keeps generating until the cancellation reaches it.

use tollgate_ratelimit::answer::{Arrived, Growth, Step, Typical};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{Asked, HeldPart, Hold, Part, Refused, Ticket};

use super::plan::{Told, Writer};
use super::truth::Answered;
use super::world::{Event, World};

/// The time that the gateway waits for a reservation extension.
const PATIENCE_MS: u64 = 250;
/// The maximum time until a provider notices a cancellation.
const DEAF_MS: u64 = 100;

/// A response that is being streamed.
#[derive(Debug)]
pub struct Answer {
    writer: Writer,
    growth: Growth,
    began_ms: u64,
    /// The number of chunks received.
    pieces: u64,
    wish: Option<Wish>,
    /// The node's estimate of the rate, in tokens per second.
    pace: u64,
    slept: bool,
}

/// A pending reservation extension.
#[derive(Debug)]
struct Wish {
    /// The total tokens reserved if the extension is granted.
    to: u64,
    ticket: Option<Ticket>,
}

impl Writer {
    /// Tokens per second.
    pub fn pace(self) -> u64 {
        self.piece * 1_000 / self.every_ms
    }
}

impl Answer {
    /// Starts a stream with `reserved` of at most `max_tokens` tokens reserved.
    pub(super) fn new(writer: Writer, (held, longest): (u64, u64), typical: &Typical, now_ms: u64) -> Self {
        let pace = typical.pace();
        let growth = match writer.told {
            Told::Nothing => Growth::new(held, longest, pace),
            Told::InVain => Growth::told(held, pace),
        };
        Self { writer, growth, began_ms: now_ms, pieces: 0, wish: None, pace, slept: false }
    }

    /// The tokens received so far of a response with `length` tokens in total.
    fn arrived(&self, length: u64) -> Arrived {
        let Writer { piece, .. } = self.writer;
        Arrived { tokens: (self.pieces * piece).min(length), largest: piece }
    }
}

impl World {
    /// Receives the next chunk, or all chunks that arrived while the node was suspended.
    pub(super) fn piece(&mut self, node: usize, number: u64) {
        let now_ms = self.now_ms;
        let Some(running) = self.nodes[node].running.get_mut(&number) else { return };
        let Some(answer) = &mut running.answer else { return };
        let pieces = (now_ms - answer.began_ms) / answer.writer.every_ms;
        answer.slept |= pieces > answer.pieces + 1;
        answer.pieces = pieces;
        let next_ms = answer.began_ms + (pieces + 1) * answer.writer.every_ms;
        if answer.arrived(running.request.actual).tokens == running.request.actual {
            let length = running.request.actual;
            self.finish(node, number, (length, length));
            return;
        }
        self.grow(node, number);
        if self.nodes[node].running.contains_key(&number) {
            self.queue.push(next_ms, Event::Piece((node, self.nodes[node].run), number));
        }
        self.look_soon(node);
    }

    /// Extends the reservation if the stream needs more, or truncates the stream.
    fn grow(&mut self, node: usize, number: u64) {
        loop {
            let now = self.nodes[node].clock(self.now_ms);
            let Some(running) = self.nodes[node].running.get_mut(&number) else { return };
            let Some(answer) = &mut running.answer else { return };
            let arrived = answer.arrived(running.request.actual);
            match answer.growth.look(arrived, now) {
                Step::GoOn => return,
                Step::Hold(to) => {
                    answer.wish = Some(Wish { to, ticket: None });
                    let Some(result) = self.ask_for_more(node, number, to) else { return };
                    self.grown(node, number, result);
                }
                Step::Wait if self.is_late(node, number, arrived) => return,
                Step::Wait | Step::End => {
                    self.cut(node, number, arrived);
                    return;
                }
            }
        }
    }

    /// Requests an extension. Returns `None` if the result is not known yet.
    fn ask_for_more(&mut self, node: usize, number: u64, to: u64) -> Option<Result<(), Refused>> {
        let now = self.nodes[node].clock(self.now_ms);
        let wallet = self.nodes[node].serving().map(|serving| serving.wallet.clone())?;
        let running = self.nodes[node].running.get_mut(&number)?;
        let more = running.more(to);
        let before: Vec<HeldPart> = running.hold.held().collect();
        match running.hold.extend(&more, now) {
            Err(refused) if refused.why.is_dry() => {}
            Err(refused) => return Some(Err(refused)),
            Ok(()) => {
                self.note_more(node, number, &before, to);
                return Some(Ok(()));
            }
        }
        let parts = running.parts.iter().zip(&more);
        let parts: Vec<Part<'_>> =
            parts.map(|((allotment, _), amount)| Part { allotment, amount: *amount }).collect();
        match wallet.ask(&parts, now.plus(PATIENCE_MS), now) {
            Asked::Known(result) => Some(self.take_over(node, number, result)),
            Asked::Wait(ticket) => {
                if let Some(Answer { wish: Some(wish), .. }) = &mut running.answer {
                    wish.ticket = Some(ticket);
                }
                self.nodes[node].growing.insert(ticket, number);
                self.look_soon(node);
                None
            }
        }
    }

    fn take_over(&mut self, node: usize, number: u64, result: Result<Hold, Refused>) -> Result<(), Refused> {
        let more = result?;
        let Some(running) = self.nodes[node].running.get_mut(&number) else { return Ok(()) };
        let Some(Answer { wish: Some(Wish { to, .. }), .. }) = running.answer else { return Ok(()) };
        let before: Vec<HeldPart> = running.hold.held().collect();
        running.hold.absorb(more);
        self.note_more(node, number, &before, to);
        Ok(())
    }

    /// Handles the result of an extension request that had to wait.
    pub(super) fn answered_for_more(&mut self, node: usize, number: u64, result: Result<Hold, Refused>) {
        let result = self.take_over(node, number, result);
        self.grown(node, number, result);
        self.grow(node, number);
    }

    fn grown(&mut self, node: usize, number: u64, result: Result<(), Refused>) {
        let now = self.nodes[node].clock(self.now_ms);
        let Some(running) = self.nodes[node].running.get_mut(&number) else { return };
        let Some(answer) = &mut running.answer else { return };
        let wish = answer.wish.take();
        match result {
            Ok(()) => {
                answer.growth.grown(wish.map_or(0, |wish| wish.to));
                self.figures.grown += 1;
            }
            Err(_no_more) => answer.growth.refused(now),
        }
    }

    /// Whether a pending extension is merely late: the ledger has enough, so tokens that arrive meanwhile will soon be
    /// covered.
    fn is_late(&self, node: usize, number: u64, arrived: Arrived) -> bool {
        let answer = self.nodes[node].running[&number].answer.as_ref();
        answer.is_some_and(|one| self.has_free(node, number, arrived.tokens + one.growth.ahead(arrived)))
    }

    /// Whether each of the request's budgets has enough free to extend the reservation to `to` tokens.
    fn has_free(&self, node: usize, number: u64, to: u64) -> bool {
        let running = &self.nodes[node].running[&number];
        let ledger = &self.cluster.ledger;
        let is_free = |(place, more): (usize, Amount)| {
            let name = running.parts[place].0.name();
            let budget = ledger.budgets().find(|(id, _)| *id == name.budget);
            let span = budget.and_then(|(_, budget)| budget.window.span_at(ledger.now()));
            let free = span.and_then(|span| ledger.bucket(name, span.start)).map(|bucket| bucket.free);
            free.is_some_and(|free| free >= i128::from(more))
        };
        running.more(to).into_iter().enumerate().all(is_free)
    }

    /// Cancels the request, and charges for the tokens that the provider may generate before it stops.
    fn cut(&mut self, node: usize, number: u64, arrived: Arrived) {
        let deaf_ms = self.dice.between(0, DEAF_MS);
        let Some(running) = self.nodes[node].running.get_mut(&number) else { return };
        let Some(answer) = &mut running.answer else { return };
        answer.slept |= (self.now_ms - answer.began_ms) / answer.writer.every_ms > answer.pieces + 1;
        let charged = arrived.tokens + answer.growth.ahead(arrived);
        let heard_ms = self.now_ms + deaf_ms - answer.began_ms;
        let written = (heard_ms / answer.writer.every_ms * answer.writer.piece).min(running.request.actual);
        self.figures.cut += 1;
        self.note(|| format!("node {node}: request {number} is truncated at {} tokens", arrived.tokens));
        self.finish(node, number, (written, charged));
    }

    /// Ends a stream for which the provider generated `generated` tokens and `charged` are charged.
    fn finish(&mut self, node: usize, number: u64, (written, charged): (u64, u64)) {
        let now_ms = self.now_ms;
        let one = &mut self.nodes[node];
        let Some(running) = one.running.get_mut(&number) else { return };
        let Some(answer) = running.answer.take() else { return };
        let Answer { writer, pace, slept, pieces, .. } = answer;
        one.typical.learn_length(charged, written < running.request.actual);
        one.typical.learn_pace(pieces * writer.piece, now_ms - answer.began_ms);
        running.request.actual = charged;
        let held = running.held;
        self.truth.answered = Some(Answered { written, charged, held, writer, pace, slept });
        self.stop_asking(node, answer.wish);
        self.end(node, number);
    }

    fn stop_asking(&mut self, node: usize, wish: Option<Wish>) {
        let Some(ticket) = wish.and_then(|wish| wish.ticket) else { return };
        let one = &mut self.nodes[node];
        one.growing.remove(&ticket);
        if let Some(serving) = one.serving() {
            serving.wallet.cancel(ticket);
        }
    }
}
