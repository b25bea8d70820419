//! Aggregates Parquet files. Decodes only the row groups that may match a query and the columns that it uses.
//!
//! A *summary* and a *rollup* are derived files with the same schema as a segment. `Sums` collects the result lines:
//! rows are *staged* in batches, and then the line of each is looked up.
//!
//! `position` gives the index of a text column in a file. For the columns up to `Tags`, that equals `column as usize`.
//! Text columns that were added later follow the counters, and older files lack them.

use parquet::bloom_filter::Sbbf;
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::reader::{FileReader, RowGroupReader, SerializedFileReader};
use tollgate_ratelimit::quota_state::rows::{Column, ColumnValues};

use super::{END_OF_COUNTERS, HOUR_MS, START_COLUMN, UNTIL_COLUMN, counter_position, position};
use crate::counters::{COUNTER_NAMES, PROVISIONAL, REQUESTS};
use crate::query::sums::Sums;
use crate::query::{Filter, MAX_LINES, Query, is_provisional};
use crate::verify::VerifiedFile;

/// The batch size for line lookups. The lines of one batch fit in the CPU cache.
const STAGED_ROWS: usize = 512;

/// A consumer and an end user.
pub(crate) type Caller = (ByteArray, ByteArray);
/// The first caller (inclusive) and the last (exclusive). `None` means no bound.
pub(crate) type CallerRange<'a> = (Option<&'a Caller>, Option<&'a Caller>);

/// Adds the matching rows of a segment, summary or rollup to `sums`. It stops early once `sums` has more than
/// `MAX_LINES` lines, so the caller must check that limit and fail.
pub(crate) fn scan(file: &VerifiedFile, query: &Query, sums: &mut Sums<'_>) -> Result<()> {
    scan_callers(file, query, (None, None), sums)
}

/// Like `scan`, but only for callers from `from` (inclusive) to `until` (exclusive).
pub(crate) fn scan_callers(
    file: &VerifiedFile,
    query: &Query,
    (from, until): CallerRange<'_>,
    sums: &mut Sums<'_>,
) -> Result<()> {
    let reader = SerializedFileReader::new(file.clone())?;
    for (index, group) in reader.metadata().row_groups().iter().enumerate() {
        if group.num_columns() < END_OF_COUNTERS {
            return Err(ParquetError::General("the file has too few columns".to_owned()));
        }
        if sums.count() > MAX_LINES {
            break; // The calling function aborts the query.
        }
        // Skip a row group whose consumers are all before or all after the caller range.
        let is_outside = bounds(group.column(Column::Consumer as usize)).is_some_and(|(min, max)| {
            from.is_some_and(|(consumer, _)| max < consumer.data())
                || until.is_some_and(|(consumer, _)| consumer.data() < min)
        });
        if is_outside || !query.filters.iter().all(|filter| may_match(filter, group, file)) {
            continue;
        }
        let mut rows: Vec<usize> = (0..usize::try_from(group.num_rows())?).collect();
        let group = reader.get_row_group(index)?;
        if from.is_some() || until.is_some() {
            let all = callers_of(&*group)?;
            rows.retain(|row| {
                from.is_none_or(|from| *from <= all[*row]) && until.is_none_or(|until| all[*row] < *until)
            });
        }
        add_row_group(&*group, rows, query, sums)?;
    }
    Ok(())
}

/// Samples the caller of every `step`-th row.
pub(crate) fn sample_callers(file: &VerifiedFile, step: usize) -> Result<Vec<Caller>> {
    let reader = SerializedFileReader::new(file.clone())?;
    let mut samples = Vec::new();
    // Copy the values, so that their Parquet pages can be freed.
    let copy = |value: ByteArray| ByteArray::from(value.data().to_vec());
    for index in 0..reader.num_row_groups() {
        let all = callers_of(&*reader.get_row_group(index)?)?.into_iter();
        samples.extend(all.step_by(step).map(|(consumer, end_user)| (copy(consumer), copy(end_user))));
    }
    Ok(samples)
}

fn callers_of(group: &dyn RowGroupReader) -> Result<Vec<Caller>> {
    let column = |column| read_text(group, column);
    Ok(column(Column::Consumer)?.into_iter().zip(column(Column::EndUser)?).collect())
}

/// False only if the row group's statistics or Bloom filter prove that no row matches.
fn may_match(filter: &Filter, group: &RowGroupMetaData, file: &VerifiedFile) -> bool {
    let Some(chunk) = group.columns().get(position(filter.field.column())) else { return true };
    let is_in_bloom = |name: &str| {
        Sbbf::read_from_column_chunk(chunk, file).ok().flatten().is_none_or(|bloom| bloom.check(name))
    };
    bounds(chunk).is_none_or(|bounds| filter.may_match_range(bounds))
        && filter.exact().is_none_or(is_in_bloom)
}

