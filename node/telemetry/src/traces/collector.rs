//! Sends spans to an OTLP collector. `opentelemetry-otlp` encodes, compresses and retries. The connections are the
//! node's own, so they use the same trusted certificates and proxy as calls to providers.
//!
//! Source of the variables: OpenTelemetry specification, "OpenTelemetry Protocol Exporter". The crate itself
//! reads those for compression and gRPC headers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response, Uri};
use opentelemetry::KeyValue;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{
    ExporterBuildError, Protocol, RetryPolicy, SpanExporter, WithExportConfig as _, WithHttpConfig as _,
    WithTonicConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use tokio::runtime::Runtime;
use tollgate_crds::Egress;
use tollgate_upstream::connect::{Connector, TransportConfig};
use tollgate_upstream::outbound;
use tonic::transport::Endpoint;

use super::EnvLookup;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// With the default backoff, the retries last about as long as the default timeout.
const MAX_RETRIES: usize = 8;

/// Where and how to send spans.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Settings {
    protocol: Protocol,
    uri: Uri,
    /// The limit for one batch, including its retries.
    timeout: Duration,
    headers: Vec<(String, String)>,
    resource: Vec<(String, String)>,
}

/// A client for one collector. It must not be created, used or dropped on an async runtime thread.
pub(super) struct Collector {
    exporter: SpanExporter,
    timeout: Duration,
    http: NodeClient,
    runtime: Runtime,
}

/// An invalid exporter variable. URLs and headers are left out, because they may contain credentials.
#[derive(Debug, thiserror::Error)]
pub(super) enum SettingsError {
    #[error("OTEL_EXPORTER_OTLP_PROTOCOL: expected http/protobuf, http/json or grpc, got `{name}`")]
    Protocol { name: String },
    #[error("OTEL_EXPORTER_OTLP_ENDPOINT: expected an http:// or https:// URL without a user name")]
    Endpoint,
    #[error("OTEL_EXPORTER_OTLP_HEADERS: expected name=value")]
    Headers,
}

/// Why no client for the collector can be created.
#[derive(Debug, thiserror::Error)]
pub(super) enum CollectorError {
    #[error("cannot start the async runtime: {0}")]
    Runtime(#[source] io::Error),
    #[error("{reason}")]
    Tls { reason: String },
    #[error(transparent)]
    Exporter(#[from] ExporterBuildError),
}

/// Why the collector has not accepted a batch.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExportError {
    #[error("the collector did not accept the spans within {timeout:?}")]
    TimedOut { timeout: Duration },
    /// See `NodeClient::last_error`.
    #[error("{reason}")]
    NoResponse { reason: String },
    #[error(transparent)]
    Exporter(OTelSdkError),
}

impl Settings {
    /// Returns `None` if no collector is configured.
    pub(super) fn from_env(env: EnvLookup<'_>) -> Result<Option<Self>, SettingsError> {
        let is = |name, value| env(name).is_some_and(|actual| actual.eq_ignore_ascii_case(value));
        let otlp = |name: &str| otlp_variable(env, name);
        if is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none") {
            return Ok(None);
        }
        let Some(endpoint) = otlp("ENDPOINT") else { return Ok(None) };

        let protocol = match otlp("PROTOCOL").map(|name| name.to_ascii_lowercase()).as_deref() {
            None | Some("http/protobuf") => Protocol::HttpBinary,
            Some("grpc") => Protocol::Grpc,
            // For compatibility, any other name with this prefix means `http/json`.
            Some(name) if name.starts_with("http/") => Protocol::HttpJson,
            Some(name) => return Err(SettingsError::Protocol { name: name.to_owned() }),
        };
        let uri = collector_uri(env, &endpoint, protocol)?;

        let headers = parse_pairs(otlp("HEADERS"));
        if headers.iter().any(|(name, value)| {
            name.parse::<HeaderName>().is_err() || HeaderValue::from_bytes(value.as_bytes()).is_err()
        }) {
            return Err(SettingsError::Headers);
        }
        for name in ["CERTIFICATE", "CLIENT_CERTIFICATE"].into_iter().filter(|name| otlp(name).is_some()) {
            tracing::warn!("OTEL_EXPORTER_OTLP_{name} is ignored: traces use the node's TLS settings");
        }

        let timeout_ms = otlp("TIMEOUT").and_then(|text| text.parse::<u32>().ok()).filter(|ms| *ms > 0);
        let mut resource = vec![("service.name".to_owned(), "tollgate".to_owned())];
        resource.extend(parse_pairs(env("OTEL_RESOURCE_ATTRIBUTES")));
        resource.extend(env("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        Ok(Some(Self {
            protocol,
            uri,
            timeout: timeout_ms.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.into())),
            headers,
            resource,
        }))
    }
}

/// Reads an exporter variable. The variant for traces takes precedence over the general one.
fn otlp_variable(env: EnvLookup<'_>, name: &str) -> Option<String> {
    env(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}")).or_else(|| env(&format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// Completes the configured endpoint to a URL, and validates it.
fn collector_uri(env: EnvLookup<'_>, endpoint: &str, protocol: Protocol) -> Result<Uri, SettingsError> {
    let mut url = endpoint.trim().to_owned();
    // A gRPC endpoint may omit its scheme. For HTTP, the general variable is a base URL, while the variable for traces
    // is the complete URL.
    if protocol == Protocol::Grpc && !url.contains("://") {
        let is_insecure =
            otlp_variable(env, "INSECURE").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        url.insert_str(0, if is_insecure { "http://" } else { "https://" });
    } else if protocol != Protocol::Grpc && env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").is_none() {
        url = format!("{}/v1/traces", url.trim_end_matches('/'));
    }

    let uri = url.parse::<Uri>().map_err(|_| SettingsError::Endpoint)?;
    let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
    let has_host_without_user = uri.authority().is_some_and(|host| !host.as_str().contains('@'));
    if is_http && has_host_without_user { Ok(uri) } else { Err(SettingsError::Endpoint) }
}

