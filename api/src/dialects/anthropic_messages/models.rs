//! Interprets a model's [`ModelRules`] for Anthropic's API, with defaults for the rules that are not set.

use crate::model_rules::{ModelRules, Samplers, Thinking};

/// The cap for an unknown model. It is Claude Code's default, which compatible servers accept.
const DEFAULT_CAP: u64 = 32_000;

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

pub(super) const fn thinking_support(rules: &ModelRules) -> ThinkingSupport {
    match rules.thinking {
        Some(Thinking::Never | Thinking::Budget) => ThinkingSupport::Budget,
        Some(Thinking::BudgetOrAdaptive | Thinking::Level) | None => ThinkingSupport::Any,
        Some(Thinking::Adaptive) => ThinkingSupport::Adaptive,
        Some(Thinking::Always) => ThinkingSupport::Always,
    }
}

/// Whether the model predates extended thinking.
pub(super) fn never_thinks(rules: &ModelRules) -> bool {
    rules.thinking == Some(Thinking::Never)
}

/// The max output tokens of a model that the catalog has no limit for.
pub(super) fn max_output(rules: &ModelRules) -> u64 {
    rules.default_cap.map_or(DEFAULT_CAP, u64::from)
}

/// The sampling parameters that the model accepts while thinking is disabled.
pub(super) fn samplers(rules: &ModelRules) -> Samplers {
    rules.samplers.unwrap_or(Samplers::All)
}
