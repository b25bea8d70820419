//! The simulator's independent record of each admitted request, from which the checks derive what the quota state
//! should have recorded for it.
//!
//! Normally that is the request's cost. After a crash, it depends on which of the request's records survive in the
//! node's journal. So a `SentRequest` notes the *journal offset* of each record, which is the position at which the
//! record ends. If a journal keeps fewer bytes than that, the record is lost.

use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::ReservedPortion;

use super::action::StreamProfile;
use super::spend::{Session, SpendSource, Spent};

/// What the quota state should record for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedRecord {
    /// The request is still in flight.
    Open,
    /// Its cost, in tokens.
    Cost(u64),
    /// The journal has the reservation but not the end, so the record has the reserved tokens.
    Unknown(u64),
    /// No record, because the request was aborted or the journal lost its reservation.
    Nothing,
}

/// A request that was sent to a provider.
#[derive(Clone, Debug)]
pub struct SentRequest {
    /// The session that sent it.
    pub session: Session,
    /// The user who is charged.
    pub user: u64,
    /// What the quota state should record.
    pub expected: ExpectedRecord,
    /// The tokens of the initial reservation.
    initial_tokens: u64,
    /// The extensions of the reservation.
    pub(super) extensions: Vec<Extension>,
    /// The journal offset of the reservation.
    reserved_at: usize,
    /// Whether its cost has been spent in the wallet.
    pub(super) is_spent: bool,
    /// The journal offset of its settlement or release.
    pub(super) ended_at: Option<usize>,
    /// Reserved but not spent. The quota state may count these amounts in addition to the cost.
    pub(super) unspent: Vec<(SpendSource, Amount)>,
    /// Spent beyond the reservation. The quota state may miss this until the journal has the settlement.
    pub(super) excess: Vec<(SpendSource, Spent)>,
}

/// An extension of a reservation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extension {
    /// The journal offset of its record.
    pub(super) offset: usize,
    /// The additional tokens.
    pub(super) tokens: u64,
}

/// A streamed response that has ended.
#[derive(Clone, Copy, Debug)]
pub struct FinishedStream {
    /// Tokens that the provider generated, including those after the last chunk that the node received.
    pub generated: u64,
    /// Tokens charged.
    pub charged: u64,
    /// Tokens reserved.
    pub reserved: u64,
    /// How the provider streamed it.
    pub profile: StreamProfile,
    /// The node's estimate of the rate, in tokens per second.
    pub rate: u64,
    /// Whether the node was suspended during the stream.
    pub was_suspended: bool,
}

impl SentRequest {
    /// A request that is in flight, and whose reservation ends at the journal offset `reserved_at`.
    pub(super) const fn new(session: Session, user: u64, initial_tokens: u64, reserved_at: usize) -> Self {
        Self {
            session,
            user,
            expected: ExpectedRecord::Open,
            initial_tokens,
            extensions: Vec::new(),
            reserved_at,
            is_spent: false,
            ended_at: None,
            unspent: Vec::new(),
            excess: Vec::new(),
        }
    }

    /// Records the difference between what one source paid and what was reserved from it. It paid `leased` from its
    /// lease and `overrun` without one. `reserved.allowance` is the amount that was reserved without a lease.
    pub(super) fn record_difference(
        &mut self,
        source: SpendSource,
        reserved: ReservedPortion,
        leased: Amount,
        overrun: Amount,
    ) {
        let unspent = (reserved.leased + reserved.allowance).saturating_sub(leased + overrun);
        if unspent > 0 {
            self.unspent.push((source, unspent));
            return;
        }

        let excess = Spent {
            leased: leased.saturating_sub(reserved.leased),
            overrun: overrun.saturating_sub(reserved.allowance),
            ..Spent::default()
        };
        if excess != Spent::default() {
            self.excess.push((source, excess));
        }
    }

    /// The sources of the recorded differences.
    pub(super) fn sources_mut(&mut self) -> impl Iterator<Item = &mut SpendSource> {
        let unspent = self.unspent.iter_mut().map(|(source, _)| source);
        let excess = self.excess.iter_mut().map(|(source, _)| source);
        unspent.chain(excess)
    }

    /// Moves the request to a new session, whose journal starts with a checkpoint that has all its records.
    pub(super) fn move_to(&mut self, new: Session) {
        let old = std::mem::replace(&mut self.session, new);
        // The checkpoint is durable, so its records get offset 0, which no truncation can lose.
        self.reserved_at = 0;
        if let Some(offset) = &mut self.ended_at {
            *offset = 0;
        }
        for extension in &mut self.extensions {
            extension.offset = 0;
        }
        for source in self.sources_mut() {
            if let SpendSource::Unleased(session, _) = source
                && *session == old
            {
                *session = new;
            }
        }
    }

    /// Updates the expected record for a journal that kept only `kept` bytes. Returns whether the journal has lost
    /// track of the request: it lacks the request's end, or even its reservation.
    pub(super) fn truncate(&mut self, kept: usize) -> bool {
        let has_reservation = self.reserved_at <= kept;
        // A journal can be truncated twice, by a crash and then by a power loss. A request that is already `Unknown` is
        // lost again only if its reservation is now gone too.
        let is_lost = match (self.ended_at, self.expected) {
            (Some(offset), _) => offset > kept,
            (None, ExpectedRecord::Open) => true,
            (None, ExpectedRecord::Unknown(_)) => !has_reservation,
            (None, ExpectedRecord::Cost(_) | ExpectedRecord::Nothing) => false,
        };

        if is_lost {
            self.ended_at = None;
            self.expected = if has_reservation {
                ExpectedRecord::Unknown(self.journaled_tokens(kept))
            } else {
                ExpectedRecord::Nothing
            };
        } else if matches!(self.expected, ExpectedRecord::Unknown(_)) {
            // The reservation has survived a second truncation, but some of its extensions may not have.
            self.expected = ExpectedRecord::Unknown(self.journaled_tokens(kept));
        }
        is_lost
    }

    /// The tokens of the initial reservation, plus those of the extensions in the first `kept` bytes of the journal.
    fn journaled_tokens(&self, kept: usize) -> u64 {
        let kept_extensions = self.extensions.iter().filter(|extension| extension.offset <= kept);
        self.initial_tokens + kept_extensions.map(|extension| extension.tokens).sum::<u64>()
    }
}
