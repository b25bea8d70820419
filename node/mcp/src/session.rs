//! The state that clients store for the gateway: sessions, task IDs and `requestState`. It is encrypted or
//! authenticated with the cluster's secret, so that any node can use it, even after a restart.
//!
//! A *principal* is a hash of everything by which one server can tell clients apart.

use std::io::{BufReader, Read as _};

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use ring::{digest, hmac};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tollgate_api::mcp::STATELESS;
use tollgate_cluster::identity::secret::Purpose;
use tollgate_cluster::keyring::Keyring;

/// The max length of a session ID. The gateway never issues a longer one.
const MAX_ID_BYTES: usize = 64 * 1024;
/// A session with many servers is compressed, because Node.js accepts only 16 KiB of headers. Earlier releases read
/// only smaller, uncompressed ones.
const COMPRESS_ABOVE_BYTES: usize = 4 * 1024;
/// The first byte of a compressed value. JSON never starts with it.
const COMPRESSED: u8 = 0;
/// The length of a hash or an authentication tag.
const TAG_BYTES: usize = 15;

/// A client's session, which is encrypted into its session ID. Earlier releases use this format too.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClientSession {
    /// The consumer that opened the session. No other consumer may use it.
    pub(super) subject: String,
    /// The client's session with each server that initialized successfully.
    pub(super) legs: Vec<BackendSession>,
    /// The client's capabilities, as JSON.
    #[serde(default)]
    pub(super) capabilities: String,
    /// A random identifier.
    #[serde(default)]
    pub(super) id: String,
    /// The node that created the session, and holds its connections.
    pub(super) node: Option<u64>,
}

/// A session with one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackendSession {
    /// The server's name.
    pub(super) server: String,
    /// The server's session ID. `None` if the server issued none.
    pub(super) id: Option<String>,
    /// The negotiated protocol version. `None` if the client has not negotiated with the server itself.
    pub(super) version: Option<String>,
    /// The address of the endpoint that opened the session. Other replicas of the server do not know the session.
    pub(super) address: String,
    /// The only principal that may use `id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) principal: Option<String>,
    /// The node that holds the connection, if that is not the node of the client's session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) node: Option<u64>,
}

impl BackendSession {
    /// A placeholder for a stateless server, which has no sessions.
    pub(super) fn stateless() -> Self {
        Self { version: Some(STATELESS.to_owned()), ..Self::default() }
    }

    /// Whether the server uses the stateless protocol.
    pub(super) fn is_stateless(&self) -> bool {
        self.version.as_deref() == Some(STATELESS)
    }
}

/// Encrypts and authenticates the state.
pub(crate) struct StateCipher {
    keyring: Keyring,
    task_key: hmac::Key,
}

impl StateCipher {
    pub(super) fn new(keyring: Keyring) -> Self {
        let task_key = keyring.secret().permanent_key(keyring.cluster(), Purpose::Tasks);
        Self { keyring, task_key: hmac::Key::new(hmac::HMAC_SHA256, &task_key) }
    }

    /// Encrypts a value. The result is valid only for `scope`. A session's scope is the name of its route.
    pub(super) fn encrypt(&self, scope: &str, value: &impl Serialize) -> String {
        let mut plaintext = serde_json::to_vec(value).expect("serializing to JSON cannot fail");
        if plaintext.len() > COMPRESS_ABOVE_BYTES {
            let mut compressed = vec![COMPRESSED];
            let result =
                DeflateEncoder::new(&plaintext[..], Compression::best()).read_to_end(&mut compressed);
            result.expect("compressing in memory cannot fail");
            plaintext = compressed;
        }
        let secret = self.keyring.spread_secret();
        BASE64.encode(secret.encrypt_named(self.keyring.cluster(), Purpose::Sessions, (&plaintext, scope)))
    }

