//! Journal record types. Append new variants at the end, because a variant's position is its encoded tag.
//!
//! A *checkpoint* restates all that earlier journal files still contribute, so that they can be deleted.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::budget::BucketName;
use crate::quota_state::command::{LeaseId, NodeId, SessionId};
use crate::quota_state::rows::{Row, RowKey};
use crate::unit::Amount;
use crate::usage::Usage;

/// Identifies one boot of the machine. If it has changed since a journal was written, unflushed records may be lost. A
/// machine without boot IDs uses a new random value at each start, so that it always assumes such a loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootId(pub [u8; 16]);

/// A journal record. Large fields are borrowed when writing and owned when reading.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record<'a> {
    /// The session started. This is the first record of the first file.
    Opened(Opened),
    /// A request made a reservation.
    Reserved {
        /// The reservation ID, unique within the session.
        hold: u64,
        /// The amount reserved from each source.
        portions: Cow<'a, [Portion]>,
        /// The usage to report if the request's outcome is never recorded.
        intent: Cow<'a, Intent>,
    },
    /// A reservation was extended.
    Extended {
        /// The reservation ID.
        hold: u64,
        /// The additional amount from each source.
        portions: Cow<'a, [Portion]>,
        /// The additional usage.
        usage: Usage,
        /// The additional cost.
        cost_nano_usd: Amount,
    },
    /// A request finished. The amounts are its totals, not differences from the reservation.
    Settled {
        /// The reservation ID.
        hold: u64,
        /// The amount spent from each source.
        portions: Cow<'a, [Portion]>,
        /// The row key, if the response showed that the usage belongs in another row than the intent's.
        key: Option<Arc<RowKey>>,
        /// The usage to record in the ledger.
        row: Row,
    },
    /// A request ended at no cost.
    Released {
        /// The reservation ID.
        hold: u64,
    },
    /// A bucket received its first lease. Amounts recorded under the bucket's name now belong to the lease.
    Leased {
        /// The bucket.
        bucket: Cow<'a, BucketName>,
        /// Its lease.
        lease: LeaseId,
    },
    /// The quota state confirmed that a lease is closed. Its totals can be dropped, which keeps the journal bounded.
    Ended {
        /// The lease.
        lease: LeaseId,
    },
    /// A batch is about to be sent. This also tells the fate of the previous batch: if it had the same number, it was
    /// refused, and if it had a lower number, it was applied.
    Sent {
        /// The batch's sequence number.
        sequence: u64,
        /// All rows of the batch: a subset of the settled rows that have not been sent yet.
        rows: Cow<'a, [(RowKey, Row)]>,
    },
    /// The quota state acknowledged a batch as applied.
    Reported {
        /// The batch's sequence number.
        sequence: u64,
    },
    /// One chunk of the state carried over from earlier files. Every file except the first starts with a checkpoint.
    Checkpoint {
        /// The number of chunks that follow.
        chunks_left: u32,
        /// The entries of this chunk.
        entries: Vec<CheckpointEntry>,
    },
    /// The session shut down cleanly. No record follows.
    Clean,
}

/// Identifies the session that owns a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opened {
    /// The session ID that the quota state assigned.
    pub session: SessionId,
    /// A number that increases with each start of the node's process.
    pub incarnation: u64,
    /// The node.
    pub node: NodeId,
    /// The machine boot during which the journal was written.
    pub boot: BootId,
}

/// The source that an amount was taken from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FundingSource {
    /// A lease.
    Lease(LeaseId),
    /// A bucket for which the session has no lease yet. A bounded budget, which allows some overspend, and a shadow
    /// budget, which only counts, admit requests without waiting for one. Records after `Leased` name the lease
    /// instead.
    Bucket(BucketName),
}

/// An amount reserved or spent from one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Portion {
    /// The source.
    pub source: FundingSource,
    /// The amount.
    pub spent: Spent,
}

/// An amount, split by how it is funded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// The amount within the lease.
    pub leased: Amount,
    /// The amount beyond the lease.
    pub overrun: Amount,
}

/// What a request is expected to use at most. The ledger records this if the node crashes before the request settles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// The row that the request is expected to be recorded in.
    pub key: Arc<RowKey>,
    /// The maximum token usage.
    pub usage: Usage,
    /// The maximum cost.
    pub cost_nano_usd: Amount,
    /// The price list version used for the cost.
    pub prices: u32,
}

/// A reservation that has been neither settled nor released.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenReservation {
    /// The reserved amounts, one per source.
    pub portions: Vec<Portion>,
    /// The request's row key and maximum usage.
    pub intent: Intent,
}

/// One entry of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckpointEntry {
    /// The session that owns the journal.
    Opened(Opened),
    /// Batch sequence numbers.
    Batches {
        /// The last batch sent.
        sent: u64,
        /// The last batch acknowledged.
        reported: u64,
    },
    /// The spend of finished requests from one source.
    Spent(Portion),
    /// An open reservation.
    Hold {
        /// The reservation ID.
        hold: u64,
        /// The reservation.
        open: OpenReservation,
    },
    /// A settled row that has not been sent.
    Row {
        /// The row key.
        key: RowKey,
        /// The accumulated usage.
        row: Row,
    },
    /// A row of a batch that has not been acknowledged.
    InFlight {
        /// The row key.
        key: RowKey,
        /// The accumulated usage.
        row: Row,
    },
    /// The number of the batch that has the rows in flight, if it is not the last one. Since data format 10.
    RowsSentIn(u64),
}

impl Spent {
    /// Saturating addition.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            leased: self.leased.saturating_add(other.leased),
            overrun: self.overrun.saturating_add(other.overrun),
        }
    }
}

impl Intent {
    /// The row to report for a request whose outcome is unknown.
    pub fn as_unknown(&self) -> Row {
        Row {
            requests: 1,
            usage: self.usage,
            unknown_requests: 1,
            unknown_usage: self.usage,
            cost_nano_usd: self.cost_nano_usd,
            prices: self.prices,
            ..Row::default()
        }
    }
}
