//! Runs all rules over a text: the operator's patterns in one pass, and the built-in ones only where they can match.
//!
//! A match of a pattern is a *candidate*. The pattern's check decides which part of it, if any, is a *value*: the
//! sensitive text that is reported as a [`Finding`]. An *escape* is a sequence such as the two characters `\n`, which
//! occurs when a text contains source code or JSON.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::Range;

use regex_automata::hybrid::dfa::DFA;
use regex_automata::meta::Regex;
use regex_automata::{Anchored, Input};

use crate::detect::{CONTEXT_BYTES, Candidate, hints, labels};
use crate::escapes;
use crate::patterns::{self, InvalidRule, Keywords, Pattern, PatternSet, Rule, Search};
use crate::tables::{self, Tables};

/// A keyword pattern is tried again at the keywords within its own candidate, unless that is longer than this. The
/// limit keeps the scan linear.
const MAX_NESTING_BYTES: usize = 512;
/// How far an operator's pattern is tried after an escape. Without a bound, many escapes would take quadratic time.
const CUSTOM_BYTES_AFTER_ESCAPE: usize = 1 << 10;
/// [`Scanner::scan_named`] skips a value that is longer than this.
const MAX_NAMED_BYTES: usize = 4 << 10;

/// A value in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The index of the rule.
    pub rule: usize,
    /// The word for its placeholder. It is empty for a [rejection](Self::is_rejection).
    pub label: Cow<'static, str>,
    /// The value's position in the text, in bytes.
    pub range: Range<usize>,
    /// The text that a service wants instead of a placeholder.
    pub replacement: Option<String>,
}

/// Compiled rules.
#[derive(Debug)]
pub struct Scanner {
    /// The built-in patterns that are tried near hints, if any rule has one.
    hinted: Option<PatternSet>,
    /// The keywords of the other built-in patterns.
    keywords: Vec<Keywords>,
    /// The operator's patterns and words, if any rule has some.
    custom: Option<PatternSet>,
    /// Tells whether a text is the start of a possible match. A stream holds such text back until more arrives.
    pub(crate) prefixes: DFA,
    /// The patterns of all rules.
    patterns: Vec<Pattern>,
    /// The min length of a text that can have a finding.
    min_bytes: usize,
    /// The exceptions of each rule.
    exceptions: Vec<Regex>,
}

impl Scanner {
    /// Compiles rules. Word boundaries in expressions are ASCII.
    pub fn new(rules: &[Rule]) -> Result<Self, InvalidRule> {
        let mut patterns = Vec::new();
        let mut exceptions = Vec::new();
        for (index, rule) in rules.iter().enumerate() {
            patterns.extend(rule.compile_patterns(index)?);
            exceptions.push(rule.compile_exceptions(index)?);
        }
        Ok(Self {
            hinted: PatternSet::compile(&patterns, |pattern| matches!(pattern.search, Search::NearHints(_)))?,
            keywords: Keywords::compile(&patterns)?,
            custom: PatternSet::compile(&patterns, Pattern::is_custom)?,
            prefixes: patterns::prefixes(&patterns)?,
            min_bytes: patterns.iter().filter_map(Pattern::min_bytes).min().unwrap_or(0),
            patterns,
            exceptions,
        })
    }

    /// The findings in order of their start. Those of different rules may overlap.
    pub fn scan(&self, text: &str) -> Vec<Finding> {
        if text.len() < self.min_bytes {
            return Vec::new();
        }
        let mut resume = Vec::new();
        let mut scan = self.run(text, 0..text.len(), &mut resume);
        scan.search_key_tails();
        let Scan { mut findings, mut table_signs, .. } = scan;
        table_signs.sort_unstable();
        self.scan_tables(text, &table_signs, &mut findings);
        sort(&mut findings);
        findings
    }

