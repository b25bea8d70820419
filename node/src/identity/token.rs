//! Parses and validates JSON Web Tokens (JWT, RFC 7519).

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde::Deserialize;
use serde_json::Value;
use tollgate_crds::Issuer;

use super::key_set::{KeySet, Verdict};

/// Allowed clock skew between the issuer and this node.
const LEEWAY_S: u64 = 60;
/// Longer tokens are rejected. Most servers refuse headers of this size.
const LONGEST: usize = 16 * 1024;
/// Bounded because the ledger stores subjects.
const LONGEST_SUBJECT: usize = 256;

/// A parsed JWT. Do not trust its contents until [`Token::verify`] succeeds.
#[derive(Debug)]
pub(crate) struct Token<'a> {
    header: Header,
    /// The signed part: `header.payload`.
    text: &'a str,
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
pub(crate) enum Unfit {
    /// The token is not a well-formed JWT.
    Malformed,
    /// The token has a `crit` header. No extensions are supported.
    Critical,
    Forged,
    /// The issuer's key set has no matching key. The cached set may be out of date.
    NoKey,
    Issuer,
    Audience,
    Expired,
    /// The `nbf` claim is in the future.
    TooEarly,
    /// The `sub` claim is missing, empty or too long.
    NoSubject,
}

impl Unfit {
    /// The message for the client.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Malformed => "expected a signed JSON Web Token",
            Self::Critical => "critical headers (`crit`) are not supported",
            Self::Forged => "the signature is invalid",
            Self::NoKey => "the signing key is not in the issuer's JWKS",
            Self::Issuer => "the issuer (`iss`) does not match",
            Self::Audience => "the audience (`aud`) does not match",
            Self::Expired => "the token has expired",
            Self::TooEarly => "the token is not valid yet (`nbf`)",
            Self::NoSubject => "the subject (`sub`) is missing or too long",
        }
    }
}

impl<'a> Token<'a> {
    /// Parses a token without verifying it.
    pub(crate) fn parse(token: &'a str) -> Result<Self, Unfit> {
        if token.len() > LONGEST {
            return Err(Unfit::Malformed);
        }
        let (text, signature) = token.rsplit_once('.').ok_or(Unfit::Malformed)?;
        let (header, claims) = text.split_once('.').ok_or(Unfit::Malformed)?;
        let bytes = |part: &str| BASE64.decode(part).map_err(|_| Unfit::Malformed);
        let header: Header = serde_json::from_slice(&bytes(header)?).map_err(|_| Unfit::Malformed)?;
        let claims: Value = serde_json::from_slice(&bytes(claims)?).map_err(|_| Unfit::Malformed)?;
        if header.crit.is_some() {
            return Err(Unfit::Critical);
        }
        Ok(Self { header, text, signature: bytes(signature)?, claims })
    }

    /// The `iss` claim, or an empty string.
    pub(crate) fn issuer(&self) -> &str {
        self.claims["iss"].as_str().unwrap_or_default()
    }

    /// The `sub` claim.
    pub(crate) fn subject(&self) -> Result<&str, Unfit> {
        let subject = self.claims["sub"].as_str().unwrap_or_default();
        if (1..=LONGEST_SUBJECT).contains(&subject.len()) { Ok(subject) } else { Err(Unfit::NoSubject) }
    }

    /// Returns all claims.
    pub(crate) fn into_claims(self) -> Value {
        self.claims
    }

    /// Returns the claim at `path` as text for a header value.
    pub(crate) fn claim(&self, path: &[String]) -> Option<String> {
        match path.iter().fold(&self.claims, |value, name| &value[name.as_str()]) {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
                Some(other.to_string())
            }
        }
    }

    /// Verifies the signature, issuer, audience and validity period.
    pub(crate) fn verify(&self, issuer: &Issuer, keys: &KeySet, now_s: u64) -> Result<(), Unfit> {
        let Header { alg, kid, crit: _ } = &self.header;
        match keys.verify((alg, kid.as_deref()), self.text.as_bytes(), &self.signature) {
            Verdict::Signed => {}
            Verdict::Forged => return Err(Unfit::Forged),
            Verdict::NoKey => return Err(Unfit::NoKey),
        }
        if issuer.issuer.as_ref().is_some_and(|expected| expected != self.issuer()) {
            return Err(Unfit::Issuer);
        }
        let is_for = |audience: &Value| {
            audience.as_str().is_some_and(|one| issuer.audiences.iter().any(|our| our == one))
        };
        let audience = &self.claims["aud"];
        let for_us = is_for(audience) || audience.as_array().is_some_and(|all| all.iter().any(is_for));
        if !issuer.audiences.is_empty() && !for_us {
            return Err(Unfit::Audience);
        }
        self.in_time(now_s)
    }

    fn in_time(&self, now_s: u64) -> Result<(), Unfit> {
        // Times are seconds and may have a fraction (RFC 7519, section 2). A non-numeric value is malformed.
        let moment = |name: &str| {
            let value = &self.claims[name];
            if value.is_null() { Ok(None) } else { value.as_f64().map(Some).ok_or(Unfit::Malformed) }
        };
        #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 are far below 2^52")]
        let at = |seconds: u64| seconds as f64;
        if moment("exp")?.is_some_and(|end| end <= at(now_s.saturating_sub(LEEWAY_S))) {
            return Err(Unfit::Expired);
        }
        if moment("nbf")?.is_some_and(|begin| begin > at(now_s.saturating_add(LEEWAY_S))) {
            return Err(Unfit::TooEarly);
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "token_test.rs"]
mod tests;