/// The smallest and the largest value of a column in a row group.
fn bounds(chunk: &ColumnChunkMetaData) -> Option<(&[u8], &[u8])> {
    let statistics = chunk.statistics()?;
    statistics.min_bytes_opt().zip(statistics.max_bytes_opt())
}

/// Adds those of `rows` that match the query to `sums`. `rows` has indexes into the row group.
fn add_row_group(
    group: &dyn RowGroupReader,
    mut rows: Vec<usize>,
    query: &Query,
    sums: &mut Sums<'_>,
) -> Result<()> {
    for filter in &query.filters {
        let values = read_text(group, filter.field.column())?;
        rows.retain(|row| filter.matches(text(&values[*row])));
        if rows.is_empty() {
            return Ok(());
        }
    }

    let columns =
        query.group_by.iter().map(|field| Ok((field.column() as usize, read_text(group, field.column())?)));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let start = read_column::<Int64Type>(group, START_COLUMN)?;
    let until = read_column::<Int64Type>(group, UNTIL_COLUMN)?;
    let hour = |ms: i64| u32::try_from(ms / HOUR_MS).unwrap_or_default();

    let mut texts = ColumnValues::default();
    // Each pair is the index of a row and the index of the result line that it is added to.
    let mut lines: Vec<(usize, usize)> = Vec::with_capacity(rows.len());
    for batch in rows.chunks(STAGED_ROWS) {
        let mut staged = Vec::with_capacity(batch.len());
        for &row in batch {
            for (index, values) in &columns {
                texts[*index] = text(&values[row]);
            }
            let is_in_time_range = sums.stage(&texts, (hour(start[row]), hour(until[row])));
            if is_in_time_range {
                staged.push(row);
            }
        }
        lines.extend(staged.into_iter().zip(sums.resolve_staged()));
    }

    // Skip the counters that the file lacks, or that are 0 in the whole row group.
    let zero = &0_i64.to_le_bytes()[..];
    let counters = (0..COUNTER_NAMES.len()).filter(|index| {
        let column = group.metadata().columns().get(counter_position(*index));
        !lines.is_empty() && column.is_some_and(|column| bounds(column) != Some((zero, zero)))
    });
    for index in counters {
        let values = read_counter(group, index)?;
        sums.add_counter(index, lines.iter().map(|(row, line)| (*line, values[*row])));
    }
    add_provisional(group, lines, sums)
}

/// Counts the requests that were charged a fallback price. `lines` has pairs of a row and its result line.
fn add_provisional(
    group: &dyn RowGroupReader,
    mut lines: Vec<(usize, usize)>,
    sums: &mut Sums<'_>,
) -> Result<()> {
    // The mark for a fallback price is one of a row's tags, so a row group without tags has no such request.
    let untagged = &b"{}"[..];
    if lines.is_empty()
        || bounds(group.metadata().column(Column::Tags as usize)) == Some((untagged, untagged))
    {
        return Ok(());
    }
    let tags = read_text(group, Column::Tags)?;
    lines.retain(|(row, _)| is_provisional(text(&tags[*row])));
    if !lines.is_empty() {
        let requests = read_counter(group, REQUESTS)?;
        sums.add_counter(PROVISIONAL, lines.into_iter().map(|(row, line)| (line, requests[row])));
    }
    Ok(())
}

pub(super) fn text(value: &ByteArray) -> &str {
    std::str::from_utf8(value.data()).unwrap_or_default()
}

/// Reads a text column of a row group. Its values are empty if the file is older than the column.
pub(super) fn read_text(group: &dyn RowGroupReader, column: Column) -> Result<Vec<ByteArray>> {
    // Only a column that was added after the counters may be absent. Any other missing column is an error.
    if position(column) >= group.num_columns().max(END_OF_COUNTERS) {
        return Ok(vec![ByteArray::from(""); usize::try_from(group.metadata().num_rows())?]);
    }
    read_column::<ByteArrayType>(group, position(column))
}

/// Reads a counter of a row group. Its values are 0 if the file is older than the counter.
pub(super) fn read_counter(group: &dyn RowGroupReader, counter: usize) -> Result<Vec<i64>> {
    if counter_position(counter) >= group.num_columns().max(END_OF_COUNTERS) {
        return Ok(vec![0; usize::try_from(group.metadata().num_rows())?]);
    }
    read_column::<Int64Type>(group, counter_position(counter))
}

/// Reads a column of a row group, one value per row.
pub(super) fn read_column<T: DataType>(group: &dyn RowGroupReader, index: usize) -> Result<Vec<T::T>> {
    let schema_error = || ParquetError::General(format!("column {index} does not match the segment schema"));
    let rows = usize::try_from(group.metadata().num_rows())?;
    let mut values = Vec::new();
    let mut reader = T::get_column_reader(group.get_column_reader(index)?).ok_or_else(schema_error)?;
    reader.read_records(rows, None, None, &mut values)?;
    if values.len() == rows { Ok(values) } else { Err(schema_error()) }
}
