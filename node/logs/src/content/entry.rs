//! An entry is one stored prompt or response. This is its encrypted form, with little-endian lengths:
//!
//! ```text
//! header length (u32) | body length (u32) | nonce, encrypted JSON header | nonce, encrypted zstd body
//! ```
//!
//! The header is encrypted by itself, so that finding a person's entries needs no body.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The size of the two lengths at the start of an entry.
const PREFIX_BYTES: usize = 2 * size_of::<u32>();

/// Which way content travels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From the client.
    #[default]
    Request,
    /// To the client.
    Response,
}

/// How much of a body is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Extent {
    /// All that was sent.
    #[default]
    Whole,
    /// Its start.
    Truncated,
    /// Nothing, because it is no text.
    Omitted,
}

/// What an entry belongs to. Unknown texts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Header {
    /// The request's `x-tollgate-request-id`.
    pub request_id: String,
    /// When the content was recorded, in Unix milliseconds.
    pub time_ms: u64,
    /// Whether it is a prompt or a response.
    pub direction: Direction,
    /// How much of it is stored.
    pub extent: Extent,
    /// The consumer.
    pub consumer: String,
    /// The consumer's team.
    pub team: String,
    /// The consumer's user.
    pub user: String,
    /// The user that a trusted application acted for.
    pub end_user: String,
    /// The name of the API key.
    pub key: String,
    /// The requested model or tool.
    pub model: String,
    /// The path of the model API whose format the body has.
    pub endpoint: String,
}

/// Encrypts entries with the newest key, and decrypts those of any key.
#[derive(Clone, Default)]
pub struct Cipher {
    /// One key for each version of the cluster key, oldest first.
    keys: Vec<LessSafeKey>,
}

impl Cipher {
    /// Adds the key that is derived from `secret`, which is the same on all nodes.
    pub(super) fn add(&mut self, secret: &[u8]) {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"tollgate content v1");
        let key = UnboundKey::new(&CHACHA20_POLY1305, derived.as_ref()).expect("a digest has 32 bytes");
        self.keys.push(LessSafeKey::new(key));
    }

    /// The version whose key is added next.
    pub(super) fn next_version(&self) -> u32 {
        u32::try_from(self.keys.len()).unwrap_or(u32::MAX)
    }

    /// Builds an encrypted entry.
    pub(super) fn seal(&self, header: &Header, body: &[u8]) -> std::io::Result<Vec<u8>> {
        let header = self.encrypt(serde_json::to_vec(header)?, &[]);
        // The header's nonce ties the body to it.
        let body = self.encrypt(zstd::bulk::compress(body, 1)?, &header[..NONCE_LEN]);

        let header_length = u32::try_from(header.len()).map_err(std::io::Error::other)?;
        let body_length = u32::try_from(body.len()).map_err(std::io::Error::other)?;
        Ok([&header_length.to_le_bytes()[..], &body_length.to_le_bytes(), &header, &body].concat())
    }

    /// Reads the header from the start of an entry. Returns `None` if the entry is damaged or erased.
    pub fn header(&self, entry: &[u8]) -> Option<Header> {
        let lengths = Lengths::read(entry)?;
        let encrypted = entry.get(PREFIX_BYTES..)?.get(..lengths.header)?;
        let json = self.decrypt(encrypted, &[])?;
        serde_json::from_slice(&json).ok()
    }

    /// Reads the body of an entry. Returns `None` if the entry is damaged or erased.
    pub fn body(&self, entry: &[u8]) -> Option<Vec<u8>> {
        let lengths = Lengths::read(entry)?;
        let (header, body) = entry.get(PREFIX_BYTES..)?.split_at_checked(lengths.header)?;
        let header_nonce = header.get(..NONCE_LEN)?;
        let compressed = self.decrypt(body, header_nonce)?;
        zstd::decode_all(compressed.as_slice()).ok()
    }

    /// Returns a random nonce, followed by the ciphertext. `bound_to` is authenticated, but not included.
    fn encrypt(&self, mut plain: Vec<u8>, bound_to: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let newest = self.keys.last().expect("a cluster key has at least one version");
        let sealed = newest.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(bound_to),
            &mut plain,
        );
        sealed.expect("the data is far below the limit of 256 GiB per nonce");
        [&nonce[..], &plain].concat()
    }

    fn decrypt(&self, encrypted: &[u8], bound_to: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = encrypted.split_first_chunk()?;
        // An entry does not name its key. Entries expire, so the newest keys are the likeliest.
        self.keys.iter().rev().find_map(|key| {
            let mut plain = rest.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let length = key.open_in_place(nonce, Aad::from(bound_to), &mut plain).ok()?.len();
            plain.truncate(length);
            Some(plain)
        })
    }
}

/// The lengths of an entry's encrypted header and body.
struct Lengths {
    header: usize,
    body: usize,
}

impl Lengths {
    fn read(entry: &[u8]) -> Option<Self> {
        let (header, rest) = entry.split_first_chunk()?;
        let body = rest.first_chunk()?;
        Some(Self { header: u32::from_le_bytes(*header) as usize, body: u32::from_le_bytes(*body) as usize })
    }
}

/// Splits concatenated entries. An incomplete last entry is left out.
pub fn split(mut entries: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let Lengths { header, body } = Lengths::read(entries)?;
        let (entry, rest) = entries.split_at_checked(PREFIX_BYTES + header + body)?;
        entries = rest;
        Some(entry)
    })
}
