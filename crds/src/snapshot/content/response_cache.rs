//! A compiled ResponseCache.

use std::sync::Arc;
use std::time::Duration;

use tollgate_api_types::endpoint::Endpoint;

use super::{Coverage, SpecVersion};
use crate::resources::{CacheSharing, CachedOperation};

/// Selects the requests whose responses are cached, and says how.
#[derive(Debug)]
pub struct ResponseCache {
    /// The ResponseCache's name, as `namespace/name`.
    pub name: Arc<str>,
    /// Responses that were stored under another version are not served.
    pub version: SpecVersion,
    /// The requests that it applies to.
    pub coverage: Coverage,
    /// How long a response is served.
    pub ttl: Duration,
    /// Who gets a stored response.
    pub sharing: CacheSharing,
    /// `None` stands for all operations.
    pub(crate) operations: Option<Vec<CachedOperation>>,
    /// Whether conversations with tools are cached.
    pub includes_tools: bool,
    /// The max number of messages in a cached conversation.
    pub max_messages: usize,
    /// The max size of a stored response.
    pub max_bytes: usize,
    /// The patterns of further headers that are not part of the key, in lower case.
    pub ignored_headers: Vec<String>,
    /// How long another node may take to accept a lookup.
    pub timeout: Duration,
    /// How long a request waits for an identical one. If `None`, the gateway's default applies.
    pub max_wait: Option<Duration>,
}

impl ResponseCache {
    /// Whether the responses of this endpoint are cached.
    pub fn includes(&self, endpoint: Endpoint) -> bool {
        let Some(operation) = CachedOperation::of(endpoint) else { return false };
        self.operations.as_ref().is_none_or(|listed| listed.contains(&operation))
    }
}

impl CachedOperation {
    /// `None` if no ResponseCache stores the responses of this endpoint.
    pub const fn of(endpoint: Endpoint) -> Option<Self> {
        match endpoint {
            Endpoint::ChatCompletions
            | Endpoint::Responses
            | Endpoint::Messages
            | Endpoint::GenerateContent
            | Endpoint::CohereChat => Some(Self::Chat),
            Endpoint::Completions => Some(Self::Completions),
            Endpoint::Embeddings => Some(Self::Embeddings),
            Endpoint::Rerank => Some(Self::Rerank),
            Endpoint::ImageGenerations
            | Endpoint::InputTokens
            | Endpoint::CountTokens
            | Endpoint::Tokenize
            | Endpoint::CountContents
            | Endpoint::Speech
            | Endpoint::Transcriptions
            | Endpoint::Translations
            | Endpoint::ImageEdits
            | Endpoint::ImageVariations
            | Endpoint::SystemOne
            | Endpoint::Compact
            | Endpoint::Moderations
            | Endpoint::CreateCache
            | Endpoint::Interactions
            | Endpoint::Decisions => None,
        }
    }
}
