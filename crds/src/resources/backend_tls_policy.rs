//! BackendTLSPolicy (Gateway API): how the gateway verifies an upstream's certificate.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::LocalReference;
use super::text::{Group, Hostname, KindName, ObjectName, PreciseHostname, SectionName};
use super::{GATEWAY_GROUP, Resource};

/// TLS settings for connections from the gateway to backends.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BackendTlsPolicySpec {
    /// The Backends or Services that the policy applies to, in the same namespace. From 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) target_refs: Vec<TlsTarget>,
    /// How the upstream's certificate is verified.
    pub(crate) validation: Validation,
    /// Implementation-specific options. Only `tollgate.dev/alpn` is supported.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 16))]
    pub(crate) options: BTreeMap<String, String>,
}

/// A target of a BackendTLSPolicy.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct TlsTarget {
    /// Group of the target.
    pub(crate) group: Group,
    /// Kind of the target.
    pub(crate) kind: KindName,
    /// Name of the target.
    pub(crate) name: ObjectName,
    /// Restricts the policy to one section of the target. Defaults to all sections.
    pub(crate) section_name: Option<SectionName>,
}

/// How an upstream's certificate is verified.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "(has(self.caCertificateRefs) && self.caCertificateRefs.size() > 0) != (has(self.wellKnownCACertificates) && self.wellKnownCACertificates != '')",
    "message": "must have exactly one of caCertificateRefs, wellKnownCACertificates",
}]))]
pub(crate) struct Validation {
    /// ConfigMaps or Secrets that hold trusted CA certificates under the key ca.crt. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) ca_certificate_refs: Vec<LocalReference>,
    /// Trusts the system's CA certificates. Mutually exclusive with `caCertificateRefs`.
    #[serde(rename = "wellKnownCACertificates")]
    pub(crate) well_known_ca_certificates: Option<WellKnownCaCertificates>,
    /// The server name to send (SNI). The certificate must match it unless `subjectAltNames` is set.
    pub(crate) hostname: PreciseHostname,
    /// The certificate must contain at least one of these subject alternative names. At most 5.
    #[serde(default)]
    #[schemars(length(max = 5))]
    pub(crate) subject_alt_names: Vec<AltName>,
}

/// The predefined sets of CA certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum WellKnownCaCertificates {
    /// The system's trust store.
    System,
}

/// A subject alternative name.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.type == 'Hostname' ? (has(self.hostname) && !has(self.uri)) : (has(self.uri) && !has(self.hostname))",
    "message": "type Hostname requires only hostname, and type URI requires only uri",
}]))]
pub(crate) struct AltName {
    /// The type of the name. Only Hostname is supported.
    #[serde(rename = "type")]
    #[expect(dead_code, reason = "a schema rule validates it against the other fields")]
    pub(crate) name_type: AltNameType,
    /// The DNS name, for type Hostname.
    pub(crate) hostname: Option<Hostname>,
    /// The URI, for type URI.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) uri: Option<String>,
}

/// The type of a subject alternative name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum AltNameType {
    /// A DNS name.
    Hostname,
    /// A URI.
    #[serde(rename = "URI")]
    Uri,
}

pub(super) fn definition() -> Definition {
    definition_of_spec(
        "BackendTLSPolicy",
        GATEWAY_GROUP,
        &["v1", "v1alpha3", "v1beta1"],
        Resource::BackendTlsPolicy,
    )
}
