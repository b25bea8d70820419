//! Decides when a request to an OpenAI model needs the Responses API instead of chat completions.
//!
//! Some models are served only by the Responses API, and others need it for image generation, web search, or tools
//! together with reasoning. Decoding a body is expensive, so [`may_need_responses`] and [`may_search`] are cheap
//! prechecks, and [`needs_responses`] decodes the body and decides.

use super::models::{can_disable_reasoning, has_max_effort, tools_exclude_reasoning};
use crate::canonical::Effort;
use crate::dialects::{self, rare_features};
use crate::model_rules::{ApiRule, Family, ModelRules, WebSearchRule};
use crate::wire::Wire;

/// Whether the choice depends on the body, so that [`needs_responses`] must decode it.
pub(crate) fn may_need_responses(rules: &ModelRules, has_modalities: impl FnOnce() -> bool) -> bool {
    let is_responses_only = rules.api == Some(ApiRule::Responses);
    // `modalities` can ask for images, and only the Responses API has the image generation tool.
    is_responses_only || tools_exclude_reasoning(rules) || (has_modalities() && rules.is(Family::OpenAi))
}

/// Whether the model can search the web through the Responses API, and `body` appears to name Anthropic's or Gemini's
/// search tool.
pub(crate) fn may_search(rules: &ModelRules, body: &[u8]) -> bool {
    let tools: [&[u8]; 3] = [b"\"web_search_20", b"\"googleSearch\"", b"\"google_search\""];
    rules.web_search == Some(WebSearchRule::Supported)
        && tools.iter().any(|tool| memchr::memmem::find(body, tool).is_some())
}

/// Whether the request must use the Responses API. A request that cannot be translated stays with chat completions,
/// since a proxy may serve the model there.
pub(crate) fn needs_responses(rules: &ModelRules, client: Wire, body: &[u8]) -> bool {
    let Some(Ok(request)) = dialects::codec(client).map(|codec| (codec.decode_request)(body)) else {
        return false;
    };
    if rare_features::refuse_unsupported(&request, Wire::Responses).is_err() {
        return false;
    }
    if rules.api == Some(ApiRule::Responses) || request.image_output.is_some() || request.search.is_some() {
        return true;
    }
    if !tools_exclude_reasoning(rules) {
        return false;
    }
    // For the remaining models, chat completions rejects the effort `max`, and tools together with reasoning.
    let effort = request.reasoning.effort_level();
    let has_tools = !request.tools.is_empty();
    let wants_max = effort == Some(Effort::Max) && has_max_effort(rules);
    if !can_disable_reasoning(rules) {
        return has_tools || wants_max;
    }
    // This model can disable reasoning, so it needs the Responses API only if the request may reason.
    let is_chat_without_effort = client == Wire::ChatCompletions && request.reasoning.effort.is_none();
    let is_reasoning_off = effort == Some(Effort::None);
    if is_chat_without_effort || is_reasoning_off || request.logprobs.is_some() {
        return false;
    }
    has_tools || wants_max
}
