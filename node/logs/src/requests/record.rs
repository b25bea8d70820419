//! One request in the log, and its stored form.
//!
//! A row is the status as text, followed by a [`Request`], in postcard. Postcard has no field names, so a change to
//! these types needs another `FORMAT` and a reader for this one.

use std::borrow::Cow;
use std::io;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The first byte of every batch of rows, and the last of every sealed file.
pub(super) const FORMAT: u8 = 1;
/// The fields that a sealed file has an index for, in the order of [`Keys::columns`].
pub const COLUMNS: [&str; 12] = [
    "status", "consumer", "team", "user", "end_user", "key", "session", "model", "route", "backend",
    "reason", "kind",
];

/// A finished request. Unknown texts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Request<'a> {
    /// When it ended, in Unix milliseconds.
    pub time_ms: u64,
    /// Its `x-tollgate-request-id`.
    pub request_id: Cow<'a, str>,
    /// The provider's ID for the last attempt.
    pub upstream_request_id: Cow<'a, str>,
    /// The consumer that sent it.
    pub consumer: Cow<'a, str>,
    /// The consumer's team.
    pub team: Cow<'a, str>,
    /// The consumer's user.
    pub user: Cow<'a, str>,
    /// The user that a trusted application acted for.
    pub end_user: Cow<'a, str>,
    /// The name of the API key.
    pub key: Cow<'a, str>,
    /// The agent session.
    pub session: Cow<'a, str>,
    /// The requested model or tool.
    pub model: Cow<'a, str>,
    /// The matched route.
    pub route: Cow<'a, str>,
    /// The backend that was called last, or `(cache)` for a response from the cache.
    pub backend: Cow<'a, str>,
    /// How it ended, as `end` in the access log, or `mcp_error` if an MCP server has reported an error.
    pub reason: Cow<'a, str>,
    /// Set if it is an incident: `refused`, `cut`, `failed_over`, `waited` or `flagged`.
    pub kind: Cow<'a, str>,
    /// The HTTP status of the response.
    pub status: u16,
    /// The gateway's explanation of an incident, with the provider's error.
    pub message: Cow<'a, str>,
    /// The HTTP method.
    pub method: Cow<'a, str>,
    /// The path, without the query.
    pub path: Cow<'a, str>,
    /// The client's address.
    #[schemars(with = "Option<String>")]
    pub client: Option<IpAddr>,
    /// The model's name at the backend.
    pub served_model: Cow<'a, str>,
    /// The budget whose balance was insufficient.
    pub budget: Cow<'a, str>,
    /// Whether the response was a stream.
    pub streamed: bool,
    /// Whether a ContentLog has stored its content, which may have expired since.
    pub has_content: bool,
    /// From the request's headers to the end of the response.
    pub duration_us: u64,
    /// From the request's headers to the first output.
    pub first_token_us: Option<u64>,
    /// The wait for budget.
    pub admission_us: Option<u64>,
    /// The wait in the queues of Capacities.
    pub queue_us: Option<u64>,
    /// Its tokens, if it has any.
    pub usage: Option<Tokens>,
    /// The cost of all attempts, if the model has a price.
    pub cost_nano_usd: Option<u64>,
    /// The number of requests to backends.
    pub attempts: u32,
    /// The first and the last of the attempts that failed, or that a budget could not pay for.
    pub failed_attempts: Vec<FailedAttempt>,
    /// What the rules of Guardrails have done.
    pub guardrails: Vec<GuardrailResult>,
}

/// The tokens of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tokens {
    /// Including cached ones.
    pub input: u64,
    /// Read from the provider's cache.
    pub cached_input: u64,
    /// Written to the provider's cache.
    pub cache_creation_input: u64,
    /// Including reasoning.
    pub output: u64,
    /// For reasoning.
    pub reasoning: u64,
    /// False if the gateway had to estimate them.
    pub is_reported: bool,
}

/// A backend that did not serve a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailedAttempt {
    /// Its name.
    pub backend: String,
    /// From the request's headers to the failure.
    pub after_us: u64,
    /// The reason code.
    pub reason: String,
    /// The explanation, with the provider's error.
    pub message: String,
}

/// One outcome of one rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GuardrailResult {
    /// As `namespace/guardrail/rule`.
    pub rule: String,
    /// `request` or `response`.
    pub phase: String,
    /// As in the access log.
    pub result: String,
}

/// The start of a row, which is all that a search compares. Reading it copies nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Keys<'a> {
    status: &'a str,
    pub(super) time_ms: u64,
    pub(super) request_id: &'a str,
    pub(super) upstream_request_id: &'a str,
    /// The other columns. They are the next fields of `Request`, which must stay in the order of `COLUMNS`.
    #[serde(borrow)]
    names: [&'a str; COLUMNS.len() - 1],
}

impl Request<'_> {
    /// Appends the request's row to `rows`, preceded by the row's length.
    pub(super) fn write(&self, rows: &mut Vec<u8>) {
        let start = rows.len();
        // The status is also stored as text, so that a search can match it like any other column.
        let status = http::StatusCode::from_u16(self.status).unwrap_or_default();

        // The length is filled in once it is known.
        rows.extend([0; size_of::<u32>()]);
        postcard::to_extend(&(status.as_str(), self), rows).expect("a row is plain data");
        let (length, row) = rows[start..].split_at_mut(size_of::<u32>());
        length.copy_from_slice(&u32::try_from(row.len()).expect("texts are truncated").to_le_bytes());
    }

    pub(super) fn read(row: &[u8]) -> io::Result<Self> {
        let (_status, request) = postcard::from_bytes::<(&str, Self)>(row).map_err(damaged)?;
        Ok(request)
    }
}

impl<'a> Keys<'a> {
    pub(super) fn read(row: &'a [u8]) -> io::Result<Self> {
        postcard::from_bytes(row).map_err(damaged)
    }

    /// The value of each of [`COLUMNS`].
    pub(super) fn columns(&self) -> [&'a str; COLUMNS.len()] {
        std::array::from_fn(|index| if index == 0 { self.status } else { self.names[index - 1] })
    }

    /// The key that the log is sorted by.
    pub(super) const fn position(&self) -> (u64, &'a str) {
        (self.time_ms, self.request_id)
    }
}

/// Splits length-prefixed parts. An incomplete last part is left out.
pub(super) fn split(mut parts: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = parts.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        parts = rest;
        Some(part)
    })
}

/// Appends a length-prefixed part, for [`split`] to read.
pub(super) fn append(parts: &mut Vec<u8>, part: &[u8]) {
    parts.extend(u32::try_from(part.len()).expect("buffers are far smaller").to_le_bytes());
    parts.extend_from_slice(part);
}

pub(super) fn damaged(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("it is damaged: {error}"))
}
