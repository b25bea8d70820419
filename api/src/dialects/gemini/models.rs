//! The thinking settings and search billing of each Gemini model, derived from the model ID.
//!
//! Up to Gemini 2.5, thinking has a token budget. From Gemini 3, it has a level. Each generation rejects or misreads
//! the other generation's setting. All text models with levels accept `LOW` and `HIGH`.
//!
//! A *signature* is opaque data that a provider returns with a model's thinking, and expects back in the next request.

/// The thinking settings that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThinkingSupport {
    /// The model does not think and rejects thinking settings.
    Never,
    /// A token budget within a range.
    Budget(BudgetRange),
    /// A level. Some models lack `MEDIUM`.
    Level { medium: MediumLevel },
    /// `MINIMAL` or `HIGH`: Flash image models (Google's image generation guide).
    MinimalOrHigh,
    /// The model thinks but has no setting for it: other image models.
    Fixed,
    /// An unknown model. The client's settings are passed on.
    Any,
}

/// The range of thinking budgets, in tokens, that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BudgetRange {
    pub(super) min: u64,
    pub(super) max: u64,
    /// The budget that is closest to disabling thinking.
    pub(super) off: u64,
}

/// Whether a model supports the `MEDIUM` level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MediumLevel {
    Supported,
    Unsupported,
}

/// Whether a model requires signatures on function calls from earlier turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SignaturePolicy {
    Required,
    /// Also required on the first part after the thinking and on each image (Gemini 3 developer guide). Otherwise the
    /// API returns "Image part is missing a thought_signature".
    RequiredOnImages,
    Optional,
}

pub(super) fn thinking_support(model: &str) -> ThinkingSupport {
    // The first matching arm applies. The Pro models of Gemini 2.5 cannot disable thinking, so `off` is their minimum.
    let Some(ModelId { major, minor, variant }) = parse_model_id(model) else { return ThinkingSupport::Any };
    match (major, minor) {
        (0 | 1, _) | (2, 0..=4) => ThinkingSupport::Never,
        (2, _) if generates_images(model) => ThinkingSupport::Never,
        _ if generates_images(model) && variant.starts_with("flash") => ThinkingSupport::MinimalOrHigh,
        _ if generates_images(model) => ThinkingSupport::Fixed,
        (2, _) if variant.starts_with("pro") => {
            ThinkingSupport::Budget(BudgetRange { min: 128, max: 32_768, off: 128 })
        }
        (2, _) if variant.starts_with("flash-lite") => {
            ThinkingSupport::Budget(BudgetRange { min: 512, max: 24_576, off: 0 })
        }
        (2, _) => ThinkingSupport::Budget(BudgetRange { min: 1, max: 24_576, off: 0 }),
        (3, 0) if variant.starts_with("pro") => ThinkingSupport::Level { medium: MediumLevel::Unsupported },
        (_, _) => ThinkingSupport::Level { medium: MediumLevel::Supported },
    }
}

/// Whether `model` can return images.
pub(super) fn generates_images(model: &str) -> bool {
    model.contains("-image") || model.contains("nano-banana")
}

pub(super) fn signature_policy(model: &str) -> SignaturePolicy {
    match parse_model_id(model) {
        Some(id) if id.major >= 3 && generates_images(model) => SignaturePolicy::RequiredOnImages,
        Some(id) if id.major >= 3 => SignaturePolicy::Required,
        Some(_) | None => SignaturePolicy::Optional,
    }
}

pub(in crate::dialects) fn requires_signatures(model: &str) -> bool {
    signature_policy(model) != SignaturePolicy::Optional
}

/// Whether a part can have its own `mediaResolution` (Google's media resolution guide).
pub(super) fn accepts_part_resolution(model: &str) -> bool {
    parse_model_id(model).is_some_and(|id| id.major >= 3)
}

/// Whether `model` accepts frequency and presence penalties. Gemini 2.5 and later return "Penalty is not enabled for
/// this model".
pub(super) fn accepts_penalties(model: &str) -> bool {
    parse_model_id(model).is_none_or(|id| (id.major, id.minor) < (2, 5))
}

/// Whether all searches in a request are billed as one, which is the case up to Gemini 2.5.
pub(crate) fn bills_searches_per_request(model: &str) -> bool {
    parse_model_id(model).is_some_and(|id| id.major <= 2)
}

/// The parts of a model ID.
struct ModelId<'a> {
    major: u32,
    minor: u32,
    /// What follows the version, such as `flash-001`.
    variant: &'a str,
}

/// Parses the version and variant from an ID such as `gemini-2.5-flash-001`. An ID without a version
/// (`gemini-flash-latest`) means the newest.
fn parse_model_id(model: &str) -> Option<ModelId<'_>> {
    let rest = model.rsplit('/').next()?.strip_prefix("gemini-")?;
    let (version, variant) = rest.split_once('-').unwrap_or((rest, ""));
    let (major, minor) = version.split_once('.').unwrap_or((version, "0"));
    Some(match (major.parse(), minor.parse()) {
        (Ok(major), Ok(minor)) => ModelId { major, minor, variant },
        (_, _) => ModelId { major: u32::MAX, minor: 0, variant: rest },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_thinking_and_signature_rules_from_model_name() {
        use SignaturePolicy::{Optional, Required};
        let budget = |min_tokens, max_tokens, off| {
            ThinkingSupport::Budget(BudgetRange { min: min_tokens, max: max_tokens, off })
        };
        let level = |medium| ThinkingSupport::Level { medium };
        #[rustfmt::skip]
        let cases = [
            // model                           thinking                  signatures
            ("gemini-1.5-pro-002",             ThinkingSupport::Never,          Optional),
            ("gemini-2.0-flash",               ThinkingSupport::Never,          Optional),
            ("gemini-2.5-pro",                 budget(128, 32_768, 128), Optional),
            ("gemini-2.5-flash-lite",          budget(512, 24_576, 0),   Optional),
            ("gemini-2.5-flash-preview-09-25", budget(1, 24_576, 0),     Optional),
            ("gemini-3-pro-preview",           level(MediumLevel::Unsupported),   Required), // low and high only
            ("gemini-3.1-pro-preview",         level(MediumLevel::Supported),     Required),
            ("gemini-3-flash-preview",         level(MediumLevel::Supported),     Required),
            ("gemini-4-argon",                 level(MediumLevel::Supported),     Required),
            ("gemini-flash-latest",            level(MediumLevel::Supported),     Required), // whatever is newest
            ("google/gemini-2.5-pro",          budget(128, 32_768, 128), Optional),
            ("gemma-4-31b",                    ThinkingSupport::Any,            Optional),
            ("1234567890",                     ThinkingSupport::Any,            Optional), // a tuned one
        ];
        for (model, expected, signs) in cases {
            assert_eq!((thinking_support(model), signature_policy(model)), (expected, signs), "{model}");
        }
    }
}