    /// Scans the table cells whose column header is a label, such as `phone`. `signs` are the sorted offsets at which a
    /// table may be. Each is read from the start of its paragraph up to the end of any table there.
    fn scan_tables(&self, text: &str, signs: &[usize], findings: &mut Vec<Finding>) {
        let mut tables = Tables::default();
        let mut start = 0;
        for &sign in signs {
            if sign < start {
                continue;
            }
            start += text[start..sign].rfind("\n\n").unwrap_or(0);
            while start < text.len() && (start <= sign || tables.is_open()) {
                let length =
                    memchr::memchr(b'\n', &text.as_bytes()[start..]).map_or(text.len() - start, |at| at + 1);
                self.scan_line(&mut tables, &text[start..start + length], start, findings);
                start += length;
            }
        }
    }

    /// Scans `value` with the name of its JSON member or its column as context, as in `"phone": "5552671"`. The
    /// findings have offsets in `value`.
    pub fn scan_named(&self, name: &str, value: &str) -> Vec<Finding> {
        if value.len() > MAX_NAMED_BYTES || name.len() > CONTEXT_BYTES {
            return Vec::new();
        }
        // A name helps to recognize credentials and numbers. Quotes show that a credential is no expression.
        let quote = if !self.keywords.is_empty() && labels::CREDENTIAL.is_any_in(name) {
            "\""
        } else if value.contains(|c: char| c.is_ascii_digit()) {
            ""
        } else {
            return Vec::new();
        };

        let text = format!("{name}: {quote}{value}{quote}");
        let value_start = text.len() - value.len() - quote.len();
        // Makes a finding relative to the value, and drops one that starts in the name.
        let within_value = |finding: Finding| {
            let start = finding.range.start.checked_sub(value_start)?;
            let end = value.len().min(finding.range.end - value_start);
            (start < end).then_some(Finding { range: start..end, ..finding })
        };
        self.scan_range(&text, 0..text.len(), &mut Vec::new()).into_iter().filter_map(within_value).collect()
    }

    /// Whether the header of a column can lead to a finding.
    pub(crate) const fn reads_tables(&self) -> bool {
        self.hinted.is_some() || !self.keywords.is_empty()
    }

    /// Passes the next line to `tables`, and scans its cells in labelled columns. `start` is the line's offset.
    pub(crate) fn scan_line(
        &self,
        tables: &mut Tables,
        line: &str,
        start: usize,
        findings: &mut Vec<Finding>,
    ) {
        tables.read(line, |header, cell| {
            let found = self.scan_named(header, &line[cell.clone()]);
            let has_found = !found.is_empty();
            findings.extend(found.into_iter().map(|finding| finding.moved_by(start + cell.start)));
            has_found
        });
    }

    /// Checks the candidates that start in `range`.
    ///
    /// `resume` has, for each pattern, the offset at which its next candidate may start. A caller that scans one text
    /// in several calls passes the same list to each, so that nothing is found twice. It is empty at first.
    pub(crate) fn scan_range(
        &self,
        text: &str,
        range: Range<usize>,
        resume: &mut Vec<usize>,
    ) -> Vec<Finding> {
        let mut findings = self.run(text, range, resume).findings;
        sort(&mut findings);
        findings
    }

    fn run<'a>(&'a self, text: &'a str, range: Range<usize>, resume: &'a mut Vec<usize>) -> Scan<'a> {
        let mut scan = Scan {
            scanner: self,
            text,
            starts_before: range.end,
            resume,
            findings: Vec::new(),
            table_signs: Vec::new(),
        };
        if let Some(hinted) = &self.hinted {
            // These patterns can match only near cheap signs of a value, such as a few digits close together.
            for part in hints::parts(text, range.start).take_while(|part| part.start < range.end) {
                scan.search(hinted, part);
            }
        }
        scan.search_keywords(range.start);
        if let Some(custom) = &self.custom {
            scan.search(custom, range.start..text.len());
        }
        scan
    }
}

