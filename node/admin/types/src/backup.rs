//! Backups: `/v1/backup`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the state. The paths of segments start with it.
pub const PATH: &str = "/v1/backup";

/// A request for a copy of the state.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// The 256-bit key to encrypt the copy with, in hexadecimal.
    pub key: String,
}
