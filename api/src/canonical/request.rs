//! The canonical form of a chat request, with one representation for each feature.
//!
//! A field exists here if at least one target supports it. Decoders refuse features that no other dialect can support,
//! so encoders never have to guess. Vendor-specific fields sent by a client of another dialect are kept unparsed in
//! `extensions`.

use super::{Effort, ImageOutput, Json, JsonPath, LogprobsRequest, Retained, VendorExtension, WebSearch};

/// A request, decoded from one dialect to be encoded in another.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Request {
    /// The model that the client requested. Encoders write the target's model name instead.
    pub(crate) model: String,
    pub(crate) stream: bool,
    /// All turns, including system turns, in the client's order.
    pub(crate) turns: Vec<Turn>,
    /// The client's cap on output tokens, including reasoning.
    pub(crate) max_output: Option<u64>,
    pub(crate) sampling: Sampling,
    /// Stop sequences.
    pub(crate) stop: Vec<String>,
    pub(crate) tools: Vec<Tool>,
    pub(crate) tool_choice: Option<ToolChoice>,
    pub(crate) search: Option<WebSearch>,
    /// Whether the model may call several tools in one turn. The default is true in every API.
    pub(crate) parallel_tool_calls: Option<bool>,
    pub(crate) reasoning: Reasoning,
    pub(crate) format: Option<OutputFormat>,
    /// Restricts the response text to a list of strings or to a regular expression.
    pub(crate) constraint: Option<TextConstraint>,
    /// The number of choices to generate, if it is more than one.
    pub(crate) choices: Option<u64>,
    /// An opaque end-user ID, for abuse detection at the provider.
    pub(crate) user: Option<String>,
    pub(crate) tier: Option<Tier>,
    pub(crate) logprobs: Option<LogprobsRequest>,
    pub(crate) image_output: Option<ImageOutput>,
    /// Vendor-specific fields and tools.
    pub(crate) extensions: Vec<VendorExtension>,
    /// The parts of the request that are needed later, to encode the response. They are never sent upstream.
    pub(crate) retained: Retained,
}

/// Token sampling parameters.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sampling {
    pub(crate) temperature: Option<f64>,
    pub(crate) top_p: Option<f64>,
    pub(crate) top_k: Option<u64>,
    pub(crate) frequency_penalty: Option<f64>,
    pub(crate) presence_penalty: Option<f64>,
    /// Requests deterministic sampling. Every API that supports it treats it as best effort.
    pub(crate) seed: Option<i64>,
}

/// The author of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    System,
    /// User input and tool results.
    User,
    Assistant,
}

/// One message of a conversation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Turn {
    pub(crate) role: Role,
    pub(crate) parts: Vec<Part>,
}

impl Turn {
    /// A turn that the gateway adds, so it has no path in the client's request.
    pub(crate) fn from_text(role: Role, text: String) -> Self {
        Self { role, parts: vec![Part::new(Content::Text(text), JsonPath::default())] }
    }
}

/// A content part of a turn.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Part {
    pub(crate) content: Content,
    /// Anthropic's `cache_control`, unparsed.
    pub(crate) cache: Option<Json>,
    /// Whether the part has OpenAI's `prompt_cache_breakpoint`.
    pub(crate) is_breakpoint: bool,
    /// The resolution at which the model should see an image.
    pub(crate) detail: Option<ImageDetail>,
    /// The part's path in the client's request, for error messages.
    pub(crate) path: JsonPath,
}

impl Part {
    /// A part without a cache marker.
    pub(crate) fn new(content: Content, path: JsonPath) -> Self {
        Self { content, cache: None, is_breakpoint: false, detail: None, path }
    }

    /// The part's cache marker. A marker inside a tool result moves to the result itself, because Anthropic and Bedrock
    /// reject it inside.
    pub(crate) fn cache_marker(&self) -> Option<&Json> {
        let Content::ToolResult { parts, .. } = &self.content else { return self.cache.as_ref() };
        self.cache.as_ref().or(parts.iter().rev().find_map(|part| part.cache.as_ref()))
    }

