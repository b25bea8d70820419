//! A compiled MCPRoute: its MCP (Model Context Protocol) servers, their credentials, and the authorization rules.

pub(super) mod permission;

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use regex::Regex;
use serde::{Deserialize, Serialize};

use super::{Backend, Jwks, ResourceName, Rule, Sensitive};

pub use permission::{McpCaller, McpOperation, Permissions, Verdict};
pub(crate) use permission::{McpClaim, McpCondition, McpRule, McpTool};

/// An HTTP endpoint of an MCPRoute.
#[derive(Debug)]
pub enum McpEndpoint {
    /// The MCP endpoint itself.
    Servers(Arc<McpRoute>),
    /// The protected resource metadata, as JSON (RFC 9728).
    ResourceMetadata(String),
    /// The authorization server's metadata (RFC 8414). The `Jwks` value holds the URLs to fetch it from.
    IssuerMetadata(Jwks),
}

/// One MCPRoute.
#[derive(Debug)]
pub struct McpRoute {
    /// The resource's name.
    pub name: ResourceName,
    /// The HTTP path of the MCP endpoint for clients.
    pub path: String,
    /// The servers, in configuration order.
    pub servers: Vec<McpServer>,
    /// One rule for each server, which identifies it to budgets, prices and the ledger.
    pub rules: Vec<Arc<Rule>>,
    /// Selects the servers that are visible to a client. If `None`, all are.
    pub selector: Option<Arc<Permissions>>,
    /// The authorization rules. If `None`, all requests are allowed.
    pub authorization: Option<Arc<Permissions>>,
    /// The path of the protected resource metadata, relative to the request's host.
    pub resource_metadata: Option<String>,
    /// The route's OAuth settings name no audience and no resource, so a token's audience must be the request's URL.
    pub audience_is_url: bool,
    /// Scopes that a token may need.
    pub scopes: Vec<String>,
}

impl McpRoute {
    /// Whether each user signs in to one of the servers.
    pub fn has_user_sign_in(&self) -> bool {
        self.servers.iter().any(|server| server.user_sign_in.is_some())
    }
}

/// An MCP server.
#[derive(Debug)]
pub struct McpServer {
    /// The server's name, which is also the prefix of its tool names.
    pub name: String,
    /// The HTTP path of the server's MCP endpoint.
    pub path: String,
    /// How messages reach the server.
    pub transport: McpTransport,
    /// Headers that every request to the server carries.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether tool and prompt names are prefixed with the server's name.
    pub is_prefixed: bool,
    /// Selects the tools to expose.
    pub tools: NameFilter,
    /// Selects the prompts to expose.
    pub prompts: NameFilter,
    /// The API key with which the gateway authenticates.
    pub key: Option<McpKey>,
    /// Exchanges a user's token for one that the server accepts.
    pub exchange: Option<TokenExchange>,
    /// Set if each user signs in to the server.
    pub user_sign_in: Option<Arc<UserSignIn>>,
    /// The client headers to forward, as pairs of client-side and server-side name.
    pub forward_headers: Vec<(HeaderName, HeaderName)>,
}

/// The Backend annotation that selects the transport of an MCP server: `sse` or `stdio`.
pub const MCP_TRANSPORT_ANNOTATION: &str = "tollgate.dev/mcp-transport";
/// The Backend annotation that names a Secret whose keys and values are sent to an MCP server as headers.
pub const MCP_HEADERS_ANNOTATION: &str = "tollgate.dev/mcp-headers";

/// An MCP transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum McpTransport {
    /// Streamable HTTP. If the server rejects it, the legacy transport is tried.
    Http,
    /// The legacy HTTP+SSE transport (MCP 2024-11-05).
    Sse,
    /// A child process. Its command is in a node's `mcpServers` file, under the server's name.
    Stdio,
}

