//! Scans a text that arrives in chunks. It holds back only the end that may still become part of a finding.
//!
//! A *finding* is a range of the text that a guardrail's rule matched, such as an e-mail address. The scanner's
//! `prefixes` DFA tells whether a text is the start of a possible match, called a *candidate*.

use std::sync::Arc;

use regex_automata::hybrid::dfa::Cache;
use regex_automata::util::start;
use regex_automata::{Anchored, hybrid::LazyStateID};

use crate::detect::CONTEXT_BYTES;
use crate::escapes;
use crate::scanner::{self, Finding, Scanner};
use crate::tables::{MAX_LINE_BYTES, Tables};

/// The max size of the held text. Above it, the held text is scanned and released as if no more were coming.
const MAX_HELD_BYTES: usize = 64 << 10;

/// Scans one chunked text with one scanner. Offsets count bytes of `buffer`.
///
/// ```text
/// buffer: │ context, already released │ held, but scanned │ may still become a finding │
///         0                           released            decided
/// ```
pub(crate) struct Holdback {
    scanner: Arc<Scanner>,
    /// The states of the scanner's lazy DFA.
    cache: Cache,
    /// The end of the released text, which detectors need as context, followed by the held text.
    buffer: String,
    /// The offset at which the held text starts.
    released: usize,
    /// More text cannot change a match that starts before this offset.
    decided: usize,
    /// How far the DFA has read the candidate that starts at `decided`.
    progress: Option<Progress>,
    /// For each pattern, the offset at which its next candidate may start.
    resume: Vec<usize>,
    /// The findings in the held text.
    findings: Vec<Finding>,
    tables: Tables,
    /// The last line, which has not ended yet. It stops growing once it is too long for a table.
    line: String,
}

/// A saved position of the DFA, which avoids reading a long candidate again for every chunk.
#[derive(Clone, Copy)]
struct Progress {
    state: LazyStateID,
    /// The offset of the next byte to read.
    offset: usize,
    /// The cache's clear count at that time. Clearing the cache invalidates `state`.
    cache_generation: usize,
}

/// Text whose findings can no longer change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Released {
    /// The text.
    pub(crate) text: String,
    /// The findings, with offsets from the start of `text`.
    pub(crate) findings: Vec<Finding>,
}

impl Holdback {
    /// Starts a text.
    pub(crate) fn new(scanner: &Arc<Scanner>) -> Self {
        Self {
            scanner: Arc::clone(scanner),
            cache: scanner.prefixes.create_cache(),
            buffer: String::new(),
            released: 0,
            decided: 0,
            progress: None,
            resume: Vec::new(),
            findings: Vec::new(),
            tables: Tables::default(),
            line: String::new(),
        }
    }

    /// Adds a chunk, and returns the text that no longer needs to be held.
    pub(crate) fn push(&mut self, chunk: &str) -> Released {
        for piece in chunk.split_inclusive('\n') {
            self.buffer.push_str(piece);
            if self.scanner.reads_tables() && self.line.len() <= MAX_LINE_BYTES {
                self.line.push_str(piece);
            }
            if piece.ends_with('\n') {
                self.end_line();
            }
        }

        // Advance to the first offset at which a match could still depend on text that has not arrived.
        let from = self.decided;
        while self.decided < self.buffer.len() && !self.may_continue() {
            self.decided = self.buffer.ceil_char_boundary(self.decided + 1);
            self.progress = None;
        }
        if self.buffer.len() - self.released > MAX_HELD_BYTES {
            self.decided = self.buffer.len();
            self.progress = None;
        }
        self.release(from)
    }

    /// Ends the text, and returns all that was held.
    pub(crate) fn finish(&mut self) -> Released {
        self.end_line();
        let from = self.decided;
        self.decided = self.buffer.len();
        self.release(from)
    }

