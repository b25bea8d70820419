//! Admits a request at a node. The request reserves budget, may wait for a lease or retry, and may extend its
//! reservation. Requests that reach the provider are recorded in the ground truth.
//!
//! `account` is the index of the paying account, which is a node's wallet and journal for one Raft log. `number`
//! identifies a request in `Account::running`.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::journal::{
    FundingSource, Intent, Portion as JournalPortion, Record, Spent as JournalSpent,
};
use tollgate_ratelimit::time::Span;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::{
    Enqueued, LocalBucket, Portion, RefusalReason, Refused, ReservedPortion, Wallet, WalletReservation,
};

use super::World;
use super::account::Waiter;
use super::action::{Behavior, OutputLimit, Request};
use super::config::Detail;
use super::cost::{PRICE, amount, row_key, usage, usage_between};
use super::event::{AccountEvent, Event, ProcessEvent};
use super::log::GLOBAL;
use super::observation::{Arrival, Observation};
use super::sent::{Extension, SentRequest};
use super::spend::{Lease, Session, SpendSource};
use super::streams::ResponseStream;

/// The pause before a refused request retries.
const RETRY_PAUSE_MS: u64 = 100;

/// What one budget pays for a request.
#[derive(Debug)]
pub(super) struct Payer {
    pub(super) local_bucket: Arc<LocalBucket>,
    pub(super) unit: Unit,
}

/// A request that waits for a lease.
#[derive(Debug)]
pub(super) struct Waiting {
    arrival: Arrival,
    payers: Vec<Payer>,
    /// The number of tokens to reserve initially.
    initial_tokens: u64,
}

/// An in-flight request.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) request: Request,
    pub(super) admitted_ms: u64,
    pub(super) reservation: WalletReservation,
    pub(super) payers: Vec<Payer>,
    /// The number of tokens that the reservation covers.
    pub(super) reserved: u64,
    /// The request's index in `GroundTruth::requests`.
    pub(super) sent: usize,
    /// The response, if it is streamed.
    pub(super) stream: Option<ResponseStream>,
}

impl World {
    /// Handles a new client request.
    pub(super) fn receive_request(&mut self, request: Request) {
        self.record_demand(request.node);
        self.admit(Arrival {
            request,
            arrived_ms: self.now_ms,
            has_waited: false,
            is_at_home: false,
            retries_since_ms: None,
        });
    }

    /// Makes one attempt to reserve for a request.
    pub(super) fn admit(&mut self, mut arrival: Arrival) {
        if self.send_home(arrival) {
            return;
        }
        let request = arrival.request;
        let Some(account) = self.paying_account(request.node) else {
            self.stats.unserved += 1;
            return;
        };
        let wallet = self.accounts[account].wallet().expect("the paying account is serving");
        let now = self.clock(request.node);
        let payers = self.payers(&request, &wallet);
        let initial_tokens = self.initial_tokens(&request);
        let portions: Vec<Portion<'_>> = payers
            .iter()
            .map(|payer| Portion {
                local_bucket: &payer.local_bucket,
                amount: amount(&payer.unit, initial_tokens),
            })
            .collect();

        // Try the leases that the wallet has. If it lacks one, the request waits in the wallet's queue.
        let enqueued = match wallet.reserve(&portions, now) {
            Err(refused) if refused.reason.needs_lease() => {
                self.stats.waited += 1;
                let timeout_ms = request.timeout_ms.min(self.time_left_ms(&arrival));
                wallet.enqueue(&portions, now.plus(timeout_ms), now)
            }
            decided @ (Ok(_) | Err(_)) => Enqueued::Ready(decided),
        };
        match enqueued {
            Enqueued::Ready(result) => {
                self.finish_admission(account, Waiting { arrival, payers, initial_tokens }, result);
            }
            Enqueued::Pending(ticket) => {
                // The efficiency scenario counts the waits for its last budget, the organisation's.
                let lacks_last_budget =
                    portions.last().is_some_and(|last| last.local_bucket.avail(now) < last.amount);
                self.observations.push(Observation::Queued { lacks_last_budget });
                arrival.has_waited = true;
                let waiting = Waiting { arrival, payers, initial_tokens };
                self.accounts[account].waiters.insert(ticket, Waiter::Admission(waiting));
            }
        }
        self.poll_soon(account);
    }

    /// The time until a request's final deadline.
    const fn time_left_ms(&self, arrival: &Arrival) -> u64 {
        let deadline_ms = arrival.arrived_ms + arrival.request.timeout_ms + arrival.request.retry_for_ms;
        deadline_ms.saturating_sub(self.now_ms)
    }

    /// One payer for each budget that the request's node knows.
    fn payers(&self, request: &Request, wallet: &Wallet) -> Vec<Payer> {
        let mut payers = Vec::new();
        for budget in &self.nodes[request.node].view.budgets {
            let name = self.bucket_of(budget.index, budget.id, request.user);
            let local_bucket = wallet
                .local_bucket(&name, &budget.terms)
                .expect("a run has fewer users than a wallet's capacity");
            payers.push(Payer { local_bucket, unit: budget.terms.unit.clone() });
        }
        payers
    }

