//! Finds the text fragments in one event of a streamed response, in any dialect.
//!
//! A *text*, such as an answer or the arguments of a tool call, arrives in *fragments* over many events. A guardrail
//! needs the whole text, so [`Deltas::read`] reports which text each fragment continues, and which texts are complete.
//! Several texts can be in progress at once. A [`TextId`] tells them apart by their *lane* (the choice, content block
//! or output item), their name within the lane, and their [`TextKind`].

use std::ops::Range;

pub use tollgate_api_types::spans::deltas::TextKind;

use super::citations::{self, Unit};
use crate::scan;

/// What one event adds to a stream's texts.
#[derive(Debug, Default)]
pub struct Deltas {
    /// In the order of the event.
    pub fragments: Vec<Fragment>,
    /// The texts that are complete after the fragments.
    pub ends: Vec<Ending>,
    /// The citation offsets in the event. They refer to texts that earlier events have begun.
    pub offsets: Vec<Offset>,
    /// The tools whose calls begin.
    pub tools: Vec<CalledTool>,
    /// The position of a JSON string with audio.
    pub audio: Option<Range<usize>>,
    /// Whether the event only keeps the connection open.
    pub is_ping: bool,
}

/// A part of a text that spans events.
#[derive(Debug)]
pub struct Fragment {
    /// The text that this fragment continues.
    pub of: TextId,
    /// The position of its JSON string, with the quotes.
    pub range: Range<usize>,
    /// The content of that string. Never empty.
    pub text: String,
}

/// The start of a tool call. It names the tool, and identifies the text in which the call's arguments will arrive.
#[derive(Debug)]
pub struct CalledTool {
    /// The lane of the arguments.
    pub lane: String,
    /// The `TextId::name` of the arguments, if the lane can have several calls.
    pub text: Option<String>,
    /// The tool's name.
    pub name: String,
}

/// Where a citation starts or ends in a text.
#[derive(Debug)]
pub struct Offset {
    /// The text that is cited.
    pub of: TextId,
    /// The position of its JSON number.
    pub range: Range<usize>,
    /// Whether the number counts bytes or characters.
    pub unit: Unit,
}

/// Identifies a text within a stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TextId {
    /// The choice, content block or output item that contains the text. One lane can have several texts.
    pub lane: String,
    /// Distinguishes the texts of one lane.
    pub name: String,
    /// The kind of text.
    pub kind: TextKind,
}

/// Which texts are complete.
#[derive(Debug)]
pub enum Ending {
    /// One text.
    Text(TextId),
    /// All texts of one lane.
    Lane(String),
    /// All texts of the stream.
    All,
}

/// A JSON value within the event. A missing value is empty, so paths can be followed without checks.
#[derive(Clone, Copy)]
struct Node<'a> {
    json: &'a [u8],
}

/// Collects the deltas of one event. It tries the shapes of all dialects, because they do not overlap.
struct Reader<'a> {
    event: &'a [u8],
    deltas: Deltas,
}

impl Deltas {
    /// Reads the data of an event.
    pub fn read(event: &[u8]) -> Self {
        let mut reader = Reader { event, deltas: Self::default() };
        let root = Node { json: event };
        for choice in root.at("choices").items() {
            reader.choice(choice);
        }
        for candidate in root.at("candidates").items() {
            reader.candidate(candidate);
        }
        reader.typed_event(root, &root.at("type").text());
        reader.interaction_event(root);
        if event.trim_ascii() == b"[DONE]" {
            reader.end(Ending::All);
        }

        reader.deltas.fragments.sort_by_key(|fragment| fragment.range.start);
        reader.deltas
    }

    /// Whether the event completes `text`. It does if it has a matching [`Ending`], or if it adds only to other texts
    /// of the same lane. The latter does not apply to tool arguments, because parallel calls may alternate.
    pub fn completes(&self, text: &TextId) -> bool {
        let is_ended = self.ends.iter().any(|ending| match ending {
            Ending::Text(id) => id == text,
            Ending::Lane(lane) => *lane == text.lane,
            Ending::All => true,
        });
        let lane_continues = self.fragments.iter().any(|fragment| fragment.of.lane == text.lane);
        let text_continues = self.fragments.iter().any(|fragment| fragment.of == *text);
        is_ended || (lane_continues && !text_continues && text.kind != TextKind::Arguments)
    }
}

