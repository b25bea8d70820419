//! Parses providers' usage objects without copying, and encodes usage for streams that the gateway ends.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::borrowed::Count;
use crate::canonical::Usage;
use crate::terms::{BillingTerms, TermValue};

/// Usage in OpenAI's format: `prompt_tokens` and `completion_tokens`, or `input_tokens` and `output_tokens` in the
/// Responses API. Some compatible servers report cached tokens in their own fields. The `value` of a [`Count`] is
/// `None` if its field is missing or is not a number.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct OpenAiTokens {
    prompt_tokens: Count,
    completion_tokens: Count,
    input_tokens: Count,
    output_tokens: Count,
    total_tokens: Count,
    prompt_tokens_details: Option<InputDetails>,
    input_tokens_details: Option<InputDetails>,
    completion_tokens_details: Option<OutputDetails>,
    output_tokens_details: Option<OutputDetails>,
    /// DeepSeek's name for the cached input tokens.
    prompt_cache_hit_tokens: Count,
    /// Moonshot's name for the cached input tokens.
    cached_tokens: Count,
}

/// The `x_groq` member of Groq's last chunk, which contains the usage if the client did not request it.
/// <https://console.groq.com/docs/api-reference#chat-create>
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct GroqMetadata {
    pub(crate) usage: Option<OpenAiTokens>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct InputDetails {
    audio_tokens: Count,
    cached_tokens: Count,
    cache_write_tokens: Count,
    /// The same count, as Envoy AI Gateway names it.
    cache_creation_input_tokens: Count,
    cache_write_tokens_details: Option<CacheWrites>,
}

/// Cache writes by cache lifetime.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct CacheWrites {
    ttl_12h_tokens: Count,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct OutputDetails {
    reasoning_tokens: Count,
}

impl OpenAiTokens {
    pub(crate) fn usage(&self) -> Usage {
        let input_details = self.prompt_tokens_details.or(self.input_tokens_details).unwrap_or_default();
        let output_details =
            self.completion_tokens_details.or(self.output_tokens_details).unwrap_or_default();
        let input = first([self.prompt_tokens, self.input_tokens]);
        let reported_output = self.completion_tokens.value.or(self.output_tokens.value);
        let cached_input =
            first([input_details.cached_tokens, self.prompt_cache_hit_tokens, self.cached_tokens]);
        let sum = input.saturating_add(reported_output.unwrap_or(0));
        let total = self.total_tokens.value.unwrap_or(sum);
        let reasoning = output_details.reasoning_tokens.or_zero();

        // Some servers count reasoning, cached or audio tokens only in the total. With input 10, output 5 and total
        // 45, 30 tokens are unlisted. They are input if the cached or the audio count is 30, and the reasoning count is
        // not. Otherwise they are reasoning, which is part of the output.
        let has_both_counts = input > 0 && reported_output.is_some();
        let unlisted = if has_both_counts { total.saturating_sub(sum) } else { 0 };
        let audio = input_details.audio_tokens.or_zero();
        let is_input = [cached_input, audio, cached_input.saturating_add(audio)].contains(&unlisted);
        let unlisted_input = if is_input && unlisted != reasoning { unlisted } else { 0 };
        let unlisted_reasoning = unlisted - unlisted_input;
        Usage {
            input: input + unlisted_input,
            cached_input,
            cache_creation_input: first([
                input_details.cache_write_tokens,
                input_details.cache_creation_input_tokens,
            ]),
            // `hour_cache_input` counts the writes to any cache that lasts an hour or more, so it includes this 12-hour
            // cache.
            hour_cache_input: input_details
                .cache_write_tokens_details
                .unwrap_or_default()
                .ttl_12h_tokens
                .or_zero(),
            output: reported_output.unwrap_or(0) + unlisted_reasoning,
            reasoning: reasoning.max(unlisted_reasoning),
            total,
        }
    }
}

/// Usage in Anthropic's format. `input_tokens` excludes cache reads and writes. A stream reports usage several times:
/// each value replaces the earlier one, and omitted values are unchanged.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct AnthropicTokens {
    input_tokens: Count,
    output_tokens: Count,
    cache_read_input_tokens: Count,
    cache_creation_input_tokens: Count,
    cache_creation: Option<CacheCreation>,
    output_tokens_details: Option<ThinkingDetails>,
    service_tier: Option<TermValue>,
    speed: Option<TermValue>,
    inference_geo: Option<TermValue>,
}

/// Cache writes by cache lifetime.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct CacheCreation {
    ephemeral_1h_input_tokens: Count,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
struct ThinkingDetails {
    thinking_tokens: Count,
}

