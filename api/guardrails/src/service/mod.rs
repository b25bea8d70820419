//! Encodes the requests to external guardrail services, and decodes their responses.
//!
//! The texts of one message are joined into a *document*, so that a service sees them in context. One [`Check`] is one
//! call, with one or more documents.

use std::ops::Range;

use serde_json::{Map, Value, json};

use crate::scanner::Finding;

const GENERIC_PATH: &str = "/beta/litellm_basic_guardrail_api";
/// Separates the texts of a document.
const SEPARATOR: &str = "\n\n";
/// A text starts a new document if it would make the current one larger than this.
const DOCUMENT_BYTES: usize = 20_000;
const MAX_DOCUMENTS_PER_CALL: usize = 32;
const MAX_LABEL_CHARS: usize = 32;

/// Which way content travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// From the client.
    Request,
    /// To the client.
    Response,
}

/// A service's API and its settings.
#[derive(Clone, Debug)]
pub enum Protocol {
    /// LiteLLM's generic guardrail API: `GenericGuardrailAPIRequest` in the package `litellm` 1.114.
    Generic {
        /// Its `additional_provider_specific_params`.
        parameters: Value,
    },
    /// `/analyze` of Presidio's analyzer: `AnalyzerRequest` in the package `presidio-analyzer`.
    Presidio {
        /// The language of the texts.
        language: String,
        /// The entity types to detect. An empty list means all.
        entities: Vec<String>,
        /// The min score.
        threshold: f64,
    },
    /// `ApplyGuardrail` in `botocore`'s model of `bedrock-runtime`.
    Bedrock {
        /// The guardrail's ID or ARN.
        identifier: String,
        /// A number, or `DRAFT`.
        version: String,
    },
    /// `ModerationCreateParams` in the package `openai`.
    Moderation {
        /// The model.
        model: String,
        /// The categories that cause a rejection. An empty list means all.
        categories: Vec<String>,
    },
}

/// A text to check.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a> {
    /// The text.
    pub text: &'a str,
    /// The index of the text's message. The texts of one message are sent as one document.
    pub message: Option<usize>,
}

/// One call to a service.
#[derive(Debug)]
pub struct Check<'a> {
    protocol: &'a Protocol,
    /// The indexes of this call's texts in the list that [`Protocol::checks`] received.
    pub range: Range<usize>,
    /// The texts, by document.
    documents: Vec<&'a [Text<'a>]>,
}

/// What a service has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The findings in each text of the call. Their rule index is 0.
    pub findings: Vec<Vec<Finding>>,
    /// The service objects to something that has no position, and so cannot be masked.
    pub is_rejected: bool,
}

impl Phase {
    /// The name in logs, metrics and messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Response => "response",
        }
    }
}

impl Protocol {
    /// The path of a call, after the service's base path.
    pub fn path(&self, base: &str) -> String {
        let encoded = |text: &str| text.replace(':', "%3A").replace('/', "%2F");
        let api_path = match self {
            Self::Generic { .. } => GENERIC_PATH.to_owned(),
            Self::Presidio { .. } => "/analyze".to_owned(),
            Self::Bedrock { identifier, version } => {
                format!("/guardrail/{}/version/{version}/apply", encoded(identifier))
            }
            Self::Moderation { .. } => "/moderations".to_owned(),
        };
        let base = base.trim_end_matches('/');
        // The configured base path may already end with the service's own path.
        base.strip_suffix(&api_path).unwrap_or(base).to_owned() + &api_path
    }

    /// The size of the pieces into which the caller splits a longer text, before it calls [`Protocol::checks`].
    pub const fn piece_bytes(&self) -> usize {
        match self {
            // The service returns each text rewritten, so it must get whole texts.
            Self::Generic { .. } => usize::MAX,
            // A call runs on one core, at as little as 10 KB per second. Small calls spread over the analyzer's
            // workers, and finish well within the timeout.
            Self::Presidio { .. } => 8 << 10,
            Self::Bedrock { .. } | Self::Moderation { .. } => 64 << 10,
        }
    }

    /// Divides texts among calls.
    pub fn checks<'a>(&'a self, texts: &'a [Text<'a>]) -> Vec<Check<'a>> {
        // Presidio's API takes a single text.
        let documents_per_call =
            if matches!(self, Self::Presidio { .. }) { 1 } else { MAX_DOCUMENTS_PER_CALL };

        let mut checks = Vec::new();
        let mut start = 0;
        for documents in self.documents(texts).chunks(documents_per_call) {
            let end = start + documents.iter().map(|texts| texts.len()).sum::<usize>();
            checks.push(Check { protocol: self, range: start..end, documents: documents.to_vec() });
            start = end;
        }
        checks
    }

    /// Groups consecutive texts of one message, up to the max size of a document.
    fn documents<'a>(&self, texts: &'a [Text<'a>]) -> Vec<&'a [Text<'a>]> {
        let max_bytes = DOCUMENT_BYTES.min(self.piece_bytes());
        // The size of the current document up to and including `last`. `chunk_by` visits the pairs of neighbours in
        // order.
        let mut document_bytes = 0;
        let is_same_document = |last: &Text<'_>, next: &Text<'_>| {
            document_bytes += last.text.len();
            let is_joined = last.message == next.message && document_bytes + next.text.len() <= max_bytes;
            if !is_joined {
                document_bytes = 0;
            }
            is_joined
        };
        texts.chunk_by(is_same_document).collect()
    }
}

