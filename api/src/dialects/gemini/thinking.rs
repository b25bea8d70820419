//! Converts reasoning settings to and from Gemini's `thinkingConfig`.

use serde::Serialize;

use crate::canonical::{Effort, Reasoning, ReasoningMode};
use crate::dialects::fields::Fields;
use crate::error::Untranslatable;
use crate::model_rules::{BudgetRange, ModelRules, Thinking};

/// The `thinkingBudget` that lets the model decide.
const DYNAMIC: i64 = -1;

/// The budgets of a model whose rules state no range.
const ANY_BUDGET: BudgetRange = BudgetRange { min: 1, max: u32::MAX, off: 0 };

/// Anthropic's `display` value that hides thinking summaries.
const OMITTED: &str = "omitted";

#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ThinkingConfig {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    include_thoughts: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking_budget: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    thinking_level: Option<&'static str>,
}

/// The `thinkingConfig` for a model, or `None` if the request has no reasoning settings or the model does not think.
/// Thinking counts towards `max_output`. It gets at most half of `max_output`, unless the client set a thinking budget.
pub(super) fn config(
    reasoning: &Reasoning,
    rules: &ModelRules,
    max_output: Option<u64>,
) -> Option<ThinkingConfig> {
    let Reasoning { mode, effort, display } = reasoning;
    if mode.is_none() && effort.is_none() {
        return None;
    }
    let (thinking_budget, thinking_level) = match rules.thinking {
        Some(Thinking::Never) => return None,
        Some(Thinking::Budget) => {
            let range = rules.thinking_budget.unwrap_or(ANY_BUDGET);
            (Some(budget(*mode, *effort, range, max_output)), None)
        }
        // Models with levels cannot disable thinking. Without a level, the model's default applies.
        Some(Thinking::Level) => {
            (None, reasoning.effort_level().and_then(|effort| rules.nearest_effort(effort)).map(level_name))
        }
        // The model is unknown, so the client's settings are passed on in the form in which they came.
        Some(Thinking::BudgetOrAdaptive | Thinking::Adaptive | Thinking::Always) | None => {
            match (mode, effort) {
                (Some(ReasoningMode::Off), _) => (Some(0), None),
                (Some(ReasoningMode::Budget(tokens)), _) => (Some(to_i64(*tokens)), None),
                (_, Some(effort)) => (None, Some(level_name(Effort::Low.max(*effort)))),
                (Some(ReasoningMode::Adaptive) | None, None) => (Some(DYNAMIC), None),
            }
        }
    };
    let thinks = *mode != Some(ReasoningMode::Off);
    let include_thoughts = thinks && display.as_deref() != Some(OMITTED);
    Some(ThinkingConfig { include_thoughts, thinking_budget, thinking_level })
}

/// The `thinkingBudget`, a limit on thinking tokens, for a model that accepts the budgets in `range`.
fn budget(
    mode: Option<ReasoningMode>,
    effort: Option<Effort>,
    range: BudgetRange,
    max_output: Option<u64>,
) -> i64 {
    let tokens = match (mode, effort) {
        (Some(ReasoningMode::Off), _) | (None, Some(Effort::None)) => return range.off.into(),
        (Some(ReasoningMode::Budget(tokens)), _) => tokens,
        (Some(ReasoningMode::Adaptive) | None, Some(effort)) => {
            let half = max_output.map_or(u64::MAX, |limit| limit / 2);
            budget_for_effort(effort).min(half)
        }
        (Some(ReasoningMode::Adaptive) | None, None) => return DYNAMIC,
    };
    to_i64(tokens.min(range.max.into()).max(range.min.into()))
}

/// The `thinkingLevel` for an effort.
const fn level_name(effort: Effort) -> &'static str {
    match effort {
        Effort::None | Effort::Minimal => "MINIMAL",
        Effort::Low => "LOW",
        Effort::Medium => "MEDIUM",
        Effort::High | Effort::Xhigh | Effort::Max => "HIGH",
    }
}

/// Uses the same mapping as Google's OpenAI-compatible endpoint.
const fn budget_for_effort(effort: Effort) -> u64 {
    match effort {
        Effort::None => 0,
        Effort::Minimal | Effort::Low => 1024,
        Effort::Medium => 8192,
        Effort::High | Effort::Xhigh | Effort::Max => 24_576,
    }
}

fn to_i64(tokens: u64) -> i64 {
    i64::try_from(tokens).unwrap_or(i64::MAX)
}

