//! Encrypts gossip datagrams with the cluster's key, so that only cluster members can read or send them.
//!
//! ```text
//!  version 1 · key id 8 · sender 8 · session 16 · counter 8 · time 8 │ ChaCha20-Poly1305 of the message
//!  └───────────────── plaintext, but authenticated ─────────────────┘
//! ```
//!
//! The numbers are field sizes in bytes. The scheme has three properties:
//!
//! 1. A nonce is never reused with the same key. A node picks a random 128-bit session at each start. Each session has
//!    its own key and counts its datagrams.
//! 2. The key is derived from the cluster secret by HKDF, salted with the cluster ID, so it differs between clusters.
//! 3. Memory use does not depend on what unauthenticated senders send.
//!
//! The `decrypt` module is the receiving side. This code is pure: time and randomness are arguments.

use std::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, Tag, UnboundKey};
use ring::hkdf::{HKDF_SHA256, KeyType, Prk, Salt};

/// The datagram format version. Other versions are dropped.
const VERSION: u8 = 1;
/// Length of the plaintext header.
pub(super) const HEADER_LEN: usize = 49;
/// Length of the authentication tag that follows the message.
pub(super) const TAG_LEN: usize = 16;
/// The minimum length of the cluster secret. A shorter secret could be guessed.
const MIN_SECRET_BYTES: usize = 16;

/// A session ID. It is random at each start, so counters need not be persisted.
pub type Session = [u8; 16];

/// A cluster gossip key, from which session keys are derived.
#[derive(Clone)]
pub struct Key {
    id: u64,
    root: Prk,
}

/// The keys in use. A rotation loses no datagrams if each of these steps completes on all nodes before the next: send
/// with the old key and accept both, send with the new key and accept both, then use only the new key.
#[derive(Clone, Debug)]
pub struct Keyring {
    /// The key for sending. It is also accepted on receipt.
    pub send: Key,
    /// A second key that is accepted on receipt.
    pub also: Option<Key>,
}

/// The secret is too short to derive a key from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the cluster secret has {len} bytes, expected at least {MIN_SECRET_BYTES}")]
pub struct ShortSecret {
    /// The secret's length in bytes.
    pub len: usize,
}

/// Encrypts the outgoing datagrams of one session.
pub struct Encryptor {
    key_id: u64,
    sender: u64,
    session: Session,
    aead: LessSafeKey,
    counter: u64,
}

impl Key {
    /// Derives the key of a cluster. The secret must be at least 16 random bytes.
    pub fn derive(secret: &[u8], cluster: &str) -> Result<Self, ShortSecret> {
        if secret.len() < MIN_SECRET_BYTES {
            return Err(ShortSecret { len: secret.len() });
        }
        let root = Salt::new(HKDF_SHA256, cluster.as_bytes()).extract(secret);
        Ok(Self { id: id_of(&root), root })
    }

    /// Derives the key of one session.
    pub(super) fn session_key(&self, session: &Session) -> LessSafeKey {
        let info: [&[u8]; 2] = [b"tollgate gossip: session", session];
        let derived =
            self.root.expand(&info, &CHACHA20_POLY1305).expect("32 bytes is within HKDF's output limit");
        LessSafeKey::new(UnboundKey::from(derived))
    }
}

/// Derives an ID that identifies a key without revealing it.
fn id_of(root: &Prk) -> u64 {
    let mut id = [0; 8];
    root.expand(&[b"tollgate gossip: key id"], IdLength)
        .and_then(|bytes| bytes.fill(&mut id))
        .expect("8 bytes is within HKDF's output limit");
    u64::from_be_bytes(id)
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:016x})", self.id)
    }
}

impl Keyring {
    /// A keyring with a single key.
    pub fn single(key: Key) -> Self {
        Self { send: key, also: None }
    }

    /// Returns the accepted key with this ID.
    pub(super) fn find(&self, id: u64) -> Option<&Key> {
        if self.send.id == id {
            return Some(&self.send);
        }
        self.also.as_ref().filter(|key| key.id == id)
    }
}

impl Encryptor {
    /// Creates an encryptor. `session` must never have been used before.
    pub fn new(key: &Key, sender: u64, session: Session) -> Self {
        Self { key_id: key.id, sender, session, aead: key.session_key(&session), counter: 0 }
    }

    /// The session ID.
    pub fn session(&self) -> Session {
        self.session
    }

    /// Encrypts a message into a datagram.
    pub fn encrypt(&mut self, message: &[u8], now_ms: u64) -> Vec<u8> {
        let header = Header {
            key_id: self.key_id,
            sender: self.sender,
            session: self.session,
            counter: self.counter,
            time_ms: now_ms,
        };
        self.counter += 1;
        let header_bytes = header.to_bytes();
        let mut datagram = Vec::with_capacity(HEADER_LEN + message.len() + TAG_LEN);
        datagram.extend_from_slice(&header_bytes);
        datagram.extend_from_slice(message);
        let tag = encrypt_in_place(&self.aead, header.nonce(), header_bytes, &mut datagram[HEADER_LEN..]);
        datagram.extend_from_slice(tag.as_ref());
        datagram
    }
}

fn encrypt_in_place(
    aead: &LessSafeKey,
    nonce: Nonce,
    header_bytes: [u8; HEADER_LEN],
    message: &mut [u8],
) -> Tag {
    aead.seal_in_place_separate_tag(nonce, Aad::from(header_bytes), message)
        .expect("a datagram is within the cipher's length limit")
}

/// The plaintext header of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) key_id: u64,
    /// The sender's node ID.
    pub(super) sender: u64,
    pub(super) session: Session,
    pub(super) counter: u64,
    pub(super) time_ms: u64,
}

impl Header {
    /// Returns `None` if the format version is unknown.
    pub(super) fn parse(bytes: &[u8; HEADER_LEN]) -> Option<Self> {
        let (version, rest) = bytes.split_first()?;
        if *version != VERSION {
            return None;
        }

        let (key_id, rest) = rest.split_first_chunk()?;
        let (sender, rest) = rest.split_first_chunk()?;
        let (session, rest) = rest.split_first_chunk()?;
        let (counter, rest) = rest.split_first_chunk()?;
        let time_ms = rest.first_chunk()?;
        Some(Self {
            key_id: u64::from_be_bytes(*key_id),
            sender: u64::from_be_bytes(*sender),
            session: *session,
            counter: u64::from_be_bytes(*counter),
            time_ms: u64::from_be_bytes(*time_ms),
        })
    }

    fn to_bytes(self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[0] = VERSION;
        bytes[1..9].copy_from_slice(&self.key_id.to_be_bytes());
        bytes[9..17].copy_from_slice(&self.sender.to_be_bytes());
        bytes[17..33].copy_from_slice(&self.session);
        bytes[33..41].copy_from_slice(&self.counter.to_be_bytes());
        bytes[41..49].copy_from_slice(&self.time_ms.to_be_bytes());
        bytes
    }

    /// The nonce is the counter, which is unique within a session.
    pub(super) fn nonce(&self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.counter.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

/// The length of a key ID, as HKDF requires it.
struct IdLength;

impl KeyType for IdLength {
    fn len(&self) -> usize {
        8
    }
}
