//! Token usage in Gemini's format.

use serde::{Deserialize, Serialize};

use crate::borrowed::Count;
use crate::canonical::Usage;

/// The prompt count includes cached tokens. Thinking tokens and the input of server-side tools are counted separately.
/// The aliases are the names in the Interactions API.
#[derive(Clone, Copy, Default, Deserialize)]
#[expect(clippy::struct_field_names, reason = "Google's API defines these names")]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct UsageRead {
    #[serde(alias = "total_input_tokens")]
    prompt_token_count: Count,
    #[serde(alias = "total_tool_use_tokens")]
    tool_use_prompt_token_count: Count,
    #[serde(alias = "total_cached_tokens")]
    cached_content_token_count: Count,
    #[serde(alias = "total_output_tokens")]
    candidates_token_count: Count,
    #[serde(alias = "total_thought_tokens")]
    thoughts_token_count: Count,
    #[serde(alias = "total_tokens")]
    total_token_count: Count,
}

impl UsageRead {
    /// Returns `None` if there are no counts, which happens in some chunks. If the prompt count is missing, it is
    /// derived from the total.
    pub(crate) fn usage(&self) -> Option<Usage> {
        let reasoning = self.thoughts_token_count.or_zero();
        let candidates = self.candidates_token_count.or_zero();
        // Some models count their thinking in the candidates too, which the total then shows (LiteLLM's
        // `is_candidate_token_count_inclusive`).
        let prompt =
            self.prompt_token_count.or_zero().saturating_add(self.tool_use_prompt_token_count.or_zero());
        let includes_thinking = self.prompt_token_count.value.is_some()
            && candidates >= reasoning
            && self.total_token_count.value == Some(prompt.saturating_add(candidates));
        let output = if includes_thinking { candidates } else { candidates.saturating_add(reasoning) };
        let input = match (self.prompt_token_count.value, self.total_token_count.value) {
            (Some(_), _) => prompt,
            (None, Some(total)) => total.saturating_sub(output),
            (None, None) if output > 0 => 0,
            (None, None) => return None,
        };

        // Some models include their thinking only in the total, so what the total has beyond input and output is
        // thinking. Without an input count, that remainder could be input instead.
        let unlisted = if input > 0 {
            self.total_token_count.or_zero().saturating_sub(input.saturating_add(output))
        } else {
            0
        };
        let output = output + unlisted;
        let reasoning = reasoning + unlisted;
        Some(Usage {
            input,
            cached_input: self.cached_content_token_count.or_zero(),
            cache_creation_input: 0,
            hour_cache_input: 0,
            output,
            reasoning,
            total: self.total_token_count.value.unwrap_or(input.saturating_add(output)),
        })
    }
}

/// `usageMetadata` in Google's format.
#[derive(Serialize)]
#[expect(clippy::struct_field_names, reason = "Google's API defines these names")]
#[serde(rename_all = "camelCase")]
pub(crate) struct UsageWritten {
    prompt_token_count: u64,
    #[serde(skip_serializing_if = "is_zero")]
    cached_content_token_count: u64,
    candidates_token_count: u64,
    #[serde(skip_serializing_if = "is_zero")]
    thoughts_token_count: u64,
    total_token_count: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl From<Usage> for UsageWritten {
    fn from(usage: Usage) -> Self {
        let Usage { input, cached_input, output, reasoning, total, .. } = usage;
        Self {
            prompt_token_count: input,
            cached_content_token_count: cached_input,
            candidates_token_count: output.saturating_sub(reasoning),
            thoughts_token_count: reasoning,
            total_token_count: total,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UsageRead;

    #[test]
    fn thinking_is_output_even_if_only_the_total_has_it() {
        #[rustfmt::skip]
        let rows = [
            // reported                                                                                          input output reasoning
            (r#"{"promptTokenCount":9,"candidatesTokenCount":4,"thoughtsTokenCount":3,"totalTokenCount":16}"#,      [9, 7, 3],     "listed"),
            (r#"{"promptTokenCount":9,"candidatesTokenCount":4,"totalTokenCount":113}"#,                            [9, 104, 100], "only in the total"),
            (r#"{"promptTokenCount":9,"toolUsePromptTokenCount":5,"candidatesTokenCount":4,"totalTokenCount":18}"#, [14, 4, 0],    "tool results are input"),
            (r#"{"candidatesTokenCount":4,"totalTokenCount":13}"#,                                                  [9, 4, 0],     "without a prompt count, the rest is input"),
            (r#"{"promptTokenCount":9,"candidatesTokenCount":4,"totalTokenCount":9}"#,                              [9, 4, 0],     "a low total takes nothing away"),
        ];
        for (json, expected, why) in rows {
            let usage = serde_json::from_str::<UsageRead>(json).unwrap().usage().unwrap();
            assert_eq!([usage.input, usage.output, usage.reasoning], expected, "{why}");
        }
    }
}
