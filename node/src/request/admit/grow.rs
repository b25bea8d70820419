//! Grows a reservation while its response streams: counts the output so far and reserves more before it is needed.

mod thought;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Sleep, sleep};
use tollgate_api::exchange::Seen;
use tollgate_api::limits;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::answer::{Arrived, Growth, Step};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::unit::Amount;

use super::bill::{self, Bill};
use super::held::Held;
use crate::member::Member;
use crate::quota::{self, Account};
use crate::usage_stats::Habits;
use thought::Thought;

/// How long buffered output is still read after the budget runs out. This is far shorter than a provider's reaction to
/// a disconnect.
const LAST: Duration = Duration::from_millis(5);

/// Whether the reservation covers more of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Funds {
    /// The response can continue.
    Enough,
    /// The response must end, because a budget is exhausted.
    Short,
}

/// Tracks a response's output against its reservation.
pub(super) struct Growing {
    growth: Growth,
    arrived: Arrived,
    /// The number of output events counted so far.
    events: u64,
    /// The number of output events when the provider first reported a finish reason.
    written_at: Option<u64>,
    /// The arrival times of the first and the latest output event.
    came: Option<(NodeTime, NodeTime)>,
    is_told: bool,
    /// Set for a model that reasons without streaming any output.
    thought: Option<Thought>,
    wish: Option<Wish>,
    /// Set once the reservation cannot grow any more. The response is truncated when it expires.
    last: Option<Pin<Box<Sleep>>>,
    member: Arc<Member>,
    /// The index of the exhausted budget among those that cover the request.
    pub(super) short_of: Option<usize>,
}

/// A requested extension of the reservation that has not been granted yet.
struct Wish {
    to: u64,
    more: Vec<Amount>,
    usage: Usage,
}

impl Growing {
    /// Starts with `reserved` output tokens, for a response of at most `max_length`.
    pub(super) fn new(
        member: &Arc<Member>,
        (held, longest): (u64, u64),
        (habits, model): (&Habits, &str),
    ) -> Self {
        let pace = habits.model.pace();
        let thought = limits::thinks_in_silence(model).then(|| Thought::begin(pace));
        Self { thought, ..Self::of(member, Growth::new(held, longest, pace)) }
    }

    /// For a response whose upstream received `reserved` as its output cap.
    pub(super) fn told(member: &Arc<Member>, held: u64, habits: &Habits) -> Self {
        Self { is_told: true, ..Self::of(member, Growth::told(held, habits.model.pace())) }
    }

    fn of(member: &Arc<Member>, growth: Growth) -> Self {
        let (arrived, member) = (Arrived::default(), Arc::clone(member));
        Self {
            growth,
            arrived,
            events: 0,
            written_at: None,
            came: None,
            is_told: false,
            thought: None,
            wish: None,
            last: None,
            member,
            short_of: None,
        }
    }

    /// Whether the upstream received the reserved length as its output cap.
    pub(super) const fn is_told(&self) -> bool {
        self.is_told
    }

    /// The number of output tokens that the reservation covers.
    pub(super) const fn held(&self) -> u64 {
        self.growth.held()
    }

    /// The time from the first output to the latest.
    pub(super) fn flowed_ms(&self) -> Option<u64> {
        self.came.map(|(first, last)| last.since(first))
    }

    /// The output tokens that the provider will have generated if it is stopped now.
    pub(super) fn written(&self) -> u64 {
        self.arrived.tokens + self.growth.ahead(self.arrived)
    }

    /// Whether the last known balances cover `needed`, which means that the pending extension is only delayed.
    fn is_late(&self, account: &Account, needed: &[Amount]) -> bool {
        let Some(Wish { more, .. }) = &self.wish else { return false };
        let mut shares = account.shares.iter().zip(needed.iter().zip(more));
        shares.all(|(share, (needed, asked))| {
            !bill::is_enforced(&share.budget) || *needed <= quota::spare_beside(&self.member, share, *asked)
        })
    }

    /// Allows reading the output that arrived during the last extension request, because it may complete the response.
    fn poll_last(&mut self, context: &mut Context<'_>) -> Funds {
        let is_over = self.last.as_mut().is_none_or(|last| last.as_mut().poll(context).is_ready());
        if is_over || self.arrived.tokens > self.held() { Funds::Short } else { Funds::Enough }
    }

