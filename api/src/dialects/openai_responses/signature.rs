//! The contents of a reasoning item's `encrypted_content`: OpenAI's data unchanged, and other vendors' signatures in an
//! envelope.

use std::borrow::Cow;

use crate::dialects::sealed::{self, Sealed};

/// The prefix of OpenAI's signatures in the canonical model.
const OPENAI: &str = "openai:";

/// Decodes `encrypted_content`. The item's `id` is kept with it, because OpenAI requires both in later requests.
pub(super) fn read(id: &str, encrypted: &str) -> Sealed {
    sealed::open(encrypted).unwrap_or_else(|| Sealed::Signature(format!("{OPENAI}{id}:{encrypted}")))
}

/// The ID and encrypted content of an OpenAI reasoning item, or `None` if another vendor signed.
pub(super) fn of_openai(signature: &str) -> Option<(&str, &str)> {
    signature.strip_prefix(OPENAI)?.split_once(':')
}

/// Encodes a signature for a Responses client.
pub(super) fn written(signature: &str) -> Cow<'_, str> {
    match of_openai(signature) {
        Some((_, encrypted)) => Cow::Borrowed(encrypted),
        None => Cow::Owned(sealed::signature(signature)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_come_back_to_whom_they_belong() {
        for others in ["EqQBCgIYAhIM1gbcDa9GJwZA2b3hGgxB/+djrw==", "google:CsUB/2Yp+w=="] {
            assert_eq!(read("rs_1", &written(others)), Sealed::Signature(others.to_owned()));
            assert_eq!(of_openai(others), None);
        }
        let Sealed::Signature(held) = read("rs_1", "gAAAAABo-_=") else { panic!("a signature") };
        assert_eq!((of_openai(&held), &*written(&held)), (Some(("rs_1", "gAAAAABo-_=")), "gAAAAABo-_="));
        assert!(!sealed::is_anthropics(&held));
        assert_eq!(read("rs_1", &sealed::redacted("d+/=")), Sealed::Redacted("d+/=".to_owned()));
    }
}
