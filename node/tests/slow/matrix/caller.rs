//! The client of one entry point. It has a Consumer of its own, so that cells do not share budgets, rows or log lines.

use serde_json::{Value, json};
use tollgate_harness::client::{Event, StreamingResponse};
use tollgate_harness::{Gateway, TestRequest, TestResponse, WAIT_TIMEOUT};

use super::entry::{Batch, Entry, Read, Write};
use super::policy::{NOTE_HEADER, SESSION_HEADER};
use super::requests::{self, Call, Content};
use super::way::Way;
use crate::every_route::socket::{Refused, Socket};
use crate::every_route::upstream::Upstream;
use crate::every_route::{LISTED_MODEL, create, post, signed, upload};

/// The name of the key that makes the calls under test. Another key prepares them.
pub(super) const TESTED_KEY: &str = "tested";

pub(super) struct Caller<'a> {
    pub(super) entry: Entry,
    /// Set if the call reaches its model indirectly.
    pub(super) way: Option<Way>,
    /// The Consumer's name. Its keys are `sk-NAME` and `sk-NAME-setup`.
    pub(super) name: String,
    pub(super) gateway: &'a Gateway,
    pub(super) upstream: &'a Upstream,
    /// See [`requests::call`].
    id: String,
    socket: Option<Socket>,
    stream: Option<StreamingResponse>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(entry: Entry, name: String, gateway: &'a Gateway, upstream: &'a Upstream) -> Self {
        Self { entry, way: None, name, gateway, upstream, id: String::new(), socket: None, stream: None }
    }

    pub(super) fn of_way(way: Way, name: String, gateway: &'a Gateway, upstream: &'a Upstream) -> Self {
        Self { way: Some(way), ..Self::new(way.entry(), name, gateway, upstream) }
    }

    /// Creates the object, upload or session that the entry point needs.
    #[rustfmt::skip]
    pub(super) async fn prepare(&mut self) {
        let gateway = self.gateway;
        let key = format!("{}-setup", self.name);
        if let Some(way) = self.way {
            self.id = way.prepare(gateway, &key).await;
            return;
        }
        let new = async |request| create(gateway, &key, request).await;
        let header = async |request, name| {
            gateway.send(&signed(&key, request)).await.expect(200).header(name).unwrap().to_owned()
        };
        self.upstream.store(&self.file(), Content::new("").batch_file());
        self.id = match self.entry {
            Entry::BatchCreation | Entry::BatchLine(Batch::OpenAiFile)
            | Entry::ObjectRead(Read::Retrieve | Read::Download | Read::Delete) => new(upload(&self.file())).await,
            Entry::ObjectRead(Read::Batch | Read::CancelBatch) => {
                new(requests::file_batch(&new(upload(&self.file())).await, "")).await
            }
            Entry::ObjectWrite(Write::Update | Write::Search) => {
                new(requests::object_write(Write::Create, "", "")).await
            }
            Entry::ObjectWrite(Write::AddItems) | Entry::ObjectRead(Read::Items) => {
                new(post("/v1/conversations", &json!({}))).await
            }
            Entry::UploadPart => {
                let url = header(requests::object_write(Write::StartUpload, "", ""), "x-goog-upload-url").await;
                url[url.find("/upload/").unwrap()..].to_owned()
            }
            Entry::McpMessage | Entry::McpStream | Entry::ToolCall | Entry::McpBatch => {
                header(requests::initialize(), "mcp-session-id").await
            }
            Entry::Model(_) | Entry::Cloud(_) | Entry::ResponsesHandshake | Entry::ResponsesTurn | Entry::WarmUp
            | Entry::RealtimeHandshake | Entry::RealtimeResponse | Entry::RealtimeAudio | Entry::RealtimeEvent
            | Entry::BatchLine(Batch::AnthropicInline | Batch::GeminiInline) | Entry::Upload
            | Entry::ObjectWrite(Write::Create | Write::StartUpload) | Entry::ObjectRead(Read::List)
            | Entry::HttpRequest | Entry::HttpStream | Entry::TunnelHandshake | Entry::TunnelBytes | Entry::ModelList
            | Entry::KeyInfo | Entry::DryRun => String::new(),
        };
    }

    /// Whether the call is an event on a connection.
    pub(super) fn is_event(&self) -> bool {
        matches!(self.request(&Content::new("")), Call::Event { .. })
    }

    /// Opens the connection on which the call is an event, unless it is open.
    pub(super) async fn connect(&mut self) -> Result<(), Refused> {
        if let Call::Event { path, .. } = self.request(&Content::new(""))
            && self.socket.is_none()
        {
            self.socket = Some(
                Socket::open(
                    self.gateway,
                    &signed(&self.name, TestRequest::get(path).header(SESSION_HEADER, "run")),
                )
                .await?,
            );
        }
        Ok(())
    }

    pub(super) fn disconnect(&mut self) {
        self.socket = None;
        self.stream = None;
    }

    /// Waits until the gateway has ended the WebSocket or the stream, if there is one.
    pub(super) async fn wait_for_end(&mut self) {
        if let Some(socket) = self.socket.take() {
            socket.closed().await;
        }
        if let Some(stream) = self.stream.take() {
            tokio::time::timeout(WAIT_TIMEOUT, stream.rest())
                .await
                .expect("timed out while the stream stayed open");
        }
    }

    /// Makes the call, and checks that its content reaches the upstream only if it is served.
    pub(super) async fn call(&mut self, content: &Content) -> Result<(), Refused> {
        let has_body = self.request(content).has_body();
        let outcome = self.send(content).await;
        let is_forwarded = has_body && ![Entry::WarmUp, Entry::McpMessage].contains(&self.entry);
        let has_arrived = self.upstream.has_received(&content.marker);
        assert_eq!(has_arrived, is_forwarded && outcome.is_ok(), "arrival at the upstream after {outcome:?}");
        outcome
    }

    /// Makes the call.
    pub(super) async fn send(&mut self, content: &Content) -> Result<(), Refused> {
        if self.entry == Entry::BatchLine(Batch::OpenAiFile) {
            self.upstream.store(&self.file(), content.batch_file());
        }
        let call = self.request(content);
        // Otherwise the authorization service could deny a call without seeing its body.
        let note = if call.has_body() { "" } else { &content.text[..content.text.len().min(100)] };
        let gateway = self.gateway;
        let name = self.name.clone();
        let entry = self.entry;
        let complete = |request: TestRequest| {
            if entry == Entry::UploadPart {
                request
            } else {
                signed(&name, request.header(NOTE_HEADER, note).header(SESSION_HEADER, "run"))
            }
        };
        match call {
            Call::Request(request) => return outcome(entry, &gateway.send(&complete(request)).await),
            Call::Stream(request) => {
                let stream = gateway.client.open(&complete(request)).await;
                if stream.head.status != 200 {
                    return outcome(entry, &stream.rest().await);
                }
                self.stream = Some(stream);
            }
            Call::Handshake(path) => {
                self.socket = Some(Socket::open(gateway, &complete(TestRequest::get(path))).await?);
            }
            Call::Event { event, until, .. } => {
                self.connect().await?;
                self.socket.as_mut().unwrap().exchange(&event, until).await?;
            }
            Call::Explain => {
                let body = json!({"model": "gpt-test", "key": format!("sk-{name}"), "headers": {NOTE_HEADER: note, SESSION_HEADER: "run"}});
                let verdict = gateway.admin.send(&post("/v1/explain", &body)).await.expect(200).json();
                if !verdict["refused"].is_null() {
                    let status = serde_json::from_value(verdict["status"].clone()).unwrap();
                    return Err(Refused { status, message: verdict["refused"].to_string() });
                }
            }
        }
        Ok(())
    }

    fn request(&self, content: &Content) -> Call {
        match self.way {
            Some(way) => way.call(&self.id, content),
            None => requests::call(self.entry, &self.id, content),
        }
    }

    /// The provider's ID of this caller's file.
    fn file(&self) -> String {
        format!("file-{}", self.name)
    }
}

