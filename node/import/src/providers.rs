//! Finds the provider of a LiteLLM model string (`litellm_core_utils/get_llm_provider_logic.py`).

pub(super) use tollgate_crds::providers::{Api, PROVIDERS, Provider, named};

/// The models that need no prefix. LiteLLM looks them up in its price list, and these patterns cover that list's
/// families.
#[rustfmt::skip]
pub(super) const BARE_NAMES: [(&str, &[&str]); 5] = [
    ("openai",    &["gpt-*", "o1*", "o3*", "o4*", "chatgpt-*", "codex-*", "text-embedding-3-*", "text-embedding-ada-*", "dall-e-*",
                    "whisper-*", "tts-*", "omni-moderation-*", "ft:*", "davinci-*", "babbage-*"]),
    ("anthropic", &["claude-*"]),
    ("vertex_ai", &["gemini-*", "text-embedding-00*"]),
    ("cohere",    &["command*", "embed-*", "rerank-*"]),
    ("bedrock",   &["anthropic.*", "amazon.*", "meta.*", "mistral.*", "cohere.*", "us.*", "eu.*", "apac.*", "global.*"]),
];

/// Providers whose APIs or logins Tollgate does not implement, even at a given `api_base`.
const UNSUPPORTED: &str = "sagemaker sagemaker_chat watsonx watsonx_text replicate cloudflare github_copilot chatgpt oci sap \
    snowflake deepgram elevenlabs assemblyai triton predibase palm nlp_cloud aleph_alpha petals gigachat fal_ai stability \
    recraft runwayml langgraph a2a auto_router";

pub(super) fn is_unsupported(prefix: &str) -> bool {
    UNSUPPORTED.split_whitespace().any(|name| name == prefix)
}

/// Splits a model string into its provider and the provider's name for the model.
pub(super) fn split(model: &str) -> Option<(&'static Provider, &str)> {
    if let Some((prefix, name)) = model.split_once('/') {
        return Some((named(prefix)?, name));
    }
    let has_model = |patterns: &[&str]| {
        patterns.iter().any(|pattern| tollgate_ratelimit::selector::matches(pattern, model))
    };
    let (prefix, _) = BARE_NAMES.iter().find(|(_, patterns)| has_model(patterns))?;
    Some((named(prefix)?, model))
}
