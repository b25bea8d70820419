//! Generates seeded random requests and responses for the round-trip tests, mixing everything that a format supports.
//!
//! A test encodes a value, decodes it again, and expects the same value. So each generator leaves out what the given
//! format cannot represent or would normalize, which explains most of the special cases below. The numbers are
//! arbitrary unless a comment says otherwise.

use serde_json::value::RawValue;

use crate::canonical::{
    Audio, Block, Content, Document, Effort, Json, JsonPath, JsonSchema, LogprobsRequest, OutputFormat, Part,
    Reasoning, ReasoningMode, Reply, Request, Retained, Role, Sampling, Source, Stop, StopReason, Tier, Tool,
    ToolChoice, Turn, Usage,
};

/// The format that must be able to represent the generated value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WireFormat {
    Chat,
    Anthropic,
    Gemini,
    Converse,
    Responses,
    Cohere,
}

/// A small linear congruential generator. A seed produces the same values on every machine.
pub(crate) struct SeededRng(u64);

impl SeededRng {
    pub(crate) fn new(seed: u64) -> Self {
        // The multiplier, 2^64 divided by the golden ratio, spreads consecutive seeds apart.
        Self(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    /// A number in `0..bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        // These are the constants of Knuth's MMIX generator. Only the high bits are used, as they are more random.
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    pub(crate) fn coin(&mut self) -> bool {
        self.below(2) == 0
    }

    /// Returns a value from `make` half of the time.
    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.coin().then(|| make(self))
    }

    fn list_of<T>(&mut self, max_len: u64, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.below(max_len + 1)).map(|_| make(self)).collect()
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap()].clone()
    }

    /// A short text with characters that are hard to encode. It starts with `t`, so it is never only whitespace.
    pub(crate) fn text(&mut self) -> String {
        let words = ["a", "\"quoted\"", "größe", "\n", "\\", "🦀", "</s>", "data: [DONE]", " ", "\u{1}"];
        let text: String = (0..=self.below(4)).map(|_| self.pick(&words)).collect();
        format!("t{text}")
    }

    fn json(&mut self) -> Json {
        let texts = [r#"{"type":"object"}"#, r#"{"z":1,"a":[true,null,"}"]}"#];
        Json(RawValue::from_string(self.pick(&texts).to_owned()).unwrap())
    }

    fn arguments(&mut self) -> String {
        self.pick(&["{}", r#"{"a":{"b":"}"}}"#, r#"{ "c" : [1, 2.50] }"#]).to_owned()
    }

    fn identifier(&mut self, prefix: &str) -> String {
        format!("{prefix}_{}", self.below(1000))
    }

    fn usage(&mut self) -> Usage {
        let cached_input = self.below(9);
        let cache_creation_input = self.below(9);
        let input = cached_input + cache_creation_input + self.below(99);
        let output = self.below(99);
        let reasoning = self.below(output + 1);
        let total = input + output;
        Usage { input, cached_input, cache_creation_input, hour_cache_input: 0, output, reasoning, total }
    }
}

/// A response with blocks in the order that all formats preserve: thinking, text, tool calls.
pub(super) fn reply(rng: &mut SeededRng) -> Reply {
    let mut blocks = rng.list_of(2, |rng| match rng.below(2) {
        0 => Block::RedactedThinking { data: rng.identifier("data") },
        _ => Block::Thinking { text: rng.text(), signature: Some(rng.identifier("sig")) },
    });
    if blocks.is_empty() {
        blocks.extend(rng.maybe(|rng| Block::Thinking { text: rng.text(), signature: None }));
    }
    blocks.extend(rng.maybe(|rng| Block::Text(rng.text())));
    let calls = rng.below(4);
    blocks.extend((0..calls).map(|index| Block::ToolCall {
        id: format!("call_{index}_{}", rng.below(99)),
        name: rng.identifier("tool"),
        arguments: rng.arguments(),
    }));
    let ends = [StopReason::EndTurn, StopReason::MaxTokens, StopReason::Refusal];
    let reason = if calls > 0 { StopReason::ToolUse } else { rng.pick(&ends) };
    Reply {
        id: rng.identifier("msg"),
        model: rng.identifier("model"),
        created_s: 0,
        blocks,
        stop: Stop { reason, sequence: None },
        usage: Some(rng.usage()),
        ..Reply::default()
    }
}

pub(super) fn request(rng: &mut SeededRng, wire_format: WireFormat) -> Request {
    let mut tools = rng.list_of(2, |rng| tool(rng, wire_format));
    if wire_format == WireFormat::Cohere && rng.coin() {
        // Cohere's `strict_tools` applies to all tools.
        for tool in &mut tools {
            tool.strict = Some(true);
        }
    }
    let (mut tool_choice, parallel_tool_calls) = tool_choice(rng, wire_format, !tools.is_empty());
    let reasoning = reasoning(rng, wire_format);
    // Claude rejects a forced call beside a thinking budget.
    let is_for_claude = matches!(wire_format, WireFormat::Anthropic | WireFormat::Converse);
    if is_for_claude && matches!(reasoning.mode, Some(ReasoningMode::Budget(_))) {
        tool_choice = tool_choice.map(|_| ToolChoice::Auto);
    }
    let thinks = matches!(reasoning.mode, Some(ReasoningMode::Budget(_) | ReasoningMode::Adaptive));
    // Both possible limits, about 9,000 and 5,000, leave room for the thinking budget of 2,000.
    let max_output = rng.maybe(|rng| 9_000 + rng.below(9));
    let model_in_path = matches!(wire_format, WireFormat::Gemini | WireFormat::Converse);
    let needs_limit = model_in_path || wire_format == WireFormat::Anthropic;
    let has_user_field = !model_in_path && wire_format != WireFormat::Cohere;
    // The model and the stream flag do not survive if they are not in the body.
    let (model, stream) = if model_in_path { ("", false) } else { ("target", rng.coin()) };
    Request {
        model: model.to_owned(),
        stream,
        turns: turns(rng, wire_format),
        max_output: max_output.or(needs_limit.then_some(5_000)),
        // Claude's encoder drops most sampling parameters while thinking.
        sampling: if thinks { Sampling::default() } else { sampling(rng, wire_format) },
        stop: if wire_format == WireFormat::Responses { Vec::new() } else { rng.list_of(3, SeededRng::text) },
        tools,
        tool_choice,
        parallel_tool_calls,
        reasoning,
        format: rng.maybe(|rng| format(rng, wire_format)),
        user: rng.maybe(|rng| rng.identifier("user")).filter(|_| has_user_field),
        constraint: None,
        choices: None,
        // The formats that have a user field also preserve these tiers.
        tier: rng.maybe(|rng| rng.pick(&[Tier::Auto, Tier::Standard])).filter(|_| has_user_field),
        logprobs: logprobs(rng, wire_format),
        extensions: Vec::new(),
        image_output: None,
        search: None,
        retained: Retained::default(),
    }
}

fn logprobs(rng: &mut SeededRng, wire_format: WireFormat) -> Option<LogprobsRequest> {
    let requested =
        rng.maybe(|rng| LogprobsRequest { top_count: rng.below(5), path: JsonPath::default() })?;
    match wire_format {
        WireFormat::Chat | WireFormat::Gemini => Some(requested),
        WireFormat::Cohere => Some(LogprobsRequest { top_count: 0, ..requested }),
        WireFormat::Anthropic | WireFormat::Converse | WireFormat::Responses => None,
    }
}

fn tool(rng: &mut SeededRng, wire_format: WireFormat) -> Tool {
    let schemas =
        [r#"{"type":"object","properties":{}}"#, r#"{"properties":{"a":{}},"type":"object","x":"}"}"#];
    let schema = Json(RawValue::from_string(rng.pick(&schemas).to_owned()).unwrap());
    Tool {
        name: rng.identifier("tool"),
        description: rng.maybe(SeededRng::text),
        schema: Some(schema),
        strict: match wire_format {
            WireFormat::Gemini | WireFormat::Cohere => None,
            WireFormat::Responses => Some(rng.coin()),
            WireFormat::Chat | WireFormat::Anthropic => rng.maybe(SeededRng::coin),
            WireFormat::Converse => rng.maybe(SeededRng::coin).filter(|is_strict| *is_strict),
        },
        streams_input: None,
        cache: cache(rng, wire_format),
    }
}

/// Most formats have no cache markers, and Converse's markers have only a TTL.
fn cache(rng: &mut SeededRng, wire_format: WireFormat) -> Option<Json> {
    let markers = [r#"{"type":"ephemeral"}"#, r#"{"type":"ephemeral","ttl":"1h"}"#];
    match wire_format {
        WireFormat::Chat | WireFormat::Gemini | WireFormat::Responses | WireFormat::Cohere => None,
        WireFormat::Anthropic => rng.maybe(SeededRng::json),
        WireFormat::Converse => {
            rng.maybe(|rng| Json(RawValue::from_string(rng.pick(&markers).to_owned()).unwrap()))
        }
    }
}

/// The values of `tool_choice` and `parallel_tool_calls`.
fn tool_choice(
    rng: &mut SeededRng,
    wire_format: WireFormat,
    has_tools: bool,
) -> (Option<ToolChoice>, Option<bool>) {
    let named = ToolChoice::Named(rng.identifier("tool"));
    let choice = rng.pick(&[ToolChoice::Auto, ToolChoice::Required, named]);
    match wire_format {
        _ if !has_tools => (None, None),
        WireFormat::Chat | WireFormat::Responses => (rng.maybe(|_| choice), rng.maybe(SeededRng::coin)),
        // Anthropic can only disable parallel calls, and does so inside the tool choice.
        WireFormat::Anthropic => (Some(choice), rng.maybe(|_| false)),
        WireFormat::Gemini | WireFormat::Converse => (rng.maybe(|_| choice), None),
        WireFormat::Cohere => (rng.maybe(|rng| rng.pick(&[ToolChoice::Required, ToolChoice::None])), None),
    }
}

fn reasoning(rng: &mut SeededRng, wire_format: WireFormat) -> Reasoning {
    let efforts = [Effort::Low, Effort::Medium, Effort::High, Effort::Xhigh, Effort::Max];
    let effort = rng.maybe(|rng| rng.pick(&efforts));
    let modes = [ReasoningMode::Budget(2_000), ReasoningMode::Adaptive, ReasoningMode::Off];
    let mode = rng.maybe(|rng| rng.pick(&modes));
    match wire_format {
        WireFormat::Chat | WireFormat::Responses | WireFormat::Cohere if mode == Some(ReasoningMode::Off) => {
            Reasoning { mode, ..Reasoning::default() }
        }
        // Cohere encodes a lower effort as a budget.
        WireFormat::Cohere => Reasoning { effort: effort.map(|_| Effort::High), ..Reasoning::default() },
        WireFormat::Chat => Reasoning { effort, ..Reasoning::default() },
        WireFormat::Responses => {
            Reasoning { mode: None, effort, display: rng.maybe(|_| "summarized".to_owned()) }
        }
        WireFormat::Converse => {
            let mode = mode.filter(|mode| *mode != ReasoningMode::Off);
            Reasoning {
                mode,
                effort: None,
                display: rng.maybe(|_| "omitted".to_owned()).filter(|_| mode.is_some()),
            }
        }
        WireFormat::Anthropic => {
            let thinks = mode.is_some_and(|mode| mode != ReasoningMode::Off);
            let display = rng.maybe(|_| "omitted".to_owned()).filter(|_| thinks);
            Reasoning { mode, effort: effort.filter(|_| mode.is_some()), display }
        }
        // Gemini accepts a budget or a level but not both, and has no level above `high`.
        WireFormat::Gemini => {
            let effort = effort.filter(|effort| mode.is_none() && *effort <= Effort::High);
            Reasoning { mode, effort, display: None }
        }
    }
}

fn sampling(rng: &mut SeededRng, wire_format: WireFormat) -> Sampling {
    let sampling = Sampling {
        temperature: rng.maybe(|rng| rng.pick(&[0.0, 0.25, 1.0])),
        top_p: rng.maybe(|rng| rng.pick(&[0.5, 0.95])),
        ..Sampling::default()
    };
    match wire_format {
        WireFormat::Responses => sampling,
        WireFormat::Anthropic | WireFormat::Converse => {
            Sampling { top_k: rng.maybe(|rng| rng.below(40)), ..sampling }
        }
        WireFormat::Cohere => Sampling {
            frequency_penalty: rng.maybe(|_| 0.5),
            presence_penalty: rng.maybe(|_| 1.0),
            seed: rng.maybe(|_| 7),
            top_k: rng.maybe(|rng| 1 + rng.below(40)),
            ..sampling
        },
        WireFormat::Chat | WireFormat::Gemini => Sampling {
            frequency_penalty: rng.maybe(|_| -0.5),
            presence_penalty: rng.maybe(|_| 1.5),
            seed: rng.maybe(|_| -7),
            top_k: rng.maybe(|rng| rng.below(40)).filter(|_| wire_format == WireFormat::Gemini),
            ..sampling
        },
    }
}

fn format(rng: &mut SeededRng, wire_format: WireFormat) -> OutputFormat {
    let schema = rng.json();
    match wire_format {
        WireFormat::Chat | WireFormat::Responses | WireFormat::Gemini | WireFormat::Cohere if rng.coin() => {
            OutputFormat::JsonObject
        }
        WireFormat::Chat | WireFormat::Responses => OutputFormat::JsonSchema(JsonSchema {
            name: Some(rng.identifier("name")),
            description: rng.maybe(SeededRng::text),
            schema,
            strict: rng.maybe(SeededRng::coin),
        }),
        WireFormat::Converse => OutputFormat::JsonSchema(JsonSchema {
            name: rng.maybe(|rng| rng.identifier("name")),
            description: rng.maybe(SeededRng::text),
            schema,
            strict: Some(false),
        }),
        WireFormat::Anthropic | WireFormat::Gemini | WireFormat::Cohere => {
            // These formats have no `strict` field. Their decoders set it to whether the schema meets OpenAI's rules
            // for strict mode, which no schema from `rng.json()` does.
            OutputFormat::JsonSchema(JsonSchema {
                name: None,
                description: None,
                schema,
                strict: Some(false),
            })
        }
    }
}

fn turns(rng: &mut SeededRng, wire_format: WireFormat) -> Vec<Turn> {
    let mut turns = Vec::new();
    if rng.coin() {
        turns.push(Turn { role: Role::System, parts: vec![text(rng, wire_format)] });
    }
    for _ in 0..rng.below(3) {
        turns.extend(user(rng, wire_format));
        let turn = assistant(rng, wire_format);
        let tool_results = if wire_format == WireFormat::Gemini { results(rng, &turn) } else { Vec::new() };
        turns.push(turn);
        turns.extend((!tool_results.is_empty()).then_some(Turn { role: Role::User, parts: tool_results }));
    }
    turns
}

/// A result for each tool call in `turn`. Gemini requires exactly one per call.
fn results(rng: &mut SeededRng, turn: &Turn) -> Vec<Part> {
    let mut results = Vec::new();
    for call in &turn.parts {
        if let Content::ToolCall { id, .. } = &call.content {
            let parts = rng.list_of(1, |rng| text(rng, WireFormat::Gemini));
            let content = Content::ToolResult { call_id: id.clone(), parts, is_error: rng.coin() };
            results.push(part(content, None));
        }
    }
    results
}

fn part(content: Content, cache: Option<Json>) -> Part {
    Part { cache, ..Part::new(content, JsonPath::default()) }
}

fn text(rng: &mut SeededRng, wire_format: WireFormat) -> Part {
    let text = Content::Text(rng.text());
    part(text, cache(rng, wire_format))
}

/// User input with tool results. Depending on the format, the results share one turn or get one turn each.
fn user(rng: &mut SeededRng, wire_format: WireFormat) -> Vec<Turn> {
    let results = rng.list_of(2, |rng| {
        let mut parts = rng.list_of(2, |rng| text(rng, wire_format));
        if matches!(wire_format, WireFormat::Converse | WireFormat::Anthropic) {
            // A cache marker inside a result would move to the end of the result.
            for part in &mut parts {
                part.cache = None;
            }
        }
        let has_error_flag =
            !matches!(wire_format, WireFormat::Chat | WireFormat::Responses | WireFormat::Cohere);
        let is_error = rng.coin() && has_error_flag;
        let content = Content::ToolResult { call_id: rng.identifier("call"), parts, is_error };
        part(content, cache(rng, wire_format))
    });
    let mut user_parts = rng.list_of(2, |rng| file(rng, wire_format));
    user_parts.push(text(rng, wire_format));
    let turn = |parts| Turn { role: Role::User, parts };
    match wire_format {
        WireFormat::Anthropic | WireFormat::Converse => vec![turn([results, user_parts].concat())],
        // Gemini's results must answer real calls, so `turns` adds them after the assistant's turn.
        WireFormat::Gemini => vec![turn(user_parts)],
        WireFormat::Chat | WireFormat::Responses | WireFormat::Cohere => {
            results.into_iter().map(|result| turn(vec![result])).chain([turn(user_parts)]).collect()
        }
    }
}

fn file(rng: &mut SeededRng, wire_format: WireFormat) -> Part {
    let data =
        |media_type: &str| Source::Base64 { media_type: media_type.to_owned(), data: "AAECAw==".to_owned() };
    // A format supports the first `kinds` of: 0 inline image, 1 image URL, 2 document, 3 audio.
    let kinds = match wire_format {
        WireFormat::Chat | WireFormat::Gemini => 4,
        WireFormat::Anthropic | WireFormat::Converse | WireFormat::Responses => 3,
        WireFormat::Cohere => 2,
    };
    let content = match rng.below(kinds) {
        0 => Content::Image(data("image/png")),
        1 if wire_format == WireFormat::Converse => Content::Image(data("image/jpeg")),
        1 => Content::Image(Source::Url("https://example.com/a.png?b=c,d".to_owned())),
        // Converse requires unique names from a restricted character set.
        2 if wire_format == WireFormat::Converse => {
            let title = Some(format!("file-{}", rng.below(u64::MAX)));
            let source = if rng.coin() { data("application/pdf") } else { Source::Text(rng.text()) };
            Content::Document(Document { source, title })
        }
        2 => {
            let name = rng.identifier("file");
            let title = if wire_format == WireFormat::Gemini { None } else { Some(name) };
            Content::Document(Document { source: data("application/pdf"), title })
        }
        _ => Content::Audio(Audio { media_type: "audio/wav".to_owned(), data: "AAECAw==".to_owned() }),
    };
    part(content, cache(rng, wire_format))
}

fn assistant(rng: &mut SeededRng, wire_format: WireFormat) -> Turn {
    let mut parts = match wire_format {
        WireFormat::Chat | WireFormat::Cohere => Vec::new(),
        WireFormat::Responses => rng.list_of(2, |rng| {
            let signature = Some(format!("openai:{}:{}", rng.identifier("rs"), rng.identifier("gAAA")));
            part(Content::Thinking { text: rng.text(), signature }, None)
        }),
        WireFormat::Anthropic | WireFormat::Converse => rng.list_of(2, |rng| {
            let signature = Some(rng.identifier("sig"));
            let content = match rng.below(2) {
                0 => Content::RedactedThinking { data: rng.identifier("data") },
                _ => Content::Thinking { text: rng.text(), signature },
            };
            part(content, None)
        }),
        WireFormat::Gemini => rng.list_of(2, |rng| {
            let signature = Some(format!("google:{}", rng.identifier("sig")));
            part(Content::Thinking { text: rng.text(), signature }, None)
        }),
    };
    parts.push(text(rng, wire_format));
    parts.extend(rng.list_of(3, |rng| {
        let id = rng.identifier("call");
        let name = rng.identifier("tool");
        let content = Content::ToolCall { id, name, arguments: rng.arguments() };
        part(content, cache(rng, wire_format))
    }));
    // Cohere preserves thinking only before tool calls.
    if wire_format == WireFormat::Cohere && parts.len() > 1 {
        let plan = Content::Thinking { text: rng.text(), signature: None };
        parts.insert(0, part(plan, None));
    }
    Turn { role: Role::Assistant, parts }
}
