//! OAuth 2.0 Token Exchange (RFC 8693): exchanges a user's token for one that another service accepts.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::header;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, RsaEncoding, RsaKeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;
use serde_json::json;
use tollgate_crds::{Actor, Egress, TokenExchange};
use tollgate_runtime::clock;

use super::fetch::{fetch_text, form_request};
use super::oidc::basic_auth;

const TIMEOUT: Duration = Duration::from_secs(10);
const GRANT: &str = "urn:ietf:params:oauth:grant-type:token-exchange";
/// The type of every actor token, whether configured or signed here.
const JWT: &str = "urn:ietf:params:oauth:token-type:jwt";

#[derive(Deserialize)]
struct ExchangeResponse {
    access_token: String,
    expires_in: Option<u64>,
}

/// Exchanges the user's token. Returns the new token and how long it may be cached.
pub async fn exchange_token(exchange: &TokenExchange, token: &str) -> Result<(String, Duration), String> {
    let TokenExchange { endpoint, client, fields, actor, cache_ttl } = exchange;
    let actor =
        actor.as_ref().map(|actor| actor_token(actor, endpoint, clock::unix_ms() / 1_000)).transpose()?;
    let mut params = vec![("grant_type", GRANT), ("subject_token", token)];
    params.extend(fields.iter().map(|(name, value)| (*name, value.as_str())));
    if let Some(actor) = &actor {
        params.extend([("actor_token", actor.as_str()), ("actor_token_type", JWT)]);
    }
    let mut request = form_request(endpoint, &params)?;
    if let Some((id, secret)) = client {
        request.headers_mut().insert(header::AUTHORIZATION, basic_auth(id, secret)?);
    }
    let response = fetch_text(request, TIMEOUT, &Egress::Environment).await?;
    let ExchangeResponse { access_token, expires_in } = serde_json::from_str(&response)
        .map_err(|_| format!("{endpoint} returned a response without access_token"))?;
    // A token without `expires_in` gets a lifetime of 0, so it is not cached.
    let lifetime = Duration::from_secs(expires_in.unwrap_or_default());
    Ok((access_token, cache_ttl.map_or(lifetime, |ttl| ttl.min(lifetime))))
}

/// Returns the actor token, which identifies the gateway as the party that acts for the user. Signs one if necessary.
/// `now_s` is in Unix seconds.
fn actor_token(actor: &Actor, audience: &str, now_s: u64) -> Result<String, String> {
    let (issuer, subject, key, algorithm, lifetime) = match actor {
        Actor::Token(token) => return Ok(token.expose().to_owned()),
        Actor::Signed { issuer, subject, key, algorithm, lifetime } => {
            (issuer, subject, key, algorithm, lifetime)
        }
    };
    let header = json!({"alg": algorithm, "typ": "JWT"});
    let claims = json!({
        "iss": issuer,
        "sub": subject,
        "aud": audience,
        "iat": now_s,
        "exp": now_s + lifetime.as_secs(),
        "jti": format!("{:032x}", rand::random::<u128>()),
    });
    let text = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
    let signature = sign(algorithm, key.expose().as_bytes(), text.as_bytes())?;
    Ok(format!("{text}.{}", BASE64.encode(signature)))
}

