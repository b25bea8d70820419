//! Encodes and decodes Gemini's `thoughtSignature`.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.
//! In the canonical model, Google's signatures have a prefix that tells them from other vendors'. On the wire they are
//! unchanged, and other vendors' signatures are wrapped (see `signature_envelope`).

use std::borrow::Cow;

use crate::dialects::signature_envelope::{self, SignatureData};

/// The prefix of Google's signatures in the canonical model.
const GOOGLE_PREFIX: &str = "google:";

/// Decodes a `thoughtSignature`.
pub(super) fn decode(raw: &str) -> SignatureData {
    signature_envelope::decode(raw).unwrap_or_else(|| SignatureData::Signature(from_google(raw)))
}

/// The canonical form of Google's own signature.
pub(in crate::dialects) fn from_google(signature: &str) -> String {
    format!("{GOOGLE_PREFIX}{signature}")
}

/// Google's original signature, or `None` if another vendor signed.
pub(in crate::dialects) fn as_google(signature: &str) -> Option<&str> {
    signature.strip_prefix(GOOGLE_PREFIX)
}

/// Encodes a signature for a Gemini client.
pub(super) fn encode(signature: &str) -> Cow<'_, str> {
    match as_google(signature) {
        Some(google) => Cow::Borrowed(google),
        None => Cow::Owned(signature_envelope::wrap_signature(signature)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_round_trip_to_their_provider() {
        let claudes = "EqQBCgIYAhIM1gbcDa9GJwZA2b3hGgxB/+djrw==";
        let to_client = encode(claudes);
        assert_eq!(decode(&to_client), SignatureData::Signature(claudes.to_owned()));
        let other_alphabet = to_client.replace('+', "-").replace('/', "_");
        assert_eq!(
            decode(&other_alphabet),
            SignatureData::Signature(claudes.to_owned()),
            "an SDK's spelling"
        );
        assert_eq!(as_google(claudes), None);
        assert!(signature_envelope::is_anthropic_signature(claudes));

        for googles in ["CsUB/2Yp+w==", "skip_thought_signature_validator", "not base64!"] {
            let SignatureData::Signature(stored) = decode(googles) else { panic!("{googles}") };
            assert_eq!((as_google(&stored), &*encode(&stored)), (Some(googles), googles));
            assert!(!signature_envelope::is_anthropic_signature(&stored));
        }
        assert_eq!(
            decode(&signature_envelope::wrap_redacted("d+/=")),
            SignatureData::Redacted("d+/=".to_owned())
        );
    }
}
