//! Parses server-sent events (WHATWG HTML standard, section 9.2.6, "Interpreting an event stream").
//!
//! A *block* is the lines of one event, up to and including its blank line.
//!
//! Chunks can end anywhere. An event within one chunk is parsed in place, and an event that spans chunks is copied, up
//! to a limit. A comment line at the start of a block is returned on its own, so that heartbeats are not delayed until
//! the next event.

use std::borrow::Cow;

use bytes::Bytes;
use memchr::memchr2;

use crate::error::Malformed;

/// The max size of an event. One event can hold a whole response with its images, so this equals the response size
/// limit.
pub(crate) const EVENT_LIMIT_BYTES: usize = 64 * 1024 * 1024;

/// Buffer capacity retained between events, so that one large event does not hold memory for the rest of the stream.
const RETAINED_CAPACITY_BYTES: usize = 16 * 1024;

/// A parsed [`Block`]. Blocks without data, such as comments, are also returned, so that the caller knows where each
/// block ends.
#[derive(Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The `event` field, if one was given and is UTF-8.
    pub name: Option<&'a str>,
    /// The `data` lines, joined by line feeds.
    pub data: Cow<'a, [u8]>,
}

/// The bytes of one event or comment. A stream's blocks and [`Splitter::pending`] add up to exactly the stream.
#[derive(Clone, Copy, Debug)]
pub struct Block<'a> {
    /// The lines, with their line endings and the final blank line.
    pub raw: &'a [u8],
    /// Only the first block may start with a byte order mark.
    is_first: bool,
}

impl<'a> Block<'a> {
    /// Parses the lines.
    pub fn event(self) -> Event<'a> {
        parse_block(self.raw, self.is_first)
    }
}

/// Parses one block whose position in the stream is unknown, so a byte order mark is accepted.
pub fn parse(raw: &[u8]) -> Event<'_> {
    parse_block(raw, true)
}

/// Rewrites the block `raw` with new data. Its other fields are kept.
pub fn with_data(raw: &[u8], data: &[u8]) -> Bytes {
    let is_line_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let raw = raw.strip_prefix(BYTE_ORDER_MARK).unwrap_or(raw);

    let mut block = Vec::new();
    for line in raw.split(is_line_end) {
        if !line.is_empty() && !line.starts_with(b"data") {
            block.extend_from_slice(line);
            block.push(b'\n');
        }
    }
    for line in data.split(is_line_end) {
        block.extend_from_slice(b"data: ");
        block.extend_from_slice(line);
        block.push(b'\n');
    }
    block.push(b'\n');
    Bytes::from(block)
}

/// Splits a stream into events.
#[derive(Debug, Default)]
pub struct Splitter {
    scan: Scan,
    /// The start of an incomplete event.
    pending: Vec<u8>,
    /// `pending` was completed and returned as a block. The caller borrows it, so only the next call clears it.
    consumed: bool,
    /// A block has been returned.
    has_started: bool,
}

impl Splitter {
    /// A splitter at the start of a stream.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the next event in `chunk` from offset `at`, and advances `at` past it. At the end of the chunk, buffers
    /// any partial event and returns `None`. Fails if an event exceeds 64 MiB.
    pub fn next<'a>(&'a mut self, chunk: &'a [u8], at: &mut usize) -> Result<Option<Event<'a>>, Malformed> {
        Ok(self.next_block(chunk, at)?.map(Block::event))
    }

