//! A mock external processor, whose reply to each message a test chooses.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message as _;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tollgate_upstream::ext_proc::messages::{
    BodyMutation, CommonResponse, HeaderMutation, HeaderValue, HeaderValueOption, HttpStatus,
    ImmediateResponse, Mutation, PhaseResponse, ProcessingRequest, ProcessingResponse, Request, Response,
};

use crate::every_route::{backend, resource};

/// The `processingMode` that sends the request's headers and body.
pub(crate) const REQUESTS: &str = "processingMode: {request: {body: Buffered}}";

/// A running processor. It stops on drop.
pub(crate) struct Processor {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
    serving: JoinHandle<()>,
}

/// Returns the reply to a message, or `None` to stay silent.
type Script = dyn Fn(&Request) -> Option<ProcessingResponse> + Send + Sync;

struct State {
    script: Box<Script>,
    received: Mutex<Vec<Request>>,
}

impl Processor {
    pub(crate) async fn start(
        script: impl Fn(&Request) -> Option<ProcessingResponse> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State { script: Box::new(script), received: Mutex::default() });
        let shared = Arc::clone(&state);
        let service = service_fn(move |request: http::Request<Incoming>| {
            let start = (Arc::clone(&shared), request.into_body(), BytesMut::new());
            let replies = stream::unfold(start, |(state, mut body, mut unread)| async move {
                let reply = state.next_reply(&mut body, &mut unread).await?;
                Some((Ok::<_, Infallible>(framed(&reply)), (state, body, unread)))
            });
            let response = http::Response::builder().header("content-type", "application/grpc");
            std::future::ready(response.body(StreamBody::new(replies.boxed())))
        });
        let serving = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                stream.set_nodelay(true).unwrap();
                let http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                connections.spawn(http.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self { address, state, serving }
    }

    /// Takes the messages that have arrived since the last call.
    pub(crate) fn take_received(&self) -> Vec<Request> {
        std::mem::take(&mut self.state.received.lock())
    }
}

impl Drop for Processor {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl State {
    async fn next_reply(&self, body: &mut Incoming, unread: &mut BytesMut) -> Option<ProcessingResponse> {
        loop {
            let Some(message) = next_message(unread) else {
                unread.extend_from_slice(&body.frame().await?.ok()?.into_data().unwrap_or_default());
                continue;
            };
            let request = message.request.unwrap();
            let reply = (self.script)(&request);
            self.received.lock().push(request);
            if reply.is_some() {
                return reply;
            }
        }
    }
}

/// A policy and its Backend, both with this `name`. `target` is the kind and name of the target, in YAML's flow style.
/// The timeout is generous, unless `settings` has one.
pub(crate) fn policy(name: &str, target: &str, address: SocketAddr, settings: &str) -> String {
    let timeout = if settings.contains("messageTimeout") { "" } else { "messageTimeout: 55s, " };
    let service = format!("backendRefs: [{{group: gateway.envoyproxy.io, kind: Backend, name: {name}}}]");
    let target = format!("targetRefs: [{{group: gateway.networking.k8s.io, {target}}}]");
    let spec = format!("{target}, extProc: [{{{service}, {timeout}{settings}}}]");
    resource("EnvoyExtensionPolicy", name, &spec) + &backend(name, address)
}

/// Decodes the next complete gRPC message: a zero byte, the length and the payload.
pub(crate) fn next_message(read: &mut BytesMut) -> Option<ProcessingRequest> {
    let length = u32::from_be_bytes(read.get(1..5)?.try_into().unwrap()) as usize;
    if read.len() < 5 + length {
        return None;
    }
    read.advance(5);
    Some(ProcessingRequest::decode(read.split_to(length)).unwrap())
}

pub(crate) fn framed(reply: &ProcessingResponse) -> Frame<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(reply.encoded_len()).unwrap());
    reply.encode(&mut bytes).unwrap();
    Frame::data(bytes.freeze())
}

/// The body of a message, or its headers as lines of `name: value`.
pub(crate) fn text(message: &Request) -> String {
    match message {
        Request::RequestBody(part) | Request::ResponseBody(part) => {
            String::from_utf8_lossy(&part.body).into_owned()
        }
        Request::RequestHeaders(part) | Request::ResponseHeaders(part) => {
            let headers = part.headers.iter().flat_map(|map| &map.headers);
            let lines =
                headers.map(|header| format!("{}: {}", header.key, String::from_utf8_lossy(header.bytes())));
            lines.collect::<Vec<_>>().join("\n")
        }
    }
}

/// The reply that changes nothing.
pub(crate) fn pass(message: &Request) -> ProcessingResponse {
    change(message, &[], None)
}

/// The reply that sets these headers, and replaces the body if there is a new one.
pub(crate) fn change(
    message: &Request,
    headers: &[(&str, &str)],
    body: Option<String>,
) -> ProcessingResponse {
    let mut header_mutation = set(headers);
    header_mutation.remove_headers.extend(body.is_some().then(|| "content-length".to_owned()));
    let response = Some(CommonResponse {
        header_mutation: Some(header_mutation),
        body_mutation: body.map(|body| BodyMutation { mutation: Some(Mutation::Body(body.into())) }),
        ..CommonResponse::default()
    });
    let kind = match message {
        Request::RequestHeaders(_) => Response::RequestHeaders,
        Request::RequestBody(_) => Response::RequestBody,
        Request::ResponseHeaders(_) => Response::ResponseHeaders,
        Request::ResponseBody(_) => Response::ResponseBody,
    };
    ProcessingResponse { response: Some(kind(PhaseResponse { response })), ..ProcessingResponse::default() }
}

/// The reply that sets fields of a request's JSON body, and passes any other message.
pub(crate) fn set_fields(message: &Request, fields: &[(&str, &str)]) -> ProcessingResponse {
    let Request::RequestBody(part) = message else { return pass(message) };
    let mut body: Value = serde_json::from_slice(&part.body).unwrap();
    for (name, value) in fields {
        body[name] = (*value).into();
    }
    change(message, &[], Some(body.to_string()))
}

/// An immediate response with a JSON body.
pub(crate) fn respond(code: i32, body: &Value) -> ProcessingResponse {
    let immediate = ImmediateResponse {
        status: Some(HttpStatus { code }),
        headers: Some(set(&[("content-type", "application/json")])),
        body: body.to_string().into(),
        details: String::new(),
    };
    ProcessingResponse { response: Some(Response::Immediate(immediate)), ..ProcessingResponse::default() }
}

fn set(headers: &[(&str, &str)]) -> HeaderMutation {
    let option = |(key, value): &(&str, &str)| HeaderValueOption {
        header: Some(HeaderValue::new(key, value.as_bytes())),
        append: None,
    };
    HeaderMutation { set_headers: headers.iter().map(option).collect(), remove_headers: Vec::new() }
}
