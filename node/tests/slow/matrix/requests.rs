//! What a client sends at each entry point.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::Method;
use serde_json::{Value, json};
use tollgate_api::endpoint::Endpoint;
use tollgate_harness::TestRequest;
use tollgate_harness::request::form;

use super::entry::{Batch, Entry, Read, Sdk, Write};
use crate::every_route::socket::{REALTIME, RESPONSES};
use crate::every_route::upstream::BATCH_LINES;
use crate::every_route::{LISTED_MODEL, post, upload};

/// The variable part of a call.
pub(super) struct Content {
    /// Unique, so that the upstream's record shows whether the call arrived.
    pub(super) marker: String,
    /// The marker and any further words.
    pub(super) text: String,
    /// The end user, for the APIs that can name one.
    pub(super) user: String,
}

/// How a call is made.
pub(super) enum Call {
    Request(TestRequest),
    /// A request whose response does not end.
    Stream(TestRequest),
    Handshake(&'static str),
    /// An event on a connection to `path`, which succeeds with an event of the type `until`.
    Event {
        path: &'static str,
        event: Value,
        until: &'static str,
    },
    /// The dry run of a request.
    Explain,
}

const TUNNEL: &str = "/plain/socket";
const MCP_VERSION: &str = "2025-03-26"; // The last one with JSON-RPC batches.

impl Call {
    pub(super) fn has_body(&self) -> bool {
        match self {
            Self::Request(request) => !request.body.is_empty(),
            Self::Event { .. } => true,
            Self::Stream(_) | Self::Handshake(_) | Self::Explain => false,
        }
    }
}

impl Content {
    pub(super) fn new(words: &str) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let marker = format!("marker{:06}", COUNT.fetch_add(1, Ordering::Relaxed));
        Self { text: format!("{marker}{words}"), user: marker.clone(), marker }
    }

    pub(super) fn of_user(self, user: &str) -> Self {
        Self { user: user.to_owned(), ..self }
    }

    pub(super) fn chat(&self) -> Value {
        let messages = json!([{"role": "user", "content": self.text}]);
        json!({"model": "gpt-test", "max_tokens": 16, "messages": messages, "user": self.user})
    }

    pub(super) fn message(&self) -> Value {
        let messages = json!([{"role": "user", "content": self.text}]);
        json!({"model": "claude-test", "max_tokens": 16, "messages": messages, "metadata": {"user_id": self.user}})
    }

    fn contents(&self) -> Value {
        json!([{"role": "user", "parts": [{"text": self.text}]}])
    }

    /// The lines of a batch. Only the last has the text, so that a check of the first does not find it.
    pub(super) fn lines(&self, line: impl Fn(&Self) -> Value) -> Vec<Value> {
        let mut lines = vec![line(&Self::new("").of_user(&self.user)); BATCH_LINES - 1];
        lines.push(line(self));
        lines
    }

    pub(super) fn batch_file(&self) -> String {
        let line =
            |one: &Self| json!({"custom_id": one.marker, "url": "/v1/chat/completions", "body": one.chat()});
        self.lines(line).iter().map(|line| line.to_string() + "\n").collect()
    }
}

