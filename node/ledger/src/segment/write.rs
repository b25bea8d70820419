//! Writes rows to Parquet, one row group at a time.
//!
//! A file's columns are, in order: the original text columns, `start`, `until`, `prices`, the counters, the text
//! columns that were added later, and the counters of savings. `START_COLUMN` is the index of `start`, and so the number
//! of original text columns.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;

use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterVersion};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use tollgate_cluster::state::archive::Segment;
use tollgate_ratelimit::quota_state::rows::{Column, ColumnValues, Cursor, Rows};

use super::read::{sample_callers, scan_callers};
use super::{Consumers, HOUR_MS, START_COLUMN, scan};
use crate::counters::{COUNTER_NAMES, SAVINGS_OFFSET};
use crate::query::flat_row::FlatRow;
use crate::query::sums::Sums;
use crate::query::{Field, MAX_LINES, Period, Query};
use crate::verify::{VerifiedFile, digest};

/// The row group size. A query for one caller decodes this many rows per segment.
pub(super) const GROUP_ROWS: usize = 8_192;
/// The false positive rate of the Bloom filters on the user columns.
const BLOOM_FALSE_POSITIVE_RATE: f64 = 0.01;
/// The fastest regular level.
const ZSTD_LEVEL: i32 = 1;

/// Encodes `rows` as a segment. The file includes `number`, so that two segments never have the same digest.
pub fn write(rows: &Rows, number: usize, consumers: &Consumers) -> Result<(Segment, Vec<u8>)> {
    // Sorting by consumer lets a query for one consumer skip the other row groups.
    let entries = rows.entries(&mut Cursor::default(), usize::MAX);
    let mut sorted: Vec<_> =
        entries.iter().map(|entry| (entry.values()[Column::Consumer as usize], entry)).collect();
    sorted.sort_by_key(|(consumer, _)| *consumer);
    // `number` is the segment's position in the ledger.
    let mut file = new_writer(Vec::new(), Some(("tollgate.volume", number.to_string())))?;
    for batch in sorted.chunks(GROUP_ROWS) {
        let flat: Vec<_> = batch.iter().map(|(_, entry)| consumers.flatten(entry)).collect();
        write_row_group(&mut file, &flat, batch.iter().map(|(_, entry)| entry.row.prices.into()))?;
    }
    let bytes = file.into_inner()?;
    let segment = Segment {
        digest: digest(&bytes),
        bytes: bytes.len() as u64,
        rows: entries.len() as u64,
        first_hour: rows.first_hour().unwrap_or_default(),
        end_hour: entries.iter().map(|entry| entry.term.end_hour()).max().unwrap_or_default(),
    };
    Ok((segment, bytes))
}

/// Builds the summary of a segment: its hourly sums, without the columns that identify callers.
pub(crate) fn summary(segment: &VerifiedFile) -> Result<Vec<u8>> {
    let columns = || Column::ALL.into_iter().filter(|column| !column.is_personal());
    let query = Query {
        group_by: columns().map(Field::Column).collect(),
        period: Some(Period::Hour),
        ..Query::default()
    };
    let mut sums = Sums::new(&query);
    scan(segment, &query, &mut sums)?;
    let mut file = new_writer(Vec::new(), None)?;
    write_lines(&mut file, &query, &sums)?;
    file.into_inner()
}

/// Writes the sums of `segments` over their whole time range, grouped by all columns. Each output row has the hour of
/// its newest input row. To bound memory use, the callers (pairs of a consumer and an end user) are split into ranges
/// of about `part_rows` input rows, which are summed one at a time.
pub(crate) fn rollup(segments: &[VerifiedFile], part_rows: usize, output: &File) -> Result<()> {
    const SAMPLES_PER_PART: usize = 512;
    let mut samples = Vec::new();
    for segment in segments {
        samples.extend(sample_callers(segment, part_rows.div_ceil(SAMPLES_PER_PART))?);
    }
    samples.sort_by(|(consumer, end_user), (other_consumer, other_end_user)| {
        (consumer.data(), end_user.data()).cmp(&(other_consumer.data(), other_end_user.data()))
    });
    // `SAMPLES_PER_PART` samples stand for about `part_rows` rows, so a range ends after that many. The last range has
    // no upper bound.
    let mut ends: Vec<_> = samples.iter().step_by(SAMPLES_PER_PART).skip(1).map(Some).chain([None]).collect();
    ends.dedup();

    let query = Query { group_by: Column::ALL.map(Field::Column).to_vec(), ..Query::default() };
    let mut file = new_writer(output, None)?;
    let mut from = None;
    for until in ends {
        let mut sums = Sums::new(&query);
        for segment in segments {
            scan_callers(segment, &query, (from, until), &mut sums)?;
            if sums.count() > MAX_LINES {
                return Err(ParquetError::General("one caller has too many distinct rows".to_owned()));
            }
        }
        write_lines(&mut file, &query, &sums)?;
        from = until;
    }
    file.close().map(drop)
}

