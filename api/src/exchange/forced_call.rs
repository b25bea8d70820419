//! Serves a forced tool call with a model that rejects a forced choice. As Anthropic's migration guide advises, the model
//! gets the choice `auto` and an instruction. A response without the call then counts as a failed generation.

use bytes::Bytes;
use memchr::memmem;
use serde_json::{Value, json};

use crate::canonical::{
    Block, Event, ExpectedCall, Reply, Request, Role, StopReason, ToolChoice, Turn, Usage,
};
use crate::dialects::fitting::Fitting;
use crate::dialects::{EventDecoder, web_search};
use crate::edit::json_list;
use crate::endpoint::Endpoint;
use crate::error::ApiError;
use crate::framing::sse;
use crate::passthrough::{EventAction, StreamObserver};
use crate::scan;
use crate::stats::ResponseStats;
use crate::wire::Wire;

/// Whether a client's request forces a tool call.
pub fn forces_call(endpoint: Endpoint, body: &[u8]) -> bool {
    if endpoint == Endpoint::GenerateContent {
        let member = |object, names: [&str; 2]| names.into_iter().find_map(|name| scan::member(object, name));
        let mode = member(body, ["toolConfig", "tool_config"])
            .and_then(|config| member(config, ["functionCallingConfig", "function_calling_config"]))
            .and_then(|config| scan::member(config, "mode"));
        return mode.is_some_and(|mode| mode.eq_ignore_ascii_case(b"\"any\""));
    }
    endpoint.takes_conversation()
        && memmem::find(body, b"\"tool_choice\"").is_some()
        && scan::member(body, "tool_choice").and_then(expected_by).is_some()
}

/// Whether an error says that the model cannot be forced, although its rules do not say so.
pub fn is_forcing_rejected(error: &[u8]) -> bool {
    memmem::find(error, br#"tool_choice: type \"tool\" and \"any\" are not supported"#).is_some()
}

/// The call that a `tool_choice` of OpenAI, Anthropic or Cohere demands.
fn expected_by(choice: &[u8]) -> Option<ExpectedCall> {
    let choice: Value = serde_json::from_slice(choice).ok()?;
    let kind = choice.as_str().or(choice["mode"].as_str()).or(choice["type"].as_str())?;
    let name = choice["name"].as_str().or(choice["function"]["name"].as_str());
    let is_forced = matches!(kind, "required" | "REQUIRED" | "any" | "tool" | "function" | "custom");
    is_forced.then(|| ExpectedCall { name: name.map(str::to_owned) })
}

/// Replaces the forced choice of a request that is being translated. The instruction comes last, so that the prompt
/// cache stays valid.
pub(super) fn relax(request: &mut Request) {
    if let Some(search) = request.search.as_mut().filter(|search| search.is_forced) {
        search.is_forced = false;
        request.turns.push(Turn::from_text(Role::User, "Search the web before you answer.".to_owned()));
        return;
    }
    let name = match &request.tool_choice {
        Some(ToolChoice::Required) if !request.tools.is_empty() => None,
        Some(ToolChoice::Named(name)) => Some(name.clone()),
        Some(ToolChoice::Required | ToolChoice::Auto | ToolChoice::None) | None => return,
    };
    let expected = ExpectedCall { name };
    request.tool_choice = Some(ToolChoice::Auto);
    request.turns.push(Turn::from_text(Role::User, expected.instruction()));
    request.retained.expected_call = Some(expected);
}

/// Like [`relax`], for a Messages or Chat Completions request that is not translated.
pub(super) fn relax_body(body: &mut Fitting<'_>, wire: Wire) -> Option<ExpectedCall> {
    if !matches!(wire, Wire::Messages | Wire::ChatCompletions) || body.is_set_by_operator("tool_choice") {
        return None;
    }
    let mut choice: Value = body.read(&["tool_choice"])?;
    let expected = expected_by(choice.to_string().as_bytes())?;
    let messages = body.json(&["messages"])?;
    if let Some(members) = choice.as_object_mut().filter(|_| wire == Wire::Messages) {
        members.remove("name");
        members.insert("type".to_owned(), "auto".into());
    } else {
        choice = "auto".into();
    }
    body.set(&["tool_choice"], &choice);
    let instruction = json!({"role": "user", "content": expected.instruction()}).to_string();
    body.draft.set("messages", json_list(scan::elements(&messages).chain([instruction.as_bytes()])));
    Some(expected)
}

impl ExpectedCall {
    fn instruction(&self) -> String {
        match &self.name {
            Some(name) => format!("Respond by calling the tool `{name}`. Do not answer in text."),
            None => "Respond by calling one of the tools. Do not answer in text.".to_owned(),
        }
    }

    fn is(&self, name: &str) -> bool {
        self.name.as_deref().is_none_or(|expected| expected == name)
    }

    /// Whether a complete response has ended as an answer, without the call.
    pub(super) fn is_missing_in(&self, reply: &Reply) -> bool {
        let is_call = |block: &Block| match block {
            Block::ToolCall { name, .. } => self.is(name),
            Block::Search(_) => self.is(web_search::NAME),
            Block::Text(_) | Block::Image(_) | Block::Thinking { .. } | Block::RedactedThinking { .. } => {
                false
            }
        };
        looks_complete(reply.stop.reason) && !reply.blocks.iter().any(is_call)
    }
}

/// A refusal or a truncation already tells the client that it has no call.
const fn looks_complete(reason: StopReason) -> bool {
    matches!(reason, StopReason::EndTurn | StopReason::StopSequence | StopReason::ToolUse)
}

pub(super) fn missing_call() -> ApiError {
    ApiError::generation_failed("it did not make the required tool call, and cannot be forced to")
}

/// Looks for the expected call in a stream.
pub(super) struct CallWatch {
    expected: ExpectedCall,
    has_call: bool,
    /// The response has ended as an answer, without the call.
    pub(super) is_missing: bool,
}

impl CallWatch {
    pub(super) const fn new(expected: ExpectedCall) -> Self {
        Self { expected, has_call: false, is_missing: false }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        if let Event::ToolCallStarted { name, .. } = event {
            self.has_call |= self.expected.is(name);
        } else if let Event::Search(_) = event {
            self.has_call |= self.expected.is(web_search::NAME);
        } else if let Event::Stopped(stop) = event {
            self.is_missing = !self.has_call && looks_complete(stop.reason);
        }
    }
}

/// Adds a [`CallWatch`] to the observer of a stream that is not translated.
pub(super) struct WatchingObserver {
    pub(super) inner: Box<dyn StreamObserver + Send>,
    pub(super) decoder: Box<dyn EventDecoder + Send>,
    pub(super) watch: CallWatch,
}

impl StreamObserver for WatchingObserver {
    fn observe(&mut self, event: &sse::Event<'_>, stats: &mut ResponseStats) -> EventAction {
        let action = self.inner.observe(event, stats);
        let mut events = Vec::new();
        let _forwarded_as_it_is = self.decoder.decode(event.name, &event.data, &mut events);
        for event in &events {
            self.watch.observe(event);
        }
        if !self.watch.is_missing {
            return action;
        }
        stats.fail(missing_call);
        EventAction::Fail
    }

    fn missing_end(&self) -> Option<Bytes> {
        self.inner.missing_end()
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        self.inner.error(error, request_id)
    }

    fn truncation_events(&self, usage: &Usage, reason: StopReason, stats: &ResponseStats) -> Bytes {
        self.inner.truncation_events(usage, reason, stats)
    }
}
