//! The parameters that each Claude model accepts, derived from the model ID.
//!
//! | model | thinking | `temperature`, `top_p`, `top_k` |
//! | --- | --- | --- |
//! | up to Claude 4.0 | a budget, or off | all |
//! | Claude 4.1 to 4.5 | a budget, or off | `temperature` or `top_p`, not both |
//! | Claude 4.6 | adaptive, a budget, or off | `temperature` or `top_p`, not both |
//! | Opus 4.7, Opus 4.8, Opus 5, Sonnet 5 | adaptive, or off; the last two think by default | none |
//! | later models | always adaptive | none |
//!
//! The lists contain only older models, so a new model needs no change here. Entries match as substrings, because an ID
//! can also contain a snapshot date, a region or a vendor.

use crate::canonical::Effort;

/// Models up to Claude 4.0.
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
const UP_TO_5: &[&str] = &["claude-opus-4-7", "claude-opus-4-8"];

/// Claude 5 models. Only a date may follow the name, because `claude-opus-5-5` is a different generation.
const OF_5: &[&str] = &["claude-opus-5", "claude-sonnet-5"];

/// Every Anthropic model ID contains this. Any other name may be another vendor's model.
const CLAUDE: &str = "claude-";

/// The sampling parameters that a model accepts while thinking is disabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::dialects) enum Samplers {
    All,
    /// `temperature` and `top_p` are mutually exclusive.
    TemperatureOrTopP,
    None,
}

/// The thinking modes that a model accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Thinking {
    /// A token budget, or disabled.
    Budget,
    /// A token budget, adaptive, or disabled. Also used for unknown models.
    Any,
    /// Adaptive, or disabled.
    Adaptive,
    /// Adaptive. Thinking cannot be disabled.
    Always,
}

pub(super) fn thinking(model: &str) -> Thinking {
    if is_any(model, UP_TO_4_0) || is_any(model, UP_TO_4_5) {
        Thinking::Budget
    } else if is_any(model, UP_TO_4_6) || !model.contains(CLAUDE) {
        Thinking::Any
    } else if is_any(model, UP_TO_5) || OF_5.iter().any(|name| is_exactly(model, name)) {
        Thinking::Adaptive
    } else {
        Thinking::Always
    }
}

/// The closest effort that `model` supports. `xhigh` was added after Claude 4.6.
pub(super) fn effort(model: &str, wish: Effort) -> Effort {
    let knows_xhigh = ![UP_TO_4_0, UP_TO_4_5, UP_TO_4_6, &["claude-mythos-preview"]]
        .iter()
        .any(|names| is_any(model, names));
    if wish == Effort::Xhigh && !knows_xhigh { Effort::High } else { wish }
}

/// The `output_config.effort` that `model` accepts. Before Claude 4.6 only Opus 4.5 has the field, up to `high`
/// (Anthropic's "What's new in Claude 4.5").
pub(super) fn output_effort(model: &str, effort: Effort) -> Option<Effort> {
    if thinking(model) == Thinking::Budget {
        model.contains("claude-opus-4-5").then(|| effort.min(Effort::High))
    } else {
        Some(effort)
    }
}

/// Whether `model` predates extended thinking, which was added in Claude 3.7 Sonnet.
pub(super) fn never_thinks(model: &str) -> bool {
    model.contains("claude-3") && !is_any(model, &["claude-3-7", "claude-3.7"])
}

/// Whether `model` thinks when the request has no thinking settings.
pub(super) fn thinks_unasked(model: &str) -> bool {
    match thinking(model) {
        Thinking::Always => true,
        Thinking::Adaptive => !is_any(model, UP_TO_5),
        Thinking::Budget | Thinking::Any => false,
    }
}

/// Whether `model` rejects a prefilled assistant message with "The conversation must end with a user message".
pub(crate) fn refuses_to_go_on(model: &str) -> bool {
    model.contains(CLAUDE) && !is_any(model, UP_TO_4_0) && !is_any(model, UP_TO_4_5)
}

pub(super) fn samplers(model: &str) -> Samplers {
    if !model.contains(CLAUDE) || is_any(model, UP_TO_4_0) {
        Samplers::All
    } else if is_any(model, UP_TO_4_5) || is_any(model, UP_TO_4_6) {
        Samplers::TemperatureOrTopP
    } else {
        Samplers::None
    }
}

/// Whether `model` is `name`, optionally followed by a date or a cloud provider's suffix.
fn is_exactly(model: &str, name: &str) -> bool {
    let after = model.split_once(name).map(|(_, after)| after);
    after.is_some_and(|after| after.is_empty() || after.starts_with("-20") || after.starts_with(['@', ':']))
}

fn is_any(model: &str, names: &[&str]) -> bool {
    names.iter().any(|name| model.contains(name))
}

#[cfg(test)]
mod tests {
    use super::{Samplers, Thinking, samplers, thinking};

    #[test]
    fn models_are_told_apart() {
        use Samplers::{All, None, TemperatureOrTopP as One};
        use Thinking::{Adaptive, Always, Any, Budget};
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
            ("my-own-alias",                               Any,      All),  // whose?
        ];
        for (model, thinks, expected) in cases {
            assert_eq!(thinking(model), thinks, "{model}");
            assert_eq!(samplers(model), expected, "{model}");
        }
    }
}
