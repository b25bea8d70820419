//! The address of an MCP server and one principal's credentials for it. Sends requests there.

use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, header};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tollgate_api::edit::Segments;
use tollgate_crds::{McpTransport, ResourceName};
use tollgate_runtime::clock;
use tollgate_upstream::aws::UnsignedRequest;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::{Endpoint, Upstream};

use super::{Failure, Outgoing, header_str, negotiate};
use crate::call::response::PermitBody;
use crate::gateway::Gateway;
use crate::mcp::session::BackendSession;
use crate::refusal::Refusal;
use crate::send::transport::{self, SendError};

/// The max number of attempts for one request, counting redirects and stale connections.
const MAX_ATTEMPTS: usize = 5;
const USER_AGENT: HeaderValue = HeaderValue::from_static(concat!("tollgate/", env!("CARGO_PKG_VERSION")));

/// It is serializable, because another node may hold the principal's connection.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    /// Identifies the server in a node's caches, independent of the route.
    pub key: String,
    /// The server's name.
    pub server: String,
    /// The backend's namespace and name.
    pub backend: (String, String),
    pub(crate) transport: McpTransport,
    pub path: String,
    /// An API key as `name=value`, for the query.
    pub query: Option<String>,
    #[serde(serialize_with = "write_headers", deserialize_with = "read_headers")]
    pub headers: HeaderMap,
    /// Whether the server authenticates the client by the client's own `Authorization` header.
    #[serde(default)]
    pub(crate) uses_client_token: bool,
}

impl Target {
    /// Sends a request in a session, and fails with `SessionLost` if the session cannot be used any more.
    pub(crate) async fn send_in(
        &self,
        gateway: &Gateway,
        (session, outgoing): (&BackendSession, &Outgoing),
        timeout: Duration,
    ) -> Result<Response<PermitBody>, Failure> {
        match self.send(gateway, (&session.address, outgoing), timeout).await {
            Ok((response, _))
                if Box::pin(negotiate::is_lost(gateway, self, session, response.status())).await =>
            {
                Err(Failure::SessionLost)
            }
            Err(Failure::NotSent(_)) if self.has_other_replica(gateway, &session.address) => {
                Err(Failure::SessionLost)
            }
            result => result.map(|(response, _)| response),
        }
    }

    /// Sends a request, preferably to the replica at `address`, and waits for the response headers. Also returns the
    /// address that was used.
    pub(crate) async fn send(
        &self,
        gateway: &Gateway,
        (address, outgoing): (&str, &Outgoing),
        timeout: Duration,
    ) -> Result<(Response<PermitBody>, String), Failure> {
        let config = gateway.config.latest();
        let upstream = config.upstreams.get(&self.backend_name()).ok_or(Failure::NoEndpoint)?;
        let endpoint = upstream.sticky_endpoint(Some(address), gateway.elapsed_ms());
        let endpoint = endpoint.ok_or(Failure::NoEndpoint)?;
        let path = outgoing.path.clone().or_else(|| gateway.mcp.redirects.get(&self.key));
        let mut path = path.unwrap_or_else(|| self.path.clone());
        for _ in 0..MAX_ATTEMPTS {
            let request = self.build((upstream, endpoint), &path, outgoing).await?;
            let response = match transport::send(gateway, endpoint, request, Some(timeout)).await {
                Ok(response) => response,
                Err(SendError::StaleConnection(_)) => continue,
                Err(error) => return Err(failure(error)),
            };
            endpoint.breaker.record_success();
            if let Some(rejection) = self.rejection(&response) {
                return Err(rejection);
            } else if !response.status().is_redirection() {
                return Ok((response, endpoint.address().to_owned()));
            }
            let location = header_str(response.headers(), header::LOCATION).unwrap_or_default();
            path = same_origin_path(location, endpoint.address()).ok_or_else(|| {
                Failure::NotSent("it redirects to another host or port; configure that address".to_owned())
            })?;
            // Only this redirect is remembered: it is common, and a server that changes its mind redirects back.
            if path.trim_end_matches('/') == self.path.trim_end_matches('/') {
                gateway.mcp.redirects.insert(self.key.clone(), path.clone());
            }
        }
        Err(Failure::NotSent("too many redirects or closed connections".to_owned()))
    }

    /// Only a client whose token the server got can answer a challenge (MCP, "Authorization": 401 for a missing or
    /// invalid token, and 403 for missing scopes).
    fn rejection(&self, response: &Response<PermitBody>) -> Option<Failure> {
        let challenges = response.headers().get_all(header::WWW_AUTHENTICATE).iter();
        let challenge = challenges.filter_map(|value| value.to_str().ok()).collect::<Vec<_>>().join(", ");
        match (response.status().as_u16(), self.uses_client_token) {
            (401, false) => Some(Failure::CredentialRejected),
            (401, true) if challenge.is_empty() => Some(Failure::Challenge(401, "Bearer".to_owned())),
            (status @ (401 | 403), true) if !challenge.is_empty() => {
                Some(Failure::Challenge(status, challenge))
            }
            _ => None,
        }
    }

