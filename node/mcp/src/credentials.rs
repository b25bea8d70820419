//! The credentials that a server receives for a client, and the client's *principal*: a hash of everything by which
//! that server can tell clients apart. Sessions, connections and cached lists belong to a principal.
//!
//! The client's own credentials are not forwarded by default. A server receives only MCP and trace headers, the headers
//! that the route lists, and the gateway's credential.
//!
//! Throughout this file, `index` is the server's position in the route. A route's key that is `only_if_absent` is a
//! fallback: a client may send its own key in the same header.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tollgate_crds::{McpKey, McpKeyLocation, McpTransport, TokenExchange, UserSignIn};
use tollgate_oauth::User;
use tollgate_pipeline::GrantBinding;

use super::context::McpContext;
use super::session::hash;
use super::transport::{Failure, Target};

/// A token is treated as expired this long before its real expiry.
const TOKEN_EXPIRY_MARGIN: Duration = Duration::from_secs(30);
/// Trace headers that are forwarded (W3C Trace Context and Baggage).
const TRACE_HEADERS: [&str; 3] = ["traceparent", "tracestate", "baggage"];
/// Other headers that differ between the requests of one user, so they say nothing about the principal.
const REQUEST_ID_HEADERS: [&str; 7] = [
    "x-request-id",
    "x-correlation-id",
    "x-trace-id",
    "x-amzn-trace-id",
    "x-cloud-trace-context",
    "sentry-trace",
    "b3",
];

impl McpContext {
    /// Identifies the client as one server can tell it apart: by route, consumer, token subject and forwarded headers.
    pub(super) fn principal(&self, index: usize) -> String {
        let route = &self.route.name;
        let claims = &self.caller.claims;
        let claim = |name: &str| claims[name].as_str().unwrap_or_default();
        let server = &self.route.servers[index].name;
        let names = [
            &*route.namespace,
            &route.name,
            server,
            &self.caller.consumer.owner(),
            claim("iss"),
            claim("sub"),
        ];
        let headers = self.forwarded_headers(index).filter(|(name, _)| {
            let name = name.as_str();
            !TRACE_HEADERS.contains(&name)
                && !REQUEST_ID_HEADERS.contains(&name)
                && !name.starts_with("x-b3-")
        });
        let headers = headers.flat_map(|(name, value)| [name.as_str().as_bytes(), value.as_bytes()]);
        // An edit can give a Consumer another user.
        let user = self.user.as_ref().filter(|_| self.route.servers[index].user_sign_in.is_some());
        hash(names.into_iter().chain(user.map(User::name)).map(str::as_bytes).chain(headers))
    }

    /// Whether a server's results may differ between clients.
    pub(super) fn is_per_user(&self, index: usize) -> bool {
        let server = &self.route.servers[index];
        self.caller.consumer.authenticated().is_some()
            || self.route.authorization.is_some()
            || self.route.selector.is_some()
            || !server.forward_headers.is_empty()
            || server.key.as_ref().is_some_and(|key| key.only_if_absent)
    }

