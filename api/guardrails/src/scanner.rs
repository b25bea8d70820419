//! Runs all rules over a text: the operator's patterns in one pass, and the built-in ones only where they can match.
//!
//! A match of a pattern is a *candidate*. The pattern's [`Check`] decides which part of it, if any, is a *value*: the
//! sensitive text that is reported as a [`Finding`]. An *escape* is a sequence such as the two characters `\n`, which
//! occurs when a text contains source code or JSON.

use std::borrow::Cow;
use std::ops::Range;

use regex_automata::hybrid::dfa::DFA;
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input, MatchKind};

use crate::detect::{CONTEXT_BYTES, Candidate, Check, Detector, hints};
use crate::escapes;

/// The label of an operator's patterns and words.
const CUSTOM_LABEL: &str = "REDACTED";
const MAX_AUTOMATON_BYTES: usize = 32 << 20;
/// How far an operator's pattern is tried after an escape. Without a bound, many escapes would take quadratic time.
const CUSTOM_BYTES_AFTER_ESCAPE: usize = 1 << 10;
/// [`Scanner::scan_named`] skips a JSON member whose text is longer than this.
const MAX_NAMED_BYTES: usize = 4 << 10;

/// What one rule looks for.
#[derive(Clone, Debug, Default)]
pub struct Rule {
    /// Built-in detectors.
    pub detectors: Vec<Detector>,
    /// Regular expressions.
    pub patterns: Vec<String>,
    /// Whole words or phrases, in any case.
    pub words: Vec<String>,
    /// Regular expressions. A value that one of them matches in full is not reported.
    pub exceptions: Vec<String>,
}

/// A value in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The index of the rule.
    pub rule: usize,
    /// The word for its placeholder.
    pub label: Cow<'static, str>,
    /// The value's position in the text, in bytes.
    pub range: Range<usize>,
    /// The text that a service wants instead of a placeholder.
    pub replacement: Option<String>,
}

/// Why rules cannot be compiled.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRule {
    /// One expression or word is at fault.
    #[error("rule {rule}: `{text}`: {reason}")]
    Pattern {
        /// The index of the rule.
        rule: usize,
        /// The expression or word.
        text: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The automaton exceeds its limit.
    #[error("the rules are too large: {0}")]
    TooLarge(String),
}

/// Compiled rules.
#[derive(Debug)]
pub struct Scanner {
    /// The patterns of the built-in detectors, if any rule has one.
    built_in: Option<PatternSet>,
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

/// Patterns that are searched together in one pass.
#[derive(Debug)]
struct PatternSet {
    regex: Regex,
    /// The patterns' indexes in [`Scanner::patterns`].
    indexes: Vec<usize>,
}

/// A pattern before it is compiled.
struct PatternSource {
    expression: String,
    rule: usize,
    label: &'static str,
    check: Check,
}

/// One compiled pattern of a rule.
#[derive(Debug)]
struct Pattern {
    regex: Regex,
    /// The index of the rule.
    rule: usize,
    label: &'static str,
    check: Check,
    has_word_boundary: bool,
}

impl Scanner {
    /// Compiles rules. Word boundaries in expressions are ASCII.
    pub fn new(rules: &[Rule]) -> Result<Self, InvalidRule> {
        let mut sources = Vec::new();
        let mut exceptions = Vec::new();
        for (index, rule) in rules.iter().enumerate() {
            sources.extend(rule.pattern_sources(index)?);
            exceptions.push(rule.compile_exceptions(index)?);
        }
        let patterns = sources.iter().map(PatternSource::compile).collect::<Result<Vec<_>, _>>()?;

        let (custom, built_in) = (0..patterns.len()).partition(|index| patterns[*index].is_custom());
        let built_in = PatternSet::compile(&sources, built_in)?;
        let custom = PatternSet::compile(&sources, custom)?;

        let expressions: Vec<&str> = sources.iter().map(|source| &*source.expression).collect();
        let nfa_config = thompson::Config::new()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_AUTOMATON_BYTES));
        let prefixes = DFA::builder()
            .configure(DFA::config().match_kind(MatchKind::All).skip_cache_capacity_check(true))
            .thompson(nfa_config)
            .build_many(&expressions)
            .map_err(|error| too_large(&error))?;

