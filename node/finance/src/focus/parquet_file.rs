//! Reads a Parquet file, one page of each needed column at a time.

use std::borrow::Cow;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use jiff::Timestamp;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;
use parquet::schema::types::Type;

use super::columns::{Column, Record};
use super::numbers::Decimals;
use super::sums::Sums;
use crate::reconcile::invoice::DAY_S;

const TIMES: [Column; 4] = [
    Column::ChargePeriodStart,
    Column::ChargePeriodEnd,
    Column::BillingPeriodStart,
    Column::BillingPeriodEnd,
];

/// Adds the rows of a file to `sums`.
pub(super) fn read(file: File, sums: &mut Sums<'_>) -> Result<(), String> {
    // The `parquet` crate panics on some damaged files. After any error, the caller discards `sums`.
    catch_unwind(AssertUnwindSafe(|| add_rows(file, sums)))
        .unwrap_or_else(|_| Err("this Parquet file is damaged; download it again".to_owned()))
}

fn add_rows(file: File, sums: &mut Sums<'_>) -> Result<(), String> {
    let invalid = |error: ParquetError| error.to_string();
    let reader = SerializedFileReader::new(file).map_err(invalid)?;
    let schema = reader.metadata().file_metadata().schema();
    let fields = schema.get_fields();
    // For each `Column`, its index in this file, or `None` if the file lacks it.
    let positions = sums.positions(&fields.iter().map(|field| field.name()).collect::<Vec<_>>())?;

    let needed = positions.iter().flatten().map(|index| Arc::clone(&fields[*index])).collect();
    let projection = Type::group_type_builder(schema.name()).with_fields(needed).build().map_err(invalid)?;

    for (row, number) in reader.get_row_iter(Some(projection)).map_err(invalid)?.zip(1_u64..) {
        let row = row.map_err(invalid)?;
        let mut fields = row.get_column_iter().map(|(_, field)| field);
        let values: [Cow<'_, str>; _] = std::array::from_fn(|column| {
            let is_time = TIMES.iter().any(|time| *time as usize == column);
            // The projection has only the columns that exist, in the order of `positions`.
            let field = if positions[column].is_some() { fields.next() } else { None };
            field.map_or(Cow::Borrowed(""), |field| text(field, is_time))
        });

        let record = Record(values.each_ref().map(|value| &**value));
        let mut decimals = Decimals::POINT;
        sums.add(&record, &mut decimals).map_err(|error| format!("row {number}: {error}"))?;
    }
    Ok(())
}

/// Formats a field as a CSV file would have it.
#[expect(clippy::wildcard_enum_match_arm, reason = "numbers and maps print as they are read")]
fn text(field: &Field, is_time: bool) -> Cow<'_, str> {
    let time = |seconds: i64| {
        Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |at| at.to_string()).into()
    };
    match field {
        Field::Null => "".into(),
        Field::Str(text) => text.into(),
        Field::Bytes(bytes) => String::from_utf8_lossy(bytes.data()),
        Field::Date(days) => time(i64::from(*days) * DAY_S),
        Field::TimestampMillis(ms) => time(ms / 1_000),
        Field::TimestampMicros(micros) => time(micros / 1_000_000),
        // The reader has no variant for nanoseconds. In a time column, a number this large (after 1973) is taken for
        // them.
        Field::Long(nanos) if is_time && *nanos > 100_000_000_000_000_000 => time(nanos / 1_000_000_000),
        other => other.to_string().into(),
    }
}
