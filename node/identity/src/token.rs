//! Parses and validates JSON Web Tokens (JWT, RFC 7519).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde::Deserialize;
use serde_json::Value;
use tollgate_crds::Issuer;

use super::key_set::KeySet;

/// Allowed clock skew between the issuer and this node.
const LEEWAY_S: u64 = 60;
/// Longer tokens are rejected. Most servers refuse headers of this size.
const MAX_TOKEN_BYTES: usize = 16 * 1024;
/// Bounded because the ledger stores subjects.
const MAX_SUBJECT_BYTES: usize = 256;

/// A parsed JWT. Do not trust its contents until [`Token::verify`] succeeds.
#[derive(Debug)]
pub struct Token<'a> {
    header: Header,
    /// The signed part: `header.payload`.
    signed_part: &'a str,
    signature: Vec<u8>,
    claims: Value,
}

#[derive(Debug, Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<Value>,
}

/// The reason a token is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenError {
    /// The token is not a well-formed JWT.
    Malformed,
    /// The token has a `crit` header. No extensions are supported.
    CriticalHeader,
    InvalidSignature,
    /// The issuer's key set has no matching key. The cached set may be out of date.
    UnknownKey,
    WrongIssuer,
    WrongAudience,
    Expired,
    /// The `nbf` claim is in the future.
    NotYetValid,
    /// The `sub` claim is missing, empty or too long.
    InvalidSubject,
}

impl TokenError {
    /// The message for the client.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Malformed => "expected a signed JSON Web Token",
            Self::CriticalHeader => "critical headers (`crit`) are not supported",
            Self::InvalidSignature => "the signature is invalid",
            Self::UnknownKey => "the signing key is not in the issuer's JWKS",
            Self::WrongIssuer => "the issuer (`iss`) does not match",
            Self::WrongAudience => "the audience (`aud`) does not match",
            Self::Expired => "the token has expired",
            Self::NotYetValid => "the token is not valid yet (`nbf`)",
            Self::InvalidSubject => "the subject (`sub`) is missing or too long",
        }
    }
}

impl<'a> Token<'a> {
    /// Parses a token without verifying it.
    pub fn parse(token: &'a str) -> Result<Self, TokenError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(TokenError::Malformed);
        }
        let (signed_part, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed_part.split_once('.').ok_or(TokenError::Malformed)?;
        let bytes = |part: &str| BASE64.decode(part).map_err(|_| TokenError::Malformed);
        let header: Header = serde_json::from_slice(&bytes(header)?).map_err(|_| TokenError::Malformed)?;
        let claims: Value = serde_json::from_slice(&bytes(claims)?).map_err(|_| TokenError::Malformed)?;
        if header.crit.is_some() {
            return Err(TokenError::CriticalHeader);
        }
        Ok(Self { header, signed_part, signature: bytes(signature)?, claims })
    }

    /// The `iss` claim, or an empty string.
    pub fn issuer(&self) -> &str {
        self.claims["iss"].as_str().unwrap_or_default()
    }

    /// The `sub` claim.
    pub fn subject(&self) -> Result<&str, TokenError> {
        let subject = self.claims["sub"].as_str().unwrap_or_default();
        if (1..=MAX_SUBJECT_BYTES).contains(&subject.len()) {
            Ok(subject)
        } else {
            Err(TokenError::InvalidSubject)
        }
    }

    pub const fn claims(&self) -> &Value {
        &self.claims
    }

    /// Returns all claims.
    pub fn into_claims(self) -> Value {
        self.claims
    }

    /// Returns the claim at `path` as text for a header value.
    pub fn claim(&self, path: &[String]) -> Option<String> {
        match path.iter().fold(&self.claims, |value, name| &value[name.as_str()]) {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
                Some(other.to_string())
            }
        }
    }

    /// Verifies the signature, issuer, audience and validity period.
    pub fn verify(&self, issuer: &Issuer, keys: &KeySet, now_s: u64) -> Result<(), TokenError> {
        let Header { alg, kid, crit: _ } = &self.header;
        keys.verify(alg, kid.as_deref(), self.signed_part.as_bytes(), &self.signature)?;
        if issuer.issuer.as_ref().is_some_and(|expected| expected != self.issuer()) {
            return Err(TokenError::WrongIssuer);
        }
        let is_allowed = |audience: &Value| {
            audience.as_str().is_some_and(|value| issuer.audiences.iter().any(|allowed| allowed == value))
        };
        let audience = &self.claims["aud"];
        let audience_matches =
            is_allowed(audience) || audience.as_array().is_some_and(|all| all.iter().any(is_allowed));
        if !issuer.audiences.is_empty() && !audience_matches {
            return Err(TokenError::WrongAudience);
        }
        self.check_validity_period(now_s)
    }

    fn check_validity_period(&self, now_s: u64) -> Result<(), TokenError> {
        // Times are seconds and may have a fraction (RFC 7519, section 2). A non-numeric value is malformed.
        let time_claim = |name: &str| {
            let value = &self.claims[name];
            if value.is_null() { Ok(None) } else { value.as_f64().map(Some).ok_or(TokenError::Malformed) }
        };
        #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are far below 2^52")]
        let to_f64 = |seconds: u64| seconds as f64;
        if time_claim("exp")?.is_some_and(|expires| expires <= to_f64(now_s.saturating_sub(LEEWAY_S))) {
            return Err(TokenError::Expired);
        }
        if time_claim("nbf")?.is_some_and(|not_before| not_before > to_f64(now_s.saturating_add(LEEWAY_S))) {
            return Err(TokenError::NotYetValid);
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "token_test.rs"]
mod tests;