        let min_lengths = expressions
            .iter()
            .filter_map(|expression| regex_syntax::parse(expression).ok()?.properties().minimum_len());
        let min_bytes = min_lengths.min().unwrap_or(0);
        Ok(Self { built_in, custom, prefixes, patterns, min_bytes, exceptions })
    }

    /// The findings in order of their start. Those of different rules may overlap.
    pub fn scan(&self, text: &str) -> Vec<Finding> {
        if text.len() < self.min_bytes {
            return Vec::new();
        }
        self.scan_range(text, 0..text.len(), &mut Vec::new())
    }

    /// Scans the text `value` of a JSON member with the member's name as context, as in `"phone": "5552671"`. The
    /// findings have offsets in `value`.
    pub fn scan_named(&self, name: &str, value: &str) -> Vec<Finding> {
        // A name helps to recognize numbers, such as phone numbers, so a value without digits is skipped.
        if value.len() > MAX_NAMED_BYTES
            || name.len() > CONTEXT_BYTES
            || !value.contains(|c: char| c.is_ascii_digit())
        {
            return Vec::new();
        }

        let value_start = name.len() + ": ".len();
        // Makes a finding relative to the value, and drops one that starts in the name.
        let within_value = |finding: Finding| {
            let start = finding.range.start.checked_sub(value_start)?;
            let end = finding.range.end - value_start;
            Some(Finding { range: start..end, ..finding })
        };
        self.scan(&format!("{name}: {value}")).into_iter().filter_map(within_value).collect()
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
        let mut scan = Scan { scanner: self, text, starts_before: range.end, resume, findings: Vec::new() };
        if let Some(built_in) = &self.built_in {
            // Built-in patterns can match only near cheap signs of a value, such as a few digits close together.
            for part in hints::parts(text, range.start).take_while(|part| part.start < range.end) {
                scan.search(built_in, part);
            }
        }
        if let Some(custom) = &self.custom {
            scan.search(custom, range.start..text.len());
        }

        let mut findings = scan.findings;
        findings.sort_by_key(Finding::sort_key);
        findings.dedup();
        findings
    }
}

