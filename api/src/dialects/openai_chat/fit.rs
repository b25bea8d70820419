//! Fits an untranslated Chat Completions or Responses request to its model, by the rules in [`super::models`].

use super::encode_request::{self, EffortNeeds};
use super::{MaxTokensField, models};
use crate::canonical::Effort;
use crate::dialects::fitting::{Fitting, is_empty};

/// Fits the reasoning effort and the sampling parameters of a Chat Completions request.
pub(crate) fn chat(body: &mut Fitting<'_>, model: &str) {
    const EFFORT: &[&str] = &["reasoning_effort"];
    let has = |field| body.json(&[field]).is_some_and(|json| !is_empty(&json));
    let needs =
        EffortNeeds { requested: body.effort(EFFORT), has_tools: has("tools"), has_stop: has("stop") };
    body.set_effort(EFFORT, encode_request::effort(needs, model));
    fit_sampling(body, model, EFFORT);
}

/// Fits the reasoning effort and the sampling parameters of a Responses request.
pub(crate) fn responses(body: &mut Fitting<'_>, model: &str) {
    const EFFORT: &[&str] = &["reasoning", "effort"];
    if models::never_reasons(model) && body.effort(EFFORT).is_some() {
        body.remove(&["reasoning"], "reasoning_effort");
    }
    body.set_effort(EFFORT, models::closest_effort(model, body.effort(EFFORT)));
    fit_sampling(body, model, EFFORT);
}

/// Moves the client's output cap to `field`, if the model may reject the other field. Returns whether it did.
pub(crate) fn move_cap(body: &mut Fitting<'_>, model: &str, field: MaxTokensField) -> bool {
    // `other` is the field that the client may have used instead of `field`.
    let other = match field {
        // OpenAI's older models accept both fields.
        MaxTokensField::MaxCompletionTokens
            if models::never_reasons(model) && models::generation(model) < (5, 0) =>
        {
            return false;
        }
        MaxTokensField::MaxCompletionTokens => MaxTokensField::MaxTokens,
        // A fine-tune of a reasoning model needs the newer field too.
        MaxTokensField::MaxTokens if models::is_reasoning(model, Some(Effort::High)) => return false,
        MaxTokensField::MaxTokens => MaxTokensField::MaxCompletionTokens,
    };
    let Some(cap) = body.read::<u64>(&[other.name()]) else { return false };
    if body.is_set_by_operator(field.name()) || body.is_set_by_operator(other.name()) {
        return false;
    }
    body.draft.remove(other.name());
    if body.json(&[field.name()]).is_none() {
        body.set(&[field.name()], &cap);
    }
    true
}

/// Removes the sampling parameters that a model rejects while it reasons.
fn fit_sampling(body: &mut Fitting<'_>, model: &str, effort_path: &[&str]) {
    if models::is_reasoning(model, body.effort(effort_path)) {
        for field in ["temperature", "top_p", "frequency_penalty", "presence_penalty"] {
            body.remove(&[field], field);
        }
    }
}