    /// The number of tokens that a request reserves before its response starts.
    fn initial_tokens(&self, request: &Request) -> u64 {
        match request.behavior {
            Behavior::Streams(profile) if profile.output_limit == OutputLimit::Unset => {
                // The 90th percentile of earlier response lengths. Without enough samples, a quarter of the maximum.
                let usual = self.nodes[request.node].model_profile.length_quantile(900);
                usual.unwrap_or(request.max_tokens / 4).clamp(1, request.max_tokens)
            }
            Behavior::Streams(_) | Behavior::Extends => request.max_tokens.div_ceil(2),
            Behavior::Settles
            | Behavior::Prepays
            | Behavior::HoldsSlot
            | Behavior::Aborts
            | Behavior::Overruns(_) => request.max_tokens,
        }
    }

    /// Acts on the wallet's decision about a request.
    pub(super) fn finish_admission(
        &mut self,
        account: usize,
        waiting: Waiting,
        result: Result<WalletReservation, Refused>,
    ) {
        match result {
            Ok(reservation) => self.send_request(account, waiting, reservation),
            Err(refused) => self.retry_or_refuse(account, waiting.arrival, refused),
        }
    }

    /// Schedules a retry of a refused request, or makes the refusal final. As in the gateway, a request retries for a
    /// while if others hold the bucket (`Contended`), or if its node has failed over to another account.
    fn retry_or_refuse(&mut self, account: usize, mut arrival: Arrival, refused: Refused) {
        let Request { node, user, retry_for_ms, .. } = arrival.request;
        let retries_since_ms = arrival.retries_since_ms.unwrap_or(self.now_ms);
        let may_clear_up = matches!(refused.reason, RefusalReason::Contended { .. })
            && self.now_ms < retries_since_ms + retry_for_ms
            && self.time_left_ms(&arrival) > RETRY_PAUSE_MS;
        let has_failed_over = retry_for_ms > 0 && self.paying_account(node) != Some(account);

        if may_clear_up || has_failed_over {
            arrival.retries_since_ms = Some(retries_since_ms);
            let retry = Event::Process(self.process(node), ProcessEvent::Retry(Box::new(arrival)));
            self.events.push(self.now_ms + RETRY_PAUSE_MS, retry);
            return;
        }
        self.stats.refused += 1;
        self.trace(|| format!("account {account} refuses u{user}: {}", refused.reason));
        self.observations.push(Observation::Refused(arrival, refused));
    }

    /// Journals the reservation of an admitted request, records the request in the ground truth, and schedules the
    /// events of its response. No provider is called.
    fn send_request(&mut self, account: usize, waiting: Waiting, reservation: WalletReservation) {
        let Waiting { arrival, payers, initial_tokens } = waiting;
        let request = arrival.request;
        let Some(session) = self.accounts[account].session() else { return };
        self.stats.admitted += 1;
        if session.log != GLOBAL && self.partitioned.contains(&self.nodes[request.node].region) {
            self.stats.admitted_in_partitions += 1;
        }
        let window = self.first_window(session, &reservation);
        self.observations.push(Observation::Admitted { arrival, window });

        self.last_request += 1;
        let number = self.last_request;
        self.trace(|| {
            format!(
                "account {account} sends request {number} of u{}, at most {initial_tokens} tokens",
                request.user
            )
        });
        let mut running = Running {
            request,
            admitted_ms: self.now_ms,
            reservation,
            payers,
            reserved: initial_tokens,
            sent: self.truth.requests.len(),
            stream: None,
        };
        let reserved_at = self.journal_reservation(account, &running);
        self.truth.requests.push(SentRequest::new(session, request.user, initial_tokens, reserved_at));

        self.begin_response(account, number, &mut running);
        self.accounts[account].running.insert(number, running);
        self.expect_growth(account, number);
    }

    /// The window of the first lease that pays for a reservation.
    fn first_window(&self, session: Session, reservation: &WalletReservation) -> Option<Span> {
        let id = reservation.reserved_portions().find_map(|portion| portion.lease)?;
        Some(self.truth.leases.get(&Lease { log: session.log, id })?.window)
    }

    /// Journals a request's reservation. Returns the offset at which the record ends, or 0 if the run has no journals.
    fn journal_reservation(&mut self, account: usize, running: &Running) -> usize {
        if self.config.detail == Detail::Light {
            return 0;
        }
        let intent = Intent {
            key: self.row_key(running.request.user).into(),
            usage: usage(running.reserved),
            cost_nano_usd: running.reserved * PRICE,
            // The version of the price list. The simulator has only one.
            prices: 1,
        };
        let portions =
            running.reservation.reserved_portions().map(|portion| journal_portion(&portion, &running.payers));
        let record = Record::Reserved {
            // The journal calls a reservation a hold.
            hold: running.reservation.id(),
            portions: portions.collect(),
            intent: Cow::Owned(intent),
        };
        self.accounts[account].disk.append(&record)
    }

