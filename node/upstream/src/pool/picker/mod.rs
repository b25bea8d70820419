//! A client for the endpoint picker protocol 1.0 of the Gateway API Inference Extension, which runs over Envoy's
//! external processing API in full-duplex mode. The picker selects the pool endpoint for each request.
//!
//! ```text
//!  gateway ─▶ picker: request headers (and allowed endpoints), body
//!  gateway ◀─ picker: headers with x-gateway-destination-endpoint, body to forward │ 429, 503
//!  gateway ─▶ picker: response headers, serving endpoint; the stream ends with the response
//! ```

mod answer;
mod dial;
mod messages;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tollgate_api::edit::Segments;
use tollgate_crds as crds;
use tonic::Streaming;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use answer::Answer;
use dial::Dial;
use messages::{
    FULL_DUPLEX_STREAMED, HeaderValue as Sent, HttpBody, HttpHeaders, Kind, ListValue, Metadata, PROCESS,
    ProcessingRequest, ProcessingResponse, ProtocolConfiguration, Request, Struct, Value,
};

pub(crate) use answer::Unpicked;

/// The header and metadata key in which a picker returns the selected endpoints.
const DESTINATION: &str = "x-gateway-destination-endpoint";
/// The metadata namespace and key that restrict which endpoints the picker may select.
const SUBSET: (&str, &str) = ("envoy.lb.subset_hint", "x-gateway-destination-endpoint-subset");
/// The metadata namespace and key that report which endpoint served the request.
const SERVED: (&str, &str) = ("envoy.lb", "x-gateway-destination-endpoint-served");

/// Max time to wait for a picker's decision.
const PATIENCE: Duration = Duration::from_secs(10);
const CONNECT: Duration = Duration::from_secs(5);
/// Max time to wait for a picker to close a finished stream.
const PARTING: Duration = Duration::from_secs(5);
const PING_EVERY: Duration = Duration::from_secs(30);
/// Envoy sends no larger body chunks, and some pickers reject them.
const PIECE_BYTES: usize = 60_000;
/// Max bytes that a picker may add to a body.
const MOST_GROWTH: usize = 1 << 20;

/// A client for one endpoint picker.
pub(crate) struct Picker {
    channel: Channel,
    runtime: Handle,
}

/// The upstream request for which an endpoint is needed.
pub(crate) struct Question<'a> {
    pub method: &'a Method,
    pub path: &'a str,
    pub headers: &'a HeaderMap,
    pub body: &'a Segments,
    /// The endpoints that the picker may select. `None` allows the whole pool.
    pub among: Option<Vec<String>>,
}

/// The endpoints that a picker selected and its changes to the request.
pub(crate) struct Picked {
    /// `ip:port`, to be tried in order.
    pub addresses: Vec<String>,
    pub set: Vec<(HeaderName, HeaderValue)>,
    pub remove: Vec<HeaderName>,
    /// `None` if the body is unchanged.
    pub body: Option<Bytes>,
    pub conversation: Conversation,
}

/// The gRPC stream of one request. It stays open until the response ends, so that the picker counts the request as in
/// flight.
pub(crate) struct Conversation {
    /// `None` once the stream is closed.
    open: Option<(mpsc::Sender<ProcessingRequest>, Streaming<ProcessingResponse>)>,
    runtime: Handle,
}

impl Picker {
    /// Creates a client that connects on first use. The connection runs on `runtime`.
    pub(crate) fn new(picker: &crds::Picker, runtime: &Handle) -> Result<Self, String> {
        let dial = Dial::new(picker)?;
        let _entered = runtime.enter();
        // The connector ignores this host name. The scheme is "http" because the connector handles TLS, not tonic.
        let endpoint = Endpoint::from_static("http://endpoint-picker")
            .connect_timeout(CONNECT)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_while_idle(true);
        Ok(Self { channel: endpoint.connect_with_connector_lazy(dial), runtime: runtime.clone() })
    }

    /// Asks the picker for endpoints, with a timeout.
    pub(crate) async fn pick(&self, question: &Question<'_>) -> Result<Picked, Unpicked> {
        let asked = tokio::time::timeout(PATIENCE, self.ask(question)).await;
        asked
            .unwrap_or_else(|_| Err(Unpicked::Silent(format!("no response within {} s", PATIENCE.as_secs()))))
    }

