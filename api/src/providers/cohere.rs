//! Cohere's native API: chat, reranking and embeddings. For its OpenAI-compatible API, use a backend with schema OpenAI
//! and prefix `compatibility/v1`.

use super::{JSON, Provider};
use crate::endpoint::Endpoint;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "cohere",
    wire,
    path: |address| Ok(address.prefixed_path("/v2")),
    headers: |_| vec![JSON],
    body: |_, _| {},
};

fn wire(endpoint: Endpoint) -> Option<Wire> {
    if endpoint.takes_conversation() {
        Some(Wire::CohereChat)
    } else if endpoint == Endpoint::Rerank {
        Some(Wire::Rerank)
    } else {
        (endpoint == Endpoint::Embeddings).then_some(Wire::CohereEmbeddings)
    }
}
