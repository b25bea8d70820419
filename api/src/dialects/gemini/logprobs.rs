//! Gemini's logprobs: one list of the chosen tokens, and a parallel list of the top alternatives.

use serde::{Deserialize, Serialize};

use crate::borrowed::Text;
use crate::canonical::{ChosenToken, TokenLogprob};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LogprobsRead<'a> {
    #[serde(borrow)]
    chosen_candidates: Option<Vec<LogprobRead<'a>>>,
    top_candidates: Option<Vec<TopCandidatesRead<'a>>>,
}

#[derive(Default, Deserialize)]
struct TopCandidatesRead<'a> {
    #[serde(borrow)]
    candidates: Option<Vec<LogprobRead<'a>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LogprobRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    /// Omitted when it is 0, which means a probability of 1.
    #[serde(default)]
    log_probability: f64,
}

impl From<LogprobRead<'_>> for TokenLogprob {
    fn from(read: LogprobRead<'_>) -> Self {
        Self { text: read.token.into_string(), logprob: read.log_probability }
    }
}

impl LogprobsRead<'_> {
    pub(super) fn into_tokens(self) -> Vec<ChosenToken> {
        let mut top = self.top_candidates.unwrap_or_default().into_iter();
        let chosen = self.chosen_candidates.into_iter().flatten().map(|token| {
            let alternatives = top.next().unwrap_or_default().candidates.into_iter().flatten();
            ChosenToken { token: token.into(), alternatives: alternatives.map(TokenLogprob::from).collect() }
        });
        chosen.collect()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LogprobsWritten<'a> {
    chosen_candidates: Vec<LogprobWritten<'a>>,
    top_candidates: Vec<TopCandidatesWritten<'a>>,
}

#[derive(Serialize)]
struct TopCandidatesWritten<'a> {
    candidates: Vec<LogprobWritten<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogprobWritten<'a> {
    token: &'a str,
    log_probability: f64,
}

impl<'a> LogprobsWritten<'a> {
    /// Returns `None` if there are no logprobs.
    pub(super) fn of(chosen: &'a [ChosenToken]) -> Option<Self> {
        let to_logprob =
            |entry: &'a TokenLogprob| LogprobWritten { token: &entry.text, log_probability: entry.logprob };
        let top = |entry: &'a ChosenToken| TopCandidatesWritten {
            candidates: entry.alternatives.iter().map(to_logprob).collect(),
        };
        (!chosen.is_empty()).then(|| Self {
            chosen_candidates: chosen.iter().map(|entry| to_logprob(&entry.token)).collect(),
            top_candidates: chosen.iter().map(top).collect(),
        })
    }
}
