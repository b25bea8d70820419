//! A node's wallet: the leases that it holds, and who spends them.
//!
//! ```text
//!   requests ──reserve/settle──▶ Allotment ─▶ Balance (atomics)          the hot path: no lock, no map, no message
//!                 │ Dry                     │ spent, low
//!                 ▼                         ▼
//!               ask ──▶ Reporter ◀── lists of allotments with something to say
//!                         │ poll        ▲ handle, nudge, tick
//!                         ▼             │
//!                       Batch ──────▶ ledger
//! ```
//!
//! A request spends only what the ledger has counted as gone already, so nothing here needs the ledger to be right, in time
//! or reachable to be safe. Time is an argument; the shell moves batches and calls [`Wallet::tick`].
//!
//! # Waiting
//!
//! A request that finds too little gets a ticket, and its hold or its refusal comes from whatever call of the one task that
//! talks to the ledger brings it. That task calls `tick` and `poll` at each beat (some 10 ms), and at once when
//! [`Wallet::is_urgent`] says so after a `reserve` or an `ask`. A client that goes away drops its receiver and calls
//! [`Wallet::cancel`]; a hold that nobody receives is dropped, and so given back.
//!
//! | refusal | to the client |
//! | --- | --- |
//! | [`Why::Exhausted`] | spent: 429, with the reset time |
//! | [`Why::Held`] | others hold it now: 429, soon again |
//! | [`Why::TooLarge`] | never: 429 without a time |
//! | [`Why::Unreachable`], [`Why::NotKept`], [`Why::Draining`], [`Why::Crowded`] | not the budget's fault: 503 |
//! | [`Why::Dry`] | nothing yet: it asks and waits |
//!
//! ```
//! # use std::{collections::BTreeMap, sync::{Mutex, mpsc}};
//! # use tollgate_ratelimit::budget::{Budget, BudgetId, BucketName, Enforcement, Key, OnExhausted};
//! # use tollgate_ratelimit::ledger::command::{NodeId, SessionId};
//! # use tollgate_ratelimit::time::{NodeTime, Timestamp};
//! # use tollgate_ratelimit::{Command, Ledger, Outcome, cover::Cover, unit::Unit, window::Window};
//! use tollgate_ratelimit::wallet::{Asked, Part, Settings, Terms, Wallet};
//! # let (limit, enforcement, at, now) = (1_000, Enforcement::Strict, Timestamp(1), NodeTime(1));
//! # let budget = Budget { name: "b".to_owned(), covers: Cover::default(), per: vec![], unit: Unit::TotalTokens, limit,
//! #     window: Window::Lifetime, enforcement, on_exhausted: OnExhausted::Refuse };
//! # let mut ledger = Ledger::new(1);
//! # ledger.apply(&Command::SetBudget(Box::new(budget)), at);
//! # ledger.apply(&Command::OpenSession { node: NodeId(1), incarnation: 1 }, at);
//! # let name = BucketName { budget: BudgetId(1), key: Key::default() };
//! let wallet = Wallet::new(SessionId(1), Settings::default());
//! let allotment = wallet.allotment(&name, &Terms { unit: Unit::TotalTokens, enforcement, limit }).expect("few allotments");
//! let waiting = Mutex::new(BTreeMap::new()); // Who waits, by ticket.
//!
//! // A request: nothing is leased yet, so it asks, and waits for 250 ms at most.
//! let parts = [Part { allotment: &allotment, amount: 10 }];
//! let (sender, receiver) = mpsc::channel(); // Of one message; an asynchronous one in a server.
//! assert!(wallet.reserve(&parts, now).is_err_and(|refused| refused.why.is_dry()));
//! let asked = wallet.ask_then(&parts, now.plus(250), now, |ticket| {
//!     waiting.lock().expect("no panic").insert(ticket, sender);
//! });
//! assert!(matches!(asked, Asked::Wait(_)));
//!
//! // The task that talks to the ledger.
//! let mut woken = wallet.tick(now);
//! if let Some(batch) = wallet.poll(now) {
//!     let answered = ledger.apply(&Command::Batches(vec![batch]), at).outcome;
//!     let Outcome::Answers(answers) = answered else { panic!("batches get answers") };
//!     answers.iter().for_each(|answer| woken.extend(wallet.handle(answer, now)));
//! }
//! for one in woken {
//!     if let Some(sender) = waiting.lock().expect("no panic").remove(&one.ticket) {
//!         let _ = sender.send(one.result); // Nobody receives it: a hold goes back.
//!     }
//! }
//!
//! let hold = receiver.recv().expect("answered").expect("1,000 are there");
//! assert_eq!(hold.amount(0), 10);
//! ```

mod allotment;
pub mod balance;
mod demand;
mod denial;
mod hold;
mod notes;
mod refused;
mod reporter;
pub mod sync;

use std::sync::{Arc, Mutex};

pub use allotment::{Allotment, Part, Terms};
pub use balance::Paid;
pub use hold::{HeldPart, Hold, PaidPart, Spending};
pub use refused::{Refused, Why};
pub use reporter::{Asked, Stats, Ticket, Woken};

use crate::budget::BucketName;
use crate::ledger::command::{Batch, SessionId};
use crate::ledger::outcome::{Answer, Nudge};
use crate::time::NodeTime;
use allotment::Claim;
use notes::Notes;
use reporter::Reporter;
use sync::lock;

/// Buckets that one wallet knows at once: half a gigabyte. Those that nobody keeps and that have no lease make room.
pub const MOST_ALLOTMENTS: usize = 1_000_000;