    /// Whether the part is a breakpoint, or a tool result that contains one.
    pub(crate) fn has_breakpoint(&self) -> bool {
        let Content::ToolResult { parts, .. } = &self.content else { return self.is_breakpoint };
        parts.iter().any(|part| part.is_breakpoint)
    }
}

/// OpenAI's `detail`, and Google's `mediaResolution`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageDetail {
    Low,
    Medium,
    High,
}

/// The content of a part.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content {
    Text(String),
    Image(Source),
    Document(Document),
    Audio(Audio),
    /// `signature` is `None` for models that do not sign their reasoning.
    Thinking {
        text: String,
        signature: Option<String>,
    },
    RedactedThinking {
        data: String,
    },
    /// `arguments` is the text of one JSON object.
    ToolCall {
        id: String,
        name: String,
        arguments: String,
    },
    ToolResult {
        call_id: String,
        parts: Vec<Part>,
        is_error: bool,
    },
}

/// Base64-encoded audio input.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Audio {
    pub(crate) media_type: String,
    pub(crate) data: String,
}

/// A file for the model to read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Document {
    pub(crate) source: Source,
    pub(crate) title: Option<String>,
}

/// The source of an image or document.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    Base64 {
        media_type: String,
        data: String,
    },
    Url(String),
    /// A plain-text document.
    Text(String),
}

/// A function that the model may call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tool {
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// The JSON Schema of the arguments, unparsed.
    pub(crate) schema: Option<Json>,
    /// Arguments must match the schema exactly.
    pub(crate) strict: Option<bool>,
    /// Anthropic's `eager_input_streaming`: arguments are streamed before they are validated.
    pub(crate) streams_input: Option<bool>,
    /// Anthropic's `cache_control`, unparsed. It asks the provider to cache the prompt up to this tool.
    pub(crate) cache: Option<Json>,
}

/// Which tools the model may or must use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ToolChoice {
    Auto,
    None,
    /// The model must call at least one tool.
    Required,
    Named(String),
}

/// Reasoning settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reasoning {
    pub(crate) mode: Option<ReasoningMode>,
    pub(crate) effort: Option<Effort>,
    /// Anthropic's `thinking.display`: `summarized` or `omitted`.
    pub(crate) display: Option<String>,
}

impl Reasoning {
    /// Converts the settings to an OpenAI effort level, since OpenAI has no token budgets. An explicit effort overrides
    /// a budget. Adaptive mode alone maps to `None`, which lets the model decide.
    pub(crate) fn effort_level(&self) -> Option<Effort> {
        match (self.mode, self.effort) {
            (Some(ReasoningMode::Off), _) => Some(Effort::None),
            (_, Some(effort)) => Some(effort),
            (Some(ReasoningMode::Budget(tokens)), None) => Some(Effort::from_budget(tokens)),
            (Some(ReasoningMode::Adaptive) | None, None) => None,
        }
    }
}

/// Anthropic's `thinking.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReasoningMode {
    Off,
    /// At most this many tokens.
    Budget(u64),
    /// The model decides how much to reason.
    Adaptive,
}

/// The required format of the response text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OutputFormat {
    /// Any JSON object.
    JsonObject,
    /// JSON that matches a schema.
    JsonSchema(JsonSchema),
}

/// A constraint on plain response text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TextConstraint {
    pub(crate) rule: TextRule,
    /// The field's path in the client's request, for error messages.
    pub(crate) path: JsonPath,
}

/// What a constrained text must be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TextRule {
    OneOf(Vec<String>),
    Regex(String),
}

/// A JSON Schema for structured output.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct JsonSchema {
    pub(crate) name: Option<String>,
    pub(crate) description: Option<String>,
    pub(crate) schema: Json,
    pub(crate) strict: Option<bool>,
}

/// The service tiers that can be translated between dialects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tier {
    /// Reserved capacity if available, otherwise standard capacity.
    Auto,
    /// Standard capacity only.
    Standard,
    /// A tier with its own prices, by the name that OpenAI and Bedrock share.
    Priced(&'static str),
}