/// `id` is what the entry's setup returned: an object's ID, an upload's path or an MCP session's ID.
pub(super) fn call(entry: Entry, id: &str, content: &Content) -> Call {
    let Content { text, user, .. } = content;
    let turn = |generate: bool| Call::Event {
        path: RESPONSES,
        event: json!({
            "type": "response.create", "model": "gpt-test", "input": text, "user": user, "generate": generate,
        }),
        until: "response.completed",
    };
    let realtime = |event, until| Call::Event { path: REALTIME, event, until };
    let tool_call = json!({
        "jsonrpc": "2.0", "id": 1, "method": "tools/call",
        "params": {"name": "upstream__echo", "arguments": {"text": text}},
    });
    let ping = |text: &str| json!({"jsonrpc": "2.0", "id": 2, "method": "ping", "params": {"_meta": {"text": text}}});
    Call::Request(match entry {
        Entry::Model(endpoint) => model(endpoint, content),
        Entry::Cloud(sdk) => cloud(sdk, content),
        Entry::ResponsesHandshake => return Call::Handshake(RESPONSES),
        Entry::ResponsesTurn => return turn(true),
        Entry::WarmUp => return turn(false),
        Entry::RealtimeHandshake => return Call::Handshake(REALTIME),
        Entry::RealtimeResponse => {
            return realtime(
                json!({"type": "response.create", "response": {"instructions": text}}),
                "response.done",
            );
        }
        Entry::RealtimeAudio => {
            return realtime(json!({"type": "input_audio_buffer.append", "audio": text}), "response.done");
        }
        Entry::RealtimeEvent => {
            let item =
                json!({"type": "message", "role": "user", "content": [{"type": "input_text", "text": text}]});
            return realtime(json!({"type": "conversation.item.create", "item": item}), "received");
        }
        Entry::BatchCreation => file_batch(id, text),
        Entry::BatchLine(batch) => batch_lines(batch, id, content),
        Entry::Upload => upload(text),
        Entry::UploadPart => TestRequest::post(id, text.clone()).header("x-goog-upload-command", "upload"),
        Entry::ObjectWrite(write) => object_write(write, id, text),
        Entry::ObjectRead(read) => object_read(read, id),
        Entry::HttpRequest => TestRequest::post("/plain/notes", text.clone()),
        Entry::HttpStream => return Call::Stream(TestRequest::get("/plain/events")),
        Entry::TunnelHandshake => return Call::Handshake(TUNNEL),
        Entry::TunnelBytes => return Call::Event { path: TUNNEL, event: json!(text), until: "received" },
        Entry::McpMessage => in_session(id, post("/mcp", &ping(text))),
        Entry::McpStream => return Call::Stream(in_session(id, TestRequest::get("/mcp"))),
        Entry::ToolCall => in_session(id, post("/mcp", &tool_call)),
        Entry::McpBatch => in_session(id, post("/mcp", &json!([ping(""), tool_call]))),
        Entry::ModelList => TestRequest::get("/v1/models"),
        Entry::KeyInfo => TestRequest::get("/key/info"),
        Entry::DryRun => return Call::Explain,
    })
}

fn model(endpoint: Endpoint, content: &Content) -> TestRequest {
    let Content { text, user, .. } = content;
    let path = endpoint.path();
    let messages = content.chat()["messages"].take();
    let openai =
        |field: &str| post(&format!("/v1{path}"), &json!({"model": "gpt-test", field: text, "user": user}));
    let with_file = |field| {
        form(&format!("/v1{path}"), &[("model", "gpt-test"), ("user", user)], (field, text.as_bytes()))
    };
    match endpoint {
        Endpoint::ChatCompletions => post("/v1/chat/completions", &content.chat()),
        Endpoint::Completions | Endpoint::ImageGenerations => openai("prompt"),
        Endpoint::Embeddings
        | Endpoint::Responses
        | Endpoint::InputTokens
        | Endpoint::Speech
        | Endpoint::Compact
        | Endpoint::Moderations => openai("input"),
        Endpoint::Tokenize => TestRequest { path: path.to_owned(), ..openai("prompt") },
        Endpoint::Transcriptions | Endpoint::Translations => with_file("file"),
        Endpoint::ImageEdits | Endpoint::ImageVariations => with_file("image"),
        Endpoint::Messages => post("/v1/messages", &content.message()),
        Endpoint::CountTokens => {
            post(&format!("/v1{path}"), &json!({"model": "claude-test", "messages": messages}))
        }
        Endpoint::GenerateContent | Endpoint::CountContents => {
            post(&format!("/v1beta/models/gemini-test{path}"), &json!({"contents": content.contents()}))
        }
        Endpoint::CreateCache => post(
            "/v1beta/cachedContents",
            &json!({"model": "models/gemini-test", "contents": content.contents()}),
        ),
        Endpoint::Interactions => {
            post("/v1beta/interactions", &json!({"model": "gemini-test", "input": text}))
        }
        Endpoint::Decisions => {
            let questions = json!([{"type": "predicate", "instructions": "Is it a fish?"}]);
            post(
                "/v1/decisions",
                &json!({"model": "gpt-test", "input": text, "questions": questions, "safety_identifier": user}),
            )
        }
        Endpoint::Rerank => {
            post("/cohere/v2/rerank", &json!({"model": LISTED_MODEL, "query": text, "documents": ["a"]}))
        }
        Endpoint::CohereChat => {
            post("/cohere/v2/chat", &json!({"model": LISTED_MODEL, "messages": messages}))
        }
        Endpoint::SystemOne => {
            let questions = json!({"what": {"type": "choice", "criteria": {"fish": null, "bird": null}}});
            let body = json!({"model": "jev-test", "state": text, "questions": questions, "user": user});
            post("/typesafe/v1/systemone", &body)
        }
    }
}

