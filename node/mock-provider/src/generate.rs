//! Generates model output (reasoning, text or tool calls) as tokens, within the request's limits.
//!
//! Each dialect's handler parses its body into a [`ModelRequest`], and formats the [`Completion`] that is generated
//! here. Tests steer tool calls through the user's message: see `explicit_calls` and `chosen_tools`.

use serde_json::{Deserializer, Map, Value};

use super::hidden_work::HiddenWork;
use super::request::{ModelRequest, ParallelCalls, Tool, ToolChoice};
use super::schema;
use super::text::{greeting, mix, prose};
use super::tokens;

/// Settings for generating output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GenerationOptions {
    pub(crate) seed: u64,
    /// The length of a text response, in tokens.
    pub(crate) tokens: u64,
    /// The number of tokens in each event of a stream.
    pub(crate) chunk_tokens: usize,
    pub(crate) persona: Persona,
    /// Work that is billed but not shown, such as hidden reasoning.
    pub(crate) hidden: HiddenWork,
}

/// The kind of text that the model generates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persona {
    /// Meaningless text of a configured length.
    Filler,
    /// The built-in demo model, which introduces itself and echoes the user's message.
    Demo,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Completion {
    pub(crate) parts: Vec<Part>,
    pub(crate) finish: FinishReason,
    /// Hidden reasoning: tokens that are billed, but appear in none of the parts.
    pub(crate) silent_tokens: u64,
}

/// One part of a completion. Its tokens concatenate to its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Reasoning(Vec<String>),
    Text(Vec<String>),
    Call(ToolCall),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ToolCall {
    /// Unique within the completion. Each dialect adds its own prefix.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) name_tokens: u64,
    pub(crate) arguments: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FinishReason {
    Stop,
    StopSequence(String),
    Length,
    Tools,
}

/// Token counts by kind. `input` includes cache reads and writes, and `output` includes reasoning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) input: u64,
    pub(crate) cached: u64,
    pub(crate) cache_written: u64,
    pub(crate) output: u64,
    pub(crate) reasoning: u64,
    /// The part of `reasoning` that is billed but never appears in a response.
    pub(crate) silent: u64,
    /// Web searches, which are billed by the call.
    pub(crate) searches: u64,
}

impl Completion {
    /// The tokens of all parts, which excludes `silent_tokens`.
    pub(crate) fn output_tokens(&self) -> u64 {
        self.parts.iter().map(Part::tokens).sum()
    }

    pub(crate) fn reasoning_tokens(&self) -> u64 {
        let reasoning_tokens = |part: &Part| match part {
            Part::Reasoning(tokens) => tokens.len() as u64,
            Part::Text(_) | Part::Call(_) => 0,
        };
        self.parts.iter().map(reasoning_tokens).sum()
    }

    pub(crate) fn text(&self) -> String {
        let text = |part: &Part| match part {
            Part::Text(tokens) => tokens.concat(),
            Part::Reasoning(_) | Part::Call(_) => String::new(),
        };
        self.parts.iter().map(text).collect()
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = &ToolCall> {
        self.parts.iter().filter_map(|part| match part {
            Part::Call(call) => Some(call),
            Part::Reasoning(_) | Part::Text(_) => None,
        })
    }
}

impl ToolCall {
    /// Parses the arguments. Arguments truncated by the output cap are not valid JSON, and give an empty object.
    pub(crate) fn input(&self) -> Value {
        serde_json::from_str(&self.arguments.concat()).unwrap_or_else(|_| Value::Object(Map::new()))
    }
}

impl Part {
    pub(crate) fn tokens(&self) -> u64 {
        match self {
            Self::Reasoning(tokens) | Self::Text(tokens) => tokens.len() as u64,
            Self::Call(call) => call.name_tokens + call.arguments.len() as u64,
        }
    }
}

/// Generates a completion. The result depends only on the request and the seed. `fingerprint` is a hash of the
/// request's body, so that different requests get different text.
pub(crate) fn generate(
    request: &ModelRequest,
    generation: &GenerationOptions,
    fingerprint: u64,
) -> Completion {
    // The numbers that are mixed into this seed are arbitrary. They give each part its own random sequence.
    let seed = mix(generation.seed, fingerprint);
    let mut parts = Vec::new();
    if request.reasoning > 0 {
        parts.push(Part::Reasoning(prose(mix(seed, 1), request.reasoning)));
    }
    let calls = chosen_calls(request);
    let finish = if calls.is_empty() {
        let (text, stop) =
            truncate_at_stop(generate_text(request, generation, seed), &request.stop_sequences);
        parts.push(Part::Text(text));
        stop.map_or(FinishReason::Stop, FinishReason::StopSequence)
    } else {
        FinishReason::Tools
    };
    for (index, (tool, arguments)) in calls.into_iter().enumerate() {
        parts.push(Part::Call(call(tool, arguments, mix(seed, 100 + index as u64))));
    }
    let completion = Completion { parts, finish, silent_tokens: generation.hidden.reasoning_tokens };
    match request.output_cap {
        Some(cap) => truncate_to_cap(completion, cap),
        None => completion,
    }
}

/// Returns the tool calls to make: those written out in the user's message, or else calls with example arguments.
fn chosen_calls(request: &ModelRequest) -> Vec<(&Tool, Map<String, Value>)> {
    // After a tool result, the model answers in text, so that a client's tool loop ends.
    if request.after_tool_result || request.tools.is_empty() {
        return Vec::new();
    }
    let mut explicit = explicit_calls(request);
    explicit.retain(|(tool, _)| match &request.choice {
        ToolChoice::Auto | ToolChoice::Any => true,
        ToolChoice::Never => false,
        ToolChoice::Named(name) => tool.name == *name,
    });
    if explicit.is_empty() {
        let example = |tool: &Tool| {
            let Value::Object(arguments) = schema::example(&tool.schema) else { return Map::new() };
            arguments
        };
        return chosen_tools(request).into_iter().map(|tool| (tool, example(tool))).collect();
    }
    if request.parallel == ParallelCalls::Forbidden {
        explicit.truncate(1);
    }
    explicit
}

/// Parses calls from the user's message: a tool name followed by a JSON object, as in `get_weather {"city": "Oslo"}`.
fn explicit_calls(request: &ModelRequest) -> Vec<(&Tool, Map<String, Value>)> {
    let mut calls = Vec::new();
    let mut rest = request.user_message.as_str();
    while let Some(at) = rest.find('{') {
        // The last word before the `{`, which may be a tool's name.
        let word = rest[..at].rsplit(is_name_separator).find(|word| !word.is_empty()).unwrap_or_default();
        rest = &rest[at..];
        // Skip only the `{`, unless it starts the arguments of a call.
        let mut length = 1;
        if let Some(tool) = request.tools.iter().find(|tool| tool.name.eq_ignore_ascii_case(word)) {
            let mut objects = Deserializer::from_str(rest).into_iter();
            if let Some(Ok(arguments)) = objects.next() {
                length = objects.byte_offset();
                calls.push((tool, arguments));
            }
        }
        rest = &rest[length..];
    }
    calls
}

fn is_name_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_' && c != '-'
}

