//! Encodes the requests to external guardrail services, and decodes their responses.
//!
//! The texts of one message are joined into a *document*, so that a service sees them in context. One [`Check`] is one
//! call, with one or more documents.

pub mod names;
mod verdict;

use std::ops::Range;

use serde_json::{Value, json};
use tollgate_api_types::spans::Role;

pub use self::verdict::Verdict;

const GENERIC_PATH: &str = "/beta/litellm_basic_guardrail_api";
/// Separates the texts of a document.
const SEPARATOR: &str = "\n\n";
/// A text starts a new document if it would make the current one larger than this.
const DOCUMENT_BYTES: usize = 20_000;
const MAX_DOCUMENTS_PER_CALL: usize = 32;
/// Bedrock counts text in units of up to 1,000 characters. Its lowest quota is 25 units for a call ("Amazon Bedrock
/// endpoints and quotas", and `BEDROCK_APPLY_GUARDRAIL_CHUNK_BUDGET_CHARS` in the package `litellm`).
const BEDROCK_UNIT_BYTES: usize = 1_000;
const MAX_BEDROCK_UNITS: usize = 25;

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
    /// Identifies the text's message or tool result. Neighbours with the same number are sent as one document.
    pub group: Option<usize>,
    /// What the text is for.
    pub role: Role,
    /// What the text is.
    pub form: Form,
}

/// What a text is. Only the generic API gets anything but prose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Any text.
    Prose,
    /// An element of `tool_calls` in Chat Completions, as JSON.
    ToolCall,
    /// An element of `tools`, likewise.
    ToolDefinition,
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
            // One unit is left for the overlap with the piece before.
            Self::Bedrock { .. } => (MAX_BEDROCK_UNITS - 1) * BEDROCK_UNIT_BYTES,
            Self::Moderation { .. } => 64 << 10,
        }
    }

    /// Whether the service gets texts of this form.
    pub fn takes(&self, form: Form) -> bool {
        form == Form::Prose || matches!(self, Self::Generic { .. })
    }

    /// Divides texts among calls. With `isolates_results`, a rejection can be traced to the tool result that caused it.
    pub fn checks<'a>(&'a self, texts: &'a [Text<'a>], isolates_results: bool) -> Vec<Check<'a>> {
        let mut checks: Vec<Check<'a>> = Vec::new();
        let mut start = 0;
        for document in self.documents(texts) {
            let end = start + document.len();
            match checks.last_mut() {
                Some(check) if self.has_room(&check.documents, document, isolates_results) => {
                    check.range.end = end;
                    check.documents.push(document);
                }
                Some(_) | None => {
                    checks.push(Check { protocol: self, range: start..end, documents: vec![document] });
                }
            }
            start = end;
        }
        checks
    }

    /// Whether a call that has `documents` can take `next` too.
    fn has_room(&self, documents: &[&[Text<'_>]], next: &[Text<'_>], isolates_results: bool) -> bool {
        let first = documents[0][0];
        let must_be_alone = isolates_results && [first.role, next[0].role].contains(&Role::ToolResult);
        let units = |texts: &[Text<'_>]| {
            texts
                .iter()
                .map(|text| text.text.len() + SEPARATOR.len())
                .sum::<usize>()
                .div_ceil(BEDROCK_UNIT_BYTES)
        };
        documents.len() < MAX_DOCUMENTS_PER_CALL
            && match self {
                Self::Generic { .. } => !must_be_alone,
                // Its API takes a single text.
                Self::Presidio { .. } => false,
                Self::Bedrock { .. } => {
                    let all_units: usize = documents.iter().copied().chain([next]).map(units).sum();
                    !must_be_alone
                        && first.is_instruction() == next[0].is_instruction()
                        && all_units <= MAX_BEDROCK_UNITS
                }
                // It has a result for each document.
                Self::Moderation { .. } => true,
            }
    }

    /// Groups consecutive texts of one message, up to the max size of a document.
    fn documents<'a>(&self, texts: &'a [Text<'a>]) -> Vec<&'a [Text<'a>]> {
        let max_bytes = DOCUMENT_BYTES.min(self.piece_bytes());
        let mut documents = Vec::new();
        // The index of the current document's first text, and the document's size up to and including `last`.
        let mut start = 0;
        let mut document_bytes = 0;
        for (index, last) in texts.iter().enumerate() {
            document_bytes += last.text.len() + SEPARATOR.len();
            let continues = texts
                .get(index + 1)
                .is_some_and(|next| last.can_join(next) && document_bytes + next.text.len() <= max_bytes);
            if !continues {
                documents.push(&texts[start..=index]);
                start = index + 1;
                document_bytes = 0;
            }
        }
        documents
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
                let prose = self.texts().filter(|text| text.form == Form::Prose);
                body["texts"] = prose.map(|text| text.text).collect();
                let lists = [
                    ("structured_messages", self.messages()),
                    ("tool_calls", self.objects(Form::ToolCall)),
                    ("tools", self.objects(Form::ToolDefinition)),
                ];
                for (name, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
                    body[name] = list.into();
                }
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
            Protocol::Bedrock { .. } => {
                // As input, an application's instructions would be taken for an attack ("Detect prompt attacks with
                // Amazon Bedrock Guardrails"). So they are sent as output, to which all other filters still apply.
                let is_input = phase == Phase::Request && !self.texts().any(Text::is_instruction);
                json!({
                    "source": if is_input { "INPUT" } else { "OUTPUT" },
                    "content": documents.map(|text| json!({"text": {"text": text}})).collect::<Vec<_>>(),
                })
            }
            Protocol::Moderation { model, .. } => {
                json!({"model": model, "input": documents.collect::<Vec<_>>()})
            }
        }
    }

    fn texts(&self) -> impl Iterator<Item = &Text<'_>> {
        self.documents.iter().copied().flatten()
    }

    /// The JSON of the texts that have this form.
    fn objects(&self, form: Form) -> Vec<Value> {
        let texts = self.texts().filter(|text| text.form == form);
        texts.filter_map(|text| serde_json::from_str(text.text).ok()).collect()
    }

    /// Each document of prose as a message of Chat Completions.
    fn messages(&self) -> Vec<Value> {
        let message = |texts: &&[Text<'_>]| match texts[0].role {
            Role::System | Role::ToolDefinition => json!({"role": "system", "content": join(texts)}),
            Role::Assistant | Role::ToolCall => json!({"role": "assistant", "content": join(texts)}),
            Role::ToolResult => json!({"role": "tool", "tool_call_id": "", "content": join(texts)}),
            Role::User | Role::File | Role::Other | Role::Parameter => {
                json!({"role": "user", "content": join(texts)})
            }
        };
        self.documents.iter().filter(|texts| texts[0].form == Form::Prose).map(message).collect()
    }
}

impl Text<'_> {
    /// Whether the application has written it to instruct the model.
    pub const fn is_instruction(&self) -> bool {
        matches!(self.role, Role::System | Role::ToolDefinition)
    }

    /// Whether `next` may follow this text in one document.
    fn can_join(&self, next: &Text<'_>) -> bool {
        self.group == next.group
            && self.is_instruction() == next.is_instruction()
            && [self.form, next.form] == [Form::Prose; 2]
    }
}

fn join(texts: &[Text<'_>]) -> String {
    texts.iter().map(|text| text.text).collect::<Vec<_>>().join(SEPARATOR)
}

#[cfg(test)]
#[path = "service_test.rs"]
mod tests;
