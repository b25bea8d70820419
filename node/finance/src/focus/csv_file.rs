//! Reads a CSV file in UTF-8 or UTF-16, whose fields are separated by commas, semicolons, tabs or bars.

use std::borrow::Cow;
use std::io::{BufRead as _, BufReader, Read};

use csv::{ByteRecord, ReaderBuilder};
use encoding_rs_io::DecodeReaderBytesBuilder;

use super::values::Decimals;
use super::{Record, Sums};

const SEPARATORS: [u8; 4] = *b"|\t;,";
/// A longer row probably has a quote that is never closed.
const MAX_ROW_BYTES: u64 = 1 << 20;

/// Adds the rows of a file to `sums`.
pub(super) fn read(input: impl Read, sums: &mut Sums) -> Result<(), String> {
    let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
    let mut input = BufReader::new(decoded).take(MAX_ROW_BYTES);

    let mut header_line = Vec::new();
    let mut skipped = 0;
    // Excel reads, and some programs write, a first line such as `sep=;`.
    while header_line.trim_ascii().is_empty() || header_line.starts_with(b"sep=") {
        // Count the line that is being skipped. In the first round, none has been read yet.
        skipped += u64::from(!header_line.is_empty());
        header_line.clear();
        if input.read_until(b'\n', &mut header_line).map_err(|error| error.to_string())? == 0 {
            return Ok(()); // A part without rows.
        }
    }

    // The separator is the one that occurs most often in the header.
    let separator = SEPARATORS
        .into_iter()
        .max_by_key(|separator| header_line.split(|byte| byte == separator).count())
        .unwrap_or(b',');
    // With another separator than the comma, the file may have decimal commas. That is learned from its numbers.
    let mut decimals = if separator == b',' { Decimals::POINT } else { Decimals::default() };
    let mut reader =
        ReaderBuilder::new().delimiter(separator).flexible(true).from_reader(header_line.chain(input));

    let header = reader.byte_headers().map_err(|error| error.to_string())?.clone();
    let names: Vec<_> = header.iter().map(String::from_utf8_lossy).collect();
    // For each column that is needed, its index in this file, or `None` if the file lacks it.
    let positions = sums.positions(&names.iter().map(|name| &**name).collect::<Vec<_>>())?;

    let mut row = ByteRecord::new();
    // Rows are numbered as in a spreadsheet: from 1, including the skipped lines and the header.
    for number in skipped + 2.. {
        let at_row = |error: String| format!("row {number}: {error}");

        // The limit applies to each row anew. The reader's input is the header line chained with the rest of the file,
        // which has the limit.
        let (_, limited) = reader.get_mut().get_mut();
        limited.set_limit(MAX_ROW_BYTES);
        let has_row = reader.read_byte_record(&mut row).map_err(|error| at_row(error.to_string()))?;
        let (_, limited) = reader.get_ref().get_ref();
        if limited.limit() == 0 {
            return Err(at_row("the row is longer than 1 MiB; is a quote not closed?".to_owned()));
        }
        if !has_row {
            break;
        }

        // Files that were concatenated repeat the header. Its first field is not compared, so a byte order mark there
        // does not matter.
        let is_header = row.iter().skip(1).eq(header.iter().skip(1));
        if is_header || row.as_slice().trim_ascii().is_empty() {
            continue;
        }
        if row.len() != header.len() {
            let message = format!("expected {} fields, as in the header, got {}", header.len(), row.len());
            return Err(at_row(message));
        }

        let text =
            |bytes| std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed);
        let values = positions.map(|position| position.map_or(Cow::Borrowed(""), |index| text(&row[index])));
        sums.add(&Record(values.each_ref().map(|value| &**value)), &mut decimals).map_err(at_row)?;
    }
    Ok(())
}