/// Computes a JWS signature (RFC 7518, section 3).
fn sign(algorithm: &str, key: &[u8], text: &[u8]) -> Result<Vec<u8>, String> {
    let sign_hmac = |algorithm| Ok(hmac::sign(&hmac::Key::new(algorithm, key), text).as_ref().to_vec());
    let encoding: &'static dyn RsaEncoding = match algorithm {
        "HS256" => return sign_hmac(hmac::HMAC_SHA256),
        "HS384" => return sign_hmac(hmac::HMAC_SHA384),
        "HS512" => return sign_hmac(hmac::HMAC_SHA512),
        "RS256" => &signature::RSA_PKCS1_SHA256,
        "RS384" => &signature::RSA_PKCS1_SHA384,
        "RS512" => &signature::RSA_PKCS1_SHA512,
        "PS256" => &signature::RSA_PSS_SHA256,
        "PS384" => &signature::RSA_PSS_SHA384,
        "PS512" => &signature::RSA_PSS_SHA512,
        "ES256" => return sign_ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, key, text),
        "ES384" => return sign_ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, key, text),
        _ => return Err(format!("unsupported signing algorithm {algorithm}")),
    };
    let pair =
        RsaKeyPair::from_pkcs8(pkcs8(key)?.secret_pkcs8_der()).map_err(|error| signing_error(&error))?;
    let mut signed = vec![0; pair.public().modulus_len()];
    pair.sign(encoding, &SystemRandom::new(), text, &mut signed).map_err(|error| signing_error(&error))?;
    Ok(signed)
}

fn sign_ecdsa(
    curve: &'static signature::EcdsaSigningAlgorithm,
    key: &[u8],
    text: &[u8],
) -> Result<Vec<u8>, String> {
    let random = SystemRandom::new();
    let pair = EcdsaKeyPair::from_pkcs8(curve, pkcs8(key)?.secret_pkcs8_der(), &random)
        .map_err(|error| signing_error(&error))?;
    let signed = pair.sign(&random, text).map_err(|error| signing_error(&error))?;
    Ok(signed.as_ref().to_vec())
}

/// Parses a private key in PKCS #8 PEM format.
pub(super) fn pkcs8(key: &[u8]) -> Result<PrivatePkcs8KeyDer<'static>, String> {
    PrivatePkcs8KeyDer::from_pem_slice(key).map_err(|_| "the private key is not PKCS #8 PEM".to_owned())
}

fn signing_error(error: &impl std::fmt::Display) -> String {
    format!("cannot sign with the private key: {error}")
}

#[cfg(test)]
mod tests {
    use ring::signature::{ECDSA_P256_SHA256_FIXED, KeyPair, UnparsedPublicKey};
    use serde_json::Value;
    use tollgate_crds::Sensitive;

    use super::*;

    fn signed_token(algorithm: &str, key: &str) -> Result<String, String> {
        let issuer = "https://us".to_owned();
        let subject = "gateway".to_owned();
        let key = Sensitive::new(key);
        let algorithm = algorithm.to_owned();
        let actor = Actor::Signed { issuer, subject, key, algorithm, lifetime: Duration::from_mins(10) };
        actor_token(&actor, "https://sts", 1_000)
    }

    #[test]
    fn actor_tokens_have_claims_and_a_valid_signature() {
        let token = signed_token("HS256", "s3cret").unwrap();
        let (text, signature) = token.rsplit_once('.').unwrap();
        let key = hmac::Key::new(hmac::HMAC_SHA256, b"s3cret");
        hmac::verify(&key, text.as_bytes(), &BASE64.decode(signature).unwrap()).unwrap();
        let claims: Value =
            serde_json::from_slice(&BASE64.decode(text.split_once('.').unwrap().1).unwrap()).unwrap();
        assert_eq!([&claims["iss"], &claims["aud"]], [&json!("https://us"), &json!("https://sts")]);
        assert_eq!(claims["exp"], 1_600);

        let random = SystemRandom::new();
        let curve = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(curve, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(curve, document.as_ref(), &random).unwrap();
        let pem = base64::prelude::BASE64_STANDARD.encode(document.as_ref());
        let token = signed_token(
            "ES256",
            &format!("-----BEGIN PRIVATE KEY-----\n{pem}\n-----END PRIVATE KEY-----\n"),
        )
        .unwrap();
        let (text, signature) = token.rsplit_once('.').unwrap();
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, pair.public_key().as_ref());
        public.verify(text.as_bytes(), &BASE64.decode(signature).unwrap()).unwrap();
        assert!(signed_token("RS256", "no key").unwrap_err().contains("PKCS #8"));
    }
}