impl Reader<'_> {
    /// Reads a choice of a Chat Completions or Completions chunk. Compatible servers put reasoning and content into
    /// different members, so all known ones are tried.
    fn choice(&mut self, choice: Node<'_>) {
        use TextKind::{Arguments, Plain, Signed, ToolInput};
        let lane = choice.index("index");
        let delta = choice.at("delta");
        self.add_fragment(&lane, "text", Plain, choice.at("text"));
        for name in ["content", "refusal", "reasoning_content", "reasoning", "audio.transcript"] {
            self.add_fragment(&lane, name, Plain, delta.at(name));
        }
        self.add_citations(&lane, "content", delta.at("annotations"), Unit::Chars);
        self.add_fragment(&lane, "function", Arguments, delta.at("function_call.arguments"));
        self.add_tool_call(lane.clone(), Some("function".to_owned()), delta.at("function_call.name"));
        for call in delta.at("tool_calls").items() {
            self.add_fragment(&lane, &call.index("index"), Arguments, call.at("function.arguments"));
            self.add_fragment(&lane, &call.index("index"), ToolInput, call.at("custom.input"));
            for name in ["function.name", "custom.name"] {
                self.add_tool_call(lane.clone(), Some(call.index("index")), call.at(name));
            }
        }
        for part in delta.at("content").items() {
            self.add_fragment(&lane, "content", Plain, part.at("text"));
            for thought in part.at("thinking").items() {
                self.add_fragment(&lane, "thinking", Signed, thought.at("text"));
            }
        }
        for part in delta.at("reasoning_details").items().chain(delta.at("thinking_blocks").items()) {
            for name in ["text", "summary", "thinking"] {
                self.add_fragment(&lane, name, Signed, part.at(name));
            }
        }
        if !choice.at("finish_reason").text().is_empty() {
            self.end(Ending::Lane(lane));
        }
    }

    /// Reads a candidate of a Gemini chunk.
    fn candidate(&mut self, candidate: Node<'_>) {
        let lane = candidate.index("index");
        for part in candidate.at("content.parts").items() {
            let kind = if part.at("thought").json == b"true" { TextKind::Signed } else { TextKind::Plain };
            self.add_fragment(&lane, "text", kind, part.at("text"));
            // Gemini streams each argument as a plain string, not as a piece of JSON, so its kind is not `Arguments`.
            for argument in part.at("functionCall.partialArgs").items() {
                let path = argument.at("jsonPath").text();
                self.add_fragment(&lane, &path, TextKind::ToolInput, argument.at("stringValue"));
            }
        }
        self.add_citations(&lane, "text", candidate.at("groundingMetadata"), Unit::Bytes);
        if !candidate.at("finishReason").text().is_empty() {
            self.end(Ending::Lane(lane));
        }
    }

    /// Reads an event that has a `type`, as in Messages, Cohere, Responses, Realtime and transcriptions. Anthropic's
    /// types have underscores, Cohere's have hyphens, and OpenAI's have dots.
    fn typed_event(&mut self, event: Node<'_>, event_type: &str) {
        use TextKind::{Arguments, Plain, Signed};
        match event_type {
            "content_block_start" => {
                self.add_tool_call(event.index("index"), None, event.at("content_block.name"));
                self.add_to_block(event, "content_block.text", Plain);
                self.add_to_block(event, "content_block.thinking", Signed);
            }
            "content_block_delta" => {
                self.add_to_block(event, "delta.text", Plain);
                self.add_to_block(event, "delta.thinking", Signed);
                self.add_to_block(event, "delta.partial_json", Arguments);
            }
            "content-start" | "content-delta" => {
                self.add_to_block(event, "delta.message.content.text", Plain);
                self.add_to_block(event, "delta.message.content.thinking", Signed);
            }
            "tool-plan-delta" => self.add_to_block(event, "delta.message.tool_plan", Plain),
            "tool-call-start" | "tool-call-delta" => {
                self.add_tool_call(
                    event.index("index"),
                    None,
                    event.at("delta.message.tool_calls.function.name"),
                );
                self.add_to_block(event, "delta.message.tool_calls.function.arguments", Arguments);
            }
            "content_block_stop" | "content-end" | "tool-call-end" => {
                self.end(Ending::Lane(event.index("index")));
            }
            "response.output_text.annotation.added" => {
                let name = event.part_name("response.output_text");
                self.add_citations(&event.item_lane(), &name, event.at("annotation"), Unit::Chars);
            }
            "response.output_item.added" => {
                self.add_tool_call(event.item_lane(), None, event.at("item.name"));
            }
            "response.output_item.done" => self.end(Ending::Lane(event.item_lane())),
            "message_delta"
            | "message_stop"
            | "message-end"
            | "response.completed"
            | "response.incomplete"
            | "response.failed"
            | "response.done" => self.end(Ending::All),
            "ping" | "keepalive" => self.deltas.is_ping = true,
            _ => self.openai_event(event, event_type),
        }
    }

    /// Reads an event of Google's Interactions API.
    fn interaction_event(&mut self, event: Node<'_>) {
        match &*event.at("event_type").text() {
            "step.start" => {
                self.add_tool_call(event.index("index"), None, event.at("step.name"));
                for part in event.at("step.content").items() {
                    self.add_fragment(&event.index("index"), "text", TextKind::Plain, part.at("text"));
                }
            }
            "step.delta" => {
                self.add_to_block(event, "delta.text", TextKind::Plain);
                self.add_to_block(event, "delta.content.text", TextKind::Plain);
                self.add_to_block(event, "delta.arguments", TextKind::Arguments);
                self.add_citations(&event.index("index"), "text", event.at("delta.annotations"), Unit::Bytes);
            }
            "step.stop" => self.end(Ending::Lane(event.index("index"))),
            "interaction.completed" => self.end(Ending::All),
            _ => {}
        }
    }

    /// Adds the text at `path` to the content block that the event's `index` names.
    fn add_to_block(&mut self, event: Node<'_>, path: &str, kind: TextKind) {
        let name = path.rsplit('.').next().unwrap_or(path);
        self.add_fragment(&event.index("index"), name, kind, event.at(path));
    }

    /// Reads OpenAI's events `NAME.delta` and `NAME.done`.
    fn openai_event(&mut self, event: Node<'_>, event_type: &str) {
        let Some((name, phase)) = event_type.rsplit_once('.') else { return };
        let kind = if name.ends_with("arguments") {
            TextKind::Arguments
        } else if name.contains("reasoning") {
            TextKind::Signed
        } else if name.contains("_call") {
            TextKind::ToolInput
        } else {
            TextKind::Plain
        };
        let lane = event.item_lane();
        let delta = event.at("delta");
        // An audio delta is base64, not text.
        let is_audio = name.ends_with("audio");
        let name = event.part_name(name);
        match phase {
            "delta" if is_audio && !delta.json.is_empty() => {
                self.deltas.audio = Some(scan::range(self.event, delta.json));
            }
            "delta" => self.add_fragment(&lane, &name, kind, delta),
            "done" | "completed" | "failed" => self.end(Ending::Text(TextId { lane, name, kind })),
            _ => {}
        }
    }

    /// Adds the offsets in `cited`, which count in the plain text `name` of `lane`.
    fn add_citations(&mut self, lane: &str, name: &str, cited: Node<'_>, unit: Unit) {
        for offset in citations::offsets(cited.json) {
            let of = TextId { lane: lane.to_owned(), name: name.to_owned(), kind: TextKind::Plain };
            self.deltas.offsets.push(Offset { of, range: scan::range(self.event, offset), unit });
        }
    }

    /// Records the start of a call of the tool `name`, if `name` is a string that is not empty.
    fn add_tool_call(&mut self, lane: String, text: Option<String>, name: Node<'_>) {
        let name = name.text();
        if !name.is_empty() {
            self.deltas.tools.push(CalledTool { lane, text, name });
        }
    }

    fn end(&mut self, ending: Ending) {
        self.deltas.ends.push(ending);
    }

    /// Adds `value` as a fragment, if it is a string that is not empty. `lane`, `name` and `kind` identify the text
    /// that it continues.
    fn add_fragment(&mut self, lane: &str, name: &str, kind: TextKind, value: Node<'_>) {
        let text = value.text();
        if !text.is_empty() {
            let of = TextId { lane: lane.to_owned(), name: name.to_owned(), kind };
            self.deltas.fragments.push(Fragment { of, range: scan::range(self.event, value.json), text });
        }
    }
}

