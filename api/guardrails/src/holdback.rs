//! Scans a text that arrives in chunks. It holds back only the end that may still become part of a finding.

use std::sync::Arc;

use regex_automata::hybrid::dfa::Cache;
use regex_automata::util::start;
use regex_automata::{Anchored, hybrid::LazyStateID};

use crate::detect::CONTEXT_BYTES;
use crate::escapes;
use crate::scanner::{Finding, Scanner};

/// A longer run that could still become a finding is decided as if the text ended there.
const MAX_HELD_BYTES: usize = 64 << 10;

/// The state of one text.
pub(crate) struct Holdback {
    scanner: Arc<Scanner>,
    cache: Cache,
    /// Some context that was released, followed by what is held.
    buffer: String,
    released: usize,
    /// No candidate that is undecided starts before this.
    decided: usize,
    /// The automaton's state for a candidate at `decided`, the bytes that it has read up to, and its cache's generation.
    progress: Option<(LazyStateID, usize, usize)>,
    resume: Vec<usize>,
    /// The findings in the held text.
    findings: Vec<Finding>,
}

/// Text that is final.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Released {
    /// The text.
    pub(crate) text: String,
    /// Its findings.
    pub(crate) findings: Vec<Finding>,
}

impl Holdback {
    /// Starts a text.
    pub(crate) fn new(scanner: &Arc<Scanner>) -> Self {
        let (buffer, resume, findings) = Default::default();
        Self {
            scanner: Arc::clone(scanner),
            cache: scanner.prefixes.create_cache(),
            buffer,
            released: 0,
            decided: 0,
            progress: None,
            resume,
            findings,
        }
    }

    /// Adds a chunk.
    pub(crate) fn push(&mut self, chunk: &str) -> Released {
        self.buffer.push_str(chunk);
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

    /// Ends the text.
    pub(crate) fn finish(&mut self) -> Released {
        let from = std::mem::replace(&mut self.decided, self.buffer.len());
        self.release(from)
    }

    /// Whether more text could change what matches at `decided`.
    fn may_continue(&mut self) -> bool {
        let dfa = &self.scanner.prefixes;
        let bytes = self.buffer.as_bytes();
        let starts_word = bytes[self.decided].is_ascii_alphanumeric()
            && escapes::ending_in(&self.buffer, self.decided..self.decided + 1).next().is_some();
        let before = bytes[..self.decided].last().copied().filter(|_| !starts_word);
        let config = start::Config::new().anchored(Anchored::Yes).look_behind(before);
        let known = self.progress.filter(|(.., generation)| *generation == self.cache.clear_count());
        let first = known.map_or_else(
            || dfa.start_state(&mut self.cache, &config).map(|state| (state, self.decided)),
            |(state, at, _)| Ok((state, at)),
        );
        let Ok((mut state, from)) = first else { return true };
        for byte in &bytes[from..] {
            let Ok(next) = dfa.next_state(&mut self.cache, state, *byte) else { return true };
            if next.is_dead() {
                return false;
            }
            state = next;
        }
        self.progress = Some((state, bytes.len(), self.cache.clear_count()));
        true
    }

    /// Scans the candidates that were decided since `from`.
    fn release(&mut self, from: usize) -> Released {
        if from == self.decided {
            return Released::default();
        }
        self.findings.extend(self.scanner.scan_range(&self.buffer, from..self.decided, &mut self.resume));
        self.findings.sort_by_key(Finding::order);
        // A finding is released whole, and so are those that it overlaps.
        let end = self.findings.iter().rev().fold(self.decided, |end, finding| {
            if finding.range.end > end { end.min(finding.range.start) } else { end }
        });
        let count = self.findings.partition_point(|finding| finding.range.start < end);
        let mut findings: Vec<Finding> = self.findings.drain(..count).collect();
        shift(&mut findings, self.released);
        let text = self.buffer[self.released..end].to_owned();
        let dropped = self.buffer.floor_char_boundary(end.saturating_sub(CONTEXT_BYTES + escapes::MAX_BYTES));
        self.buffer.drain(..dropped);
        shift(&mut self.findings, dropped);
        self.released = end - dropped;
        self.decided -= dropped;
        for at in self.resume.iter_mut().chain(self.progress.as_mut().map(|(_, at, _)| at)) {
            *at = at.saturating_sub(dropped);
        }
        Released { text, findings }
    }
}

fn shift(findings: &mut [Finding], bytes: usize) {
    for Finding { range, .. } in findings {
        *range = range.start - bytes..range.end - bytes;
    }
}
