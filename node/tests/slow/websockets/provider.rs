//! A Realtime server. It starts a response on `response.create`, and by itself when audio ends with `END_OF_SPEECH`.
//!
//! A response with the instructions `hold` runs until it is cancelled, and one with `mute` never reports its usage.

use std::sync::Arc;

use futures_util::{SinkExt as _, StreamExt as _};
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_tungstenite::accept_hdr_async;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::server::{Request, Response};
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tollgate_harness::tls::Identity;

pub(super) const END_OF_SPEECH: &str = "AAAA";
/// The audio of each response: 200 tokens.
const AUDIO_CHARS: usize = 640_000;

pub(super) struct Provider {
    pub(super) address: String,
    received: Arc<Mutex<Vec<Value>>>,
}

impl Provider {
    /// With an `identity`, it uses TLS and prefers HTTP/2, as real providers do.
    pub(super) async fn start(identity: Option<&Identity>) -> Self {
        let tls = identity.map(acceptor);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let provider = Self { address: listener.local_addr().unwrap().to_string(), received: Arc::default() };
        let received = Arc::clone(&provider.received);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Some(tls) = &tls else {
                    tokio::spawn(serve(stream, Arc::clone(&received)));
                    continue;
                };
                let stream = tls.accept(stream).await.unwrap();
                if stream.get_ref().1.alpn_protocol() != Some(b"h2") {
                    tokio::spawn(serve(stream, Arc::clone(&received)));
                }
            }
        });
        provider
    }

    /// The events of one type. A handshake has the type `handshake`.
    pub(super) fn received(&self, kind: &str) -> Vec<Value> {
        self.received.lock().iter().filter(|event| event["type"] == kind).cloned().collect()
    }
}

fn acceptor(identity: &Identity) -> TlsAcceptor {
    let chain = CertificateDer::from_pem_slice(identity.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).unwrap();
    let builder = ServerConfig::builder_with_provider(tollgate_crds::tls_provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mut config = builder.with_single_cert(vec![chain], key).unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, received: Arc<Mutex<Vec<Value>>>) {
    let record = |request: &Request, response: Response| {
        let uri = request.uri().to_string();
        let headers = format!("{:?}", request.headers());
        received.lock().push(json!({"type": "handshake", "uri": uri, "headers": headers}));
        Ok(response)
    };
    let mut socket = accept_hdr_async(stream, record).await.unwrap();
    let mut session = json!({"model": "voice-2026"});
    let mut replies = vec![json!({"type": "session.created", "session": session})];
    loop {
        for reply in replies {
            let _the_gateway_may_be_gone = socket.send(Message::text(reply.to_string())).await;
        }
        let Some(Ok(Message::Text(text))) = socket.next().await else { return };
        let event: Value = serde_json::from_str(&text).unwrap();
        received.lock().push(event.clone());
        match event["type"].as_str() {
            Some("test.close") => {
                _ = socket.close(Some(CloseFrame { code: 4321.into(), reason: "".into() })).await;
            }
            Some("test.crash") => return,
            _ => {}
        }
        replies = reply(&event, &mut session);
    }
}

fn reply(event: &Value, session: &mut Value) -> Vec<Value> {
    let created = json!({"type": "response.created", "response": {"id": "resp_1"}});
    let delta = json!({"type": "response.output_audio.delta", "response_id": "resp_1", "delta": "A".repeat(AUDIO_CHARS)});
    let usage = json!({
        "input_tokens": 100, "output_tokens": 50, "total_tokens": 150,
        "input_token_details": {"text_tokens": 40, "audio_tokens": 60, "cached_tokens": 30,
                                "cached_tokens_details": {"text_tokens": 10, "audio_tokens": 20}},
        "output_token_details": {"text_tokens": 10, "audio_tokens": 40},
    });
    let id = event["response_id"].as_str().unwrap_or("resp_1");
    let done = json!({"type": "response.done", "response": {"id": id, "usage": usage}});
    match (event["type"].as_str().unwrap(), event["response"]["instructions"].as_str()) {
        ("session.update", _) => {
            *session = event["session"].clone();
            vec![json!({"type": "session.updated", "session": session})]
        }
        ("response.create", Some("invalid")) => {
            vec![json!({"type": "error", "error": {"event_id": event["event_id"]}})]
        }
        ("response.create", Some(instructions @ ("hold" | "mute"))) => {
            session["instructions"] = instructions.into();
            vec![created, delta]
        }
        ("response.create", _) => vec![created, delta, done],
        ("response.cancel", _) if session["instructions"] != "mute" => vec![done],
        ("input_audio_buffer.append", _) if event["audio"] == END_OF_SPEECH => {
            if session["instructions"] == "hold" { vec![created, delta] } else { vec![created, delta, done] }
        }
        ("input_audio_buffer.append", _) if event["audio"] == "interruption" => {
            vec![done, json!({"type": "response.created", "response": {"id": "resp_2"}})]
        }
        ("input_audio_buffer.commit", _) => {
            let usage = json!({"type": "tokens", "input_tokens": 7, "output_tokens": 3});
            let transcribed =
                json!({"type": "conversation.item.input_audio_transcription.completed", "usage": usage});
            vec![json!({"type": "input_audio_buffer.committed"}), transcribed]
        }
        ("input_audio_buffer.clear", _) => vec![json!({"type": "input_audio_buffer.cleared"})],
        _ => Vec::new(),
    }
}