impl AnthropicTokens {
    /// Takes over the values that `newer` reports, and keeps the others.
    pub(crate) fn update(&mut self, newer: &Self) {
        for (old, new) in [
            (&mut self.input_tokens, newer.input_tokens),
            (&mut self.output_tokens, newer.output_tokens),
            (&mut self.cache_read_input_tokens, newer.cache_read_input_tokens),
            (&mut self.cache_creation_input_tokens, newer.cache_creation_input_tokens),
        ] {
            old.value = new.value.or(old.value);
        }
        self.cache_creation = newer.cache_creation.or(self.cache_creation);
        self.output_tokens_details = newer.output_tokens_details.or(self.output_tokens_details);
        self.service_tier = newer.service_tier.or(self.service_tier);
        self.speed = newer.speed.or(self.speed);
        self.inference_geo = newer.inference_geo.or(self.inference_geo);
    }

    /// The billing terms, or `None` if the usage reports none.
    pub(crate) fn terms(&self) -> Option<BillingTerms> {
        let Self { service_tier, speed, inference_geo, .. } = *self;
        // A speed such as `fast` is priced like a service tier, and takes precedence. A default value is empty, and
        // `TermValue::or` skips it.
        let tier = speed.unwrap_or_default().or(service_tier.unwrap_or_default());
        let is_reported = service_tier.or(speed).or(inference_geo).is_some();
        is_reported.then_some(BillingTerms { tier, geo: inference_geo.unwrap_or_default() })
    }

    pub(crate) fn usage(&self) -> Usage {
        let cached_input = self.cache_read_input_tokens.or_zero();
        let cache_creation_input = self.cache_creation_input_tokens.or_zero();
        let input =
            self.input_tokens.or_zero().saturating_add(cached_input).saturating_add(cache_creation_input);
        let output = self.output_tokens.or_zero();
        let reasoning = self.output_tokens_details.unwrap_or_default().thinking_tokens.or_zero();
        Usage {
            input,
            cached_input,
            cache_creation_input,
            hour_cache_input: self.cache_creation.unwrap_or_default().ephemeral_1h_input_tokens.or_zero(),
            output,
            reasoning,
            total: input.saturating_add(output),
        }
    }
}

/// Encodes usage for chat and legacy completions.
pub(crate) fn completions_usage(usage: &Usage) -> Value {
    json!({
        "prompt_tokens": usage.input,
        "completion_tokens": usage.output,
        "total_tokens": usage.total,
        "prompt_tokens_details": {
            "cached_tokens": usage.cached_input,
            "cache_write_tokens": usage.cache_creation_input,
        },
        "completion_tokens_details": { "reasoning_tokens": usage.reasoning },
    })
}

/// Encodes usage for the Responses API.
pub(crate) fn responses_usage(usage: &Usage) -> Value {
    json!({
        "input_tokens": usage.input,
        "input_tokens_details": {
            "cached_tokens": usage.cached_input,
            "cache_write_tokens": usage.cache_creation_input,
        },
        "output_tokens": usage.output,
        "output_tokens_details": { "reasoning_tokens": usage.reasoning },
        "total_tokens": usage.total,
    })
}

/// Encodes usage for Anthropic's `message_delta`.
pub(crate) fn messages_usage(usage: &Usage) -> Value {
    let uncached = usage.input.saturating_sub(usage.cached_input).saturating_sub(usage.cache_creation_input);
    json!({
        "input_tokens": uncached,
        "cache_creation_input_tokens": usage.cache_creation_input,
        "cache_read_input_tokens": usage.cached_input,
        "output_tokens": usage.output,
        "output_tokens_details": null,
        "server_tool_use": null,
    })
}

