//! API keys: `/v1/keys`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::limits::Limits;
use crate::resources::ChangeResult;
use crate::revocation::RevocationReport;

/// A change to a Consumer's API keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyChange {
    /// `name`, `namespace/name` or a user's e-mail address. The default is the caller's own Consumer.
    #[serde(default)]
    pub consumer: String,
    /// The Consumer's team. A new Consumer gets it, and an existing one must have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// A key to add, in the same format as in manifests. If `like` names an existing key, its `limitedTo` is copied.
    /// If `end` or `remove` names that key too, the new one replaces it, and continues its buckets and overrides.
    /// Without a `name`, the next free one is used. Without a value, a key is generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "crate::schemas::AddedKeySpec")]
    pub add: Option<Map<String, Value>>,
    /// A key to expire: its `name` and `notAfter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<KeyExpiry>,
    /// The name of a key to revoke immediately. If this is the only change and the cluster leader is unreachable, the
    /// key is revoked on the reachable nodes, and the response is a 503 with `error.revocation`. Without `consumer`,
    /// it can be the key's hash instead, as `sha256:` followed by 64 hex digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove: Option<String>,
}

/// A new expiry for an existing key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct KeyExpiry {
    pub name: String,
    pub not_after: String,
}

/// The result of a change to a Consumer's keys.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyChangeResult {
    #[serde(flatten)]
    pub change: ChangeResult,
    /// Set if a key was added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub added: Option<AddedKey>,
    /// The key's full name, if the change has only removed a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<String>,
    /// Set if a key was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation: Option<RevocationReport>,
}

/// A key that was just added.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AddedKey {
    pub consumer: String,
    pub name: String,
    pub not_after: Option<String>,
    /// The key, if the node has generated it. The cluster stores only its hash.
    pub key: Option<String>,
}

/// One page of the API keys.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyList {
    /// The number of keys on all pages.
    pub total: usize,
    /// The value of `after` for the next page. Omitted on the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    pub keys: Vec<KeyStatus>,
}

/// An API key, without its value.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyStatus {
    pub consumer: String,
    pub team: Option<String>,
    pub user: Option<String>,
    /// The key's name.
    pub key: String,
    pub not_after_ms: Option<u64>,
    /// The hour of the last request with this key.
    pub last_used: Option<String>,
    /// Whether the key is revoked, but its Consumer still lists it. This node rejects it.
    pub revoked: bool,
    /// Whether the key is refused until its owner signs in: see `confirmWithin` of the SignIn.
    pub lapsed: bool,
    pub suspended: bool,
    /// The ID that its creator gave it.
    pub id: Option<String>,
    /// Null if it is not known.
    pub created_ms: Option<u64>,
    pub limits: Limits,
    /// What it has spent in the period of its budget, or else in this month (UTC). Null if that is not known.
    pub spent_nano_usd: Option<u64>,
}
