//! The wire formats of upstream APIs. Most correspond to a client endpoint, but some are only used upstream.

use crate::dialects::{self, Codec, embeddings};
use crate::endpoint::{Dialect, Endpoint};

/// A format of requests, responses and events.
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
        }
    }

    /// The client endpoint that uses this format, if any.
    pub(crate) const fn endpoint(self) -> Option<Endpoint> {
        match self {
            Self::ChatCompletions => Some(Endpoint::ChatCompletions),
            Self::Completions => Some(Endpoint::Completions),
            Self::Embeddings => Some(Endpoint::Embeddings),
            Self::Responses => Some(Endpoint::Responses),
            Self::Messages => Some(Endpoint::Messages),
            Self::GenerateContent => Some(Endpoint::GenerateContent),
            Self::ImageGenerations => Some(Endpoint::ImageGenerations),
            Self::InputTokens => Some(Endpoint::InputTokens),
            Self::CountTokens => Some(Endpoint::CountTokens),
            Self::Tokenize => Some(Endpoint::Tokenize),
            Self::Rerank => Some(Endpoint::Rerank),
            Self::CohereChat => Some(Endpoint::CohereChat),
            Self::CountContents => Some(Endpoint::CountContents),
            Self::Speech => Some(Endpoint::Speech),
            Self::Transcriptions => Some(Endpoint::Transcriptions),
            Self::Translations => Some(Endpoint::Translations),
            Self::ImageEdits => Some(Endpoint::ImageEdits),
            Self::ImageVariations => Some(Endpoint::ImageVariations),
            Self::SystemOne => Some(Endpoint::SystemOne),
            Self::Converse
            | Self::CountConverse
            | Self::CountInvoke
            | Self::GoogleEmbeddings
            | Self::AmazonEmbeddings
            | Self::CohereEmbeddings => None,
        }
    }

    /// The format's path after the version prefix.
    pub(crate) const fn path(self) -> &'static str {
        match self.endpoint() {
            Some(endpoint) => endpoint.path(),
            // Only Cohere's embeddings use this. The other upstream-only formats have model-specific paths.
            None => "/embed",
        }
    }

    /// The dialect of the format's errors, if it is a client format.
    pub(crate) fn dialect(self) -> Option<Dialect> {
        self.endpoint().map(Endpoint::dialect)
    }

    /// The codec for translating this format, if there is one.
    pub(crate) fn codec(self) -> Option<&'static Codec> {
        match self {
            Self::ChatCompletions => Some(&dialects::openai_chat::CODEC),
            Self::Messages => Some(&dialects::anthropic_messages::CODEC),
            Self::GenerateContent => Some(&dialects::gemini::CODEC),
            Self::Responses => Some(&dialects::openai_responses::CODEC),
            Self::Converse => Some(&dialects::bedrock_converse::CODEC),
            Self::CohereChat => Some(&dialects::cohere_chat::CODEC),
            Self::Completions
            | Self::Embeddings
            | Self::ImageGenerations
            | Self::InputTokens
            | Self::CountTokens
            | Self::Tokenize
            | Self::Rerank
            | Self::CountContents
            | Self::CountConverse
            | Self::CountInvoke
            | Self::GoogleEmbeddings
            | Self::AmazonEmbeddings
            | Self::CohereEmbeddings
            | Self::Speech
            | Self::Transcriptions
            | Self::Translations
            | Self::ImageEdits
            | Self::ImageVariations
            | Self::SystemOne => None,
        }
    }

    /// The codec for an upstream-only embeddings format.
    pub(crate) fn embeddings(self) -> Option<&'static embeddings::Codec> {
        match self {
            Self::GoogleEmbeddings => Some(&embeddings::google::CODEC),
            Self::AmazonEmbeddings => Some(&embeddings::amazon::CODEC),
            Self::CohereEmbeddings => Some(&embeddings::cohere::CODEC),
            Self::ChatCompletions
            | Self::Completions
            | Self::Embeddings
            | Self::Responses
            | Self::Messages
            | Self::GenerateContent
            | Self::ImageGenerations
            | Self::InputTokens
            | Self::CountTokens
            | Self::Tokenize
            | Self::Rerank
            | Self::CohereChat
            | Self::Speech
            | Self::Transcriptions
            | Self::Translations
            | Self::ImageEdits
            | Self::ImageVariations
            | Self::SystemOne
            | Self::CountContents
            | Self::Converse
            | Self::CountConverse
            | Self::CountInvoke => None,
        }
    }
}
