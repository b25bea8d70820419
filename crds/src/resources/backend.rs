//! Backend (Envoy Gateway): the addresses of an upstream.

use schemars::JsonSchema;
use serde::Deserialize;

use super::backend_tls_policy::WellKnownCaCertificates;
use super::definition::{Definition, definition_of_spec};
use super::reference::{LocalReference, SecretReference};
use super::text::{PreciseHostname, Untyped};
use super::{ENVOY_GROUP, Resource};

/// The addresses of an upstream.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.type != 'DynamicResolver' || !has(self.endpoints)",
    "message": "endpoints must not be set when type is DynamicResolver",
}]))]
pub struct BackendSpec {
    /// The source of the addresses. Only Endpoints, the default, is supported.
    #[serde(default, rename = "type")]
    pub(crate) backend_type: BackendType,
    /// The upstream's addresses. From 1 to 64 entries.
    #[schemars(length(min = 1, max = 64))]
    #[serde(default)]
    pub(crate) endpoints: Option<Vec<BackendEndpoint>>,
    /// Application protocols of the upstream. Only `gateway.envoyproxy.io/h2c` and `kubernetes.io/h2c` are supported.
    #[serde(default)]
    pub(crate) app_protocols: Vec<String>,
    /// If true, the backend's default priority is 1, so that it is used only when the others fail.
    pub(crate) fallback: Option<bool>,
    /// TLS settings for connections to the upstream.
    pub(crate) tls: Option<BackendTls>,
}

/// The source of a Backend's addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum BackendType {
    /// The addresses are listed in `endpoints`.
    #[default]
    Endpoints,
    /// The address is resolved from each request's host. Not supported.
    DynamicResolver,
}

/// An upstream address. Exactly one of `fqdn`, `ip` and `unix` must be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "(has(self.fqdn) && !has(self.ip) && !has(self.unix)) || (!has(self.fqdn) && has(self.ip) && !has(self.unix)) || (!has(self.fqdn) && !has(self.ip) && has(self.unix))",
    "message": "must have exactly one of fqdn, ip, unix",
}]))]
pub(crate) struct BackendEndpoint {
    /// A DNS name and port.
    pub(crate) fqdn: Option<FqdnEndpoint>,
    /// An IP address and port.
    pub(crate) ip: Option<IpEndpoint>,
    /// A Unix domain socket.
    pub(crate) unix: Option<UnixEndpoint>,
    /// The zone of the endpoint.
    pub(crate) zone: Option<String>,
    /// Hostname for active health checks. Not supported.
    pub(crate) hostname: Option<String>,
}

/// A DNS name and port.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct FqdnEndpoint {
    /// The DNS name to resolve.
    pub(crate) hostname: PreciseHostname,
    /// The TCP port.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: u16,
}

/// An IP address and port.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct IpEndpoint {
    /// The IPv4 or IPv6 address.
    #[schemars(length(min = 2, max = 45), regex(pattern = r"^[0-9a-fA-F:.]+$"))]
    pub(crate) address: String,
    /// The TCP port.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: u16,
}

/// A Unix domain socket.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct UnixEndpoint {
    /// Path of the socket. At most 107 bytes: the system allows 108, including the terminating NUL.
    #[schemars(length(min = 1, max = 107))]
    pub(crate) path: String,
}

/// TLS settings of a Backend.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!(has(self.caCertificateRefs) && has(self.wellKnownCACertificates))",
        "message": "caCertificateRefs and wellKnownCACertificates are mutually exclusive",
    },
    {
        "rule": "!(has(self.insecureSkipVerify) && self.insecureSkipVerify && (has(self.caCertificateRefs) || has(self.wellKnownCACertificates)))",
        "message": "insecureSkipVerify cannot be combined with CA certificates",
    },
]))]
pub(crate) struct BackendTls {
    /// ConfigMaps or Secrets that hold trusted CA certificates under the key ca.crt. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) ca_certificate_refs: Option<Vec<LocalReference>>,
    /// Trusts the system's CA certificates. This is the default if `caCertificateRefs` is not set.
    #[serde(rename = "wellKnownCACertificates")]
    pub(crate) well_known_ca_certificates: Option<WellKnownCaCertificates>,
    /// If true, the upstream's certificate is not verified.
    pub(crate) insecure_skip_verify: Option<bool>,
    /// The server name to send (SNI) and to verify. Defaults to the endpoint's name.
    pub(crate) sni: Option<PreciseHostname>,
    /// The client certificate for mTLS. Not supported.
    pub(crate) client_certificate_ref: Option<SecretReference>,
    /// The min TLS version. Not supported.
    pub(crate) min_version: Option<String>,
    /// The max TLS version. Not supported.
    pub(crate) max_version: Option<String>,
    /// Cipher suites. Not supported.
    pub(crate) ciphers: Option<Untyped>,
    /// Key exchange groups. Not supported.
    pub(crate) ecdh_curves: Option<Untyped>,
    /// Signature algorithms. Not supported.
    pub(crate) signature_algorithms: Option<Untyped>,
    /// The protocols to offer with ALPN: `http/1.1` and, optionally, `h2`. Defaults to both.
    pub(crate) alpn_protocols: Option<Vec<String>>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("Backend", ENVOY_GROUP, &["v1alpha1"], Resource::Backend)
}
