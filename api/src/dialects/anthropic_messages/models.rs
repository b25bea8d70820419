//! The parameters that each Claude model accepts, derived from the model ID.
//!
//! | model | thinking | `temperature`, `top_p`, `top_k` |
//! | --- | --- | --- |
//! | up to Claude 4.0 | a token budget, or off | all |
//! | Claude 4.1 to 4.5 | a token budget, or off | `temperature` or `top_p`, not both |
//! | Claude 4.6 | adaptive, a token budget, or off | `temperature` or `top_p`, not both |
//! | Opus 4.7, Opus 4.8, Opus 5, Sonnet 5 | adaptive, or off; the last two think by default | none |
//! | later models | always adaptive | none |
//!
//! The lists contain only older models, so a new model needs no change here. Entries match as substrings, because an ID
//! can also contain a snapshot date, a region or a vendor.

use crate::canonical::Effort;

/// Models up to Claude 4.0. The endings `-4-2` and `-4@` match a 4.0 model with a date, as in `claude-opus-4-20250514`
/// and `claude-opus-4@20250514`.
const UP_TO_4_0: &[&str] = &[
    "claude-3",
    "claude-opus-4-0",
    "claude-opus-4-2",
    "claude-opus-4@",
    "claude-sonnet-4-0",
    "claude-sonnet-4-2",
    "claude-sonnet-4@",
];

/// Claude 4.1 to 4.5 models.
const UP_TO_4_5: &[&str] = &["claude-opus-4-1", "claude-opus-4-5", "claude-sonnet-4-5", "claude-haiku-4-5"];

/// Claude 4.6 models.
const UP_TO_4_6: &[&str] = &["claude-opus-4-6", "claude-sonnet-4-6"];

/// Claude 4.7 and 4.8 models.
const UP_TO_4_8: &[&str] = &["claude-opus-4-7", "claude-opus-4-8"];

/// Claude 5 models. Only a date may follow the name, because `claude-opus-5-5` is a different generation.
const VERSION_5: &[&str] = &["claude-opus-5", "claude-sonnet-5"];

/// Every Anthropic model ID contains this. Any other name may be another vendor's model.
pub(super) const CLAUDE: &str = "claude-";

/// The sampling parameters that a model accepts while thinking is disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::dialects) enum SamplingSupport {
    All,
    /// `temperature` and `top_p` are mutually exclusive.
    TemperatureOrTopP,
    None,
}

/// The thinking modes that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ThinkingSupport {
    /// A token budget, or disabled.
    Budget,
    /// A token budget, adaptive, or disabled. Also used for unknown models.
    Any,
    /// Adaptive, or disabled.
    Adaptive,
    /// Adaptive. Thinking cannot be disabled.
    Always,
}

pub(super) fn thinking_support(model: &str) -> ThinkingSupport {
    if matches_any(model, UP_TO_4_0) || matches_any(model, UP_TO_4_5) {
        ThinkingSupport::Budget
    } else if matches_any(model, UP_TO_4_6) || !model.contains(CLAUDE) {
        ThinkingSupport::Any
    } else if matches_any(model, UP_TO_4_8) || VERSION_5.iter().any(|name| is_exactly(model, name)) {
        ThinkingSupport::Adaptive
    } else {
        ThinkingSupport::Always
    }
}

/// The closest effort that `model` supports. `xhigh` was added after Claude 4.6.
pub(super) fn closest_effort(model: &str, requested: Effort) -> Effort {
    let supports_xhigh = ![UP_TO_4_0, UP_TO_4_5, UP_TO_4_6, &["claude-mythos-preview"]]
        .iter()
        .any(|names| matches_any(model, names));
    if requested == Effort::Xhigh && !supports_xhigh { Effort::High } else { requested }
}

