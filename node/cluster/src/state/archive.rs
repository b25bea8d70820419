//! Tracks the archiving of ledger rows into segments (immutable Parquet files). Each row is in exactly one of three
//! locations:
//!
//! ```text
//!  the table in the quota state ── Seal ─▶ closing ── Offer: nodes fetch the file ── Commit ─▶ a segment
//! ```
//!
//! `Seal` freezes the table and starts a new one. `Offer` announces the file that the leader has written from the
//! frozen rows. `Commit` drops those rows, once a quorum has stored the file.
//!
//! Each step names its segment number. Duplicate steps and steps from a deposed leader are ignored. Expired segments
//! keep their numbers.
//!
//! A committed segment can be replaced by a file with the same totals, which is also offered first and then committed.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::rows::Rows;

use super::retention::Retention;

/// Enough for ten segments per day for 270 years.
const MAX_SEGMENTS: usize = 1_000_000;

/// The max number of replacements that are offered at once.
pub const MAX_REPLACING: usize = 32;

/// The SHA-256 of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

/// An immutable file of ledger rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// The digest, which is also the file's name.
    pub digest: Digest,
    /// The file size.
    pub bytes: u64,
    /// The number of rows.
    pub rows: u64,
    /// The first hour covered, in hours since 1970.
    pub first_hour: u32,
    /// The end of the covered range, exclusive.
    pub end_hour: u32,
}

/// A step in closing a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Moves the quota state's table of current rows to `Archive::closing`, and starts a new table.
    Seal,
    /// The leader has written the rows to this file.
    Offer(Segment),
    /// A quorum has the file on disk, so the rows are removed from the state.
    Commit(Digest),
}

/// A file that takes the place of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    /// The segment.
    pub old: Segment,
    /// The file. It has the same number of rows and covers the same hours.
    pub new: Segment,
}

/// Frozen rows that are being written to a segment.
#[derive(Clone, Debug, Default)]
pub struct Closing {
    /// The rows, shared so that they can be read without locking the state.
    pub rows: Arc<Rows>,
    /// Their file, once it is written.
    pub offered: Option<Segment>,
}

/// The committed segments and the segment being closed. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Archive {
    /// The committed segments that have not expired, ordered by segment number.
    pub segments: Arc<Vec<Segment>>,
    /// The next segment, if one is being closed.
    pub closing: Option<Closing>,
    /// The segments that have expired, in the order of their expiry. Nodes delete exactly these files.
    pub expired: Arc<Vec<Digest>>,
    /// How long segments are kept.
    pub retention: Retention,
    /// The replacements that are waiting to be stored by a quorum.
    pub replacing: Vec<Replacement>,
    /// The committed replacements, oldest first. Nodes delete their old files.
    pub replaced: Arc<Vec<Replacement>>,
}

impl Archive {
    /// The number of segments committed so far, including expired ones. It is also the number of the next segment.
    pub fn committed(&self) -> usize {
        self.expired.len() + self.segments.len()
    }

    /// The number of tables sealed so far.
    pub fn sealed(&self) -> usize {
        self.committed() + usize::from(self.closing.is_some())
    }

    /// The segment that is waiting to be stored by a quorum.
    pub fn offered(&self) -> Option<Segment> {
        self.closing.as_ref()?.offered
    }

    /// Applies a step in closing the segment `number`. A step that is not the next one is ignored.
    pub(super) fn step(&mut self, quota_state: &mut QuotaState, number: usize, step: Step) {
        if number != self.committed() || number >= MAX_SEGMENTS {
            return;
        }
        match (step, &mut self.closing) {
            (Step::Seal, None) => {
                self.closing = Some(Closing { rows: Arc::new(quota_state.take_rows()), offered: None });
            }
            (Step::Offer(segment), Some(closing)) => closing.offered = Some(segment),
            (Step::Commit(digest), Some(Closing { offered: Some(segment), .. }))
                if segment.digest == digest =>
            {
                Arc::make_mut(&mut self.segments).push(*segment);
                self.closing = None;
            }
            (Step::Seal | Step::Offer(_) | Step::Commit(_), _) => {}
        }
    }

    /// The files that a segment has replaced, directly or not. The original comes last.
    pub fn predecessors(&self, mut digest: Digest) -> Vec<Segment> {
        let mut predecessors = Vec::new();
        for replacement in self.replaced.iter().rev() {
            if replacement.new.digest == digest {
                predecessors.push(replacement.old);
                digest = replacement.old.digest;
            }
        }
        predecessors
    }

    /// Sets `replacing` to the valid ones of `offered`. If none is valid, as in a late duplicate whose old segments are
    /// already gone, `replacing` stays as it is.
    pub(super) fn offer_replacements(&mut self, offered: &[Replacement]) {
        let valid: Vec<_> =
            offered.iter().take(MAX_REPLACING).filter(|one| self.is_valid(one)).copied().collect();
        if !valid.is_empty() && self.replaced.len() < MAX_SEGMENTS {
            self.replacing = valid;
        }
    }

    /// Whether the old segment exists, the two files differ only in digest and size, and the new digest was never used.
    fn is_valid(&self, Replacement { old, new }: &Replacement) -> bool {
        let covers_same_rows = *old == Segment { digest: old.digest, bytes: old.bytes, ..*new };
        let mut used = self.segments.iter().chain(self.replaced.iter().map(|one| &one.old));
        self.segments.contains(old) && covers_same_rows && used.all(|segment| segment.digest != new.digest)
    }

    /// Commits the offered replacements whose new files have these digests.
    pub(super) fn replace(&mut self, digests: &[Digest]) {
        for replacement in self.replacing.extract_if(.., |one| digests.contains(&one.new.digest)) {
            let mut segments = Arc::make_mut(&mut self.segments).iter_mut();
            if let Some(segment) = segments.find(|segment| **segment == replacement.old) {
                *segment = replacement.new;
                Arc::make_mut(&mut self.replaced).push(replacement);
            }
        }
    }

    /// Replaces the retention, and removes the segments that expire under it.
    pub(super) fn expire(&mut self, mut retention: Retention) {
        // `first_hour` is the hour from which the ledger is complete, so it moves past each segment that expires.
        Arc::make_mut(&mut self.segments).retain(|segment| {
            let expires = retention.expires(segment.end_hour);
            if expires {
                retention.first_hour = retention.first_hour.max(segment.end_hour);
                Arc::make_mut(&mut self.expired).push(segment.digest);
            }
            !expires
        });
        self.replacing.retain(|one| self.segments.contains(&one.old));
        self.retention = retention;
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for Digest {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).map_err(|error| format!("invalid SHA-256 digest: {error}"))?;
        Ok(Self(bytes))
    }
}
