//! One operation for each step in the life of an API key: `/v1/keys/create` and the paths beside it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::Patch;
use crate::limits::{Limits, LimitsChange};
use crate::revocation::RevocationReport;

pub const CREATE_PATH: &str = "/v1/keys/create";
pub const LOOKUP_PATH: &str = "/v1/keys/lookup";
pub const UPDATE_PATH: &str = "/v1/keys/update";
pub const SUSPEND_PATH: &str = "/v1/keys/suspend";
pub const RESUME_PATH: &str = "/v1/keys/resume";
pub const REPLACE_PATH: &str = "/v1/keys/replace";
pub const REVOKE_PATH: &str = "/v1/keys/revoke";

/// A key to create, with its limits.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewKey {
    /// Your own ID for the key, such as a customer's. If a key has it already, that key is returned unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// `name`, `namespace/name` or a user's e-mail address. The default is a new Consumer that is named after `id`, or
    /// else the caller's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer: Option<String>,
    /// The Consumer's team. A new Consumer gets it, and an existing one must have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    /// The key's name in the ledger and the logs. The default is `id`, or else `key-1` or the next free number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    pub limits: LimitsChange,
    /// An RFC 3339 time, a UTC date, or a duration from now such as `90d`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Any data of your own, up to 4 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Map<String, Value>>,
    /// The hash of a key that you have generated, as `sha256:` followed by 64 hex digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
}

/// Selects a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeySelector {
    /// The ID that you gave the key. Exactly one of `id`, `name` and `value` must be set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The key's name, as `CONSUMER/KEY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The key itself, or its hash as `sha256:` followed by 64 hex digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// Changes a key. An absent field stays as it is, and null removes its value.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeyUpdate {
    /// The ID that you gave the key. Exactly one of `id`, `name` and `value` must be set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The key's name, as `CONSUMER/KEY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The key itself, or its hash as `sha256:` followed by 64 hex digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    pub limits: LimitsChange,
    /// An RFC 3339 time, a UTC date, or a duration from now such as `90d`.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub expires_at: Patch<String>,
    /// Replaces all of the key's metadata.
    #[serde(skip_serializing_if = "Patch::is_keep")]
    pub metadata: Patch<Map<String, Value>>,
}

/// Replaces a key with a new one, which has its ID, metadata and limits, and continues its spend.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeyReplacement {
    /// The ID that you gave the key. Exactly one of `id`, `name` and `value` must be set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The key's name, as `CONSUMER/KEY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The key itself, or its hash as `sha256:` followed by 64 hex digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// When the old key expires: an RFC 3339 time, a UTC date, or a duration from now. The default is `24h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_key_expires_at: Option<String>,
}

/// An API key, without its value.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyInfo {
    /// `NAMESPACE/CONSUMER/KEY`.
    pub name: String,
    pub id: Option<String>,
    pub consumer: String,
    pub team: Option<String>,
    pub user: Option<String>,
    /// `active`, `suspended`, `expired`, `revoked`, or `lapsed` until its owner signs in again.
    pub state: String,
    /// In RFC 3339. Null if it is not known.
    pub created_at: Option<String>,
    /// In RFC 3339.
    pub expires_at: Option<String>,
    pub metadata: Option<Map<String, Value>>,
    pub limits: Limits,
    /// What the key has spent of its budget in this period, in US dollars. Null if it has no budget.
    pub spent_usd: Option<String>,
    /// When the period ends, in RFC 3339.
    pub resets_at: Option<String>,
}

/// A key after a change.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyResult {
    /// The key's value, if this call has generated it. The cluster stores only its hash.
    pub key: Option<String>,
    /// Whether this call has created the key.
    pub is_new: bool,
    #[serde(flatten)]
    pub info: KeyInfo,
    pub warnings: Vec<String>,
    /// Which nodes have the change.
    pub nodes: RevocationReport,
}
