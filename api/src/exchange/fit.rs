//! Edits a request that is forwarded without translation, so that the model which the gateway chose accepts it.
//!
//! A route can send a request to another model than the client named. The client cannot know which settings that model
//! rejects, so the gateway corrects or removes them. A [`Fitting`] is the JSON body with pending edits.

use super::{Additions, Target, cache_markers, forced_call, hints, stop_sequences};
use crate::canonical::Retained;
use crate::dialects::fitting::Fitting;
use crate::dialects::{anthropic_messages, openai_chat};
use crate::edit::Draft;
use crate::peek::Peek;
use crate::wire::Wire;

/// Whether the client named the model itself, possibly after a prefix such as `openai/`.
pub(super) fn names_model(peek: &Peek, model: &str) -> bool {
    peek.written_model.strip_suffix(model).is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('/'))
}

/// Fits a request in the format `wire`. `draft` has the edits to the client's body, `original`. Returns the fields that
/// this added.
pub(super) fn passthrough(
    draft: &mut Draft,
    retained: &mut Retained,
    wire: Wire,
    original: &[u8],
    target: &Target<'_>,
) -> Additions {
    let cache_markers = wire == Wire::ChatCompletions && cache_markers::add_to_chat(draft, original, target);
    let mut body = Fitting { draft, edits: target.edits, dropped: &mut retained.dropped };
    if target.rules().accepts_forced_tools == Some(false) {
        retained.expected_call = forced_call::relax_body(&mut body, wire);
    }
    let added = settings(&mut body, wire, target);
    retained.stop_sequences = take_stop_sequences(&mut body, wire, target);
    Additions { cache_markers, ..added }
}

/// Fits the settings of a body in the format `wire`. Returns the fields that this added.
fn settings(body: &mut Fitting<'_>, wire: Wire, target: &Target<'_>) -> Additions {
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
fn take_stop_sequences(body: &mut Fitting<'_>, wire: Wire, target: &Target<'_>) -> Vec<String> {
    if wire != Wire::ChatCompletions || body.is_set_by_operator("stop") {
        return Vec::new();
    }
    // `stop` is a list or a single string.
    let written = body.read(&["stop"]).or_else(|| body.read(&["stop"]).map(|one: String| vec![one]));
    let Some(mut stop) = written else { return Vec::new() };
    // The gateway edits only the text of one choice.
    if body.read::<u64>(&["n"]).is_some_and(|choices| choices > 1) || body.json(&["audio"]).is_some() {
        return Vec::new();
    }

    let requested_count = stop.len();
    let for_gateway = stop_sequences::take(&mut stop, wire, &target.rules(), target.rejected_hints());
    if stop.is_empty() && requested_count > 0 {
        body.draft.remove("stop");
    } else if stop.len() < requested_count {
        body.set(&["stop"], &stop);
    }
    for_gateway.unwrap_or_default()
}
