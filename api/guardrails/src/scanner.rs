//! Runs all rules over a text: the operator's patterns in one pass, and the built-in ones only where they can match.

use std::borrow::Cow;
use std::ops::Range;

use regex_automata::hybrid::dfa::DFA;
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Anchored, Input, Match, MatchKind};

use crate::detect::{CONTEXT_BYTES, Candidate, Check, Detector, hints};
use crate::escapes;

/// The label of an operator's patterns and words.
const OWN_LABEL: &str = "REDACTED";
const MAX_AUTOMATON_BYTES: usize = 32 << 20;
/// How far an operator's pattern is tried after an escape. Without a bound, many escapes would take quadratic time.
const OWN_BYTES_AFTER_ESCAPE: usize = 1 << 10;
/// Only a value up to this size is also read together with its member's name.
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
    /// Regular expressions. A value that one matches in full is no finding.
    pub exceptions: Vec<String>,
}

/// A value in a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The index of the rule.
    pub rule: usize,
    /// The word for its placeholder.
    pub label: Cow<'static, str>,
    /// In bytes.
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
    built_in: Option<Search>,
    own: Option<Search>,
    /// Tells whether a text can still become a match.
    pub(crate) prefixes: DFA,
    /// By pattern.
    targets: Vec<Target>,
    /// No shorter text has a finding.
    min_bytes: usize,
    /// By rule.
    exceptions: Vec<Regex>,
}

/// Patterns that share a pass.
#[derive(Debug)]
struct Search {
    regex: Regex,
    /// Indexes of targets.
    targets: Vec<usize>,
}

#[derive(Debug)]
struct Target {
    regex: Regex,
    rule: usize,
    label: &'static str,
    check: Check,
    has_boundary: bool,
}

impl Scanner {
    /// Compiles rules. Word boundaries in expressions are ASCII.
    pub fn new(rules: &[Rule]) -> Result<Self, InvalidRule> {
        let mut patterns = Vec::new();
        let mut targets = Vec::<(_, _, Check)>::new();
        let mut exceptions = Vec::new();
        let too_large = |error: &dyn std::error::Error| {
            InvalidRule::TooLarge(error.source().unwrap_or(error).to_string())
        };
        for (rule, Rule { detectors, patterns: own, words, exceptions: allowed }) in rules.iter().enumerate()
        {
            for (detector, (pattern, check)) in
                detectors.iter().flat_map(|one| one.patterns().iter().map(move |pattern| (one, pattern)))
            {
                patterns.push(format!("(?-u:{pattern})"));
                targets.push((rule, detector.label(), *check));
            }
            for pattern in own.iter().cloned().chain(word_pattern(words)) {
                patterns.push(checked(rule, &pattern)?);
                targets.push((rule, OWN_LABEL, |candidate| candidate.whole_if(true)));
            }
            let whole = allowed.iter().map(|pattern| Ok(format!("^(?:{})$", checked(rule, pattern)?)));
            exceptions.push(
                Regex::new_many(&whole.collect::<Result<Vec<_>, _>>()?).map_err(|error| too_large(&error))?,
            );
        }
        let limit = Some(MAX_AUTOMATON_BYTES);
        let config = Regex::config()
            .which_captures(WhichCaptures::Implicit)
            .nfa_size_limit(limit)
            .hybrid_cache_capacity(MAX_AUTOMATON_BYTES);
        let build = |patterns: &[&String]| {
            Regex::builder().configure(config.clone()).build_many(patterns).map_err(|error| too_large(&error))
        };
        let targets = patterns.iter().zip(targets).map(|(pattern, (rule, label, check))| {
            Ok(Target {
                regex: build(&[pattern])?,
                rule,
                label,
                check,
                has_boundary: pattern.contains(r"\b"),
            })
        });
        let targets = targets.collect::<Result<Vec<_>, InvalidRule>>()?;
        let search = |indexes: Vec<usize>| {
            let own: Vec<_> = indexes.iter().map(|index| &patterns[*index]).collect();
            (!own.is_empty()).then(|| Ok(Search { regex: build(&own)?, targets: indexes })).transpose()
        };
        let (own, built_in) = (0..targets.len()).partition(|index| targets[*index].label == OWN_LABEL);
        let prefixes = DFA::builder()
            .configure(DFA::config().match_kind(MatchKind::All).skip_cache_capacity_check(true))
            .thompson(thompson::Config::new().which_captures(WhichCaptures::None).nfa_size_limit(limit))
            .build_many(&patterns);
        let min_bytes = patterns
            .iter()
            .filter_map(|pattern| regex_syntax::parse(pattern).ok()?.properties().minimum_len());
        Ok(Self {
            built_in: search(built_in)?,
            own: search(own)?,
            min_bytes: min_bytes.min().unwrap_or(0),
            prefixes: prefixes.map_err(|error| too_large(&error))?,
            targets,
            exceptions,
        })
    }

    /// The findings in order of their start. Those of different rules may overlap.
    pub fn scan(&self, text: &str) -> Vec<Finding> {
        if text.len() < self.min_bytes {
            return Vec::new();
        }
        self.scan_range(text, 0..text.len(), &mut Vec::new())
    }

