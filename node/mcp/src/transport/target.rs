//! The address of an MCP server and one principal's credentials for it. Sends requests there.
//!
//! A *principal* is a client's identity at one server.

use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, header};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tollgate_crds::McpTransport;
use tollgate_oauth::Challenge;

use super::{Failure, HttpClient, Outgoing, SignInNeed, header_str, negotiate};
use crate::session::BackendSession;
use tollgate_pipeline::call::response::PermitBody;
use tollgate_pipeline::{GrantBinding, ToolError, ToolRequest, ToolServer};

/// The max number of attempts for one request, counting redirects.
const MAX_ATTEMPTS: usize = 5;
const USER_AGENT: HeaderValue = HeaderValue::from_static(concat!("tollgate/", env!("CARGO_PKG_VERSION")));

/// A server's address and one principal's credentials for it. It is serializable, because another node may hold the
/// principal's connection.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    /// Identifies the server in a node's caches, independent of the route.
    pub key: String,
    /// The server's name.
    pub server: String,
    pub(crate) backend: ToolServer,
    pub(crate) transport: McpTransport,
    pub path: String,
    /// An API key as `name=value`, for the query.
    pub query: Option<String>,
    #[serde(serialize_with = "write_headers", deserialize_with = "read_headers")]
    pub headers: HeaderMap,
    /// Whether the server authenticates the client by the client's own `Authorization` header.
    #[serde(default)]
    pub(crate) uses_client_token: bool,
    /// Set if the `Authorization` header has the token from the user's own sign-in at the server.
    #[serde(default)]
    pub(crate) grant: Option<GrantBinding>,
}

impl Target {
    /// Sends a request in a session, and fails with `SessionLost` if the session cannot be used any more.
    pub(crate) async fn send_in(
        &self,
        client: HttpClient<'_>,
        session: &BackendSession,
        outgoing: &Outgoing,
        timeout: Duration,
    ) -> Result<Response<PermitBody>, Failure> {
        // The address that `send` returns is of use only when a session is opened, so it is dropped here.
        match self.send(client, &session.address, outgoing, timeout).await {
            Ok((response, _))
                if Box::pin(negotiate::is_lost(client, self, session, response.status())).await =>
            {
                Err(Failure::SessionLost)
            }
            // The replica that has the session is unreachable, but another one can start a new session.
            Err(Failure::NotSent(_)) if self.backend.has_other_replica(client.pipeline, &session.address) => {
                Err(Failure::SessionLost)
            }
            result => result.map(|(response, _)| response),
        }
    }

    /// Sends a request, preferably to the replica at `address`, and waits for the response headers. An empty `address`
    /// allows any replica. Also returns the address that was used.
    ///
    /// An `Authorization` value without a scheme is sent as written. If it is rejected, it is sent as a bearer token,
    /// because early releases added that scheme to the values of `mcpServers` files.
    pub(crate) async fn send(
        &self,
        client: HttpClient<'_>,
        address: &str,
        outgoing: &Outgoing,
        timeout: Duration,
    ) -> Result<(Response<PermitBody>, String), Failure> {
        // `send(None)` uses the configured value as written.
        let send = |authorization| self.send_with(client, address, authorization, outgoing, timeout);
        let bearer = self.bare_token_as_bearer();
        let needs_bearer = &client.servers.needs_bearer;
        // Start with the bearer form if the server has needed it before.
        let is_bearer_first = bearer.is_some() && needs_bearer.get(&self.key).is_some();
        let result = send(if is_bearer_first { bearer.as_ref() } else { None }).await;
        let can_try_other_form = bearer.is_some() && matches!(result, Err(Failure::CredentialRejected));
        if !can_try_other_form {
            return result;
        }

        // Try the other form, and remember it if it works.
        let response = Box::pin(send(if is_bearer_first { None } else { bearer.as_ref() })).await?;
        if is_bearer_first {
            needs_bearer.remove(&self.key);
        } else {
            needs_bearer.insert(self.key.clone(), ());
        }
        Ok(response)
    }

    /// The token from the user's own sign-in, if the server gets one.
    pub(crate) fn grant_token(&self) -> Option<&str> {
        header_str(&self.headers, header::AUTHORIZATION)
            .filter(|_| self.grant.is_some())?
            .strip_prefix("Bearer ")
    }

