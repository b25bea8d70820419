//! Recognizes tables in a text, line by line, so that a cell is scanned with its column's header as context.
//!
//! A bare `5552671` is a finding only in a *labelled* column: one whose header names a kind of value, such as `phone`.
//! Tables without such a column are ignored. A table is CSV, TSV, Markdown, the aligned output of a program, or a
//! *list*: a single column below a heading.

use std::ops::Range;

use crate::detect::{CONTEXT_BYTES, labels};
use crate::line_numbers;

/// A longer line is neither a header nor a row.
pub(crate) const MAX_LINE_BYTES: usize = 8 << 10;
/// How many consecutive lines with the wrong number of cells a table tolerates, since a quoted cell can span lines.
const MAX_MISFITS: usize = 3;
const MAX_HEADER_BYTES: usize = 1 << 10;
const MAX_HEADER_WORDS: usize = 4;
const DELIMITERS: [&str; 5] = ["\t", "|", ";", ",", ALIGNED];
/// The delimiter of columns that are aligned with spaces, and of a single column.
const ALIGNED: &str = "  ";

/// The state between lines: the header of the current table, if there is one.
#[derive(Default)]
pub(crate) struct Tables {
    header: Option<Header>,
    /// The number of consecutive lines that did not fit the header.
    misfits: usize,
}

struct Header {
    /// The name of each column, if it is labelled.
    labels: Vec<Option<String>>,
    delimiter: &'static str,
    has_line_numbers: bool,
}

impl Tables {
    /// Whether the next line may be a row.
    pub(crate) const fn is_open(&self) -> bool {
        self.header.is_some()
    }

    /// Reads a line. `scan` gets the header and the position of each labelled cell, and returns whether it has found a
    /// value there.
    pub(crate) fn read(&mut self, line: &str, scan: impl FnMut(&str, Range<usize>) -> bool) {
        let line = line.trim_end_matches(['\n', '\r']);
        if line.len() > MAX_LINE_BYTES {
            return;
        }
        let row = self.header.as_ref().map(|header| header.read_row(line, scan));
        if let Some(header) = self.new_header(line, row) {
            *self = Self { header: Some(header), misfits: 0 };
            return;
        }

        match row {
            Some(LineKind::Fits | LineKind::WithValue) => self.misfits = 0,
            Some(LineKind::Misfit) if self.misfits < MAX_MISFITS => self.misfits += 1,
            Some(LineKind::Misfit | LineKind::End) => self.header = None,
            Some(LineKind::Rule) | None => {}
        }
    }

    /// Returns `line` as a header if it starts a new table. `row` is what it would be in the current table, if any.
    fn new_header(&self, line: &str, row: Option<LineKind>) -> Option<Header> {
        if row == Some(LineKind::WithValue) {
            return None;
        }
        // What seemed to be the current header may have been a sentence before the real one.
        let header = Header::read(line)?;
        let is_ordinary_row = row == Some(LineKind::Fits) && self.misfits == 0 && header.delimiter != ALIGNED;
        if is_ordinary_row { None } else { Some(header) }
    }
}

/// What a line below a header is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LineKind {
    /// A labelled cell has a finding.
    WithValue,
    /// It has the right number of cells, but no finding.
    Fits,
    /// It has the wrong number of cells.
    Misfit,
    /// A horizontal line.
    Rule,
    /// An empty line, or a line of a list that has no finding.
    End,
}

impl Header {
    /// Returns `None` unless the line is a header with a labelled column. Nearly all lines fail at their first bytes.
    fn read(line: &str) -> Option<Self> {
        if line.len() > MAX_HEADER_BYTES || !has_only_names(line) || !labels::may_be_in(line) {
            return None;
        }
        let content = line_numbers::strip(line);
        let delimiter = DELIMITERS.into_iter().find(|one| content.contains(one)).unwrap_or(ALIGNED);

        let mut labels = Vec::new();
        for cell in cells(content, delimiter) {
            // The output of `grep` has a path before the first name. With a space, a colon is part of an assignment.
            let name = content[cell].trim_end_matches(':').rsplit(':').next().unwrap_or_default();
            if name.starts_with(' ') || name.split_whitespace().count() > MAX_HEADER_WORDS {
                return None;
            }
            let is_label = name.len() <= CONTEXT_BYTES && labels::is_label(name);
            labels.push(is_label.then(|| name.to_owned()));
        }
        let has_line_numbers = content.len() < line.len();
        labels.iter().any(Option::is_some).then_some(Self { labels, delimiter, has_line_numbers })
    }

