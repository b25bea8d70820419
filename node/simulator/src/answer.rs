//! Generates model output (reasoning, text or tool calls) as tokens, within the request's limits.

use serde_json::{Deserializer, Map, Value};

use super::ask::{Ask, Parallel, Tool, ToolChoice};
use super::schema;
use super::text::{greeting, mix, prose};
use super::tokens;

/// Settings for generating output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voice {
    pub(crate) seed: u64,
    /// The length of a text response, in tokens.
    pub(crate) tokens: u64,
    pub(crate) chunk_tokens: usize,
    pub(crate) persona: Persona,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Persona {
    /// Meaningless text of a configured length.
    Filler,
    /// The built-in demo model, which introduces itself and echoes the user's message.
    Demo,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) parts: Vec<Part>,
    pub(crate) finish: Finish,
}

/// One part of a completion. Its tokens concatenate to its text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Reasoning(Vec<String>),
    Text(Vec<String>),
    Call(Call),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// Unique within the completion. Each dialect adds its own prefix.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) name_tokens: u64,
    pub(crate) arguments: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Finish {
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
}

impl Answer {
    pub(crate) fn output(&self) -> u64 {
        self.parts.iter().map(Part::tokens).sum()
    }

    pub(crate) fn reasoning(&self) -> u64 {
        let thought = |part: &Part| match part {
            Part::Reasoning(tokens) => tokens.len() as u64,
            Part::Text(_) | Part::Call(_) => 0,
        };
        self.parts.iter().map(thought).sum()
    }

    pub(crate) fn text(&self) -> String {
        let text = |part: &Part| match part {
            Part::Text(tokens) => tokens.concat(),
            Part::Reasoning(_) | Part::Call(_) => String::new(),
        };
        self.parts.iter().map(text).collect()
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call> {
        self.parts.iter().filter_map(|part| match part {
            Part::Call(call) => Some(call),
            Part::Reasoning(_) | Part::Text(_) => None,
        })
    }
}

impl Part {
    fn tokens(&self) -> u64 {
        match self {
            Self::Reasoning(tokens) | Self::Text(tokens) => tokens.len() as u64,
            Self::Call(call) => call.name_tokens + call.arguments.len() as u64,
        }
    }
}

/// Generates a completion. The result depends only on the request and the seed.
pub(crate) fn answer(ask: &Ask, voice: &Voice, fingerprint: u64) -> Answer {
    let seed = mix(voice.seed, fingerprint);
    let mut parts = Vec::new();
    if ask.reasoning > 0 {
        parts.push(Part::Reasoning(prose(mix(seed, 1), ask.reasoning)));
    }
    let calls = chosen_calls(ask);
    let mut finish = if calls.is_empty() { Finish::Stop } else { Finish::Tools };
    if calls.is_empty() {
        let (text, stop) = stopped(spoken(ask, voice, seed), &ask.stops);
        parts.push(Part::Text(text));
        finish = stop.map_or(finish, Finish::StopSequence);
    }
    for (index, (tool, arguments)) in calls.into_iter().enumerate() {
        parts.push(Part::Call(call(tool, arguments, mix(seed, 100 + index as u64))));
    }
    match ask.output_cap {
        Some(cap) => capped(parts, finish, cap),
        None => Answer { parts, finish },
    }
}

/// Returns the tool calls to make: those written out in the user's message, or else calls with example arguments.
fn chosen_calls(ask: &Ask) -> Vec<(&Tool, Map<String, Value>)> {
    if ask.after_tool || ask.tools.is_empty() {
        return Vec::new();
    }
    let mut written = written_calls(ask);
    written.retain(|(tool, _)| match &ask.choice {
        ToolChoice::Auto | ToolChoice::Any => true,
        ToolChoice::Never => false,
        ToolChoice::Named(name) => tool.name == *name,
    });
    if written.is_empty() {
        let example = |tool: &Tool| match schema::example(&tool.schema) {
            Value::Object(arguments) => arguments,
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
                Map::new()
            }
        };
        return chosen_tools(ask).into_iter().map(|tool| (tool, example(tool))).collect();
    }
    if ask.parallel == Parallel::Forbidden {
        written.truncate(1);
    }
    written
}

