//! Gives each Consumer a number that tells it apart from earlier Consumers with its name.
//!
//! The number is stored beside the manifest and never changes. It is derived from the first credential, so that a
//! manifest that is deleted and applied again is the same client. Consumers from earlier releases have 0.

use ring::hmac;

use super::entry::ResourceMap;
use super::fail_closed::CONSUMER;
use super::plan::Change;

/// Returns the identity of a resource after a change, or 0 for none. An existing resource keeps its identity. A new
/// Consumer gets one only if `secret` is given.
pub(super) fn assign(
    before: &ResourceMap,
    Change { key, entry, .. }: &Change,
    secret: Option<&[u8; 32]>,
) -> u64 {
    if let Some(stored) = before.get(key) {
        return stored.identity;
    }
    if key.kind != CONSUMER {
        return 0;
    }
    let (Some(entry), Some(secret)) = (entry, secret) else { return 0 };

    let (loaded, _problems) = entry.written.load();
    let Some(credential) = loaded.and_then(|loaded| loaded.first_credential()) else {
        return rand::random::<u64>().max(1);
    };
    // Use a keyed hash, because the audit log shows the number to people who must not learn the hash of an API key.
    let tag =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), format!("identity {credential}").as_bytes());
    u64::from_be_bytes(*tag.as_ref().first_chunk().expect("a tag has 32 bytes")).max(1)
}
