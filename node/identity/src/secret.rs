//! Generates API keys and admin tokens.

use ring::digest::{SHA256, digest};

/// Lets SDKs and people recognize a Tollgate key.
pub const KEY_PREFIX: &str = "sk-tollgate-";
/// The text that tokens from `tollgate token create` start with.
pub const TOKEN_PREFIX: &str = "tollgate-admin-";
/// The text that a hash starts with. No name of a key or token has a colon.
pub const HASH_PREFIX: &str = "sha256:";

/// Returns a secret of 256 random bits, and its hash as resources store it.
pub fn generate(prefix: &str) -> (String, String) {
    let secret = format!("{prefix}{}", hex::encode(rand::random::<[u8; 32]>()));
    let hash = hash(&secret);
    (secret, hash)
}

/// The hash of a key or token, as resources store it.
pub fn hash(secret: &str) -> String {
    format!("{HASH_PREFIX}{}", hex::encode(digest(&SHA256, secret.as_bytes())))
}

/// Whether the text has the form of a secret that `generate` returns for this prefix.
pub fn is_generated(prefix: &str, text: &str) -> bool {
    text.strip_prefix(prefix).is_some_and(|digits| hex::decode_to_slice(digits, &mut [0; 32]).is_ok())
}
