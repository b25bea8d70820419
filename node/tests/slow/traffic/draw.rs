//! Generates realistic requests from a seed: lengths, users, arrival times and output caps.
//!
//! Lengths are log-normal, and one in fifty comes from a heavy tail. Mixed traffic adds work that the provider bills
//! but the gateway cannot see or stop.

#![expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "lengths are far below 2^52, and at least 1"
)]

use std::f64::consts::TAU;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// A log-normal length distribution.
struct Length {
    median: f64,
    sigma: f64,
}

/// A workload profile.
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    input: Length,
    output: Length,
}

/// In the `agents` profile, 1% of requests exceed 85,000 input tokens.
#[rustfmt::skip]
pub(crate) const KINDS: [Kind; 3] = [
    Kind { name: "chat",   input: Length { median: 1_000.0, sigma: 1.0  }, output: Length { median: 130.0, sigma: 1.1 } },
    Kind { name: "coding", input: Length { median: 1_500.0, sigma: 0.8  }, output: Length { median: 15.0,  sigma: 1.1 } },
    Kind { name: "agents", input: Length { median: 7_000.0, sigma: 1.07 }, output: Length { median: 300.0, sigma: 0.8 } },
];
/// The maximum input length in tokens.
const MAX_INPUT: f64 = 200_000.0;
/// The maximum duration of a response in seconds, so that test clients do not time out.
const MAX_RESPONSE_SECS: u64 = 20;
const TAIL_PROBABILITY: f64 = 0.02;
const CAPS: [Option<u64>; 4] = [None, Some(4_096), Some(32_000), Some(64_000)];
const STREAMED: f64 = 0.6;
/// The input tokens of an image of 1024 by 1024 pixels, and of the results of one search.
pub(crate) const IMAGE_TOKENS: u64 = 765;
pub(crate) const SEARCH_TOKENS: u64 = 3_000;

/// How a model and its provider behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Model {
    /// It streams all that it bills, and stops on disconnect.
    Stoppable,
    /// It reasons silently before its output.
    Reasoning,
    /// It bills the whole response after a disconnect.
    Continuing,
}

/// Input that is not text in the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extra {
    Image,
    Search,
}

impl Model {
    pub(crate) const ALL: [Self; 3] = [Self::Stoppable, Self::Reasoning, Self::Continuing];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Stoppable => "gpt-4.1",
            Self::Reasoning => "gpt-5.1",
            Self::Continuing => "gpt-4.1-proxied",
        }
    }
}

/// Parameters of the generated traffic.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) requests: usize,
    pub(crate) seconds: f64,
    pub(crate) kind: usize,
    /// Output tokens a second.
    pub(crate) speed: u64,
    pub(crate) users: usize,
    /// If false, all requests are text for a stoppable model, and no client disconnects.
    pub(crate) is_mixed: bool,
}

/// One request and the length of its response.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) at: Duration,
    pub(crate) user: usize,
    pub(crate) model: Model,
    /// Tokens of text, by the mock provider's count.
    pub(crate) input: u64,
    pub(crate) extra: Option<Extra>,
    /// Output tokens if no cap applies.
    pub(crate) output: u64,
    /// The part of `output` that is silent reasoning.
    pub(crate) reasoning: u64,
    pub(crate) cap: Option<u64>,
    pub(crate) is_streamed: bool,
    /// The client disconnects when the stream starts.
    pub(crate) is_abandoned: bool,
}

impl Request {
    /// Output tokens of the complete response, after applying the cap.
    pub(crate) fn capped_output(&self) -> u64 {
        self.cap.map_or(self.output, |cap| cap.min(self.output))
    }

    pub(crate) fn total(&self) -> u64 {
        let extra = match self.extra {
            None => 0,
            Some(Extra::Image) => IMAGE_TOKENS,
            Some(Extra::Search) => SEARCH_TOKENS,
        };
        self.input + extra + self.capped_output()
    }
}

/// Generates the plan's requests, sorted by arrival time.
pub(crate) fn draw(plan: &Plan) -> Vec<Request> {
    let mut rng = StdRng::seed_from_u64(plan.seed);
    let Kind { input, output, .. } = &KINDS[plan.kind];
    let max_output = (plan.speed * MAX_RESPONSE_SECS) as f64;
    let mut all: Vec<Request> = (0..plan.requests)
        .map(|_| Request {
            at: Duration::from_secs_f64(rng.random::<f64>() * plan.seconds),
            user: user(&mut rng, plan.users),
            input: input.draw(&mut rng, MAX_INPUT),
            output: output.draw(&mut rng, max_output),
            cap: CAPS[rng.random_range(0..CAPS.len())],
            is_streamed: rng.random::<f64>() < STREAMED,
            model: Model::Stoppable,
            extra: None,
            reasoning: 0,
            is_abandoned: false,
        })
        .collect();
    for request in all.iter_mut().filter(|_| plan.is_mixed) {
        request.model = Model::ALL[rng.random_range(0..Model::ALL.len())];
        request.extra = match rng.random_range(0..20_u8) {
            0 => Some(Extra::Search),
            1 | 2 => Some(Extra::Image),
            _ => None,
        };
        match request.model {
            Model::Stoppable => {}
            Model::Reasoning => request.reasoning = output.draw(&mut rng, max_output / 4.0),
            Model::Continuing => request.is_abandoned = request.is_streamed && rng.random::<bool>(),
        }
        request.output += request.reasoning;
    }
    all.sort_by_key(|request| request.at);
    all
}

/// Picks a user by Zipf's law: user n sends 1/n as many requests as the first.
fn user(rng: &mut StdRng, users: usize) -> usize {
    let weight = |user: usize| 1.0 / (user + 1) as f64;
    let mut left = rng.random::<f64>() * (0..users).map(weight).sum::<f64>();
    (0..users)
        .find(|user| {
            left -= weight(*user);
            left <= 0.0
        })
        .unwrap_or(0)
}

impl Length {
    fn draw(&self, rng: &mut StdRng, max: f64) -> u64 {
        let mut unit = || 1.0 - rng.random::<f64>(); // Above 0.
        let normal = (-2.0 * unit().ln()).sqrt() * (TAU * unit()).cos();
        let tail = if unit() < TAIL_PROBABILITY { unit().powf(-1.0 / 1.5) } else { 1.0 };
        (self.median * (self.sigma * normal).exp() * tail).clamp(1.0, max) as u64
    }
}
