//! Edits a Chat Completions or Responses request that is forwarded without translation, so that its model accepts it.
//!
//! Models differ in the reasoning efforts that they support, in whether they take sampling parameters, and in the field
//! for the output cap. [`ModelRules`] describes those differences. A [`Fitting`] is the JSON body with pending edits,
//! and addresses a field by its path, such as `["reasoning", "effort"]`.

use super::encode_request::{self, EffortNeeds};
use super::{MaxTokensField, models};
use crate::dialects::fitting::{Fitting, is_empty};
use crate::model_rules::{CapField, ModelRules};

/// Fits the reasoning effort and the sampling parameters of a Chat Completions request.
pub(crate) fn chat(body: &mut Fitting<'_>, rules: &ModelRules) {
    const EFFORT: &[&str] = &["reasoning_effort"];
    let has_tools = body.json(&["tools"]).is_some_and(|json| !is_empty(&json));
    let needs = EffortNeeds { requested: body.effort(EFFORT), has_tools };
    body.set_effort(EFFORT, encode_request::effort(needs, rules));
    fit_sampling(body, rules, EFFORT);
}

/// Fits the reasoning effort and the sampling parameters of a Responses request.
pub(crate) fn responses(body: &mut Fitting<'_>, rules: &ModelRules) {
    const EFFORT: &[&str] = &["reasoning", "effort"];
    if models::never_reasons(rules) && body.effort(EFFORT).is_some() {
        body.remove(&["reasoning"], "reasoning_effort");
    }
    body.set_effort(EFFORT, models::closest_effort(rules, body.effort(EFFORT)));
    fit_sampling(body, rules, EFFORT);
}

/// Moves the client's output cap to `field`, if the model may reject the other field. Returns whether it did.
pub(crate) fn move_cap(body: &mut Fitting<'_>, rules: &ModelRules, field: MaxTokensField) -> bool {
    // `other` is the field that the client may have used instead of `field`.
    let other = match field {
        MaxTokensField::MaxCompletionTokens if rules.cap_field == Some(CapField::Either) => return false,
        MaxTokensField::MaxCompletionTokens => MaxTokensField::MaxTokens,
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
fn fit_sampling(body: &mut Fitting<'_>, rules: &ModelRules, effort_path: &[&str]) {
    if models::rejects_samplers(rules, body.effort(effort_path)) {
        for field in ["temperature", "top_p", "frequency_penalty", "presence_penalty"] {
            body.remove(&[field], field);
        }
    }
}
