//! Computes the most that a provider can bill for a request, apart from the output that a cap limits.
//!
//! A *hosted tool* is one that the provider runs, such as web search. After each use, the model takes another *turn*:
//! it reads the prompt again with the tool's result, and that is billed as input. Some tools are separate model calls
//! with their own prices: compaction (summarizing the conversation), advisors, fallback models and image generation.

use tollgate_api::bound::{Bound, GENERATED_IMAGE_TOKENS, ToolKind};
use tollgate_api::searches::Searches;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::unit::Amount;

/// The assumed input tokens of one search's results. Providers publish no limit. OpenAI bills 8,000 where it does not
/// count them. <https://developers.openai.com/api/docs/pricing>
const TOKENS_PER_SEARCH: u64 = 20_000;

/// An upper bound on a request's usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsageBound {
    /// The input of the main model.
    pub(crate) input: u64,
    /// How many times the output cap applies: once for each choice, and possibly for each turn.
    pub(crate) outputs: u64,
    /// Output of the main model that no cap limits.
    pub(crate) uncapped_output: u64,
    pub(crate) searches: Searches,
    /// Whether the input may contain audio or images that have their own price.
    pub(crate) has_media: bool,
    /// The audio that may be billed by duration.
    pub(crate) audio_ms: u64,
    /// The usage of the other model calls.
    pub(crate) other_usage: Usage,
    /// The cost of `other_usage` in nano-dollars, at the prices of those models.
    pub(crate) other_cost: Amount,
}

/// How many calls to a hosted tool to expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToolUses {
    /// This many if the request sets no limit. All turns together are assumed to fit the context window.
    Assumed(u64),
    /// As many as the request allows, and each turn may fill the context window.
    WorstCase,
}

/// What is known about a model that a request calls besides its main call. `None` stands for the main model.
pub(crate) trait OtherModels {
    fn max_output(&self, model: Option<&str>) -> u64;
    /// The max cost of one call, in nano-dollars.
    fn max_cost(&self, model: Option<&str>, usage: Usage) -> Amount;
}

impl UsageBound {
    /// Bounds `request`, whose prompt has at most `prompt` tokens.
    pub(crate) fn new(
        request: &Bound,
        [prompt, context_window]: [u64; 2],
        uses: ToolUses,
        models: &impl OtherModels,
    ) -> Self {
        // The uses of a tool for which the request sets no limit. In the worst case they are unbounded, and the sums
        // below saturate.
        let assumed = match uses {
            ToolUses::Assumed(assumed) => assumed,
            ToolUses::WorstCase => u64::MAX,
        };
        let max_input = context_window.max(prompt);
        // The input of one call to another model.
        let call_input = if uses == ToolUses::WorstCase { max_input } else { prompt };
        let mut bound = Self {
            outputs: request.choices,
            uncapped_output: request.uncapped_output,
            audio_ms: request.audio.max_ms,
            ..Self::default()
        };

        // How often the main model reads the prompt, and the tokens of all tool results.
        let mut turns = 1_u64;
        let mut results = 0_u64;
        for tool in &request.hosted {
            let count = tool.max_uses.unwrap_or(assumed);
            // The tokens that one use of the tool adds to the main model's input.
            let result_tokens = match &tool.kind {
                ToolKind::Call { model, max_tokens } => {
                    let output = max_tokens.unwrap_or_else(|| models.max_output(model.as_deref()));
                    bound.add_calls(models, model.as_deref(), usage(call_input, output), count);
                    // A call to the main model (`None`) is a compaction. Its result replaces the prompt, so it adds no
                    // turn that reads the prompt again.
                    if model.is_none() {
                        continue;
                    }
                    output
                }
                // The image is billed at the image model, and adds nothing to the main model's input.
                ToolKind::Image { model } => {
                    bound.add_calls(models, Some(model), usage(call_input, GENERATED_IMAGE_TOKENS), count);
                    0
                }
                ToolKind::WebSearch => {
                    bound.searches.web = bound.searches.web.saturating_add(count);
                    TOKENS_PER_SEARCH
                }
                ToolKind::FileSearch => {
                    bound.searches.files = bound.searches.files.saturating_add(count);
                    TOKENS_PER_SEARCH
                }
                ToolKind::Fetch { max_tokens: Some(page) } => *page,
                // The size of these results is unknown, so they are assumed to fill the context window, even if the
                // expected `count` is 0.
                ToolKind::Fetch { max_tokens: None } | ToolKind::Other => {
                    if tool.max_uses != Some(0) {
                        results = max_input;
                    }
                    0
                }
            };
            turns = turns.saturating_add(count);
            results = results.saturating_add(result_tokens.saturating_mul(count));
        }

        match uses {
            // Each turn reads the prompt and each result is read once, all within one context window.
            ToolUses::Assumed(_) => {
                Self { input: prompt.saturating_mul(turns).saturating_add(results).min(max_input), ..bound }
            }
            // The first turn reads the prompt, each later one a full context window, and each may reach the cap.
            ToolUses::WorstCase => Self {
                input: max_input.saturating_mul(turns - 1).saturating_add(prompt),
                outputs: bound.outputs.saturating_mul(turns),
                ..bound
            },
        }
    }

