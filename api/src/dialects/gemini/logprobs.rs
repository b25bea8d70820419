//! Gemini's logprobs: one list of the chosen tokens, and a parallel list of the top alternatives.

use serde::{Deserialize, Serialize};

use crate::borrowed::Text;
use crate::canonical::{Chosen, Likely};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LogprobsRead<'a> {
    #[serde(borrow)]
    chosen_candidates: Option<Vec<LikelyRead<'a>>>,
    #[serde(borrow)]
    top_candidates: Option<Vec<Top<'a>>>,
}

#[derive(Default, Deserialize)]
struct Top<'a> {
    #[serde(borrow)]
    candidates: Option<Vec<LikelyRead<'a>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LikelyRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    /// Omitted when it is 0, which means a probability of 1.
    #[serde(default)]
    log_probability: f64,
}

impl From<LikelyRead<'_>> for Likely {
    fn from(read: LikelyRead<'_>) -> Self {
        Self { text: read.token.0.into_owned(), logprob: read.log_probability }
    }
}

impl LogprobsRead<'_> {
    pub(super) fn chosen(self) -> Vec<Chosen> {
        let mut top = self.top_candidates.unwrap_or_default().into_iter();
        let chosen = self.chosen_candidates.into_iter().flatten().map(|token| {
            let others = top.next().unwrap_or_default().candidates.into_iter().flatten();
            Chosen { token: token.into(), others: others.map(Likely::from).collect() }
        });
        chosen.collect()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LogprobsWritten<'a> {
    chosen_candidates: Vec<LikelyWritten<'a>>,
    top_candidates: Vec<TopWritten<'a>>,
}

#[derive(Serialize)]
struct TopWritten<'a> {
    candidates: Vec<LikelyWritten<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LikelyWritten<'a> {
    token: &'a str,
    log_probability: f64,
}

impl<'a> LogprobsWritten<'a> {
    /// Returns `None` if there are no logprobs.
    pub(super) fn of(chosen: &'a [Chosen]) -> Option<Self> {
        let likely = |one: &'a Likely| LikelyWritten { token: &one.text, log_probability: one.logprob };
        let top = |one: &'a Chosen| TopWritten { candidates: one.others.iter().map(likely).collect() };
        (!chosen.is_empty()).then(|| Self {
            chosen_candidates: chosen.iter().map(|one| likely(&one.token)).collect(),
            top_candidates: chosen.iter().map(top).collect(),
        })
    }
}
