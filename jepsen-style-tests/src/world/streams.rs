//! Simulates streamed responses of unknown length. As in the gateway, the reservation grows with the response, and the
//! request is cancelled when no more can be reserved. The provider keeps generating until the cancellation reaches it.
//!
//! Each chunk calls `grow`, which asks the gateway's real `Growth` what to do. An extension of the reservation is paid
//! from the wallet's leases at once, or waits for a lease and continues in `on_extension_result`.
//!
//! `account` is the index of the paying account, which is a node's wallet and journal for one Raft log, and `number`
//! identifies the request. `Request::actual` is the response's full length, until `finish_stream` replaces it with the
//! tokens that are charged.

use tollgate_ratelimit::response::{Growth, GrowthAction, StreamProgress, leased_ahead_tokens};
use tollgate_ratelimit::wallet::{
    Enqueued, ExpectedGrowth, Refused, ReservedPortion, Ticket, WalletReservation,
};

use super::World;
use super::account::Waiter;
use super::action::{OutputLimit, StreamProfile};
use super::event::AccountEvent;
use super::requests::Running;
use super::sent::FinishedStream;

/// The time that the gateway waits for a reservation extension.
const EXTENSION_TIMEOUT_MS: u64 = 250;
/// The maximum time until a provider notices a cancellation.
const MAX_CANCEL_DELAY_MS: u64 = 100;

/// A response that is being streamed.
#[derive(Debug)]
pub(super) struct ResponseStream {
    profile: StreamProfile,
    /// The gateway's real logic that decides when to extend the reservation and when to truncate.
    growth: Growth,
    started_ms: u64,
    /// The number of chunks received.
    chunks: u64,
    extension: Option<PendingExtension>,
    /// The node's estimate of the rate, in tokens per second.
    rate: u64,
    was_suspended: bool,
    /// While this exists, the wallet leases extra for the stream's coming extensions.
    expected: Option<ExpectedGrowth>,
}

/// A pending reservation extension.
#[derive(Debug)]
struct PendingExtension {
    /// The total tokens reserved if the extension is granted.
    to: u64,
    /// Set if the extension waits in the wallet's queue for a lease.
    ticket: Option<Ticket>,
}

impl StreamProfile {
    /// Tokens per second.
    pub fn rate(self) -> u64 {
        self.chunk_tokens * 1_000 / self.interval_ms
    }
}

impl ResponseStream {
    /// Starts the stream of a request that was just admitted. `rate` is the node's estimate, in tokens per second.
    pub(super) fn new(profile: StreamProfile, running: &Running, rate: u64) -> Self {
        let growth = match profile.output_limit {
            OutputLimit::Unset => Growth::new(running.reserved, running.request.max_tokens, rate),
            OutputLimit::Ignored => Growth::with_output_limit(running.reserved, rate),
        };
        Self {
            profile,
            growth,
            started_ms: running.admitted_ms,
            chunks: 0,
            extension: None,
            rate,
            was_suspended: false,
            expected: None,
        }
    }

    /// The number of chunks that the provider has sent by `at_ms`, if the response is long enough.
    const fn chunks_sent_by(&self, at_ms: u64) -> u64 {
        (at_ms - self.started_ms) / self.profile.interval_ms
    }

    /// Notes a suspension of the node, which shows as more than one chunk that is sent but not received.
    const fn detect_suspension(&mut self, now_ms: u64) {
        if self.chunks_sent_by(now_ms) > self.chunks + 1 {
            self.was_suspended = true;
        }
    }

    /// The tokens received so far of a response with `length` tokens in total.
    fn progress(&self, length: u64) -> StreamProgress {
        let StreamProfile { chunk_tokens, .. } = self.profile;
        StreamProgress { tokens: (self.chunks * chunk_tokens).min(length), largest_chunk: chunk_tokens }
    }
}

impl World {
    /// Makes the wallet lease ahead for a new stream's coming extensions. Does nothing if the request is not a stream.
    pub(super) fn expect_growth(&mut self, account: usize, number: u64) {
        let now = self.account_clock(account);
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let Some(mut stream) = running.stream.take() else { return };
        // What each budget needs in addition, to cover the tokens that are expected soon at this rate.
        let amounts = running.shortfall(running.reserved + leased_ahead_tokens(stream.rate));
        let expected = ExpectedGrowth::new(running.portions(&amounts));
        expected.request_leases(now);
        stream.expected = Some(expected);
        running.stream = Some(stream);
    }

