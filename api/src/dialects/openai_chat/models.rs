//! The parameters that each OpenAI model accepts, derived from the model ID.
//!
//! | model | efforts |
//! | --- | --- |
//! | up to GPT-4, and `-chat` variants | no efforts: these models do not reason, and reject the field |
//! | o1, o3, o4 | `low` to `high` |
//! | GPT-5 | `minimal` to `high` |
//! | GPT-5.1 | `none`, and `low` to `high` |
//! | GPT-5.2 to 5.5 | `none`, and `low` to `xhigh` |
//! | GPT-5.6, GPT-6 Sol and Luna, GPT-6.1 Terra | `none`, and `low` to `max` |
//! | Astra, GPT-6.1 Sol and later | `low` to `max` |
//! | `-deep-research` | `medium` |
//! | `-codex` | `low` to `high`; up to `xhigh` for `-codex-max` and from 5.2 |
//! | `-pro` | `high`; `medium` to `xhigh` from 5.2 |
//!
//! Sources: the API's errors list the accepted values ("Unsupported value: 'minimal' is not supported with the
//! 'gpt-5.1' model. Supported values are: 'none', 'low', 'medium', and 'high'."). The other values are from Codex's
//! model list, OpenAI's deployment checklist (GPT-5.6) and ComfyUI's reference for its OpenAI node (GPT-6). The effort
//! `none` is never sent to an unknown later model.

use crate::canonical::Effort::{self, High, Low, Max, Medium, Minimal, None as Off, Xhigh};

use crate::tokenizer::is_openai_model;

/// From this version, reasoning is on by default and chat completions accepts functions only with an effort of `none`.
/// Using functions together with reasoning requires the Responses API.
const TOOLS_EXCLUDE_REASONING_SINCE: (u32, u32) = (5, 4);

/// Whether the model accepts functions only with reasoning disabled. False for other vendors' IDs, including those of
/// another gateway (`openai/gpt-…`).
pub(super) fn tools_exclude_reasoning(model: &str) -> bool {
    generation(model) >= TOOLS_EXCLUDE_REASONING_SINCE
}

/// The closest effort that the model supports. Returns `None` if none was requested or the model rejects the field. For
/// an unknown model, the requested effort is returned unchanged.
pub(in crate::dialects) fn closest_effort(model: &str, requested: Option<Effort>) -> Option<Effort> {
    let (requested, Some(efforts)) = (requested?, efforts(model).or_else(|| other_vendors_efforts(model)))
    else {
        return requested;
    };
    // This is the lowest supported effort that is at least the requested one, or else the highest.
    efforts.iter().find(|effort| **effort >= requested).or(efforts.last()).copied()
}

/// Whether the model reasons at this effort. A model that is reasoning rejects sampling parameters and stop sequences.
pub(in crate::dialects) fn is_reasoning(model: &str, effort: Option<Effort>) -> bool {
    match (efforts(model), effort) {
        (None | Some([]), _) | (Some(_), Some(Off)) => false,
        (Some(_), Some(_)) => true,
        // Without an effort, a model reasons if it cannot disable reasoning, or if reasoning is its default.
        (Some(efforts), None) => !efforts.contains(&Off) || tools_exclude_reasoning(model),
    }
}

pub(super) fn can_disable_reasoning(model: &str) -> bool {
    efforts(model).is_some_and(|efforts| efforts.contains(&Off))
}

/// Whether the model is an OpenAI model with the effort `max`, which only the Responses API accepts. For gpt-6-astra,
/// chat completions returns "Supported values are: 'low', 'medium', 'high', and 'xhigh'".
pub(super) fn has_max_effort(model: &str) -> bool {
    efforts(model).is_some_and(|efforts| efforts.contains(&Max))
}

/// Whether the model is known to have no reasoning settings.
pub(in crate::dialects) fn never_reasons(model: &str) -> bool {
    efforts(model).is_some_and(<[Effort]>::is_empty)
}