    /// Like `next`, but returns the event unparsed.
    pub fn next_block<'a>(
        &'a mut self,
        chunk: &'a [u8],
        at: &mut usize,
    ) -> Result<Option<Block<'a>>, Malformed> {
        if self.consumed {
            self.consumed = false;
            self.pending.clear();
            self.pending.shrink_to(RETAINED_CAPACITY_BYTES);
        }

        let start = *at;
        let is_complete = self.scan.block_end(chunk, at);
        let part = &chunk[start..*at];
        // Only a block that spans chunks is copied.
        if !self.pending.is_empty() || !is_complete {
            self.buffer_partial(part)?;
        }
        if !is_complete {
            return Ok(None);
        }

        let is_first = !self.has_started;
        self.has_started = true;
        if self.pending.is_empty() {
            return Ok(Some(Block { raw: part, is_first }));
        }
        self.consumed = true;
        Ok(Some(Block { raw: &self.pending, is_first }))
    }

    /// The offset of the first block in a new chunk: 1 if the chunk starts with the LF of a CRLF that ended the
    /// previous block, otherwise 0.
    pub(crate) fn block_start(&mut self, chunk: &[u8]) -> usize {
        let is_split_crlf =
            self.scan.after_carriage_return && self.is_between_blocks() && chunk.first() == Some(&b'\n');
        if is_split_crlf {
            self.scan.after_carriage_return = false;
        }
        usize::from(is_split_crlf)
    }

    /// Whether no partial block is buffered.
    pub(crate) fn is_between_blocks(&self) -> bool {
        self.consumed || self.pending.is_empty()
    }

    /// Returns the unterminated last event at the end of the stream. The standard discards it, but some servers omit
    /// the final blank line.
    pub fn rest(&self) -> Option<Event<'_>> {
        if self.is_between_blocks() {
            return None;
        }
        Some(parse_block(&self.pending, !self.has_started))
    }

    /// The bytes after the last complete block.
    pub fn pending(&self) -> &[u8] {
        if self.consumed { &[] } else { &self.pending }
    }

    fn buffer_partial(&mut self, part: &[u8]) -> Result<(), Malformed> {
        let length = self.pending.len() + part.len();
        if length > EVENT_LIMIT_BYTES {
            return Err(Malformed::new(format!(
                "the upstream sent an event of at least {length} bytes; the limit is {EVENT_LIMIT_BYTES}"
            )));
        }
        self.pending.extend_from_slice(part);
        Ok(())
    }
}

/// The scanner's position within the current line and block.
#[derive(Debug, Default)]
struct Scan {
    line: Line,
    /// The block already has a complete line.
    in_block: bool,
    /// The last byte was a CR, so a following LF is part of the same line ending.
    after_carriage_return: bool,
}

/// The kind of the current line, which its first byte decides. It is `Empty` until a byte of content is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Line {
    #[default]
    Empty,
    Comment,
    Field,
}

impl Scan {
    /// Advances `at` past the end of the block and returns true, or to the end of the chunk and returns false.
    fn block_end(&mut self, chunk: &[u8], at: &mut usize) -> bool {
        while let Some(&byte) = chunk.get(*at) {
            // A CRLF can be split between two chunks.
            let follows_carriage_return = std::mem::take(&mut self.after_carriage_return);
            if follows_carriage_return && byte == b'\n' {
                *at += 1;
                continue;
            }
            if self.line == Line::Empty {
                self.line = match byte {
                    b'\n' | b'\r' => Line::Empty,
                    b':' => Line::Comment,
                    _ => Line::Field,
                };
            }
            let Some(length) = memchr2(b'\n', b'\r', &chunk[*at..]) else {
                *at = chunk.len();
                return false;
            };
            *at += length + 1;
            if chunk[*at - 1] == b'\r' {
                match chunk.get(*at) {
                    Some(b'\n') => *at += 1,
                    Some(_) => {}
                    None => self.after_carriage_return = true,
                }
            }

            // A blank line ends a block. A comment that no field precedes is a block by itself.
            let is_block_end = match std::mem::take(&mut self.line) {
                Line::Empty => true,
                Line::Comment => !self.in_block,
                Line::Field => false,
            };
            self.in_block = !is_block_end;
            if is_block_end {
                return true;
            }
        }
        false
    }
}

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Parses a block of lines. Only the stream's first block can have a byte order mark.
fn parse_block(mut lines: &[u8], may_be_first: bool) -> Event<'_> {
    if may_be_first {
        lines = lines.strip_prefix(BYTE_ORDER_MARK).unwrap_or(lines);
    }
    let mut name = None;
    let mut data: Option<Cow<'_, [u8]>> = None;
    while !lines.is_empty() {
        let end = memchr2(b'\n', b'\r', lines).unwrap_or(lines.len());
        let (field, value) = field(&lines[..end]);
        match field {
            b"data" => match &mut data {
                None => data = Some(Cow::Borrowed(value)),
                Some(data) => {
                    let data = data.to_mut();
                    data.push(b'\n');
                    data.extend_from_slice(value);
                }
            },
            b"event" => {
                name = std::str::from_utf8(value).ok().filter(|name| !name.is_empty());
            }
            _ => {}
        }
        // The LF of a CRLF is read as an extra empty line, which is ignored.
        lines = lines.get(end + 1..).unwrap_or_default();
    }
    Event { name, data: data.unwrap_or_default() }
}

/// Splits a line into field name and value. The name is empty for a comment.
pub(crate) fn field(line: &[u8]) -> (&[u8], &[u8]) {
    let Some(colon) = memchr::memchr(b':', line) else { return (line, b"") };
    let value = &line[colon + 1..];
    (&line[..colon], value.strip_prefix(b" ").unwrap_or(value))
}

#[cfg(test)]
#[path = "sse_test.rs"]
mod tests;
