//! Computes `max_tokens` and the thinking settings that the target model accepts. In this file, "budget" means
//! Anthropic's limit on thinking tokens, not a Tollgate budget.
//!
//! Up to Claude 4.5, thinking has a token budget (`enabled`). The budget counts towards `max_tokens`, is at least 1,024
//! and must be less than `max_tokens`. From Claude 4.6, the model decides how much to think (`adaptive`), guided by an
//! effort level; 4.7 and later reject budgets. The model's rules say which form applies. A request that uses a form
//! that the model rejects is converted.

use super::models::{self, ThinkingSupport};
use crate::canonical::{Effort, Reasoning, ReasoningMode, Request};
use crate::dialects::EncodeTarget;
use crate::model_rules::ModelRules;

/// A thinking budget leaves this much of the model's maximum for the response.
const MIN_RESPONSE_TOKENS: u64 = 4096;

/// Anthropic rejects smaller thinking budgets.
const MIN_THINKING_TOKENS: u64 = 1024;

/// `max_tokens` and the thinking settings that fit within it.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::dialects) struct Budget {
    pub(in crate::dialects) max_tokens: u64,
    pub(in crate::dialects) mode: Option<ReasoningMode>,
    /// For `output_config`.
    pub(in crate::dialects) effort: Option<Effort>,
}

impl Budget {
    /// Whether thinking is enabled. Most sampling parameters are then forbidden.
    pub(super) fn is_thinking(&self) -> bool {
        match self.mode {
            Some(ReasoningMode::Budget(_) | ReasoningMode::Adaptive) => true,
            Some(ReasoningMode::Off) | None => false,
        }
    }
}

/// The target model and the limits on its output tokens.
#[derive(Clone, Copy)]
pub(in crate::dialects) struct OutputLimits<'a> {
    pub(in crate::dialects) rules: &'a ModelRules,
    /// The client's limit.
    pub(in crate::dialects) max_output: Option<u64>,
    /// The gateway's limit.
    pub(in crate::dialects) cap: Option<u64>,
    /// The model's limit, if the catalog has it.
    pub(in crate::dialects) model_max: Option<u64>,
}

impl<'a> OutputLimits<'a> {
    pub(in crate::dialects) const fn of(request: &Request, target: &'a EncodeTarget<'_>) -> Self {
        let cap = target.output_cap;
        let model_max = target.model_max_output;
        Self { rules: &target.rules, max_output: request.max_output, cap, model_max }
    }
}

/// The `max_tokens` for a request that has none. Anthropic requires it, and in the other APIs no cap means the model's
/// maximum.
pub(crate) fn default_max_tokens(rules: &ModelRules, model_max: Option<u64>, cap: Option<u64>) -> u64 {
    model_max.unwrap_or_else(|| models::max_output(rules)).min(cap.unwrap_or(u64::MAX))
}

/// Fits the requested thinking within the output limit. Thinking is omitted if it does not fit: Anthropic rejects a
/// budget below its minimum, and effort is only a hint.
pub(in crate::dialects) fn fit(reasoning: &Reasoning, limits: OutputLimits<'_>) -> Budget {
    let OutputLimits { rules, max_output, cap, model_max } = limits;
    let max_tokens = match max_output {
        Some(requested) => requested.min(cap.unwrap_or(u64::MAX)),
        None => default_max_tokens(rules, model_max, cap),
    };
    let thinking = models::thinking_support(rules);
    let (mode, effort) =
        if models::never_thinks(rules) { (None, None) } else { adapt_to_model(thinking, reasoning) };
    // If the model has no effort levels, the effort is kept, so that it can be converted to a budget below.
    let effort = effort.map(|effort| rules.nearest_effort(effort).unwrap_or(effort));
    // A budget below Anthropic's minimum leaves thinking out of the request.
    let with_budget = |tokens: u64, effort| Budget {
        max_tokens,
        mode: (tokens >= MIN_THINKING_TOKENS).then_some(ReasoningMode::Budget(tokens)),
        effort,
    };
    match (mode, effort) {
        (Some(ReasoningMode::Budget(tokens)), effort) => {
            // The client chose this budget, so reduce it only as much as needed.
            // With an explicit limit, the budget only has to be below `max_tokens`, so one token is left over.
            let response_tokens = if max_output.or(cap).is_some() { 1 } else { MIN_RESPONSE_TOKENS };
            with_budget(tokens.min(max_tokens.saturating_sub(response_tokens)), effort)
        }
        (None, Some(effort)) if thinking == ThinkingSupport::Budget => {
            // Thinking gets at most half of the limit, to leave tokens for the response.
            // If half is below Anthropic's minimum budget, that minimum is used, provided that it fits.
            let max_budget = (max_tokens / 2).max(MIN_THINKING_TOKENS.min(max_tokens.saturating_sub(1)));
            with_budget(budget_for_effort(effort).min(max_budget), None)
        }
        // Newer models take the effort itself, together with adaptive thinking.
        (None, Some(_)) => Budget { max_tokens, mode: Some(ReasoningMode::Adaptive), effort },
        (Some(ReasoningMode::Off | ReasoningMode::Adaptive) | None, _) => Budget { max_tokens, mode, effort },
    }
}

