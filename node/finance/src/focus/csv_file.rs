//! Reads a CSV file in UTF-8 or UTF-16, whose fields are separated by commas, semicolons, tabs or bars.

use std::borrow::Cow;
use std::io::{BufRead, BufReader, Read};

use csv::{ByteRecord, ReaderBuilder};
use encoding_rs_io::DecodeReaderBytesBuilder;

use super::columns::{self, Record};
use super::numbers::Decimals;
use super::sums::Sums;
use super::total_rows::{RowKind, Totals};

const SEPARATORS: [u8; 4] = *b"|\t;,";
/// A longer row probably has a quote that is never closed.
const MAX_ROW_BYTES: u64 = 1 << 20;
/// The header may follow this many lines, such as a title.
const MAX_TITLE_LINES: u64 = 50;

/// Adds the rows of a file to `sums`.
pub(super) fn read(input: impl Read, sums: &mut Sums<'_>) -> Result<(), String> {
    let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
    let mut input = BufReader::new(decoded).take(MAX_ROW_BYTES);

    let Some(Header { line: header_line, skipped }) = find_header(&mut input)? else {
        return Ok(()); // The file is empty.
    };
    let separator = separator_of(&header_line);
    // With another separator than the comma, the file may have decimal commas. That is learned from its numbers.
    let mut decimals = if separator == b',' { Decimals::LIKELY_POINT } else { Decimals::default() };
    let mut reader =
        ReaderBuilder::new().delimiter(separator).flexible(true).from_reader(header_line.chain(input));

    let header = reader.byte_headers().map_err(|error| error.to_string())?.clone();
    let names: Vec<_> = header.iter().map(String::from_utf8_lossy).collect();
    // For each column that is needed, its index in this file, or `None` if the file lacks it.
    let positions = sums.positions(&names.iter().map(|name| &**name).collect::<Vec<_>>())?;

    let mut totals = Totals::default();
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

        let cell = |position: Option<usize>| position.and_then(|index| row.get(index)).unwrap_or_default();
        let values = positions.map(|position| plain_text(cell(position)));
        let record = Record(values.each_ref().map(|value| &**value));
        match totals.classify(&record, row.iter().map(String::from_utf8_lossy), decimals) {
            RowKind::Charge if row.len() == header.len() => {
                sums.add(&record, &mut decimals).map_err(at_row)?;
            }
            RowKind::Charge => {
                return Err(at_row(format!(
                    "expected {} fields, as in the header, got {}",
                    header.len(),
                    row.len()
                )));
            }
            RowKind::Total => {}
            RowKind::Other(remark) => sums.note(at_row(remark)),
        }
    }
    if decimals.has_guessed() { sums.note_guessed_separator() } else { Ok(()) }
}

/// Undoes the non-breaking spaces and the dashes that office programs put in, because descriptions are split at ` - `.
fn plain_text(cell: &[u8]) -> Cow<'_, str> {
    let text = String::from_utf8_lossy(cell);
    if text.is_ascii() { text } else { text.replace('\u{a0}', " ").replace('\u{2013}', "-").into() }
}

struct Header {
    line: Vec<u8>,
    /// The number of lines before it.
    skipped: u64,
}

/// Skips the lines before the header, such as a title or Excel's `sep=;`. If no line looks like the header, returns the
/// first, so that the error can name the columns that it lacks. `None` if the file is empty.
fn find_header(input: &mut impl BufRead) -> Result<Option<Header>, String> {
    let mut first = None;
    let mut titles = 0;
    for skipped in 0.. {
        let mut line = Vec::new();
        let bytes_read = input.read_until(b'\n', &mut line).map_err(|error| error.to_string())?;
        if bytes_read == 0 || titles > MAX_TITLE_LINES {
            break;
        }
        if line.trim_ascii().is_empty() || line.starts_with(b"sep=") {
            continue;
        }
        let text = String::from_utf8_lossy(&line).replace('"', "");
        let names: Vec<&str> = text.split([char::from(separator_of(&line)), '\r']).collect();
        // The header must have two known columns, because a title may name one by chance.
        if columns::positions(&names).iter().flatten().count() > 1 {
            return Ok(Some(Header { line, skipped }));
        }
        first.get_or_insert(Header { line, skipped });
        titles += 1;
    }
    Ok(first)
}

/// The separator that occurs most often.
fn separator_of(header: &[u8]) -> u8 {
    let count = |separator: &u8| header.split(|byte| byte == separator).count();
    SEPARATORS.into_iter().max_by_key(count).unwrap_or(b',')
}
