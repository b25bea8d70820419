//! The Kubernetes API client, with tracking of when the API server last sent data.
//!
//! Watchers report only objects, so they cannot detect a hung API server. This layer records all received data
//! (response headers, events, bookmarks) by request path.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ListParams;
use kube::client::{Body, ClientBuilder};
use kube::config::InferConfigError;
use kube::core::Status;
use kube::{Api, Client, Config};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tower_service::Service;

/// Longer than a watch lasts, so that only a dead connection times out.
const READ_TIMEOUT: Duration = Duration::from_secs(75);
/// A connection attempt that times out is retried later.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The namespace whose UID identifies a cluster.
const ID_NAMESPACE: &str = "kube-system";

/// A client for one API server.
pub(super) struct Connection {
    pub(super) client: Client,
    /// Identifies the cluster if namespaces cannot be listed: a hash of its CA, or else of its URL.
    fallback_id: String,
}

/// Why no API client can be created.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("cannot start a runtime: {0}")]
    Runtime(#[source] io::Error),
    #[error(transparent)]
    Config(Box<InferConfigError>),
    #[error(transparent)]
    Client(Box<kube::Error>),
}

/// Why the ID of the Kubernetes cluster is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ClusterIdError {
    #[error("the namespace {ID_NAMESPACE} does not exist yet")]
    NoNamespace,
    #[error(transparent)]
    Request(Box<kube::Error>),
    #[error("the API server did not respond in time")]
    TimedOut,
}

/// The time of the last received data, by request path.
#[derive(Clone, Default)]
pub(super) struct Activity(Arc<Mutex<BTreeMap<String, Instant>>>);

impl Activity {
    /// Time since data was last received for `path`, or `None` if there never was any.
    pub(super) fn age(&self, path: &str) -> Option<Duration> {
        self.0.lock().get(path).map(Instant::elapsed)
    }

    fn record(&self, path: &str) {
        let mut by_path = self.0.lock();
        if let Some(last_seen) = by_path.get_mut(path) {
            *last_seen = Instant::now();
        } else {
            by_path.insert(path.to_owned(), Instant::now());
        }
    }
}

/// Creates a client from KUBECONFIG or the in-cluster configuration.
pub(super) async fn connect(activity: &Activity) -> Result<Connection, ConnectError> {
    let mut config = Config::infer().await.map_err(|error| ConnectError::Config(error.into()))?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    let server = config.cluster_url.to_string();
    let authority = config.root_cert.as_ref().map_or_else(|| server.clone().into_bytes(), |all| all.concat());
    let fallback_id = hex::encode(&digest(&SHA256, &authority).as_ref()[..16]);
    let builder = ClientBuilder::try_from(config).map_err(|error| ConnectError::Client(error.into()))?;
    let activity = activity.clone();
    let client = builder
        .with_layer(&tower_layer::layer_fn(|inner| TrackActivity { inner, activity: activity.clone() }));
    tracing::info!(server, "using the Kubernetes API server");
    Ok(Connection { client: client.build(), fallback_id })
}

impl Connection {
    /// Identifies the Kubernetes cluster by the UID of its `kube-system` namespace, which changes if it is rebuilt.
    pub(super) async fn cluster_id(&self) -> Result<String, ClusterIdError> {
        let api = Api::<Namespace>::all(self.client.clone());
        let only = format!("metadata.name={ID_NAMESPACE}");
        match tokio::time::timeout(CONNECT_TIMEOUT, api.list(&ListParams::default().fields(&only))).await {
            Ok(Ok(list)) => {
                let uid = list.into_iter().find_map(|namespace| namespace.metadata.uid);
                uid.ok_or(ClusterIdError::NoNamespace)
            }
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => Ok(self.fallback_id.clone()),
            Ok(Err(error)) => Err(ClusterIdError::Request(error.into())),
            Err(_elapsed) => Err(ClusterIdError::TimedOut),
        }
    }
}

/// Formats an error response of the API server.
pub(super) fn format_status(status: &Status) -> String {
    format!("{} {}: {}", status.code, status.reason, status.message)
}

/// Middleware that records activity on GET responses.
struct TrackActivity<S> {
    inner: S,
    activity: Activity,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type TrackedResponse = Response<UnsyncBoxBody<bytes::Bytes, BoxError>>;

impl<S, B> Service<Request<Body>> for TrackActivity<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError>,
    S::Future: Send + 'static,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = TrackedResponse;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<TrackedResponse, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The request of `cluster_id` has the same path as the watch of Namespaces, and must not make that look alive.
        let is_identity_check = request.uri().query().is_some_and(|query| query.contains(ID_NAMESPACE));
        let is_read = request.method() == http::Method::GET && !is_identity_check;
        let path = request.uri().path().to_owned();
        let activity = self.activity.clone();
        let response = self.inner.call(request);
        Box::pin(async move {
            let response = response.await?;
            if is_read && response.status().is_success() {
                activity.record(&path);
            }
            Ok(response.map(|body| {
                let tracked = body.map_frame(move |frame| {
                    if is_read {
                        activity.record(&path);
                    }
                    frame
                });
                tracked.map_err(Into::into).boxed_unsync()
            }))
        })
    }
}