/// The state of one call of [`Scanner::scan_range`].
struct Scan<'a> {
    scanner: &'a Scanner,
    text: &'a str,
    /// Candidates that start at or after this offset are left for a later scan.
    starts_before: usize,
    resume: &'a mut Vec<usize>,
    findings: Vec<Finding>,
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

    /// Tries the pattern with this index at the start of `input`.
    fn check_at(&mut self, index: usize, input: &Input<'_>) {
        let pattern = &self.scanner.patterns[index];
        if input.start() < self.resume[index] {
            return;
        }
        let Some(found) = pattern.regex.search(input) else { return };

        let start = found.start();
        let candidate = Candidate { before: context(self.text, start), text: &self.text[found.range()] };
        let Some(value) = (pattern.check)(candidate) else {
            self.resume[index] = found.end();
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
        if let Some(value) = (pattern.check)(candidate) {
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
    /// Orders findings by start, then by rule, then by end.
    pub(crate) const fn sort_key(&self) -> (usize, usize, usize) {
        (self.range.start, self.rule, self.range.end)
    }
}

impl Rule {
    /// The patterns of the rule's detectors, followed by the operator's own. `rule` is the rule's index.
    fn pattern_sources(&self, rule: usize) -> Result<Vec<PatternSource>, InvalidRule> {
        let mut sources = Vec::new();
        for detector in &self.detectors {
            for &(pattern, check) in detector.patterns() {
                let expression = format!("(?-u:{pattern})");
                sources.push(PatternSource { expression, rule, label: detector.label(), check });
            }
        }

        let accept_all: Check = |candidate| candidate.whole_if(true);
        for pattern in self.patterns.iter().cloned().chain(word_pattern(&self.words)) {
            let expression = validate_pattern(rule, &pattern)?;
            sources.push(PatternSource { expression, rule, label: CUSTOM_LABEL, check: accept_all });
        }
        Ok(sources)
    }

    /// Compiles the exceptions so that they match only whole values. `rule` is the rule's index.
    fn compile_exceptions(&self, rule: usize) -> Result<Regex, InvalidRule> {
        let mut expressions = Vec::new();
        for pattern in &self.exceptions {
            expressions.push(format!("^(?:{})$", validate_pattern(rule, pattern)?));
        }
        Regex::new_many(&expressions).map_err(|error| too_large(&error))
    }
}

impl PatternSource {
    fn compile(&self) -> Result<Pattern, InvalidRule> {
        Ok(Pattern {
            regex: compile_regex(&[&self.expression])?,
            rule: self.rule,
            label: self.label,
            check: self.check,
            has_word_boundary: self.expression.contains(r"\b"),
        })
    }
}

impl Pattern {
    /// Whether the operator wrote this pattern.
    fn is_custom(&self) -> bool {
        self.label == CUSTOM_LABEL
    }
}

impl PatternSet {
    /// Compiles the `sources` at `indexes` into one regex. Returns `None` if there are no indexes.
    fn compile(sources: &[PatternSource], indexes: Vec<usize>) -> Result<Option<Self>, InvalidRule> {
        if indexes.is_empty() {
            return Ok(None);
        }
        let expressions: Vec<&str> = indexes.iter().map(|index| &*sources[*index].expression).collect();
        Ok(Some(Self { regex: compile_regex(&expressions)?, indexes }))
    }
}

fn compile_regex(expressions: &[&str]) -> Result<Regex, InvalidRule> {
    let config = Regex::config()
        .which_captures(WhichCaptures::Implicit)
        .nfa_size_limit(Some(MAX_AUTOMATON_BYTES))
        .hybrid_cache_capacity(MAX_AUTOMATON_BYTES);
    Regex::builder().configure(config).build_many(expressions).map_err(|error| too_large(&error))
}

fn too_large(error: &dyn std::error::Error) -> InvalidRule {
    InvalidRule::TooLarge(error.source().unwrap_or(error).to_string())
}

/// One expression that matches any of `words`, and prefers the longest. Returns `None` if there are no words.
fn word_pattern(words: &[String]) -> Option<String> {
    if words.is_empty() {
        return None;
    }
    let mut words: Vec<&str> = words.iter().map(|word| word.trim()).collect();
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    // `\b` is useful only next to a letter or digit. After the `+` of `C++`, it would require a letter to follow.
    let boundary = |c: Option<char>| if c.is_some_and(|c| c.is_ascii_alphanumeric()) { r"\b" } else { "" };
    let pattern = |word: &&str| {
        let parts: Vec<_> = word.split_whitespace().map(regex_syntax::escape).collect();
        [boundary(word.chars().next()), &parts.join(r"\s+"), boundary(word.chars().next_back())].concat()
    };
    let alternatives: Vec<String> = words.iter().map(pattern).collect();
    Some(format!("(?i:{})", alternatives.join("|")))
}

/// Validates an operator's expression, and returns it with ASCII word boundaries, because a DFA cannot match Unicode
/// ones.
fn validate_pattern(rule: usize, pattern: &str) -> Result<String, InvalidRule> {
    let invalid =
        |reason: String| InvalidRule::Pattern { rule, text: pattern.chars().take(100).collect(), reason };
    let parsed = regex_syntax::parse(pattern)
        .map_err(|error| invalid(error.to_string().lines().last().unwrap_or_default().to_owned()))?;
    if parsed.properties().minimum_len() == Some(0) {
        return Err(invalid("it matches the empty text".to_owned()));
    }

    let mut result = String::new();
    let mut chars = pattern.chars();
    while let Some(next) = chars.next() {
        if next != '\\' {
            result.push(next);
            continue;
        }
        match chars.next() {
            Some('b') => result.push_str(r"(?-u:\b)"),
            Some('B') => result.push_str(r"(?-u:\B)"),
            escaped => {
                result.push('\\');
                result.extend(escaped);
            }
        }
    }
    Ok(result)
}
