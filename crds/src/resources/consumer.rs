//! Consumer: a client and its credentials.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::{NameText, ObjectName, Pattern, Untyped};
use super::{Resource, TOLLGATE_GROUP};

/// A client of the gateway: its credentials, and its identity in budgets and in the ledger.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ConsumerSpec {
    /// The consumer's organization. At most 128 characters.
    pub(crate) organization: Option<NameText>,
    /// The consumer's team. At most 128 characters.
    pub(crate) team: Option<NameText>,
    /// The user that the consumer represents. At most 128 characters.
    pub(crate) user: Option<NameText>,
    /// Additional attributes that budgets can match or be split by. At most 32.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 32))]
    pub(crate) labels: BTreeMap<String, NameText>,
    /// If true, the gateway trusts the end user named in this consumer's requests (`user`, `safety_identifier`, or
    /// Anthropic's `metadata.user_id`), and budgets per endUser count each one separately. Otherwise the consumer
    /// itself counts as the end user.
    #[serde(default)]
    pub(crate) trusted_for_end_users: bool,
    /// The consumer's API keys. A key is valid until it is removed or its notAfter time is reached. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) api_keys: Vec<ApiKey>,
    /// Identifies the consumer by the issuer and subject of a JWT.
    pub(crate) jwt: Option<JwtSubject>,
    /// Identifies the consumer by a client certificate.
    pub(crate) certificate: Option<CertificateSubject>,
    /// Model names of this consumer, each with the model that it stands for. `limitedTo.models` must allow the alias or
    /// the model. At most 256.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 256))]
    pub(crate) model_aliases: BTreeMap<String, Pattern>,
    /// Restricts what the consumer may use, from where, and how much at once. `*` in a name matches any sequence of
    /// characters. Unrestricted by default.
    #[serde(default)]
    pub(crate) limited_to: LimitedTo,
    /// Makes this the same client as a deleted Consumer of this name, so that it owns that one's stored objects. The audit
    /// log has the value, in the entry of the deletion.
    #[schemars(regex(pattern = "^id-[0-9a-f]{16}$"))]
    pub(crate) identity: Option<Box<str>>,
}

/// Access restrictions. `*` in a name matches any sequence of characters. An unset field does not restrict.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LimitedTo {
    /// The allowed models. If empty, all are allowed. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) models: Vec<Pattern>,
    /// The allowed routes, as `namespace/name` or as names in the Consumer's namespace. If empty, all are allowed. At
    /// most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) routes: Vec<Pattern>,
    /// The allowed Gateways, in the same format as `routes`. If empty, all are allowed. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) gateways: Vec<Pattern>,
    /// The allowed backends, in the same format as `routes`. If empty, all are allowed. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) backends: Vec<Pattern>,
    /// Labels that a backend must all have, each with a value that matches. At most 32.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 32))]
    pub(crate) backend_labels: BTreeMap<String, Pattern>,
    /// The allowed client addresses, or ranges such as `10.0.0.0/8`. If empty, all are allowed. At most 256.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub(crate) addresses: Vec<String>,
    /// The max number of concurrent requests across all nodes, from 1 to 1000000. Unlimited by default.
    #[schemars(range(min = 1, max = 1_000_000))]
    pub(crate) requests_at_once: Option<u32>,
}

/// An API key, given as a Secret reference or as a hash.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.hash)", "message": "must have exactly one of secretRef, hash"},
]))]
pub(crate) struct ApiKey {
    /// The name of the key in budgets and in the ledger: at most 63 letters, digits, `-` and `_`.
    #[schemars(length(min = 1, max = 63), regex(pattern = super::text::KEY_NAME))]
    pub(crate) name: String,
    /// The Secret that holds the key. Exactly one of `secretRef` and `hash` must be set.
    pub(crate) secret_ref: Option<KeyReference>,
    /// The SHA-256 hash of the key, as `sha256:` followed by 64 lowercase hex digits.
    #[schemars(regex(pattern = r"^sha256:[0-9a-f]{64}$"))]
    #[schemars(extend("x-tollgate-secret" = "adminOnly"))]
    pub(crate) hash: Option<String>,
    /// The time (RFC 3339) at which the key expires. By default, it never expires.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) not_after: Option<String>,
    /// Restrictions for this key, in addition to those of the Consumer.
    #[serde(default)]
    pub(crate) limited_to: LimitedTo,
    /// If true, the key is refused. Unlike a revocation, this can be undone.
    #[serde(default)]
    pub(crate) suspended: bool,
    /// Your own ID for the key, such as a customer number. At most 256 characters.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) id: Option<Box<str>>,
    /// Any data of your own. The audit log does not show its values.
    #[schemars(extend("x-tollgate-secret" = "adminOnly"))]
    pub(crate) metadata: Option<Untyped>,
    /// The time (RFC 3339) at which the key was created. It is only displayed.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) created_at: Option<Box<str>>,
}

/// A reference to one entry of a Secret in the same namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct KeyReference {
    /// Name of the Secret.
    pub(crate) name: ObjectName,
    /// The key of the entry in the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) key: String,
}

/// The issuer and subject of a JWT.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct JwtSubject {
    /// The token's `iss` claim. Must equal the issuer of a JWT provider in a SecurityPolicy.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[^\x00]"))]
    pub(crate) issuer: String,
    /// The token's `sub` claim.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) subject: String,
}

/// A client certificate that a Gateway has verified.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CertificateSubject {
    /// The Gateway whose CAs vouch for the name, as `namespace/name` or as a name in the Consumer's namespace.
    #[schemars(length(min = 1, max = 317))]
    pub(crate) gateway: String,
    /// A URI or DNS name among the certificate's subject alternative names. If it has none, its common name.
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) name: String,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("Consumer", TOLLGATE_GROUP, &["v1alpha1"], Resource::Consumer)
        .with_crd(Crd { plural: "consumers", short_names: &[] })
}
