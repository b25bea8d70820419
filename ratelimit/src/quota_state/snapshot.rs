//! Writes and restores the quota state as snapshot sections. Members with the same state write the same bytes, and a
//! restored quota state is checked before use.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::accounts::{Accounts, Violation};
use super::command::{NodeId, SessionId};
use super::regions::{Borrower, Group, GroupExtension, Lender, Reserves};
use super::role::Role;
use super::{QuotaState, Timestamp};
use crate::budget::BudgetId;
use crate::overrides::Overrides;
use crate::wire::bytes;
use crate::wire::snapshot::{Chunk, Reader, SnapshotError, Writer};

/// The quota state's section numbers always stay below this. Higher ones are for other data in the same snapshot.
pub const SECTIONS: u8 = 100;

// The section numbers, in write order. They are part of the format and must never change.
// The tables of the accounts have 5 to 10, and the rows 20 to 23.

// Each of these sections is a list of items.
const HEAD: u8 = 1;
const BUDGETS: u8 = 2;
const SESSIONS: u8 = 3;
const INCARNATIONS: u8 = 4;
const ADJUSTMENTS: u8 = 11;
/// Since data format 10.
const TOP_UPS: u8 = 27;

// Each of these sections is a single value, split into chunks, and is omitted if the value is the default.
/// Since data format 3.
const REGIONS: u8 = 12;
/// Since data format 4.
const RULES: u8 = 13;
const DEMAND: u8 = 14;
const ENDED_GROUPS: u8 = 15;
const SHARES: u8 = 16;
/// Since data format 6.
const JOBS: u8 = 17;
/// Since data format 7.
const OVERRIDES: u8 = 18;
const EXEMPTIONS: u8 = 19;
/// Since data format 8.
const EXCESS: u8 = 24;
/// Since data format 9.
const FORFEITS: u8 = 25;
const TIMELINE: u8 = 26;
/// Since data format 10.
const EARLIER_RESPONSES: u8 = 28;
const GROUP_EXTENSIONS: u8 = 29;
const BORROWER_EXTENSION: u8 = 30;

/// The size of the pieces into which a single value is split.
const CHUNK_BYTES: usize = 64 << 10;

/// The quota state's scalar fields.
#[derive(Serialize, Deserialize)]
struct Head {
    now: Timestamp,
    last_budget_id: u32,
    last_session_id: u32,
}

/// The section `REGIONS`, which has a part of each role.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct StoredRegions<'a> {
    reserves: Cow<'a, Reserves>,
    groups: Cow<'a, BTreeMap<SessionId, Group>>,
    borrower: Option<Cow<'a, Borrower>>,
}

/// The reason that a snapshot cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// The bytes are not a snapshot, or are corrupted.
    Unreadable(SnapshotError),
    /// The snapshot is readable but violates the quota state's invariants.
    Inconsistent(Violation),
}

/// Restores a quota state chunk by chunk, from a snapshot that also contains other data.
pub struct QuotaStateRestorer {
    quota_state: QuotaState,
    /// The encodings of the sections that are a single value.
    values: BTreeMap<u8, Vec<u8>>,
}

impl QuotaStateRestorer {
    /// Starts with an empty quota state. See [`QuotaState::new`] for `seed`.
    pub fn new(seed: u64) -> Self {
        Self { quota_state: QuotaState::new(seed), values: BTreeMap::new() }
    }

    /// Restores a chunk of one of the quota state's sections.
    pub fn restore(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        // These sections are single values. Their bytes are collected here and decoded in `finish`.
        if matches!(
            chunk.section,
            REGIONS..=EXEMPTIONS | EXCESS..=TIMELINE | EARLIER_RESPONSES..=BORROWER_EXTENSION
        ) {
            let encoded = self.values.entry(chunk.section).or_default();
            encoded.extend(chunk.items::<Vec<u8>>()?.concat());
            return Ok(());
        }
        self.quota_state.restore_chunk(chunk)
    }

