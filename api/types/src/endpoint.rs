//! Identifiers for client endpoints, client dialects and upstream API schemas.

use Endpoint::{
    ChatCompletions, CohereChat, Compact, Completions, CountContents, CountTokens, CreateCache, Decisions,
    Embeddings, GenerateContent, ImageEdits, ImageGenerations, ImageVariations, InputTokens, Interactions,
    Messages, Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions, Translations,
};

/// The API family that a client uses. It determines the format of errors and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// OpenAI's API, which many other servers implement.
    OpenAi,
    /// Anthropic's API.
    Anthropic,
    /// Google's Gemini API.
    Gemini,
    /// Cohere's API.
    Cohere,
}

/// A client endpoint that carries a model request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Endpoint {
    /// `POST /v1/chat/completions`
    ChatCompletions,
    /// `POST /v1/completions`
    Completions,
    /// `POST /v1/embeddings`
    Embeddings,
    /// `POST /v1/responses`
    Responses,
    /// `POST /v1/messages` and `POST /anthropic/v1/messages`
    Messages,
    /// `POST /v1beta/models/{model}:generateContent` and `:streamGenerateContent`
    GenerateContent,
    /// `POST /v1/images/generations`
    ImageGenerations,
    /// `POST /v1/responses/input_tokens`
    InputTokens,
    /// `POST /v1/messages/count_tokens`, also under `/anthropic`
    CountTokens,
    /// `POST /tokenize`, as defined by vLLM
    Tokenize,
    /// `POST /cohere/v2/rerank`
    Rerank,
    /// `POST /cohere/v2/chat`
    CohereChat,
    /// `POST /v1beta/models/{model}:countTokens`
    CountContents,
    /// `POST /v1/audio/speech`
    Speech,
    /// `POST /v1/audio/transcriptions`
    Transcriptions,
    /// `POST /v1/audio/translations`
    Translations,
    /// `POST /v1/images/edits`
    ImageEdits,
    /// `POST /v1/images/variations`
    ImageVariations,
    /// `POST /typesafe/v1/systemone`
    SystemOne,
    /// `POST /v1/responses/compact`
    Compact,
    /// `POST /v1/moderations`
    Moderations,
    /// `POST /v1beta/cachedContents`
    CreateCache,
    /// `POST /v1beta/interactions`
    Interactions,
    /// `POST /v1/decisions`
    Decisions,
}

impl Endpoint {
    /// Every endpoint.
    pub const ALL: [Self; 24] = [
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
    ];