    /// Decrypts a value. Returns `None` if it is malformed or was encrypted by another cluster or for another scope.
    pub(super) fn decrypt<T: DeserializeOwned>(&self, scope: &str, id: &str) -> Option<T> {
        if id.len() > MAX_ID_BYTES {
            return None;
        }
        let ciphertext = BASE64.decode(id).ok()?;
        let secret = self.keyring.secret();
        let plaintext =
            secret.decrypt_named(self.keyring.cluster(), Purpose::Sessions, (&ciphertext, scope)).ok()?;
        match &plaintext[..] {
            [COMPRESSED, rest @ ..] => {
                serde_json::from_reader(BufReader::new(DeflateDecoder::new(rest))).ok()
            }
            json => serde_json::from_slice(json).ok(),
        }
    }

    /// Binds a server's task ID to its owner, and to the node whose connection has the task. The same input always
    /// gives the same ID, because clients compare them.
    pub(super) fn sign_task(&self, principal: &str, id: &str, node: Option<u64>) -> String {
        // The result is `ID.NODE.TAG`. The node is in hexadecimal, and empty if there is none.
        let signed = format!("{id}.{}", node.map_or_default(|node| format!("{node:x}")));
        let tag = hmac::sign(&self.task_key, format!("{principal} {signed}").as_bytes());
        format!("{signed}.{}", BASE64.encode(&tag.as_ref()[..TAG_BYTES]))
    }

    /// Returns the server's task ID and the node, if the task belongs to `principal`.
    pub(super) fn verify_task<'a>(&self, principal: &str, signed: &'a str) -> Option<(&'a str, Option<u64>)> {
        let (payload, _tag) = signed.rsplit_once('.')?;
        let (id, node) = payload.rsplit_once('.')?;
        let node = u64::from_str_radix(node, 16).ok();
        // Comparing hashes keeps the time independent of the correct tag.
        (hash([self.sign_task(principal, id, node)]) == hash([signed])).then_some((id, node))
    }
}

/// A short hash of a sequence of values.
pub(crate) fn hash(parts: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        // The length keeps `["ab", "c"]` and `["a", "bc"]` apart.
        context.update(&(part.as_ref().len() as u64).to_le_bytes());
        context.update(part.as_ref());
    }
    BASE64.encode(&context.finish().as_ref()[..TAG_BYTES])
}

/// An identifier that cannot be guessed.
pub(crate) fn random_id() -> String {
    BASE64.encode(rand::random::<[u8; TAG_BYTES]>())
}

#[cfg(test)]
mod tests {
    use tollgate_cluster::identity::ClusterId;
    use tollgate_cluster::identity::secret::ClusterSecret;

    use super::*;

    #[test]
    fn a_task_id_is_valid_only_for_its_owner() {
        let cipher = StateCipher::new(Keyring::fixed(ClusterId::random(), ClusterSecret::random()));
        for (id, node) in [("t-1", None), ("a.b.c", Some(0)), ("", Some(u64::MAX))] {
            let signed = cipher.sign_task("ann", id, node);
            assert_eq!(cipher.verify_task("ann", &signed), Some((id, node)));
            assert_eq!(cipher.verify_task("bob", &signed), None);
            assert_eq!(cipher.verify_task("ann", &format!("x{signed}")), None);
            assert_eq!(cipher.verify_task("ann", id), None);
        }
    }

    #[test]
    fn a_session_with_150_servers_fits_in_a_header() {
        let cipher = StateCipher::new(Keyring::fixed(ClusterId::random(), ClusterSecret::random()));
        let leg = |number| BackendSession {
            server: format!("server-{number}"),
            id: Some(hex::encode(rand::random::<[u8; 16]>())),
            version: Some("2025-11-25".to_owned()),
            address: format!("10.0.0.{number}:8080"),
            principal: Some(random_id()),
            node: None,
        };
        let session = ClientSession { legs: (0..150).map(leg).collect(), ..ClientSession::default() };
        let id = cipher.encrypt("a", &session);
        assert!(id.len() < 12 * 1024, "{}", id.len());
        assert_eq!(cipher.decrypt::<ClientSession>("a", &id).unwrap().legs, session.legs);
    }

    #[test]
    fn a_released_session_is_read() {
        let released = r#"{"subject":"a","legs":[{"server":"b","id":"c","version":"2025-11-25","address":"d"}],"capabilities":""}"#;
        let session: ClientSession = serde_json::from_str(released).unwrap();
        assert_eq!((session.legs[0].id.as_deref(), session.node), (Some("c"), None));
    }
}
