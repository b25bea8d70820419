//! Writes an output token cap into a request body, in the field that the upstream's API takes.
//!
//! A `Wire` is the format of one API's requests and responses. A `Draft` is a JSON object with pending edits to its
//! members.

use bytes::Bytes;

use crate::dialects::{ChatFields, MaxTokensField};
use crate::edit::Draft;
use crate::peek::{gemini, interactions, output_cap_fields};
use crate::wire::Wire;

/// The field in which to add a missing output cap. `None` if the field is nested or the upstream accepts none.
pub(super) fn default_cap_field(wire: Wire, fields: ChatFields) -> Option<&'static str> {
    if wire == Wire::ChatCompletions {
        return fields.max_tokens_field.map(MaxTokensField::name);
    }
    wire.endpoint().and_then(|endpoint| output_cap_fields(endpoint).first()).copied()
}

/// Lowers every output cap in the body to `cap`, or adds one if there is none. `fields` says which of the two cap
/// fields a Chat Completions upstream accepts.
pub(super) fn cap_output(draft: &mut Draft, wire: Wire, fields: ChatFields, cap: u64) {
    if is_for_agent(draft, wire) {
        return;
    }
    if matches!(wire, Wire::GenerateContent | Wire::Interactions) {
        return cap_generation(draft, wire, cap);
    }
    if wire == Wire::Converse {
        return cap_inference(draft, cap);
    }
    // The cap fields are listed by endpoint, so a format that no endpoint uses has none.
    let Some(endpoint) = wire.endpoint() else { return };
    let default_field = default_cap_field(wire, fields);
    if wire == Wire::ChatCompletions && default_field == Some(MaxTokensField::MaxTokens.name()) {
        move_cap_to_max_tokens(draft);
    }

    let cap_fields = output_cap_fields(endpoint);
    let has_client_cap = cap_fields.iter().any(|field| is_given(draft, field));
    let fields_to_set: Vec<_> = if has_client_cap {
        cap_fields
            .iter()
            .copied()
            .filter(|field| is_given(draft, field) && exceeds_cap(draft, field, cap))
            .collect()
    } else {
        default_field.into_iter().collect()
    };
    if wire == Wire::Messages && !fields_to_set.is_empty() {
        fit_thinking(draft, cap);
    }
    for field in fields_to_set {
        draft.set(field, Bytes::from(cap.to_string()));
    }
}

/// Renames `max_completion_tokens`, which the upstream may ignore, to `max_tokens`, unless the client set both.
fn move_cap_to_max_tokens(draft: &mut Draft) {
    let newer = MaxTokensField::MaxCompletionTokens.name();
    let older = MaxTokensField::MaxTokens.name();
    if is_given(draft, newer) && !is_given(draft, older) {
        let client_cap = draft.value(newer).unwrap_or_default();
        draft.remove(newer);
        draft.set(older, client_cap);
    }
}

/// Whether `field` is present and not null.
fn is_given(draft: &Draft, field: &str) -> bool {
    draft.value(field).is_some_and(|value| *value != *b"null")
}

/// Whether the request is an interaction with one of Google's agents, which take no output cap.
pub(super) fn is_for_agent(draft: &Draft, wire: Wire) -> bool {
    wire == Wire::Interactions && draft.value(interactions::AGENT).is_some_and(|agent| agent != "null")
}

/// Caps the output in Gemini's `generationConfig`. Google accepts both camel case and snake case.
fn cap_generation(draft: &mut Draft, wire: Wire, cap: u64) {
    // An existing member keeps its spelling. A new one is spelled as in the API's reference, which for the
    // Interactions API is snake case.
    let spelling = |object: &Draft, [camel, snake]: gemini::Spellings| {
        if wire == Wire::Interactions && object.value(camel).is_none() {
            snake
        } else {
            gemini::spelling_in_use([camel, snake], |name| object.value(name).is_some())
        }
    };
    let field = spelling(draft, gemini::CONFIG);
    let mut config = draft.nested(field);
    let cap_field = spelling(&config, gemini::OUTPUT_CAP);
    if exceeds_cap(&config, cap_field, cap) {
        config.set(cap_field, Bytes::from(cap.to_string()));
        draft.set(field, config.finish().concat());
    }
}

/// Caps the output in the Converse API's `inferenceConfig`.
fn cap_inference(draft: &mut Draft, cap: u64) {
    let mut config = draft.nested("inferenceConfig");
    if exceeds_cap(&config, "maxTokens", cap) {
        config.set("maxTokens", Bytes::from(cap.to_string()));
        draft.set("inferenceConfig", config.finish().concat());
    }
}

/// Whether `field` exceeds `cap`. A missing or invalid value counts as exceeding it, so it cannot bypass the cap.
fn exceeds_cap(draft: &Draft, field: &str, cap: u64) -> bool {
    let current = draft.value(field).and_then(|value| serde_json::from_slice::<u64>(&value).ok());
    current.is_none_or(|current| current > cap)
}

/// Lowers Anthropic's limit on thinking tokens, `budget_tokens`, below `max_tokens`, as Anthropic requires. Disables
/// thinking if even the min budget does not fit.
fn fit_thinking(draft: &mut Draft, max_tokens: u64) {
    const MIN_BUDGET: u64 = 1024;
    let Some(thinking) = draft.value("thinking") else {
        return;
    };
    let mut thinking = Draft::read(thinking);
    let budget = thinking.value("budget_tokens").and_then(|value| serde_json::from_slice::<u64>(&value).ok());
    if budget.is_none_or(|budget| budget < max_tokens) {
        return;
    }
    if max_tokens > MIN_BUDGET {
        thinking.set("budget_tokens", Bytes::from((max_tokens - 1).to_string()));
        draft.set("thinking", thinking.finish().concat());
    } else {
        draft.remove("thinking");
    }
}