    /// Checks and returns the quota state. Call this after the end of the snapshot was read.
    pub fn finish(self) -> Result<QuotaState, Violation> {
        let Self { mut quota_state, values } = self;
        let StoredRegions { reserves, groups, borrower } = read_value(&values, REGIONS)?;
        let lender = Lender {
            groups: groups.into_owned(),
            demand: read_value(&values, DEMAND)?,
            exemptions: read_value(&values, EXEMPTIONS)?,
            ended_groups: read_value(&values, ENDED_GROUPS)?,
        };
        quota_state.role = match borrower {
            None => Role::Lender(lender),
            Some(borrower) if lender == Lender::new() => Role::Borrower(Box::new(borrower.into_owned())),
            Some(_) => return Err(Violation("a regional quota state has groups of its own".to_owned())),
        };
        quota_state.restore_extensions(&values)?;
        quota_state.reserves = reserves.into_owned();
        quota_state.rules = read_value(&values, RULES)?;
        quota_state.shares = read_value(&values, SHARES)?;
        quota_state.jobs = read_value(&values, JOBS)?;
        quota_state.accounts.excess = read_value(&values, EXCESS)?;
        quota_state.forfeits = read_value(&values, FORFEITS)?;
        quota_state.timeline = read_value(&values, TIMELINE)?;
        for (id, overrides) in read_value::<BTreeMap<BudgetId, Overrides>>(&values, OVERRIDES)? {
            let Some(entry) = quota_state.accounts.budgets.get_mut(&id) else {
                return Err(Violation(format!("overrides of missing {id:?}")));
            };
            entry.set_overrides(&overrides);
        }

        // Rebuild what snapshots do not store. `ceded` is the part of a rolling limit that disconnected groups refill.
        quota_state.derive_ceded();
        quota_state.accounts.build_indexes()?;

        quota_state.check()?;
        Ok(quota_state)
    }
}

