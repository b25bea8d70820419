//! Logprobs in the format that both OpenAI APIs share, and the refusal for APIs that have none.

use serde::{Deserialize, Serialize};

use crate::borrowed::Text;
use crate::canonical::{Chosen, Likely, Request};
use crate::error::Untranslatable;

/// OpenAI's logprob for a token with negligible probability.
const NEVER: f64 = -9999.0;

/// An output token and its top alternatives, from an upstream.
#[derive(Deserialize)]
pub(super) struct TokenRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    logprob: Option<f64>,
    #[serde(borrow)]
    top_logprobs: Option<Vec<LikelyRead<'a>>>,
}

#[derive(Deserialize)]
struct LikelyRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    logprob: Option<f64>,
}

impl From<LikelyRead<'_>> for Likely {
    fn from(read: LikelyRead<'_>) -> Self {
        Self { text: read.token.0.into_owned(), logprob: read.logprob.unwrap_or(NEVER) }
    }
}

impl From<TokenRead<'_>> for Chosen {
    fn from(read: TokenRead<'_>) -> Self {
        let others = read.top_logprobs.into_iter().flatten().map(Likely::from).collect();
        let token = LikelyRead { token: read.token, logprob: read.logprob };
        Self { token: token.into(), others }
    }
}

/// An output token and its top alternatives, for a client.
#[derive(Serialize)]
pub(super) struct TokenWritten<'a> {
    #[serde(flatten)]
    token: LikelyWritten<'a>,
    top_logprobs: Vec<LikelyWritten<'a>>,
}

#[derive(Serialize)]
struct LikelyWritten<'a> {
    token: &'a str,
    logprob: f64,
    bytes: &'a [u8],
}

impl<'a> From<&'a Likely> for LikelyWritten<'a> {
    fn from(likely: &'a Likely) -> Self {
        Self { token: &likely.text, logprob: likely.logprob, bytes: likely.text.as_bytes() }
    }
}

impl<'a> From<&'a Chosen> for TokenWritten<'a> {
    fn from(chosen: &'a Chosen) -> Self {
        Self { token: (&chosen.token).into(), top_logprobs: chosen.others.iter().map(Into::into).collect() }
    }
}

/// Refuses a request for logprobs.
pub(super) fn refuse(request: &Request) -> Result<(), Untranslatable> {
    let Some(wish) = &request.likelihoods else { return Ok(()) };
    let place = &wish.place;
    let message =
        format!("`{place}` cannot be translated for this model: log probabilities are not available.");
    Err(Untranslatable::at(place.to_string(), message))
}
