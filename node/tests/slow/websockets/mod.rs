//! Model APIs over WebSocket, with a real client library.

mod provider;
mod realtime;
mod responses;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};
use tollgate_harness::{Gateway, WAIT_TIMEOUT, until};

/// Ann may use every model, and Eve only those that start with `gpt`.
const CONSUMERS: &str = "
---
kind: Consumer
metadata: {name: ann}
spec: {apiKeys: [{key: sk-ann}]}
---
kind: Consumer
metadata: {name: eve}
spec: {apiKeys: [{key: sk-eve}], limitedTo: {models: [\"gpt*\"]}}
";

fn budget(spec: &str) -> String {
    format!("---\nkind: Budget\nmetadata: {{name: cap}}\nspec: {{{spec}, window: {{every: year}}}}\n")
}

/// Removes Ann's key.
fn revoke(gateway: &Gateway) {
    let manifest = std::fs::read_to_string(gateway.file()).unwrap();
    std::fs::write(gateway.file(), manifest.replace("sk-ann", "sk-new")).unwrap();
}

/// Waits until the ledger has the usage of `requests` requests, and checks that it has no others.
async fn settled_row(gateway: &Gateway, model: &str, requests: u64) -> Value {
    let row = until("the turns to be settled", async || {
        let row = gateway.ledger_row(model, requests).await;
        (row["unknown_requests"] == 0).then_some(row)
    })
    .await;
    assert_eq!(row["requests"], requests, "{row}");
    row
}

/// The values of `names` in a ledger row or a log line.
fn numbers<const N: usize>(row: &Value, names: [&str; N]) -> [u64; N] {
    names.map(|name| row[name].as_u64().unwrap_or_else(|| panic!("no {name} in {row}")))
}

#[derive(Debug)]
struct Client(WebSocketStream<TcpStream>);

impl Client {
    async fn open(gateway: &Gateway, path: &str, user: &str) -> Self {
        Self::try_open(gateway, path, &[("authorization", &format!("Bearer sk-{user}"))]).await.unwrap()
    }

    /// The error is the status of a refused handshake.
    async fn try_open(gateway: &Gateway, path: &str, headers: &[(&'static str, &str)]) -> Result<Self, u16> {
        let address = gateway.client.address;
        let mut request = format!("ws://{address}{path}").into_client_request().unwrap();
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        match client_async(request, TcpStream::connect(address).await.unwrap()).await {
            Ok((stream, _)) => Ok(Self(stream)),
            Err(Error::Http(response)) => Err(response.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    async fn send(&mut self, event: Value) {
        self.0.send(Message::text(event.to_string())).await.unwrap();
    }

    async fn message(&mut self) -> Message {
        let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
        loop {
            let message = tokio::time::timeout_at(deadline, self.0.next()).await.unwrap().unwrap().unwrap();
            if !message.is_ping() {
                return message;
            }
        }
    }

    /// Skips other events, except errors.
    async fn expect(&mut self, kind: &str) -> Value {
        loop {
            let message = self.message().await;
            let event: Value = serde_json::from_str(message.to_text().unwrap())
                .unwrap_or_else(|_| panic!("expected {kind}, got {message:?}"));
            if event["type"] == kind {
                return event;
            }
            assert_ne!(event["type"], "error", "expected {kind}, got {event}");
        }
    }

    /// Returns the `error` member of the next error event.
    async fn error(&mut self, status: u16) -> Value {
        let mut event = self.expect("error").await;
        assert_eq!(event["status"], status, "{event}");
        event["error"].take()
    }

    async fn close_code(&mut self) -> u16 {
        let message = self.message().await;
        let Message::Close(Some(frame)) = message else { panic!("expected a close frame, got {message:?}") };
        frame.code.into()
    }
}
