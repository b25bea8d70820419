//! The historical part of the replicated state: segments, the audit log and budget warnings.
//!
//! It exists since data format 2. An empty history writes no snapshot sections, so older versions can still read
//! snapshots of format 1.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wire::snapshot::{Chunk, SnapshotError, Writer};

use super::archive::{Archive, Digest, Replacement, Segment, Step};
use super::erasures::{Erasure, Erasures};
use super::refused::Refused;
use super::retention::{self, Retention};
use super::warnings::{BucketWindow, Level, Warning, Warnings};
use crate::formats;

/// The size of the audit log. The oldest entries are evicted.
const MAX_AUDIT_ENTRIES: usize = 10_000;
/// Longer strings in an audit entry are truncated.
const MAX_TEXT_BYTES: usize = 600;

/// Snapshot section numbers, which must never change.
const SEGMENTS: u8 = 106;
const CLOSING: u8 = 107;
const AUDIT: u8 = 108;
/// This section and the next two hold the fields of [`Warnings`].
const SPENDING: u8 = 109;
const CROSSED: u8 = 110;
const PENDING_WARNINGS: u8 = 111;
const RETENTION: u8 = 112;
const EXPIRED: u8 = 113;
const REPLACING: u8 = 114;
const REPLACED: u8 = 115;
const ERASURES: u8 = 119;
/// The rows of the closing segment are written like the quota state's own rows, which use sections 20 to 23. This
/// offset is added to tell them apart, so they use sections 120 to 123.
const ROWS_SHIFT: u8 = 100;

/// An update to the history. Add new variants at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// A step for the segment with this number.
    Segment(usize, Step),
    /// An operator action other than a resource edit.
    Audit(AuditEntry),
    /// The amounts that buckets have spent so far. They extend each bucket's spending history.
    Samples(Vec<(BucketWindow, Amount)>),
    /// Thresholds that buckets have reached.
    Levels(Vec<Level>),
    /// All warnings up to and including this ID were delivered. An ID is the index of the log entry that created the
    /// warning, and its number within that entry.
    Delivered((u64, u32)),
    /// Sets the number of days for which segments are kept, and expires older ones. Since format 4.
    Retention(Option<u32>, AuditEntry),
    /// Expires the segments of one more day, if that is due. Since format 4.
    Expire,
    /// Offers files to replace segments, instead of those offered before. Since format 7.
    OfferReplacements(Vec<Replacement>),
    /// A quorum has these offered files on disk, so they take the place of their segments. Since format 7.
    Replace(Vec<Digest>),
    /// Buckets that count as exhausted because too little is left for an ordinary request. Each comes with the
    /// percentage that it has spent, rounded up. Since format 7.
    Exhausted(Vec<Level>),
    /// A person was pseudonymized. Nodes that have missed it change their logs. Since format 9.
    Erasure(Erasure),
}

/// An audit log entry for an operator's change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The time, according to the node that received the change.
    pub at: Timestamp,
    /// The operator and the source of the request.
    pub by: String,
    /// The action, such as `changed`.
    pub action: String,
    /// The affected resource, such as `Budget default/monthly`.
    pub resource: String,
    /// The changed fields with their old and new values. Never contains secrets.
    pub detail: String,
}

/// The archived segments, the audit log and the budget warnings.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Rows that were moved out of the quota state's table.
    pub archive: Archive,
    /// The audit log, oldest first.
    pub audit: VecDeque<Arc<AuditEntry>>,
    /// Budget warnings.
    pub warnings: Warnings,
    /// The people who were pseudonymized.
    pub erasures: Erasures,
}

impl Record {
    /// Fails if a cluster with this data format must not apply the record.
    pub(super) fn check(&self, format: u32) -> Result<(), Refused> {
        let require = |since: u32| {
            if format >= since {
                return Ok(());
            }
            Err(Refused::invalid("format", &format!("data format {since} or newer"), format))
        };
        match self {
            Self::Retention(days, _) => retention::check(format, *days),
            // Without a number of days, only the format is checked.
            Self::Expire => retention::check(format, None),
            Self::OfferReplacements(_) | Self::Replace(_) | Self::Exhausted(_) => {
                require(formats::SEGMENT_REPLACEMENT)
            }
            Self::Erasure(_) => require(formats::ERASURES),
            Self::Segment(..) | Self::Audit(_) | Self::Samples(_) | Self::Levels(_) | Self::Delivered(_) => {
                Ok(())
            }
        }
    }
}

impl AuditEntry {
    /// Truncates the strings to the length that the state stores.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        for text in [&mut self.by, &mut self.action, &mut self.resource, &mut self.detail] {
            truncate(text);
        }
        self
    }
}

