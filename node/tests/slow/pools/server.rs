//! A mock model server in a pool. It serves chat requests, records them and reports its queue length.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tollgate_harness::until;

/// A running server. It stops on drop.
pub(crate) struct Server {
    pub(crate) port: u16,
    state: Arc<ServerState>,
    serving: JoinHandle<()>,
}

#[derive(Clone, Copy)]
enum LastReport {
    Due(u32),
    Sent,
}

#[derive(Default)]
struct ServerState {
    waiting: Mutex<u32>,
    last_report: Mutex<Option<LastReport>>,
    scrapes: Mutex<u32>,
    chats: Mutex<Vec<(HeaderMap, Value)>>,
}

impl Server {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let state = Arc::<ServerState>::default();
        let all = Arc::clone(&state);
        let serving = tokio::spawn(async move {
            let mut connections = JoinSet::new(); // Aborted with this task.
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let state = Arc::clone(&all);
                connections.spawn(async move {
                    let service = service_fn(|request| respond(Arc::clone(&state), request));
                    let http = hyper::server::conn::http1::Builder::new();
                    let _the_gateway_may_leave = http.serve_connection(TokioIo::new(stream), service).await;
                });
            }
        });
        Self { port, state, serving }
    }

    /// Sets the queue length that the server reports.
    pub(crate) fn set_queue_length(&self, waiting: u32) {
        *self.state.waiting.lock() = waiting;
    }

    /// Reports this queue length once, and then nothing. A later report would have to count the requests that are on
    /// their way to the server, or else it would promise their room a second time.
    pub(crate) fn report_once(&self, waiting: u32) {
        *self.state.last_report.lock() = Some(LastReport::Due(waiting));
    }

    /// How often its metrics were read.
    pub(crate) fn scrapes(&self) -> u32 {
        *self.state.scrapes.lock()
    }

    /// Returns when the listener and all connections are closed.
    pub(crate) async fn stop(self) {
        let state = Arc::downgrade(&self.state);
        drop(self);
        until("the server to stop", async || (state.strong_count() == 0).then_some(())).await;
    }

    /// Takes the chat requests received since the last call.
    pub(crate) fn chats(&self) -> Vec<(HeaderMap, Value)> {
        std::mem::take(&mut *self.state.chats.lock())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn respond(
    state: Arc<ServerState>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    if request.method() == Method::GET {
        *state.scrapes.lock() += 1;
        let mut last_report = state.last_report.lock();
        let waiting = match last_report.as_mut().map(|report| std::mem::replace(report, LastReport::Sent)) {
            None => *state.waiting.lock(),
            Some(LastReport::Due(waiting)) => waiting,
            Some(LastReport::Sent) => {
                return Ok(Response::builder().status(503).body(Full::default()).unwrap());
            }
        };
        let text = format!("vllm:num_requests_waiting{{model_name=\"m\"}} {waiting}\n");
        return Ok(Response::new(Full::from(text)));
    }
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let parsed = serde_json::from_slice(&body).unwrap();
    state.chats.lock().push((head.headers, parsed));
    let message = json!({"role": "assistant", "content": "It is a cod."});
    let usage = json!({"prompt_tokens": 7, "completion_tokens": 5, "total_tokens": 12});
    let chat = json!({
        "id": "c", "object": "chat.completion", "created": 1, "model": "m",
        "choices": [{"index": 0, "message": message, "finish_reason": "stop"}], "usage": usage,
    });
    let response = Response::builder().header("content-type", "application/json");
    Ok(response.body(Full::from(chat.to_string())).unwrap())
}
