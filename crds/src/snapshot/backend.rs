//! A compiled backend: its addresses, TLS settings, API and credentials.

use std::fmt;

use http::HeaderName;
use tollgate_api_types::endpoint::Schema;
use tollgate_api_types::terms::TermValue;

use super::ResourceName;
use super::clouds::{Aws, AzureApp, Google};
use super::egress::Egress;

/// An AIServiceBackend with all references resolved.
#[derive(Debug, PartialEq)]
pub struct Backend {
    /// The AIServiceBackend's name.
    pub name: ResourceName,
    /// The labels of the AIServiceBackend, and of the Backend or InferencePool that lists its addresses.
    pub labels: std::collections::BTreeMap<String, String>,
    /// The upstream's API.
    pub schema: Schema,
    /// The API version, such as `api-version`, if the API has one.
    pub version: Option<String>,
    /// Overrides the API's default path prefix.
    pub prefix: Option<String>,
    /// The upstream's addresses. Empty only while a Service has no ready endpoint.
    pub endpoints: Vec<Endpoint>,
    /// Where each endpoint runs, in the same order. May be shorter than `endpoints` if localities are unknown.
    pub localities: Vec<super::Locality>,
    /// The TLS settings. `None` means plaintext.
    pub tls: Option<UpstreamTls>,
    /// Use HTTP/2 without negotiation (h2c prior knowledge, or only `h2` in ALPN).
    pub h2: bool,
    /// Whether the upstream must get the client's `Host` header. Only HTTP/1.1 can send a host that differs from the
    /// address that is connected to.
    pub needs_client_host: bool,
    /// The API keys with which the gateway authenticates.
    pub credential: Option<Credential>,
    /// The Google Cloud project and identity, for a Google Cloud backend.
    pub google: Option<Google>,
    /// The request signing settings, for an AWS backend.
    pub aws: Option<Aws>,
    /// The Entra application, for an Azure backend that requires Entra tokens.
    pub azure: Option<AzureApp>,
    /// The source of OpenAI access tokens.
    pub openai: Option<super::OpenAiFederation>,
    /// How an endpoint is selected for a request.
    pub load_balancing: LoadBalancing,
    /// Lets a client supply its own upstream credential.
    pub credential_override: Option<CredentialOverride>,
    /// Whether the upstream is reached directly or through a proxy.
    pub egress: Egress,
    /// Filters for the client's `anthropic-beta` flags. A flag is forwarded only if all filters allow it.
    pub beta_filters: Vec<BetaFilter>,
    /// Whether requests use Chat Completions even if the upstream has the Responses API.
    pub is_chat_only: bool,
    /// Whether the gateway adds markers for Claude's prompt cache.
    pub cache_markers: CacheMarkers,
    /// The preset (built-in settings for a known provider) that the backend selects, by name or by its host.
    pub preset: Option<&'static str>,
    /// What the upstream does with a running request after a disconnect, if the preset says so.
    pub on_disconnect: Option<crate::catalog::OnDisconnect>,
    /// The region whose prices apply, as the operator states it.
    pub price_region: crate::catalog::PriceRegion,
}

impl Backend {
    /// Whether the configuration gives the backend a credential or an identity.
    pub const fn has_credential(&self) -> bool {
        let has_account = self.google.is_some() || self.azure.is_some() || self.openai.is_some();
        self.credential.is_some() || self.aws.is_some() || has_account
    }

    /// The price tier for the place where the backend processes data. It is `regional` at a regional endpoint of Vertex
    /// AI, and otherwise the tier of `price_region`, which is empty for global processing.
    pub fn pricing_location(&self) -> TermValue {
        let is_regional = self.google.as_ref().is_some_and(|google| google.region != "global");
        TermValue::new(if is_regional { "regional" } else { self.price_region.tier() })
    }

    /// A warning, if the service of the backend's preset has closed.
    pub fn closed_preset_warning(&self) -> Option<String> {
        let Endpoint::Host { host, .. } = self.endpoints.first()? else { return None };
        let provider = crate::providers::at_host(host)?;
        let day = provider.closed_on()?;
        Some(format!("the backend {} uses {}, whose service closed on {day}", self.name, provider.name()))
    }

    /// The backend's path for an operation, given the one that its API usually has. Perplexity serves only Sonar's chat
    /// without `/v1` (perplexityai 0.46).
    pub fn operation_path(&self, path: String) -> String {
        let lacks_version = self.preset == Some("perplexity")
            && self.prefix.as_deref().is_some_and(|prefix| prefix.trim_matches('/').is_empty());
        if lacks_version && path != "/chat/completions" { format!("/v1{path}") } else { path }
    }