    /// The client's headers that the server receives, under the server's names.
    fn forwarded_headers(&self, index: usize) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
        let server = &self.route.servers[index];
        // Three kinds are forwarded: headers that were filled from JWT claims, the client's own key, and the headers
        // that the route lists. Only the last can be renamed.
        let issuers = self.route.rules[index].access.iter().filter_map(|access| access.jwt.as_ref());
        let claims =
            issuers.flat_map(|jwt| &jwt.issuers).flat_map(|issuer| &issuer.claims).map(|claim| &claim.header);
        let own_key = server.key.as_ref().filter(|key| key.only_if_absent).and_then(key_header);
        let renamed = server.forward_headers.iter().map(|(name, upstream_name)| (name, upstream_name));
        let names = claims.chain(own_key).map(|name| (name, name)).chain(renamed);
        // A stdio server receives no headers.
        let is_http = server.transport != McpTransport::Stdio;
        let names = names.filter(move |_| is_http);
        names.filter_map(|(name, upstream_name)| Some((upstream_name, self.head.headers.get(name)?)))
    }

    /// Identifies a server in this node's caches, independent of the route.
    pub(super) fn server_key(&self, index: usize) -> String {
        format!("{}{}", self.route.rules[index].candidates[0].backend.name, self.route.servers[index].path)
    }

    /// The server's address, with the credentials for this client. `rejected` is a user's token that the server has just
    /// refused.
    pub(super) async fn target(&self, index: usize, rejected: Option<&str>) -> Result<Target, Failure> {
        let server = &self.route.servers[index];
        let mut headers = HeaderMap::new();
        let mut query = None;
        for name in TRACE_HEADERS {
            for value in self.head.headers.get_all(name) {
                headers.append(name, value.clone());
            }
        }
        for (name, value) in
            self.forwarded_headers(index).chain(server.headers.iter().map(|(name, value)| (name, value)))
        {
            headers.insert(name, value.clone());
        }

        if let Some(key) = &server.key
            && !is_overridden(key, &headers)
        {
            let encode = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
            let value = key.value.expose();
            match &key.location {
                McpKeyLocation::Bearer => {
                    set_secret(&mut headers, &header::AUTHORIZATION, &format!("Bearer {value}"))?;
                }
                McpKeyLocation::Header(name) => set_secret(&mut headers, name, value)?,
                McpKeyLocation::Query(name) => query = Some(format!("{}={}", encode(name), encode(value))),
            }
        }

        if let Some(exchange) = &server.exchange {
            let token = Box::pin(self.exchange_token(&server.name, exchange)).await?;
            set_secret(&mut headers, &header::AUTHORIZATION, &format!("Bearer {token}"))?;
        }
        if let Some(sign_in) = &server.user_sign_in {
            let token = Box::pin(self.user_token(sign_in, rejected)).await?;
            set_secret(&mut headers, &header::AUTHORIZATION, &format!("Bearer {}", token.expose()))?;
        }
        let binding =
            |sign_in: &UserSignIn| GrantBinding { address: sign_in.address.clone(), revision: self.revision };
        Ok(Target {
            key: self.server_key(index),
            server: server.name.clone(),
            backend: self.servers.get(index),
            transport: server.transport,
            path: server.path.clone(),
            query,
            headers,
            uses_client_token: self.uses_client_token(index),
            grant: server.user_sign_in.as_deref().map(binding),
        })
    }

    /// Whether a server authenticates the client by the client's own `Authorization` header. Only then can the client
    /// react to the server's 401 by signing in.
    pub(super) fn uses_client_token(&self, index: usize) -> bool {
        let server = &self.route.servers[index];
        let backend = &self.route.rules[index].candidates[0].backend;
        let has_token = self.head.headers.contains_key(header::AUTHORIZATION);
        // If the client sent the header but it is gone, the gateway's own authentication has consumed it.
        let is_consumed = !has_token && self.caller.sent_authorization();
        // A token exchange, a user's sign-in or an AWS signature replaces the client's token.
        if is_consumed || server.exchange.is_some() || server.user_sign_in.is_some() || backend.aws.is_some()
        {
            return false;
        }

        // The name under which the server gets the header, if the route forwards it.
        let forwarded = server.forward_headers.iter().find(|(name, _)| name == header::AUTHORIZATION);
        let forwarded_as = forwarded.map(|(_, upstream_name)| upstream_name);
        let upstream_name = forwarded_as.cloned().unwrap_or(header::AUTHORIZATION);
        let is_overwritten = server.headers.iter().any(|(fixed, _)| *fixed == upstream_name);
        if is_overwritten {
            return false;
        }

        match &server.key {
            // The route's key is only a fallback for the client's token.
            Some(key) if key.only_if_absent && key_header(key) == Some(&header::AUTHORIZATION) => has_token,
            // The route's key must not overwrite the forwarded token.
            Some(key) => forwarded_as.is_some_and(|name| key_header(key) != Some(name)),
            None => forwarded_as.is_some(),
        }
    }

    /// Exchanges the user's token for an access token to a server (RFC 8693), and caches the result.
    async fn exchange_token(&self, server: &str, exchange: &TokenExchange) -> Result<String, Failure> {
        let tokens = &self.gateway.mcp.tokens;
        let key = self.token_key(exchange);
        if let Some(token) = tokens.get(&key) {
            return Ok(token);
        }
        let exchanged = tollgate_pipeline::exchange_token(exchange, &self.caller.token).await;
        let (token, lifetime) = exchanged.map_err(|error| {
            tracing::warn!(%server, %error, "OAuth token exchange failed");
            Failure::NotSent("OAuth token exchange failed".to_owned())
        })?;
        tokens.insert_for(key, token.clone(), lifetime.saturating_sub(TOKEN_EXPIRY_MARGIN));
        Ok(token)
    }

    /// Forgets the exchanged token after the server has rejected it. Returns `false` if the server uses none.
    pub(super) fn forget_token(&self, index: usize) -> bool {
        let Some(exchange) = &self.route.servers[index].exchange else { return false };
        self.gateway.mcp.tokens.remove(&self.token_key(exchange));
        true
    }

    /// The cache key of an exchanged token: a hash of the exchange's settings and the user's token.
    fn token_key(&self, TokenExchange { endpoint, client, fields, .. }: &TokenExchange) -> String {
        let client = client.as_ref().map_or("", |(id, _)| id);
        hash([endpoint, client, &format!("{fields:?}"), &self.caller.token])
    }
}

/// Whether the route's key is only a fallback, and the client has sent its own key in the same header.
fn is_overridden(key: &McpKey, headers: &HeaderMap) -> bool {
    key.only_if_absent && key_header(key).is_some_and(|name| headers.contains_key(name))
}

/// The header that carries a server's API key. `None` if the key is in the query.
fn key_header(key: &McpKey) -> Option<&HeaderName> {
    static AUTHORIZATION: HeaderName = header::AUTHORIZATION;
    match &key.location {
        McpKeyLocation::Bearer => Some(&AUTHORIZATION),
        McpKeyLocation::Header(name) => Some(name),
        McpKeyLocation::Query(_) => None,
    }
}

fn set_secret(headers: &mut HeaderMap, name: &HeaderName, text: &str) -> Result<(), Failure> {
    let invalid = |_| Failure::NotSent("its credential is not a valid header value".to_owned());
    let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(invalid)?;
    value.set_sensitive(true);
    headers.insert(name, value);
    Ok(())
}
