//! Writes and reads the row table as snapshot sections: names in ID order, then rows and corrections.

use std::io::Write;

use super::{Change, Row, RowId, Rows};
use crate::wire::snapshot::{Chunk, SnapshotError, Writer};

/// Section numbers are part of the format and must never change.
const NAMES: u8 = 20;
const SETTLED: u8 = 21;
const CHANGES: u8 = 22;
const ROLLED_UP_ON: u8 = 23;

impl Rows {
    /// Writes every section.
    pub(in crate::quota_state) fn write<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        self.write_shifted(out, 0)
    }

    /// Writes a second table into the same snapshot, with its section numbers increased by `shift`.
    pub fn write_shifted<W: Write>(&self, out: &mut Writer<W>, shift: u8) -> Result<(), SnapshotError> {
        let Self { names, settled, changes, rolled_up_on, is_archived: _ } = self;
        for name in names.iter() {
            out.item(NAMES + shift, name)?;
        }
        for row in settled {
            out.item(SETTLED + shift, &row)?;
        }
        for change in changes {
            out.item(CHANGES + shift, &change)?;
        }
        out.item(ROLLED_UP_ON + shift, rolled_up_on)
    }

    /// Restores a chunk of one of the table's sections.
    pub(in crate::quota_state) fn restore(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        self.restore_shifted(chunk, 0)
    }

    /// Restores a chunk written by [`Rows::write_shifted`].
    pub fn restore_shifted(&mut self, chunk: &Chunk, shift: u8) -> Result<(), SnapshotError> {
        match chunk.section.wrapping_sub(shift) {
            NAMES => {
                for name in chunk.items::<String>()? {
                    self.names.restore(&name);
                }
            }
            SETTLED => self.settled.extend(chunk.items::<(RowId, Row)>()?),
            CHANGES => self.changes.extend(chunk.items::<(RowId, Change)>()?),
            ROLLED_UP_ON => self.rolled_up_on = chunk.items::<u32>()?.into_iter().max().unwrap_or_default(),
            _ => return Err(chunk.unknown()),
        }
        Ok(())
    }
}
