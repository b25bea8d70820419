//! A simulated LLM provider for tests, which also serves the built-in demo model.
//!
//! Implements the OpenAI, Anthropic, Gemini and Bedrock APIs. Token counts are exact for the mock provider's own
//! tokenizer ([`tokens`]), and a script injects failures ([`script`]). The mock provider counts what it produces
//! ([`stats`]), so that a test can verify a gateway's ledger. The same request and seed give the same text and counts.
//! Only cache usage depends on earlier requests.
//!
//! ```text
//! server → route → validate     → request       → generate → openai/, anthropic, … → playback
//! socket   path    key, version   prompt tokens   output     JSON or events          rate, faults
//! ```
//!
//! For tests only: `GET /simulate/requests` shows credentials in full, so do not send real ones.

mod accounts;
mod anthropic;
mod audio;
mod aws_signature;
mod batches;
mod bedrock;
mod bill;
mod canned;
mod cohere;
mod connection;
mod content;
mod control;
mod count_tokens;
mod embeddings;
mod error;
mod gemini;
mod generate;
mod hidden_work;
mod multipart;
mod openai;
mod options;
mod playback;
mod prepare;
pub mod rate_limit;
mod reply;
mod reports;
mod request;
mod respond;
mod response_body;
mod route;
mod schema;
mod script;
mod server;
mod stats;
mod strict;
mod text;
mod throttle;
mod tokens;
mod typesafe;
mod validate;

pub use options::{Behaviour, Options};
pub use server::{run, serve};

#[cfg(test)]
#[path = "endpoints_test.rs"]
mod endpoints_test;
#[cfg(test)]
#[path = "failures_test.rs"]
mod failures_test;
#[cfg(test)]
#[path = "client_test.rs"]
mod test_client;
