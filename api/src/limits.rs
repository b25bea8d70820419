//! Output limits and context windows by model name. Budgets use them for requests that set no output cap.
//!
//! Sources, as of December 2026: developers.openai.com/api/docs/models, platform.claude.com/docs/en/about-claude/models
//! and ai.google.dev/gemini-api/docs/models. An unknown model is assumed to have the limits of the newest models.

use crate::endpoint::Endpoint;

/// A model's limits in tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    max_output: u64,
    context_window: u64,
}

const UNKNOWN: Limits = Limits { max_output: 131_072, context_window: 1_048_576 };

/// The default `max_tokens` of legacy completions, according to OpenAI's API description.
const COMPLETION_DEFAULT: u64 = 16;

/// Limits by model name prefix. The first match applies.
#[rustfmt::skip]
const MODELS: [(&str, u64, u64); 37] = [
    // prefix           output   context
    ("gpt-3.5",          4_096,     16_385),
    ("gpt-4-32k",       32_768,     32_768),
    ("gpt-4-turbo",      4_096,    128_000),
    ("gpt-4-1106",       4_096,    128_000),
    ("gpt-4-0125",       4_096,    128_000),
    ("gpt-4-vision",     4_096,    128_000),
    ("gpt-4.1",         32_768,  1_047_576),
    ("gpt-4.5",         16_384,    128_000),
    ("gpt-4o",          16_384,    128_000),
    ("chatgpt-4o",      16_384,    128_000),
    ("gpt-4",            8_192,      8_192),
    ("gpt-5-chat",      16_384,    128_000),
    ("gpt-5-pro",      272_000,    400_000),
    ("gpt-5.4",        128_000,  1_050_000),
    ("gpt-5.5",        128_000,  1_050_000),
    ("gpt-5",          128_000,    400_000),
    ("o1-mini",         65_536,    128_000),
    ("o1-preview",      32_768,    128_000),
    ("o1",             100_000,    200_000),
    ("o3",             100_000,    200_000),
    ("o4",             100_000,    200_000),
    ("claude-3-5",       8_192,    200_000),
    ("claude-3-7",     128_000,    200_000),
    ("claude-3",         4_096,    200_000),
    ("claude-haiku-4",  64_000,    200_000),
    ("claude-opus-4-5", 64_000,    200_000),
    ("claude-opus-4-1", 32_000,    200_000),
    ("claude-opus-4-2", 32_000,    200_000), // The 2 is the start of a date.
    ("claude-opus-4-0", 32_000,    200_000),
    ("claude-sonnet-4-5", 64_000, 1_000_000),
    ("claude-sonnet-4-2", 64_000, 1_000_000),
    ("claude-sonnet-4-0", 64_000, 1_000_000),
    ("claude-",        128_000,  1_000_000),
    ("gemini-1",         8_192,  2_097_152),
    ("gemini-2.0",       8_192,  1_048_576),
    ("gemini-",         65_536,  1_048_576),
    ("mistral-",       131_072,    262_144),
];

fn lookup(model: &str) -> Limits {
    // Cloud providers prefix the name with a region or vendor: `us.anthropic.claude-…`, `openai/gpt-…`.
    let name = model.rsplit(['/', '.', ':']).find(|part| part.starts_with("claude-")).unwrap_or(model);
    let name = name.rsplit('/').next().unwrap_or(name);
    let known = MODELS.iter().find(|(start, _, _)| name.starts_with(start));
    known.map_or(UNKNOWN, |(_, output, context)| Limits { max_output: *output, context_window: *context })
}

/// The max output tokens of `model` for a request that sets no cap.
pub fn default_max_output(endpoint: Endpoint, model: &str) -> u64 {
    if endpoint == Endpoint::Completions { COMPLETION_DEFAULT } else { lookup(model).max_output }
}

/// The max output tokens of `model`, regardless of the client's cap.
pub fn max_output(model: &str) -> u64 {
    lookup(model).max_output
}

/// Whether `model` can generate many reasoning tokens that are not streamed and appear only in the final usage.
pub fn has_hidden_reasoning(model: &str) -> bool {
    const HIDDEN_REASONING: [&str; 5] = ["o1", "o3", "o4", "gpt-5", "gemini-"];
    const EXCEPTIONS: [&str; 3] = ["gpt-5-chat", "gemini-1", "gemini-2.0"];
    let name = model.rsplit('/').next().unwrap_or(model);
    let has_prefix = |names: &[&str]| names.iter().any(|start| name.starts_with(start));
    has_prefix(&HIDDEN_REASONING) && !has_prefix(&EXCEPTIONS)
}

/// The context window of `model`, in tokens.
pub fn context_window(model: &str) -> u64 {
    lookup(model).context_window
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_limits_follow_from_model_names() {
        #[rustfmt::skip]
        let rows = [
            ("gpt-4",                                      8_192, "the oldest has no room for more"),
            ("gpt-4o-mini-2024-07-18",                    16_384, "with its date"),
            ("gpt-4.1-nano",                              32_768, "not gpt-4"),
            ("openai/gpt-5-mini",                        128_000, "with its maker"),
            ("us.anthropic.claude-opus-4-20250514-v1:0",  32_000, "as Amazon calls it"),
            ("claude-opus-4-7",                          128_000, "newer than any row"),
            ("claude-3-5-sonnet@20241022",                 8_192, "as Google calls it"),
            ("gemini-2.5-flash",                          65_536, "all since 2.5"),
            ("our-own",                                  131_072, "unknown model"),
        ];
        for (model, output, why) in rows {
            assert_eq!(default_max_output(Endpoint::ChatCompletions, model), output, "{why}");
        }
        let silent =
            ["gpt-5-mini", "openai/o3", "gemini-2.5-pro", "gpt-4o", "gpt-5-chat-latest", "claude-opus-4-5"];
        assert_eq!(silent.map(has_hidden_reasoning), [true, true, true, false, false, false]);
        assert_eq!(
            default_max_output(Endpoint::Completions, "gpt-3.5-turbo-instruct"),
            16,
            "as OpenAI has it"
        );
    }
}
