//! Reads a CSV file of users, as spreadsheets save it, for the import in [`super::users`].
//!
//! The encoding, the separator and the columns are detected. The table may follow some title lines. It has either a
//! header that names the user's column, or no header and rows of the form `address[,team]`. One bad row refuses the
//! whole file.

use std::collections::HashMap;

use csv::{ReaderBuilder, StringRecord};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use tollgate_admin_types::teams::MAX_USER_FILE_BYTES;

use crate::names::{self, NameError};

const MAX_USERS: usize = 10_000;
/// The header may follow this many lines, such as a title.
const MAX_TITLE_LINES: usize = 50;
/// The number of bad rows that an error names.
const MAX_NAMED_ROWS: usize = 20;
const SEPARATORS: [u8; 4] = *b",;\t|";

/// The headings of each column, in lower case and with only their letters.
const ADDRESS_HEADINGS: [&str; 6] =
    ["email", "emailaddress", "mail", "useremail", "primaryemail", "userprincipalname"];
const USER_HEADINGS: [&str; 3] = ["user", "username", "userid"];
const TEAM_HEADINGS: [&str; 3] = ["team", "teamname", "teams"];

/// The users of a file, each once.
#[derive(Debug, Default)]
pub(super) struct UserFile {
    pub(super) rows: Vec<UserRow>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct UserRow {
    /// The line number in the file, from 1.
    pub(super) line: u64,
    pub(super) user: String,
    pub(super) team: Option<String>,
}

/// Why a file is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("the file is larger than 4 MiB")]
    TooLarge,
    #[error("the file has more than {MAX_USERS} users; split it")]
    TooMany,
    #[error("the file is a workbook or an archive; save it as CSV")]
    NotText,
    #[error("expected a header with the column `email` or `user`, and optionally `team`")]
    NoHeader,
    #[error("the header has two columns `{0}`")]
    RepeatedColumn(String),
    #[error("the file has no users")]
    NoUsers,
    #[error("line {0}: a quote is not closed")]
    OpenQuote(u64),
    #[error("{}", describe(.0))]
    Rows(Vec<BadRow>),
}

#[derive(Debug)]
pub(super) struct BadRow {
    pub(super) line: u64,
    pub(super) reason: String,
}

/// Where the values are in a file.
struct Layout {
    separator: u8,
    /// The first row. It is a user's if the file has no header.
    first: StringRecord,
    has_header: bool,
    /// The index of the column with the user.
    user: usize,
    /// Whether the column of the user must hold e-mail addresses.
    is_address: bool,
    /// The index of the column with the team.
    team: Option<usize>,
}

/// Collects the rows of a file, and keeps the first of each user.
struct Collector {
    file: UserFile,
    bad_rows: Vec<BadRow>,
    /// The position in `file.rows` of each user.
    positions: HashMap<String, usize>,
}

/// Reads a file in UTF-8, UTF-16 or Windows-1252, whose fields are separated by commas, semicolons, tabs or bars.
pub(super) fn read(bytes: &[u8]) -> Result<UserFile, FileError> {
    let mut file = UserFile::default();
    let text = decode(bytes, &mut file.warnings)?.replace("\r\n", "\n").replace('\r', "\n");
    let (start, layout) = find_layout(&text)?;
    layout.check_columns(&mut file.warnings)?;

    let (titles, table) = text.split_at(start);
    let mut collector = Collector { file, bad_rows: Vec::new(), positions: HashMap::new() };
    let mut next_line = 1 + line_breaks(titles);
    for (index, (raw, record)) in records(table, layout.separator).enumerate() {
        // The raw text of a record starts with the empty lines that the CSV reader skipped.
        let empty_lines = raw.bytes().take_while(|byte| *byte == b'\n').count();
        let line = next_line + empty_lines as u64;
        next_line += line_breaks(raw);
        // An open quote takes all later rows into its field.
        if record.as_slice().contains('\n') && raw.matches('"').count() % 2 == 1 {
            return Err(FileError::OpenQuote(line));
        }
        // Files that were joined repeat the header.
        let is_header = layout.has_header && (index == 0 || Layout::is_heading(&record, layout.user));
        if is_header || record.iter().all(|cell| names::clean(cell).is_empty()) {
            continue;
        }

        match layout.row(line, &record) {
            Ok(row) => collector.add(row),
            Err(bad) => collector.bad_rows.push(bad),
        }
        if collector.file.rows.len() > MAX_USERS {
            return Err(FileError::TooMany);
        }
    }

    let Collector { file, bad_rows, .. } = collector;
    if !bad_rows.is_empty() {
        return Err(FileError::Rows(bad_rows));
    }
    if file.rows.is_empty() { Err(FileError::NoUsers) } else { Ok(file) }
}

