//! Finds the fragments of text in an event of any dialect's stream, and the texts that they continue.

use std::ops::Range;

pub use tollgate_api_types::spans::deltas::TextKind;

use crate::scan;

/// What one event adds to a stream's texts.
#[derive(Debug, Default)]
pub struct Deltas {
    /// In the order of the event.
    pub fragments: Vec<Fragment>,
    /// The texts that are complete after the fragments.
    pub ends: Vec<Ending>,
    /// The position of a JSON string with audio.
    pub audio: Option<Range<usize>>,
    /// Whether it only keeps the connection open.
    pub is_ping: bool,
}

/// A part of a text that spans events.
#[derive(Debug)]
pub struct Fragment {
    /// Which text it continues.
    pub of: TextId,
    /// The position of its JSON string, with the quotes.
    pub range: Range<usize>,
    /// The content of that string. Never empty.
    pub text: String,
}

/// Identifies a text within a stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TextId {
    /// The choice, content block or output item.
    pub lane: String,
    /// Which of the lane's texts it is.
    pub name: String,
    /// What it is.
    pub kind: TextKind,
}

/// Which texts are complete.
#[derive(Debug)]
pub enum Ending {
    /// One text.
    Text(TextId),
    /// Those of one lane.
    Lane(String),
    /// All.
    All,
}

/// A JSON value within the event, or none.
#[derive(Clone, Copy)]
struct Node<'a>(&'a [u8]);

struct Reader<'a> {
    event: &'a [u8],
    deltas: Deltas,
}

impl Deltas {
    /// Reads the data of an event.
    pub fn read(event: &[u8]) -> Self {
        let mut reader = Reader { event, deltas: Self::default() };
        let root = Node(event);
        root.at("choices").items().for_each(|choice| reader.choice(choice));
        root.at("candidates").items().for_each(|candidate| reader.candidate(candidate));
        reader.typed(root, &root.at("type").text());
        reader.deltas.ends.extend((event.trim_ascii() == b"[DONE]").then_some(Ending::All));
        reader.deltas.fragments.sort_by_key(|fragment| fragment.range.start);
        reader.deltas
    }

    /// Whether the event completes a text. Text is also complete when its lane goes on with something else. Arguments
    /// are not, because parallel calls may alternate.
    pub fn completes(&self, text: &TextId) -> bool {
        let names = |ending: &Ending| match ending {
            Ending::Text(id) => id == text,
            Ending::Lane(lane) => *lane == text.lane,
            Ending::All => true,
        };
        let of_lane = || self.fragments.iter().filter(|fragment| fragment.of.lane == text.lane);
        let is_left = of_lane().next().is_some() && of_lane().all(|fragment| fragment.of != *text);
        self.ends.iter().any(names) || is_left && text.kind != TextKind::Arguments
    }
}