/// How a wallet speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Leases may be spent for this long after the last batch that was applied was sent. As the ledger has it.
    pub validity_ms: u64,
    /// What was spent is told at least this often,
    pub report_ms: u64,
    /// but for what is next to nothing of the limit: a node may serve a great many users, each now and then.
    pub report_minor_ms: u64,
    /// The ledger's rows are told with it while they are few, and else this often: each user has some.
    pub report_rows_ms: u64,
    /// What was spent where less than a tenth of the bucket is left.
    pub report_soon_ms: u64,
    /// A batch without an answer is sent again after this long.
    pub resend_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            validity_ms: 30_000,
            report_ms: 1_000,
            report_minor_ms: 30_000,
            report_rows_ms: 5_000,
            report_soon_ms: 100,
            resend_ms: 500,
        }
    }
}

/// When a wallet that has nothing to say keeps its session valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heartbeats {
    /// So that it can pay at any moment.
    Always,
    /// For one that stands by while requests are paid from another.
    WithLeases,
}

/// No more allotments fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full {
    /// How many there are.
    pub most: usize,
}

/// See the module's purpose.
#[derive(Debug)]
pub struct Wallet {
    notes: Arc<Notes>,
    reporter: Mutex<Reporter>,
}

impl Wallet {
    /// A wallet without leases, for one session.
    pub fn new(session: SessionId, settings: Settings) -> Arc<Self> {
        let notes = Arc::new(Notes::new());
        let reporter = Reporter::new(session, settings, Arc::clone(&notes));
        Arc::new(Self { notes, reporter: Mutex::new(reporter) })
    }

    /// The allotment of a bucket. Whoever serves a consumer asks once and keeps it.
    pub fn allotment(&self, name: &BucketName, terms: &Terms) -> Result<Arc<Allotment>, Full> {
        lock(&self.reporter).allotment(name, terms)
    }

    /// Takes all parts or nothing. No lock, no message, and no allocation for up to four parts.
    pub fn reserve(self: &Arc<Self>, parts: &[Part<'_>], now: NodeTime) -> Result<Hold, Refused> {
        hold::reserve(&self.notes, parts, |_| Claim::New, now)
    }

    /// Asks the ledger on behalf of a request that was refused as [`Why::Dry`], and lets it wait: the answer comes from
    /// [`Wallet::handle`], [`Wallet::tick`] or [`Wallet::drain`], by the `deadline` at the latest.
    pub fn ask(&self, parts: &[Part<'_>], deadline: NodeTime, now: NodeTime) -> Asked {
        self.ask_then(parts, deadline, now, |_| {})
    }

    /// The same for who shares the wallet with another thread that hands out answers: `ticketed` is called before any answer
    /// to the ticket can come, so that it finds who waits. It must not call the wallet.
    pub fn ask_then(
        &self,
        parts: &[Part<'_>],
        deadline: NodeTime,
        now: NodeTime,
        ticketed: impl FnOnce(Ticket),
    ) -> Asked {
        lock(&self.reporter).ask(parts, deadline, now, ticketed)
    }

    /// The request does not wait any more.
    pub fn cancel(&self, ticket: Ticket) {
        lock(&self.reporter).cancel(ticket);
    }

    /// Whether polling now rather than at the next beat spares somebody a wait. Costs one load.
    pub fn is_urgent(&self) -> bool {
        self.notes.is_urgent()
    }

    /// What the ledger should hear now. None while a batch is on its way, or when there is nothing to say.
    pub fn poll(&self, now: NodeTime) -> Option<Batch> {
        lock(&self.reporter).poll(now)
    }

    /// Takes the ledger's answer. One that was handled before, or is another session's, changes nothing.
    pub fn handle(&self, answer: &Answer, now: NodeTime) -> Vec<Woken> {
        lock(&self.reporter).handle(answer, now)
    }

    /// Takes a hint of the ledger.
    pub fn nudge(&self, nudge: &Nudge, now: NodeTime) {
        lock(&self.reporter).nudge(nudge, now);
    }

    /// Time has passed: deadlines, windows, idle leases.
    pub fn tick(&self, now: NodeTime) -> Vec<Woken> {
        lock(&self.reporter).tick(now)
    }

    /// See [`Heartbeats`].
    pub fn beat(&self, heartbeats: Heartbeats) {
        lock(&self.reporter).heartbeats = heartbeats;
    }

    /// Whether the ledger has answered so lately that leases may be spent.
    pub fn is_valid(&self, now: NodeTime) -> bool {
        now < self.notes.valid_until()
    }

    /// Whether a hold is open, or a row is still to be told.
    pub fn is_in_use(&self) -> bool {
        self.notes.expects_rows()
    }

    /// Gives out no more holds, and everything back as holds end.
    pub fn drain(&self, now: NodeTime) -> Vec<Woken> {
        lock(&self.reporter).drain(now)
    }

    /// Whether the ledger has all that there is to say: the session may be closed.
    pub fn drained(&self) -> bool {
        lock(&self.reporter).drained()
    }

    /// Whether the ledger does not know the session any more. All leases are gone; start another.
    pub fn session_is_lost(&self) -> bool {
        lock(&self.reporter).is_lost()
    }

    /// Goes on under another session after one was lost, with no leases and with the rows that were not told yet.
    pub fn resume(&self, session: SessionId, now: NodeTime) {
        lock(&self.reporter).resume(session, now);
    }

    /// Figures for metrics and checkers.
    pub fn stats(&self) -> Stats {
        lock(&self.reporter).stats()
    }
}

#[cfg(test)]
mod care_test;
#[cfg(test)]
mod leave_test;
#[cfg(test)]
mod pair_test;
#[cfg(test)]
mod queue_test;
#[cfg(test)]
mod refusal_test;
#[cfg(test)]
#[path = "wallet_test.rs"]
mod tests;
