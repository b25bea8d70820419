//! A client for the endpoint picker protocol 1.0 of the Gateway API Inference Extension, which runs over Envoy's
//! external processing API in full-duplex mode. The picker selects the pool endpoint for each request.
//!
//! ```text
//!  gateway ─▶ picker: request headers (and allowed endpoints), body
//!  gateway ◀─ picker: headers with x-gateway-destination-endpoint, body to forward; or a refusal (429, 503)
//!  gateway ─▶ picker: response headers, serving endpoint; the stream ends with the response
//! ```
//!
//! A *pool* is a backend that consists of several model servers, and an *endpoint* is the address of one of them.

mod dial;
mod response;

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

use crate::ext_proc::messages::body_mode::{FULL_DUPLEX_STREAMED, NONE};
use crate::ext_proc::messages::{
    HttpBody, HttpHeaders, Kind, ListValue, Metadata, PROCESS, ProcessingRequest, ProcessingResponse,
    ProtocolConfiguration, Request, Struct, Value,
};
use dial::PickerConnector;
use response::PickerResponse;

pub(crate) use response::PickError;

/// The header and metadata key in which a picker returns the selected endpoints.
const DESTINATION: &str = "x-gateway-destination-endpoint";
/// The metadata field that restricts which endpoints the picker may select.
const SUBSET: MetadataField =
    MetadataField { namespace: "envoy.lb.subset_hint", name: "x-gateway-destination-endpoint-subset" };
/// The metadata field that reports which endpoint served the request.
const SERVED: MetadataField =
    MetadataField { namespace: "envoy.lb", name: "x-gateway-destination-endpoint-served" };

/// Max time to wait for a picker's decision.
const PICK_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Max time to wait for a picker to close a finished stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval of HTTP/2 keep-alive pings.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Envoy sends no larger body chunks, and some pickers reject them.
const CHUNK_BYTES: usize = 60_000;
/// Max bytes that a picker may add to a body.
const MAX_BODY_GROWTH_BYTES: usize = 1 << 20;

/// A field of Envoy's filter metadata.
#[derive(Clone, Copy)]
struct MetadataField {
    namespace: &'static str,
    name: &'static str,
}

/// A client for one endpoint picker.
pub(crate) struct Picker {
    channel: Channel,
    runtime: Handle,
}

/// The upstream request for which an endpoint is needed.
pub(crate) struct PickRequest<'a> {
    pub method: &'a Method,
    pub path: &'a str,
    pub headers: &'a HeaderMap,
    pub body: &'a Segments,
    /// The endpoints that the picker may select. `None` allows the whole pool.
    pub subset: Option<Vec<String>>,
}

/// The endpoints that a picker selected and its changes to the request.
pub(crate) struct PickResult {
    /// `ip:port`, to be tried in order.
    pub addresses: Vec<String>,
    /// The request headers to set.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// The request headers to remove.
    pub remove: Vec<HeaderName>,
    /// `None` if the body is unchanged.
    pub body: Option<Bytes>,
    pub picker_stream: PickerStream,
}

/// The gRPC stream of one request. It stays open until the response ends, so that the picker counts the request as in
/// flight.
pub(crate) struct PickerStream {
    /// `None` once the stream is closed.
    open: Option<(mpsc::Sender<ProcessingRequest>, Streaming<ProcessingResponse>)>,
    runtime: Handle,
}

impl Picker {
    /// Creates a client that connects on first use. The connection runs on `runtime`.
    pub(crate) fn new(picker: &crds::Picker, runtime: &Handle) -> Result<Self, String> {
        let connector = PickerConnector::new(picker)?;
        // tonic spawns the connection's task on the current runtime.
        let _entered = runtime.enter();
        // The connector ignores this host name. The scheme is "http" because the connector handles TLS, not tonic.
        let endpoint = Endpoint::from_static("http://endpoint-picker")
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_while_idle(true);
        Ok(Self { channel: endpoint.connect_with_connector_lazy(connector), runtime: runtime.clone() })
    }

    /// Asks the picker for endpoints, with a timeout.
    pub(crate) async fn pick(&self, request: &PickRequest<'_>) -> Result<PickResult, PickError> {
        let result = tokio::time::timeout(PICK_TIMEOUT, self.exchange(request)).await;
        result.unwrap_or_else(|_| {
            Err(PickError::Unavailable(format!("no response within {} s", PICK_TIMEOUT.as_secs())))
        })
    }