    fn read_row(&self, line: &str, mut scan: impl FnMut(&str, Range<usize>) -> bool) -> LineKind {
        let content = if self.has_line_numbers { line_numbers::strip(line) } else { line };
        if content.trim().is_empty() {
            return LineKind::End;
        }
        if content.bytes().all(|byte| b"-=+|: ".contains(&byte)) {
            return LineKind::Rule;
        }

        let cells = cells(content, self.delimiter);
        // The output of pandas has an index column without a name.
        let has_index = self.delimiter == ALIGNED && cells.len() == self.labels.len() + 1;
        let cells = &cells[usize::from(has_index)..];
        let is_list = self.labels.len() == 1;
        let is_assignment = is_list && content.trim_end_matches('=').contains('=');
        if cells.len() != self.labels.len() || is_assignment {
            return if is_list { LineKind::End } else { LineKind::Misfit };
        }

        let offset = line.len() - content.len();
        let mut has_value = false;
        for (label, cell) in self.labels.iter().zip(cells) {
            if let Some(label) = label {
                has_value |= scan(label, offset + cell.start..offset + cell.end);
            }
        }
        match (has_value, is_list) {
            (true, _) => LineKind::WithValue,
            (false, true) => LineKind::End,
            (false, false) => LineKind::Fits,
        }
    }
}

/// Whether a keyword such as `pass` may be in a table's header. `rest` is the text after the keyword. Its word must end
/// at a line break, or at a delimiter that only further names follow.
pub(crate) fn may_end_header_name(rest: &str) -> bool {
    let after_word =
        rest[..rest.floor_char_boundary(MAX_HEADER_BYTES)].trim_start_matches(char::is_alphabetic);
    let after_name = after_word.trim_start_matches(['"', '*']);
    let is_last = after_name.starts_with(['\n', '\r']);
    let is_followed =
        ["\t", "|", " |", ";", ",", ALIGNED].iter().any(|delimiter| after_name.starts_with(delimiter));
    if !is_followed {
        return is_last;
    }
    after_name.split_once('\n').is_some_and(|(line, _)| has_only_names(line.trim_end_matches('\r')))
}

/// Whether the line has nothing but what names and delimiters consist of. Most lines of a program have more.
fn has_only_names(line: &str) -> bool {
    let bytes = line.as_bytes();
    if bytes.last().is_none_or(|last| b";,{}".contains(last)) {
        return false;
    }
    let mut previous = b' ';
    bytes.iter().all(|&byte| {
        let is_call = byte == b'(' && previous != b' ';
        previous = byte;
        !is_call && !matches!(byte, b'=' | b'{' | b'}' | b'[' | b'<' | b'>' | b'`' | b'\\' | b'@' | b'!')
    })
}

/// The position of each cell, without the spaces and quotes around it.
fn cells(line: &str, delimiter: &str) -> Vec<Range<usize>> {
    let mut all = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    // The offset up to which quotes have been counted.
    let mut counted = 0;
    for (end, _) in line.match_indices(delimiter).chain([(line.len(), "")]) {
        is_quoted ^= line[counted..end].matches('"').count() % 2 == 1;
        counted = end;
        let starts_with_quote = line[start..end].trim_start_matches(' ').starts_with('"');
        // A delimiter within quotes does not end the cell.
        if is_quoted && starts_with_quote && end < line.len() {
            continue;
        }

        let from_content = line[start..end].trim_start_matches([' ', '"', '`']);
        let content = from_content.trim_end_matches([' ', '"', '`']);
        if delimiter != ALIGNED || !content.is_empty() {
            let content_start = end - from_content.len();
            all.push(content_start..content_start + content.len());
        }
        start = end + delimiter.len();
        is_quoted = false;
    }
    all
}