/// Truncates a string to the length that the state stores.
pub(super) fn truncate(text: &mut String) {
    if text.len() > MAX_TEXT_BYTES {
        *text = format!("{}…", &text[..text.floor_char_boundary(MAX_TEXT_BYTES - '…'.len_utf8())]);
    }
}

impl History {
    /// Applies the record of the log entry `index`.
    pub(super) fn record(&mut self, index: u64, quota_state: &mut QuotaState, record: &Record) {
        match record {
            Record::Segment(number, step) => self.archive.step(quota_state, *number, *step),
            Record::Audit(change) => self.audit(change),
            Record::Samples(samples) => self.warnings.sample(quota_state.now(), samples),
            Record::Levels(levels) => self.warnings.record_levels(index, quota_state.now(), levels),
            Record::Delivered(last) => self.warnings.pending.retain(|warning| warning.id > *last),
            Record::Retention(days, change) => {
                self.archive.expire(self.archive.retention.with_days(*days, quota_state.now()));
                self.audit(change);
            }
            Record::OfferReplacements(offered) => self.archive.offer_replacements(offered),
            Record::Replace(digests) => self.archive.replace(digests),
            Record::Exhausted(levels) => self.warnings.record_exhausted(index, quota_state.now(), levels),
            Record::Erasure(erasure) => self.erasures.push(erasure),
            Record::Expire => {
                if let Some(retention) = self.archive.retention.advanced(quota_state.now()) {
                    self.archive.expire(retention);
                }
            }
        }
    }

    pub(super) fn audit(&mut self, change: &AuditEntry) {
        self.audit.push_back(Arc::new(change.clone().truncated()));
        if self.audit.len() > MAX_AUDIT_ENTRIES {
            self.audit.pop_front();
        }
    }

    /// Writes the history's snapshot sections.
    pub(super) fn write<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        let Self {
            archive: Archive { segments, closing, expired, retention, replacing, replaced },
            audit,
            warnings,
            erasures,
        } = self;
        let Warnings { spending, pending, crossed } = warnings;
        segments.iter().try_for_each(|segment| out.item(SEGMENTS, segment))?;
        if let Some(closing) = closing {
            out.item(CLOSING, &closing.offered)?;
            closing.rows.write_shifted(out, ROWS_SHIFT)?;
        }
        if *retention != Retention::default() {
            out.item(RETENTION, retention)?;
        }
        expired.iter().try_for_each(|digest| out.item(EXPIRED, digest))?;
        replacing.iter().try_for_each(|replacement| out.item(REPLACING, replacement))?;
        replaced.iter().try_for_each(|replacement| out.item(REPLACED, replacement))?;
        erasures.numbered.iter().try_for_each(|erasure| out.item(ERASURES, erasure))?;
        audit.iter().try_for_each(|change| out.item(AUDIT, change))?;
        spending.iter().try_for_each(|bucket| out.item(SPENDING, &bucket))?;
        crossed.iter().try_for_each(|level| out.item(CROSSED, &level))?;
        pending.iter().try_for_each(|warning| out.item(PENDING_WARNINGS, warning))
    }

    /// Restores a chunk of one of the history's snapshot sections.
    pub(super) fn restore_chunk(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        let Archive { segments, closing, expired, retention, replacing, replaced } = &mut self.archive;
        match chunk.section {
            SEGMENTS => Arc::make_mut(segments).extend(chunk.items::<Segment>()?),
            CLOSING => {
                let offered = chunk.items::<Option<Segment>>()?.pop().flatten();
                closing.get_or_insert_default().offered = offered;
            }
            RETENTION => *retention = chunk.items::<Retention>()?.pop().unwrap_or_default(),
            EXPIRED => Arc::make_mut(expired).extend(chunk.items::<Digest>()?),
            REPLACING => replacing.extend(chunk.items::<Replacement>()?),
            REPLACED => Arc::make_mut(replaced).extend(chunk.items::<Replacement>()?),
            ERASURES => self.erasures.numbered.extend(chunk.items::<(u64, Arc<Erasure>)>()?),
            AUDIT => self.audit.extend(chunk.items::<Arc<AuditEntry>>()?),
            SPENDING => self.warnings.spending.extend(chunk.items()?),
            CROSSED => self.warnings.crossed.extend(chunk.items()?),
            PENDING_WARNINGS => self.warnings.pending.extend(chunk.items::<Warning>()?),
            _ => {
                // Any other section must hold rows of the closing segment, which follow the `CLOSING` section.
                let closing = closing.as_mut().ok_or_else(|| chunk.unknown())?;
                Arc::make_mut(&mut closing.rows).restore_shifted(chunk, ROWS_SHIFT)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "history_test.rs"]
mod tests;
