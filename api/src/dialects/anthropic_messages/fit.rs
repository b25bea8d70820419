//! Adjusts a Messages request that is forwarded without translation, so that its model accepts it.
//!
//! Claude models differ in the thinking modes, effort levels and sampling parameters that they take. This applies the
//! encoder's rules to the client's own JSON, which [`Fitting`] edits in place.

use super::budget::{self, Budget, OutputLimits};
use super::{encode_request, models};
use crate::canonical::{Reasoning, ReasoningMode, Sampling};
use crate::dialects::fitting::Fitting;
use crate::model_rules::ModelRules;

/// The path of the reasoning effort in a request.
const EFFORT: &[&str] = &["output_config", "effort"];

/// Fits the thinking, the effort and the sampling parameters. A request for a model without such rules stays as it is.
pub(crate) fn messages(body: &mut Fitting<'_>, rules: &ModelRules) {
    if rules.thinking.is_none() && rules.samplers.is_none() && rules.efforts.is_none() {
        return;
    }
    fit_thinking(body, rules);
    // "Thinking may not be enabled when tool_choice forces tool use."
    let is_forced = matches!(body.read::<String>(&["tool_choice", "type"]).as_deref(), Some("any" | "tool"));
    if is_forced && matches!(thinking_mode(body), Some(ReasoningMode::Budget(_))) {
        body.remove(&["thinking"], "reasoning_effort");
    }
    if let Some(requested) = body.effort(EFFORT) {
        body.set_effort(EFFORT, rules.nearest_effort(requested));
    }
    fit_sampling(body, rules);
}

/// Converts a kind of thinking that the model rejects.
fn fit_thinking(body: &mut Fitting<'_>, rules: &ModelRules) {
    let requested = Reasoning {
        mode: thinking_mode(body),
        effort: body.effort(EFFORT),
        display: body.read(&["thinking", "display"]),
    };
    let adapted = budget::adapt_to_model(models::thinking_support(rules), &requested);
    // The model accepts the request as it is. One that cannot think at all still needs `thinking` removed.
    if adapted == (requested.mode, requested.effort) && !models::never_thinks(rules) {
        return;
    }
    let limits = OutputLimits { rules, max_output: body.read(&["max_tokens"]), cap: None, model_max: None };
    let fitted = budget::fit(&requested, limits);
    match encode_request::thinking(&fitted, &requested) {
        Some(thinking) => body.set(&["thinking"], &thinking),
        // The second argument is the name under which the client is told of the dropped field.
        None => body.remove(&["thinking"], "reasoning_effort"),
    }
    body.set_effort(EFFORT, fitted.effort);
}

fn thinking_mode(body: &Fitting<'_>) -> Option<ReasoningMode> {
    match body.read::<String>(&["thinking", "type"])?.as_str() {
        "disabled" => Some(ReasoningMode::Off),
        "adaptive" => Some(ReasoningMode::Adaptive),
        "enabled" => body.read(&["thinking", "budget_tokens"]).map(ReasoningMode::Budget),
        _ => None,
    }
}

/// Removes the sampling parameters that the encoder would drop for this model.
fn fit_sampling(body: &mut Fitting<'_>, rules: &ModelRules) {
    let requested = Sampling {
        temperature: body.read(&["temperature"]),
        top_p: body.read(&["top_p"]),
        top_k: body.read(&["top_k"]),
        ..Sampling::default()
    };
    // `sampling` reads only whether thinking is enabled, so the other fields are placeholders.
    let thinking = Budget { max_tokens: 0, mode: thinking_mode(body), effort: None };
    let fitted = encode_request::sampling(&requested, &thinking, models::samplers(rules));
    for (field, is_dropped) in [
        ("temperature", requested.temperature.is_some() && fitted.temperature.is_none()),
        ("top_p", requested.top_p.is_some() && fitted.top_p.is_none()),
        ("top_k", requested.top_k.is_some() && fitted.top_k.is_none()),
    ] {
        if is_dropped {
            body.remove(&[field], field);
        }
    }
}
