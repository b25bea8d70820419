//! What a model's rules mean for OpenAI's two APIs.
//!
//! Claude's rules for efforts and sampling describe Anthropic's API. A server that offers Claude through OpenAI's API
//! translates these fields itself, so they are passed on to it.

use crate::canonical::Effort;
use crate::model_rules::{ApiRule, Family, ModelRules, Samplers, Thinking};

/// Whether Chat Completions accepts functions only with reasoning disabled.
pub(super) fn tools_exclude_reasoning(rules: &ModelRules) -> bool {
    rules.api == Some(ApiRule::ResponsesForTools)
}

/// The closest effort that the model supports. Returns `None` if none was requested or the model rejects the field.
pub(in crate::dialects) fn closest_effort(rules: &ModelRules, requested: Option<Effort>) -> Option<Effort> {
    if rules.is(Family::Claude) { requested } else { rules.nearest_effort(requested?) }
}

/// Whether the model rejects sampling parameters at this effort.
pub(in crate::dialects) fn rejects_samplers(rules: &ModelRules, effort: Option<Effort>) -> bool {
    let is_reasoning = match effort {
        Some(effort) => effort != Effort::None,
        None => !can_disable_reasoning(rules) || rules.reasons_by_default == Some(true),
    };
    match rules.samplers {
        Some(Samplers::NotWhileReasoning) => is_reasoning,
        Some(Samplers::None) => !rules.is(Family::Claude),
        Some(Samplers::All | Samplers::TemperatureOrTopP) | None => false,
    }
}

pub(super) fn can_disable_reasoning(rules: &ModelRules) -> bool {
    rules.has_effort(Effort::None)
}

/// Whether the model is an OpenAI model with the effort `max`, which only the Responses API accepts. For gpt-6-astra,
/// chat completions returns "Supported values are: 'low', 'medium', 'high', and 'xhigh'".
pub(super) fn has_max_effort(rules: &ModelRules) -> bool {
    rules.is(Family::OpenAi) && rules.has_effort(Effort::Max)
}

/// Whether the model is known to have no reasoning settings.
pub(in crate::dialects) fn never_reasons(rules: &ModelRules) -> bool {
    rules.thinking == Some(Thinking::Never)
}

#[cfg(test)]
mod tests {
    use Effort::{High, Low, Max, Minimal, None as Off, Xhigh};

    use super::*;
    use crate::endpoint::Schema;

    #[test]
    fn effort_maps_to_the_closest_supported_level() {
        #[rustfmt::skip]
        let rows = [
            // model                 requested       expected        reasons
            ("gpt-5",                Some(Off),      Some(Minimal),  true),
            ("gpt-5-mini",           Some(Xhigh),    Some(High),     true),
            ("gpt-5",                None,           None,           true),  // by default
            ("gpt-5-codex",          Some(Minimal),  Some(Low),      true),
            ("gpt-5-pro",            Some(Low),      Some(High),     true),
            ("gpt-5-chat-latest",    Some(High),     None,           false),
            ("gpt-5.1-2025-11-13",   Some(Minimal),  Some(Low),      true),
            ("gpt-5.1",              Some(Off),      Some(Off),      false),
            ("gpt-5.1",              None,           None,           false),
            ("gpt-5.1-codex-max",    Some(Max),      Some(Xhigh),    true),
            ("gpt-5.1-codex",        Some(Xhigh),    Some(High),     true),
            ("gpt-5.2",              Some(Max),      Some(Xhigh),    true),
            ("gpt-5.6",              None,           None,           true),  // by default
            ("gpt-7",                Some(Off),      Some(Low),      true),  // unknown
            ("o3-mini",              Some(Off),      Some(Low),      true),
            ("gpt-4o",               Some(High),     None,           false),
            ("deepseek-v4",          Some(Max),      Some(Max),      false), // not an OpenAI model
        ];
        for (model, requested, expected, thinks) in rows {
            let rules = &ModelRules::built_in(Schema::OpenAi, model);
            let effort = closest_effort(rules, requested);
            assert_eq!(
                (effort, rejects_samplers(rules, effort)),
                (expected, thinks),
                "{model} {requested:?}"
            );
        }
    }
}
