//! A low-level HTTP client that opens a new connection for each request by default and reports truncated responses.

use std::net::SocketAddr;
use std::time::Duration;

use http::response::Parts;
use http::{HeaderMap, Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use super::{TestRequest, WAIT_TIMEOUT};

/// A client for one address.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    pub address: SocketAddr,
}

/// A response with as much of its body as was received.
#[derive(Debug)]
pub struct TestResponse {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Whether the body ended with an error before it was complete.
    pub truncated: bool,
}

/// A server-sent event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub name: String,
    pub data: String,
}

/// A response whose body is still arriving. Dropping it disconnects the client.
pub struct StreamingResponse {
    pub head: Parts,
    body: Incoming,
    connection: Connection,
}

/// The task that drives a connection. Dropping it closes the connection.
struct Connection(JoinHandle<()>);

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Client {
    /// Creates a client for a URL such as `http://127.0.0.1:1975`.
    pub fn new(url: &str) -> Self {
        let address = url.trim_start_matches("http://").trim_start_matches("https://").parse();
        Self { address: address.unwrap_or_else(|error| panic!("{url}: {error}")) }
    }

    /// Sends a request on a new connection and reads the full response.
    pub async fn send(&self, request: &TestRequest) -> TestResponse {
        self.open(request).await.rest().await
    }

    /// Like `send`, with up to two retries as in the official SDKs. Honours `retry-after` and `x-should-retry: false`.
    pub async fn send_with_retries(&self, request: &TestRequest) -> TestResponse {
        let mut response = self.send(request).await;
        for _ in 0..2 {
            if response.status == 200 || response.header("x-should-retry") == Some("false") {
                break;
            }
            let after = response.header("retry-after").and_then(|after| after.parse().ok());
            tokio::time::sleep(Duration::from_secs(after.unwrap_or(1))).await;
            response = self.send(request).await;
        }
        response
    }

    /// Like [`Self::send`], but returns `None` if the connection fails before the response headers arrive.
    pub async fn try_send(&self, request: &TestRequest) -> Option<TestResponse> {
        let stream = TcpStream::connect(self.address).await.ok()?;
        Some(try_open_over(stream, request).await.ok()?.rest().await)
    }

    /// Sends a request and returns as soon as the response headers arrive.
    pub async fn open(&self, request: &TestRequest) -> StreamingResponse {
        let stream = TcpStream::connect(self.address).await.unwrap();
        open_over(stream, request).await
    }

    /// Writes raw bytes, then reads until `enough` returns true for the text so far, or the connection closes.
    pub async fn raw(&self, bytes: &[u8], enough: impl Fn(&str) -> bool) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let _peer_may_close_early = stream.write_all(bytes).await;
        let mut read = Vec::new();
        let reading = async {
            while !enough(&String::from_utf8_lossy(&read)) {
                match stream.read_buf(&mut read).await {
                    Ok(0) | Err(_) => break,
                    Ok(_) => {}
                }
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, reading).await.expect("timed out reading the response");
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Sends a request over HTTP/2 with prior knowledge.
    pub async fn send_h2(&self, request: &TestRequest) -> TestResponse {
        let stream = TcpStream::connect(self.address).await.unwrap();
        send_h2_over(stream, request).await
    }
}

/// Sends a request over HTTP/1.1 on an existing connection.
pub async fn open_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    test_request: &TestRequest,
) -> StreamingResponse {
    try_open_over(stream, test_request).await.expect("the connection failed before a response")
}

async fn try_open_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    test_request: &TestRequest,
) -> Result<StreamingResponse, hyper::Error> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let connection = Connection(tokio::spawn(async move {
        let _errors_surface_in_the_body = connection.await;
    }));
    let mut request = build_request(test_request);
    let host = header::HeaderValue::from_static("localhost");
    request.headers_mut().entry(header::HOST).or_insert(host);
    let response = with_timeout(sender.send_request(request)).await?;
    Ok(StreamingResponse::new(response, connection))
}

/// Sends a request over HTTP/2 on an existing connection.
pub async fn send_h2_over(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    test_request: &TestRequest,
) -> TestResponse {
    let io = TokioIo::new(stream);
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
    let connection = Connection(tokio::spawn(async move {
        let _errors_surface_in_the_body = connection.await;
    }));
    let mut request = build_request(test_request);
    let host = request.headers_mut().remove("host");
    let host = host.as_ref().map_or("gateway.test", |host| host.to_str().unwrap());
    let uri = format!("http://{host}{}", test_request.path);
    *request.uri_mut() = uri.parse().unwrap();
    let response =
        with_timeout(sender.send_request(request)).await.expect("the connection failed before a response");
    StreamingResponse::new(response, connection).rest().await
}

fn build_request(test_request: &TestRequest) -> Request<Full<Bytes>> {
    let mut request = Request::builder().method(&test_request.method).uri(test_request.path.as_str());
    for (name, value) in &test_request.headers {
        request = request.header(name, value.as_bytes());
    }
    request.body(Full::new(test_request.body.clone())).unwrap()
}

async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_TIMEOUT, future).await.expect("timed out waiting for the response")
}

impl StreamingResponse {
    fn new(response: Response<Incoming>, connection: Connection) -> Self {
        let (head, body) = response.into_parts();
        Self { head, body, connection }
    }

    /// Returns the next chunk of the body, `None` at its end, or an error if it was truncated.
    pub async fn next_chunk(&mut self) -> Option<Result<Bytes, hyper::Error>> {
        loop {
            let frame = tokio::time::timeout(WAIT_TIMEOUT, self.body.frame()).await;
            match frame.expect("timed out waiting for the body")? {
                Ok(frame) => {
                    if let Ok(data) = frame.into_data() {
                        return Some(Ok(data));
                    }
                }
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// Reads the rest of the body.
    pub async fn rest(mut self) -> TestResponse {
        let mut body = Vec::new();
        let mut truncated = false;
        while let Some(chunk) = self.next_chunk().await {
            let Ok(chunk) = chunk else {
                truncated = true;
                break;
            };
            body.extend_from_slice(&chunk);
        }
        drop(self.connection);
        TestResponse {
            status: self.head.status.as_u16(),
            headers: self.head.headers,
            body: body.into(),
            truncated,
        }
    }
}

impl TestResponse {
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.get(name)?.to_str().unwrap())
    }

    /// Parses the body as server-sent events.
    pub fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for block in self.text().split("\n\n") {
            let field = |name: &str| {
                let lines = block.lines().filter_map(|line| line.strip_prefix(name));
                let lines: Vec<&str> = lines.map(str::trim_start).collect();
                lines.join("\n")
            };
            let event = Event { name: field("event:"), data: field("data:") };
            if !event.data.is_empty() {
                events.push(event);
            }
        }
        events
    }

    /// Fails the test unless the response is complete and has this status.
    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert!(self.status == status && !self.truncated, "{self:?}");
        self
    }
}

impl Event {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.data).unwrap_or(Value::Null)
    }
}
