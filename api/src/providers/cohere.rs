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
    match endpoint {
        Endpoint::Rerank => Some(Wire::Rerank),
        Endpoint::Embeddings => Some(Wire::CohereEmbeddings),
        Endpoint::CohereChat
        | Endpoint::ChatCompletions
        | Endpoint::Responses
        | Endpoint::Messages
        | Endpoint::GenerateContent => Some(Wire::CohereChat),
        Endpoint::Completions
        | Endpoint::ImageGenerations
        | Endpoint::InputTokens
        | Endpoint::CountTokens
        | Endpoint::Tokenize
        | Endpoint::CountContents
        | Endpoint::Speech
        | Endpoint::Transcriptions
        | Endpoint::Translations
        | Endpoint::ImageEdits
        | Endpoint::ImageVariations
        | Endpoint::SystemOne => None,
    }
}