impl UserRow {
    /// The error if an earlier row of the same user has another team.
    pub(super) fn contradicts(&self, earlier: &Self) -> Option<BadRow> {
        if earlier.team == self.team {
            return None;
        }
        let reason = format!("line {} has {} in another team", earlier.line, self.user);
        Some(BadRow { line: self.line, reason })
    }
}

impl Collector {
    /// Adds a new user. A repeated user is a warning, or a bad row if the team differs.
    fn add(&mut self, row: UserRow) {
        let Some(&position) = self.positions.get(&row.user) else {
            self.positions.insert(row.user.clone(), self.file.rows.len());
            self.file.rows.push(row);
            return;
        };
        let earlier = &self.file.rows[position];
        if let Some(bad) = row.contradicts(earlier) {
            self.bad_rows.push(bad);
        } else if self.file.warnings.len() < MAX_NAMED_ROWS {
            self.file.warnings.push(format!("line {} repeats line {}", row.line, earlier.line));
        }
    }
}

/// Detects the encoding, and decodes the file.
fn decode(bytes: &[u8], warnings: &mut Vec<String>) -> Result<String, FileError> {
    if bytes.len() > MAX_USER_FILE_BYTES {
        return Err(FileError::TooLarge);
    }
    let encoding = match bytes {
        // The signatures of ZIP (xlsx and ods), of xls and of gzip.
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] | [0x1f, 0x8b, ..] => {
            return Err(FileError::NotText);
        }
        _ if let Some((marked, _)) = Encoding::for_bom(bytes) => marked,
        // Without a byte order mark, UTF-16 shows in the zero byte of its first ASCII character.
        [_, 0, ..] => UTF_16LE,
        [0, ..] => UTF_16BE,
        _ if str::from_utf8(bytes).is_ok() => UTF_8,
        _ => {
            warnings
                .push("the file is not Unicode, and was read as Windows-1252; check the names".to_owned());
            WINDOWS_1252
        }
    };
    Ok(encoding.decode_with_bom_removal(bytes).0.into_owned())
}

/// Finds the header, or else the first row of a plain list of addresses. Returns it with its offset in `text`.
fn find_layout(text: &str) -> Result<(usize, Layout), FileError> {
    let mut start = 0;
    for line in text.split_inclusive('\n').take(MAX_TITLE_LINES) {
        let splits = SEPARATORS
            .into_iter()
            .filter_map(|separator| Some((separator, records(line, separator).next()?.1)));
        // The separator that gives the most fields. Of equals, the earliest in `SEPARATORS` wins.
        let best = splits.rev().max_by_key(|(_, record)| record.len());
        if let Some(layout) = best.and_then(|(separator, record)| Layout::of(separator, record)) {
            return Ok((start, layout));
        }
        // This line is skipped as a title. If it has an address and no header follows, that could lose a user.
        if line.contains('@') && !text[start..].lines().take(MAX_TITLE_LINES).any(is_header_line) {
            break;
        }
        start += line.len();
    }
    Err(FileError::NoHeader)
}

fn is_header_line(line: &str) -> bool {
    line.split(SEPARATORS.map(char::from)).any(|cell| ADDRESS_HEADINGS.contains(&heading(cell).as_str()))
}

/// Splits a text into records, each with the text that it was read from.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (&str, StringRecord)> {
    let mut reader = ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let mut start = 0;
    std::iter::from_fn(move || {
        let mut record = StringRecord::new();
        // Valid UTF-8 in memory, with rows of any length, gives no error.
        if !reader.read_record(&mut record).ok()? {
            return None;
        }
        let end = usize::try_from(reader.position().byte()).ok()?;
        let written = text.get(start..end)?;
        start = end;
        Some((written, record))
    })
}

