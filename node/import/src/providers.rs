//! Finds the provider of a LiteLLM model string (`litellm_core_utils/get_llm_provider_logic.py`).

use std::sync::LazyLock;

/// The API that a provider is called with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Api {
    OpenAi,
    /// OpenAI's API on a server that needs no key and bills nothing.
    Local,
    Anthropic,
    Gemini,
    Cohere,
    Azure,
    AzureAi,
    Bedrock,
    Vertex,
}

/// A line of `providers.txt`.
#[derive(Debug)]
pub(super) struct Provider {
    pub(super) prefixes: Vec<&'static str>,
    pub(super) api: Api,
    pub(super) suffix: &'static str,
    pub(super) default_url: Option<&'static str>,
    pub(super) url_variables: Vec<&'static str>,
    pub(super) key_variables: Vec<&'static str>,
}

pub(super) static PROVIDERS: LazyLock<Vec<Provider>> = LazyLock::new(|| {
    include_str!("providers.txt").lines().filter(|line| !line.starts_with('#')).map(parse).collect()
});

/// The models that need no prefix. LiteLLM looks them up in its price list, and these patterns cover that list's families.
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

impl Provider {
    pub(super) fn name(&self) -> &'static str {
        self.prefixes[0]
    }
}

pub(super) fn named(prefix: &str) -> Option<&'static Provider> {
    PROVIDERS.iter().find(|provider| provider.prefixes.contains(&prefix))
}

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

fn parse(line: &'static str) -> Provider {
    let mut columns =
        line.split(' ').map(|column| column.split(',').filter(|item| *item != "-").collect::<Vec<_>>());
    let mut next = || columns.next().expect("a test parses every line");
    Provider {
        prefixes: next(),
        api: match next()[..] {
            ["Local"] => Api::Local,
            ["Anthropic"] => Api::Anthropic,
            ["Gemini"] => Api::Gemini,
            ["Cohere"] => Api::Cohere,
            ["Azure"] => Api::Azure,
            ["AzureAi"] => Api::AzureAi,
            ["Bedrock"] => Api::Bedrock,
            ["Vertex"] => Api::Vertex,
            _ => Api::OpenAi,
        },
        suffix: next().pop().unwrap_or_default(),
        default_url: next().pop(),
        url_variables: next(),
        key_variables: next(),
    }
}
