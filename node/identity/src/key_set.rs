//! JSON Web Key Sets (JWKS, RFC 7517): the public keys of a token issuer.
//!
//! A key's type and its `alg` determine the allowed algorithms. The token's `alg` header only selects among those.
//! Symmetric keys (`oct`) are ignored.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::rsa::PublicKeyComponents;
use ring::signature::{self, RsaParameters, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;

use super::token::TokenError;

/// Keys beyond this limit are ignored.
const MAX_KEYS: usize = 100;

/// A parsed JWKS.
#[derive(Debug, Default)]
pub struct KeySet {
    keys: Vec<Key>,
}

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// `None` allows any algorithm that the key type supports.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// An uncompressed point on the curve, as for `P384`.
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// A JSON Web Key (RFC 7517, section 4, and RFC 7518, section 6).
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    r#use: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

/// A document that is not a JWKS.
#[derive(Debug, thiserror::Error)]
#[error("invalid JWKS: {0}")]
pub struct InvalidKeySet(#[from] serde_json::Error);

impl KeySet {
    /// Parses a JWKS. Unusable keys are skipped, as the RFC requires.
    pub(crate) fn parse(json: &[u8]) -> Result<Self, InvalidKeySet> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<serde_json::Value>,
        }
        let set: Set = serde_json::from_slice(json)?;
        let jwk = set.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok());
        Ok(Self { keys: jwk.filter_map(Key::from_jwk).take(MAX_KEYS).collect() })
    }

    /// Verifies a signature with each key that matches the algorithm and key ID. Fails with `UnknownKey` if no key
    /// matches, and with `InvalidSignature` if none of the matching keys verifies it.
    pub(crate) fn verify(
        &self,
        algorithm: &str,
        id: Option<&str>,
        text: &[u8],
        signature: &[u8],
    ) -> Result<(), TokenError> {
        // A token without a key ID may use any key, and a key without an ID may serve any token.
        let matches_id = |key: &&Key| id.is_none() || key.id.is_none() || key.id.as_deref() == id;
        let mut error = TokenError::UnknownKey;
        for key in self.keys.iter().filter(matches_id) {
            match key.verify(algorithm, text, signature) {
                Some(true) => return Ok(()),
                Some(false) => error = TokenError::InvalidSignature,
                None => {}
            }
        }
        Err(error)
    }
}

impl Key {
    fn from_jwk(jwk: Jwk) -> Option<Self> {
        let Jwk { kty, kid, alg, r#use, crv, n, e, x, y } = jwk;
        if r#use.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let bytes = |text: Option<String>| BASE64.decode(text?).ok();
        // An uncompressed point starts with the byte 4 (SEC 1, section 2.3.3).
        let point = |x, y| Some([vec![4], bytes(x)?, bytes(y)?].concat());
        let public = match (kty.as_str(), crv.as_deref()) {
            ("RSA", _) => PublicKey::Rsa { n: bytes(n)?, e: bytes(e)? },
            ("EC", Some("P-256")) => PublicKey::P256(point(x, y)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(x, y)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes(x)?),
            _ => return None,
        };
        Some(Self { id: kid, algorithm: alg, public })
    }

    /// Returns `None` if the key does not support the algorithm.
    fn verify(&self, algorithm: &str, text: &[u8], signature: &[u8]) -> Option<bool> {
        if self.algorithm.as_deref().is_some_and(|own| own != algorithm) {
            return None;
        }
        let verify_with = |kind: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(kind, key).verify(text, signature).is_ok()
        };
        match (&self.public, algorithm) {
            (PublicKey::P256(key), "ES256") => Some(verify_with(&signature::ECDSA_P256_SHA256_FIXED, key)),
            (PublicKey::P384(key), "ES384") => Some(verify_with(&signature::ECDSA_P384_SHA384_FIXED, key)),
            (PublicKey::Ed25519(key), "EdDSA" | "Ed25519") => Some(verify_with(&signature::ED25519, key)),
            (PublicKey::Rsa { n, e }, _) => {
                let kind = rsa_parameters(algorithm)?;
                Some(PublicKeyComponents { n, e }.verify(kind, text, signature).is_ok())
            }
            (PublicKey::P256(_) | PublicKey::P384(_) | PublicKey::Ed25519(_), _) => None,
        }
    }
}

fn rsa_parameters(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}