impl Reader<'_> {
    /// Chat completions and completions.
    fn choice(&mut self, choice: Node<'_>) {
        use TextKind::{Arguments, Plain, Signed};
        let lane = choice.index("index");
        let delta = choice.at("delta");
        self.add(&lane, ("text", Plain), choice.at("text"));
        for name in ["content", "refusal", "reasoning_content", "reasoning", "audio.transcript"] {
            self.add(&lane, (name, Plain), delta.at(name));
        }
        self.add(&lane, ("function", Arguments), delta.at("function_call.arguments"));
        for call in delta.at("tool_calls").items() {
            self.add(&lane, (&call.index("index"), Arguments), call.at("function.arguments"));
            self.add(&lane, (&call.index("index"), Plain), call.at("custom.input"));
        }
        for part in delta.at("content").items() {
            self.add(&lane, ("content", Plain), part.at("text"));
            part.at("thinking")
                .items()
                .for_each(|part| self.add(&lane, ("thinking", Signed), part.at("text")));
        }
        for part in delta.at("reasoning_details").items().chain(delta.at("thinking_blocks").items()) {
            for name in ["text", "summary", "thinking"] {
                self.add(&lane, (name, Signed), part.at(name));
            }
        }
        self.deltas
            .ends
            .extend((!choice.at("finish_reason").text().is_empty()).then_some(Ending::Lane(lane)));
    }

    /// Gemini.
    fn candidate(&mut self, candidate: Node<'_>) {
        let lane = candidate.index("index");
        for part in candidate.at("content.parts").items() {
            let kind = if part.at("thought").0 == b"true" { TextKind::Signed } else { TextKind::Plain };
            self.add(&lane, ("text", kind), part.at("text"));
            for argument in part.at("functionCall.partialArgs").items() {
                self.add(
                    &lane,
                    (&argument.at("jsonPath").text(), TextKind::Plain),
                    argument.at("stringValue"),
                );
            }
        }
        self.deltas
            .ends
            .extend((!candidate.at("finishReason").text().is_empty()).then_some(Ending::Lane(lane)));
    }

    /// Messages, Cohere, Responses, Realtime and transcriptions.
    fn typed(&mut self, event: Node<'_>, kind: &str) {
        use TextKind::{Arguments, Plain, Signed};
        #[rustfmt::skip]
        let paths: &[_] = match kind {
            "content_block_start" => &[("content_block.text", Plain), ("content_block.thinking", Signed)],
            "content_block_delta" => &[("delta.text", Plain), ("delta.thinking", Signed), ("delta.partial_json", Arguments)],
            "content-start" | "content-delta" => &[("delta.message.content.text", Plain), ("delta.message.content.thinking", Signed)],
            "tool-plan-delta" => &[("delta.message.tool_plan", Plain)],
            "tool-call-start" | "tool-call-delta" => &[("delta.message.tool_calls.function.arguments", Arguments)],
            "content_block_stop" | "content-end" | "tool-call-end" => return self.deltas.ends.push(Ending::Lane(event.index("index"))),
            "response.output_item.done" => return self.deltas.ends.push(Ending::Lane(event.item())),
            "message_delta" | "message_stop" | "message-end" | "response.completed" | "response.incomplete"
            | "response.failed" | "response.done" => return self.deltas.ends.push(Ending::All),
            "ping" | "keepalive" => return self.deltas.is_ping = true,
            _ => return self.dotted(event, kind),
        };
        for (path, kind) in paths {
            self.add(&event.index("index"), (path.rsplit('.').next().unwrap_or(path), *kind), event.at(path));
        }
    }

    /// OpenAI's events `NAME.delta` and `NAME.done`.
    fn dotted(&mut self, event: Node<'_>, kind: &str) {
        let Some((name, last)) = kind.rsplit_once('.') else { return };
        let kind = match () {
            () if name.ends_with("arguments") => TextKind::Arguments,
            () if name.contains("reasoning") => TextKind::Signed,
            () => TextKind::Plain,
        };
        let lane = event.item();
        let delta = event.at("delta");
        let is_audio = name.ends_with("audio");
        let name = format!("{name} {} {}", event.index("content_index"), event.index("summary_index"));
        match last {
            "delta" if is_audio && !delta.0.is_empty() => {
                self.deltas.audio = Some(scan::range(self.event, delta.0));
            }
            "delta" => self.add(&lane, (&name, kind), delta),
            "done" | "completed" | "failed" => {
                self.deltas.ends.push(Ending::Text(TextId { lane, name, kind }));
            }
            _ => {}
        }
    }

    fn add(&mut self, lane: &str, (name, kind): (&str, TextKind), value: Node<'_>) {
        let text = value.text();
        if !text.is_empty() {
            let of = TextId { lane: lane.to_owned(), name: name.to_owned(), kind };
            self.deltas.fragments.push(Fragment { of, range: scan::range(self.event, value.0), text });
        }
    }
}

impl<'a> Node<'a> {
    /// Follows names that are joined by dots.
    fn at(self, path: &str) -> Self {
        Self(path.split('.').try_fold(self.0, scan::member).unwrap_or_default())
    }

    fn items(self) -> impl Iterator<Item = Self> + use<'a> {
        scan::elements(self.0).map(Self)
    }

    /// Empty unless it is a string.
    fn text(self) -> String {
        scan::text(self.0).map(Into::into).unwrap_or_default()
    }

    /// Google omits an index of 0.
    fn index(self, name: &str) -> String {
        std::str::from_utf8(self.at(name).0).ok().filter(|index| !index.is_empty()).unwrap_or("0").to_owned()
    }

    /// The output item that an event is about.
    fn item(self) -> String {
        let index = if self.at("output_index").0.is_empty() { "item_id" } else { "output_index" };
        self.index("response_id") + &self.index(index)
    }
}
