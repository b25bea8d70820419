//! Masks one text of a streamed response, such as a message or a tool's arguments, which arrives in fragments.
//!
//! A sensitive value may span fragments, so a fragment is held back until its replacements are known. A *finding* is a
//! range that a guardrail's rule matched, such as an e-mail address, and a *placeholder* is the text that masks it.
//!
//! ```text
//! |        final         |                       pending                        |
//! |                      |         decided          |         undecided         |
//! | replacements chosen  | its findings are certain | more text may change them |
//! 0                pending_start
//! ```
//!
//! Offsets in fields count from the start of the whole text. Offsets in arguments and results count from
//! `pending_start`. JSON is scanned with its escapes decoded, and a *raw* offset refers to the text before decoding.

use std::collections::VecDeque;
use std::sync::Arc;

use tollgate_api_types::spans::Replacement;
use tollgate_api_types::spans::deltas::TextKind;

use crate::holdback::{Holdback, Released};
use crate::masks::{Masks, Reach};
use crate::repeats;
use crate::scanner::{Finding, Scanner};
use crate::unescaper::Unescaper;

/// Scans and rewrites one text of a stream.
///
/// The caller adds each fragment with `push`, asks `next_final` what can be released, passes the replacements for that
/// part to `replace`, and gets each fragment back, rewritten, from `take`.
pub struct StreamedText {
    /// One for each scanner, which matches a set of rules.
    scans: Vec<Scan>,
    /// The text that is not final yet.
    pending: String,
    /// The offset of `pending` in the whole text.
    pending_start: usize,
    /// The findings in `pending`.
    findings: Vec<Finding>,
    /// Finds further occurrences of the values that are masked.
    repeats: repeats::Streamed,
    /// Decodes JSON escapes. Set for tool arguments, and for other text that starts like a JSON object.
    json: Option<Unescaper>,
    /// Whether the last fragment has arrived.
    is_complete: bool,
    /// The replacements in the final part that later fragments still need, at raw offsets.
    edits: VecDeque<Replacement>,
    /// The raw size of the fragments that `take` has returned.
    taken_bytes: usize,
}

/// One scanner's progress through the text.
struct Scan {
    /// Buffers text, and releases it with its findings once it is decided.
    holdback: Holdback,
    /// The index of this scanner's first rule among the rules of all scanners. Each scanner counts its own from 0.
    first_rule: usize,
    /// The offset up to which the scanner has reported all findings.
    decided: usize,
}

