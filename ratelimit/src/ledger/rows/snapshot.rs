//! Writes and reads the row table as snapshot sections: names in ID order, then rows and corrections.

use std::io::Write;

use super::{Change, Place, Row, Rows};
use crate::wire::snapshot::{Chunk, SnapshotError, Writer};

/// Section numbers are part of the format and must never change.
const NAMES: u8 = 20;
const BOOKED: u8 = 21;
const CHANGES: u8 = 22;
const FOLDED_ON: u8 = 23;

impl Rows {
    /// Writes every section.
    pub(in crate::ledger) fn write<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        self.write_shifted(out, 0)
    }

    /// Writes a second table into the same snapshot, with its section numbers increased by `shift`.
    pub fn write_shifted<W: Write>(&self, out: &mut Writer<W>, shift: u8) -> Result<(), SnapshotError> {
        let Self { names, booked, changes, folded_on, is_archived: _ } = self;
        names.iter().try_for_each(|name| out.item(NAMES + shift, name))?;
        booked.iter().try_for_each(|row| out.item(BOOKED + shift, &row))?;
        changes.iter().try_for_each(|change| out.item(CHANGES + shift, &change))?;
        out.item(FOLDED_ON + shift, folded_on)
    }

    /// Restores a chunk of one of the table's sections.
    pub(in crate::ledger) fn take(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        self.take_shifted(chunk, 0)
    }

    /// Restores a chunk written by [`Rows::write_shifted`].
    pub fn take_shifted(&mut self, chunk: &Chunk, shift: u8) -> Result<(), SnapshotError> {
        match chunk.section.wrapping_sub(shift) {
            NAMES => chunk.items::<String>()?.iter().for_each(|name| self.names.restore(name)),
            BOOKED => self.booked.extend(chunk.items::<(Place, Row)>()?),
            CHANGES => self.changes.extend(chunk.items::<(Place, Change)>()?),
            FOLDED_ON => self.folded_on = chunk.items::<u32>()?.into_iter().max().unwrap_or_default(),
            _ => return Err(chunk.unknown()),
        }
        Ok(())
    }
}
