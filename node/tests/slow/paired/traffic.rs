//! The teams, and the calls that a seed gives them.

use std::time::Duration;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tollgate_harness::TestRequest;

use super::change::Change;

/// A file with a card number. Its base64 differs between the two alphabets.
const LETTER: &str = "Why was my card 4111 1111 1111 1111 charged twice??????";

/// A team with its own key, budget and kind of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Team {
    /// Chats with an alias of gpt-5.
    Search,
    /// Asks for log probabilities.
    Research,
    /// Has a backend of its own.
    Batch,
    /// Streams. Its long streams are running when the events happen.
    Writers,
    /// Gets its key after the events.
    Newcomers,
    /// Attaches a file that a Guardrail blocks.
    Uploads,
    /// Calls an MCP server that external authorization denies it.
    Outsiders,
    /// Has read the configuration file, and sends the name of a variable as its key.
    Strangers,
}

impl Team {
    pub(super) const ALL: [Self; 8] = [
        Self::Search,
        Self::Research,
        Self::Batch,
        Self::Writers,
        Self::Newcomers,
        Self::Uploads,
        Self::Outsiders,
        Self::Strangers,
    ];

    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The status of its calls when nothing goes wrong.
    pub(super) const fn usual_status(self) -> u16 {
        match self {
            Self::Search | Self::Research | Self::Batch | Self::Writers | Self::Newcomers => 200,
            Self::Uploads => 400,
            Self::Outsiders => 403,
            Self::Strangers => 401,
        }
    }
}

/// When a call is made, relative to the events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Before,
    During,
    After,
}

/// One request of a team.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) team: Team,
    /// Counts the team's calls. It also selects the node, as a round-robin load balancer would.
    pub(super) number: usize,
    pub(super) phase: Phase,
    /// The time from the start of the phase.
    pub(super) delay: Duration,
    /// The length of the response.
    pub(super) tokens: u64,
}

/// The calls of all teams, ordered by team and number.
pub(super) fn draw(seed: u64) -> Vec<Call> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut calls = Vec::new();
    for team in Team::ALL {
        let phases = [[Phase::Before; 5].as_slice(), &[Phase::During; 12], &[Phase::After; 5]].concat();
        for (number, phase) in phases.into_iter().enumerate() {
            if team == Team::Newcomers && phase != Phase::After {
                continue;
            }
            let is_long = team == Team::Writers && phase == Phase::During;
            let spread_ms = if phase == Phase::During && !is_long { 7_000 } else { 700 };
            let delay = Duration::from_millis(rng.random_range(0..spread_ms));
            let tokens = rng.random_range(if is_long { 1_050..1_150 } else { 40..70 });
            calls.push(Call { team, number, phase, delay, tokens });
        }
    }
    calls
}

impl Call {
    pub(super) fn request(&self, changes: &[Change]) -> TestRequest {
        let request = self.team_request(changes);
        if changes.contains(&Change::ForeignPages) {
            request.header("origin", "https://app.example")
        } else {
            request
        }
    }

    fn team_request(&self, changes: &[Change]) -> TestRequest {
        let key = format!("sk-{}", self.team.name());
        let request = match self.team {
            Team::Search if changes.contains(&Change::ClassicParameters) => {
                self.chat("assistant").with("max_tokens", 500).with("temperature", 0.2)
            }
            Team::Search | Team::Newcomers => self.chat("assistant").with("max_completion_tokens", 500),
            Team::Research => self.chat("scorer").with("max_completion_tokens", 500).with("logprobs", true),
            Team::Batch => self.chat("bulk").with("max_completion_tokens", 500),
            Team::Writers => self.chat("gpt-4.1").with("max_completion_tokens", 4_000).streamed(),
            Team::Strangers => return self.chat("assistant").header("authorization", "Bearer $SEARCH_KEY"),
            Team::Uploads => upload(changes),
            Team::Outsiders => return mcp_handshake(changes, &key),
        };
        request.header("authorization", &format!("Bearer {key}"))
    }

    /// The first three words tell the provider whom to bill and how much to write.
    fn chat(&self, model: &str) -> TestRequest {
        let prompt = format!(
            "{} #{} #{} Tell me where order 48213377 is.",
            self.team.name(),
            self.number,
            self.tokens
        );
        TestRequest::chat(model).with("messages", json!([{"role": "user", "content": prompt}]))
    }
}

fn upload(changes: &[Change]) -> TestRequest {
    let alphabet = if changes.contains(&Change::UrlSafeFiles) { BASE64_URL_SAFE } else { BASE64_STANDARD };
    let part = json!({"inlineData": {"mimeType": "text/plain", "data": alphabet.encode(LETTER)}});
    let body = json!({"contents": [{"role": "user", "parts": [part]}]});
    TestRequest::post("/v1beta/models/gemini-2.5-pro:generateContent", body.to_string())
}

fn mcp_handshake(changes: &[Change], team_key: &str) -> TestRequest {
    let client = json!({"name": "app", "version": "1"});
    let params = json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client});
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": params});
    let key = if changes.contains(&Change::MergedMcpPolicy) { "sk-tools" } else { team_key };
    TestRequest::post("/tools", body.to_string())
        .header("x-api-key", key)
        .header("accept", "application/json, text/event-stream")
}
