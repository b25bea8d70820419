//! The join token, which identifies a cluster and its CA, and authenticates a joining node.
//!
//! ```text
//!  tollgate-join-v1.<cluster>.<SHA-256 of the CA certificate>.<expires>.<secret>.<CRC-32 of the preceding text>
//! ```
//!
//! The cluster stores only a hash. The hash covers the expiry time, so the expiry cannot be changed.

use std::fmt;
use std::fs;
use std::path::Path;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::{digest, hmac};
use serde::{Deserialize, Serialize};

use super::{ClusterId, decode_hex};

/// The environment variable that may contain a token.
pub const ENV_VAR: &str = "TOLLGATE_JOIN_TOKEN";
const PREFIX: &str = "tollgate-join-v1";

/// The token that an operator gives to a joining node.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The cluster to join.
    pub cluster: ClusterId,
    /// The fingerprint of the cluster's CA certificate.
    pub fingerprint: Fingerprint,
    /// The secret that authenticates the joining node.
    pub secret: JoinSecret,
}

/// The SHA-256 of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

/// The secret part of a token. A joining node sends it only after it has authenticated the server.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecret {
    secret: [u8; 32],
    /// The expiry time in Unix seconds, or 0 if the token does not expire.
    expires_s: u64,
}

/// The hash that the cluster stores for a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

/// The reason why a join token was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TokenRejection {
    /// The token is not the cluster's current token.
    #[error("the join token is not valid for this cluster; it may have been rotated")]
    Unknown,
    /// The token has expired.
    #[error("the join token expired at Unix time {expires_s}")]
    Expired {
        /// The expiry time in Unix seconds.
        expires_s: u64,
    },
}

impl JoinToken {
    /// Generates a token with an optional expiry time.
    pub fn new(cluster: ClusterId, fingerprint: Fingerprint, expires: Option<SystemTime>) -> Self {
        let expires_s = expires.map_or(0, unix_seconds);
        Self { cluster, fingerprint, secret: JoinSecret { secret: rand::random(), expires_s } }
    }

    /// Loads the token from `file` if given, or else from `variable`, the value of `TOLLGATE_JOIN_TOKEN`.
    pub fn load(variable: Option<&str>, file: Option<&Path>) -> Result<Option<Self>, String> {
        if let Some(path) = file {
            let text = fs::read_to_string(path)
                .map_err(|error| format!("join token {}: {error}", path.display()))?;
            return text.parse().map(Some).map_err(|error| format!("{}: {error}", path.display()));
        }

        let text = variable.unwrap_or_default();
        if text.trim().is_empty() {
            return Ok(None);
        }
        text.parse().map(Some).map_err(|error| format!("{ENV_VAR}: {error}"))
    }

    /// The hash for the cluster to store.
    pub fn hash(&self) -> TokenHash {
        self.secret.hash(self.cluster)
    }
}

impl Fingerprint {
    /// Computes the fingerprint of a DER certificate.
    pub fn of(certificate: &[u8]) -> Self {
        Self(sha256(&[certificate]))
    }
}

impl TokenHash {
    /// Checks in constant time that the secret is valid for `cluster`, then that it has not expired.
    pub fn verify(
        &self,
        secret: &JoinSecret,
        cluster: ClusterId,
        now: SystemTime,
    ) -> Result<(), TokenRejection> {
        // Verifying an HMAC with a random key is how ring offers constant-time comparison.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>());
        let presented = hmac::sign(&key, &secret.hash(cluster).0);
        hmac::verify(&key, &self.0, presented.as_ref()).map_err(|_| TokenRejection::Unknown)?;
        if secret.expires_s != 0 && unix_seconds(now) > secret.expires_s {
            return Err(TokenRejection::Expired { expires_s: secret.expires_s });
        }
        Ok(())
    }
}

impl JoinSecret {
    fn hash(&self, cluster: ClusterId) -> TokenHash {
        let parts = [PREFIX.as_bytes(), &cluster.bytes(), &self.expires_s.to_be_bytes(), &self.secret];
        TokenHash(sha256(&parts))
    }
}

fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(part);
    }
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

pub(super) fn unix_seconds(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_secs()
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, fingerprint, secret: JoinSecret { secret, expires_s } } = self;
        let fingerprint = hex::encode(fingerprint.0);
        let secret = hex::encode(secret);
        let text = format!("{PREFIX}.{cluster}.{fingerprint}.{expires_s}.{secret}");
        write!(f, "{text}.{:08x}", crc32fast::hash(text.as_bytes()))
    }
}

impl FromStr for JoinToken {
    type Err = String;

