//! Shared setup for tests that send every client dialect to every kind of backend through [`prepare`].

use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};

use super::{Additions, ApiSupport, Project, ResponseStats, Target, UpstreamRequest, prepare};
use crate::edit::BodyEdits;
use crate::endpoint::Endpoint::{self, ChatCompletions, CohereChat, GenerateContent, Messages, Responses};
use crate::endpoint::Schema;
use crate::error::Untranslatable;
use crate::peek::{PathParams, peek, peek_gemini};

pub(super) const CLIENTS: [Endpoint; 5] = [ChatCompletions, Responses, Messages, GenerateContent, CohereChat];

/// One for each wire format, and for each model family with rules of its own.
pub(super) const BACKENDS: [Backend; 12] = [
    Backend::new(Schema::OpenAi, "gpt-5.6"),
    Backend::chat_only("gpt-5"),
    Backend::chat_only("qwen3"),
    Backend::chat_only("mistral-large"),
    Backend::chat_only("deepseek-v4"),
    Backend::new(Schema::Anthropic, "claude-opus-5"),
    Backend::new(Schema::AwsAnthropic, "anthropic.claude-sonnet-4-5"),
    Backend::new(Schema::GcpVertexAi, "gemini-2.5-flash"),
    Backend::new(Schema::GcpVertexAi, "gemini-3.5-flash"),
    Backend::new(Schema::AwsBedrock, "us.anthropic.claude-opus-5"),
    Backend::new(Schema::AwsBedrock, "meta.llama4"),
    Backend::new(Schema::Cohere, "command-a-plus"),
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Backend {
    pub(super) schema: Schema,
    pub(super) model: &'static str,
    pub(super) has: ApiSupport,
    pub(super) gathers: bool,
}

impl Backend {
    pub(super) const fn new(schema: Schema, model: &'static str) -> Self {
        Self { schema, model, has: ApiSupport::Responses, gathers: false }
    }

    pub(super) const fn chat_only(model: &'static str) -> Self {
        Self { has: ApiSupport::ChatOnly, ..Self::new(Schema::OpenAi, model) }
    }

    /// The model, and a one-message conversation if `body` has none, are filled in.
    pub(super) fn prepare(self, client: Endpoint, body: &Value) -> Result<UpstreamRequest, Untranslatable> {
        let mut body = body.as_object().unwrap().clone();
        body.insert("model".to_owned(), json!("m"));
        body.entry(history_field(client)).or_insert_with(|| json!([message(client, "user", "Hi")]));
        let stream = client == GenerateContent && body.remove("stream") == Some(json!(true));
        let body = Bytes::from(Value::Object(body).to_string());
        let peek = if client == GenerateContent {
            peek_gemini(&PathParams { model: "m".to_owned(), stream }, &body)
        } else {
            peek(client, &body)
        };
        let target = Target {
            schema: self.schema,
            version: Some("v"),
            prefix: None,
            project: Some(Project { name: "p", region: "global" }),
            model: self.model,
            edits: &BodyEdits::default(),
            output_cap: None,
            model_max_output: None,
            rules: None,
            api_support: self.has,
            rejected_fields: Additions::default(),
            gathers: self.gathers,
        };
        prepare(client, &HeaderMap::new(), &body, &peek.unwrap(), &target)
    }

    /// The upstream request body.
    pub(super) fn sent(self, client: Endpoint, body: &Value) -> Value {
        let request =
            self.prepare(client, body).unwrap_or_else(|error| panic!("{client:?} {self:?}: {error}"));
        serde_json::from_slice(&request.body.concat()).unwrap()
    }
}

/// The events of a stream as a provider sends them.
pub(super) fn stream_of(events: &[Value]) -> String {
    events.iter().map(|event| format!("data: {event}\n\n")).collect::<Vec<_>>().concat()
}

/// What the client gets for an upstream's response, which may be a stream: the body, or the data of each event.
pub(super) fn received(request: &UpstreamRequest, response: &str) -> (Vec<Value>, ResponseStats) {
    let is_stream = response.starts_with("data:");
    let processor = request.response_context.begin(is_stream);
    let (text, stats, ended) = super::streams_test::pass(processor, &[response.as_bytes()]);
    ended.unwrap();
    if !is_stream {
        return (vec![serde_json::from_str(&text).unwrap()], stats);
    }
    let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
    (data.filter_map(|data| serde_json::from_str(data).ok()).collect(), stats)
}

pub(super) fn history_field(client: Endpoint) -> &'static str {
    let others = [(Responses, "input"), (Endpoint::Compact, "input"), (GenerateContent, "contents")];
    others.iter().find(|(endpoint, _)| *endpoint == client).map_or("messages", |(_, field)| field)
}

/// Gemini has no system role in `contents`, so its clients send reminders as user text.
pub(super) fn message(client: Endpoint, role: &str, text: &str) -> Value {
    if client == GenerateContent {
        json!({"role": if role == "assistant" { "model" } else { "user" }, "parts": [{"text": text}]})
    } else {
        json!({"role": role, "content": text})
    }
}
