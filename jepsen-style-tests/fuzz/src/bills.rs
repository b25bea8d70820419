//! The fuzz target for billing exports in FOCUS, the FinOps Foundation's format for cloud bills, as CSV and as Parquet.
//!
//! The parser must not panic, and whatever it accepts must survive a round trip through JSON.

use std::io::Write as _;
use std::sync::Arc;

use flate2::Compression;
use flate2::write::GzEncoder;
use parquet::data_type::{ByteArray, ByteArrayType, DoubleType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use tollgate_finance::currency::Rates;
use tollgate_finance::focus::{self, Export, Options};

use crate::samples;

/// 2026-11-01, the month of the samples.
const FIRST_DAY: u32 = 20_758;

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let mut samples = samples::files("seeds/bills");
    let text = String::from_utf8_lossy(&samples[0]);
    let as_utf16 = "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    let compressed = gzip(&samples[0]);
    samples.extend([as_utf16, compressed, parquet().expect("the sample fits its schema")]);
    samples
}

fn gzip(file: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(file).and_then(|()| encoder.finish()).expect("memory is writable")
}

/// A Parquet file with one charge.
fn parquet() -> Result<Vec<u8>, ParquetError> {
    let schema = "message bill {
        required double BilledCost;
        required int64 ChargePeriodStart (TIMESTAMP(MILLIS, true));
        required binary BillingCurrency (STRING);
        required binary ProviderName (STRING);
        required binary ServiceName (STRING);
        required binary ChargeDescription (STRING);
    }";
    let mut writer =
        SerializedFileWriter::new(Vec::new(), Arc::new(parse_message_type(schema)?), Arc::default())?;
    let mut group = writer.next_row_group()?;
    // The values of the four string columns, which follow the cost and the start time.
    let texts = ["USD", "AWS", "Amazon Bedrock", "NovaPro-input-tokens"];
    let mut index = 0;
    while let Some(mut column) = group.next_column()? {
        match index {
            0 => column.typed::<DoubleType>().write_batch(&[1.5], None, None)?,
            1 => column.typed::<Int64Type>().write_batch(&[i64::from(FIRST_DAY) * 86_400_000], None, None)?,
            _ => column.typed::<ByteArrayType>().write_batch(
                &[ByteArray::from(texts[index - 2])],
                None,
                None,
            )?,
        };
        column.close()?;
        index += 1;
    }
    group.close()?;
    writer.into_inner()
}

/// Returns whether the input is a valid export. The two low bits of `variant` select the options.
pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let month = (variant & 1 != 0).then_some(FIRST_DAY);
    let options = Options { month, rates: Rates::new(), amortizes: variant & 2 != 0 };
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(input).expect("the temporary file is writable");
    let Ok(exports) = focus::read(&[file.path().to_owned()], &options) else { return false };

    // The command line sends the exports to a node as JSON, which has no infinite or undefined numbers.
    let sent = serde_json::to_string(&exports).expect("exports have only strings as keys");
    let received = serde_json::from_str::<Vec<Export>>(&sent);
    assert!(received.is_ok(), "{received:?}: {sent}");
    true
}
