//! The settings of external authorization.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, StatusCode};

use crate::snapshot::Backend;

/// A service that allows or denies each request.
#[derive(Debug)]
pub struct ExtAuth {
    /// The service's backends, which are tried in order. Not empty.
    pub backends: Vec<Arc<Backend>>,
    /// How the service is called.
    pub protocol: ExtAuthProtocol,
    /// The request headers to send. If empty, a gRPC service gets all of them.
    pub request_headers: Vec<HeaderName>,
    /// If set, the body is sent too, and a larger one is refused.
    pub max_body_bytes: Option<usize>,
    /// The timeout of a check.
    pub timeout: Duration,
    /// Whether requests are allowed when the service fails.
    pub fails_open: bool,
    /// The response status when the service fails.
    pub error_status: StatusCode,
    /// Whether the route is matched again with the headers that the service set.
    pub recomputes_route: bool,
}

/// The protocol of an authorization service.
pub enum ExtAuthProtocol {
    /// The service receives the request's method and path.
    Http {
        /// The path to request.
        path: String,
        /// Whether the request's path and query follow `path`.
        appends_path: bool,
        /// The response headers that are set on an allowed request.
        response_headers: Vec<HeaderName>,
    },
    /// Envoy's `envoy.service.auth.v3.Authorization`.
    Grpc {
        /// The context extensions. Their values may be secret.
        context: BTreeMap<String, String>,
    },
}

impl fmt::Debug for ExtAuthProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http { path, .. } => write!(f, "HTTP {path}"),
            Self::Grpc { .. } => f.write_str("gRPC"),
        }
    }
}