fn line_breaks(text: &str) -> u64 {
    text.matches('\n').count() as u64
}

/// Normalizes a cell for comparison with the known headings: `E-Mail` becomes `email`. An `@` stays, so that an address
/// never matches.
fn heading(cell: &str) -> String {
    cell.to_lowercase().replace(|letter: char| !letter.is_alphanumeric() && letter != '@', "")
}

impl Layout {
    /// The layout that `first` implies, if it is a header or starts with an address.
    fn of(separator: u8, first: StringRecord) -> Option<Self> {
        let position =
            |headings: &[&str]| first.iter().position(|cell| headings.contains(&heading(cell).as_str()));
        let address = position(&ADDRESS_HEADINGS);
        let team = position(&TEAM_HEADINGS);
        let starts_with_address = names::address(first.get(0)?).is_ok();
        if starts_with_address && first.len() <= 2 {
            return Some(Self {
                separator,
                first,
                has_header: false,
                user: 0,
                is_address: true,
                team: Some(1),
            });
        }
        let user = address.or(position(&USER_HEADINGS))?;
        Some(Self { separator, first, has_header: true, user, is_address: address.is_some(), team })
    }

    fn is_heading(record: &StringRecord, column: usize) -> bool {
        let cell = heading(record.get(column).unwrap_or_default());
        ADDRESS_HEADINGS.contains(&cell.as_str()) || USER_HEADINGS.contains(&cell.as_str())
    }

    /// Warns about the columns that are not read. Fails if one that is read occurs twice.
    fn check_columns(&self, warnings: &mut Vec<String>) -> Result<(), FileError> {
        if !self.has_header {
            return Ok(());
        }
        let used: Vec<usize> = [self.user].into_iter().chain(self.team).collect();
        let mut ignored = Vec::new();
        for (_, cell) in self.first.iter().enumerate().filter(|(column, _)| !used.contains(column)) {
            if used.iter().any(|column| heading(&self.first[*column]) == heading(cell)) {
                return Err(FileError::RepeatedColumn(names::clean(cell)));
            }
            if !cell.trim().is_empty() && ignored.len() < MAX_NAMED_ROWS {
                ignored.push(names::clean(cell));
            }
        }
        if !ignored.is_empty() {
            warnings.push(format!("these columns are ignored: {}", ignored.join(", ")));
        }
        Ok(())
    }

    fn row(&self, line: u64, record: &StringRecord) -> Result<UserRow, BadRow> {
        let width = if self.has_header { self.first.len() } else { 2 };
        // A separator within a field without quotes moves the later fields.
        if record.iter().skip(width).any(|cell| !cell.trim().is_empty()) {
            return Err(BadRow { line, reason: format!("expected {width} fields, got {}", record.len()) });
        }

        let invalid = |column: &str, error: NameError| BadRow { line, reason: format!("{column}: {error}") };
        // In `a, "b"`, the space makes the CSV reader keep the quotes, so they are removed here.
        let cell = |column: usize| {
            let text = record.get(column).unwrap_or_default().trim();
            text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
        };
        let user =
            if self.is_address { names::address(cell(self.user)) } else { names::user(cell(self.user)) };
        let user = user.map_err(|error| invalid("user", error))?;
        let team = match self.team.map(|column| names::team(cell(column))) {
            None | Some(Err(NameError::Empty)) => None,
            Some(team) => Some(team.map_err(|error| invalid("team", error))?),
        };
        Ok(UserRow { line, user, team })
    }
}

fn describe(rows: &[BadRow]) -> String {
    let named =
        rows.iter().take(MAX_NAMED_ROWS).map(|BadRow { line, reason }| format!("line {line}: {reason}"));
    let mut lines: Vec<String> = named.collect();
    if rows.len() > MAX_NAMED_ROWS {
        lines.push(format!("and {} more lines", rows.len() - MAX_NAMED_ROWS));
    }
    lines.join("\n")
}

#[cfg(test)]
#[path = "user_file_test.rs"]
mod tests;