/// Returns the mode and the effort to use. A mode that the model rejects is replaced by `None` and the closest effort,
/// from which [`fit`] then derives a mode that the model accepts.
pub(super) fn adapt_to_model(
    thinking: ThinkingSupport,
    reasoning: &Reasoning,
) -> (Option<ReasoningMode>, Option<Effort>) {
    let Reasoning { mode, effort, display: _ } = *reasoning;
    match (thinking, mode) {
        // The model takes only budgets.
        (ThinkingSupport::Budget, Some(ReasoningMode::Adaptive)) => (None, effort.or(Some(Effort::High))),
        // The model rejects budgets.
        (ThinkingSupport::Adaptive | ThinkingSupport::Always, Some(ReasoningMode::Budget(tokens))) => {
            (None, effort.or(Some(Effort::from_budget(tokens))))
        }
        // The model cannot disable thinking.
        (ThinkingSupport::Always, Some(ReasoningMode::Off)) => (None, Some(Effort::Low)),
        // With thinking disabled, the model rejects an effort above `high`.
        (ThinkingSupport::Adaptive, Some(ReasoningMode::Off)) => {
            (mode, effort.map(|effort| effort.min(Effort::High)))
        }
        // The model accepts the settings as they are.
        (ThinkingSupport::Budget, Some(ReasoningMode::Budget(_) | ReasoningMode::Off) | None)
        | (ThinkingSupport::Any, _)
        | (ThinkingSupport::Adaptive | ThinkingSupport::Always, Some(ReasoningMode::Adaptive) | None) => {
            (mode, effort)
        }
    }
}

/// The thinking token budget for an effort level. Budgets range from Anthropic's minimum to a size that fits in one
/// response of every thinking model.
pub(in crate::dialects) const fn budget_for_effort(effort: Effort) -> u64 {
    match effort {
        Effort::None => 0,
        Effort::Minimal => MIN_THINKING_TOKENS,
        Effort::Low => 4096,
        Effort::Medium => 8192,
        Effort::High => 16_384,
        Effort::Xhigh | Effort::Max => 24_576,
    }
}