impl<'a> Node<'a> {
    /// Follows names that are joined by dots.
    fn at(self, path: &str) -> Self {
        Self { json: path.split('.').try_fold(self.json, scan::member).unwrap_or_default() }
    }

    fn items(self) -> impl Iterator<Item = Self> + use<'a> {
        scan::elements(self.json).map(|json| Self { json })
    }

    /// The decoded string. Other values give an empty one.
    fn text(self) -> String {
        scan::text(self.json).map_or_default(Into::into)
    }

    /// The JSON of the member `name`, which is an index or an ID. The default is 0, which Google omits.
    fn index(self, name: &str) -> String {
        match std::str::from_utf8(self.at(name).json) {
            Ok("") | Err(_) => "0".to_owned(),
            Ok(index) => index.to_owned(),
        }
    }

    /// The name of a text in one of OpenAI's items, which can have several content parts or summaries.
    fn part_name(self, name: &str) -> String {
        format!("{name} {} {}", self.index("content_index"), self.index("summary_index"))
    }

    /// The lane of the output item that an event is about. It includes the response's ID, because a Realtime session
    /// has many responses.
    fn item_lane(self) -> String {
        let index = if self.at("output_index").json.is_empty() { "item_id" } else { "output_index" };
        self.index("response_id") + &self.index(index)
    }
}