/// The efforts that an OpenAI model supports, lowest first. `Off` is the effort `none`. The list is empty if the model
/// rejects the field, and the result is `None` if the name is unknown.
fn efforts(model: &str) -> Option<&'static [Effort]> {
    let generation = generation(model);
    let model = base_name(model);
    // A name from GPT-7 on counts as OpenAI's, even if `is_openai_model` does not know it yet.
    if !is_openai_model(model) && generation < (7, 0) {
        return None;
    }
    let is = |variant: &str| model.contains(variant);
    let reasons_since_o1 = model.starts_with('o') && !is("o1-mini") && !is("o1-preview");

    // The first matching arm applies. The arms implement the table at the top of this file.
    Some(match generation {
        _ if is("-chat") => &[],
        _ if is("-deep-research") => &[Medium],
        _ if reasons_since_o1 || model.starts_with("codex-") => &[Low, Medium, High],
        (..5, _) => &[],
        (5, 0) if is("-pro") => &[High],
        (5, 0) if !is("-codex") => &[Minimal, Low, Medium, High],
        (5, 0 | 1) if is("-codex") && !is("-codex-max") => &[Low, Medium, High],
        (5, 1) if !is("-codex") => &[Off, Low, Medium, High],
        _ if is("-pro") => &[Medium, High, Xhigh],
        _ if is("-codex") => &[Low, Medium, High, Xhigh],
        (5, ..6) => &[Off, Low, Medium, High, Xhigh],
        (5, _) | (6, 0) if !is("-astra") && !is("-cyber") && !is("-rosalind") => {
            &[Off, Low, Medium, High, Xhigh, Max]
        }
        (6, 1) if is("-terra") => &[Off, Low, Medium, High, Xhigh, Max],
        _ => &[Low, Medium, High, Xhigh, Max],
    })
}

/// The efforts of other vendors' models behind OpenAI-compatible APIs, lowest first. With `None`, the client's effort
/// is sent unchanged.
fn other_vendors_efforts(model: &str) -> Option<&'static [Effort]> {
    let is = |prefixes: &[&str]| prefixes.iter().any(|prefix| model.starts_with(prefix));
    Some(match model {
        // The gpt-oss prompt format has three levels. Hosts such as Together reject the others.
        _ if model.contains("gpt-oss") => &[Low, Medium, High],
        // Grok's levels are from xAI's reasoning guide. Gemini's are the same as in `gemini/models.rs`.
        _ if is(&["grok-4.3", "gemini-2.5-flash"]) => &[Off, Low, Medium, High],
        _ if is(&["grok-4.5", "gemini-2.5-pro", "gemini-3"]) => &[Low, Medium, High],
        // xAI's error: "Model … does not support parameter reasoningEffort".
        _ if is(&["grok-4.20", "grok-build"]) && !model.contains("multi-agent") => &[],
        _ => return None,
    })
}

/// The model without a fine-tune's affixes (`ft:gpt-4.1:acme::id`) or Bedrock's prefix (`us.openai.gpt-6-sol`).
pub(super) fn base_name(model: &str) -> &str {
    match model.strip_prefix("ft:") {
        Some(tuned) => tuned.split_once(':').map_or(tuned, |(base, _)| base),
        None if model.as_bytes().contains(&b'.') => {
            model.split_once("openai.").map_or(model, |(_, base)| base)
        }
        None => model,
    }
}

/// The GPT version, or `(0, 0)`. Azure writes 3.5 as `gpt-35`.
pub(super) fn generation(model: &str) -> (u32, u32) {
    match base_name(model).strip_prefix("gpt-").and_then(version) {
        Some((major @ 10.., 0)) => (major / 10, major % 10),
        version => version.unwrap_or_default(),
    }
}

/// Parses the version at the start of `id`, such as `5` or `5.4`. A variant's name may follow it.
fn version(id: &str) -> Option<(u32, u32)> {
    let version = id.split('-').next()?;
    let (major, minor) = version.split_once('.').unwrap_or((version, "0"));
    Some((major.parse().ok()?, minor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let effort = closest_effort(model, requested);
            assert_eq!((effort, is_reasoning(model, effort)), (expected, thinks), "{model} {requested:?}");
        }
    }
}