    /// Returns `Bearer TOKEN` if the gateway's own `Authorization` value is a bare token, without a scheme.
    fn bare_token_as_bearer(&self) -> Option<HeaderValue> {
        if self.uses_client_token {
            return None;
        }
        let token = self.headers.get(header::AUTHORIZATION)?.as_bytes();
        if token.contains(&b' ') {
            return None;
        }
        let mut value = HeaderValue::try_from([b"Bearer ", token].concat()).ok()?;
        value.set_sensitive(true);
        Some(value)
    }

    /// Sends a request, with another `Authorization` value if one is given, and follows redirects.
    async fn send_with(
        &self,
        client: HttpClient<'_>,
        address: &str,
        authorization: Option<&HeaderValue>,
        outgoing: &Outgoing,
        timeout: Duration,
    ) -> Result<(Response<PermitBody>, String), Failure> {
        let mut headers = self.headers.clone();
        let mut address = address.to_owned();
        headers.extend(outgoing.headers.clone());
        if let Some(value) = authorization {
            headers.insert(header::AUTHORIZATION, value.clone());
        }
        headers.entry(header::USER_AGENT).or_insert(USER_AGENT);

        let path = outgoing.path.clone().or_else(|| client.servers.redirects.get(&self.key));
        let mut path = path.unwrap_or_else(|| self.path.clone());
        for _ in 0..MAX_ATTEMPTS {
            let full_path = self.with_api_key(path);
            let method = &outgoing.method;
            let body = &outgoing.body;
            let request = ToolRequest {
                address: &address,
                method,
                path: &full_path,
                headers: &headers,
                body,
                timeout,
                grant: self.grant.as_ref(),
            };
            let response;
            (response, address) = self.backend.send(client.pipeline, request).await?;
            if let Some(rejection) = self.rejection(&response) {
                return Err(rejection);
            } else if !response.status().is_redirection() {
                return Ok((response, address));
            }

            let location = header_str(response.headers(), header::LOCATION).unwrap_or_default();
            path = same_origin_path(location, &address).ok_or_else(|| {
                Failure::NotSent("it redirects to another host or port; configure that address".to_owned())
            })?;
            // Only a redirect that adds or removes a trailing slash is remembered. It is common, and a server that
            // changes its mind redirects back.
            if path.trim_end_matches('/') == self.path.trim_end_matches('/') {
                client.servers.redirects.insert(self.key.clone(), path.clone());
            }
        }
        Err(Failure::NotSent("too many redirects".to_owned()))
    }

    /// Appends the API key to a path, if it belongs in the query. A redirect's location may already have it.
    fn with_api_key(&self, path: String) -> String {
        match &self.query {
            Some(query) if !path.contains(query) => {
                let separator = if path.contains('?') { '&' } else { '?' };
                format!("{path}{separator}{query}")
            }
            Some(_) | None => path,
        }
    }

    /// The failure for a response that rejects the credential: 401 for a missing or invalid token, or 403 for missing
    /// scopes (MCP, "Authorization"). It is a challenge for the client only if the server got the client's own token. A
    /// 401 for the gateway's credential is `CredentialRejected`.
    fn rejection(&self, response: &Response<PermitBody>) -> Option<Failure> {
        if self.grant.is_some() && response.status() == StatusCode::FORBIDDEN {
            let Challenge { error, scope, .. } = Challenge::read(response.headers());
            let lacks_scope = error.as_deref() == Some("insufficient_scope");
            return lacks_scope.then(|| Failure::SignIn(SignInNeed::Scope(scope.unwrap_or_default())));
        }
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
}

impl From<ToolError> for Failure {
    fn from(error: ToolError) -> Self {
        match error {
            ToolError::NoEndpoint => Self::NoEndpoint,
            ToolError::NotSent(reason) => Self::NotSent(reason.to_owned()),
            ToolError::Interrupted(reason) => Self::Interrupted(reason.to_owned()),
            ToolError::Timeout(timeout) => Self::Timeout(timeout),
        }
    }
}

/// The path of a redirect, unless it leaves `address` and so would send the credentials elsewhere. The scheme is
/// ignored, because a server behind a TLS proxy often gets it wrong.
fn same_origin_path(location: &str, address: &str) -> Option<String> {
    if location.starts_with("//") {
        return None;
    }
    let uri: Uri = location.parse().ok()?;
    let bare = |address: &str| address.trim_end_matches(":80").trim_end_matches(":443").to_ascii_lowercase();
    let is_same = uri.authority().is_none_or(|other| bare(other.as_str()) == bare(address));
    if is_same { uri.path_and_query().map(PathAndQuery::to_string) } else { None }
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