/// Returns the tools that `tool_choice` forces or that the user's message mentions. The word "tool" or "tools" selects
/// the first tool, and the word "twice" asks for two calls.
fn chosen_tools(request: &ModelRequest) -> Vec<&Tool> {
    let message = request.user_message.to_lowercase();
    let mentions = |word: &str| message.split(is_name_separator).any(|w| w == word);
    let named: Vec<&Tool> = request.tools.iter().filter(|tool| mentions(&tool.name.to_lowercase())).collect();
    let first = match &request.choice {
        ToolChoice::Never => return Vec::new(),
        ToolChoice::Named(name) => match request.tools.iter().find(|tool| tool.name == *name) {
            Some(tool) => tool,
            None => return Vec::new(),
        },
        ToolChoice::Auto if named.is_empty() && !mentions("tool") && !mentions("tools") => return Vec::new(),
        ToolChoice::Auto | ToolChoice::Any => named.first().copied().unwrap_or(&request.tools[0]),
    };
    if !mentions("twice") || request.parallel == ParallelCalls::Forbidden {
        return vec![first];
    }
    let is_forced = matches!(request.choice, ToolChoice::Named(_));
    let second = if is_forced { first } else { named.get(1).copied().unwrap_or(first) };
    vec![first, second]
}

fn call(tool: &Tool, arguments: Map<String, Value>, seed: u64) -> ToolCall {
    ToolCall {
        id: format!("{seed:016x}"),
        name: tool.name.clone(),
        name_tokens: tokens::count(&tool.name),
        arguments: tokens::split(&Value::Object(arguments).to_string()),
    }
}

fn generate_text(request: &ModelRequest, generation: &GenerationOptions, seed: u64) -> Vec<String> {
    if let Some(schema) = &request.schema {
        return tokens::split(&schema::example(schema).to_string());
    }
    match generation.persona {
        Persona::Demo => tokens::split(&greeting(&request.user_message)),
        Persona::Filler => {
            // Generate at most one token past the cap, so that a large `--tokens` does not slow down small requests.
            // The extra token lets `truncate_to_cap` see that the cap was exceeded.
            let max_tokens = request.output_cap.unwrap_or(generation.tokens).saturating_add(1);
            prose(mix(seed, 2), generation.tokens.min(max_tokens))
        }
    }
}

/// Truncates the text at the first stop sequence. Also returns the sequence that matched.
fn truncate_at_stop(text: Vec<String>, stops: &[String]) -> (Vec<String>, Option<String>) {
    if stops.is_empty() {
        return (text, None);
    }
    let full_text = text.concat();
    let found = stops
        .iter()
        .filter(|stop| !stop.is_empty())
        .filter_map(|stop| full_text.find(stop.as_str()).map(|at| (at, stop)))
        .min_by_key(|(at, _)| *at);
    match found {
        None => (text, None),
        Some((at, stop)) => (tokens::split(&full_text[..at]), Some(stop.clone())),
    }
}

/// Truncates the completion to `cap` tokens, even in the middle of a part.
fn truncate_to_cap(completion: Completion, cap: u64) -> Completion {
    let total = completion.silent_tokens + completion.output_tokens();
    // Hidden reasoning comes first, so it uses the cap before any visible part.
    let silent_tokens = completion.silent_tokens.min(cap);
    let mut left = cap - silent_tokens;
    let mut kept = Vec::new();
    for mut part in completion.parts {
        if left == 0 {
            break;
        }
        match &mut part {
            Part::Reasoning(tokens) | Part::Text(tokens) => truncate(tokens, left),
            Part::Call(call) => {
                call.name_tokens = call.name_tokens.min(left);
                truncate(&mut call.arguments, left - call.name_tokens);
            }
        }
        left -= part.tokens();
        kept.push(part);
    }
    let finish = if total > cap { FinishReason::Length } else { completion.finish };
    Completion { parts: kept, finish, silent_tokens }
}

fn truncate(tokens: &mut Vec<String>, length: u64) {
    tokens.truncate(usize::try_from(length).unwrap_or(usize::MAX));
}

#[cfg(test)]
#[path = "generate_test.rs"]
mod tests;
