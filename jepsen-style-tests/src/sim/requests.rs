//! Admits a request at a node. The request reserves budget, may wait for a lease, and may extend its reservation.
//! Requests that reach the provider are recorded in the ground truth.

use std::borrow::Cow;
use std::sync::Arc;

use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::journal::{
    FundingSource, Intent, Part as JournalPart, Record, Spent as JournalSpent,
};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::{
    Enqueued, LocalBucket, Part, Refused, ReservedPart, Wallet, WalletReservation,
};

use super::cost::{PRICE, amount, usage, usage_between};
use super::ground_truth::{ExpectedRecord, SentRequest, SpendSource};
use super::plan::{Behavior, OutputLimit, Request};
use super::streams::ResponseStream;
use super::world::{Event, World};

/// A request that waits for a lease.
#[derive(Debug)]
pub struct Waiting {
    request: Request,
    parts: Vec<(Arc<LocalBucket>, Unit)>,
    /// The number of tokens to reserve initially.
    initial_tokens: u64,
}

/// An in-flight request.
#[derive(Debug)]
pub struct Running {
    pub(super) reservation: WalletReservation,
    pub(super) parts: Vec<(Arc<LocalBucket>, Unit)>,
    pub(super) request: Request,
    /// The number of tokens that the reservation covers.
    pub(super) reserved: u64,
    /// The request's index in `GroundTruth::requests`.
    pub(super) sent: usize,
    /// The response, if it is streamed.
    pub(super) stream: Option<ResponseStream>,
}

impl World {
    /// Handles a new client request.
    pub(super) fn request(&mut self, request: Request) {
        let node = request.node;
        let now = self.nodes[node].clock(self.now_ms);
        let Some(wallet) = self.nodes[node].serving().map(|serving| serving.wallet.clone()) else {
            self.stats.unserved += 1;
            return;
        };
        let parts = self.local_buckets(node, &wallet, request.user);
        let initial_tokens = self.initial_reservation(node, &request);
        let wanted = parts
            .iter()
            .map(|(local_bucket, unit)| Part { local_bucket, amount: amount(unit, initial_tokens) });
        let wanted: Vec<Part<'_>> = wanted.collect();
        let result = match wallet.reserve(&wanted, now) {
            Err(refused) if refused.reason.needs_lease() => {
                self.stats.waited += 1;
                match wallet.enqueue(&wanted, now.plus(request.timeout_ms), now) {
                    Enqueued::Pending(ticket) => {
                        self.nodes[node].waiting.insert(ticket, Waiting { request, parts, initial_tokens });
                        self.poll_soon(node);
                        return;
                    }
                    Enqueued::Ready(result) => result,
                }
            }
            known @ (Ok(_) | Err(_)) => known,
        };
        self.finish_admission(node, Waiting { request, parts, initial_tokens }, result);
        self.poll_soon(node);
    }

    fn local_buckets(&self, node: usize, wallet: &Arc<Wallet>, user: u64) -> Vec<(Arc<LocalBucket>, Unit)> {
        let known = self.nodes[node].terms.iter().enumerate();
        let known = known.filter_map(|(number, terms)| Some((number, terms.as_ref()?)));
        let local_buckets = known.map(|(number, (id, terms))| {
            let name = self.bucket(number, *id, user);
            let local_bucket = wallet.local_bucket(&name, terms);
            (local_bucket.expect("a run has fewer users than a wallet's capacity"), terms.unit.clone())
        });
        local_buckets.collect()
    }

    /// Completes admission: counts the refusal, or journals the reservation and sends the request.
    pub(super) fn finish_admission(
        &mut self,
        node: usize,
        waiting: Waiting,
        result: Result<WalletReservation, Refused>,
    ) {
        let Waiting { request, parts, initial_tokens: bound } = waiting;
        let reservation = match result {
            Ok(reservation) => reservation,
            Err(refused) => {
                self.stats.refused += 1;
                self.log(|| format!("node {node} refuses u{}: {}", request.user, refused.reason));
                return;
            }
        };
        let Some(session) = self.nodes[node].serving().map(|one| one.session) else { return };
        self.stats.admitted += 1;
        let key = self.row_key(request.user);
        let intent =
            Intent { key: key.clone().into(), usage: usage(bound), cost_nano_usd: bound * PRICE, prices: 1 };
        let journal_parts: Vec<JournalPart> =
            reservation.reserved_parts().map(|one| journal_part(&one, &parts)).collect();
        let record = Record::Reserved {
            hold: reservation.id(),
            parts: Cow::Owned(journal_parts),
            intent: Cow::Owned(intent),
        };
        let reserved_at = self.nodes[node].disk.append(&record);
        self.truth.requests.push(SentRequest {
            session,
            key: RowKey { hour: 0, ..key },
            expected: ExpectedRecord::Open,
            initial_tokens: bound,
            extensions: Vec::new(),
            reserved_at,
            is_spent: false,
            ended_at: None,
            unspent: Vec::new(),
            excess: Vec::new(),
        });
        self.next_request += 1;
        let number = self.next_request;
        let process = (node, self.nodes[node].run);
        self.log(|| {
            format!("node {node} sends request {number} of u{}, at most {bound} tokens", request.user)
        });
        let stream = match request.behavior {
            Behavior::Streams(profile) => {
                self.queue.push(self.now_ms + profile.interval_ms, Event::Chunk(process, number));
                let model = &self.nodes[node].model_profile;
                Some(ResponseStream::new(profile, (bound, request.max_tokens), model, self.now_ms))
            }
            Behavior::Extends => {
                self.queue.push(self.now_ms + request.duration_ms / 2, Event::Extend(process, number));
                None
            }
            Behavior::Settles | Behavior::Aborts | Behavior::Overruns(_) => None,
        };
        if stream.is_none() {
            self.queue.push(self.now_ms + 1 + request.duration_ms, Event::End(process, number));
        }
        let sent = self.truth.requests.len() - 1;
        self.nodes[node]
            .running
            .insert(number, Running { reservation, parts, request, reserved: bound, sent, stream });
        self.expect_growth(node, number);
    }

