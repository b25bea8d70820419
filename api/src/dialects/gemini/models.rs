//! Decides from a model's rules which parts of a Gemini request must carry a signature.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

use crate::model_rules::ModelRules;

/// Whether a model requires signatures on function calls from earlier turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignaturePolicy {
    Required,
    /// Also required on the first part after the thinking and on each image (Gemini 3 developer guide). Otherwise the
    /// API returns "Image part is missing a thought_signature".
    RequiredOnImages,
    Optional,
}

pub(super) fn signature_policy(rules: &ModelRules) -> SignaturePolicy {
    if rules.needs_signatures != Some(true) {
        SignaturePolicy::Optional
    } else if rules.generates_images == Some(true) {
        SignaturePolicy::RequiredOnImages
    } else {
        SignaturePolicy::Required
    }
}
