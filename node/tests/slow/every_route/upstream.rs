//! One server that plays the providers, a Realtime server, an MCP server and a plain HTTP service.
//!
//! It records all that it receives, and validates nothing. The mock provider has no WebSockets, and keeps few requests.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _, stream};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;
use tollgate_harness::until;

/// A request that contains this word never gets a response.
pub(crate) const HOLD: &str = "hold-forever";
/// A chat request that contains this word is billed for a million tokens.
pub(crate) const EXPENSIVE: &str = "expensive";
/// The number of results of every batch.
pub(crate) const BATCH_LINES: usize = 2;

type Reply = Response<UnsyncBoxBody<Bytes, Infallible>>;
type Override = dyn Fn(&Request<String>) -> Option<(u16, Value)> + Send + Sync;

/// A running server, which stops when dropped.
pub(crate) struct Upstream {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
    serving: JoinHandle<()>,
}

struct State {
    /// Request targets, bodies and WebSocket messages.
    received: Mutex<Vec<String>>,
    /// The content of files by their ID.
    files: Mutex<HashMap<String, String>>,
    respond_first: Box<Override>,
}

impl Upstream {
    pub(crate) async fn start() -> Self {
        Self::with(|_| None).await
    }

    /// `respond_first` may replace the usual response with a status and a body.
    pub(crate) async fn with(
        respond_first: impl Fn(&Request<String>) -> Option<(u16, Value)> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let respond_first = Box::new(respond_first);
        let state = Arc::new(State { received: Mutex::default(), files: Mutex::default(), respond_first });
        let shared = Arc::clone(&state);
        let service = service_fn(move |request| serve(Arc::clone(&shared), request));
        let serving = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                stream.set_nodelay(true).unwrap();
                let connection =
                    http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone());
                connections.spawn(connection.with_upgrades());
            }
        });
        Self { address, state, serving }
    }

    /// Whether a request target, a body or a WebSocket message has contained `text`.
    pub(crate) fn has_received(&self, text: &str) -> bool {
        self.count_with(text) > 0
    }

    /// The number of requests and events that had `text`.
    pub(crate) fn count_with(&self, text: &str) -> usize {
        let finder = memchr::memmem::Finder::new(text);
        self.state.received.lock().iter().filter(|one| finder.find(one.as_bytes()).is_some()).count()
    }

    pub(crate) fn received_count(&self) -> usize {
        self.state.received.lock().len()
    }

    pub(crate) async fn wait_for(&self, text: &str) {
        until(&format!("{text} at the upstream"), async || self.has_received(text).then_some(())).await;
    }

    /// Sets the content of the file `id`. An upload of the content `file-NAME` gets that as its ID.
    pub(crate) fn store(&self, id: &str, content: String) {
        self.state.files.lock().insert(id.to_owned(), content);
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl State {
    fn replacement(&self, request: &Request<String>) -> Option<Reply> {
        let (status, body) = (self.respond_first)(request)?;
        let mut reply = whole(&body);
        *reply.status_mut() = StatusCode::from_u16(status).unwrap();
        reply.headers_mut().insert(header::RETRY_AFTER, 60.into());
        Some(reply)
    }
}

async fn serve(state: Arc<State>, request: Request<Incoming>) -> Result<Reply, hyper::Error> {
    state.received.lock().push(request.uri().to_string());
    if request.headers().contains_key(header::SEC_WEBSOCKET_KEY) {
        let head = Request::get(request.uri()).body(String::new()).unwrap();
        return Ok(state.replacement(&head).unwrap_or_else(|| upgrade(state, request)));
    }
    let (head, body) = request.into_parts();
    let body = String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned();
    state.received.lock().push(body.clone());
    if body.contains(HOLD) {
        std::future::pending::<()>().await;
    }
    let request = Request::from_parts(head, body);
    if let Some(reply) = state.replacement(&request) {
        return Ok(reply);
    }
    Ok(match request.uri().path() {
        "/mcp" => mcp(&request),
        "/plain/events" => endless_events(),
        _ => model(&request).or_else(|| batch(&request)).unwrap_or_else(|| object(&state, &request)),
    })
}

fn model(request: &Request<String>) -> Option<Reply> {
    let input = if request.body().contains(EXPENSIVE) { 1_000_000 } else { 3 };
    let response =
        json!({"id": "resp_1", "object": "response", "status": "completed", "output": [], "usage": usage()});
    let body = match request.uri().path().rsplit(['/', ':']).next()? {
        "completions" => json!({
            "id": "c", "object": "chat.completion", "created": 1, "model": "served",
            "choices": [{"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "Hi"}}],
            "usage": {"prompt_tokens": input, "completion_tokens": 2, "total_tokens": input + 2},
        }),
        "responses" if request.body().contains(r#""stream":true"#) => {
            let event = json!({"type": "response.completed", "response": response});
            return Some(typed("text/event-stream", format!("event: response.completed\ndata: {event}\n\n")));
        }
        "responses" | "compact" => response,
        "messages" => message(),
        "generateContent" => gemini(),
        "embeddings" => json!({
            "object": "list", "data": [{"object": "embedding", "index": 0, "embedding": [1.0]}],
            "usage": {"prompt_tokens": 3, "total_tokens": 3},
        }),
        "input_tokens" | "count_tokens" | "countTokens" | "tokenize" => {
            json!({"input_tokens": 3, "totalTokens": 3, "count": 3})
        }
        "chat" | "rerank" => {
            let billed = json!({"billed_units": {"input_tokens": 3, "output_tokens": 2}, "tokens": usage()});
            json!({"id": "c", "finish_reason": "COMPLETE", "results": [], "usage": billed, "meta": billed})
        }
        "speech" => return Some(typed("audio/mpeg", "sound".to_owned())),
        "generations" | "edits" | "variations" | "transcriptions" | "translations" | "systemone"
        | "moderations" | "decisions" => {
            json!({"text": "Hi", "data": [{"b64_json": "AA=="}], "usage": usage()})
        }
        "interactions" => {
            json!({"id": "v1_a", "status": "completed", "usage": {"total_input_tokens": 3, "total_output_tokens": 2}})
        }
        "cachedContents" => json!({"name": "cachedContents/c1", "usageMetadata": {"totalTokenCount": 3}}),
        _ => return None,
    };
    Some(whole(&body))
}

fn usage() -> Value {
    json!({"input_tokens": 3, "output_tokens": 2, "total_tokens": 5})
}

fn message() -> Value {
    json!({
        "id": "msg_1", "type": "message", "role": "assistant", "model": "claude-test", "stop_reason": "end_turn",
        "content": [{"type": "text", "text": "Hi"}], "usage": {"input_tokens": 3, "output_tokens": 2},
    })
}

fn gemini() -> Value {
    json!({
        "candidates": [{"content": {"role": "model", "parts": [{"text": "Hi"}]}, "finishReason": "STOP"}],
        "usageMetadata": {"promptTokenCount": 3, "candidatesTokenCount": 2, "totalTokenCount": 5},
    })
}

/// A batch has ended when it is first polled.
fn batch(request: &Request<String>) -> Option<Reply> {
    let path = request.uri().path();
    let new = rand::random::<u64>();
    let lines = |line: Value| typed("application/jsonl", format!("{line}\n").repeat(BATCH_LINES));
    let body = match path.split('/').skip(2).collect::<Vec<_>>()[..] {
        ["batches"] => json!({"id": format!("batch_{new}"), "status": "in_progress"}),
        ["messages", "batches"] => {
            json!({"id": format!("msgbatch_{new}"), "processing_status": "in_progress"})
        }
        ["models", verb] if verb.ends_with(":batchGenerateContent") => {
            json!({"name": format!("batches/{new}")})
        }
        ["batches", id] if path.starts_with("/v1beta") => {
            let results = vec![json!({"response": gemini()}); BATCH_LINES];
            let response = json!({"inlinedResponses": {"inlinedResponses": results}});
            json!({"name": format!("batches/{id}"), "done": true, "response": response})
        }
        ["batches", id, ..] => json!({"id": id, "status": "completed", "output_file_id": "results"}),
        ["messages", "batches", id] => json!({"id": id, "processing_status": "ended"}),
        ["messages", "batches", _, "results"] => {
            return Some(lines(
                json!({"custom_id": "a", "result": {"type": "succeeded", "message": message()}}),
            ));
        }
        ["files", "results", "content"] => {
            let body = json!({"model": "gpt-test", "usage": {"prompt_tokens": 3, "completion_tokens": 2}});
            return Some(lines(json!({"custom_id": "a", "response": {"status_code": 200, "body": body}})));
        }
        _ => return None,
    };
    Some(whole(&body))
}

fn object(state: &State, request: &Request<String>) -> Reply {
    let segments: Vec<&str> = request.uri().path().split('/').skip(2).collect();
    let body = match segments[..] {
        ["v1beta", "files"] if request.uri().query().is_some() => json!({"file": {"name": "files/f1"}}),
        ["v1beta", "files"] => {
            let mut reply = whole(&json!({}));
            let url = "http://provider.test/upload/v1beta/files?upload_id=1";
            reply.headers_mut().insert("x-goog-upload-url", url.parse().unwrap());
            return reply;
        }
        ["files", id, "content"] => {
            return typed("application/jsonl", state.files.lock().get(id).cloned().unwrap_or_default());
        }
        [_] if request.method() == Method::GET => json!({"object": "list", "data": [], "has_more": false}),
        ["files"] => {
            let id = request.body().lines().find(|line| line.starts_with("file-"));
            json!({"id": id.unwrap_or("file-1"), "object": "file"})
        }
        ["vector_stores"] => json!({"id": "vs_1", "object": "vector_store"}),
        ["conversations"] => json!({"id": "conv_1", "object": "conversation"}),
        _ => json!({"id": segments.get(1), "data": []}),
    };
    whole(&body)
}

fn mcp(request: &Request<String>) -> Reply {
    if request.method() == Method::GET {
        return endless_events();
    }
    let message: Value = serde_json::from_str(request.body()).unwrap_or_default();
    let mut answer = match message["method"].as_str().unwrap_or_default() {
        "initialize" => json!({"result": {
            "protocolVersion": "2025-06-18", "capabilities": {"tools": {"listChanged": true}},
            "serverInfo": {"name": "upstream", "version": "1"},
        }}),
        "tools/list" => json!({"result": {"tools": [{"name": "echo", "inputSchema": {"type": "object"}}]}}),
        "tools/call" => json!({"result": {"content": []}}),
        _ => json!({"error": {"code": -32_601, "message": "unknown method"}}),
    };
    answer["jsonrpc"] = "2.0".into();
    answer["id"] = message["id"].clone();
    let mut reply = whole(&answer);
    if message["id"].is_null() {
        reply = typed("application/json", String::new());
        *reply.status_mut() = StatusCode::ACCEPTED;
    }
    reply
}

/// Starts a response for `response.create` and for audio, and acknowledges any other event with `received`.
fn upgrade(state: Arc<State>, request: Request<Incoming>) -> Reply {
    let accept = derive_accept_key(request.headers()[header::SEC_WEBSOCKET_KEY].as_bytes());
    tokio::spawn(async move {
        let Ok(upgraded) = hyper::upgrade::on(request).await else { return };
        let mut socket = WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, None).await;
        let mut replies = vec![json!({"type": "session.created", "session": {"model": "gpt-voice"}})];
        loop {
            for reply in replies {
                let _the_gateway_may_be_gone = socket.send(Message::text(reply.to_string())).await;
            }
            let Some(Ok(message)) = socket.next().await else { return };
            let text = message.to_text().unwrap_or_default().to_owned();
            let starts_response =
                text.contains("response.create") || text.contains("input_audio_buffer.append");
            state.received.lock().push(text);
            let response =
                json!({"id": format!("resp_{}", rand::random::<u64>()), "note": "text", "usage": usage()});
            replies = if starts_response {
                ["response.created", "response.done"]
                    .map(|kind| json!({"type": kind, "response": response}))
                    .into()
            } else {
                vec![json!({"type": "received", "note": "text"})]
            };
        }
    });
    let reply = Response::builder().status(101).header(header::SEC_WEBSOCKET_ACCEPT, accept);
    let reply = reply.header(header::CONNECTION, "upgrade").header(header::UPGRADE, "websocket");
    reply.body(Full::default().boxed_unsync()).unwrap()
}

fn endless_events() -> Reply {
    let frames = stream::iter([Ok(Frame::data(Bytes::from(": open\n\n")))]).chain(stream::pending());
    let reply = Response::builder().header(header::CONTENT_TYPE, "text/event-stream");
    reply.body(StreamBody::new(frames).boxed_unsync()).unwrap()
}

/// Every object has some text, which a Guardrail could find.
fn whole(body: &Value) -> Reply {
    let mut body = body.clone();
    body.as_object_mut().and_then(|members| members.insert("note".to_owned(), "text".into()));
    typed("application/json", body.to_string())
}

fn typed(content_type: &str, body: String) -> Reply {
    Response::builder()
        .header(header::CONTENT_TYPE, content_type)
        .body(Full::from(body).boxed_unsync())
        .unwrap()
}
