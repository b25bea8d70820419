//! Opens a WebSocket connection to a provider account. It is not pooled, and always uses HTTP/1.1.

use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode, header};
use tokio_tungstenite::tungstenite::Error;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{WebSocketStream, client_async_with_config};
use tollgate_api::error::ApiError;
use tollgate_crds::Backend;
use tollgate_upstream::connect::{Connector, Stream, TransportConfig};
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::redact::Redactor;
use tollgate_upstream::send::{self, Cause, SendError};

use super::account::AccountClient;
use super::auth::{self, Credential};
use super::rate_limits::DEFAULT_PAUSE_MS;
use super::transport::{self, Blame};
use crate::call::headers::hop;
use crate::call::kind::REALTIME;
use crate::refusal::Refusal;
use crate::state::limits::{self, RateLimited};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_MESSAGE_BYTES: usize = 16 * 1024 * 1024;
const READ_BUFFER_BYTES: usize = 16 * 1024;

/// An open connection to a provider.
pub(crate) struct ProviderSocket {
    pub(crate) stream: WebSocketStream<Box<dyn Stream>>,
    pub(crate) redactor: Redactor,
    /// Counts the connection toward the load of its key.
    _key: Option<KeyGuard>,
}

impl AccountClient {
    /// Connects to `path`, which includes the query. `timeout` is the time that the route rule allows, and can only
    /// shorten `HANDSHAKE_TIMEOUT`.
    pub(crate) async fn open_websocket(
        &self,
        path: &str,
        timeout: Option<Duration>,
    ) -> Result<ProviderSocket, Refusal> {
        let backend = &self.candidate().backend;
        let timeout = timeout.map_or(HANDSHAKE_TIMEOUT, |timeout| timeout.min(HANDSHAKE_TIMEOUT));
        // The handshake is built and authenticated as an HTTP request with an empty body. Its scheme then changes from
        // `http` to `ws`, or from `https` to `wss`. The endpoint's connection pool is not used.
        let (upstream, endpoint, mut head) = self.begin(Method::GET, path)?;
        head.headers_mut().remove(header::CONTENT_TYPE);
        let credential = self.authenticate(upstream, &mut head, Some(&Bytes::new().into())).await?;

        let (Parts { uri, headers, .. }, ()) = head.into_parts();
        let request = uri.to_string().replacen("http", "ws", 1).into_client_request();
        let mut request = request.map_err(|_| self.unreachable("its URI is invalid"))?;
        // The redactor masks the credentials in these headers if the provider repeats them.
        let mut redactor = Redactor::new(&headers, None);
        request.headers_mut().extend(headers);

        let config = WebSocketConfig::default()
            .read_buffer_size(READ_BUFFER_BYTES)
            .max_message_size(Some(MAX_MESSAGE_BYTES));
        let connector = Connector::new(&transport_config(backend))
            .map_err(|_| self.unreachable("its configuration is invalid"))?;
        // The outer error is a failure of the connection. The inner one is an HTTP response that refuses the upgrade.
        let handshake = async {
            let stream = send::connect(&connector, &uri).await?;
            match client_async_with_config(request, stream, Some(config)).await {
                Ok((stream, _)) => Ok(Ok(stream)),
                Err(Error::Http(refusal)) => Ok(Err(refusal)),
                Err(error) => Err(SendError::new(Cause::Interrupted, &error)),
            }
        };
        // A backend may serve HTTP but no WebSocket, so a failure does not count against its health.
        let timed_out = |elapsed| Err(SendError::new(Cause::Timeout(timeout), &elapsed));
        let refusal = match tokio::time::timeout(timeout, handshake).await.unwrap_or_else(timed_out) {
            Ok(Ok(stream)) => return Ok(ProviderSocket { stream, redactor, _key: credential.into_key() }),
            Ok(Err(mut response)) => {
                redactor.begin(&mut response);
                let response =
                    response.map(|body| body.map(|body| redactor.mask_message(&body).unwrap_or(body)));
                self.refused_handshake(response, &credential)
            }
            Err(error) => {
                tracing::debug!(backend = %backend.name, error = %error.detail, "WebSocket handshake failed");
                send::log(endpoint, &error);
                transport::record_failure(endpoint, error.cause, Blame::Never);
                transport::refusal(error.cause, backend.name.to_string())
            }
        };
        Err(refusal)
    }

    fn refused_handshake(
        &self,
        response: http::Response<Option<Vec<u8>>>,
        credential: &Credential,
    ) -> Refusal {
        let status = response.status();
        if let Some(key) = credential.key() {
            pause(key, &response, self.gateway.elapsed_ms());
        }
        if status == StatusCode::UNAUTHORIZED && credential.is_gateway_owned() {
            Refusal::CredentialRejected { backend: self.candidate().backend.name.to_string() }
        } else if status.is_client_error() || status.is_server_error() {
            let headers = Box::new(hop::error_headers(response.headers()));
            // Only the part of the body that arrived with the headers is known, so it is used only if it is valid JSON.
            let body =
                response.into_body().filter(|body| serde_json::from_slice::<serde_json::Value>(body).is_ok());
            let fallback = r#"{"error":{"message":"the backend refused the WebSocket handshake"}}"#;
            let body = credential.redact(body.unwrap_or_else(|| fallback.into()).into());
            Refusal::Upstream { status, headers, body }
        } else {
            self.invalid(&format!("status {status} instead of a WebSocket handshake"))
        }
    }
}

/// Pauses a key that the backend has refused: for all APIs if it has no credit, and otherwise only for the Realtime
/// API. Pauses are recorded per model, and `REALTIME` takes the place of a model's name.
fn pause(key: &KeyGuard, response: &http::Response<Option<Vec<u8>>>, now_ms: u64) {
    let status = response.status();
    let body = response.body().as_deref().unwrap_or_default();
    if status.is_client_error() && ApiError::from_response(status, body).is_account_limit() {
        key.record_account_limit(now_ms);
    } else if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::PAYMENT_REQUIRED) {
        auth::pause_for_api(key, REALTIME, now_ms);
    } else if status == StatusCode::TOO_MANY_REQUESTS
        && let RateLimited::Throttled(throttle) = limits::read(response.headers(), body)
    {
        key.record_rate_limit(REALTIME, now_ms, throttle.wait_ms.unwrap_or(DEFAULT_PAUSE_MS));
    }
}

fn transport_config(backend: &Backend) -> TransportConfig {
    let transport = match &backend.endpoints[..] {
        [only] => TransportConfig::for_endpoint(backend, only),
        _ => TransportConfig::for_any_host(backend),
    };
    transport.http1_only()
}
