//! Writes and restores the tables of buckets and leases.

use std::io::Write;
use std::ops::RangeInclusive;

use super::{Accounts, BucketIndex};
use crate::quota_state::Violation;
use crate::quota_state::snapshot::write_section;
use crate::time::Timestamp;
use crate::unit::Amount;
use crate::wire::snapshot::{Chunk, SnapshotError, Writer};

// Section numbers, which are part of the format. Those named `EMPTY_` list the vacant entries of a table.
const BUCKETS: u8 = 5;
const EMPTY_BUCKETS: u8 = 6;
const LEASES: u8 = 7;
const EMPTY_LEASES: u8 = 8;
const FORFEITED: u8 = 9;
const OVERRUNS: u8 = 10;

impl Accounts {
    pub(crate) const TABLES: RangeInclusive<u8> = BUCKETS..=OVERRUNS;

    pub(crate) fn write_tables<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        // Every field is named, so that a new one cannot be forgotten. The others have their own sections, or are
        // derived.
        let Self {
            buckets,
            leases,
            forfeited,
            overruns,
            budgets: _,
            names: _,
            last_budget_id: _,
            excess: _,
            session_leases: _,
            due: _,
            index: _,
        } = self;
        write_section(out, BUCKETS, buckets.entries.iter())?;
        write_section(out, EMPTY_BUCKETS, buckets.vacant.iter())?;
        write_section(out, LEASES, leases.entries.iter())?;
        write_section(out, EMPTY_LEASES, leases.vacant.iter())?;
        write_section(out, FORFEITED, forfeited.iter())?;
        write_section(out, OVERRUNS, overruns.iter())?;
        Ok(())
    }

    /// Restores a chunk of one of the `TABLES`.
    pub(crate) fn restore_table(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        match chunk.section {
            BUCKETS => self.buckets.entries.extend(chunk.items()?),
            EMPTY_BUCKETS => self.buckets.vacant.extend(chunk.items::<u32>()?),
            LEASES => self.leases.entries.extend(chunk.items()?),
            EMPTY_LEASES => self.leases.vacant.extend(chunk.items::<u32>()?),
            FORFEITED => self.forfeited.extend(chunk.items::<(BucketIndex, Amount)>()?),
            OVERRUNS => self.overruns.extend(chunk.items::<(BucketIndex, Amount)>()?),
            section => unreachable!("section {section} is not a table"),
        }
        Ok(())
    }

    /// Fills the derived indexes, which snapshots do not store and which are still empty.
    pub(crate) fn build_indexes(&mut self) -> Result<(), Violation> {
        let named = self.budgets.iter().filter(|(_, entry)| !entry.deleted);
        self.names = named.map(|(id, entry)| (entry.budget.name.clone(), *id)).collect();
        self.buckets.check_vacant().map_err(|error| Violation(format!("buckets: {error}")))?;
        self.leases.check_vacant().map_err(|error| Violation(format!("leases: {error}")))?;
        for (bucket_index, bucket) in self.buckets.iter() {
            self.index.insert(bucket_index, &self.buckets);
            if bucket.due < Timestamp::NEVER {
                self.due.entry(bucket.due).or_default().insert(bucket_index);
            }
        }
        for (lease_index, lease) in self.leases.iter() {
            self.session_leases.entry(lease.session).or_default().insert(lease_index);
        }
        match self.leases.iter().find(|(_, lease)| self.buckets.get(lease.bucket).is_none()) {
            Some((lease_index, lease)) => {
                Err(Violation(format!("lease {lease_index} has no bucket: {lease:?}")))
            }
            None => Ok(()),
        }
    }
}