    /// Sends the request to the picker, and reads its messages until the decision is complete.
    async fn exchange(&self, request: &PickRequest<'_>) -> Result<PickResult, PickError> {
        let unavailable = |status: tonic::Status| PickError::Unavailable(status.to_string());
        // The stream starts with the request, and stays open for the message that `report_served` sends later.
        let (sender, receiver) = mpsc::channel(1);
        let later = stream::unfold(receiver, |mut receiver: mpsc::Receiver<ProcessingRequest>| async {
            receiver.recv().await.map(|message| (message, receiver))
        });
        let messages = stream::iter(request.messages()).chain(later);

        let mut grpc = Grpc::new(self.channel.clone());
        grpc.ready().await.map_err(|error| PickError::Unavailable(error.to_string()))?;
        let codec = ProstCodec::<ProcessingRequest, ProcessingResponse>::default();
        let path = PathAndQuery::from_static(PROCESS);
        let responses =
            grpc.streaming(tonic::Request::new(messages), path, codec).await.map_err(unavailable)?;
        let mut responses = responses.into_inner();

        let mut response = PickerResponse::new(request.body.len() + MAX_BODY_GROWTH_BYTES);
        while !response.is_complete() {
            let message = responses.message().await.map_err(unavailable)?;
            response
                .apply(message.ok_or_else(|| PickError::Unavailable("the stream ended early".to_owned()))?)?;
        }

        let addresses = response.addresses()?;
        let set = std::mem::take(&mut response.set);
        let remove = std::mem::take(&mut response.remove);
        let picker_stream = PickerStream { open: Some((sender, responses)), runtime: self.runtime.clone() };
        Ok(PickResult { addresses, set, remove, body: response.into_body(), picker_stream })
    }
}

impl PickRequest<'_> {
    /// The request as protocol messages: the headers, the body in chunks, and an empty last chunk.
    fn messages(&self) -> Vec<ProcessingRequest> {
        let pseudo = [(":method", self.method.as_str()), (":path", self.path)];
        let headers = headers(&pseudo, self.headers);
        let mode =
            ProtocolConfiguration { request_body_mode: FULL_DUPLEX_STREAMED, response_body_mode: NONE };
        let subset = self.subset.as_ref().map(|all| {
            let values = all.iter().map(|address| address.as_str().into()).collect();
            metadata(SUBSET, Value { kind: Some(Kind::List(ListValue { values })) })
        });
        let mut messages = vec![ProcessingRequest {
            request: Some(Request::RequestHeaders(headers)),
            metadata_context: subset.clone(),
            protocol_config: Some(mode),
        }];

        // The body is stored in several parts. Each is cut into chunks of at most `CHUNK_BYTES`.
        let chunks = self.body.parts().iter().flat_map(|part| {
            (0..part.len())
                .step_by(CHUNK_BYTES)
                .map(|start| part.slice(start..part.len().min(start + CHUNK_BYTES)))
        });
        let chunk = |body: Bytes, end_of_stream| ProcessingRequest {
            request: Some(Request::RequestBody(HttpBody { body, end_of_stream })),
            metadata_context: subset.clone(),
            protocol_config: None,
        };
        messages.extend(chunks.map(|body| chunk(body, false)));
        messages.push(chunk(Bytes::new(), true));
        messages
    }
}

impl PickerStream {
    /// Reports the serving endpoint and its response headers to the picker.
    pub(crate) fn report_served(&self, endpoint: &str, status: StatusCode, response_headers: &HeaderMap) {
        let headers = headers(&[(":status", status.as_str())], response_headers);
        let message = ProcessingRequest {
            request: Some(Request::ResponseHeaders(headers)),
            metadata_context: Some(metadata(SERVED, endpoint.into())),
            protocol_config: None,
        };
        // It is not an error if the picker has closed the stream.
        if let Some((sender, _)) = &self.open {
            let _picker_may_be_gone = sender.try_send(message);
        }
    }
}

impl Drop for PickerStream {
    /// Closes the stream gracefully, because a reset could lose the last message.
    fn drop(&mut self) {
        let Some((sender, mut responses)) = self.open.take() else { return };
        drop(sender);
        self.runtime.spawn(async move {
            let end = async { while let Ok(Some(_)) = responses.message().await {} };
            let _closed_or_timed_out = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
        });
    }
}

fn metadata(MetadataField { namespace, name }: MetadataField, value: Value) -> Metadata {
    Metadata { filter_metadata: BTreeMap::from([(namespace.to_owned(), Struct::with_field(name, value))]) }
}

/// Converts the headers, except for the model server's credentials, which the picker must not see.
fn headers(pseudo: &[(&str, &str)], headers: &HeaderMap) -> HttpHeaders {
    HttpHeaders::new(pseudo, headers.iter().filter(|(_, value)| !value.is_sensitive()))
}
