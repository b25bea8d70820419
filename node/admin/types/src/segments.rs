//! The ledger's segments and their retention: `/v1/volumes`. The API calls a segment a volume.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The files that hold older ledger rows.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "VolumeList")]
pub struct SegmentList {
    /// The cluster's data format.
    pub format: Option<u32>,
    pub rows_in_memory: usize,
    /// The number of exported volumes, if this node exports.
    pub exported: Option<usize>,
    /// The number of days for which volumes are kept. Null keeps everything.
    pub retention_days: Option<u32>,
    /// The number of volumes that the retention has deleted.
    pub expired: usize,
    #[serde(rename = "volumes")]
    pub segments: Vec<SegmentStatus>,
}

/// One file of ledger rows.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "VolumeStatus")]
pub struct SegmentStatus {
    pub digest: String,
    pub since: String,
    pub until: String,
    pub rows: u64,
    pub bytes: u64,
    /// Whether this node has the file.
    pub here: bool,
    /// Whether this node's file is damaged, and no other node has supplied a good copy yet.
    pub damaged: bool,
}

/// A change of the ledger's retention.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetentionChange {
    /// A number of days, such as `400d`, or `forever`.
    pub keep: String,
    /// Required if the change shortens the retention or deletes volumes.
    #[serde(default)]
    pub confirm: bool,
}
