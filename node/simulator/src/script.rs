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
//! ```
//!
//! A step without a count applies to one request or, if it is the last step, to all remaining requests. If the last
//! step has a count, later requests get normal responses. A random fault is written `reset@5@0.1`. Options apply to
//! every request that uses the script.

mod parse;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::text::{Dice, mix};

/// A parsed failure script.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Script {
    steps: Vec<Step>,
    chances: Vec<Chance>,
    pub(crate) manner: Manner,
}

#[derive(Clone, Debug, PartialEq)]
struct Step {
    action: Action,
    /// The repeat count. `None` means all remaining requests for the last step, and one request for other steps.
    times: Option<u64>,
}

#[derive(Clone, Debug, PartialEq)]
struct Chance {
    action: Action,
    probability: f64,
}

/// The action for one request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Answer,
    Refuse(Refusal),
    Html(http::StatusCode),
    Drop,
    Hang,
    Break(Break),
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
pub(crate) struct Break {
    pub(crate) how: How,
    /// The number of output chunks that are sent before the fault.
    pub(crate) after_chunks: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum How {
    Reset,
    Cut,
    Error,
    Stall,
    Garbage,
}

/// Options that apply to every response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manner {
    /// Extra time before each chunk.
    pub(crate) slow: Duration,
    /// Overrides `--latency`.
    pub(crate) latency: Option<Duration>,
    /// Overrides `--tokens`.
    pub(crate) tokens: Option<u64>,
    /// Splits the body into writes of this many bytes.
    pub(crate) piece_bytes: Option<usize>,
    /// Sends an SSE comment before each event.
    pub(crate) comments: bool,
    /// Ends SSE lines with CRLF.
    pub(crate) crlf: bool,
    /// The stats key to use instead of the model name.
    pub(crate) counted_as: Option<String>,
}

/// A script and the current position in it.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    script: Script,
    /// The number of requests so far.
    asked: AtomicU64,
    /// The number of requests that took a sequential step because no random step applied.
    stepped: AtomicU64,
}

impl Schedule {
    pub(crate) fn new(script: Script) -> Self {
        Self { script, ..Self::default() }
    }

    pub(crate) fn manner(&self) -> &Manner {
        &self.script.manner
    }

    pub(crate) fn script(&self) -> &Script {
        &self.script
    }

    /// Returns the action for the next request. The same seed gives the same sequence.
    pub(crate) fn next(&self, seed: u64) -> &Action {
        let script = &self.script;
        if script.steps.is_empty() && script.chances.is_empty() {
            return &Action::Answer;
        }
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        let mut dice = Dice::new(mix(seed, number));
        let hit = script.chances.iter().find(|chance| dice.fraction() < chance.probability);
        match hit {
            Some(chance) => &chance.action,
            None => script.step(self.stepped.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

impl Script {
    fn step(&self, number: u64) -> &Action {
        let mut left = number;
        let last = self.steps.len().saturating_sub(1);
        for (index, step) in self.steps.iter().enumerate() {
            let times = match step.times {
                None if index == last => return &step.action,
                None => 1,
                Some(times) => times,
            };
            if left < times {
                return &step.action;
            }
            left -= times;
        }
        &Action::Answer
    }
}

#[cfg(test)]
#[path = "script_test.rs"]
mod tests;
