//! Recovers the rows (usage totals for the ledger) that a regional group did not report before it ended. Since data
//! format 4.
//!
//! The unreported rows are in two places:
//!
//! - A surviving voter's log has the rows that the group had received from its nodes.
//! - Each node's journal has the rows that the group had not received. The voter lists each node session's last applied
//!   batch of rows, so that a node can tell whether the group received the batch that it had in flight.
//!
//! Both sources send their rows in numbered *chunks*, so that each chunk is applied once. Budgets are not affected: a
//! lost group's leases count as spent, because no log proves otherwise.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Lender, MAX_REGIONS, Phase};
use crate::quota_state::QuotaState;
use crate::quota_state::command::{NodeId, SessionId};
use crate::quota_state::limits::{MAX_BATCH_ROWS, MAX_SESSIONS};
use crate::quota_state::outcome::Rejected;
use crate::quota_state::rows::{Row, RowKey};

/// The global quota state's record of a group that ended with open sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedGroup {
    /// The number of the group's reports that were applied.
    pub reports: u64,
    /// The nodes that may have the group's log.
    pub voters: Vec<NodeId>,
    /// The voter that listed the sessions. Only this voter may submit the rows in its log.
    pub listed_by: Option<NodeId>,
    /// The sequence number of each session's last batch. Empty if unknown.
    pub sessions: BTreeMap<SessionId, u64>,
    /// The number of chunks that were applied, by source: a session's journal, or `None` for the group's log.
    chunks: BTreeMap<Option<SessionId>, u32>,
}

impl Lender {
    /// Remembers a group whose rows may still be recovered. Beyond `MAX_REGIONS` records, the oldest group's is
    /// dropped.
    pub(super) fn record_ended(&mut self, group: SessionId, reports: u64, voters: Vec<NodeId>) {
        self.ended_groups.insert(group, EndedGroup { reports, voters, ..EndedGroup::default() });
        if self.ended_groups.len() > MAX_REGIONS {
            self.ended_groups.pop_first();
        }
    }
}

impl QuotaState {
    /// The record of an ended group. `None` if it has no rows to recover, or is not among the latest 64 such groups.
    pub fn ended_group(&self, group: SessionId) -> Option<&EndedGroup> {
        self.lender().ended_groups.get(&group)
    }

    /// In a regional quota state, the sequence number of each session's last batch.
    pub fn last_sequences(&self) -> BTreeMap<SessionId, u64> {
        self.sessions.iter().map(|(id, session)| (*id, session.last_sequence)).collect()
    }

    /// Records the sessions of an ended group. Only the first voter's list counts.
    pub(in crate::quota_state::regions) fn list_sessions(
        &mut self,
        group: SessionId,
        by: NodeId,
        sessions: &BTreeMap<SessionId, u64>,
    ) -> Result<(), Rejected> {
        if sessions.len() > MAX_SESSIONS {
            return Err(Rejected::full("sessions", MAX_SESSIONS));
        }
        // A group has ended if it is no longer listed, or is listed as lost.
        if self.groups().get(&group).is_some_and(|record| record.phase != Phase::Lost) {
            return Err(Rejected::invalid("group", "a group that has ended"));
        }
        let lender = self.role.as_lender_mut().ok_or(Rejected::UnknownSession)?;
        if !lender.ended_groups.contains_key(&group) && !sessions.is_empty() {
            // The group closed normally, so its log has no rows left. `u64::MAX` marks all its reports as applied.
            lender.record_ended(group, u64::MAX, Vec::new());
        }
        if let Some(ended) = lender.ended_groups.get_mut(&group).filter(|ended| ended.listed_by.is_none()) {
            ended.listed_by = Some(by);
            ended.sessions = sessions.clone();
        }
        Ok(())
    }

    /// Records the next part of a source's rows. A chunk that was already applied is ignored. `source` is a session's
    /// journal, or `None` for the group's log. Its rows arrive in chunks that are numbered from 0.
    pub(in crate::quota_state::regions) fn recover_rows(
        &mut self,
        group: SessionId,
        (source, chunk): (Option<SessionId>, u32),
        rows: &[(RowKey, Row)],
    ) -> Result<(), Rejected> {
        let lender = self.role.as_lender_mut().ok_or(Rejected::UnknownSession)?;
        let ended = lender.ended_groups.get_mut(&group).ok_or(Rejected::UnknownSession)?;
        let applied = ended.chunks.get(&source).copied().unwrap_or(0);
        let has_too_many_sources = applied == 0 && ended.chunks.len() > MAX_SESSIONS;
        if chunk > applied || rows.len() > MAX_BATCH_ROWS || has_too_many_sources {
            return Err(Rejected::invalid(
                "part",
                format!("part {applied}, with at most {MAX_BATCH_ROWS} rows"),
            ));
        }
        if chunk == applied {
            ended.chunks.insert(source, applied.saturating_add(1));
            for (key, row) in rows {
                self.record_row(key, row);
            }
        }
        Ok(())
    }
}