    /// The findings in a JSON member's value that need its name as context, as in `"phone": "5552671"`.
    pub fn scan_named(&self, name: &str, value: &str) -> Vec<Finding> {
        if value.len() > MAX_NAMED_BYTES
            || name.len() > CONTEXT_BYTES
            || !value.contains(|c: char| c.is_ascii_digit())
        {
            return Vec::new();
        }
        let start = name.len() + ": ".len();
        let within = |finding: Finding| {
            Some(Finding {
                range: finding.range.start.checked_sub(start)?..finding.range.end - start,
                ..finding
            })
        };
        self.scan(&format!("{name}: {value}")).into_iter().filter_map(within).collect()
    }

    /// Tries the candidates that start in `range`. `resume` has, by pattern, the end of its last candidate.
    pub(crate) fn scan_range(
        &self,
        text: &str,
        range: Range<usize>,
        resume: &mut Vec<usize>,
    ) -> Vec<Finding> {
        let parts = self
            .built_in
            .iter()
            .flat_map(|search| hints::parts(text, range.start).map(move |part| (search, part)));
        let parts = parts.take_while(|(_, part)| part.start < range.end);
        let mut findings = Vec::new();
        for (search, part) in parts.chain(self.own.iter().map(|search| (search, range.start..text.len()))) {
            resume.resize(self.targets.len(), 0);
            let mut at = part.start;
            let end = part.end.min(range.end);
            while let Some(first) =
                search.regex.search(&Input::new(text).range(at..part.end)).filter(|found| found.start() < end)
            {
                // Another pattern's candidate may start within this one.
                for start in first.start()..first.end().min(end) {
                    let input = Input::new(text).range(start..).anchored(Anchored::Yes);
                    let is_candidate = start == first.start() || search.regex.is_match(input.clone());
                    for &index in search.targets.iter().filter(|_| is_candidate) {
                        let target = &self.targets[index];
                        let resume = &mut resume[index];
                        let found = (*resume <= start).then(|| target.regex.search(&input)).flatten();
                        findings.extend(found.and_then(|found| self.check(text, target, found, resume)));
                    }
                }
                at = first.end();
            }
            for escape in escapes::ending_in(text, part.start..end) {
                let targets = search.targets.iter().map(|index| &self.targets[*index]);
                findings.extend(targets.filter_map(|target| self.after_escape(text, target, escape.clone())));
            }
        }
        findings.sort_by_key(Finding::order);
        findings.dedup();
        findings
    }

    /// Tries a pattern with a word boundary as if the text started after the escape.
    fn after_escape(&self, text: &str, target: &Target, escape: Range<usize>) -> Option<Finding> {
        let rest = &text[escape.end..];
        let before = context(text, escape.start + 1);
        if !target.has_boundary || !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || "+(".contains(c))
        {
            return None;
        }
        let limit = if target.label == OWN_LABEL { OWN_BYTES_AFTER_ESCAPE } else { usize::MAX };
        let input = Input::new(rest).range(..rest.floor_char_boundary(limit)).anchored(Anchored::Yes);
        let part = (target.check)(Candidate { before, text: &rest[..target.regex.search(&input)?.end()] })?;
        self.finding(text, target, escape.end + part.start..escape.end + part.end)
    }

    fn check(&self, text: &str, target: &Target, found: Match, resume: &mut usize) -> Option<Finding> {
        let start = found.start();
        *resume = found.end();
        let part = (target.check)(Candidate { before: context(text, start), text: &text[found.range()] })?;
        let range = start + part.start..start + part.end;
        // A second value may follow in the rest of the candidate.
        *resume = range.end;
        self.finding(
            text,
            target,
            if target.label == OWN_LABEL { range } else { escapes::without_start(text, range) },
        )
    }

    fn finding(
        &self,
        text: &str,
        &Target { rule, label, .. }: &Target,
        range: Range<usize>,
    ) -> Option<Finding> {
        let is_allowed = self.exceptions[rule].is_match(&text[range.clone()]);
        (!is_allowed).then_some(Finding { rule, label: label.into(), range, replacement: None })
    }
}

fn context(text: &str, end: usize) -> &str {
    &text[text.ceil_char_boundary(end.saturating_sub(CONTEXT_BYTES))..end]
}

impl Finding {
    pub(crate) const fn order(&self) -> (usize, usize, usize) {
        (self.range.start, self.rule, self.range.end)
    }
}

/// One expression for all words. It prefers the longest.
fn word_pattern(words: &[String]) -> Option<String> {
    let mut words: Vec<&str> = words.iter().map(|word| word.trim()).collect();
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    let boundary = |c: Option<char>| if c.is_some_and(|c| c.is_ascii_alphanumeric()) { r"\b" } else { "" };
    let pattern = |word: &&str| {
        let parts: Vec<_> = word.split_whitespace().map(regex_syntax::escape).collect();
        [boundary(word.chars().next()), &parts.join(r"\s+"), boundary(word.chars().next_back())].concat()
    };
    (!words.is_empty()).then(|| format!("(?i:{})", words.iter().map(pattern).collect::<Vec<_>>().join("|")))
}

/// Validates an expression, and makes its word boundaries ASCII, which an automaton can decide.
fn checked(rule: usize, pattern: &str) -> Result<String, InvalidRule> {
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
        match (next, (next == '\\').then(|| chars.next()).flatten()) {
            (_, Some(boundary @ ('b' | 'B'))) => {
                result.extend(["(?-u:\\", boundary.encode_utf8(&mut [0; 4]), ")"]);
            }
            (_, escaped) => result.extend([next].into_iter().chain(escaped)),
        }
    }
    Ok(result)
}
