//! The Kubernetes API client, with tracking of when the API server last sent data.
//!
//! Watchers report only objects, so they cannot detect a hung API server. This layer records all received data
//! (response headers, events, bookmarks) by request path.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use kube::client::{Body, ClientBuilder};
use kube::core::Status;
use kube::{Client, Config};
use tower_service::Service;

/// Longer than a watch lasts, so that only a dead connection times out.
const READ: Duration = Duration::from_secs(75);
/// A connection attempt that times out is retried later.
const CONNECT: Duration = Duration::from_secs(5);

/// The time of the last received data, by request path.
#[derive(Clone, Default)]
pub(super) struct Pulses(Arc<Mutex<BTreeMap<String, Instant>>>);

impl Pulses {
    /// Time since data was last received for `path`, or `None` if there never was any.
    pub(super) fn age(&self, path: &str) -> Option<Duration> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(path).map(Instant::elapsed)
    }

    fn beat(&self, path: &str) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.get_mut(path) {
            *known = Instant::now();
        } else {
            all.insert(path.to_owned(), Instant::now());
        }
    }
}

/// Creates a client from KUBECONFIG or the in-cluster configuration.
pub(super) async fn connect(pulses: &Pulses) -> Result<Client, String> {
    let mut config = Config::infer().await.map_err(|error| error.to_string())?;
    config.connect_timeout = Some(CONNECT);
    config.read_timeout = Some(READ);
    let server = config.cluster_url.to_string();
    let builder = ClientBuilder::try_from(config).map_err(|error| error.to_string())?;
    let pulses = pulses.clone();
    let client = builder.with_layer(&tower_layer::layer_fn(|inner| Noted { inner, pulses: pulses.clone() }));
    tracing::info!(server, "using the Kubernetes API server");
    Ok(client.build())
}

/// Formats an error response of the API server.
pub(super) fn said(status: &Status) -> String {
    format!("{} {}: {}", status.code, status.reason, status.message)
}

/// Middleware that records activity on GET responses.
struct Noted<S> {
    inner: S,
    pulses: Pulses,
}

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Answer = Response<UnsyncBoxBody<bytes::Bytes, Failure>>;

impl<S, B> Service<Request<Body>> for Noted<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = Failure>,
    S::Future: Send + 'static,
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Failure>,
{
    type Response = Answer;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<Answer, Failure>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_read = request.method() == http::Method::GET;
        let path = request.uri().path().to_owned();
        let (pulses, answer) = (self.pulses.clone(), self.inner.call(request));
        Box::pin(async move {
            let answer = answer.await?;
            if is_read && answer.status().is_success() {
                pulses.beat(&path);
            }
            Ok(answer.map(|body| {
                let noted = body.map_frame(move |frame| {
                    if is_read {
                        pulses.beat(&path);
                    }
                    frame
                });
                noted.map_err(Into::into).boxed_unsync()
            }))
        })
    }
}