/// Some entry points refuse inside a 200 response. Those refusals get the status that they stand for.
fn outcome(entry: Entry, response: &TestResponse) -> Result<(), Refused> {
    let message = String::from_utf8_lossy(&response.body).into_owned();
    let status = if response.status != 200 {
        response.status
    } else if entry == Entry::ModelList && !message.contains(LISTED_MODEL) {
        404
    } else if entry == Entry::ObjectRead(Read::Download) && message.contains("content_filter") {
        assert!(message.lines().all(|line| line.contains("content_filter")), "{message}");
        400
    } else if [Entry::McpMessage, Entry::ToolCall, Entry::McpBatch].contains(&entry) {
        let last = response.events().last().map_or_else(|| response.json(), Event::json);
        json_rpc_status(&last)
    } else {
        200
    };
    if status == 200 { Ok(()) } else { Err(Refused { status, message }) }
}

fn json_rpc_status(message: &Value) -> u16 {
    let text = message.to_string().to_lowercase();
    if message["result"].is_object() && message["result"]["isError"] != true {
        200
    } else if let Ok(status) = serde_json::from_value(message["error"]["data"]["status"].clone()) {
        status
    } else if text.contains("guardrail") {
        400
    } else if text.contains("unknown tool") {
        404
    } else if text.contains("budget") || text.contains("limit") {
        429
    } else {
        500
    }
}