/// Parses calls from the user's message: a tool name followed by a JSON object, as in `get_weather {"city": "Oslo"}`.
fn written_calls(ask: &Ask) -> Vec<(&Tool, Map<String, Value>)> {
    let mut calls = Vec::new();
    let mut rest = ask.question.as_str();
    while let Some(at) = rest.find('{') {
        let word = rest[..at].rsplit(is_between_names).find(|word| !word.is_empty()).unwrap_or_default();
        rest = &rest[at..];
        let mut length = 1;
        if let Some(tool) = ask.tools.iter().find(|tool| tool.name.eq_ignore_ascii_case(word)) {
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

fn is_between_names(c: char) -> bool {
    !c.is_alphanumeric() && c != '_' && c != '-'
}

/// Returns the tools that `tool_choice` forces or that the user's message mentions.
fn chosen_tools(ask: &Ask) -> Vec<&Tool> {
    let asked = ask.question.to_lowercase();
    let said = |word: &str| asked.split(is_between_names).any(|w| w == word);
    let named: Vec<&Tool> = ask.tools.iter().filter(|tool| said(&tool.name.to_lowercase())).collect();
    let first = match &ask.choice {
        ToolChoice::Never => return Vec::new(),
        ToolChoice::Named(name) => match ask.tools.iter().find(|tool| tool.name == *name) {
            Some(tool) => tool,
            None => return Vec::new(),
        },
        ToolChoice::Auto if named.is_empty() && !said("tool") && !said("tools") => {
            return Vec::new();
        }
        ToolChoice::Auto | ToolChoice::Any => named.first().copied().unwrap_or(&ask.tools[0]),
    };
    if !said("twice") || ask.parallel == Parallel::Forbidden {
        return vec![first];
    }
    let second = match &ask.choice {
        ToolChoice::Named(_) => first,
        ToolChoice::Auto | ToolChoice::Any | ToolChoice::Never => named.get(1).copied().unwrap_or(first),
    };
    vec![first, second]
}

fn call(tool: &Tool, arguments: Map<String, Value>, seed: u64) -> Call {
    Call {
        id: format!("{seed:016x}"),
        name: tool.name.clone(),
        name_tokens: tokens::count(&tool.name),
        arguments: tokens::pieces(&Value::Object(arguments).to_string()),
    }
}

fn spoken(ask: &Ask, voice: &Voice, seed: u64) -> Vec<String> {
    if let Some(schema) = &ask.schema {
        return tokens::pieces(&schema::example(schema).to_string());
    }
    match voice.persona {
        Persona::Demo => tokens::pieces(&greeting(&ask.question)),
        Persona::Filler => {
            // Generate at most one token past the cap, so that a large `--tokens` does not slow down small requests.
            let most = ask.output_cap.unwrap_or(voice.tokens).saturating_add(1);
            prose(mix(seed, 2), voice.tokens.min(most))
        }
    }
}

/// Truncates the text at the first stop sequence. Also returns the sequence that matched.
fn stopped(text: Vec<String>, stops: &[String]) -> (Vec<String>, Option<String>) {
    if stops.is_empty() {
        return (text, None);
    }
    let whole = text.concat();
    let found = stops
        .iter()
        .filter(|stop| !stop.is_empty())
        .filter_map(|stop| whole.find(stop.as_str()).map(|at| (at, stop)))
        .min_by_key(|(at, _)| *at);
    match found {
        None => (text, None),
        Some((at, stop)) => (tokens::pieces(&whole[..at]), Some(stop.clone())),
    }
}

/// Truncates the completion to `cap` tokens, even in the middle of a part.
fn capped(parts: Vec<Part>, finish: Finish, cap: u64) -> Answer {
    let mut left = cap;
    let mut kept = Vec::new();
    let whole: u64 = parts.iter().map(Part::tokens).sum();
    for mut part in parts {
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
    let finish = if whole > cap { Finish::Length } else { finish };
    Answer { parts: kept, finish }
}

fn truncate(tokens: &mut Vec<String>, length: u64) {
    tokens.truncate(usize::try_from(length).unwrap_or(usize::MAX));
}

#[cfg(test)]
#[path = "answer_test.rs"]
mod tests;
