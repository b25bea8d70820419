//! OpenAI and OpenAI-compatible servers.

use super::{JSON, Provider};
use crate::endpoint::Endpoint;
use crate::wire::Wire;

pub(super) const PROVIDER: Provider = Provider {
    name: "openai",
    wire,
    path: |address| {
        if address.wire != Wire::Tokenize {
            return Ok(address.prefixed_path("/v1"));
        }
        // vLLM serves `/tokenize` outside the version prefix.
        let root = address.root("/v1");
        Ok(format!("{}{}", root.strip_suffix("/v1").unwrap_or(&root), address.wire.path()))
    },
    headers: |_| vec![JSON],
    body: |_, _| {},
};

fn wire(endpoint: Endpoint) -> Option<Wire> {
    match endpoint {
        Endpoint::ChatCompletions
        | Endpoint::Completions
        | Endpoint::Embeddings
        | Endpoint::Responses
        | Endpoint::Compact
        | Endpoint::Moderations
        | Endpoint::Decisions
        | Endpoint::ImageGenerations
        | Endpoint::InputTokens
        | Endpoint::Tokenize
        | Endpoint::Speech
        | Endpoint::Transcriptions
        | Endpoint::Translations
        | Endpoint::ImageEdits
        | Endpoint::ImageVariations => Some(Wire::of(endpoint)),
        Endpoint::Rerank | Endpoint::SystemOne | Endpoint::CreateCache | Endpoint::Interactions => None,
        // The counting API of vLLM and compatible servers.
        Endpoint::CountTokens | Endpoint::CountContents => Some(Wire::Tokenize),
        // Every OpenAI-compatible server supports chat completions.
        Endpoint::Messages | Endpoint::GenerateContent | Endpoint::CohereChat => Some(Wire::ChatCompletions),
    }
}
