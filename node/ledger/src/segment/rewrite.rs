//! Copies a segment with a person's names replaced. All other columns are copied as they are, so no total can change.

use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::errors::Result;
use parquet::file::reader::{FileReader as _, RowGroupReader, SerializedFileReader};
use tollgate_cluster::state::archive::Segment;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_ratelimit::quota_state::rows::Column;

use super::read::{read_column, read_counter, read_text, text};
use super::write::{GROUP_ROWS, new_writer, write_column};
use super::{END_OF_COUNTERS, START_COLUMN};
use crate::counters::{COUNTER_NAMES, SAVINGS_OFFSET};
use crate::verify::{VerifiedFile, digest};

/// The columns that can name a person. They are the first ones of a segment.
const PERSONAL: [Column; 4] = [Column::Consumer, Column::Key, Column::User, Column::EndUser];

/// The number of rows that name the person.
pub(crate) fn count_changes(file: &VerifiedFile, names: &mut Pseudonymizer) -> Result<u64> {
    let reader = SerializedFileReader::new(file.clone())?;
    Ok(replace_names(&mut read_columns(&reader, &PERSONAL, read_text)?, names))
}

/// Returns the copy of `old`. Its size is none of `taken_sizes`, because an export tells versions apart by their size.
pub(crate) fn rewrite(
    old: &Segment,
    file: &VerifiedFile,
    names: &mut Pseudonymizer,
    taken_sizes: &[u64],
) -> Result<(Segment, Vec<u8>)> {
    let reader = SerializedFileReader::new(file.clone())?;
    let mut texts = read_columns(&reader, &Column::ALL, read_text)?;
    let numbers = read_columns(
        &reader,
        &(START_COLUMN..END_OF_COUNTERS).collect::<Vec<_>>(),
        read_column::<Int64Type>,
    )?;
    let savings =
        read_columns(&reader, &(SAVINGS_OFFSET..COUNTER_NAMES.len()).collect::<Vec<_>>(), read_counter)?;
    replace_names(&mut texts, names);

    let consumers = &texts[Column::Consumer as usize];
    // Sorted again, because the old position would reveal how the consumer's name begins.
    let mut order: Vec<usize> = (0..consumers.len()).collect();
    order.sort_by_key(|row| consumers[*row].data());

    // The label is padded until the file has a new size.
    let mut label = old.digest.to_string();
    loop {
        let mut output = new_writer(Vec::new(), Some(("tollgate.replaces", label.clone())))?;
        for rows in order.chunks(GROUP_ROWS) {
            let mut group = output.next_row_group()?;
            // In the schema, the numeric columns sit between the original text columns and those added later.
            for column in &texts[..START_COLUMN] {
                write_column::<ByteArrayType>(&mut group, rows.iter().map(|row| column[*row].clone()))?;
            }
            for column in &numbers {
                write_column::<Int64Type>(&mut group, rows.iter().map(|row| column[*row]))?;
            }
            for column in &texts[START_COLUMN..] {
                write_column::<ByteArrayType>(&mut group, rows.iter().map(|row| column[*row].clone()))?;
            }
            for column in &savings {
                write_column::<Int64Type>(&mut group, rows.iter().map(|row| column[*row]))?;
            }
            group.close()?;
        }
        let bytes = output.into_inner()?;
        if !taken_sizes.contains(&(bytes.len() as u64)) {
            return Ok((Segment { digest: digest(&bytes), bytes: bytes.len() as u64, ..*old }, bytes));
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
fn read_columns<C: Copy, T: Clone>(
    reader: &SerializedFileReader<VerifiedFile>,
    columns: &[C],
    read: impl Fn(&dyn RowGroupReader, C) -> Result<Vec<T>>,
) -> Result<Vec<Vec<T>>> {
    let mut all = vec![Vec::new(); columns.len()];
    for index in 0..reader.num_row_groups() {
        let group = reader.get_row_group(index)?;
        for (values, column) in all.iter_mut().zip(columns) {
            values.extend(read(&*group, *column)?);
        }
    }
    Ok(all)
}