/// The value of `output_config.effort`, which has no level below `low`.
pub(in crate::dialects) const fn effort_name(effort: Effort) -> &'static str {
    match effort {
        Effort::None | Effort::Minimal => Effort::Low.name(),
        Effort::Low | Effort::Medium | Effort::High | Effort::Xhigh | Effort::Max => effort.name(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Budget, ModelRules, OutputLimits, fit};
    use crate::canonical::{Effort, Reasoning, ReasoningMode};
    use crate::endpoint::Schema;

    #[test]
    fn thinking_budget_fits_within_max_tokens() {
        use Effort::{High, Low, Max, Medium, Minimal, Xhigh};
        use ReasoningMode::{Adaptive, Budget as Tokens, Off};
        const OLD: &str = "us.anthropic.claude-sonnet-4-5-20250929-v1:0";
        const BOTH: &str = "claude-sonnet-4-6";
        const NEW: &str = "claude-opus-4-8";
        const EVER: &str = "claude-opus-5-5";
        #[rustfmt::skip]
        let cases = [
            // model  mode                effort         own           cap           max     mode                  effort         why
            (OLD,  None,                  None,          None,         None,         64_000, None,                 None),         // the model's maximum
            (OLD,  None,                  None,          Some(10),     None,         10,     None,                 None),         // the client's own
            (OLD,  None,                  None,          Some(10),     Some(20),     10,     None,                 None),         // never raised
            (OLD,  None,                  None,          Some(20),     Some(10),     10,     None,                 None),         // the cap
            (OLD,  None,                  None,          None,         Some(9000),   9000,   None,                 None),         // only the cap
            (OLD,  None,                  Some(Medium),  None,         None,         64_000, Some(Tokens(8192)),   None),         // room for both
            (OLD,  None,                  Some(High),    Some(8000),   None,         8000,   Some(Tokens(4000)),   None),         // half is left for the response
            (OLD,  None,                  Some(Low),     Some(1500),   None,         1500,   Some(Tokens(1024)),   None),         // at least the minimum
            (OLD,  None,                  Some(Low),     Some(1024),   None,         1024,   None,                 None),         // below max_tokens: impossible
            (OLD,  None,                  Some(Minimal), Some(0),      None,         0,      None,                 None),
            (OLD,  Some(Tokens(3000)),    None,          Some(8000),   None,         8000,   Some(Tokens(3000)),   None),         // as the client chose
            (OLD,  Some(Tokens(3000)),    None,          Some(8000),   Some(2000),   2000,   Some(Tokens(1999)),   None),         // the cap cuts both
            (OLD,  Some(Tokens(3000)),    None,          Some(8000),   Some(500),    500,    None,                 None),         // too little to think
            (OLD,  Some(Tokens(u64::MAX)), None,         None,         None,         64_000, Some(Tokens(59_904)), None),         // room for the response
            (OLD,  Some(Off),             Some(High),    None,         None,         64_000, Some(Off),            Some(High)),   // the mode wins
            (NEW,  None,                  Some(Max),     None,         None,         128_000,Some(Adaptive),       Some(Max)),    // refuses budgets
            (NEW,  None,                  Some(Low),     Some(300),    None,         300,    Some(Adaptive),       Some(Low)),
            (NEW,  Some(Tokens(3000)),    None,          Some(8000),   None,         8000,   Some(Adaptive),       Some(Low)),    // the budget becomes an effort
            (NEW,  Some(Tokens(3000)),    Some(Max),     Some(8000),   None,         8000,   Some(Adaptive),       Some(Max)),    // an explicit effort wins
            (BOTH, Some(Tokens(3000)),    None,          Some(8000),   None,         8000,   Some(Tokens(3000)),   None),         // a supported budget is kept
            (OLD,  Some(Adaptive),        None,          None,         None,         64_000, Some(Tokens(16_384)), None),         // high is the default effort
            (OLD,  Some(Adaptive),        Some(Low),     None,         None,         64_000, Some(Tokens(4096)),   None),
            (NEW,  Some(Off),             Some(Max),     None,         None,         128_000,Some(Off),            Some(High)),   // the highest effort allowed with thinking off
            (EVER, Some(Off),             None,          Some(300),    None,         300,    Some(Adaptive),       Some(Low)),    // thinking cannot be disabled
            (EVER, Some(Tokens(3000)),    None,          Some(8000),   None,         8000,   Some(Adaptive),       Some(Low)),
            (NEW,  Some(Adaptive),        Some(Low),     None,         None,         128_000,Some(Adaptive),       Some(Low)),
            (NEW,  None,                  None,          None,         None,         128_000,None,                 None),
            (OLD,  None,                  None,          None,         Some(99_000), 64_000, None,                 None),         // a cap above the model's maximum
            (BOTH, None,                  Some(Xhigh),   None,         None,         128_000,Some(Adaptive),       Some(High)),   // only later models accept xhigh
        ];
        for (model, mode, effort, max_output, cap, max_tokens, expected_mode, expected_effort) in cases {
            let reasoning = Reasoning { mode, effort, display: None };
            let rules = &ModelRules::built_in(Schema::Anthropic, model);
            let budget = fit(&reasoning, OutputLimits { rules, max_output, cap, model_max: None });
            let expected = Budget { max_tokens, mode: expected_mode, effort: expected_effort };
            assert_eq!(budget, expected, "{model} {reasoning:?} {max_output:?} {cap:?}");
        }
    }

    #[test]
    fn models_before_claude_3_7_get_no_thinking() {
        let reasoning = Reasoning { effort: Some(Effort::Medium), ..Reasoning::default() };
        let thinks = |model| {
            let rules = &ModelRules::built_in(Schema::Anthropic, model);
            fit(&reasoning, OutputLimits { rules, max_output: None, cap: None, model_max: None })
                .is_thinking()
        };
        assert_eq!(["claude-3-5-haiku-20241022", "claude-3-7-sonnet-latest"].map(thinks), [false, true]);
    }
}
