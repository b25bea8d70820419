//! One text of a stream: collects its fragments, tells which part is final, and rewrites the fragments of that part.
//!
//! Offsets count from the start of the text. *Raw* ones are before the escapes of tool arguments are undone.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use tollgate_api_types::spans::deltas::TextKind;
use tollgate_api_types::spans::{Replacement, escaped};

use crate::holdback::{Holdback, Released};
use crate::masks::Masks;
use crate::scanner::{Finding, Scanner};

/// The state of one text.
pub struct StreamedText {
    /// Each scanner's holdback, the index of its first rule, and how far it has decided.
    scans: Vec<(Holdback, usize, usize)>,
    /// What is not final yet, and its offset.
    pending: String,
    start: usize,
    findings: Vec<Finding>,
    /// Set for tool arguments, and for other text that starts like a JSON object.
    json: Option<Unescaper>,
    is_complete: bool,
    /// The replacements in the final part that later fragments still need, at raw offsets.
    edits: VecDeque<Replacement>,
    /// The raw size of the fragments that were taken back.
    taken: usize,
}

#[derive(Default)]
struct Unescaper {
    /// For each pending byte, its raw offset and its place.
    marks: VecDeque<(usize, Place)>,
    /// The raw size of what was decoded.
    decoded: usize,
    /// An escape whose end has not arrived.
    escape: String,
    is_in_string: bool,
    /// Whether the text may be no JSON after all.
    is_guess: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    String,
    Quote,
    Outside,
}

impl StreamedText {
    /// Each scanner comes with the number that is added to its rules' indexes.
    pub fn new<'s>(kind: TextKind, scanners: impl Iterator<Item = (&'s Arc<Scanner>, usize)>) -> Self {
        Self {
            scans: scanners.map(|(scanner, first_rule)| (Holdback::new(scanner), first_rule, 0)).collect(),
            pending: String::new(),
            start: 0,
            findings: Vec::new(),
            json: (kind == TextKind::Arguments).then(Unescaper::default),
            is_complete: false,
            edits: VecDeque::new(),
            taken: 0,
        }
    }

    /// Adds a fragment.
    pub fn push(&mut self, fragment: &str) {
        if self.start == 0 && self.pending.is_empty() && fragment.trim_start().starts_with('{') {
            self.json.get_or_insert_with(|| Unescaper { is_guess: true, ..Unescaper::default() });
        }
        let decoded = self.json.as_mut().map(|json| json.push(fragment));
        let text = decoded.as_deref().unwrap_or(fragment);
        self.pending.push_str(text);
        self.scan(|holdback| holdback.push(text));
    }

    /// Ends the text.
    pub fn complete(&mut self) {
        if let Some(json) = &mut self.json {
            json.decoded += std::mem::take(&mut json.escape).len();
        }
        self.is_complete = true;
        self.scan(Holdback::finish);
    }

    /// The pending text that the scanners have decided, and its findings.
    pub fn decided(&self) -> (&str, Vec<Finding>) {
        let decided = self.scans.iter().map(|(.., decided)| decided - self.start).min();
        let text = &self.pending[..decided.unwrap_or(self.pending.len())];
        let within = |finding: &Finding| {
            let range = finding.range.start - self.start..finding.range.end - self.start;
            (range.start < text.len()).then(|| Finding { range, ..finding.clone() })
        };
        (text, self.findings.iter().filter_map(within).collect())
    }

    /// Adds a finding in the pending text.
    pub fn add(&mut self, finding: Finding) {
        let range = self.start + finding.range.start..self.start + finding.range.end;
        self.findings.push(Finding { range, ..finding });
    }

    /// Makes up to `max_bytes` of the decided text final, without splitting a finding or a placeholder. Pass its
    /// replacements to [`StreamedText::replace`].
    pub fn next_final(&self, max_bytes: usize, masks: &Masks) -> (&str, Vec<Finding>) {
        let (decided, mut findings) = self.decided();
        let unfinished = masks.unfinished(&self.pending).filter(|_| !self.is_complete);
        let end = decided.floor_char_boundary(max_bytes.min(unfinished.unwrap_or(usize::MAX)));
        let placeholders = masks.restore(&self.pending).into_iter().map(|replacement| replacement.range);
        let mut ranges: Vec<_> =
            findings.iter().map(|finding| finding.range.clone()).chain(placeholders).collect();
        ranges.sort_by_key(|range| range.start);
        let end = ranges
            .iter()
            .rev()
            .fold(end, |end, range| if range.end > end { end.min(range.start) } else { end });
        findings.retain(|finding| finding.range.start < end);
        (&self.pending[..end], findings)
    }

    /// Ends the `bytes` that [`StreamedText::next_final`] has returned.
    pub fn replace(&mut self, bytes: usize, replacements: Vec<Replacement>) {
        for Replacement { range, text } in replacements {
            match &self.json {
                Some(json) => self.edits.extend(json.encode(range, &text, &self.pending)),
                None => self
                    .edits
                    .push_back(Replacement { range: self.start + range.start..self.start + range.end, text }),
            }
        }
        self.pending.drain(..bytes);
        self.json.iter_mut().for_each(|json| _ = json.marks.drain(..bytes));
        self.start += bytes;
        self.findings.retain(|finding| finding.range.start >= self.start);
    }

    /// Returns what replaces the oldest fragment that has not been taken back, once all of it is final. A replacement
    /// goes into the fragment in which it starts.
    pub fn take(&mut self, fragment: &str) -> Option<String> {
        let start = self.taken;
        let end = self.taken + fragment.len();
        if end > self.json.as_ref().map_or(self.start, |json| json.raw_offset(0)) {
            return None;
        }
        let mut result = String::new();
        let mut copied = 0;
        while let Some(Replacement { range, text }) =
            self.edits.front_mut().filter(|edit| edit.range.start < end)
        {
            result.extend([&fragment[copied..range.start.max(start) - start], &std::mem::take(text)]);
            copied = range.end.min(end) - start;
            if range.end > end {
                break;
            }
            self.edits.pop_front();
        }
        self.taken = end;
        Some(result + &fragment[copied..])
    }

    fn scan(&mut self, mut step: impl FnMut(&mut Holdback) -> Released) {
        for (holdback, first_rule, decided) in &mut self.scans {
            let Released { text, findings } = step(holdback);
            self.findings.extend(findings.into_iter().map(|finding| Finding {
                rule: *first_rule + finding.rule,
                range: *decided + finding.range.start..*decided + finding.range.end,
                ..finding
            }));
            *decided += text.len();
        }
    }
}