impl QuotaState {
    /// Writes every section. Their numbers are below [`SECTIONS`].
    pub fn write<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        // Every field is named, so that a new one cannot be forgotten. Of those with `_`, only the role is stored.
        let Self {
            now,
            timeline,
            accounts,
            forfeits,
            top_ups,
            behavior: _,
            sessions,
            last_session_id,
            incarnations,
            rows,
            adjustments,
            role: _,
            reserves,
            rules,
            shares,
            jobs,
            node_regions: _,
        } = self;
        let Lender { groups, demand, exemptions, ended_groups } = self.lender();
        let regions = StoredRegions {
            reserves: Cow::Borrowed(reserves),
            groups: Cow::Borrowed(groups),
            borrower: self.borrower().map(Cow::Borrowed),
        };
        let Accounts { budgets, last_budget_id, excess, .. } = accounts;
        out.item(
            HEAD,
            &Head { now: *now, last_budget_id: *last_budget_id, last_session_id: *last_session_id },
        )?;
        write_section(out, BUDGETS, budgets.iter())?;
        write_section(out, SESSIONS, sessions.iter())?;
        write_section(out, INCARNATIONS, incarnations.iter())?;
        accounts.write_tables(out)?;
        write_section(out, ADJUSTMENTS, adjustments.iter())?;
        write_section(out, TOP_UPS, top_ups.iter())?;
        write_value(out, REGIONS, &regions)?;
        write_value(out, RULES, rules)?;
        write_value(out, DEMAND, demand)?;
        write_value(out, ENDED_GROUPS, ended_groups)?;
        write_value(out, SHARES, shares)?;
        write_value(out, JOBS, jobs)?;
        let overridden = budgets.iter().filter(|(_, entry)| !entry.overridden.is_empty());
        let overrides: BTreeMap<_, _> = overridden.map(|(id, entry)| (*id, entry.overrides())).collect();
        write_value(out, OVERRIDES, &overrides)?;
        write_value(out, EXEMPTIONS, exemptions)?;
        write_value(out, EXCESS, excess)?;
        write_value(out, FORFEITS, forfeits)?;
        write_value(out, TIMELINE, timeline)?;
        self.write_extensions(out)?;
        rows.write(out)
    }

    /// Writes the fields that were added to sessions, groups and the borrower after their sections were released.
    fn write_extensions<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        let responses = self.sessions.iter().map(|(id, session)| (id, &session.earlier_responses));
        let responses: Vec<_> = responses.filter(|(_, earlier)| !earlier.is_empty()).collect();
        write_value(out, EARLIER_RESPONSES, &responses)?;
        let groups = self.groups().iter().map(|(id, group)| (id, &group.extension));
        let groups: Vec<_> =
            groups.filter(|(_, extension)| **extension != GroupExtension::default()).collect();
        write_value(out, GROUP_EXTENSIONS, &groups)?;
        let borrower = self.borrower().and_then(|borrower| borrower.extension.as_ref());
        write_value(out, BORROWER_EXTENSION, &borrower)
    }

    fn restore_extensions(&mut self, values: &BTreeMap<u8, Vec<u8>>) -> Result<(), Violation> {
        let missing = |owner: &str| Violation(format!("the snapshot extends a missing {owner}"));
        for (id, responses) in read_value::<Vec<(SessionId, _)>>(values, EARLIER_RESPONSES)? {
            self.sessions.get_mut(&id).ok_or_else(|| missing("session"))?.earlier_responses = responses;
        }
        for (id, extension) in read_value::<Vec<(SessionId, _)>>(values, GROUP_EXTENSIONS)? {
            let group = self.role.as_lender_mut().and_then(|lender| lender.groups.get_mut(&id));
            group.ok_or_else(|| missing("group"))?.extension = extension;
        }
        if let Some(extension) = read_value(values, BORROWER_EXTENSION)? {
            self.role.as_borrower_mut().ok_or_else(|| missing("borrower"))?.extension = Some(extension);
        }
        Ok(())
    }

    /// Restores a quota state from a snapshot that contains nothing else. See [`QuotaState::new`] for `seed`.
    pub fn read<R: Read>(reader: &mut Reader<R>, seed: u64) -> Result<Self, RestoreError> {
        let mut restorer = QuotaStateRestorer::new(seed);
        while let Some(chunk) = reader.chunk().map_err(RestoreError::Unreadable)? {
            restorer.restore(&chunk).map_err(RestoreError::Unreadable)?;
        }
        restorer.finish().map_err(RestoreError::Inconsistent)
    }

    fn restore_chunk(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        match chunk.section {
            HEAD => {
                for Head { now, last_budget_id, last_session_id } in chunk.items()? {
                    self.now = now;
                    self.accounts.last_budget_id = last_budget_id;
                    self.last_session_id = last_session_id;
                }
            }
            BUDGETS => self.accounts.budgets.extend(chunk.items()?),
            SESSIONS => self.sessions.extend(chunk.items()?),
            INCARNATIONS => self.incarnations.extend(chunk.items::<(NodeId, u64)>()?),
            section if Accounts::TABLES.contains(&section) => self.accounts.restore_table(chunk)?,
            ADJUSTMENTS => self.adjustments.extend(chunk.items()?),
            TOP_UPS => self.top_ups.extend(chunk.items()?),
            _ => self.rows.restore(chunk)?,
        }
        Ok(())
    }
}

pub(super) fn write_section<W: Write, T: Serialize>(
    out: &mut Writer<W>,
    section: u8,
    mut items: impl Iterator<Item = T>,
) -> Result<(), SnapshotError> {
    items.try_for_each(|item| out.item(section, &item))
}

/// Writes a section that is a single value, split into chunks. Writes nothing if the value is the default.
fn write_value<W: Write, T: Serialize + Default + PartialEq>(
    out: &mut Writer<W>,
    section: u8,
    value: &T,
) -> Result<(), SnapshotError> {
    let mut encoded = Vec::new();
    if *value != T::default() {
        bytes::append(value, &mut encoded);
    }
    write_section(out, section, encoded.chunks(CHUNK_BYTES))
}

/// Decodes a section written by `write_value`.
fn read_value<T: DeserializeOwned + Default>(
    values: &BTreeMap<u8, Vec<u8>>,
    section: u8,
) -> Result<T, Violation> {
    let Some(encoded) = values.get(&section) else { return Ok(T::default()) };
    bytes::read(encoded).map_err(|error| Violation(format!("section {section}: {error}")))
}
