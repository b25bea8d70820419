//! Generates API keys and admin tokens.

use ring::digest::{SHA256, digest};

/// Lets SDKs and people recognize a Tollgate key.
pub const KEY_PREFIX: &str = "sk-tollgate-";

/// Returns a secret of 256 random bits, and its hash as resources store it.
pub fn generate(prefix: &str) -> (String, String) {
    let secret = format!("{prefix}{}", hex::encode(rand::random::<[u8; 32]>()));
    let hash = format!("sha256:{}", hex::encode(digest(&SHA256, secret.as_bytes())));
    (secret, hash)
}
