//! The settings for validating client certificates (mTLS). They exist in two forms: the `Frontend*` types belong to a
//! Gateway (Gateway API), and [`ClientValidationSpec`] belongs to a ClientTrafficPolicy (Envoy Gateway).

use schemars::JsonSchema;
use serde::Deserialize;

use super::reference::SecretReference;

/// TLS settings for the clients of a Gateway's HTTPS listeners.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct FrontendTls {
    /// The settings for all ports that have none of their own.
    pub(crate) default: FrontendSettings,
    /// The settings of single ports. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["port"]))]
    pub(crate) per_port: Vec<PortSettings>,
}

/// The TLS settings of one port.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PortSettings {
    /// The port.
    pub(crate) port: u16,
    /// Its settings.
    pub(crate) tls: FrontendSettings,
}

/// TLS settings for clients.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct FrontendSettings {
    /// How client certificates are validated. If not set, clients are not asked for one.
    pub(crate) validation: Option<FrontendValidation>,
}

/// How a Gateway validates client certificates.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct FrontendValidation {
    /// ConfigMaps or Secrets with CA certificates under the key `ca.crt`. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) ca_certificate_refs: Vec<SecretReference>,
    /// Defaults to AllowValidOnly.
    pub(crate) mode: Option<FrontendMode>,
}

/// Whether a Gateway accepts clients without a valid certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum FrontendMode {
    /// It does not.
    AllowValidOnly,
    /// It does.
    AllowInsecureFallback,
}

/// How a ClientTrafficPolicy validates client certificates.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ClientValidationSpec {
    /// The same as the mode VerifyIfGiven.
    #[serde(default)]
    pub(crate) optional: bool,
    /// Defaults to RequireAndVerify.
    pub(crate) mode: Option<ValidationMode>,
    /// ConfigMaps or Secrets with CA certificates under the key `ca.crt`. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) ca_certificate_refs: Vec<SecretReference>,
    /// The allowed public keys, as SHA-256 hashes in Base64.
    #[serde(default)]
    pub(crate) spki_hashes: Vec<String>,
    /// The allowed certificates, as SHA-256 hashes in hex.
    #[serde(default)]
    pub(crate) certificate_hashes: Vec<String>,
    /// A certificate must have one of these names.
    pub(crate) subject_alt_names: Option<AltNamesSpec>,
    /// Certificate revocation lists.
    pub(crate) crl: Option<CrlSpec>,
}

/// Whether a client needs a certificate, and whether that must be valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ValidationMode {
    /// Neither.
    Request,
    /// It needs any certificate.
    RequireAny,
    /// It needs none, but one that it sends must be valid.
    VerifyIfGiven,
    /// Both.
    RequireAndVerify,
}

/// Subject alternative names. Other kinds of name are not supported.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AltNamesSpec {
    /// DNS names.
    #[serde(default)]
    pub(crate) dns_names: Vec<StringMatch>,
    /// URIs.
    #[serde(default)]
    pub(crate) uris: Vec<StringMatch>,
}

/// A condition on a text.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct StringMatch {
    /// Defaults to Exact.
    #[serde(rename = "type")]
    pub(crate) match_type: Option<StringMatchType>,
    /// The text or the regular expression.
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) value: String,
}

/// How a text is matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum StringMatchType {
    /// The whole text.
    Exact,
    /// Its start.
    Prefix,
    /// Its end.
    Suffix,
    /// A regular expression for the whole text.
    RegularExpression,
}

/// Certificate revocation lists.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CrlSpec {
    /// ConfigMaps or Secrets with the lists under the key `ca.crl`. From 1 to 8.
    #[schemars(length(min = 1, max = 8))]
    pub(crate) refs: Vec<SecretReference>,
    /// If true, intermediate CAs are not looked up.
    #[serde(default)]
    pub(crate) only_verify_leaf_certificate: bool,
}