    /// The row in which a user's request is recorded now.
    pub(super) fn row_key(&self, user: u64) -> RowKey {
        RowKey {
            consumer: format!("u{user}"),
            model: format!("m{}", user % 3),
            backend: "default/one".to_owned(),
            hour: self.plan.config.start.plus(self.now_ms).hour(),
        }
    }

    /// The number of tokens that a request reserves before its response starts.
    fn initial_reservation(&self, node: usize, request: &Request) -> u64 {
        match request.behavior {
            Behavior::Streams(profile) if profile.output_limit == OutputLimit::Unset => self.nodes[node]
                .model_profile
                .length_quantile(900)
                .unwrap_or(request.max_tokens / 4)
                .clamp(1, request.max_tokens),
            Behavior::Streams(_) | Behavior::Extends => request.max_tokens.div_ceil(2),
            Behavior::Settles | Behavior::Aborts | Behavior::Overruns(_) => request.max_tokens,
        }
    }

    /// Reserves the rest of a request's maximum cost. If that fails, the request ends when its reservation is used up.
    pub(super) fn extend(&mut self, node: usize, number: u64) {
        let now = self.nodes[node].clock(self.now_ms);
        let host = &mut self.nodes[node];
        let Some(running) = host.running.get_mut(&number) else { return };
        let to = running.request.max_tokens;
        let more = running.shortfall(to);
        let before: Vec<ReservedPart> = running.reservation.reserved_parts().collect();
        if running.reservation.extend(&more, now).is_err() {
            running.request.actual = running.request.actual.min(running.reserved);
            return;
        }
        self.journal_extension(node, number, &before, to);
    }

    /// Journals the extension of a reservation to `to` tokens.
    pub(super) fn journal_extension(&mut self, node: usize, number: u64, before: &[ReservedPart], to: u64) {
        let host = &mut self.nodes[node];
        let Some(running) = host.running.get_mut(&number) else { return };
        let more_tokens = to - running.reserved;
        let added = difference(before, running.reservation.reserved_parts());
        let record = Record::Extended {
            hold: running.reservation.id(),
            parts: added.iter().map(|one| journal_part(one, &running.parts)).collect(),
            usage: usage_between(running.reserved, to),
            cost_nano_usd: more_tokens * PRICE,
        };
        running.reserved = to;
        let offset = host.disk.append(&record);
        self.truth.requests[running.sent].extensions.push((offset, more_tokens));
    }
}

impl Running {
    /// The additional amount that each part needs to cover `to` tokens.
    pub(super) fn shortfall(&self, to: u64) -> Vec<Amount> {
        let reserved = self.reserved;
        self.parts.iter().map(|(_, unit)| amount(unit, to) - amount(unit, reserved)).collect()
    }
}

fn journal_part(reserved: &ReservedPart, parts: &[(Arc<LocalBucket>, Unit)]) -> JournalPart {
    let bucket = || FundingSource::Bucket(parts[reserved.part].0.name().clone());
    JournalPart {
        source: reserved.lease.map_or_else(bucket, FundingSource::Lease),
        spent: JournalSpent { leased: reserved.leased, overrun: reserved.allowance },
    }
}

pub(super) fn source_of(
    reserved: &ReservedPart,
    session: SessionId,
    parts: &[(Arc<LocalBucket>, Unit)],
) -> SpendSource {
    let unleased = || SpendSource::Unleased(session, parts[reserved.part].0.name().clone());
    reserved.lease.map_or_else(unleased, SpendSource::Lease)
}

fn difference(before: &[ReservedPart], after: impl Iterator<Item = ReservedPart>) -> Vec<ReservedPart> {
    let added = after.enumerate().map(|(index, now)| match before.get(index) {
        Some(was) => {
            ReservedPart { leased: now.leased - was.leased, allowance: now.allowance - was.allowance, ..now }
        }
        None => now,
    });
    added.filter(|part| part.leased + part.allowance > 0).collect()
}
