//! Encrypted values in the replicated state. The key is derived from the cluster secret, outside the state machine.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Encrypted bytes. The proposer encrypts them and the reader decrypts them. The state machine only stores them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ciphertext(pub Vec<u8>);

impl fmt::Debug for Ciphertext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ciphertext({} bytes)", self.0.len())
    }
}
