//! Aggregates Parquet files. Decodes only the row groups that may match a query and the columns that it uses.

use std::fs::File;
use std::path::Path;

use parquet::bloom_filter::Sbbf;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use tollgate_ratelimit::ledger::rows::{Column, Texts};

use super::{FIGURES, HOUR_MS, START, UNTIL};
use crate::figures::NAMES;
use crate::query::sums::Sums;
use crate::query::{Filter, MOST_LINES, Query};

/// The batch size for line lookups. The lines of one batch fit in the CPU cache.
const STAGED_ROWS: usize = 512;

/// A consumer and an end user.
pub(crate) type Caller = (ByteArray, ByteArray);
pub(crate) type Callers<'a> = (Option<&'a Caller>, Option<&'a Caller>);

/// Adds the matching rows of a volume, summary or rollup to `sums`.
pub(crate) fn scan(path: &Path, query: &Query, sums: &mut Sums<'_>) -> Result<()> {
    scan_callers(path, query, (None, None), sums)
}

/// Like `scan`, but only for callers from `from` (inclusive) to `until` (exclusive).
pub(crate) fn scan_callers(
    path: &Path,
    query: &Query,
    (from, until): Callers<'_>,
    sums: &mut Sums<'_>,
) -> Result<()> {
    let file = File::open(path)?;
    let reader = SerializedFileReader::new(file.try_clone()?)?;
    for (at, group) in reader.metadata().row_groups().iter().enumerate() {
        if group.num_columns() < FIGURES + NAMES.len() {
            return Err(ParquetError::General("the file has too few columns".to_owned()));
        }
        if sums.count() > MOST_LINES {
            break; // The calling function aborts the query.
        }
        let is_outside = bounds(group.column(Column::Consumer as usize)).is_some_and(|(least, most)| {
            from.is_some_and(|from| most < from.0.data()) || until.is_some_and(|until| until.0.data() < least)
        });
        if is_outside || !query.filters.iter().all(|filter| may_match(filter, group, &file)) {
            continue;
        }
        let mut rows: Vec<usize> = (0..usize::try_from(group.num_rows())?).collect();
        let group = reader.get_row_group(at)?;
        if from.or(until).is_some() {
            let all = callers_of(&*group)?;
            rows.retain(|row| {
                from.is_none_or(|from| *from <= all[*row]) && until.is_none_or(|until| all[*row] < *until)
            });
        }
        add(&*group, rows, query, sums)?;
    }
    Ok(())
}

/// Samples the caller of every `step`-th row.
pub(crate) fn callers(path: &Path, step: usize) -> Result<Vec<Caller>> {
    let (reader, mut some) = (SerializedFileReader::new(File::open(path)?)?, Vec::new());
    // Copy the values, so that their Parquet pages can be freed.
    let own = |value: ByteArray| ByteArray::from(value.data().to_vec());
    for at in 0..reader.num_row_groups() {
        let all = callers_of(&*reader.get_row_group(at)?)?.into_iter();
        some.extend(all.step_by(step).map(|(consumer, end_user)| (own(consumer), own(end_user))));
    }
    Ok(some)
}

fn callers_of(group: &dyn RowGroupReader) -> Result<Vec<Caller>> {
    let column = |column: Column| values::<ByteArrayType>(group, column as usize);
    Ok(column(Column::Consumer)?.into_iter().zip(column(Column::EndUser)?).collect())
}

fn may_match(filter: &Filter, group: &RowGroupMetaData, file: &File) -> bool {
    let chunk = group.column(filter.field.column() as usize);
    let is_in_bloom = |name: &str| {
        Sbbf::read_from_column_chunk(chunk, file).ok().flatten().is_none_or(|bloom| bloom.check(name))
    };
    bounds(chunk).is_none_or(|bounds| filter.may_be_within(bounds)) && filter.exact().is_none_or(is_in_bloom)
}

fn bounds(chunk: &ColumnChunkMetaData) -> Option<(&[u8], &[u8])> {
    let statistics = chunk.statistics()?;
    statistics.min_bytes_opt().zip(statistics.max_bytes_opt())
}

fn add(group: &dyn RowGroupReader, mut rows: Vec<usize>, query: &Query, sums: &mut Sums<'_>) -> Result<()> {
    for filter in &query.filters {
        let values = values::<ByteArrayType>(group, filter.field.column() as usize)?;
        rows.retain(|row| filter.takes(text(&values[*row])));
        if rows.is_empty() {
            return Ok(());
        }
    }
    let columns = query.group_by.iter().map(|field| field.column() as usize);
    let columns =
        columns.map(|at| Ok((at, values::<ByteArrayType>(group, at)?))).collect::<Result<Vec<_>>>()?;
    let (start, until) = (values::<Int64Type>(group, START)?, values::<Int64Type>(group, UNTIL)?);
    let hour = |ms: i64| u32::try_from(ms / HOUR_MS).unwrap_or_default();
    let mut texts = Texts::default();
    let mut lines: Vec<(usize, usize)> = Vec::with_capacity(rows.len());
    for some in rows.chunks(STAGED_ROWS) {
        let staged = some.iter().copied().filter(|row| {
            for (at, values) in &columns {
                texts[*at] = text(&values[*row]);
            }
            sums.stage(&texts, (hour(start[*row]), hour(until[*row])))
        });
        let staged: Vec<usize> = staged.collect();
        lines.extend(staged.into_iter().zip(sums.place()));
    }
    let zero = &0_i64.to_le_bytes()[..];
    let figures = (0..NAMES.len()).filter(|at| {
        !lines.is_empty() && bounds(group.metadata().column(FIGURES + at)) != Some((zero, zero))
    });
    for at in figures {
        let values = values::<Int64Type>(group, FIGURES + at)?;
        sums.add_figure(at, lines.iter().map(|(row, line)| (*line, values[*row])));
    }
    Ok(())
}

fn text(value: &ByteArray) -> &str {
    std::str::from_utf8(value.data()).unwrap_or_default()
}

/// Reads a column of a row group, one value per row.
fn values<T: DataType>(group: &dyn RowGroupReader, at: usize) -> Result<Vec<T::T>> {
    let wrong = || ParquetError::General(format!("column {at} does not match the volume schema"));
    let (rows, mut values) = (usize::try_from(group.metadata().num_rows())?, Vec::new());
    T::get_column_reader(group.get_column_reader(at)?).ok_or_else(wrong)?.read_records(
        rows,
        None,
        None,
        &mut values,
    )?;
    if values.len() == rows { Ok(values) } else { Err(wrong()) }
}
