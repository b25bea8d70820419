//! Decides when a request to an OpenAI model needs the Responses API instead of chat completions.

use super::models::{base_name, can_disable_reasoning, generation, has_max_effort, tools_exclude_reasoning};
use crate::canonical::Effort;
use crate::dialects::{self, rare_features};
use crate::tokenizer::is_openai_model;
use crate::wire::Wire;

/// Models for which chat completions returns "This model is only supported in v1/responses", by prefix and by variant.
/// Source: the models that `ResponsesModel` adds to `ChatModel` in OpenAI's SDK.
const RESPONSES_ONLY_PREFIXES: [&str; 4] = ["codex-", "computer-use", "gpt-daybreak", "gpt-rosalind"];
const RESPONSES_ONLY_VARIANTS: [&str; 5] = ["pro", "codex", "cyber", "rosalind", "deep"];
/// Variants that need the Responses API, from GPT-6 on. In an earlier model's name, these words are not a variant: they
/// were chosen by the owner of an Azure deployment.
const INDUSTRY_VARIANTS: [&str; 2] = ["law", "healthcare"];

/// Whether the choice depends on the body, so that [`needs_responses`] must decode it.
pub(crate) fn may_need_responses(model: &str, has_modalities: impl FnOnce() -> bool) -> bool {
    // Only the Responses API has the image generation tool.
    is_responses_only(model) || tools_exclude_reasoning(model) || (has_modalities() && is_openai_model(model))
}

/// Whether the request must use the Responses API. A request that cannot be translated stays with chat completions,
/// since a proxy may serve the model there.
pub(crate) fn needs_responses(model: &str, client: Wire, body: &[u8]) -> bool {
    let Some(Ok(request)) = dialects::codec(client).map(|codec| (codec.decode_request)(body)) else {
        return false;
    };
    // The Responses API has no stop sequences.
    if !request.stop.is_empty() || rare_features::refuse_unsupported(&request, Wire::Responses).is_err() {
        return false;
    }
    if is_responses_only(model) || request.image_output.is_some() {
        return true;
    }
    if !tools_exclude_reasoning(model) {
        return false;
    }
    // For the remaining models, chat completions rejects the effort `max`, and tools together with reasoning.
    let effort = request.reasoning.effort_level();
    let has_tools = !request.tools.is_empty();
    let wants_max = effort == Some(Effort::Max) && has_max_effort(model);
    if !can_disable_reasoning(model) {
        return has_tools || wants_max;
    }
    // This model can disable reasoning, so it needs the Responses API only if the request may reason. A chat request
    // that sets no effort stays with chat completions, and so does any request for logprobs.
    let is_passthrough = client == Wire::ChatCompletions && request.reasoning.effort.is_none();
    let reasons = !is_passthrough && effort != Some(Effort::None);
    reasons && (has_tools || wants_max) && request.logprobs.is_none()
}

/// The model that an Azure deployment is named after, such as `gpt-5-codex` for `EU-GPT-5-Codex`.
pub(crate) fn deployed_model(deployment: &str) -> String {
    let mut name = deployment.to_ascii_lowercase().replace('_', "-");
    name.split_off(name.find("gpt-").unwrap_or(0))
}

fn is_responses_only(model: &str) -> bool {
    let model = base_name(model);
    let has = |variants: &[&str]| model.split('-').any(|word| variants.contains(&word));
    let is_o_series = model.starts_with('o') && is_openai_model(model);
    let generation = generation(model);
    RESPONSES_ONLY_PREFIXES.iter().any(|prefix| model.starts_with(prefix))
        || ((is_o_series || generation >= (5, 0)) && has(&RESPONSES_ONLY_VARIANTS))
        || (generation >= (6, 0) && has(&INDUSTRY_VARIANTS))
}
