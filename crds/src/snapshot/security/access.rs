//! The authentication that a SecurityPolicy requires: a JWT, an API key, or both. This module holds only the settings.
//! The gateway fetches the key sets and verifies the tokens.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use http::HeaderName;

use super::consumers::ConsumerTable;
use super::cors::Cors;
use super::ext_auth::ExtAuth;
use crate::snapshot::{AccessRules, Csrf};

/// The authentication requirements of a rule. Every configured check must pass.
#[derive(Clone, Debug)]
pub struct Access {
    /// The policy's name, as `namespace/name`.
    pub policy: String,
    /// The kinds and names of the resources whose settings it has, such as `SecurityPolicy default/office`.
    pub resources: Vec<String>,
    /// JWT authentication.
    pub jwt: Option<JwtAccess>,
    /// API key authentication.
    pub api_keys: Option<ApiKeyAccess>,
    /// External authorization.
    pub external: Option<Arc<ExtAuth>>,
    /// The CORS settings.
    pub cors: Option<Arc<Cors>>,
    /// The rules that allow or deny a request, after its token is verified.
    pub authorization: Option<Arc<AccessRules>>,
    /// The protection against cross-site request forgery.
    pub csrf: Option<Arc<Csrf>>,
}

impl Access {
    /// Adds each feature of `parent` that this policy does not set, as `mergeType` asks (Envoy Gateway 1.9,
    /// "SecurityPolicy", "Policy Merging").
    pub(crate) fn merged_with(self, parent: Self) -> Self {
        Self {
            policy: self.policy,
            resources: [self.resources, parent.resources].concat(),
            jwt: self.jwt.or(parent.jwt),
            api_keys: self.api_keys.or(parent.api_keys),
            external: self.external.or(parent.external),
            cors: self.cors.or(parent.cors),
            authorization: self.authorization.or(parent.authorization),
            csrf: self.csrf.or(parent.csrf),
        }
    }
}

/// JWT authentication settings.
#[derive(Clone, Debug)]
pub struct JwtAccess {
    /// The token must be valid for one of these issuers.
    pub issuers: Vec<Arc<Issuer>>,
    /// Allows requests without a token. An invalid token is always refused.
    pub optional: bool,
}

/// API key authentication settings.
#[derive(Clone, Debug)]
pub struct ApiKeyAccess {
    /// The policy's clients. Each is a consumer whose `user` is the client ID.
    pub clients: ConsumerTable,
    /// Where to look for the key. The first location that contains a key is used.
    pub sources: Vec<KeySource>,
    /// The header in which the client ID is sent to the upstream.
    pub client_header: Option<HeaderName>,
    /// Removes the key before the request is forwarded.
    pub sanitize: bool,
}

/// The location of an API key or token in a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// In a header, after a prefix.
    Header {
        /// The header's name.
        name: HeaderName,
        /// The prefix before the key, such as `Bearer `. It is stripped if present.
        prefix: Cow<'static, str>,
    },
    /// In a query parameter.
    Query(String),
    /// In a cookie.
    Cookie(String),
}

/// A JWT issuer and the settings for verifying its tokens.
#[derive(Debug, PartialEq, Eq)]
pub struct Issuer {
    /// The provider, as `namespace/policy/provider`.
    pub name: String,
    /// The required `iss` claim. If `None`, the issuer is not checked.
    pub issuer: Option<String>,
    /// The `aud` claim must contain one of these. If empty, the audience is not checked.
    pub audiences: Vec<String>,
    /// The keys that verify token signatures.
    pub jwks: Jwks,
    /// Claims to copy to headers, replacing the client's values.
    pub claims: Vec<ClaimHeader>,
    /// Where to look for the token.
    pub sources: Vec<KeySource>,
}

/// The source of a JSON Web Key Set (RFC 7517).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Jwks {
    /// Fetched from a URL, and fetched again when a token names an unknown key.
    Remote {
        /// An `https` or `http` URL.
        uri: String,
    },
    /// Discovered through the `jwks_uri` of the issuer's metadata (RFC 8414).
    Discovered {
        /// The metadata URLs to try, in order.
        metadata: Vec<String>,
    },
    /// The key set itself, as JSON with a `keys` list.
    Local(String),
}

/// Copies a claim to a request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimHeader {
    /// The header to set.
    pub header: HeaderName,
    /// The path to the claim, with one name for each nesting level.
    pub claim: Vec<String>,
}

/// All issuers, in policy order.
#[derive(Debug, Default)]
pub struct IssuerTable {
    all: Vec<Arc<Issuer>>,
    by_issuer: HashMap<String, Vec<Arc<Issuer>>>,
}

impl Issuer {
    /// The namespace of the resource that defines the issuer.
    pub fn namespace(&self) -> &str {
        self.name.split_once('/').map_or("", |(namespace, _)| namespace)
    }
}

impl IssuerTable {
    pub(crate) fn new(all: Vec<Arc<Issuer>>) -> Self {
        let mut by_issuer: HashMap<String, Vec<Arc<Issuer>>> = HashMap::new();
        for provider in &all {
            if let Some(name) = &provider.issuer {
                by_issuer.entry(name.clone()).or_default().push(Arc::clone(provider));
            }
        }
        Self { all, by_issuer }
    }

    /// Returns the issuers that are configured with this `iss` value.
    pub fn find(&self, issuer: &str) -> &[Arc<Issuer>] {
        self.by_issuer.get(issuer).map_or(&[], Vec::as_slice)
    }

    /// Returns all issuers, for example to fetch their key sets.
    pub fn all(&self) -> &[Arc<Issuer>] {
        &self.all
    }
}