    /// The tokens that a node's running requests have reserved, plus those that its streams expect to need soon.
    pub(crate) fn tokens_in_use(&self, node: usize) -> u64 {
        let mut tokens = 0;
        for account in &self.nodes[node].accounts {
            for running in self.accounts[*account].running.values() {
                tokens += running.reserved;
                tokens += running.stream.as_ref().map_or(0, |stream| leased_ahead_tokens(stream.rate));
            }
        }
        tokens
    }

    /// Receives the next chunk, or all chunks that arrived while the node was suspended.
    pub(super) fn receive_chunk(&mut self, account: usize, number: u64) {
        let now_ms = self.now_ms;
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let Some(stream) = &mut running.stream else { return };
        stream.detect_suspension(now_ms);
        stream.chunks = stream.chunks_sent_by(now_ms);
        let next_ms = stream.started_ms + (stream.chunks + 1) * stream.profile.interval_ms;
        let length = running.request.actual;
        let is_complete = stream.progress(length).tokens == length;
        if is_complete {
            self.finish_stream(account, number, length, length);
            return;
        }

        self.grow(account, number);
        // `grow` may have truncated the stream.
        if self.accounts[account].running.contains_key(&number) {
            self.schedule_in_account(account, next_ms, AccountEvent::Chunk(number));
        }
        self.poll_soon(account);
    }

    /// Extends the reservation if the stream needs more, or truncates the stream.
    fn grow(&mut self, account: usize, number: u64) {
        loop {
            let now = self.account_clock(account);
            let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
            let Some(stream) = &mut running.stream else { return };
            let progress = stream.progress(running.request.actual);
            match stream.growth.poll(progress, now) {
                GrowthAction::Continue => return,
                GrowthAction::Reserve(to) => {
                    stream.extension = Some(PendingExtension { to, ticket: None });
                    let Some(result) = self.request_extension(account, number, to) else { return };
                    self.complete_extension(account, number, result);
                }
                // The stream has outrun its reservation while an extension is pending. It goes on if the quota state
                // has enough free budget to grant the extension, and is truncated otherwise.
                GrowthAction::Wait if self.is_extension_late(account, number, progress) => return,
                GrowthAction::Wait | GrowthAction::Truncate => {
                    self.truncate(account, number, progress);
                    return;
                }
            }
        }
    }

    /// Extends the reservation to `to` tokens, from the wallet's leases or else through its queue. Returns `None` if
    /// the extension has to wait for a lease. The result then goes to `on_extension_result`.
    fn request_extension(&mut self, account: usize, number: u64, to: u64) -> Option<Result<(), Refused>> {
        let now = self.account_clock(account);
        let wallet = self.accounts[account].wallet()?;
        let running = self.accounts[account].running.get_mut(&number)?;
        let more = running.shortfall(to);
        let before: Vec<ReservedPortion> = running.reservation.reserved_portions().collect();
        match running.reservation.extend(&more, now) {
            // The wallet lacks a lease, so the extension goes into its queue below.
            Err(refused) if refused.reason.needs_lease() => {}
            Err(refused) => return Some(Err(refused)),
            Ok(()) => {
                self.journal_extension(account, number, &before, to);
                return Some(Ok(()));
            }
        }
        match wallet.enqueue(&running.portions(&more), now.plus(EXTENSION_TIMEOUT_MS), now) {
            Enqueued::Ready(result) => Some(self.absorb_extension(account, number, result)),
            Enqueued::Pending(ticket) => {
                if let Some(ResponseStream { extension: Some(extension), .. }) = &mut running.stream {
                    extension.ticket = Some(ticket);
                }
                self.accounts[account].waiters.insert(ticket, Waiter::Extension(number));
                self.poll_soon(account);
                None
            }
        }
    }

