//! Meters Cohere rerank responses. Cohere bills by searches, but also reports the tokens that it processed.

use serde::Deserialize;

use crate::canonical::Usage;
use crate::stats::ResponseStats;

#[derive(Deserialize)]
pub(super) struct Ranking {
    meta: Option<Meta>,
}

#[derive(Deserialize)]
struct Meta {
    tokens: Option<Tokens>,
    billed_units: Option<Tokens>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Tokens {
    input_tokens: Option<f64>,
    output_tokens: Option<f64>,
}

impl Ranking {
    pub(super) fn record(&self, stats: &mut ResponseStats) {
        let Some(meta) = &self.meta else { return };
        let mut reported = [&meta.tokens, &meta.billed_units].into_iter().flatten();
        let Some(tokens) = reported.find(|tokens| tokens.input_tokens.is_some()) else { return };
        let input = to_integer(tokens.input_tokens);
        let output = to_integer(tokens.output_tokens);
        stats.usage = Some(Usage { input, output, total: input.saturating_add(output), ..Usage::default() });
    }
}

/// Converts a count to an integer. Cohere's schema allows fractions, but they never occur.
fn to_integer(count: Option<f64>) -> u64 {
    let count = count.unwrap_or(0.0).ceil();
    // Negative values and NaN become 0, and values that are too large become `u64::MAX`.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
    let integer = count as u64;
    integer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_input_tokens_from_tokens_or_billed_units() {
        let rows = [
            (r#"{"meta":{"billed_units":{"search_units":1},"tokens":{"input_tokens":12}}}"#, Some(12)),
            (r#"{"meta":{"billed_units":{"input_tokens":5.0},"tokens":{}}}"#, Some(5)),
            (r#"{"meta":{"billed_units":{"search_units":1}}}"#, None),
            (r#"{"results":[]}"#, None),
        ];
        for (body, input) in rows {
            let mut stats = ResponseStats::default();
            serde_json::from_str::<Ranking>(body).unwrap().record(&mut stats);
            assert_eq!(stats.usage.map(|usage| usage.input), input, "{body}");
        }
    }
}
