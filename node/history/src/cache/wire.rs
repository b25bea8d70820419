//! The messages of one lookup at another node. They are in postcard, so a change needs another RPC method.
//!
//! ```text
//! caller  Lookup ─────────────────────────────────── Working … ─ Finished
//! home           Declined | Accepted ─ Waiting … ─ Hit | Miss
//! ```
//!
//! The caller continues only after a miss with a claim. The claim lasts as long as its stream.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Entry, Hit, Lookup, Miss};

/// How often a side that keeps the other waiting says that it is alive.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// A side that is silent for this long counts as lost.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
pub(super) enum FromCaller {
    Lookup(Lookup),
    Working,
    Finished(Option<Entry>),
}

#[derive(Serialize, Deserialize)]
pub(super) enum FromHome {
    /// The node may not store the entry.
    Declined,
    Accepted,
    Waiting,
    Hit(Hit),
    Miss {
        miss: Miss,
        has_claim: bool,
    },
}

/// A message whose entry's body, if it has one, follows its fields.
pub(super) trait Message: Serialize + DeserializeOwned {
    fn entry(&mut self) -> Option<&mut Entry>;

    fn encode(mut self) -> Bytes {
        let mut bytes = postcard::to_vec(&self).expect("a message is plain data");
        if let Some(entry) = self.entry() {
            bytes.extend_from_slice(&entry.body);
        }
        bytes.into()
    }

    /// The body is copied, because an entry must not keep a connection's buffer alive.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut message, body) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        if let Some(entry) = message.entry() {
            entry.body = Bytes::copy_from_slice(body);
        }
        Some(message)
    }
}

impl Message for FromCaller {
    fn entry(&mut self) -> Option<&mut Entry> {
        if let Self::Finished(entry) = self { entry.as_mut() } else { None }
    }
}

impl Message for FromHome {
    fn entry(&mut self) -> Option<&mut Entry> {
        if let Self::Hit(hit) = self { Some(&mut hit.entry) } else { None }
    }
}
