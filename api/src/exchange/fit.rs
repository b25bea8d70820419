//! Fits a request that is not translated to a model that the gateway chose. Its client cannot know that model's rules.

use super::{Additions, Target, hints, stop_sequences};
use crate::dialects::fitting::Fitting;
use crate::dialects::{anthropic_messages, openai_chat};
use crate::peek::Peek;
use crate::wire::Wire;

/// Whether the client named the model itself, possibly after a prefix such as `openai/`.
pub(super) fn names_model(peek: &Peek, model: &str) -> bool {
    peek.written_model().strip_suffix(model).is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
}

/// Fits the settings of a body in the format `wire`. Returns the fields that this added.
pub(super) fn settings(body: &mut Fitting<'_>, wire: Wire, target: &Target<'_>) -> Additions {
    let rules = target.rules();
    hints::remove_from_body(body, wire, target.rejected_hints());
    if wire == Wire::ChatCompletions {
        openai_chat::fit::chat(body, &rules);
        let fields = target.chat_fields();
        if let Some(field) = fields.max_tokens_field
            && openai_chat::fit::move_cap(body, &rules, field)
        {
            return Additions::cap_of(wire, fields);
        }
    } else if wire == Wire::Responses {
        openai_chat::fit::responses(body, &rules);
    } else if wire == Wire::Messages {
        anthropic_messages::fit::messages(body, &rules);
    }
    Additions::NONE
}

/// Removes the stop sequences that the model does not take from a chat request, and returns those that the gateway must
/// apply. The request stays as it is if the gateway cannot apply them, so that the provider decides.
pub(super) fn take_stop_sequences(body: &mut Fitting<'_>, wire: Wire, target: &Target<'_>) -> Vec<String> {
    if wire != Wire::ChatCompletions || body.is_set_by_operator("stop") {
        return Vec::new();
    }
    let written = body.read(&["stop"]).or_else(|| body.read(&["stop"]).map(|one: String| vec![one]));
    let Some(mut stop) = written else { return Vec::new() };
    // A translated response has one choice and no audio.
    if body.read::<u64>(&["n"]).is_some_and(|choices| choices > 1) || body.json(&["audio"]).is_some() {
        return Vec::new();
    }

    let count = stop.len();
    let applied = stop_sequences::take(&mut stop, wire, &target.rules(), target.rejected_hints());
    if stop.is_empty() && count > 0 {
        body.draft.remove("stop");
    } else if stop.len() < count {
        body.set(&["stop"], &stop);
    }
    applied.unwrap_or_default()
}