/// Decodes a client's `thinkingConfig`. `includeThoughts` does not affect the amount of thinking and is ignored.
pub(super) fn decode(mut config: Fields<'_>) -> Result<Reasoning, Untranslatable> {
    // Reading the field checks its type, and keeps `finish` from reporting it as unknown.
    let _include_thoughts: Option<bool> = config.optional("includeThoughts")?;
    let mode = match config.optional::<i64>("thinkingBudget")? {
        None => None,
        Some(0) => Some(ReasoningMode::Off),
        // A negative budget, normally -1, lets the model decide.
        Some(tokens) => Some(u64::try_from(tokens).map_or(ReasoningMode::Adaptive, ReasoningMode::Budget)),
    };
    let level =
        config.optional::<String>("thinkingLevel")?.filter(|level| level != "THINKING_LEVEL_UNSPECIFIED");
    let effort = level.map(|level| {
        let unknown = || config.refuse("thinkingLevel", &format!("`{level}` is not a known level."));
        Effort::from_name(&level.to_ascii_lowercase()).ok_or_else(unknown)
    });
    let effort = effort.transpose()?;
    config.finish()?;
    Ok(Reasoning { mode, effort, display: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasoning_options_map_to_each_models_thinking_config() {
        use Effort::{High, Low, Max, Medium, Minimal};
        use ReasoningMode::{Adaptive, Budget, Off};
        const NEVER: &str = "gemini-2.0-flash";
        const FLASH: &str = "gemini-2.5-flash";
        const PRO: &str = "gemini-2.5-pro";
        const THREE: &str = "gemini-3-pro-preview";
        const FOUR: &str = "gemini-4-argon";
        let config = |reasoning: &Reasoning, model: &str, max_output| {
            config(reasoning, &ModelRules::built_in(crate::endpoint::Schema::GcpVertexAi, model), max_output)
        };
        let budget = |tokens| (Some(tokens), None);
        let level = |word| (None, Some(word));
        #[rustfmt::skip]
        let cases = [
            // model  mode                effort         bound       expected         thoughts shown
            (FLASH, None,                 Some(Minimal), None,       budget(1024),    true),
            (FLASH, None,                 Some(Medium),  None,       budget(8192),    true),
            (FLASH, None,                 Some(High),    Some(4000), budget(2000),    true),  // half is left for the response
            (FLASH, None,                 Some(High),    Some(0),    budget(1),       true),  // the model's minimum
            (FLASH, Some(Off),            None,          None,       budget(0),       false),
            (PRO,   Some(Off),            None,          None,       budget(128),     false), // it always thinks
            (PRO,   Some(Budget(2000)),   Some(Low),     Some(900),  budget(2000),    true),  // the client's number
            (PRO,   Some(Budget(90_000)), None,          None,       budget(32_768),  true),  // the model's maximum
            (FLASH, Some(Adaptive),       None,          None,       budget(-1),      true),
            (FLASH, Some(Adaptive),       Some(Low),     None,       budget(1024),    true),
            (THREE, None,                 Some(Minimal), None,       level("LOW"),    true),
            (THREE, None,                 Some(Medium),  None,       level("HIGH"),   true),  // knows no medium
            (FOUR,  None,                 Some(Medium),  None,       level("MEDIUM"), true),
            (FOUR,  None,                 Some(Max),     None,       level("HIGH"),   true),
            (FOUR,  Some(Off),            Some(High),    None,       level("LOW"),    false),
            (FOUR,  Some(Budget(2000)),   None,          None,       level("LOW"),    true),
            (FOUR,  Some(Adaptive),       None,          None,       (None, None),    true),
            ("x",   Some(Budget(2000)),   None,          None,       budget(2000),    true),
            ("x",   Some(Off),            None,          None,       budget(0),       false),
            ("x",   None,                 Some(Low),     None,       level("LOW"),    true),
        ];
        for (model, mode, effort, max_output, (thinking_budget, thinking_level), include_thoughts) in cases {
            let reasoning = Reasoning { mode, effort, display: None };
            let expected = ThinkingConfig { include_thoughts, thinking_budget, thinking_level };
            assert_eq!(config(&reasoning, model, max_output), Some(expected), "{model} {reasoning:?}");
        }
        let requested = Reasoning { effort: Some(High), ..Reasoning::default() };
        assert_eq!(config(&requested, NEVER, None), None, "the model rejects a thinking config");
        assert_eq!(config(&Reasoning::default(), PRO, None), None);
        let hidden = Reasoning { display: Some(OMITTED.to_owned()), ..requested };
        assert_eq!(config(&hidden, PRO, None).map(|config| config.include_thoughts), Some(false));
    }
}