    /// Error messages never include the token.
    fn from_str(text: &str) -> Result<Self, String> {
        // `tollgate rotate` prints the token as a JSON string, and people save that output as it is.
        let quoted = text.split('"').find(|part| part.starts_with(PREFIX));
        let text = quoted.unwrap_or(text).trim();
        let parts: Vec<&str> = text.split('.').collect();
        let [prefix, cluster, fingerprint, expires, secret, checksum] = parts[..] else {
            return Err(format!("expected a join token (`{PREFIX}.…`, 6 parts), got {} parts", parts.len()));
        };
        if prefix != PREFIX {
            return Err(format!("the join token does not start with `{PREFIX}.`"));
        }
        let body = &text[..text.len() - checksum.len() - 1];
        if checksum != format!("{:08x}", crc32fast::hash(body.as_bytes())) {
            return Err("the join token was modified or truncated: its checksum does not match".to_owned());
        }
        let invalid = |part: &str| format!("the join token has an invalid {part}");
        Ok(Self {
            cluster: cluster.parse().map_err(|_| invalid("cluster ID"))?,
            fingerprint: Fingerprint(decode_hex(fingerprint).ok_or_else(|| invalid("fingerprint"))?),
            secret: JoinSecret {
                secret: decode_hex(secret).ok_or_else(|| invalid("secret"))?,
                expires_s: expires.parse().map_err(|_| invalid("expiry time"))?,
            },
        })
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken(cluster {}, ..)", self.cluster)
    }
}

impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinSecret(expires_s: {}, ..)", self.expires_s)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Duration = Duration::from_hours(500_000);

    fn token(expires: Option<Duration>) -> JoinToken {
        let expires = expires.map(|since| UNIX_EPOCH + since);
        JoinToken::new(ClusterId::random(), Fingerprint([7; 32]), expires)
    }

    #[test]
    fn token_round_trips() {
        let token = token(Some(NOON));
        let text = token.to_string();
        assert_eq!(format!("{text}\n").parse::<JoinToken>().unwrap(), token, "a file ends with a line break");
        assert_eq!(format!("{{\n  \"join_token\": \"{text}\"\n}}\n").parse::<JoinToken>().unwrap(), token);
        for at in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'a' { b'b' } else { b'a' };
            let changed = String::from_utf8(changed).unwrap();
            let error = changed.parse::<JoinToken>().unwrap_err();
            assert!(!error.contains(&text[80..]), "{error}");
        }
        for length in 0..text.len() {
            assert!(text[..length].parse::<JoinToken>().is_err(), "{length} characters");
        }
    }

    #[test]
    fn token_loads_from_a_file_or_a_variable() {
        let directory = tempfile::tempdir().unwrap();
        let one = token(None);
        let other = token(None);
        let path = directory.path().join("token");
        fs::write(&path, format!("{one}\n")).unwrap();
        let variable = other.to_string();
        assert_eq!(JoinToken::load(Some(&variable), Some(&path)), Ok(Some(one)));
        assert_eq!(JoinToken::load(Some(&variable), None), Ok(Some(other)));
        assert_eq!(JoinToken::load(Some(" "), None), Ok(None));
        assert_eq!(JoinToken::load(None, None), Ok(None));
        assert!(JoinToken::load(Some("x"), None).unwrap_err().starts_with(ENV_VAR));
        assert!(JoinToken::load(None, Some(&directory.path().join("none"))).unwrap_err().contains("none"));
    }

    #[test]
    fn only_matching_unexpired_tokens_verify() {
        let ours = token(Some(NOON));
        let other = token(None);
        let at = |since| UNIX_EPOCH + since;
        let moved = JoinSecret { expires_s: 0, ..ours.secret.clone() };
        let second = Duration::from_secs(1);
        #[rustfmt::skip]
        let cases = [
            // secret       cluster        now                result                 why
            (&ours.secret,  ours.cluster,  at(NOON),          Ok(())),               // its last second
            (&ours.secret,  ours.cluster,  at(NOON + second), Err(TokenRejection::Expired { expires_s: NOON.as_secs() })),
            (&other.secret, ours.cluster,  at(NOON),          Err(TokenRejection::Unknown)), // another secret
            (&ours.secret,  other.cluster, at(NOON),          Err(TokenRejection::Unknown)), // for another cluster
            (&moved,      ours.cluster,  at(NOON),          Err(TokenRejection::Unknown)), // its expiry was removed
        ];
        for (secret, cluster, now, result) in cases {
            assert_eq!(ours.hash().verify(secret, cluster, now), result);
        }
    }
}
