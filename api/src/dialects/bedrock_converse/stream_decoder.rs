//! Decodes a ConverseStream: `messageStart`, indexed content blocks, `messageStop`, and finally `metadata` with the
//! usage. Unknown events and blocks are skipped.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::stop_reason;
use super::wire::{BlockRead, ReasoningRead, ServiceTier, ToolUseRead, UsageRead};
use crate::borrowed::{Count, Text};
use crate::canonical::{Event, Stop, Usage};
use crate::dialects::open_calls::OpenCalls;
use crate::dialects::{EventDecoder, non_empty, parse};
use crate::error::{ApiError, Malformed};

#[derive(Default)]
pub(super) struct Decoder {
    started: bool,
    /// A failure reported in `messageStop`. It is emitted after the usage arrives.
    failure: Option<ApiError>,
    /// The tool calls that have started and not ended, by block index.
    calls: OpenCalls,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EventRead<'a> {
    #[serde(default)]
    content_block_index: Count,
    #[serde(borrow)]
    start: Option<BlockRead<'a>>,
    delta: Option<BlockRead<'a>>,
    stop_reason: Option<Text<'a>>,
    usage: Option<UsageRead>,
    service_tier: Option<ServiceTier>,
}

impl EventDecoder for Decoder {
    fn decode(&mut self, event: Option<&str>, data: &[u8], out: &mut Vec<Event>) -> Result<(), Malformed> {
        let name = event.unwrap_or_default();
        let read: EventRead<'_> = parse(data, "Bedrock Converse stream event")?;
        let block = read.content_block_index.or_zero();
        match name {
            "messageStart" => self.start(out),
            "contentBlockStart" => {
                if let Some(call) = read.start.and_then(|start| start.tool_use) {
                    out.push(self.calls.start(
                        block,
                        call.tool_use_id.into_string(),
                        call.name.into_string(),
                    ));
                }
            }
            "contentBlockDelta" => self.delta(block, read.delta, out),
            // Ending a call that had no arguments yields the arguments `{}`.
            "contentBlockStop" => out.extend(self.calls.end(block)),
            "messageStop" => match stop_reason(&read.stop_reason.unwrap_or_default()) {
                Ok(reason) => out.push(Event::Stopped(Stop { reason, sequence: None })),
                Err(error) => self.failure = Some(error),
            },
            "metadata" => {
                out.extend(read.service_tier.map(|tier| Event::Extras(tier.into())));
                out.extend(read.usage.as_ref().map(|usage| Event::Usage(Usage::from(usage))));
                out.push(self.failure.take().map_or(Event::Ended, Event::Failed));
            }
            "error" => out.push(Event::Failed(ApiError::from_event(data))),
            _ => {}
        }
        Ok(())
    }
}

impl Decoder {
    fn start(&mut self, out: &mut Vec<Event>) {
        if self.started {
            return;
        }
        self.started = true;
        // A Converse stream has no ID, model name or timestamp.
        out.push(Event::Started { id: String::new(), model: String::new(), created_s: 0, usage: None });
    }

    fn delta(&mut self, block: u64, delta: Option<BlockRead<'_>>, out: &mut Vec<Event>) {
        let Some(BlockRead { text, reasoning_content, tool_use }) = delta else { return };
        out.extend(non_empty(text).map(Event::Text));
        if let Some(ReasoningRead { reasoning_text: _, redacted_content, text, signature }) =
            reasoning_content
        {
            out.extend(non_empty(text).map(Event::Thinking));
            out.extend(non_empty(signature).map(Event::Signature));
            out.extend(non_empty(redacted_content).map(|data| Event::RedactedThinking { data }));
        }
        out.extend(self.calls.append_arguments(block, tool_use.as_ref().and_then(fragment)));
    }
}

/// A fragment of the tool arguments, which arrives as a JSON string.
fn fragment(tool: &ToolUseRead<'_>) -> Option<String> {
    let text: Text<'_> = serde_json::from_str(tool.input.map(RawValue::get)?).ok()?;
    non_empty(Some(text))
}