impl Collector {
    pub(super) fn new(settings: Settings) -> Result<Self, CollectorError> {
        let Settings { protocol, uri, timeout, headers, resource } = settings;
        // A worker keeps the gRPC connection alive between exports.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("otlp")
            .enable_all()
            .build();
        let runtime = runtime.map_err(CollectorError::Runtime)?;
        let http = NodeClient { timeout, last_error: Arc::default() };
        let retries = RetryPolicy::default().with_max_retries(MAX_RETRIES);
        let exporter = if protocol == Protocol::Grpc {
            let _context = runtime.enter();
            let mut transport = TransportConfig::for_uri(&uri, Egress::Environment);
            transport.h2 = true;
            let connector = Connector::new(&transport).map_err(|reason| CollectorError::Tls { reason })?;
            let channel = Endpoint::from(uri).connect_with_connector_lazy(connector);
            let builder = SpanExporter::builder().with_tonic().with_channel(channel).with_timeout(timeout);
            builder.with_retry_policy(retries).build()
        } else {
            let builder =
                SpanExporter::builder().with_http().with_http_client(http.clone()).with_protocol(protocol);
            let builder = builder.with_endpoint(uri.to_string()).with_headers(headers.into_iter().collect());
            builder.with_timeout(timeout).with_retry_policy(retries).build()
        };
        let mut exporter = exporter?;
        let attributes = resource.into_iter().map(|(name, value)| KeyValue::new(name, value));
        exporter.set_resource(&Resource::builder_empty().with_attributes(attributes).build());
        Ok(Self { exporter, timeout, http, runtime })
    }

    /// Blocks until the collector has accepted the spans, or the retries have ended.
    pub(super) fn export(&self, spans: Vec<SpanData>) -> Result<(), ExportError> {
        let result = self
            .runtime
            .block_on(async { tokio::time::timeout(self.timeout, self.exporter.export(spans)).await });
        // If the last attempt got no response, its reason says more than the exporter's error.
        let cause = self.http.last_error.lock().take();
        let result = result.map_err(|_| ExportError::TimedOut { timeout: self.timeout })?;
        result.map_err(|error| {
            cause.map_or(ExportError::Exporter(error), |reason| ExportError::NoResponse { reason })
        })
    }
}

/// Sends the exporter's HTTP requests through the node's own client.
#[derive(Clone, Debug)]
struct NodeClient {
    timeout: Duration,
    /// Why the latest attempt got no response. The exporter reports only "network error".
    last_error: Arc<Mutex<Option<String>>>,
}

#[async_trait::async_trait]
impl HttpClient for NodeClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let result = outbound::call(request, self.timeout).await;
        *self.last_error.lock() = result.as_ref().err().cloned();
        Ok(result?)
    }
}

/// Parses a list such as `a=1,b=2`, whose values are percent-encoded.
fn parse_pairs(list: Option<String>) -> Vec<(String, String)> {
    let list = list.unwrap_or_default();
    let pairs = list.split(',').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| {
            (name.trim().to_owned(), percent_decode_str(value.trim()).decode_utf8_lossy().into_owned())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_select_the_protocol_and_url() {
        #[rustfmt::skip]
        let rows = [
            ("PROTOCOL=grpc",                                         "off"),
            ("ENDPOINT=http://c:4318/",                               "HttpBinary http://c:4318/v1/traces"),
            ("ENDPOINT=http://c TRACES_ENDPOINT=http://d/x",          "HttpBinary http://d/x"),
            ("ENDPOINT=http://c PROTOCOL=grpc TRACES_PROTOCOL=http/json", "HttpJson http://c/v1/traces"),
            ("ENDPOINT=http://c:4317 PROTOCOL=grpc",                  "Grpc http://c:4317/"),
            ("ENDPOINT=c:4317 PROTOCOL=grpc",                         "Grpc https://c:4317/"),
            ("ENDPOINT=c:4317 PROTOCOL=grpc INSECURE=true",           "Grpc http://c:4317/"),
            ("ENDPOINT=c:4318",                                       "OTEL_EXPORTER_OTLP_ENDPOINT"),
            ("ENDPOINT=http://c PROTOCOL=thrift",                     "OTEL_EXPORTER_OTLP_PROTOCOL"),
        ];
        for (variables, want) in rows {
            let env = |name: &str| {
                let name = name.strip_prefix("OTEL_EXPORTER_OTLP_")?;
                variables
                    .split(' ')
                    .find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
            };
            let got = match Settings::from_env(&env) {
                Ok(Some(Settings { protocol, uri, .. })) => format!("{protocol:?} {uri}"),
                Ok(None) => "off".to_owned(),
                Err(error) => error.to_string().split(':').next().unwrap().to_owned(),
            };
            assert_eq!(got, want, "{variables}");
        }
    }
}