    async fn ask(&self, question: &Question<'_>) -> Result<Picked, Unpicked> {
        let silent = |status: tonic::Status| Unpicked::Silent(status.to_string());
        let (tell, told) = mpsc::channel(1);
        let later = stream::unfold(told, |mut told: mpsc::Receiver<ProcessingRequest>| async {
            told.recv().await.map(|message| (message, told))
        });
        let messages = stream::iter(question.messages()).chain(later);
        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| Unpicked::Silent(error.to_string()))?;
        let codec = ProstCodec::<ProcessingRequest, ProcessingResponse>::default();
        let path = PathAndQuery::from_static(PROCESS);
        let heard = grpc.streaming(tonic::Request::new(messages), path, codec).await.map_err(silent)?;
        let mut heard = heard.into_inner();
        let mut answer = Answer::new(question.body.len() + MOST_GROWTH);
        while !answer.is_whole() {
            let message = heard.message().await.map_err(silent)?;
            answer.take(message.ok_or_else(|| Unpicked::Silent("the stream ended early".to_owned()))?)?;
        }
        let addresses = answer.addresses()?;
        let (set, remove) = (std::mem::take(&mut answer.set), std::mem::take(&mut answer.remove));
        let conversation = Conversation { open: Some((tell, heard)), runtime: self.runtime.clone() };
        Ok(Picked { addresses, set, remove, body: answer.into_body(), conversation })
    }
}

impl Question<'_> {
    fn messages(&self) -> Vec<ProcessingRequest> {
        let pseudo = [(":method", self.method.as_str()), (":path", self.path)];
        let headers = headers(&pseudo, self.headers);
        let mode = ProtocolConfiguration { request_body_mode: FULL_DUPLEX_STREAMED, response_body_mode: 0 };
        let among = self.among.as_ref().map(|all| {
            let values = all.iter().map(|one| one.as_str().into()).collect();
            metadata(SUBSET, Value { kind: Some(Kind::List(ListValue { values })) })
        });
        let mut messages = vec![ProcessingRequest {
            request: Some(Request::RequestHeaders(headers)),
            metadata_context: among.clone(),
            protocol_config: Some(mode),
        }];
        let pieces = self.body.parts().iter().flat_map(|part| {
            (0..part.len()).step_by(PIECE_BYTES).map(|at| part.slice(at..part.len().min(at + PIECE_BYTES)))
        });
        let piece = |body: Bytes, end_of_stream| ProcessingRequest {
            request: Some(Request::RequestBody(HttpBody { body, end_of_stream })),
            metadata_context: among.clone(),
            protocol_config: None,
        };
        messages.extend(pieces.map(|body| piece(body, false)));
        messages.push(piece(Bytes::new(), true));
        messages
    }
}

impl Conversation {
    /// Reports the serving endpoint and its response headers to the picker.
    pub(crate) fn served(&self, by: &str, status: StatusCode, answer: &HeaderMap) {
        let headers = headers(&[(":status", status.as_str())], answer);
        let message = ProcessingRequest {
            request: Some(Request::ResponseHeaders(headers)),
            metadata_context: Some(metadata(SERVED, by.into())),
            protocol_config: None,
        };
        // It is not an error if the picker has closed the stream.
        let _gone = self.open.as_ref().map(|(tell, _)| tell.try_send(message));
    }
}

impl Drop for Conversation {
    /// Closes the stream gracefully, because a reset could lose the last message.
    fn drop(&mut self) {
        let Some((tell, mut heard)) = self.open.take() else { return };
        drop(tell);
        self.runtime.spawn(async move {
            let end = async { while let Ok(Some(_)) = heard.message().await {} };
            let _it_has_ended_or_never_will = tokio::time::timeout(PARTING, end).await;
        });
    }
}

fn metadata((namespace, name): (&str, &str), value: Value) -> Metadata {
    Metadata { filter_metadata: BTreeMap::from([(namespace.to_owned(), Struct::of(name, value))]) }
}

fn headers(pseudo: &[(&str, &str)], headers: &HeaderMap) -> HttpHeaders {
    let sent = |key: &str, value: &[u8]| Sent {
        key: key.to_owned(),
        value: String::new(),
        raw_value: value.to_vec(),
    };
    let pseudo = pseudo.iter().map(|(key, value)| sent(key, value.as_bytes()));
    // Do not disclose the model server's credentials to the picker.
    let headers = headers.iter().filter(|(_, value)| !value.is_sensitive());
    let all = pseudo.chain(headers.map(|(key, value)| sent(key.as_str(), value.as_bytes())));
    HttpHeaders { headers: Some(messages::HeaderMap { headers: all.collect() }), end_of_stream: false }
}
