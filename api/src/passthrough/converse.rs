//! Meters complete responses of Bedrock's Converse API. Its streams are always translated.
//!
//! A `TextBytes` field keeps only the total length of the strings in its value.

use serde::Deserialize;

use crate::borrowed::{self, TextBytes};
use crate::canonical::Usage;
use crate::dialects::bedrock_converse::{UsageRead, stop_reason};
use crate::stats::ResponseStats;

/// The metered fields of a response.
#[derive(Deserialize)]
pub(super) struct ConverseResponse<'a> {
    #[serde(borrow, default, rename = "stopReason")]
    stop_reason: borrowed::Text<'a>,
    output: Option<Output>,
    usage: Option<UsageRead>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Output {
    message: Option<Message>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Message {
    content: Vec<Block>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Block {
    text: TextBytes,
    reasoning_content: Option<ReasoningContent>,
    tool_use: Option<ToolUse>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ReasoningContent {
    reasoning_text: Option<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Text {
    text: TextBytes,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ToolUse {
    input: TextBytes,
}

impl ConverseResponse<'_> {
    pub(super) fn record(&self, stats: &mut ResponseStats) {
        let message = self.output.as_ref().and_then(|output| output.message.as_ref());
        stats.record_output(
            message.iter().flat_map(|message| &message.content).map(Block::output_bytes).sum(),
        );
        stats.record_stop(stop_reason(&self.stop_reason));
        if let Some(usage) = &self.usage {
            stats.usage = Some(Usage::from(usage));
        }
    }
}

impl Block {
    fn output_bytes(&self) -> u64 {
        let reasoning =
            self.reasoning_content.as_ref().and_then(|reasoning| reasoning.reasoning_text.as_ref());
        self.text.bytes
            + reasoning.map_or(0, |reasoning| reasoning.text.bytes)
            + self.tool_use.as_ref().map_or(0, |call| call.input.bytes)
    }
}