fn cloud(sdk: Sdk, content: &Content) -> TestRequest {
    let Content { text, user, .. } = content;
    let without_model = |mut body: Value| {
        body.as_object_mut().unwrap().remove("model");
        body
    };
    let claude = |path| post(path, &without_model(content.message())).with("anthropic_version", "any");
    match sdk {
        Sdk::AzureChat => post(
            "/openai/deployments/gpt-test/chat/completions?api-version=1",
            &without_model(content.chat()),
        ),
        Sdk::AzureForm => form(
            "/openai/deployments/gpt-test/audio/transcriptions",
            &[("user", user)],
            ("file", text.as_bytes()),
        ),
        Sdk::VertexMessages => {
            claude("/v1/projects/p/locations/global/publishers/anthropic/models/claude-test:rawPredict")
        }
        Sdk::BedrockInvoke => claude("/model/claude-test/invoke"),
        Sdk::BedrockEmbedding => post("/model/gpt-titan-embed/invoke", &json!({"inputText": text})),
        Sdk::BedrockConverse => post(
            "/model/gpt-test/converse",
            &json!({"messages": [{"role": "user", "content": [{"text": text}]}]}),
        ),
        Sdk::GeminiEmbedding => {
            post("/v1beta/models/gpt-test:embedContent", &json!({"content": {"parts": [{"text": text}]}}))
        }
    }
}

pub(super) fn file_batch(file: &str, note: &str) -> TestRequest {
    let body = json!({"input_file_id": file, "endpoint": "/v1/chat/completions", "metadata": {"note": note}});
    post("/v1/batches", &body)
}

fn batch_lines(batch: Batch, id: &str, content: &Content) -> TestRequest {
    match batch {
        // The provider has the file already. The marker shows whether the batch is created.
        Batch::OpenAiFile => file_batch(id, &content.marker),
        Batch::AnthropicInline => {
            let lines = content.lines(|line| json!({"custom_id": line.marker, "params": line.message()}));
            post("/v1/messages/batches", &json!({"requests": lines}))
                .header("anthropic-version", "2023-06-01")
        }
        Batch::GeminiInline => {
            let lines = content.lines(|line| json!({"request": {"contents": line.contents()}}));
            let body = json!({"batch": {"inputConfig": {"requests": {"requests": lines}}}});
            post("/v1beta/models/gemini-test:batchGenerateContent", &body)
        }
    }
}

pub(super) fn object_write(write: Write, id: &str, text: &str) -> TestRequest {
    match write {
        Write::Create => post("/v1/vector_stores", &json!({"name": "notes", "description": text})),
        Write::Update => post(&format!("/v1/vector_stores/{id}"), &json!({"metadata": {"note": text}})),
        Write::AddItems => post(
            &format!("/v1/conversations/{id}/items"),
            &json!({"items": [{"role": "user", "content": text}]}),
        ),
        Write::Search => post(&format!("/v1/vector_stores/{id}/search"), &json!({"query": text})),
        Write::StartUpload => post("/upload/v1beta/files", &json!({"file": {"displayName": text}}))
            .header("x-goog-upload-command", "start"),
    }
}

fn object_read(read: Read, id: &str) -> TestRequest {
    let (method, path) = match read {
        Read::Retrieve => (Method::GET, format!("/v1/files/{id}")),
        Read::Items => (Method::GET, format!("/v1/conversations/{id}/items")),
        Read::Download => (Method::GET, format!("/v1/files/{id}/content")),
        Read::List => (Method::GET, "/v1/vector_stores".to_owned()),
        Read::Delete => (Method::DELETE, format!("/v1/files/{id}")),
        Read::Batch => (Method::GET, format!("/v1/batches/{id}")),
        Read::CancelBatch => (Method::POST, format!("/v1/batches/{id}/cancel")),
    };
    TestRequest { method, ..TestRequest::get(&path) }
}

pub(super) fn initialize() -> TestRequest {
    let params = json!({"protocolVersion": MCP_VERSION, "capabilities": {}, "clientInfo": {}});
    post("/mcp", &json!({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": params}))
        .header("accept", "application/json, text/event-stream")
}

fn in_session(session: &str, request: TestRequest) -> TestRequest {
    request
        .header("accept", "application/json, text/event-stream")
        .header("mcp-protocol-version", MCP_VERSION)
        .header("mcp-session-id", session)
}
