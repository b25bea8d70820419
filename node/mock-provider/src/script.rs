//! The failure script. The same grammar is used by `--fail`, the `x-simulate` header, the model suffix `+fail:…` and
//! `POST /simulate/reset?fail=…`.
//!
//! ```text
//! script  = item ("," item)*
//! item    = step | random | option
//! step    = action [ "*" COUNT ]            applied to requests in order
//! random  = action "@" PROBABILITY          0 to 1, seeded; evaluated before the steps
//! action  = "ok"                            respond normally
//!         | STATUS (":" NAME "=" VALUE)*    400 to 599 in the dialect's error format; NAME is a response
//!                                           header, or `code` for the error code
//!         | "html" STATUS                   an HTML error page, as sent by a proxy
//!         | "drop"                          close the connection before the headers
//!         | "hang"                          never respond
//!         | fault "@" CHUNKS                after this many chunks of output
//! fault   = "reset"                         TCP reset
//!         | "cut"                           end the body early, without an error
//!         | "error"                         send the protocol's error event, then end
//!         | "stall"                         stop sending, but keep the connection open
//!         | "garbage"                       send one malformed event, then continue
//! option  = "slow=" DURATION | "latency=" DURATION | "tokens=" N | "bytes=" N | "comments" | "crlf"
//!         | "as=" NAME                      count the request under this name instead of the model's
//!         | "reasoning=" N                  reason silently for N output tokens before the output
//!         | "media=" N                      bill N more input tokens for each image, file, audio clip or stored item
//!         | "tool-uses=" N                  use the request's web search or web fetch tool up to N times
//!         | "tool-tokens=" N                bill N input tokens for each use
//!         | "ignore-disconnect"             bill the whole response, even if the client disconnects
//! ```
//!
//! A step without a count applies to one request or, if it is the last step, to all remaining requests. If the last
//! step has a count, later requests get normal responses. A random fault is written `reset@5@0.1`. Options apply to
//! every request that uses the script.

mod parse;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::hidden_work::HiddenWork;
use super::text::{SplitMix64, mix};

/// A parsed failure script.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Script {
    steps: Vec<Step>,
    random_steps: Vec<RandomStep>,
    pub(crate) options: ResponseOptions,
}

#[derive(Clone, Debug, PartialEq)]
struct Step {
    action: Action,
    /// The repeat count. `None` means all remaining requests for the last step, and one request for other steps.
    times: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
struct RandomStep {
    action: Action,
    probability: f64,
}

/// The action for one request. The grammar in the module documentation describes each one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Respond,
    Refuse(Refusal),
    Html(http::StatusCode),
    Drop,
    Hang,
    Fault(BodyFault),
}

/// An error response in the dialect's format.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Refusal {
    pub(crate) status: http::StatusCode,
    pub(crate) code: Option<String>,
    pub(crate) headers: Vec<(http::HeaderName, http::HeaderValue)>,
}

/// A failure after the response has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BodyFault {
    pub(crate) kind: FaultKind,
    /// The number of output chunks that are sent before the fault.
    pub(crate) after_chunks: u64,
}

/// The kind of fault. The grammar in the module documentation describes each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    Reset,
    Cut,
    Error,
    Stall,
    Garbage,
}

/// Options that apply to every response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResponseOptions {
    /// Extra time before each chunk.
    pub(crate) slow: Duration,
    /// Overrides `--latency`.
    pub(crate) latency: Option<Duration>,
    /// Overrides `--tokens`.
    pub(crate) tokens: Option<u64>,
    /// Splits the body into writes of this many bytes.
    pub(crate) chunk_bytes: Option<usize>,
    /// Sends an SSE comment before each event.
    pub(crate) comments: bool,
    /// Ends SSE lines with CRLF.
    pub(crate) crlf: bool,
    /// The stats key to use instead of the model name.
    pub(crate) counted_as: Option<String>,
    pub(crate) hidden: HiddenWork,
    /// Bills the whole response, even if the client disconnects.
    pub(crate) ignores_disconnect: bool,
}

/// A script and the current position in it.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    pub(crate) script: Script,
    /// The number of requests so far.
    requests: AtomicU64,
    /// The number of requests that took a sequential step because no random step applied.
    steps_taken: AtomicU64,
}

impl Schedule {
    pub(crate) fn new(script: Script) -> Self {
        Self { script, ..Self::default() }
    }

    /// Returns the action for the next request. The same seed gives the same sequence.
    pub(crate) fn next(&self, seed: u64) -> &Action {
        let script = &self.script;
        if script.steps.is_empty() && script.random_steps.is_empty() {
            return &Action::Respond;
        }
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        let mut rng = SplitMix64::new(mix(seed, number));
        let hit = script.random_steps.iter().find(|random_step| rng.fraction() < random_step.probability);
        match hit {
            Some(random_step) => &random_step.action,
            None => script.step(self.steps_taken.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

impl Script {
    /// The action of the sequential steps for the request with this number, counted from 0.
    fn step(&self, number: u64) -> &Action {
        let mut remaining = number;
        let last = self.steps.len().saturating_sub(1);
        for (index, step) in self.steps.iter().enumerate() {
            let times = match step.times {
                None if index == last => return &step.action,
                None => 1,
                Some(times) => times,
            };
            if remaining < times {
                return &step.action;
            }
            remaining -= times;
        }
        &Action::Respond
    }
}

#[cfg(test)]
#[path = "script_test.rs"]
mod tests;
