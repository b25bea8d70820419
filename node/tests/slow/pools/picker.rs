//! A mock endpoint picker for the inference extension: Envoy external processing over full-duplex gRPC.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use http::{Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tollgate_upstream::ext_proc::messages::{
    BodyMutation, CommonResponse, HeaderMutation, HeaderValue, HeaderValueOption, HttpStatus,
    ImmediateResponse, Mutation, PROCESS, PhaseResponse, ProcessingRequest, ProcessingResponse,
    Request as Told, Response as Said, StreamedBody,
};

use crate::ext_proc::server::{framed, next_message};

/// How the picker responds.
#[derive(Clone, Debug)]
pub(crate) enum Decision {
    Pick(String),
    Refuse(i32),
    Nothing,
}

/// A running picker. It stops on drop.
pub(crate) struct Picker {
    pub(crate) port: u16,
    decision: Arc<Mutex<Decision>>,
    received: Arc<Mutex<Vec<ProcessingRequest>>>,
    serving: JoinHandle<()>,
}

impl Picker {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let decision = Arc::new(Mutex::new(Decision::Nothing));
        let received = Arc::<Mutex<Vec<_>>>::default();
        let shared = (Arc::clone(&decision), Arc::clone(&received));
        let serving = tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let shared = shared.clone();
                tokio::spawn(async move {
                    let process = service_fn(|request| process(shared.clone(), request));
                    let http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                    let _the_gateway_may_leave = http.serve_connection(TokioIo::new(stream), process).await;
                });
            }
        });
        Self { port, decision, received, serving }
    }

    pub(crate) fn set_decision(&self, what: Decision) {
        *self.decision.lock() = what;
    }

    /// Takes the messages received since the last call.
    pub(crate) fn take_received(&self) -> Vec<ProcessingRequest> {
        std::mem::take(&mut *self.received.lock())
    }

    /// Checks for a matching message without removing it.
    pub(crate) fn has_received(&self, what: impl Fn(&ProcessingRequest) -> bool) -> bool {
        self.received.lock().iter().any(what)
    }
}

impl Drop for Picker {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

type Shared = (Arc<Mutex<Decision>>, Arc<Mutex<Vec<ProcessingRequest>>>);
type ResponseBody = StreamBody<stream::BoxStream<'static, Result<Frame<Bytes>, Infallible>>>;

#[expect(clippy::unused_async, reason = "hyper wants a future")]
async fn process(
    (decision, received): Shared,
    request: Request<Incoming>,
) -> Result<Response<ResponseBody>, Infallible> {
    assert_eq!(request.uri().path(), PROCESS);
    let (sender, outgoing) = mpsc::unbounded_channel();
    let mut body = request.into_body();
    tokio::spawn(async move {
        let mut read = BytesMut::new();
        let mut full_body = BytesMut::new();
        while let Some(Ok(frame)) = body.frame().await {
            read.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(message) = next_message(&mut read) {
                received.lock().push(message.clone());
                let Some(Told::RequestBody(chunk)) = message.request else { continue };
                full_body.extend_from_slice(&chunk.body);
                if chunk.end_of_stream {
                    let decision = decision.lock().clone();
                    for reply in responses(&decision, full_body.split().freeze()) {
                        let _the_gateway_may_leave = sender.send(reply);
                    }
                }
            }
        }
    });
    let frames = stream::unfold(outgoing, |mut outgoing| async {
        outgoing.recv().await.map(|reply| (Ok(framed(&reply)), outgoing))
    });
    let response = Response::builder().header("content-type", "application/grpc");
    Ok(response.body(StreamBody::new(Box::pin(frames) as _)).unwrap())
}

fn responses(decision: &Decision, body: Bytes) -> Vec<ProcessingResponse> {
    let reply = |response| ProcessingResponse { response: Some(response), ..ProcessingResponse::default() };
    match decision {
        Decision::Nothing => Vec::new(),
        Decision::Refuse(code) => {
            let status = Some(HttpStatus { code: *code });
            vec![reply(Said::Immediate(ImmediateResponse { status, ..ImmediateResponse::default() }))]
        }
        Decision::Pick(addresses) => {
            let header = |key: &str, value: &str| HeaderValueOption {
                header: Some(HeaderValue::new(key, value.as_bytes())),
                append: None,
            };
            let set_headers =
                vec![header("x-gateway-destination-endpoint", addresses), header("x-picked", "yes")];
            let header_mutation = Some(HeaderMutation { set_headers, remove_headers: vec!["x-gone".into()] });
            let headers = CommonResponse { header_mutation, ..CommonResponse::default() };
            let streamed = StreamedBody { body, end_of_stream: true };
            let body_mutation = Some(BodyMutation { mutation: Some(Mutation::Streamed(streamed)) });
            let body = CommonResponse { body_mutation, ..CommonResponse::default() };
            vec![
                reply(Said::RequestHeaders(PhaseResponse { response: Some(headers) })),
                reply(Said::RequestBody(PhaseResponse { response: Some(body) })),
            ]
        }
    }
}
