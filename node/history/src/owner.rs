//! Whom stored data belongs to.

use serde::{Deserialize, Serialize};

/// A keyed hash that identifies a consumer or a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner(pub [u8; 8]);

impl Owner {
    pub fn to_hex(self) -> String {
        hex::encode(self.0)
    }

    /// The hash by which session affinity chooses a backend and key, in place of the hash of a session ID. It sends all
    /// of an owner's new objects to one account, so that they can be used together.
    pub const fn session(self) -> u32 {
        let [a, b, c, d, ..] = self.0;
        u32::from_le_bytes([a, b, c, d])
    }
}