/// Writes each line of `sums` as one row.
fn write_lines<W: Write + Send>(
    file: &mut SerializedFileWriter<W>,
    query: &Query,
    sums: &Sums<'_>,
) -> Result<()> {
    let mut lines = sums.lines().peekable();
    while lines.peek().is_some() {
        let batch: Vec<_> = lines.by_ref().take(GROUP_ROWS).collect();
        let flat = batch.iter().map(|line| {
            let mut texts = ColumnValues::default();
            for (field, value) in query.group_by.iter().zip(line.values()) {
                texts[field.column() as usize] = value;
            }
            let hours =
                if query.period.is_some() { line.hours } else { (line.last_hour, line.last_hour + 1) };
            FlatRow { texts, hours, counters: line.counters }
        });
        // Sums do not track the version of the price list, so the `prices` column is 0.
        write_row_group(file, &flat.collect::<Vec<_>>(), batch.iter().map(|_| 0))?;
    }
    Ok(())
}

/// Creates a Parquet writer with the ledger's schema. `label` is a key and a value for the file's metadata.
pub(super) fn new_writer<W: Write + Send>(
    output: W,
    label: Option<(&str, String)>,
) -> Result<SerializedFileWriter<W>> {
    let texts = Column::ALL.map(|column| format!("required binary {} (STRING);", column.name()));
    // Text columns that were added to the format later come last, so that no other column moves.
    let later = texts[START_COLUMN..].concat();
    let texts = texts[..START_COLUMN].concat();
    let times =
        ["start", "until"].map(|name| format!("required int64 {name} (TIMESTAMP(MILLIS,true));")).concat();
    let counters = COUNTER_NAMES.map(|name| format!("required int64 {name};"));
    let savings = counters[SAVINGS_OFFSET..].concat();
    let counters = counters[..SAVINGS_OFFSET].concat();
    let schema = parse_message_type(&format!(
        "message ledger {{ {texts} {times} required int64 prices; {counters} {later} {savings} }}"
    ))?;

    // Older nodes and other tools read these files, so the format does not follow the library's defaults. The writer
    // version selects the page format and the encodings.
    let mut properties = WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_1_0)
        .set_dictionary_enabled(true)
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL)?))
        .set_statistics_enabled(EnabledStatistics::Chunk)
        .set_key_value_metadata(label.map(|(key, value)| vec![KeyValue::new(key.to_owned(), value)]));
    for column in [Column::User, Column::EndUser] {
        properties = properties
            .set_column_bloom_filter_fpp(column.name().into(), BLOOM_FALSE_POSITIVE_RATE)
            .set_column_bloom_filter_max_ndv(column.name().into(), GROUP_ROWS as u64);
    }
    // These columns have few repeated values, so a dictionary does not help.
    for name in [Column::Consumer.name(), Column::User.name(), "cost_nano_usd"] {
        properties = properties.set_column_dictionary_enabled(name.into(), false);
    }
    SerializedFileWriter::new(output, Arc::new(schema), Arc::new(properties.build()))
}

/// Writes the columns in the schema's order. `prices` has the version of the price list for each row.
fn write_row_group(
    file: &mut SerializedFileWriter<impl Write + Send>,
    rows: &[FlatRow<'_>],
    prices: impl Iterator<Item = i64>,
) -> Result<()> {
    let mut group = file.next_row_group()?;
    let write_texts = |group: &mut SerializedRowGroupWriter<'_, _>, columns: &[Column]| {
        columns.iter().try_for_each(|name| {
            let values = rows.iter().map(|row| match row.texts[*name as usize] {
                "" if *name == Column::Tags => "{}", // Keeps every value valid for JSON functions.
                text => text,
            });
            write_column::<ByteArrayType>(group, values.map(ByteArray::from))
        })
    };
    write_texts(&mut group, &Column::ALL[..START_COLUMN])?;
    write_column::<Int64Type>(
        &mut group,
        rows.iter().map(|FlatRow { hours: (start, _), .. }| i64::from(*start) * HOUR_MS),
    )?;
    write_column::<Int64Type>(
        &mut group,
        rows.iter().map(|FlatRow { hours: (_, until), .. }| i64::from(*until) * HOUR_MS),
    )?;
    write_column::<Int64Type>(&mut group, prices)?;
    let counter = |index: usize| rows.iter().map(move |row| row.counters.0[index]);
    for index in 0..SAVINGS_OFFSET {
        write_column::<Int64Type>(&mut group, counter(index))?;
    }
    write_texts(&mut group, &Column::ALL[START_COLUMN..])?;
    for index in SAVINGS_OFFSET..COUNTER_NAMES.len() {
        write_column::<Int64Type>(&mut group, counter(index))?;
    }
    group.close().map(drop)
}

pub(super) fn write_column<T: DataType>(
    group: &mut SerializedRowGroupWriter<'_, impl Write + Send>,
    values: impl Iterator<Item = T::T>,
) -> Result<()> {
    let mut column = group
        .next_column()?
        .ok_or_else(|| ParquetError::General("more columns than in the schema".to_owned()))?;
    column.typed::<T>().write_batch(&values.collect::<Vec<_>>(), None, None)?;
    column.close()
}
