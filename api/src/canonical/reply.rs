//! The canonical form of a complete response.

use super::{ChosenToken, Citation, Image, Json, Search, Usage};

/// A complete response, decoded from one dialect to be encoded in another.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Reply {
    /// The upstream's ID, unchanged.
    pub(crate) id: String,
    pub(crate) model: String,
    /// Unix seconds, or 0 if the upstream does not report the time.
    pub(crate) created_s: u64,
    pub(crate) blocks: Vec<Block>,
    pub(crate) stop: Stop,
    pub(crate) usage: Option<Usage>,
    /// Logprobs of the text's tokens in order, if the client requested them.
    pub(crate) logprobs: Vec<ChosenToken>,
    pub(crate) citations: Vec<Citation>,
    pub(crate) extras: Extras,
    /// The choices after the first. Only their blocks, stop, logprobs and extras are set.
    pub(crate) other_choices: Vec<Reply>,
}

impl Reply {
    /// The text of each text block.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> {
        self.blocks
            .iter()
            .filter_map(|block| if let Block::Text(text) = block { Some(&**text) } else { None })
    }

    pub(crate) fn searches(&self) -> impl Iterator<Item = &Search> {
        self.blocks
            .iter()
            .filter_map(|block| if let Block::Search(search) = block { Some(search) } else { None })
    }
}

/// Vendor-specific response fields. Chat clients get them under the names that Envoy AI Gateway uses.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Extras {
    /// The sources of a Google search.
    pub(crate) grounding_metadata: Option<Json>,
    pub(crate) safety_ratings: Option<Json>,
    /// The tier in which Bedrock served the request.
    pub(crate) service_tier: Option<String>,
}

/// A content block of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Block {
    Text(String),
    Image(Image),
    Search(Search),
    Thinking {
        text: String,
        signature: Option<String>,
    },
    RedactedThinking {
        data: String,
    },
    /// `arguments` is the text of a JSON object. It can be incomplete if the output was truncated.
    ToolCall {
        id: String,
        name: String,
        arguments: String,
    },
}

/// How a response ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stop {
    pub(crate) reason: StopReason,
    /// The stop sequence that matched, if the upstream reports it.
    pub(crate) sequence: Option<String>,
}

/// The reason why generation stopped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The model finished its turn.
    #[default]
    EndTurn,
    /// The model generated one of the client's stop sequences.
    StopSequence,
    /// The output token cap was reached.
    MaxTokens,
    /// The context window is full.
    ContextWindow,
    /// The model is waiting for tool results.
    ToolUse,
    /// The provider or the model declined.
    Refusal,
    /// A long turn was paused and may be continued.
    Pause,
    /// A reason that the gateway does not know. The response may be incomplete, so it is reported as truncated.
    Unknown,
}

impl StopReason {
    /// Changes `EndTurn` to `ToolUse` if the response has tool calls, because clients depend on that reason. Some
    /// upstreams report `stop` in this case, as OpenAI does when a tool is forced by name.
    pub(crate) fn or_tool_use(self, tools_called: ToolsCalled) -> Self {
        match (self, tools_called) {
            (Self::EndTurn, ToolsCalled::Some) => Self::ToolUse,
            (reason, ToolsCalled::Some | ToolsCalled::None) => reason,
        }
    }
}

/// Whether a response contains tool calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ToolsCalled {
    #[default]
    None,
    Some,
}

impl ToolsCalled {
    pub(crate) fn of(blocks: &[Block]) -> Self {
        let has_calls = blocks.iter().any(|block| matches!(block, Block::ToolCall { .. }));
        if has_calls { Self::Some } else { Self::None }
    }
}
