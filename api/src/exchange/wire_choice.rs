//! Selects the format in which a request goes upstream.
//!
//! A `Wire` is the format of one API's requests and responses. `Peek` holds the few fields of the client's request that
//! the gateway has already read, and `Target` describes the upstream and its model.

use super::{ApiSupport, Target, counting, fit};
use crate::dialects::openai_chat;
use crate::endpoint::Endpoint;
use crate::model_rules::WebSearchRule;
use crate::peek::Peek;
use crate::providers;
use crate::searches::always_searches;
use crate::summary;
use crate::wire::Wire;

/// Whether [`prepare`](super::prepare) may decode the body, which takes up to
/// [`parsed_bytes`](crate::json::parsed_bytes) of memory. Otherwise it needs at most about the body's size.
pub fn needs_translation(endpoint: Endpoint, peek: &Peek, target: &Target<'_>) -> bool {
    let Some(wire) = default_wire(endpoint, target) else { return false };
    // A multipart form is never translated.
    if peek.form.is_some() {
        return false;
    }

    let is_other_format = wire != Wire::of(endpoint);
    // Gemini's token count is always rebuilt, because Google's two APIs wrap it differently.
    let is_gemini_count = wire == Wire::CountContents;
    let is_chat_from_converse = wire == Wire::ChatCompletions && peek.is_adapted;
    // A stateless server cannot compact a conversation, so such a request is translated to Chat Completions.
    if is_other_format || is_gemini_count || is_stateless(wire, target) || is_chat_from_converse {
        return true;
    }
    // A chat request is decoded to find out whether it needs the Responses API.
    has_both_apis(wire, target)
        && (openai_chat::may_need_responses(&target.rules(), || peek.has_modalities)
            || chat_search_needs_responses(peek, target))
}

/// The upstream's format for a request to `endpoint`, or `None` if the upstream does not support the endpoint.
pub(super) fn upstream_wire(
    endpoint: Endpoint,
    body: &[u8],
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Wire> {
    let client = Wire::of(endpoint);
    let wire = default_wire(endpoint, target)?;
    // A request asks for images through its modalities. Gemini's field is nested, so `peek` does not see it. The search
    // omits the `m` in order to match both `responseModalities` and `response_modalities`.
    let has_modalities = || {
        peek.has_modalities
            || (client == Wire::GenerateContent && memchr::memmem::find(body, b"odalities\"").is_some())
    };
    let rules = target.rules();
    let may_search = || {
        if client == Wire::ChatCompletions {
            chat_search_needs_responses(peek, target)
        } else {
            openai_chat::may_search(&rules, body)
        }
    };
    let needs_responses = has_both_apis(wire, target)
        && (openai_chat::may_need_responses(&rules, has_modalities) || may_search())
        && openai_chat::needs_responses(&rules, client, body);
    // A stateless server cannot compact a conversation, so the gateway asks for a summary through Chat Completions.
    if is_stateless(wire, target) && summary::is_requested(body) {
        return Some(Wire::ChatCompletions);
    }
    Some(if needs_responses { Wire::Responses } else { wire })
}

/// The upstream's format, unless the body needs the Responses API.
fn default_wire(endpoint: Endpoint, target: &Target<'_>) -> Option<Wire> {
    let wire = (providers::provider(target.schema).wire)(endpoint)?;
    // A token count that must be translated picks its API by the model.
    if endpoint.only_counts() && wire != Wire::of(endpoint) {
        return Some(counting::openai_wire(wire, target.model));
    }
    let lacks_responses_api =
        target.api_support == ApiSupport::ChatOnly && matches!(wire, Wire::Responses | Wire::Compact);
    let cannot_compact = wire == Wire::Compact && target.rules().stores_responses == Some(false);
    Some(if lacks_responses_api || cannot_compact { Wire::ChatCompletions } else { wire })
}

/// Whether `wire` is Chat Completions, and the upstream has the Responses API too.
fn has_both_apis(wire: Wire, target: &Target<'_>) -> bool {
    wire == Wire::ChatCompletions
        && target.api_support == ApiSupport::Responses
        && (providers::provider(target.schema).wire)(Endpoint::Responses) == Some(Wire::Responses)
}

/// Whether a chat request with `web_search_options` must move to the Responses API. In Chat Completions, only OpenAI's
/// dedicated search models can search. A request whose client named the model itself is left as it is.
fn chat_search_needs_responses(peek: &Peek, target: &Target<'_>) -> bool {
    peek.has_search_options
        && !fit::names_model(peek, target.model)
        && !always_searches(target.model)
        && target.rules().web_search == Some(WebSearchRule::Supported)
}

/// Whether `wire` is the Responses API of a server that neither stores nor compacts conversations.
fn is_stateless(wire: Wire, target: &Target<'_>) -> bool {
    wire == Wire::Responses && target.rules().stores_responses == Some(false)
}