    /// The path after the version prefix. It is the same for clients and for providers of the same dialect.
    pub const fn path(self) -> &'static str {
        match self {
            ChatCompletions => "/chat/completions",
            Completions => "/completions",
            Embeddings => "/embeddings",
            Responses => "/responses",
            Messages => "/messages",
            // This suffix follows the model name in the path.
            GenerateContent => ":generateContent",
            ImageGenerations => "/images/generations",
            InputTokens => "/responses/input_tokens",
            CountTokens => "/messages/count_tokens",
            Tokenize => "/tokenize",
            Rerank => "/rerank",
            CohereChat => "/chat",
            CountContents => ":countTokens",
            Speech => "/audio/speech",
            Transcriptions => "/audio/transcriptions",
            Translations => "/audio/translations",
            ImageEdits => "/images/edits",
            ImageVariations => "/images/variations",
            SystemOne => "/systemone",
            Compact => "/responses/compact",
            Moderations => "/moderations",
            CreateCache => "/cachedContents",
            Interactions => "/interactions",
            Decisions => "/decisions",
        }
    }

    /// The dialect of this endpoint's responses and errors.
    pub const fn dialect(self) -> Dialect {
        match self {
            ChatCompletions | Completions | Embeddings | Responses | ImageGenerations | InputTokens
            | Tokenize | Speech | Transcriptions | Translations | ImageEdits | ImageVariations
            | SystemOne | Compact | Moderations | Decisions => Dialect::OpenAi,
            Messages | CountTokens => Dialect::Anthropic,
            GenerateContent | CountContents | CreateCache | Interactions => Dialect::Gemini,
            Rerank | CohereChat => Dialect::Cohere,
        }
    }

    /// OpenTelemetry's `gen_ai.operation.name`, with Envoy AI Gateway's values.
    pub const fn operation(self) -> &'static str {
        match self {
            ChatCompletions | CohereChat => "chat",
            Completions => "completion",
            Embeddings => "embeddings",
            Responses => "responses",
            Messages => "messages",
            GenerateContent => "generate_content",
            ImageGenerations => "image_generation",
            InputTokens => "responses_input_tokens",
            CountTokens | CountContents => "count_tokens",
            Tokenize => "tokenize",
            Rerank => "rerank",
            Speech => "speech",
            Transcriptions => "transcription",
            Translations => "translation",
            ImageEdits => "image_edit",
            ImageVariations => "image_variation",
            SystemOne => "system_one",
            Compact => "responses_compact",
            Moderations => "moderation",
            CreateCache => "create_cache",
            Interactions => "interactions",
            Decisions => "decisions",
        }
    }

    /// Whether the response is generated text of variable length. Images have a fixed size, and token counting is free.
    pub const fn has_output(self) -> bool {
        match self {
            ChatCompletions | Completions | Responses | Messages | GenerateContent | CohereChat
            | Interactions => true,
            Embeddings | ImageGenerations | InputTokens | CountTokens | Tokenize | Rerank | CountContents
            | Speech | Transcriptions | Translations | ImageEdits | ImageVariations | SystemOne | Compact
            | Moderations | CreateCache | Decisions => false,
        }
    }

    /// Whether the endpoint sends a conversation to a model. Any chat API can serve these.
    pub const fn takes_conversation(self) -> bool {
        matches!(self, ChatCompletions | Responses | Compact | Messages | GenerateContent | CohereChat)
    }

    /// Whether the endpoint only counts tokens, which costs nothing.
    pub const fn only_counts(self) -> bool {
        matches!(self, InputTokens | CountTokens | Tokenize | CountContents)
    }
}

/// The API of an upstream: `AIServiceBackend.spec.schema.name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Schema {
    /// OpenAI and OpenAI-compatible servers.
    OpenAi,
    /// Azure's OpenAI service: deployments in the path, `api-version` in the query.
    AzureOpenAi,
    /// Anthropic's own API.
    Anthropic,
    /// Gemini at Google's Vertex AI.
    GcpVertexAi,
    /// Anthropic's models at Google's Vertex AI.
    GcpAnthropic,
    /// Amazon Bedrock's Converse API, which is common to all Bedrock models.
    AwsBedrock,
    /// Anthropic's models at Amazon Bedrock, in Anthropic's request format.
    AwsAnthropic,
    /// Amazon Bedrock's OpenAI-compatible API.
    AwsOpenAi,
    /// Cohere's own API.
    Cohere,
    /// TypeSafe's own API.
    TypeSafe,
}

impl Schema {
    /// Every schema.
    pub const ALL: [Self; 10] = [
        Self::OpenAi,
        Self::AzureOpenAi,
        Self::Anthropic,
        Self::GcpVertexAi,
        Self::GcpAnthropic,
        Self::AwsBedrock,
        Self::AwsAnthropic,
        Self::AwsOpenAi,
        Self::Cohere,
        Self::TypeSafe,
    ];

    /// The name used in the resource.
    pub const fn name(self) -> &'static str {
        match self {
            Self::OpenAi => "OpenAI",
            Self::AzureOpenAi => "AzureOpenAI",
            Self::Anthropic => "Anthropic",
            Self::GcpVertexAi => "GCPVertexAI",
            Self::GcpAnthropic => "GCPAnthropic",
            Self::AwsBedrock => "AWSBedrock",
            Self::AwsAnthropic => "AWSAnthropic",
            Self::AwsOpenAi => "AWSOpenAI",
            Self::Cohere => "Cohere",
            Self::TypeSafe => "TypeSafe",
        }
    }
}
