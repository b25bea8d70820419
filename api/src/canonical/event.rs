//! The canonical events of a streamed response.
//!
//! ```text
//! Started (Text | Image | Search | Citation | Thinking* Signature | RedactedThinking | ToolCallStarted ToolCallArguments*)* Stopped Usage* Ended
//! ```
//!
//! `Usage` can occur at any time and is cumulative, so the last one applies. `Failed` can replace any event after
//! `Started` and ends the stream. Encoders must handle a stream that lacks `Started` or `Stopped`.

use super::{ChosenToken, Citation, Extras, Image, Search, Stop, Usage};
use crate::error::ApiError;

/// One event of a streamed response.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Event {
    Started {
        id: String,
        model: String,
        created_s: u64,
        usage: Option<Usage>,
    },
    Text(String),
    Image(Image),
    Search(Search),
    /// Follows the text that it refers to.
    Citation(Citation),
    /// Logprobs for the tokens of the preceding text.
    Logprobs(Vec<ChosenToken>),
    Thinking(String),
    /// Signs the reasoning since the previous signature and ends that block.
    Signature(String),
    RedactedThinking {
        data: String,
    },
    /// `index` numbers the response's tool calls consecutively from 0.
    ToolCallStarted {
        index: usize,
        id: String,
        name: String,
    },
    ToolCallArguments {
        index: usize,
        text: String,
    },
    /// Sent at most once, near the end.
    Extras(Extras),
    /// Cumulative usage, not a delta.
    Usage(Usage),
    Stopped(Stop),
    /// The protocol's terminal event: `[DONE]` or `message_stop`.
    Ended,
    /// The upstream sent an error event, or a finish reason that means that generation failed.
    Failed(ApiError),
}
