//! The integration tests that `cargo test` runs. They need only Rust. All others belong in `slow`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod bedrock;
mod broken_responses;
mod budgets;
mod carried_state;
mod chat_only;
mod chat_signatures;
mod consumers;
mod counting;
mod dropped_fields;
mod embeddings;
mod errors;
mod failover;
mod final_refusals;
mod gateway;
mod google;
mod heavy;
mod http_routes;
mod init;
mod keys;
mod media;
mod metering;
mod mock_provider;
mod model_lists;
mod prompt_caching;
mod provider_quirks;
mod strict_providers;
mod three_nodes;
mod traffic_table;