impl Unescaper {
    fn push(&mut self, fragment: &str) -> String {
        let mut text = String::with_capacity(fragment.len());
        for char in fragment.chars() {
            if self.escape.is_empty() && (char != '\\' || !self.is_in_string) {
                let place = if self.is_in_string { Place::String } else { Place::Outside };
                self.is_in_string ^= char == '"';
                self.add(char, (char.len_utf8(), if char == '"' { Place::Quote } else { place }), &mut text);
                continue;
            }
            self.escape.push(char);
            let is_high_surrogate =
                self.escape.get(2..4).is_some_and(|digits| ("d8"..="db").contains(&&*digits.to_lowercase()));
            let length = if !self.escape.starts_with("\\u") {
                2
            } else if is_high_surrogate {
                12
            } else {
                6
            };
            if self.escape.len() >= length {
                let escape = std::mem::take(&mut self.escape);
                // An invalid escape is read as it is written.
                match serde_json::from_str(&format!("\"{escape}\"")) {
                    Ok(char) => self.add(char, (escape.len(), Place::String), &mut text),
                    Err(_) => escape
                        .chars()
                        .for_each(|char| self.add(char, (char.len_utf8(), Place::String), &mut text)),
                }
            }
        }
        text
    }

    fn add(&mut self, char: char, (raw_bytes, place): (usize, Place), text: &mut String) {
        text.push(char);
        self.marks.extend(std::iter::repeat_n((self.decoded, place), char.len_utf8()));
        self.decoded += raw_bytes;
    }

    fn raw_offset(&self, offset: usize) -> usize {
        self.marks.get(offset).map_or(self.decoded, |(raw, _)| *raw)
    }

    /// The JSON must stay valid, so only the parts within strings and numbers are replaced, unless it is no JSON.
    fn encode(&self, range: Range<usize>, text: &str, pending: &str) -> Vec<Replacement> {
        let is_number =
            |at: usize| self.marks[at].1 == Place::Outside && pending.as_bytes()[at].is_ascii_digit();
        let has_text_outside = range.clone().any(|at| self.marks[at].1 == Place::Outside && !is_number(at));
        let is_outside = range.clone().all(|at| self.marks[at].1 == Place::Outside);
        if has_text_outside && (self.is_guess || is_outside) {
            let range = self.raw_offset(range.start)..self.raw_offset(range.end);
            return vec![Replacement { range, text: text.to_owned() }];
        }
        let mut parts: Vec<(Range<usize>, bool)> = Vec::new();
        for at in range.filter(|at| self.marks[*at].1 == Place::String || is_number(*at)) {
            match parts.last_mut().filter(|(part, _)| part.end == at) {
                Some((part, _)) => part.end += 1,
                None => parts.push((at..at + 1, is_number(at))),
            }
        }
        let replace = |(part, is_number): (Range<usize>, bool)| Replacement {
            range: self.raw_offset(part.start)..self.raw_offset(part.end),
            text: if is_number { format!("\"{}\"", escaped(text)) } else { escaped(text) },
        };
        parts.into_iter().map(replace).collect()
    }
}
