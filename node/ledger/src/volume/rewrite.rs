//! Copies a volume with a person's names replaced. All other columns are copied as they are, so no total can change.

use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::Result;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use tollgate_cluster::state::archive::Volume;
use tollgate_ratelimit::ledger::rows::Column;

use super::read::{read_column, text};
use super::write::{GROUP_ROWS, new_writer, write_column};
use super::{FIRST_COUNTER_COLUMN, START_COLUMN};
use crate::counters::COUNTER_NAMES;
use crate::pseudonym::Pseudonymizer;
use crate::verify::{VerifiedFile, digest};

/// The columns that can name a person. They are the first ones of a volume.
const PERSONAL: [Column; 4] = [Column::Consumer, Column::Key, Column::User, Column::EndUser];

/// The number of rows that name the person.
pub(crate) fn count_changes(file: &VerifiedFile, names: &mut Pseudonymizer) -> Result<u64> {
    let reader = SerializedFileReader::new(file.clone())?;
    Ok(replace_names(&mut read_columns::<ByteArrayType>(&reader, 0..PERSONAL.len())?, names))
}

/// Returns the copy of `old`. Its size is none of `taken_sizes`, because an export tells versions apart by their size.
pub(crate) fn rewrite(
    (old, file): (&Volume, &VerifiedFile),
    names: &mut Pseudonymizer,
    taken_sizes: &[u64],
) -> Result<(Volume, Vec<u8>)> {
    let reader = SerializedFileReader::new(file.clone())?;
    let mut texts = read_columns::<ByteArrayType>(&reader, 0..START_COLUMN)?;
    let numbers =
        read_columns::<Int64Type>(&reader, START_COLUMN..FIRST_COUNTER_COLUMN + COUNTER_NAMES.len())?;
    replace_names(&mut texts, names);
    let consumers = &texts[Column::Consumer as usize];
    // Sorted again, because the old position would reveal how the consumer's name begins.
    let mut order: Vec<usize> = (0..consumers.len()).collect();
    order.sort_by_key(|row| consumers[*row].data());
    let mut label = old.digest.to_string();
    loop {
        let mut output = new_writer(Vec::new(), Some(("tollgate.replaces", label.clone())))?;
        for rows in order.chunks(GROUP_ROWS) {
            let mut group = output.next_row_group()?;
            for column in &texts {
                write_column::<ByteArrayType>(&mut group, rows.iter().map(|row| column[*row].clone()))?;
            }
            for column in &numbers {
                write_column::<Int64Type>(&mut group, rows.iter().map(|row| column[*row]))?;
            }
            group.close()?;
        }
        let bytes = output.into_inner()?;
        if !taken_sizes.contains(&(bytes.len() as u64)) {
            return Ok((Volume { digest: digest(&bytes), bytes: bytes.len() as u64, ..*old }, bytes));
        }
        label.push(' ');
    }
}

/// Returns the number of rows that were changed.
fn replace_names(texts: &mut [Vec<ByteArray>], names: &mut Pseudonymizer) -> u64 {
    let mut changed = 0;
    for row in 0..texts[0].len() {
        let Some(new) = names.row(PERSONAL.map(|column| text(&texts[column as usize][row]))) else {
            continue;
        };
        for (column, value) in PERSONAL.into_iter().zip(new) {
            texts[column as usize][row] = value.into_bytes().into();
        }
        changed += 1;
    }
    changed
}

/// Reads whole columns.
fn read_columns<T: DataType>(
    reader: &SerializedFileReader<VerifiedFile>,
    columns: std::ops::Range<usize>,
) -> Result<Vec<Vec<T::T>>> {
    let mut all = vec![Vec::new(); columns.len()];
    for index in 0..reader.num_row_groups() {
        let group = reader.get_row_group(index)?;
        for (values, column) in all.iter_mut().zip(columns.clone()) {
            values.extend(read_column::<T>(&*group, column)?);
        }
    }
    Ok(all)
}