/// The first count that is present, or 0.
fn first<const N: usize>(counts: [Count; N]) -> u64 {
    counts.iter().find_map(|count| count.value).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{AnthropicTokens, OpenAiTokens};
    use crate::canonical::Usage;

    const fn usage(counts: [u64; 6]) -> Usage {
        let [input, cached_input, cache_creation_input, output, reasoning, total] = counts;
        Usage { input, cached_input, cache_creation_input, hour_cache_input: 0, output, reasoning, total }
    }

    #[test]
    fn parses_openai_usage() {
        #[rustfmt::skip]
        let cases = [
            // reported                                                                         input cached written output reasoning total
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":13}"#,                              [9, 0, 0, 4, 0, 13]),
            (r#"{"prompt_tokens":9,"total_tokens":9}"#,                                                     [9, 0, 0, 0, 0, 9]),   // embeddings
            (r#"{"prompt_tokens":9,"completion_tokens":4}"#,                                                [9, 0, 0, 4, 0, 13]),  // no total
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":13,"prompt_tokens_details":{"cached_tokens":5,"cache_write_tokens":2},"completion_tokens_details":{"reasoning_tokens":3}}"#, [9, 5, 2, 4, 3, 13]),
            (r#"{"input_tokens":9,"output_tokens":4,"total_tokens":13,"input_tokens_details":{"cached_tokens":5},"output_tokens_details":{"reasoning_tokens":3}}"#, [9, 5, 0, 4, 3, 13]),
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":16,"completion_tokens_details":{"reasoning_tokens":3}}"#, [9, 0, 0, 7, 3, 16]), // reasoning is reported separately
            (r#"{"prompt_tokens":9,"completion_tokens":4,"prompt_cache_hit_tokens":6,"prompt_tokens_details":null}"#, [9, 6, 0, 4, 0, 13]),
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":113}"#,                             [9, 0, 0, 104, 100, 113]), // reasoning only in the total
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":19,"cached_tokens":6}"#,            [15, 6, 0, 4, 0, 19]), // cached input only in the total
            (r#"{"prompt_tokens":9,"completion_tokens":4,"total_tokens":10}"#,                              [9, 0, 0, 4, 0, 10]),  // a low total takes nothing away
            (r#"{"total_tokens":9}"#,                                                                       [0, 0, 0, 0, 0, 9]),   // a total alone is not output
            (r#"{"prompt_tokens":9,"completion_tokens":4,"cached_tokens":6}"#,                              [9, 6, 0, 4, 0, 13]),
            ("{}",                                                                                          [0, 0, 0, 0, 0, 0]),
        ];
        for (json, expected) in cases {
            assert_eq!(
                serde_json::from_str::<OpenAiTokens>(json).unwrap().usage(),
                usage(expected),
                "{json}"
            );
        }
    }

    #[test]
    fn long_cache_writes_are_part_of_all_cache_writes() {
        #[rustfmt::skip]
        let rows = [
            (r#"{"ttl_12h_tokens":5,"ttl_30m_tokens":2}"#, 5, "only 12 hours cost more"),
            (r#"{"ttl_30m_tokens":7}"#,                    0, "the default lifetime"),
            ("null",                                       0, "no breakdown"),
        ];
        for (lifetimes, long, why) in rows {
            let details = format!(r#"{{"cache_write_tokens":7,"cache_write_tokens_details":{lifetimes}}}"#);
            let json = format!(r#"{{"input_tokens":9,"output_tokens":4,"input_tokens_details":{details}}}"#);
            let found = serde_json::from_str::<OpenAiTokens>(&json).unwrap().usage();
            assert_eq!(found, Usage { hour_cache_input: long, ..usage([9, 0, 7, 4, 0, 13]) }, "{why}");
        }
    }

    #[test]
    fn anthropic_usage_updates_replace_earlier_counts() {
        #[rustfmt::skip]
        let steps = [
            // reported                                                                              input cached written output reasoning total
            (r#"{"input_tokens":10,"cache_read_input_tokens":100,"cache_creation_input_tokens":20,"output_tokens":1}"#, [130, 100, 20, 1, 0, 131]),
            (r#"{"output_tokens":7}"#,                                                                       [130, 100, 20, 7, 0, 137]), // the rest stays
            (r#"{"input_tokens":12,"cache_read_input_tokens":null,"output_tokens":9,"output_tokens_details":{"thinking_tokens":4}}"#, [132, 100, 20, 9, 4, 141]),
            (r#"{"cache_read_input_tokens":0}"#,                                                             [32, 0, 20, 9, 4, 41]),    // zero replaces the earlier count
        ];
        let mut tokens = AnthropicTokens::default();
        for (json, expected) in steps {
            tokens.update(&serde_json::from_str(json).unwrap());
            assert_eq!(tokens.usage(), usage(expected), "{json}");
        }
    }

    #[test]
    fn reads_anthropic_billing_terms() {
        #[rustfmt::skip]
        let steps = [
            (r#"{"input_tokens":1}"#,                                   None,                "not reported"),
            (r#"{"service_tier":"standard","inference_geo":"global"}"#, Some(("", "")),      "as usual"),
            (r#"{"speed":"fast","inference_geo":"us"}"#,                Some(("fast", "us")), "both cost more"),
            (r#"{"output_tokens":7}"#,                                  Some(("fast", "us")), "the rest stays"),
        ];
        let mut tokens = AnthropicTokens::default();
        for (json, want, why) in steps {
            tokens.update(&serde_json::from_str(json).unwrap());
            let terms = tokens.terms();
            let terms = terms.as_ref().map(|terms| (terms.tier.as_str(), terms.geo.as_str()));
            assert_eq!(terms, want, "{why}");
        }
    }
}
