//! Tags thinking signatures with their vendor. A conversation can move between vendors, and each vendor rejects the
//! signatures of the others.
//!
//! | vendor | form in the canonical model, and for chat and Messages clients |
//! | --- | --- |
//! | Anthropic | unchanged |
//! | Google | `google:<signature>` |
//! | OpenRouter | `details:<base64 of reasoning_details>` |
//! | OpenAI | `openai:<reasoning ID>:<encrypted content>` |
//!
//! All vendors' signatures are base64, so they never contain a colon. Some APIs have a signature field that accepts
//! only base64. In that field, another vendor's signature is wrapped in an envelope: the base64 encoding of a
//! `tollgate:` prefix followed by the signature.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The prefix of a wrapped signature, before base64 encoding.
const SIGNATURE_PREFIX: &str = "tollgate:signature:";
/// The prefix of wrapped redacted thinking.
const REDACTED_PREFIX: &str = "tollgate:redacted:";

/// The decoded contents of a signature field.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SignatureData {
    Signature(String),
    /// A complete block of redacted thinking instead of a signature.
    Redacted(String),
}

/// Unwraps an envelope. Returns `None` if the value is the vendor's own signature.
pub(super) fn decode(encoded: &str) -> Option<SignatureData> {
    // SDKs can re-encode the bytes in either base64 alphabet.
    let bytes = crate::client_base64::decode(encoded)?;
    let text = String::from_utf8(bytes).ok()?;
    if let Some(signature) = text.strip_prefix(SIGNATURE_PREFIX) {
        return Some(SignatureData::Signature(signature.to_owned()));
    }
    let data = text.strip_prefix(REDACTED_PREFIX)?;
    Some(SignatureData::Redacted(data.to_owned()))
}

pub(super) fn wrap_signature(signature: &str) -> String {
    BASE64_STANDARD.encode(format!("{SIGNATURE_PREFIX}{signature}"))
}

pub(super) fn wrap_redacted(data: &str) -> String {
    BASE64_STANDARD.encode(format!("{REDACTED_PREFIX}{data}"))
}

/// Whether the signature is Anthropic's, that is, it has no vendor prefix. Anthropic rejects all other signatures.
pub(super) fn is_anthropic_signature(signature: &str) -> bool {
    !signature.contains(':')
}

/// Whether a signature is another vendor's, which the gateway has wrapped.
pub(crate) fn is_wrapped(raw: &str) -> bool {
    decode(raw).is_some()
}
