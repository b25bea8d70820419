//! A WebSocket client that returns refusals as values.

use futures_util::{SinkExt as _, StreamExt as _};
use http::HeaderName;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};
use tollgate_harness::{Gateway, TestRequest, WAIT_TIMEOUT};

pub(crate) const RESPONSES: &str = "/v1/responses";
pub(crate) const REALTIME: &str = "/v1/realtime?model=gpt-voice";

/// An error response or an error event.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) status: u16,
    pub(crate) message: String,
}

#[derive(Debug)]
pub(crate) struct Socket(WebSocketStream<TcpStream>);

impl Socket {
    /// Sends a handshake with the path and the headers of `request`.
    pub(crate) async fn open(gateway: &Gateway, request: &TestRequest) -> Result<Self, Refused> {
        let address = gateway.client.address;
        let mut handshake = format!("ws://{address}{}", request.path).into_client_request().unwrap();
        for (name, value) in &request.headers {
            handshake.headers_mut().insert(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        }
        let opening = client_async(handshake, TcpStream::connect(address).await.unwrap());
        match timeout(WAIT_TIMEOUT, opening).await.expect("timed out waiting for the handshake") {
            Ok((stream, _)) => Ok(Self(stream)),
            Err(Error::Http(response)) => {
                let message = String::from_utf8_lossy(response.body().as_deref().unwrap_or_default()).into();
                Err(Refused { status: response.status().as_u16(), message })
            }
            Err(error) => panic!("the handshake failed: {error}"),
        }
    }

    /// Sends an event, and waits for an event of the type `until`.
    pub(crate) async fn exchange(&mut self, event: &Value, until: &str) -> Result<(), Refused> {
        let _may_be_refused_midway = self.0.send(Message::text(event.to_string())).await;
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let event =
                self.next_event(deadline).await.expect("the connection closed without an error event");
            if event["type"] == until {
                return Ok(());
            }
            if event["type"] == "error" {
                let status = serde_json::from_value(event["status"].clone()).unwrap();
                return Err(Refused { status, message: event["error"].to_string() });
            }
        }
    }

    /// Waits until the gateway closes the connection.
    pub(crate) async fn closed(mut self) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.next_event(deadline).await.is_some() {}
    }

    async fn next_event(&mut self, deadline: Instant) -> Option<Value> {
        loop {
            let next = timeout_at(deadline, self.0.next()).await;
            let message = next.expect("timed out while the WebSocket stayed open")?.ok()?;
            if let Message::Text(text) = message {
                return Some(serde_json::from_str(&text).unwrap());
            }
        }
    }
}