/// Sorts findings, and removes those that two patterns of a rule have in common.
pub(crate) fn sort(findings: &mut Vec<Finding>) {
    findings.sort_by(|one, other| one.sort_key().cmp(&other.sort_key()));
    findings.dedup_by(|next, kept| next.rule == kept.rule && next.range == kept.range);
}

/// The state of one call of [`Scanner::scan_range`].
struct Scan<'a> {
    scanner: &'a Scanner,
    text: &'a str,
    /// Candidates that start at or after this offset are left for a later scan.
    starts_before: usize,
    resume: &'a mut Vec<usize>,
    findings: Vec<Finding>,
    /// The offsets of what may belong to a table with a labelled column: a rejected number, or a keyword in a header.
    table_signs: Vec<usize>,
}

/// An occurrence of a keyword. Occurrences are ordered by their start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeywordMatch {
    start: usize,
    /// The index in `Scanner::keywords`.
    set: usize,
    /// The keyword's index within that set.
    keyword: usize,
    end: usize,
}

impl Scan<'_> {
    /// Checks the candidates of `set` in one part of the text.
    fn search(&mut self, set: &PatternSet, part: Range<usize>) {
        self.resume.resize(self.scanner.patterns.len(), 0);
        let end = part.end.min(self.starts_before);

        let mut at = part.start;
        while let Some(first) = set.regex.search(&Input::new(self.text).range(at..part.end))
            && first.start() < end
        {
            // The combined regex returns one match at a time, but another pattern's candidate may start within that
            // match. So every offset in it at which some pattern matches is tried with all patterns.
            for start in first.start()..first.end().min(end) {
                let input = Input::new(self.text).range(start..).anchored(Anchored::Yes);
                if start == first.start() || set.regex.is_match(input.clone()) {
                    for &index in &set.indexes {
                        self.check_at(index, &input);
                    }
                }
            }
            at = first.end();
        }

        // The search above misses values that directly follow an escape.
        for escape in escapes::ending_in(self.text, part.start..end) {
            for &index in &set.indexes {
                self.check_after_escape(&self.scanner.patterns[index], &escape);
            }
        }
    }

    /// Checks the candidates that start at a keyword, in their order.
    fn search_keywords(&mut self, from: usize) {
        let Self { scanner, text, starts_before, .. } = *self;
        self.resume.resize(scanner.patterns.len(), 0);
        let find = |set: usize, at: usize| {
            let found = scanner.keywords.get(set)?.finder.find(aho_corasick::Input::new(text).range(at..))?;
            let keyword = found.pattern().as_usize();
            (found.start() < starts_before).then_some(KeywordMatch {
                start: found.start(),
                set,
                keyword,
                end: found.end(),
            })
        };

        // Merge the sets' matches by always taking the earliest.
        let mut next_by_set: [_; Keywords::MAX_SETS] = std::array::from_fn(|set| find(set, from));
        while let Some(&KeywordMatch { start, set, keyword, end }) = next_by_set.iter().flatten().min() {
            for &index in &scanner.keywords[set].indexes[keyword] {
                self.check_at_keyword(index, start);
            }
            if tables::may_end_header_name(&text[end..]) {
                self.table_signs.push(start);
            }
            next_by_set[set] = find(set, start + 1);
        }
    }

    /// Reports the private keys whose `BEGIN` line is missing, once for each rule that detects secrets.
    fn search_key_tails(&mut self) {
        let Self { scanner, text, .. } = *self;
        if scanner.keywords.is_empty() {
            return;
        }
        for tail in crate::detect::private_keys::tails(text) {
            let mut patterns: Vec<&Pattern> = scanner
                .patterns
                .iter()
                .filter(|pattern| pattern.label == crate::Detector::Secrets.label())
                .collect();
            patterns.dedup_by_key(|pattern| pattern.rule);
            for pattern in patterns {
                self.report(pattern, tail.clone());
            }
        }
    }

    fn check_at_keyword(&mut self, index: usize, start: usize) {
        let pattern = &self.scanner.patterns[index];
        let Search::AtKeywords { check, .. } = pattern.search else { return };
        if start < self.resume[index] {
            return;
        }
        let input = Input::new(self.text).range(start..).anchored(Anchored::Yes);
        let Some(found) = pattern.regex.search_half(&input) else { return };

        let candidate =
            Candidate { before: context(self.text, start), text: &self.text[start..found.offset()] };
        for value in check(candidate) {
            self.resume[index] = start + value.end;
            self.report(pattern, start + value.start..start + value.end);
        }
        if candidate.text.len() > MAX_NESTING_BYTES {
            self.resume[index] = found.offset();
        }
    }

    /// Tries the pattern with this index at the start of `input`.
    fn check_at(&mut self, index: usize, input: &Input<'_>) {
        let pattern = &self.scanner.patterns[index];
        if input.start() < self.resume[index] {
            return;
        }
        let Some(found) = pattern.regex.search(input) else { return };

        let start = found.start();
        let candidate = Candidate { before: context(self.text, start), text: &self.text[found.range()] };
        let Some(value) = pattern.value(candidate) else {
            self.resume[index] = found.end();
            if self.table_signs.last() != Some(&start) {
                self.table_signs.push(start);
            }
            return;
        };

        // `value` is relative to the candidate, and `range` to the whole text.
        let mut range = start + value.start..start + value.end;
        // A second value may follow in the rest of the candidate.
        self.resume[index] = range.end;
        if !pattern.is_custom() {
            range = escapes::trim_partial_escape(self.text, range);
        }
        self.report(pattern, range);
    }

    /// Tries a pattern with a word boundary as if the text started after the escape. The ordinary search misses such a
    /// value, because it sees no boundary between the `n` of a written `\n` and a letter or digit.
    fn check_after_escape(&mut self, pattern: &Pattern, escape: &Range<usize>) {
        let rest = &self.text[escape.end..];
        let may_start_value = rest.starts_with(|c: char| c.is_ascii_alphanumeric() || "+(".contains(c));
        if !pattern.has_word_boundary || !may_start_value {
            return;
        }

        let max_bytes = if pattern.is_custom() { CUSTOM_BYTES_AFTER_ESCAPE } else { usize::MAX };
        let input = Input::new(rest).range(..rest.floor_char_boundary(max_bytes)).anchored(Anchored::Yes);
        let Some(found) = pattern.regex.search(&input) else { return };

        // The context ends with the escape's first byte, so that the `n` of `\n` is not read as part of a word.
        let candidate =
            Candidate { before: context(self.text, escape.start + 1), text: &rest[..found.end()] };
        if let Some(value) = pattern.value(candidate) {
            self.report(pattern, escape.end + value.start..escape.end + value.end);
        }
    }

    /// Adds a finding, unless the rule has an exception for the value.
    fn report(&mut self, pattern: &Pattern, range: Range<usize>) {
        let Pattern { rule, label, .. } = *pattern;
        if !self.scanner.exceptions[rule].is_match(&self.text[range.clone()]) {
            self.findings.push(Finding { rule, label: label.into(), range, replacement: None });
        }
    }
}

/// Up to [`CONTEXT_BYTES`] of the text before `end`.
fn context(text: &str, end: usize) -> &str {
    &text[text.ceil_char_boundary(end.saturating_sub(CONTEXT_BYTES))..end]
}

impl Finding {
    /// Orders findings by start, then by rule, then by end. For one value, `SECRET` comes before `PASSWORD`.
    pub(crate) fn sort_key(&self) -> (usize, usize, usize, Reverse<&str>) {
        (self.range.start, self.rule, self.range.end, Reverse(&self.label))
    }

    /// Whether a service objects to the whole text, so that it cannot be masked.
    pub fn is_rejection(&self) -> bool {
        self.label.is_empty()
    }

    /// The same finding in a text that has `bytes` more before it.
    #[must_use]
    pub fn moved_by(self, bytes: usize) -> Self {
        Self { range: self.range.start + bytes..self.range.end + bytes, ..self }
    }
}
