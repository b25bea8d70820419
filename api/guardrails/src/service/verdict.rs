//! Decodes the responses of external guardrail services into a [`Verdict`].
//!
//! A service either marks values that can be masked, which become findings, or *rejects* content as a whole. A
//! rejection that can be traced to a document is stored as a special finding on each of that document's texts.

use std::ops::Range;

use serde_json::{Map, Value};

use super::{Check, Form, Protocol, SEPARATOR, Text, join, names};
use crate::patterns::CUSTOM_LABEL;
use crate::repeats::is_whole_word;
use crate::scanner::Finding;

const MAX_LABEL_CHARS: usize = 32;

/// What a service has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The findings in each text of the call. Their rule index is 0.
    pub findings: Vec<Vec<Finding>>,
    /// Whether the service rejected the call without a way to tell which document caused it.
    pub is_rejected: bool,
}

impl Verdict {
    /// Whether the service objects to anything that cannot be masked.
    pub fn has_rejection(&self) -> bool {
        self.is_rejected || self.findings.iter().flatten().any(Finding::is_rejection)
    }
}

impl Check<'_> {
    /// Reads the response. Returns `None` if it is malformed or has no clear decision. The `read_` functions below fill
    /// in the verdict, and return `None` in the same cases.
    pub fn verdict(&self, response: &[u8]) -> Option<Verdict> {
        let response: Value = serde_json::from_slice(response).ok()?;
        let mut verdict = Verdict { findings: vec![Vec::new(); self.range.len()], is_rejected: false };
        match self.protocol {
            Protocol::Generic { .. } => self.read_generic(&response, &mut verdict)?,
            Protocol::Presidio { .. } => self.read_presidio(&response, &mut verdict)?,
            Protocol::Bedrock { .. } => self.read_bedrock(&response, &mut verdict)?,
            Protocol::Moderation { categories, .. } => {
                self.read_moderation(&response, categories, &mut verdict)?;
            }
        }
        // With a single document, the cause of a rejection is known.
        if verdict.is_rejected && self.documents.len() == 1 {
            verdict = Verdict {
                findings: self.texts().map(|text| vec![rejection(text)]).collect(),
                is_rejected: false,
            };
        }
        Some(verdict)
    }

    /// The response has one result per document. A flagged document is rejected if one of its categories is in
    /// `categories`, or if that list is empty.
    fn read_moderation(&self, response: &Value, categories: &[String], verdict: &mut Verdict) -> Option<()> {
        let results =
            response["results"].as_array().filter(|results| results.len() == self.documents.len())?;
        let mut findings = verdict.findings.iter_mut();
        for (result, document) in results.iter().zip(&self.documents) {
            let mut flagged_categories =
                result["categories"].as_object().into_iter().flatten().filter(|(_, is_set)| **is_set == true);
            let is_listed = |name: &str| categories.iter().any(|listed| names::is_same(listed, name));
            let is_relevant = categories.is_empty() || flagged_categories.any(|(name, _)| is_listed(name));
            let is_rejected = result["flagged"].as_bool()? && is_relevant;
            for (text, findings) in document.iter().zip(&mut findings) {
                findings.extend(is_rejected.then(|| rejection(text)));
            }
        }
        Some(())
    }

    /// The service either blocks the call or returns every text, possibly rewritten. Each change becomes a finding.
    fn read_generic(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        // LiteLLM takes an empty list for no list.
        let new_texts = response["texts"].as_array().filter(|texts| !texts.is_empty());
        let is_intervention = match response["action"].as_str()? {
            "NONE" => false,
            "GUARDRAIL_INTERVENED" => true,
            "BLOCKED" => {
                verdict.is_rejected = true;
                return Some(());
            }
            _ => return None,
        };
        let Some(new_texts) = new_texts else {
            verdict.is_rejected = is_intervention;
            return Some(());
        };
        let prose: Vec<_> =
            self.texts().zip(&mut verdict.findings).filter(|(text, _)| text.form == Form::Prose).collect();
        if new_texts.len() != prose.len() {
            return None;
        }
        for ((old, findings), new) in prose.into_iter().zip(new_texts) {
            findings.extend(difference(old.text, new.as_str()?));
        }

        // Only texts can be changed, so a tool call that the service has changed by itself is rejected.
        let functions =
            |calls: &[Value]| calls.iter().map(|call| call["function"].clone()).collect::<Vec<_>>();
        let has_new_calls = response["tool_calls"].as_array().is_some_and(|calls| {
            !calls.is_empty() && functions(calls) != functions(&self.objects(Form::ToolCall))
        });
        verdict.is_rejected = is_intervention && has_new_calls && verdict.findings.iter().all(Vec::is_empty);
        Some(())
    }

    /// Presidio's offsets count code points. An entity may span the texts of a document.
    fn read_presidio(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        let document = join(self.documents.first()?);
        // Maps the index of a code point to its byte offset.
        let offsets: Vec<usize> = document.char_indices().map(|(at, _)| at).chain([document.len()]).collect();
        for entity in response.as_array()? {
            let offset = |name: &str| offsets.get(usize::try_from(entity[name].as_u64()?).ok()?).copied();
            let start = offset("start")?;
            let end = offset("end")?;

            // Each text gets the part of the entity that lies within it.
            let mut text_start = 0;
            for (Text { text, .. }, findings) in self.texts().zip(&mut verdict.findings) {
                let range = start.saturating_sub(text_start)..end.saturating_sub(text_start).min(text.len());
                if !range.is_empty() {
                    findings.push(finding(&entity["entity_type"], range));
                }
                text_start += text.len() + SEPARATOR.len();
            }
        }
        Some(())
    }

    /// Bedrock lists what it detected as items, each with an action. An item with the action `ANONYMIZED` becomes a
    /// finding wherever its value occurs in the texts. If the value occurs nowhere, or an item has another action such
    /// as `BLOCKED`, the texts are rejected.
    fn read_bedrock(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        match response["action"].as_str()? {
            "NONE" => return Some(()),
            "GUARDRAIL_INTERVENED" => {}
            _ => return None,
        }

        for item in bedrock_items(response).filter(|item| item["action"] != "NONE") {
            let is_masked = if item["action"] == "ANONYMIZED" {
                self.add_anonymized(item, &mut verdict.findings)
            } else {
                false
            };
            // An item without an action is only informative.
            verdict.is_rejected |= !is_masked && item["action"].is_string();
        }
        // Bedrock intervened, so having nothing to mask is a rejection too.
        verdict.is_rejected |= verdict.findings.iter().all(Vec::is_empty);
        Some(())
    }

    /// Adds a finding for each occurrence of the value of a Bedrock item. Returns whether there was any.
    fn add_anonymized(&self, item: &Value, findings_by_text: &mut [Vec<Finding>]) -> bool {
        let value = item["match"].as_str().unwrap_or_default();
        if value.is_empty() {
            return false;
        }
        // "Ann" is not masked within "Annual", unless it occurs only within words.
        let occurs_as_word =
            self.texts().any(|one| occurrences(one.text, value).any(|at| is_whole_word(one.text, at)));

        let mut has_added = false;
        for (Text { text, .. }, findings) in self.texts().zip(findings_by_text) {
            for range in occurrences(text, value) {
                if !occurs_as_word || is_whole_word(text, range.clone()) {
                    findings.push(finding(&item["type"], range));
                    has_added = true;
                }
            }
        }
        has_added
    }
}