    /// Adds `count` calls to `model`, each with the usage `each`.
    fn add_calls(&mut self, models: &impl OtherModels, model: Option<&str>, each: Usage, count: u64) {
        let all = usage(each.input.saturating_mul(count), each.output.saturating_mul(count));
        self.other_usage = self.other_usage.plus(all);
        self.other_cost = self.other_cost.saturating_add(models.max_cost(model, each).saturating_mul(count));
    }

    /// The main model's max usage, if its capped output is `output` tokens in total. The caller has already multiplied
    /// the cap by `outputs`.
    pub(crate) fn main_usage(&self, output: u64) -> Usage {
        usage(self.input, output.saturating_add(self.uncapped_output))
    }

    /// Like `main_usage`, but for all model calls.
    pub(crate) fn total_usage(&self, output: u64) -> Usage {
        self.main_usage(output).plus(self.other_usage)
    }
}

fn usage(input: u64, output: u64) -> Usage {
    Usage { input, output, total: input.saturating_add(output), ..Usage::default() }
}

#[cfg(test)]
mod tests {
    use tollgate_api::bound::HostedTool;

    use super::ToolUses::{Assumed, WorstCase};
    use super::*;

    /// Each model writes up to 500 tokens, and each token costs 2.
    struct Models;

    impl OtherModels for Models {
        fn max_output(&self, _: Option<&str>) -> u64 {
            500
        }

        fn max_cost(&self, _: Option<&str>, usage: Usage) -> Amount {
            2 * usage.total
        }
    }

    #[test]
    fn hosted_tools_add_turns_results_and_calls() {
        let advisor = ToolKind::Call { model: Some("opus".to_owned()), max_tokens: None };
        let compaction = ToolKind::Call { model: None, max_tokens: Some(300) };
        let fetch = |max_tokens| ToolKind::Fetch { max_tokens };
        #[rustfmt::skip]
        let rows = [
            // tool               max uses  expected uses  input    outputs  other tokens  why
            (ToolKind::WebSearch, Some(3),  Assumed(0),    64_000,  1,       0,       "the request's limit is reserved"),
            (ToolKind::WebSearch, None,     Assumed(1),    22_000,  1,       0,       "without a limit, the usual number"),
            (ToolKind::WebSearch, None,     Assumed(0),    1_000,   1,       0,       "a tool that is offered but not used"),
            (ToolKind::WebSearch, None,     Assumed(10),   100_000, 1,       0,       "at most the context window"),
            (ToolKind::WebSearch, Some(3),  WorstCase,     301_000, 4,       0,       "each turn may fill the window"),
            (fetch(Some(5_000)),  Some(2),  Assumed(0),    13_000,  1,       0,       "pages of a known size"),
            (fetch(None),         None,     Assumed(0),    100_000, 1,       0,       "pages of any size"),
            (ToolKind::Other,     None,     Assumed(0),    100_000, 1,       0,       "an unknown tool"),
            (advisor,             Some(2),  Assumed(0),    4_000,   1,       3_000,   "the advice is read too"),
            (compaction,          Some(1),  Assumed(0),    1_000,   1,       1_300,   "the prompt is read once more"),
        ];
        for (kind, max_uses, uses, input, outputs, other, why) in rows {
            let request = Bound { hosted: vec![HostedTool { kind, max_uses }], ..Bound::from_input(0) };
            let bound = UsageBound::new(&request, [1_000, 100_000], uses, &Models);
            assert_eq!(
                (bound.input, bound.outputs, bound.other_usage.total, bound.other_cost),
                (input, outputs, other, 2 * other),
                "{why}"
            );
        }
    }

    #[test]
    fn a_prompt_above_the_known_context_window_is_reserved_whole() {
        let bound = UsageBound::new(&Bound::from_input(0), [300_000, 200_000], Assumed(10), &Models);
        assert_eq!(bound.total_usage(50).total, 300_050);
    }
}