    /// Reads the last line as a part of a table.
    fn end_line(&mut self) {
        if self.line.len() <= MAX_LINE_BYTES {
            // The start of a line may have been released, but then the line is no row.
            let start = self.buffer.len().saturating_sub(self.line.len());
            self.scanner.scan_line(&mut self.tables, &self.line, start, &mut self.findings);
        }
        self.line.clear();
    }

    /// Whether more text could change what matches at `decided`.
    fn may_continue(&mut self) -> bool {
        // Whenever the DFA gives up, the text is held, which is the safe choice.
        let Some(Progress { mut state, offset, .. }) = self.resume_or_start() else { return true };

        let dfa = &self.scanner.prefixes;
        for byte in &self.buffer.as_bytes()[offset..] {
            let Ok(next) = dfa.next_state(&mut self.cache, state, *byte) else { return true };
            if next.is_dead() {
                return false;
            }
            state = next;
        }

        self.progress =
            Some(Progress { state, offset: self.buffer.len(), cache_generation: self.cache.clear_count() });
        true
    }

    /// The saved progress if it is still valid, or else the start of the candidate at `decided`. Returns `None` if the
    /// DFA gives up.
    fn resume_or_start(&mut self) -> Option<Progress> {
        if let Some(progress) = self.progress
            && progress.cache_generation == self.cache.clear_count()
        {
            return Some(progress);
        }

        // A word starts after an escape such as `\n`, although the previous byte is a letter.
        let bytes = self.buffer.as_bytes();
        let follows_escape = bytes[self.decided].is_ascii_alphanumeric()
            && escapes::ending_in(&self.buffer, self.decided..self.decided + 1).next().is_some();
        let previous_byte = if follows_escape { None } else { bytes[..self.decided].last().copied() };

        let config = start::Config::new().anchored(Anchored::Yes).look_behind(previous_byte);
        let state = self.scanner.prefixes.start_state(&mut self.cache, &config).ok()?;
        Some(Progress { state, offset: self.decided, cache_generation: self.cache.clear_count() })
    }

    /// Scans the candidates that start between `from` and `decided`, and releases as much text as possible.
    fn release(&mut self, from: usize) -> Released {
        if self.released == self.decided {
            return Released::default();
        }
        if from < self.decided {
            self.findings.extend(self.scanner.scan_range(&self.buffer, from..self.decided, &mut self.resume));
        }
        scanner::sort(&mut self.findings);

        // A row is held until it ends, because only then are its columns known.
        let mut end = self.decided;
        if self.tables.is_open() && self.line.len() <= MAX_LINE_BYTES {
            end = end.min(self.buffer.len() - self.line.len());
        }

        // A finding is never split. If one reaches past `end`, then `end` moves back to its start. That may split an
        // earlier, overlapping finding, so the findings are visited from last to first.
        for finding in self.findings.iter().rev() {
            if finding.range.end > end {
                end = end.min(finding.range.start);
            }
        }

        let count = self.findings.partition_point(|finding| finding.range.start < end);
        let mut findings: Vec<Finding> = self.findings.drain(..count).collect();
        shift_left(&mut findings, self.released);
        let text = self.buffer[self.released..end].to_owned();

        self.released = end;
        self.discard_old_context();
        Released { text, findings }
    }

    /// Removes the released text that no detector needs as context, and adjusts all offsets.
    fn discard_old_context(&mut self) {
        // An escape sequence may start before the context, so its max length is kept as well.
        let context_start = self.released.saturating_sub(CONTEXT_BYTES + escapes::MAX_BYTES);
        let discarded = self.buffer.floor_char_boundary(context_start);
        self.buffer.drain(..discarded);

        shift_left(&mut self.findings, discarded);
        self.released -= discarded;
        self.decided -= discarded;
        for offset in &mut self.resume {
            *offset = offset.saturating_sub(discarded);
        }
        if let Some(progress) = &mut self.progress {
            progress.offset = progress.offset.saturating_sub(discarded);
        }
    }
}

fn shift_left(findings: &mut [Finding], bytes: usize) {
    for Finding { range, .. } in findings {
        *range = range.start - bytes..range.end - bytes;
    }
}