    async fn build(
        &self,
        (upstream, endpoint): (&Upstream, &Endpoint),
        path: &str,
        outgoing: &Outgoing,
    ) -> Result<Request<UpstreamBody>, Failure> {
        let uri = match self.query.as_ref().filter(|query| !path.contains(*query)) {
            Some(query) => {
                endpoint.uri(&format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' }))
            }
            None => endpoint.uri(path),
        };
        let uri = uri.map_err(|_| Failure::NotSent("its URI is invalid".to_owned()))?;
        let mut headers = self.headers.clone();
        headers.extend(outgoing.headers.clone());
        headers.entry(header::USER_AGENT).or_insert(USER_AGENT);
        if let Some(signer) = &upstream.auth.signer {
            let body = Segments::from(outgoing.body.clone());
            let unsigned =
                UnsignedRequest { method: &outgoing.method, uri: &uri, body: &body, at: clock::now() };
            if let Err(error) = Box::pin(signer.sign(&unsigned, None, &mut headers)).await {
                tracing::warn!(server = %self.server, %error, "cannot sign the request");
                return Err(Failure::NotSent("AWS request signing failed".to_owned()));
            }
        }
        let mut request = Request::new(UpstreamBody::from(Segments::from(outgoing.body.clone())));
        (*request.method_mut(), *request.uri_mut()) = (outgoing.method.clone(), uri);
        *request.headers_mut() = headers;
        Ok(request)
    }

    /// Whether a new session could use another replica than the one at `address`.
    fn has_other_replica(&self, gateway: &Gateway, address: &str) -> bool {
        let config = gateway.config.latest();
        let Some(upstream) = config.upstreams.get(&self.backend_name()) else { return false };
        let next = || upstream.sticky_endpoint(None, gateway.elapsed_ms());
        !address.is_empty() && [next(), next()].into_iter().flatten().any(|other| other.address() != address)
    }

    fn backend_name(&self) -> ResourceName {
        ResourceName::new(self.backend.0.as_str(), self.backend.1.as_str())
    }
}

fn failure(error: SendError) -> Failure {
    let is_connect = matches!(&error, SendError::Connection(error) if error.is_connect());
    if let SendError::Timeout(timeout) = error {
        return Failure::Timeout(timeout);
    }
    let refusal = error.into_refusal(String::new());
    let reason =
        if let Refusal::Unreachable { reason, .. } = refusal { reason } else { "the request failed" };
    if is_connect { Failure::NotSent(reason.to_owned()) } else { Failure::Interrupted(reason.to_owned()) }
}

/// The path of a redirect, unless it leaves `address` and so would send the credentials elsewhere. The scheme is
/// ignored, because a server behind a TLS proxy often gets it wrong.
fn same_origin_path(location: &str, address: &str) -> Option<String> {
    let uri: Uri = location.parse().ok().filter(|_| !location.starts_with("//"))?;
    let bare = |address: &str| address.trim_end_matches(":80").trim_end_matches(":443").to_ascii_lowercase();
    let is_same = uri.authority().is_none_or(|other| bare(other.as_str()) == bare(address));
    uri.path_and_query().map(PathAndQuery::to_string).filter(|_| is_same)
}

fn write_headers<S: Serializer>(headers: &HeaderMap, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())))
}

fn read_headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<HeaderMap, D::Error> {
    let pairs = Vec::<(String, Vec<u8>)>::deserialize(deserializer)?.into_iter();
    let header = |(name, value): (String, Vec<u8>)| {
        let mut value = HeaderValue::try_from(value).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(name).ok()?, value))
    };
    Ok(pairs.filter_map(header).collect())
}

#[cfg(test)]
mod tests {
    use super::same_origin_path;

    #[test]
    fn a_redirect_is_followed_only_within_the_server() {
        #[rustfmt::skip]
        let rows = [
            ("/mcp/?a=1",                   Some("/mcp/?a=1")),
            ("http://Tools.example/mcp/",   Some("/mcp/")),
            ("https://tools.example:443/a", Some("/a")),
            ("https://tools.example:444/a", None),
            ("https://other.example/mcp/",  None),
            ("//other.example/mcp/",        None),
            ("",                            None),
        ];
        for (location, want) in rows {
            assert_eq!(same_origin_path(location, "tools.example").as_deref(), want, "{location}");
        }
    }
}