    /// Whether the backend is Gemini on Vertex AI, in a project or in express mode. Express mode uses an API key
    /// instead of a project, and is recognized by its path prefix.
    pub(crate) fn is_vertex(&self) -> bool {
        let is_express = || self.prefix.as_deref().is_some_and(|prefix| prefix.contains("publishers/"));
        self.schema == Schema::GcpVertexAi && (self.google.is_some() || is_express())
    }
}

/// When the gateway adds markers for Claude's prompt cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CacheMarkers {
    /// Where a translated request would otherwise lose its caching.
    #[default]
    Auto,
    /// Never.
    Never,
}

/// A filter for `anthropic-beta` flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BetaFilter {
    /// Allows only these flags.
    Allow(Vec<String>),
    /// Allows all flags except these.
    Deny(Vec<String>),
}

impl BetaFilter {
    /// Whether the filter allows `flag`.
    pub fn allows(&self, flag: &str) -> bool {
        match self {
            Self::Allow(flags) => flags.iter().any(|listed| listed == flag),
            Self::Deny(flags) => !flags.iter().any(|listed| listed == flag),
        }
    }
}

/// An upstream address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Endpoint {
    /// A name to resolve, or an IP address.
    Host {
        /// DNS name, IPv4 or IPv6 address (without brackets).
        host: String,
        /// TCP port.
        port: u16,
    },
    /// A Unix domain socket.
    Unix {
        /// The socket's path.
        path: String,
    },
}

/// How an endpoint is selected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum LoadBalancing {
    /// Among the listed endpoints, as the rule's `Balancing` says.
    #[default]
    RoundRobin,
    /// By load, with a preference for an endpoint that has already seen the prompt's prefix.
    ByLoad,
    /// An external endpoint picker decides.
    External(Picker),
}

/// An endpoint picker: a service that implements Envoy's external processing protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Picker {
    /// The picker's addresses.
    pub endpoints: Vec<Endpoint>,
    /// How the picker's certificate is verified. If `None`, the picker may use a self-signed certificate or plaintext.
    pub tls: Option<UpstreamTls>,
    /// The behavior when the picker does not respond.
    pub failure_mode: PickerFailureMode,
}

/// The behavior when an endpoint picker does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PickerFailureMode {
    /// Requests are refused.
    FailClose,
    /// The gateway selects an endpoint by load.
    FailOpen,
}

/// The TLS settings for connections to an upstream.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UpstreamTls {
    /// The name for SNI and certificate verification. Defaults to the endpoint's host.
    pub server_name: Option<String>,
    /// The trusted CAs.
    pub roots: Roots,
    /// The certificate must contain one of these names. If empty, it must match `server_name`.
    pub alt_names: Vec<String>,
    /// Skips certificate verification. Set only by explicit configuration.
    pub skip_verify: bool,
    /// Whether HTTP/2 is offered with ALPN.
    pub offers_h2: bool,
}

/// Trusted certificate authorities.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Roots {
    /// The system's trust store.
    System,
    /// CA certificates in PEM format.
    Pem(String),
}

/// The API keys with which the gateway authenticates to an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    /// Determines the header that carries the key.
    pub kind: CredentialKind,
    /// The keys, which are used in turn. Never empty.
    pub keys: Vec<ApiKey>,
}

/// One of a backend's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKey {
    /// The key's number for display: 1, or the suffix after `apiKey-` in its Secret.
    pub number: u32,
    /// The key itself.
    pub secret: Sensitive,
}

/// How an API key is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CredentialKind {
    /// `Authorization: Bearer …`
    ApiKey,
    /// `api-key: …`
    AzureApiKey,
    /// `x-api-key: …`
    AnthropicApiKey,
}

/// An upstream credential that the client supplies. Its header is never forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialOverride {
    /// The header that carries the credential. For AWS keys, the common prefix of the header names.
    pub header: HeaderName,
    /// If true, a request without its own credential uses the configured credential. If false, it gets a 401.
    pub fall_back: bool,
}

/// A secret string. `Debug` and `Display` redact it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Sensitive(String);

impl Sensitive {
    /// Wraps a secret string.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the secret, for the code that sends it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

impl fmt::Display for Sensitive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::Host { host, port } => write!(f, "{host}:{port}"),
            Self::Unix { path } => write!(f, "unix:{path}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let key = ApiKey { number: 1, secret: Sensitive::new("sk-1") };
        assert_eq!(format!("{key:?} {}", key.secret).find("sk-1"), None);
        assert_eq!(key.secret.expose(), "sk-1");
    }
}
