//! A hold that grows with its answer: what has arrived is counted, and more is taken from budgets before it is needed.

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

/// Much less than a provider needs to hear that it should not write on.
const LAST: Duration = Duration::from_millis(5);

/// What becomes of an answer by what is held for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Funds {
    /// It goes on.
    Enough,
    /// It has to end: no budget pays for more.
    Short,
}

/// See the file's purpose.
pub(super) struct Growing {
    growth: Growth,
    arrived: Arrived,
    /// Events with output that were looked at.
    events: u64,
    /// How many there were when it was said to be written.
    written_at: Option<u64>,
    /// When the first of them came, and the last.
    came: Option<(NodeTime, NodeTime)>,
    is_told: bool,
    /// Of a model that thinks in silence.
    thought: Option<Thought>,
    wish: Option<Wish>,
    /// Nobody pays for more, and this is over soon.
    last: Option<Pin<Box<Sleep>>>,
    member: Arc<Member>,
    /// The budget that had no more, by its place among those that cover the request.
    pub(super) short_of: Option<usize>,
}

/// What was asked for and is not there yet.
struct Wish {
    to: u64,
    more: Vec<Amount>,
    usage: Usage,
}

impl Growing {
    /// `held` output tokens are held of the `longest` that there may be.
    pub(super) fn new(
        member: &Arc<Member>,
        (held, longest): (u64, u64),
        (habits, model): (&Habits, &str),
    ) -> Self {
        let pace = habits.model.pace();
        let thought = limits::thinks_in_silence(model).then(|| Thought::begin(pace));
        Self { thought, ..Self::of(member, Growth::new(held, longest, pace)) }
    }

    /// The upstream knows that it may write `held` output tokens.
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

    /// Whether the upstream knows how much it may write.
    pub(super) const fn is_told(&self) -> bool {
        self.is_told
    }

    /// Output tokens that are paid for.
    pub(super) const fn held(&self) -> u64 {
        self.growth.held()
    }

    /// From the first output to the last.
    pub(super) fn flowed_ms(&self) -> Option<u64> {
        self.came.map(|(first, last)| last.since(first))
    }

    /// Output tokens that the provider has written if it is told now to end.
    pub(super) fn written(&self) -> u64 {
        self.arrived.tokens + self.growth.ahead(self.arrived)
    }

    /// Whether the ledger had enough a moment ago of what is needed now, so that the answer to what was asked for is only late.
    fn is_late(&self, account: &Account, needed: &[Amount]) -> bool {
        let Some(Wish { more, .. }) = &self.wish else { return false };
        let mut shares = account.shares.iter().zip(needed.iter().zip(more));
        shares.all(|(share, (needed, asked))| {
            !bill::is_enforced(&share.budget) || *needed <= quota::spare_beside(&self.member, share, *asked)
        })
    }

    /// What came while somebody was asked is read still: it may be the answer's end.
    fn poll_last(&mut self, context: &mut Context<'_>) -> Funds {
        let is_over = self.last.as_mut().is_none_or(|last| last.as_mut().poll(context).is_ready());
        if is_over || self.arrived.tokens > self.held() { Funds::Short } else { Funds::Enough }
    }

    fn note(&mut self, seen: &Seen, habits: &Habits, now: NodeTime) {
        let reported = seen.usage.map_or(0, |usage| usage.output);
        // What is certain: an event that carried output was a token at least. Nobody is cut for a guess that knows its bound.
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
        // Many events may be read at once; the provider writes one after the other.
        self.arrived.largest = self.arrived.largest.max(more.div_ceil(events));
    }
}

impl Held {
    /// Whether more of the answer may be taken. Pending: that is being asked, and what comes meanwhile has to wait.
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
                // A fast provider is ahead of the cluster.
                Step::Wait if growing.is_late(account, &between(growing.held(), growing.written())) => {
                    return Poll::Pending;
                }
                Step::Wait | Step::End => {
                    // Nobody has answered yet: it is the one whose allotment has too little.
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

/// Whether nothing more comes of an answer, which `said` so with this event of its output. Some say it in each piece, and write
/// on: that is believed once.
fn is_written(said: &mut Option<u64>, seen: &Seen) -> bool {
    (seen.written || seen.complete) && *said.get_or_insert(seen.output_events) == seen.output_events
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some of Gemini's models give a reason to end in every chunk.
    #[test]
    fn who_says_in_each_piece_that_it_was_the_last_is_believed_once() {
        #[rustfmt::skip]
        let rows = [
            // written  complete  events  believed
            (false,     false,    1,      false),
            (true,      false,    2,      true),
            (true,      false,    2,      true),   // the same piece, looked at again
            (true,      false,    3,      false),  // it wrote on
            (true,      true,     4,      false),
        ];
        let mut said = None;
        for (written, complete, output_events, believed) in rows {
            let seen = Seen { written, complete, output_events, ..Seen::default() };
            assert_eq!(is_written(&mut said, &seen), believed, "{seen:?}");
        }
    }
}
