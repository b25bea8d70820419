//! The contents of `thoughtSignature`: Google's signatures unchanged, and other vendors' signatures in an envelope.

use std::borrow::Cow;

use crate::dialects::sealed::{self, Sealed};

/// The prefix of Google's signatures in the canonical model.
const GOOGLE: &str = "google:";

/// Decodes a `thoughtSignature`.
pub(super) fn read(written: &str) -> Sealed {
    sealed::open(written).unwrap_or_else(|| Sealed::Signature(format!("{GOOGLE}{written}")))
}

/// Google's original signature, or `None` if another vendor signed.
pub(super) fn of_google(signature: &str) -> Option<&str> {
    signature.strip_prefix(GOOGLE)
}

/// Encodes a signature for a Gemini client.
pub(super) fn written(signature: &str) -> Cow<'_, str> {
    match of_google(signature) {
        Some(google) => Cow::Borrowed(google),
        None => Cow::Owned(sealed::signature(signature)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_come_back_to_whom_they_belong() {
        let claudes = "EqQBCgIYAhIM1gbcDa9GJwZA2b3hGgxB/+djrw==";
        let to_client = written(claudes);
        assert_eq!(read(&to_client), Sealed::Signature(claudes.to_owned()));
        let other_alphabet = to_client.replace('+', "-").replace('/', "_");
        assert_eq!(read(&other_alphabet), Sealed::Signature(claudes.to_owned()), "an SDK's spelling");
        assert_eq!(of_google(claudes), None);
        assert!(sealed::is_anthropics(claudes));

        for googles in ["CsUB/2Yp+w==", "skip_thought_signature_validator", "not base64!"] {
            let Sealed::Signature(held) = read(googles) else { panic!("{googles}") };
            assert_eq!((of_google(&held), &*written(&held)), (Some(googles), googles));
            assert!(!sealed::is_anthropics(&held));
        }
        assert_eq!(read(&sealed::redacted("d+/=")), Sealed::Redacted("d+/=".to_owned()));
    }
}
