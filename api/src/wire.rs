//! The wire formats of upstream APIs. Most correspond to a client endpoint, but some are only used upstream.

use crate::endpoint::{Dialect, Endpoint};

/// A format of requests, responses and events. A variant with the name of an [`Endpoint`] is that endpoint's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wire {
    ChatCompletions,
    Completions,
    Embeddings,
    Responses,
    Messages,
    GenerateContent,
    ImageGenerations,
    InputTokens,
    CountTokens,
    Tokenize,
    Rerank,
    CohereChat,
    CountContents,
    Speech,
    Transcriptions,
    Translations,
    ImageEdits,
    ImageVariations,
    SystemOne,
    Compact,
    Moderations,
    CreateCache,
    Interactions,
    Decisions,
    /// Amazon Bedrock's Converse API. Upstream only.
    Converse,
    /// Bedrock's token counting, for a Converse request or an Anthropic-format request.
    CountConverse,
    CountInvoke,
    /// The native embeddings formats of Google, Amazon and Cohere. Upstream only.
    GoogleEmbeddings,
    AmazonEmbeddings,
    CohereEmbeddings,
}

impl Wire {
    /// The format that clients of `endpoint` use.
    pub(crate) const fn of(endpoint: Endpoint) -> Self {
        match endpoint {
            Endpoint::ChatCompletions => Self::ChatCompletions,
            Endpoint::Completions => Self::Completions,
            Endpoint::Embeddings => Self::Embeddings,
            Endpoint::Responses => Self::Responses,
            Endpoint::Messages => Self::Messages,
            Endpoint::GenerateContent => Self::GenerateContent,
            Endpoint::ImageGenerations => Self::ImageGenerations,
            Endpoint::InputTokens => Self::InputTokens,
            Endpoint::CountTokens => Self::CountTokens,
            Endpoint::Tokenize => Self::Tokenize,
            Endpoint::Rerank => Self::Rerank,
            Endpoint::CohereChat => Self::CohereChat,
            Endpoint::CountContents => Self::CountContents,
            Endpoint::Speech => Self::Speech,
            Endpoint::Transcriptions => Self::Transcriptions,
            Endpoint::Translations => Self::Translations,
            Endpoint::ImageEdits => Self::ImageEdits,
            Endpoint::ImageVariations => Self::ImageVariations,
            Endpoint::SystemOne => Self::SystemOne,
            Endpoint::Compact => Self::Compact,
            Endpoint::Moderations => Self::Moderations,
            Endpoint::CreateCache => Self::CreateCache,
            Endpoint::Interactions => Self::Interactions,
            Endpoint::Decisions => Self::Decisions,
        }
    }

    /// The client endpoint that uses this format, if any.
    pub(crate) fn endpoint(self) -> Option<Endpoint> {
        Endpoint::ALL.into_iter().find(|endpoint| Self::of(*endpoint) == self)
    }

    /// The format's path after the version prefix.
    pub(crate) fn path(self) -> &'static str {
        // Only Cohere's embeddings use the default. The other upstream-only formats have model-specific paths.
        self.endpoint().map_or("/embed", Endpoint::path)
    }

    /// The dialect of the format's errors, if it is a client format.
    pub(crate) fn dialect(self) -> Option<Dialect> {
        self.endpoint().map(Endpoint::dialect)
    }
}
