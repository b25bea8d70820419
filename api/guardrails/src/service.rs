//! The requests and responses of external checks.

use std::ops::Range;

use serde_json::{Value, json};

use crate::scanner::Finding;

const GENERIC_PATH: &str = "/beta/litellm_basic_guardrail_api";
/// Separates the texts of a document.
const SEPARATOR: &str = "\n\n";
/// Documents are split between texts at this size.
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
        /// Empty for all.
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
        /// Empty for all.
        categories: Vec<String>,
    },
}

/// A text to check.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a> {
    /// The text.
    pub text: &'a str,
    /// The texts of one message are shown together.
    pub message: Option<usize>,
}

/// One call to a service.
#[derive(Debug)]
pub struct Check<'a> {
    protocol: &'a Protocol,
    /// The positions of its texts among all.
    pub range: Range<usize>,
    /// The texts, by document.
    documents: Vec<&'a [Text<'a>]>,
}

/// What a service has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// By text. The findings are for rule 0.
    pub findings: Vec<Vec<Finding>>,
    /// It objects to something that has no position, and so cannot be masked.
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
        let own = match self {
            Self::Generic { .. } => GENERIC_PATH.to_owned(),
            Self::Presidio { .. } => "/analyze".to_owned(),
            Self::Bedrock { identifier, version } => {
                format!("/guardrail/{}/version/{version}/apply", encoded(identifier))
            }
            Self::Moderation { .. } => "/moderations".to_owned(),
        };
        let base = base.trim_end_matches('/');
        base.strip_suffix(&own).unwrap_or(base).to_owned() + &own
    }

    /// The size of the pieces in which a longer text is sent.
    pub const fn piece_bytes(&self) -> usize {
        match self {
            // It returns whole texts, so it gets them whole.
            Self::Generic { .. } => usize::MAX,
            // A call runs on one core, at as little as 10 KB per second. Small calls spread over the analyzer's
            // workers, and finish well within the timeout.
            Self::Presidio { .. } => 8 << 10,
            Self::Bedrock { .. } | Self::Moderation { .. } => 64 << 10,
        }
    }

    /// Divides texts among calls.
    pub fn checks<'a>(&'a self, texts: &'a [Text<'a>]) -> Vec<Check<'a>> {
        let mut bytes = 0;
        let max_bytes = DOCUMENT_BYTES.min(self.piece_bytes());
        let documents: Vec<_> = texts
            .chunk_by(|last, next| {
                bytes += last.text.len();
                let is_joined = last.message == next.message && bytes + next.text.len() <= max_bytes;
                bytes *= usize::from(is_joined);
                is_joined
            })
            .collect();
        let per_call = if matches!(self, Self::Presidio { .. }) { 1 } else { MAX_DOCUMENTS_PER_CALL };
        let mut end = 0;
        let check = |documents: &[&'a [Text<'a>]]| {
            let start = end;
            end += documents.iter().map(|texts| texts.len()).sum::<usize>();
            Check { protocol: self, range: start..end, documents: documents.to_vec() }
        };
        documents.chunks(per_call).map(check).collect()
    }
}

