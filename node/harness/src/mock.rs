//! A backend whose responses a test scripts byte by byte, over HTTP/1.1 and HTTP/2.

use std::convert::Infallible;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{HeaderName, HeaderValue, Request, Response, Version, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::SetOnce;
use tokio::task::{JoinHandle, JoinSet};

/// How the body is delimited and encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Length,
    Chunked,
    /// Delimited by closing the connection, which is not possible in HTTP/2.
    Close,
    Gzip,
    /// Followed by the trailers of a successful gRPC call.
    Grpc,
}

/// One step of a response. The headers are sent with the first data.
#[derive(Clone)]
pub enum Step {
    Data(Bytes),
    Pause(Duration),
    /// Waits until the test sets this value.
    Gate(Arc<SetOnce<()>>),
}

/// A scripted response.
#[derive(Clone)]
pub struct Script {
    pub status: u16,
    pub headers: Vec<(&'static str, &'static str)>,
    pub framing: Framing,
    pub steps: Vec<Step>,
}

/// A running backend; it stops when dropped.
pub struct Mock {
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<Request<Bytes>>>>,
    serving: JoinHandle<()>,
}

impl Mock {
    pub async fn start(respond: impl Fn(&Request<Bytes>) -> Script + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let shared = (Arc::new(respond), Arc::clone(&requests));
        let service = service_fn(move |request: Request<Incoming>| {
            let (respond, requests) = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let request = Request::from_parts(head, body.collect().await?.to_bytes());
                let script = respond(&request);
                requests.lock().push(request);
                Ok::<_, hyper::Error>(script.play().await)
            }
        });
        let serving = tokio::spawn(async move {
            let mut builder = Builder::new(TokioExecutor::new());
            let mut connections = JoinSet::new();
            builder.http2().max_concurrent_streams(100); // The usual limit of providers.
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                stream.set_nodelay(true).unwrap();
                connections
                    .spawn(builder.serve_connection(TokioIo::new(stream), service.clone()).into_owned());
            }
        });
        Self { address, requests, serving }
    }

    /// The requests that arrived since the last call.
    pub fn take_requests(&self) -> Vec<Request<Bytes>> {
        std::mem::take(&mut self.requests.lock())
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Script {
    pub fn json(status: u16, body: impl Into<Bytes>) -> Self {
        let headers = vec![("content-type", "application/json")];
        Self { status, headers, framing: Framing::Length, steps: vec![Step::Data(body.into())] }
    }

    pub fn stream(events: Vec<String>) -> Self {
        let steps = events.into_iter().map(|event| Step::Data(event.into())).collect();
        Self {
            status: 200,
            headers: vec![("content-type", "text/event-stream")],
            framing: Framing::Chunked,
            steps,
        }
    }

    /// Inserts a step.
    pub fn with(mut self, index: usize, step: Step) -> Self {
        self.steps.insert(index, step);
        self
    }

    /// The complete, uncompressed body.
    pub fn body(&self) -> Vec<u8> {
        let data = self
            .steps
            .iter()
            .filter_map(|step| if let Step::Data(data) = step { Some(&data[..]) } else { None });
        data.collect::<Vec<_>>().concat()
    }

    async fn play(mut self) -> Response<StreamBody<BoxStream<'static, Result<Frame<Bytes>, Infallible>>>> {
        let response = Response::builder().status(self.status);
        let response =
            self.headers.iter().fold(response, |response, (name, value)| response.header(*name, *value));
        let response = match self.framing {
            Framing::Length => response.header(header::CONTENT_LENGTH, self.body().len()),
            Framing::Chunked | Framing::Grpc => response,
            // HTTP/1.0 has no chunked encoding, so the body ends when the connection closes.
            Framing::Close => response.version(Version::HTTP_10),
            Framing::Gzip => {
                self.steps = vec![Step::Data(gzip(&self.body()))];
                response.header(header::CONTENT_ENCODING, "gzip")
            }
        };
        // Run the steps up to the first data before returning, so that they also delay the headers.
        let (first, rest) = stream::iter(self.steps).filter_map(Step::run).boxed().into_future().await;
        let frames = stream::iter(first).chain(rest).map(|data| Ok(Frame::data(data)));
        let success = [(HeaderName::from_static("grpc-status"), HeaderValue::from(0))];
        let trailers =
            (self.framing == Framing::Grpc).then(|| Ok(Frame::trailers(success.into_iter().collect())));
        response.body(StreamBody::new(StreamExt::boxed(frames.chain(stream::iter(trailers))))).unwrap()
    }
}

impl Step {
    async fn run(self) -> Option<Bytes> {
        match self {
            Self::Data(data) => return Some(data),
            Self::Pause(pause) => tokio::time::sleep(pause).await,
            Self::Gate(gate) => *gate.wait().await,
        }
        None
    }
}

pub fn gzip(plain: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap().into()
}