/// The settings for OAuth token exchange (RFC 8693).
#[derive(Clone, Debug)]
pub struct TokenExchange {
    /// The token endpoint.
    pub endpoint: String,
    /// The gateway's client ID and secret for the token endpoint.
    pub client: Option<(String, Sensitive)>,
    /// The form fields of the exchange request, except for the tokens.
    pub fields: Vec<(&'static str, String)>,
    /// The actor token.
    pub actor: Option<Actor>,
    /// The max time to cache an exchanged token.
    pub cache_ttl: Option<Duration>,
}

/// An MCP server at which each user signs in with their own account.
#[derive(Clone, Debug)]
pub struct UserSignIn {
    /// The name of the server's Backend or Service.
    pub name: ResourceName,
    /// How the server is reached.
    pub backend: Arc<Backend>,
    /// The HTTP path of the server's MCP endpoint.
    pub path: String,
    /// Where users' tokens are sent: a Backend's URL, or a Service's name, port and path.
    pub address: String,
    /// The server's canonical URL.
    pub resource: String,
    /// Whether OAuth requests leave out the `resource` parameter.
    pub omits_resource: bool,
    /// The only authorization server to use. If `None`, the MCP server names one.
    pub issuer: Option<String>,
    /// A client that the operator has registered at `issuer`.
    pub client_id: Option<String>,
    /// That client's secret.
    pub client_secret: Option<Sensitive>,
    /// The scopes to request. If `None`, the MCP server names them.
    pub scopes: Option<Vec<String>>,
}

/// A token that identifies the party acting for a user.
#[derive(Clone, Debug)]
pub enum Actor {
    /// A static token.
    Token(Sensitive),
    /// A JWT that is signed for each exchange.
    Signed {
        /// `iss`
        issuer: String,
        /// `sub`
        subject: String,
        /// The signing key in PEM format, or an HMAC secret.
        key: Sensitive,
        /// The algorithm's name in RFC 7518.
        algorithm: String,
        /// The token's lifetime.
        lifetime: Duration,
    },
}

/// An API key and its location in the request.
#[derive(Debug)]
pub struct McpKey {
    /// The key.
    pub value: Sensitive,
    /// The key's location in the request.
    pub location: McpKeyLocation,
    /// If true, a key that the client sends in this location takes precedence.
    pub only_if_absent: bool,
}

/// The location of an API key in a request.
#[derive(Debug)]
pub enum McpKeyLocation {
    /// In `Authorization`, as a bearer token.
    Bearer,
    /// In this header, without a prefix.
    Header(HeaderName),
    /// In this query parameter.
    Query(String),
}

/// Selects names. Exclusions take precedence over inclusions.
#[derive(Debug, Default)]
pub struct NameFilter {
    pub(crate) include: Option<NameList>,
    pub(crate) exclude: Option<NameList>,
}

/// A list of exact names or regular expressions.
#[derive(Debug)]
pub(crate) enum NameList {
    Exact(Vec<String>),
    Patterns(Vec<Regex>),
}

impl NameFilter {
    /// Whether the filter allows `name`.
    pub fn allows(&self, name: &str) -> bool {
        let is_in = |names: &NameList| match names {
            NameList::Exact(entries) => entries.iter().any(|entry| entry == name),
            NameList::Patterns(entries) => entries.iter().any(|entry| entry.is_match(name)),
        };
        self.include.as_ref().is_none_or(is_in) && !self.exclude.as_ref().is_some_and(is_in)
    }

    /// Whether the filter allows every name.
    pub fn allows_all(&self) -> bool {
        self.include.is_none() && self.exclude.is_none()
    }

    /// Whether the allowed names are an explicit list.
    pub fn is_explicit_list(&self) -> bool {
        matches!(self.include, Some(NameList::Exact(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclude_overrides_include() {
        let exact =
            |names: &[&str]| Some(NameList::Exact(names.iter().map(|name| (*name).to_owned()).collect()));
        let pattern = |text: &str| Some(NameList::Patterns(vec![Regex::new(text).unwrap()]));
        #[rustfmt::skip]
        let rows = [
            (NameFilter { include: None,                      exclude: None },               [true, true]),
            (NameFilter { include: exact(&["read"]),          exclude: None },               [true, false]),
            (NameFilter { include: pattern("^(read|write)$"), exclude: exact(&["write"]) },  [true, false]),
            (NameFilter { include: None,                      exclude: pattern("^re") },     [false, true]),
        ];
        for (filter, want) in rows {
            assert_eq!(["read", "write"].map(|name| filter.allows(name)), want, "{filter:?}");
        }
    }
}