/// The `output_config.effort` that `model` accepts. Before Claude 4.6 only Opus 4.5 has the field, up to `high`
/// (Anthropic's "What's new in Claude 4.5").
pub(super) fn output_effort(model: &str, effort: Effort) -> Option<Effort> {
    if thinking_support(model) == ThinkingSupport::Budget {
        model.contains("claude-opus-4-5").then(|| effort.min(Effort::High))
    } else {
        Some(effort)
    }
}

/// Whether `model` predates extended thinking, which was added in Claude 3.7 Sonnet.
pub(super) fn never_thinks(model: &str) -> bool {
    model.contains("claude-3") && !matches_any(model, &["claude-3-7", "claude-3.7"])
}

/// The max output tokens of a model that the catalog has no limit for (Anthropic's "Models overview").
pub(super) fn max_output(model: &str) -> u64 {
    if matches_any(model, &["claude-3-5", "claude-3.5"]) {
        8_192
    } else if never_thinks(model) || matches_any(model, &["claude-2", "claude-v", "claude-instant"]) {
        4_096
    } else if !model.contains(CLAUDE) {
        32_000 // Claude Code's default, which compatible servers accept.
    } else if thinking_support(model) != ThinkingSupport::Budget {
        128_000
    } else if model.contains("opus") && !model.contains("opus-4-5") {
        32_000
    } else {
        64_000
    }
}

/// Whether `model` rejects a prefilled assistant message with "The conversation must end with a user message".
pub(crate) fn rejects_prefill(model: &str) -> bool {
    model.contains(CLAUDE) && !matches_any(model, UP_TO_4_0) && !matches_any(model, UP_TO_4_5)
}

pub(super) fn sampling_support(model: &str) -> SamplingSupport {
    if !model.contains(CLAUDE) || matches_any(model, UP_TO_4_0) {
        SamplingSupport::All
    } else if matches_any(model, UP_TO_4_5) || matches_any(model, UP_TO_4_6) {
        SamplingSupport::TemperatureOrTopP
    } else {
        SamplingSupport::None
    }
}

/// Whether `model` is `name`, optionally followed by a date or a cloud provider's suffix.
fn is_exactly(model: &str, name: &str) -> bool {
    let after = model.split_once(name).map(|(_, after)| after);
    after.is_some_and(|after| after.is_empty() || after.starts_with("-20") || after.starts_with(['@', ':']))
}

fn matches_any(model: &str, names: &[&str]) -> bool {
    names.iter().any(|name| model.contains(name))
}

#[cfg(test)]
mod tests {
    use super::{SamplingSupport, ThinkingSupport, sampling_support, thinking_support};

    #[test]
    fn detects_thinking_and_sampling_support_from_model_id() {
        use SamplingSupport::{All, None, TemperatureOrTopP as One};
        use ThinkingSupport::{Adaptive, Always, Any, Budget};
        #[rustfmt::skip]
        let cases = [
            // id                                          thinking  samplers
            ("claude-3-7-sonnet-20250219",                 Budget,   All),
            ("claude-opus-4-20250514",                     Budget,   All),
            ("claude-opus-4-1-20250805",                   Budget,   One),
            ("claude-sonnet-4@20250514",                   Budget,   All),
            ("claude-haiku-4-5",                           Budget,   One),
            ("eu.anthropic.claude-opus-4-5-20251101-v1:0", Budget,   One),
            ("claude-sonnet-4-6",                          Any,      One),  // adaptive is recommended
            ("claude-opus-4-8",                            Adaptive, None),
            ("global.anthropic.claude-opus-5",             Adaptive, None),
            ("claude-opus-5-20260724",                     Adaptive, None),
            ("claude-sonnet-5@20260630",                   Adaptive, None),
            ("claude-opus-5-5",                            Always,   None),
            ("claude-sonnet-5-5",                          Always,   None),
            ("claude-fable-5-1",                           Always,   None),
            ("my-own-alias",                               Any,      All),  // unknown model
        ];
        for (model, thinks, expected) in cases {
            assert_eq!(thinking_support(model), thinks, "{model}");
            assert_eq!(sampling_support(model), expected, "{model}");
        }
    }
}
