//! Log probabilities (logprobs) in the format of both OpenAI APIs, and the error for APIs that do not support them.

use serde::{Deserialize, Serialize};

use crate::borrowed::Text;
use crate::canonical::{ChosenToken, Request, TokenLogprob};
use crate::error::Untranslatable;

/// OpenAI's logprob for a token with negligible probability.
const MIN_LOGPROB: f64 = -9999.0;

/// An output token and its top alternatives, from an upstream.
#[derive(Deserialize)]
pub(super) struct TokenRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    logprob: Option<f64>,
    top_logprobs: Option<Vec<LogprobRead<'a>>>,
}

#[derive(Deserialize)]
struct LogprobRead<'a> {
    #[serde(borrow, default)]
    token: Text<'a>,
    logprob: Option<f64>,
}

impl From<LogprobRead<'_>> for TokenLogprob {
    fn from(read: LogprobRead<'_>) -> Self {
        Self { text: read.token.into_string(), logprob: read.logprob.unwrap_or(MIN_LOGPROB) }
    }
}

impl From<TokenRead<'_>> for ChosenToken {
    fn from(read: TokenRead<'_>) -> Self {
        let alternatives = read.top_logprobs.into_iter().flatten().map(TokenLogprob::from).collect();
        let token = LogprobRead { token: read.token, logprob: read.logprob };
        Self { token: token.into(), alternatives }
    }
}

/// An output token and its top alternatives, for a client.
#[derive(Serialize)]
pub(super) struct TokenWritten<'a> {
    #[serde(flatten)]
    token: LogprobWritten<'a>,
    top_logprobs: Vec<LogprobWritten<'a>>,
}

#[derive(Serialize)]
struct LogprobWritten<'a> {
    token: &'a str,
    logprob: f64,
    bytes: &'a [u8],
}

impl<'a> From<&'a TokenLogprob> for LogprobWritten<'a> {
    fn from(token: &'a TokenLogprob) -> Self {
        Self { token: &token.text, logprob: token.logprob, bytes: token.text.as_bytes() }
    }
}

impl<'a> From<&'a ChosenToken> for TokenWritten<'a> {
    fn from(chosen: &'a ChosenToken) -> Self {
        Self {
            token: (&chosen.token).into(),
            top_logprobs: chosen.alternatives.iter().map(Into::into).collect(),
        }
    }
}

/// Refuses a request for logprobs.
pub(super) fn refuse(request: &Request) -> Result<(), Untranslatable> {
    let Some(requested) = &request.logprobs else { return Ok(()) };
    Err(Untranslatable::unsupported(&requested.path, "log probabilities are not available."))
}