    fn note(&mut self, seen: &Seen, habits: &Habits, now: NodeTime) {
        let reported = seen.usage.map_or(0, |usage| usage.output);
        // Each output event is at least one token. A capped response is never truncated on an estimate, only on this
        // lower bound.
        let certain = seen.output_events.max(reported);
        let thought = self.thought.as_mut().map_or(0, |thought| thought.tokens(seen.output_events > 0));
        let said = habits.model.tokens(seen.output_bytes).saturating_add(thought);
        let tokens = if self.is_told { certain } else { certain.max(said.min(self.growth.longest())) };
        let more = tokens.saturating_sub(self.arrived.tokens);
        let events = seen.output_events.saturating_sub(self.events).max(1);
        if seen.output_events > self.events {
            self.came = Some((self.came.map_or(now, |(first, _)| first), now));
        }
        self.events = seen.output_events;
        self.arrived.tokens += more;
        // One read may return many events, but the provider generated them one at a time.
        self.arrived.largest = self.arrived.largest.max(more.div_ceil(events));
    }
}

impl Held {
    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(super) fn poll_funds(
        &mut self,
        context: &mut Context<'_>,
        bill: &Bill<'_>,
        seen: &Seen,
    ) -> Poll<Funds> {
        let Self { reservation, account, bound, growing: Some(growing), .. } = self else {
            return Poll::Ready(Funds::Enough);
        };
        let between = |held: u64, tokens: u64| -> Vec<Amount> {
            let (before, wanted) = (bill::at_most(*bound, held), bill::at_most(*bound, tokens));
            let more = account.shares.iter().map(|share| {
                let amount = |usage: &Usage| bill.bound(&share.budget, usage).unwrap_or_default();
                amount(&wanted).saturating_sub(amount(&before))
            });
            more.collect()
        };
        growing.note(seen, &account.habits, reservation.now());
        if is_written(&mut growing.written_at, seen) {
            return Poll::Ready(Funds::Enough);
        }
        loop {
            if growing.last.is_some() {
                return Poll::Ready(growing.poll_last(context));
            }
            let now = reservation.now();
            if let Some(Wish { to, more, usage }) = &growing.wish {
                match reservation.poll_extend(context, more, (*usage, 0)) {
                    Poll::Ready(Ok(())) => {
                        growing.growth.grown(*to);
                        growing.wish = None;
                    }
                    Poll::Ready(Err(refused)) => {
                        growing.growth.refused(now);
                        growing.short_of = Some(refused.part);
                        growing.wish = None;
                    }
                    Poll::Pending => {}
                }
            }
            match growing.growth.look(growing.arrived, now) {
                Step::GoOn => {
                    let silent = growing.thought.as_mut().filter(|_| seen.output_events == 0);
                    match silent.map(|thought| thought.poll_silence(context)) {
                        Some(Poll::Ready(())) => growing.note(seen, &account.habits, now),
                        Some(Poll::Pending) | None => return Poll::Ready(Funds::Enough),
                    }
                }
                // The provider generates faster than the cluster grants extensions.
                Step::Wait if growing.is_late(account, &between(growing.held(), growing.written())) => {
                    return Poll::Pending;
                }
                Step::Wait | Step::End => {
                    // Without a refusal from the cluster, attribute the truncation to the budget whose allotment is too
                    // small.
                    let wish = growing.wish.as_ref().filter(|_| growing.short_of.is_none());
                    let lacks = |wish: &Wish| {
                        let mut parts = account.shares.iter().zip(&wish.more);
                        parts.position(|(share, more)| share.allotment.avail(now) < *more)
                    };
                    growing.short_of = wish.and_then(lacks).or(growing.short_of);
                    growing.last = Some(Box::pin(sleep(LAST)));
                }
                Step::Hold(to) => {
                    let output = to - growing.held();
                    let usage = Usage { output, total: output, ..Usage::default() };
                    growing.wish = Some(Wish { to, more: between(growing.held(), to), usage });
                }
            }
        }
    }
}

/// Whether the provider has reported the end of its output. Some providers report a finish reason in every chunk and
/// then continue, so only the first report is trusted. `finished_at_event` stores the event count at that report.
fn is_written(said: &mut Option<u64>, seen: &Seen) -> bool {
    (seen.written || seen.complete) && *said.get_or_insert(seen.output_events) == seen.output_events
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some of Gemini's models report a finish reason in every chunk.
    #[test]
    fn only_the_first_finish_reason_is_trusted() {
        #[rustfmt::skip]
        let rows = [
            // written  complete  events  expected
            (false,     false,    1,      false),
            (true,      false,    2,      true),
            (true,      false,    2,      true),   // the same chunk, polled again
            (true,      false,    3,      false),  // the output continued
            (true,      true,     4,      false),
        ];
        let mut said = None;
        for (written, complete, output_events, expected) in rows {
            let seen = Seen { written, complete, output_events, ..Seen::default() };
            assert_eq!(is_written(&mut said, &seen), expected, "{seen:?}");
        }
    }
}
