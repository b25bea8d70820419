//! Model APIs over HTTP.

use std::sync::Arc;

use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::Adapter;
use tollgate_api::peek::PathParams;

use crate::call::kind::Kind;

/// What the path determines about a request that goes to an upstream.
pub struct UpstreamTarget {
    pub kind: Kind,
    /// The model and the streaming mode, for APIs that have them in the path.
    pub(crate) path_params: Option<PathParams>,
    /// Set for the paths of cloud SDKs.
    pub(crate) adapter: Option<Arc<Adapter>>,
}

impl From<Endpoint> for UpstreamTarget {
    fn from(endpoint: Endpoint) -> Self {
        Self { kind: Kind::Model(endpoint), path_params: None, adapter: None }
    }
}