    /// Merges the extra reservation that the wallet's queue has granted into the request's own. If the request has
    /// ended in the meantime, the extra reservation is dropped.
    fn absorb_extension(
        &mut self,
        account: usize,
        number: u64,
        result: Result<WalletReservation, Refused>,
    ) -> Result<(), Refused> {
        let more = result?;
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return Ok(()) };
        let Some(ResponseStream { extension: Some(PendingExtension { to, .. }), .. }) = running.stream else {
            return Ok(());
        };
        let before: Vec<ReservedPortion> = running.reservation.reserved_portions().collect();
        running.reservation.merge(more);
        self.journal_extension(account, number, &before, to);
        Ok(())
    }

    /// Handles the result of an extension request that had to wait.
    pub(super) fn on_extension_result(
        &mut self,
        account: usize,
        number: u64,
        result: Result<WalletReservation, Refused>,
    ) {
        let result = self.absorb_extension(account, number, result);
        self.complete_extension(account, number, result);
        self.grow(account, number);
    }

    /// Tells the stream's `Growth` whether its pending extension was granted.
    fn complete_extension(&mut self, account: usize, number: u64, result: Result<(), Refused>) {
        let now = self.account_clock(account);
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let Some(stream) = &mut running.stream else { return };
        let extension = stream.extension.take();
        match result {
            Ok(()) => {
                stream.growth.grown(extension.map_or(0, |extension| extension.to));
                self.stats.extensions += 1;
            }
            Err(_no_more) => stream.growth.refused(now),
        }
    }

    /// Whether a pending extension is only late: the quota state has enough free budget, so the extension will soon
    /// cover the tokens that arrive in the meantime.
    fn is_extension_late(&self, account: usize, number: u64, progress: StreamProgress) -> bool {
        let stream = self.accounts[account].running[&number].stream.as_ref();
        stream.is_some_and(|active| {
            self.has_free(account, number, progress.tokens + active.growth.ahead(progress))
        })
    }

    /// Whether each of the request's buckets has enough free budget to extend the reservation to `to` tokens.
    fn has_free(&self, account: usize, number: u64, to: u64) -> bool {
        let running = &self.accounts[account].running[&number];
        let quota_state = &self.logs[&self.accounts[account].log].quota_state;
        running.portions(&running.shortfall(to)).iter().all(|portion| {
            let name = portion.local_bucket.name();
            let budget = quota_state.budgets().find(|(id, _)| *id == name.budget);
            let span = budget.and_then(|(_, budget)| budget.window.span_at(quota_state.now()));
            let free = span.and_then(|span| quota_state.bucket(name, span.start)).map(|bucket| bucket.free);
            free.is_some_and(|free| free >= i128::from(portion.amount))
        })
    }

    /// Cancels the request, and charges for the tokens that the provider may generate before it stops.
    fn truncate(&mut self, account: usize, number: u64, progress: StreamProgress) {
        let delay_ms = self.rng.between(0, MAX_CANCEL_DELAY_MS);
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let Some(stream) = &mut running.stream else { return };
        stream.detect_suspension(self.now_ms);
        // `ahead` estimates the tokens that the provider has generated but the node has not received.
        let charged = progress.tokens + stream.growth.ahead(progress);
        let generated_chunks = stream.chunks_sent_by(self.now_ms + delay_ms);
        let generated = (generated_chunks * stream.profile.chunk_tokens).min(running.request.actual);
        self.stats.truncated += 1;
        self.trace(|| {
            format!("account {account}: request {number} is truncated at {} tokens", progress.tokens)
        });
        self.finish_stream(account, number, generated, charged);
    }

    /// Ends a stream for which the provider generated `generated` tokens and `charged` are charged.
    fn finish_stream(&mut self, account: usize, number: u64, generated: u64, charged: u64) {
        let now_ms = self.now_ms;
        let Some(running) = self.accounts[account].running.get_mut(&number) else { return };
        let Some(stream) = running.stream.take() else { return };
        let ResponseStream { profile, rate, was_suspended, chunks, .. } = stream;
        let model_profile = &mut self.nodes[running.request.node].model_profile;
        let is_truncated = generated < running.request.actual;
        model_profile.record_length(charged, is_truncated);
        model_profile.record_rate(chunks * profile.chunk_tokens, now_ms - stream.started_ms);
        running.request.actual = charged;
        let reserved = running.reserved;
        self.truth.finished_stream =
            Some(FinishedStream { generated, charged, reserved, profile, rate, was_suspended });
        self.cancel_extension(account, stream.extension);
        self.end(account, number);
    }

    fn cancel_extension(&mut self, account: usize, extension: Option<PendingExtension>) {
        let Some(ticket) = extension.and_then(|extension| extension.ticket) else { return };
        let own = &mut self.accounts[account];
        own.waiters.remove(&ticket);
        if let Some(serving) = own.serving() {
            serving.wallet.cancel(ticket);
        }
    }
}