    /// Schedules the events of a request's response.
    fn begin_response(&mut self, account: usize, number: u64, running: &mut Running) {
        let request = running.request;
        match request.behavior {
            Behavior::Streams(profile) => {
                let rate = self.nodes[request.node].model_profile.rate();
                running.stream = Some(ResponseStream::new(profile, running, rate));
                self.schedule_in_account(
                    account,
                    self.now_ms + profile.interval_ms,
                    AccountEvent::Chunk(number),
                );
                return;
            }
            Behavior::Extends => {
                let halfway_ms = self.now_ms + request.duration_ms / 2;
                self.schedule_in_account(account, halfway_ms, AccountEvent::Extend(number));
            }
            Behavior::Prepays => {
                for (portion, payer) in running.payers.iter().enumerate() {
                    running.reservation.prepay(portion, amount(&payer.unit, request.actual));
                }
            }
            Behavior::Settles | Behavior::HoldsSlot | Behavior::Aborts | Behavior::Overruns(_) => {}
        }
        self.schedule_in_account(account, self.now_ms + request.duration_ms, AccountEvent::End(number));
    }

    /// The row in which a user's request is recorded now.
    pub(super) fn row_key(&self, user: u64) -> RowKey {
        RowKey { hour: self.true_time().hour(), ..row_key(user) }
    }

    /// Reserves the rest of a request's maximum cost. If that fails, the request ends when its reservation is used up.
    pub(super) fn extend(&mut self, account: usize, number: u64) {
        let now = self.account_clock(account);
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let to = running.request.max_tokens;
        let more = running.shortfall(to);
        let before: Vec<ReservedPortion> = running.reservation.reserved_portions().collect();
        if running.reservation.extend(&more, now).is_err() {
            running.request.actual = running.request.actual.min(running.reserved);
            return;
        }
        self.journal_extension(account, number, &before, to);
    }

    /// Journals the extension of a reservation to `to` tokens. `before` has the reservation's portions before it grew.
    pub(super) fn journal_extension(
        &mut self,
        account: usize,
        number: u64,
        before: &[ReservedPortion],
        to: u64,
    ) {
        let own = &mut self.accounts[account];
        let Some(running) = own.running.get_mut(&number) else { return };
        let tokens = to - running.reserved;
        let added = difference(before, running.reservation.reserved_portions());
        let record = Record::Extended {
            hold: running.reservation.id(),
            portions: added.iter().map(|portion| journal_portion(portion, &running.payers)).collect(),
            usage: usage_between(running.reserved, to),
            cost_nano_usd: tokens * PRICE,
        };
        running.reserved = to;
        let offset = own.disk.append(&record);
        self.truth.requests[running.sent].extensions.push(Extension { offset, tokens });
    }
}

impl Running {
    /// Pairs each payer's local bucket with its entry in `amounts`.
    pub(super) fn portions(&self, amounts: &[Amount]) -> Vec<Portion<'_>> {
        let pairs = self.payers.iter().zip(amounts);
        pairs.map(|(payer, &amount)| Portion { local_bucket: &payer.local_bucket, amount }).collect()
    }

    /// The additional amount that each payer needs to cover `to` tokens.
    pub(super) fn shortfall(&self, to: u64) -> Vec<Amount> {
        self.payers.iter().map(|payer| amount(&payer.unit, to) - amount(&payer.unit, self.reserved)).collect()
    }
}

/// Converts one portion of a reservation to its form in the journal. `allowance` is the amount that a bounded or shadow
/// budget lets a node reserve without a lease. The journal calls it `overrun`.
fn journal_portion(reserved: &ReservedPortion, payers: &[Payer]) -> JournalPortion {
    let source = match reserved.lease {
        Some(lease) => FundingSource::Lease(lease),
        None => FundingSource::Bucket(payers[reserved.portion].local_bucket.name().clone()),
    };
    JournalPortion { source, spent: JournalSpent { leased: reserved.leased, overrun: reserved.allowance } }
}

/// What pays for one portion of a reservation that `session` holds.
pub(super) fn source_of(reserved: &ReservedPortion, session: Session, payers: &[Payer]) -> SpendSource {
    match reserved.lease {
        Some(id) => SpendSource::Lease(Lease { log: session.log, id }),
        None => SpendSource::Unleased(session, payers[reserved.portion].local_bucket.name().clone()),
    }
}

/// The amounts that were added to a reservation. Existing portions only grow, and new portions are appended.
fn difference(
    before: &[ReservedPortion],
    after: impl Iterator<Item = ReservedPortion>,
) -> Vec<ReservedPortion> {
    let added = after.enumerate().map(|(index, now)| match before.get(index) {
        Some(was) => ReservedPortion {
            leased: now.leased - was.leased,
            allowance: now.allowance - was.allowance,
            ..now
        },
        None => now,
    });
    added.filter(|portion| portion.leased + portion.allowance > 0).collect()
}
