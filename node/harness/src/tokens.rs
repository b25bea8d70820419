//! Signs JWTs for tests.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

pub fn key_pair() -> Ed25519KeyPair {
    let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
    Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap()
}

/// Signs a JWT with these claims.
pub fn token(pair: &Ed25519KeyPair, kid: &str, claims: &Value) -> String {
    let part = |json: &Value| BASE64.encode(json.to_string());
    let text = format!("{}.{}", part(&json!({"alg": "EdDSA", "kid": kid})), part(claims));
    let signature = BASE64.encode(pair.sign(text.as_bytes()));
    format!("{text}.{signature}")
}

/// The JSON Web Key Set that verifies tokens signed with `pair` and the key id `1`.
pub fn keys(pair: &Ed25519KeyPair) -> Value {
    let key = BASE64.encode(pair.public_key());
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": key}]})
}