/// The items at `assessments[].<policy>.<list>[]` of a Bedrock response.
fn bedrock_items(response: &Value) -> impl Iterator<Item = &Value> {
    let assessments = response["assessments"].as_array().into_iter().flatten();
    let policies = assessments.filter_map(Value::as_object).flat_map(Map::values);
    let lists = policies.filter_map(Value::as_object).flat_map(Map::values);
    lists.filter_map(Value::as_array).flatten()
}

fn occurrences(text: &str, value: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices(value).map(|(at, _)| at..at + value.len())
}

fn rejection(text: &Text<'_>) -> Finding {
    Finding { rule: 0, label: "".into(), range: 0..text.text.len(), replacement: None }
}

/// A finding whose label is the service's name for the kind of value, reduced to safe characters.
fn finding(kind: &Value, range: Range<usize>) -> Finding {
    let chars = kind.as_str().unwrap_or_default().chars().filter(|c| c.is_ascii_alphanumeric() || *c == '_');
    let label: String = chars.take(MAX_LABEL_CHARS).collect();
    Finding {
        rule: 0,
        label: if label.is_empty() { CUSTOM_LABEL.into() } else { label.into() },
        range,
        replacement: None,
    }
}

/// The finding that turns `old` into `new`. It covers the part between their common prefix and their common suffix.
fn difference(old: &str, new: &str) -> Option<Finding> {
    if old == new {
        return None;
    }
    let mut prefix = common_bytes(old.chars(), new.chars());
    let mut suffix = common_bytes(old[prefix..].chars().rev(), new[prefix..].chars().rev());
    // A finding cannot be empty, so a pure insertion replaces the whole text.
    if prefix + suffix == old.len() {
        prefix = 0;
        suffix = 0;
    }

    let replacement = Some(new[prefix..new.len() - suffix].to_owned());
    Some(Finding { replacement, ..finding(&Value::Null, prefix..old.len() - suffix) })
}

/// The size in bytes of the characters with which both sequences start.
fn common_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(char, _)| char.len_utf8()).sum()
}