impl Check<'_> {
    /// The size of all texts.
    pub fn text_bytes(&self) -> usize {
        self.documents.iter().copied().flatten().map(|text| text.text.len()).sum()
    }

    /// The request's body. `call` is a JSON object with metadata about the client's request. Only the generic API
    /// receives it.
    pub fn request(&self, phase: Phase, call: &Value) -> Value {
        let documents = self.documents.iter().map(|texts| join(texts));
        match self.protocol {
            Protocol::Generic { parameters } => {
                let mut body = call.clone();
                body["input_type"] = phase.name().into();
                body["texts"] = self.texts().collect::<Vec<_>>().into();
                body["additional_provider_specific_params"] = parameters.clone();
                body
            }
            Protocol::Presidio { language, entities, threshold } => {
                // A call to Presidio has exactly one document.
                let entities = if entities.is_empty() { None } else { Some(entities) };
                json!({
                    "text": documents.collect::<String>(),
                    "language": language,
                    "score_threshold": threshold,
                    "entities": entities,
                })
            }
            Protocol::Bedrock { .. } => json!({
                "source": if phase == Phase::Request { "INPUT" } else { "OUTPUT" },
                "content": documents.map(|text| json!({"text": {"text": text}})).collect::<Vec<_>>(),
            }),
            Protocol::Moderation { model, .. } => {
                json!({"model": model, "input": documents.collect::<Vec<_>>()})
            }
        }
    }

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
                let results = response["results"].as_array()?;
                if results.len() != self.documents.len() {
                    return None;
                }
                for result in results {
                    let is_flagged = result["flagged"].as_bool()?;
                    let is_in_category = |name: &String| result["categories"][name] == true;
                    let is_relevant = categories.is_empty() || categories.iter().any(is_in_category);
                    verdict.is_rejected |= is_flagged && is_relevant;
                }
            }
        }
        Some(verdict)
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.documents.iter().copied().flatten().map(|text| text.text)
    }

    /// The service either blocks the call or returns every text, possibly rewritten. Each change becomes a finding.
    fn read_generic(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        let new_texts = match (response["action"].as_str()?, response["texts"].as_array()) {
            ("NONE" | "GUARDRAIL_INTERVENED", Some(new_texts)) => new_texts,
            ("NONE", None) => return Some(()),
            ("BLOCKED", _) | ("GUARDRAIL_INTERVENED", None) => {
                verdict.is_rejected = true;
                return Some(());
            }
            _ => return None,
        };
        if new_texts.len() != verdict.findings.len() {
            return None;
        }

        for ((old, new), findings) in self.texts().zip(new_texts).zip(&mut verdict.findings) {
            findings.extend(difference(old, new.as_str()?));
        }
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
            for (text, findings) in self.texts().zip(&mut verdict.findings) {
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
            let mut is_masked = false;
            if item["action"] == "ANONYMIZED"
                && let Some(value) = item["match"].as_str()
                && !value.is_empty()
            {
                for (text, findings) in self.texts().zip(&mut verdict.findings) {
                    for (at, _) in text.match_indices(value) {
                        findings.push(finding(&item["type"], at..at + value.len()));
                        is_masked = true;
                    }
                }
            }
            // An item without an action is only informative.
            verdict.is_rejected |= !is_masked && item["action"].is_string();
        }
        // Bedrock intervened, so having nothing to mask is a rejection too.
        verdict.is_rejected |= verdict.findings.iter().all(Vec::is_empty);
        Some(())
    }
}

/// The items at `assessments[].<policy>.<list>[]` of a Bedrock response.
fn bedrock_items(response: &Value) -> impl Iterator<Item = &Value> {
    let assessments = response["assessments"].as_array().into_iter().flatten();
    let policies = assessments.filter_map(Value::as_object).flat_map(Map::values);
    let lists = policies.filter_map(Value::as_object).flat_map(Map::values);
    lists.filter_map(Value::as_array).flatten()
}

fn join(texts: &[Text<'_>]) -> String {
    texts.iter().map(|text| text.text).collect::<Vec<_>>().join(SEPARATOR)
}

/// A finding whose label is the service's name for the kind of value, reduced to safe characters.
fn finding(kind: &Value, range: Range<usize>) -> Finding {
    let chars =
        kind.as_str().unwrap_or("REDACTED").chars().filter(|c| c.is_ascii_alphanumeric() || *c == '_');
    Finding {
        rule: 0,
        label: chars.take(MAX_LABEL_CHARS).collect::<String>().into(),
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

#[cfg(test)]
#[path = "service_test.rs"]
mod tests;
