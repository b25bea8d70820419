//! Sends HTTP requests to the MCP servers of an MCPRoute.
//!
//! A `ToolServer` names one server's backend. A backend may have several replicas, and a request prefers the one at a
//! given address, so that a session stays with its replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response};
use serde::{Deserialize, Serialize};
use tollgate_api::edit::Segments;
use tollgate_config::ActiveConfig;
use tollgate_crds::{McpRoute, ResourceName};
use tollgate_routing::health::{self, Outcome};
use tollgate_runtime::clock;
use tollgate_runtime::compute::Owner;
use tollgate_upstream::aws::UnsignedRequest;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::redact::UrlSecrets;
use tollgate_upstream::send::Cause;

use super::transport::{self, Blame, Sending};
use crate::call::checked::Checked;
use crate::call::response::PermitBody;
use crate::state::gateway::Gateway;

/// The servers that an authorized MCP message may reach.
#[derive(Clone)]
pub struct ToolServers(pub(crate) Arc<McpRoute>);

/// The namespace and name of a server's backend. It is serializable, because the node whose driver authorized a message
/// may pass it to the node that holds the connection.
#[derive(Clone, Serialize, Deserialize)]
pub struct ToolServer(String, String);

/// A request to a server.
pub struct ToolRequest<'a> {
    /// The replica that is preferred.
    pub address: &'a str,
    pub method: &'a Method,
    /// Includes the query.
    pub path: &'a str,
    pub headers: &'a HeaderMap,
    pub body: &'a Checked<Bytes>,
    /// The timeout for the response headers.
    pub timeout: Duration,
    /// Set if `headers` have a user's token from their own sign-in.
    pub grant: Option<&'a GrantBinding>,
}

/// The only address that may get a user's token, and the configuration revision in which the server had it.
#[derive(Clone, Serialize, Deserialize)]
pub struct GrantBinding {
    pub address: String,
    /// Each node has its own numbers, so another node gets 0, which is none of them.
    #[serde(skip)]
    pub revision: u64,
}

/// Why a server gave no response.
pub enum ToolError {
    NoEndpoint,
    NotSent(&'static str),
    /// The connection ended before the response.
    Interrupted(&'static str),
    Timeout(Duration),
}

impl ToolServers {
    /// The server with this index in the route.
    pub fn get(&self, index: usize) -> ToolServer {
        // Each server has a rule of its own, whose only candidate is its backend.
        let name = &self.0.rules[index].candidates[0].backend.name;
        ToolServer(name.namespace.clone(), name.name.clone())
    }

    pub const fn route(&self) -> &Arc<McpRoute> {
        &self.0
    }
}

impl ToolServer {
    /// Whether the server has got another address since a user's token was chosen for it.
    fn has_moved(&self, config: &ActiveConfig, grant: &GrantBinding) -> bool {
        if config.revision == grant.revision {
            return false;
        }
        let name = self.name();
        let mut servers = config.snapshot.http.user_sign_ins();
        !servers.any(|server| server.backend.name == name && server.address == grant.address)
    }

    /// Waits for the response headers. Also returns the address that was used.
    pub async fn send(
        &self,
        gateway: &Gateway,
        request: ToolRequest<'_>,
    ) -> Result<(Response<PermitBody>, String), ToolError> {
        let config = gateway.config.latest();
        if request.grant.is_some_and(|grant| self.has_moved(&config, grant)) {
            return Err(ToolError::NotSent("its address has just changed; try again"));
        }
        let upstream = config.upstreams.get(&self.name()).ok_or(ToolError::NoEndpoint)?;
        let endpoint = upstream.sticky_endpoint(request.address, any_request(), gateway.elapsed_ms());
        let endpoint = endpoint.ok_or(ToolError::NoEndpoint)?;
        let uri = endpoint.uri(request.path).map_err(|_| ToolError::NotSent("its URI is invalid"))?;
        let mut headers = request.headers.clone();
        let body = request.body.clone().map(Segments::from);
        if let Some(signer) = &upstream.auth.signer {
            let unsigned = UnsignedRequest {
                method: request.method,
                uri: &uri,
                body: &body,
                at: clock::now(),
                owner: Owner::default(),
            };
            if let Err(error) = Box::pin(signer.sign(&unsigned, None, &mut headers)).await {
                tracing::warn!(backend = %self.name(), %error, "cannot sign the request");
                return Err(ToolError::NotSent("AWS request signing failed"));
            }
        }
        let mut outgoing = Request::new(body.map(UpstreamBody::from));
        if let Some(secrets) = UrlSecrets::find(uri.path(), uri.query().unwrap_or_default()) {
            outgoing.extensions_mut().insert(secrets);
        }
        *outgoing.method_mut() = request.method.clone();
        *outgoing.uri_mut() = uri;
        *outgoing.headers_mut() = headers;

        let observation = endpoint.monitor.observe(&any_request());
        let sending = Sending::new(Some(request.timeout), Blame::AnyFailure(&observation));
        match transport::send(endpoint, outgoing, sending).await {
            Ok(response) => {
                observation.end(Outcome::Succeeded);
                Ok((response, endpoint.address().to_owned()))
            }
            Err(Cause::Timeout(timeout)) => Err(ToolError::Timeout(timeout)),
            Err(cause) if cause.may_be_processed() => Err(ToolError::Interrupted(cause.reason())),
            Err(cause) => Err(ToolError::NotSent(cause.reason())),
        }
    }

    /// Whether a new session could use another replica than the one at `address`.
    pub fn has_other_replica(&self, gateway: &Gateway, address: &str) -> bool {
        let config = gateway.config.latest();
        let Some(upstream) = config.upstreams.get(&self.name()) else { return false };
        // Endpoints are chosen in turn, so one of two choices differs from `address` if any does.
        let next = || upstream.next_endpoint(gateway.elapsed_ms());
        !address.is_empty() && [next(), next()].into_iter().flatten().any(|other| other.address() != address)
    }

    fn name(&self) -> ResourceName {
        let Self(namespace, name) = self;
        ResourceName::new(namespace.as_str(), name.as_str())
    }
}

/// A message, as the health model sees it. It names no model, and may serve as a probe.
fn any_request() -> health::Request<'static> {
    health::Request { draw: rand::random(), may_probe: true, ..health::Request::default() }
}