impl Check<'_> {
    /// The request's body. `call` has the members of the generic API that describe the call.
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
            Protocol::Presidio { language, entities, threshold } => json!({
                "text": documents.collect::<String>(), "language": language, "score_threshold": threshold,
                "entities": Some(entities).filter(|entities| !entities.is_empty()),
            }),
            Protocol::Bedrock { .. } => json!({
                "source": if phase == Phase::Request { "INPUT" } else { "OUTPUT" },
                "content": documents.map(|text| json!({"text": {"text": text}})).collect::<Vec<_>>(),
            }),
            Protocol::Moderation { model, .. } => {
                json!({"model": model, "input": documents.collect::<Vec<_>>()})
            }
        }
    }

    /// Reads the response. Returns `None` unless it is a clear decision.
    pub fn verdict(&self, response: &[u8]) -> Option<Verdict> {
        let response: Value = serde_json::from_slice(response).ok()?;
        let mut verdict = Verdict { findings: vec![Vec::new(); self.range.len()], is_rejected: false };
        match self.protocol {
            Protocol::Generic { .. } => self.read_generic(&response, &mut verdict)?,
            Protocol::Presidio { .. } => self.read_presidio(&response, &mut verdict)?,
            Protocol::Bedrock { .. } => self.read_bedrock(&response, &mut verdict)?,
            Protocol::Moderation { categories, .. } => {
                for result in
                    response["results"].as_array().filter(|all| all.len() == self.documents.len())?
                {
                    let is_listed = |name: &String| result["categories"][name] == true;
                    verdict.is_rejected |= result["flagged"].as_bool()?
                        && (categories.is_empty() || categories.iter().any(is_listed));
                }
            }
        }
        Some(verdict)
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.documents.iter().copied().flatten().map(|text| text.text)
    }

    fn read_generic(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        let action = response["action"]
            .as_str()
            .filter(|name| ["NONE", "BLOCKED", "GUARDRAIL_INTERVENED"].contains(name))?;
        verdict.is_rejected = action == "BLOCKED";
        let Some(new) = response["texts"].as_array().filter(|_| !verdict.is_rejected) else {
            verdict.is_rejected |= action != "NONE";
            return Some(());
        };
        (new.len() == verdict.findings.len()).then_some(())?;
        for ((old, new), findings) in self.texts().zip(new).zip(&mut verdict.findings) {
            findings.extend(difference(old, new.as_str()?));
        }
        Some(())
    }

    /// Its offsets count code points. An entity may span the texts of a document.
    fn read_presidio(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        let document = join(self.documents.first()?);
        let offsets: Vec<usize> = document.char_indices().map(|(at, _)| at).chain([document.len()]).collect();
        for entity in response.as_array()? {
            let offset = |name: &str| offsets.get(usize::try_from(entity[name].as_u64()?).ok()?).copied();
            let start = offset("start")?;
            let end = offset("end")?;
            let mut at = 0;
            for (text, findings) in self.texts().zip(&mut verdict.findings) {
                let range = start.saturating_sub(at)..end.saturating_sub(at).min(text.len());
                findings.extend((!range.is_empty()).then(|| finding(&entity["entity_type"], range)));
                at += text.len() + SEPARATOR.len();
            }
        }
        Some(())
    }

    /// An intervention is a mask only if every assessment with an action says so, and names a value that is there.
    fn read_bedrock(&self, response: &Value, verdict: &mut Verdict) -> Option<()> {
        match response["action"].as_str()? {
            "NONE" => return Some(()),
            "GUARDRAIL_INTERVENED" => {}
            _ => return None,
        }
        let policies =
            response["assessments"].as_array().into_iter().flatten().filter_map(Value::as_object).flatten();
        let lists = policies.filter_map(|(_, policy)| policy.as_object()).flatten();
        for item in
            lists.filter_map(|(_, list)| list.as_array()).flatten().filter(|item| item["action"] != "NONE")
        {
            let value =
                item["match"].as_str().filter(|value| item["action"] == "ANONYMIZED" && !value.is_empty());
            let mut is_masked = false;
            for (text, findings) in self.texts().zip(&mut verdict.findings) {
                for (at, value) in value.into_iter().flat_map(|value| text.match_indices(value)) {
                    findings.push(finding(&item["type"], at..at + value.len()));
                    is_masked = true;
                }
            }
            verdict.is_rejected |= !is_masked && item["action"].is_string();
        }
        verdict.is_rejected |= verdict.findings.iter().all(Vec::is_empty);
        Some(())
    }
}

fn join(texts: &[Text<'_>]) -> String {
    texts.iter().map(|text| text.text).collect::<Vec<_>>().join(SEPARATOR)
}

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

/// The part between the common start and end. It is never empty, because a finding needs a position.
fn difference(old: &str, new: &str) -> Option<Finding> {
    let common = |pairs: &mut dyn Iterator<Item = (char, char)>| {
        pairs.take_while(|(one, other)| one == other).map(|(char, _)| char.len_utf8()).sum::<usize>()
    };
    let mut start = common(&mut old.chars().zip(new.chars()));
    let mut end = common(&mut old[start..].chars().rev().zip(new[start..].chars().rev()));
    if start + end == old.len() {
        start = 0;
        end = 0;
    }
    let replacement = Some(new[start..new.len() - end].to_owned());
    (old != new).then(|| Finding { replacement, ..finding(&Value::Null, start..old.len() - end) })
}

#[cfg(test)]
#[path = "service_test.rs"]
mod tests;
