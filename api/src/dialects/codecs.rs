//! Finds the codec of a wire format.

use super::{
    Codec, anthropic_messages, bedrock_converse, cohere_chat, embeddings, gemini, openai_chat,
    openai_responses,
};
use crate::wire::Wire::{
    self, AmazonEmbeddings, ChatCompletions, CohereChat, CohereEmbeddings, Compact, Completions, Converse,
    CountContents, CountConverse, CountInvoke, CountTokens, CreateCache, Decisions, Embeddings,
    GenerateContent, GoogleEmbeddings, ImageEdits, ImageGenerations, ImageVariations, InputTokens,
    Interactions, Messages, Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions,
    Translations,
};

/// The codec for translating a format, if there is one.
pub(crate) fn codec(wire: Wire) -> Option<&'static Codec> {
    match wire {
        ChatCompletions => Some(&openai_chat::CODEC),
        Messages => Some(&anthropic_messages::CODEC),
        GenerateContent => Some(&gemini::CODEC),
        Responses => Some(&openai_responses::CODEC),
        Compact => Some(&openai_responses::COMPACT_CODEC),
        Converse => Some(&bedrock_converse::CODEC),
        CohereChat => Some(&cohere_chat::CODEC),
        Completions | Embeddings | ImageGenerations | InputTokens | CountTokens | Tokenize | Rerank
        | CountContents | CountConverse | CountInvoke | GoogleEmbeddings | AmazonEmbeddings
        | CohereEmbeddings | Speech | Transcriptions | Translations | ImageEdits | ImageVariations
        | SystemOne | Moderations | CreateCache | Interactions | Decisions => None,
    }
}

/// The codec for an upstream-only embeddings format.
pub(crate) fn embeddings_codec(wire: Wire) -> Option<&'static embeddings::Codec> {
    match wire {
        GoogleEmbeddings => Some(&embeddings::google::CODEC),
        AmazonEmbeddings => Some(&embeddings::amazon::CODEC),
        CohereEmbeddings => Some(&embeddings::cohere::CODEC),
        ChatCompletions | Completions | Embeddings | Responses | Messages | GenerateContent
        | ImageGenerations | InputTokens | CountTokens | Tokenize | Rerank | CohereChat | Speech
        | Transcriptions | Translations | ImageEdits | ImageVariations | SystemOne | Compact
        | Moderations | CreateCache | Interactions | Decisions | CountContents | Converse | CountConverse
        | CountInvoke => None,
    }
}
