//! Encodes and decodes a reasoning item's `encrypted_content`. OpenAI's data is unchanged, and other vendors'
//! signatures are wrapped (see `signature_envelope`).

use std::borrow::Cow;

use crate::dialects::signature_envelope::{self, SignatureData};

/// The prefix of OpenAI's signatures in the canonical model.
const OPENAI_PREFIX: &str = "openai:";

/// Decodes `encrypted_content`. The item's `id` is kept with it, because OpenAI requires both in later requests.
pub(super) fn decode(id: &str, encrypted: &str) -> SignatureData {
    signature_envelope::decode(encrypted)
        .unwrap_or_else(|| SignatureData::Signature(format!("{OPENAI_PREFIX}{id}:{encrypted}")))
}

/// The ID and encrypted content of an OpenAI reasoning item, or `None` if another vendor signed.
pub(super) fn as_openai(signature: &str) -> Option<(&str, &str)> {
    signature.strip_prefix(OPENAI_PREFIX)?.split_once(':')
}

/// Encodes a signature for a Responses client.
pub(super) fn encode(signature: &str) -> Cow<'_, str> {
    match as_openai(signature) {
        Some((_, encrypted)) => Cow::Borrowed(encrypted),
        None => Cow::Owned(signature_envelope::wrap_signature(signature)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_round_trip_to_their_provider() {
        for others in ["EqQBCgIYAhIM1gbcDa9GJwZA2b3hGgxB/+djrw==", "google:CsUB/2Yp+w=="] {
            assert_eq!(decode("rs_1", &encode(others)), SignatureData::Signature(others.to_owned()));
            assert_eq!(as_openai(others), None);
        }
        let SignatureData::Signature(stored) = decode("rs_1", "gAAAAABo-_=") else { panic!("a signature") };
        assert_eq!((as_openai(&stored), &*encode(&stored)), (Some(("rs_1", "gAAAAABo-_=")), "gAAAAABo-_="));
        assert!(!signature_envelope::is_anthropic_signature(&stored));
        assert_eq!(
            decode("rs_1", &signature_envelope::wrap_redacted("d+/=")),
            SignatureData::Redacted("d+/=".to_owned())
        );
    }
}