impl StreamedText {
    /// Starts a text. Each scanner comes with the index of its first rule among the rules of all scanners.
    pub fn new<'s>(kind: TextKind, scanners: impl Iterator<Item = (&'s Arc<Scanner>, usize)>) -> Self {
        let scans = scanners.map(|(scanner, first_rule)| Scan {
            holdback: Holdback::new(scanner),
            first_rule,
            decided: 0,
        });
        Self {
            scans: scans.collect(),
            pending: String::new(),
            pending_start: 0,
            findings: Vec::new(),
            repeats: repeats::Streamed::default(),
            json: (kind == TextKind::Arguments).then(Unescaper::default),
            is_complete: false,
            edits: VecDeque::new(),
            taken_bytes: 0,
        }
    }

    /// Adds a fragment.
    pub fn push(&mut self, fragment: &str) {
        let is_first = self.pending_start == 0 && self.pending.is_empty();
        if is_first && fragment.trim_start().starts_with('{') {
            self.json.get_or_insert_with(Unescaper::for_presumed_json);
        }

        let decoded = self.json.as_mut().map(|json| json.push(fragment));
        let text = decoded.as_deref().unwrap_or(fragment);
        self.pending.push_str(text);
        self.scan(|holdback| holdback.push(text));
    }

    /// Ends the text.
    pub fn complete(&mut self) {
        if let Some(json) = &mut self.json {
            json.finish();
        }
        self.is_complete = true;
        self.scan(Holdback::finish);
    }

    /// The text that is not final yet.
    pub fn pending(&self) -> &str {
        &self.pending
    }

    /// Encodes `text` as the stream does: with JSON escapes if the stream is JSON. `text` must line up, byte for byte,
    /// with a prefix of the pending text.
    pub fn as_sent(&self, text: &str) -> String {
        self.json.as_ref().map_or_else(|| text.to_owned(), |json| json.escape_strings(text))
    }

    /// Drops the findings for which `applies` is false. Then, for each finding that `is_masked`, adds a finding
    /// wherever its value occurs again, so that a repetition does not reveal it.
    pub fn review(&mut self, applies: impl Fn(&Finding) -> bool, is_masked: impl Fn(&Finding) -> bool) {
        self.findings.retain(applies);
        for finding in self.findings.iter().filter(|finding| is_masked(finding)) {
            let finding = self.relative_to_pending(finding);
            self.repeats.follow(&self.pending, &finding);
        }
        let repeated = self.repeats.find(&self.pending, self.is_complete);
        self.findings.extend(repeated.into_iter().map(|finding| finding.moved_by(self.pending_start)));
        crate::scanner::sort(&mut self.findings);
    }

    /// The pending text that all scanners have decided, and the findings that start in it.
    pub fn decided(&self) -> (&str, Vec<Finding>) {
        let decided_bytes = self.scans.iter().map(|scan| scan.decided - self.pending_start).min();
        let text = &self.pending[..decided_bytes.unwrap_or(self.pending.len())];
        let findings =
            self.findings.iter().filter(|finding| finding.range.start - self.pending_start < text.len());
        (text, findings.map(|finding| self.relative_to_pending(finding)).collect())
    }

    /// A copy of a stored finding, with offsets that count from the start of the pending text.
    fn relative_to_pending(&self, finding: &Finding) -> Finding {
        let range = finding.range.start - self.pending_start..finding.range.end - self.pending_start;
        Finding { range, ..finding.clone() }
    }

    /// Adds a finding that did not come from the scanners. Its offsets count from the start of the pending text.
    pub fn add(&mut self, finding: Finding) {
        self.findings.push(finding.moved_by(self.pending_start));
    }

    /// Returns the next part that can become final, and its findings: up to `max_bytes` of the decided text, without
    /// splitting a finding or a placeholder. `masks` is given if the text may have placeholders. Pass the part's
    /// replacements to [`StreamedText::replace`].
    pub fn next_final(&self, max_bytes: usize, masks: Option<&Masks>) -> (&str, Vec<Finding>) {
        let (decided, mut findings) = self.decided();
        let mut end = max_bytes;
        if !self.is_complete {
            // The next fragment may complete a placeholder, or a repetition of a masked value.
            if let Some(start) = masks.and_then(|masks| masks.unfinished(&self.pending)) {
                end = end.min(start);
            }
            if let Some(start) = self.repeats.unfinished(&self.pending) {
                end = end.min(start);
            }
        }
        // This also limits the end to the decided text.
        end = decided.floor_char_boundary(end);

        let mut indivisible: Vec<_> = findings.iter().map(|finding| finding.range.clone()).collect();
        if let Some(masks) = masks {
            let placeholders = masks.restore(&self.pending, Reach::Client);
            indivisible.extend(placeholders.into_iter().map(|placeholder| placeholder.range));
        }
        // Move the end back until it splits no range. Ranges may overlap, so they are checked from last to first.
        indivisible.sort_by_key(|range| range.start);
        for range in indivisible.iter().rev() {
            if range.start < end && end < range.end {
                end = range.start;
            }
        }

        findings.retain(|finding| finding.range.start < end);
        (&self.pending[..end], findings)
    }

    /// Makes the first `bytes` of the pending text final, with these replacements. `bytes` is the length of the text
    /// that [`StreamedText::next_final`] returned.
    pub fn replace(&mut self, bytes: usize, replacements: Vec<Replacement>) {
        for Replacement { range, text } in replacements {
            if let Some(json) = &self.json {
                self.edits.extend(json.encode(range, &text, &self.pending));
            } else {
                let range = self.pending_start + range.start..self.pending_start + range.end;
                self.edits.push_back(Replacement { range, text });
            }
        }

        self.pending.drain(..bytes);
        if let Some(json) = &mut self.json {
            json.discard(bytes);
        }
        self.pending_start += bytes;
        self.findings.retain(|finding| finding.range.start >= self.pending_start);
    }

    /// Returns `fragment` with its replacements applied, or `None` if some of it is not final yet. The caller keeps the
    /// fragments that it pushed, and passes them here in the same order. A replacement that spans fragments goes into
    /// the first of them.
    pub fn take(&mut self, fragment: &str) -> Option<String> {
        let start = self.taken_bytes;
        let end = self.taken_bytes + fragment.len();
        // The raw offset at which the pending text starts. Everything before it is final.
        let final_end = self.json.as_ref().map_or(self.pending_start, |json| json.raw_offset(0));
        if end > final_end {
            return None;
        }

        let mut result = String::new();
        // `copied` is the offset in `fragment` up to which it has been copied or replaced.
        let mut copied = 0;
        while let Some(Replacement { range, text }) = self.edits.front_mut()
            && range.start < end
        {
            // An edit that began in an earlier fragment applies from offset 0 of this one.
            let edit_start = range.start.saturating_sub(start);
            result.push_str(&fragment[copied..edit_start]);
            // Taking the text leaves it empty, so an edit that continues in later fragments only removes text there.
            result.push_str(&std::mem::take(text));
            copied = range.end.min(end) - start;
            if range.end > end {
                break;
            }
            self.edits.pop_front();
        }
        self.taken_bytes = end;
        Some(result + &fragment[copied..])
    }

    /// Runs `step` for each scanner, and collects the findings that it releases.
    fn scan(&mut self, mut step: impl FnMut(&mut Holdback) -> Released) {
        for Scan { holdback, first_rule, decided } in &mut self.scans {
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
