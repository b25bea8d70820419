//! What each policy must do at each entry point. No match has a wildcard arm, and each exemption states its reason.

use tollgate_api::endpoint::Endpoint;

use super::entry::Entry::{
    BatchCreation, BatchLine, Cloud, DryRun, HttpRequest, HttpStream, KeyInfo, McpBatch, McpMessage,
    McpStream, Model, ModelList, ObjectRead, ObjectWrite, RealtimeAudio, RealtimeEvent, RealtimeHandshake,
    RealtimeResponse, ResponsesHandshake, ResponsesTurn, ToolCall, TunnelBytes, TunnelHandshake, Upload,
    UploadPart, WarmUp,
};
use super::entry::{Batch, Entry, Sdk};
use super::policy::Policy;
use Expectation::{Applies, Exempt};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expectation {
    Applies,
    Exempt(&'static str),
}

const KEYLESS: Expectation =
    Exempt("a part carries no key, so the request that starts the upload is checked");
const NO_BODY: Expectation = Exempt("it has no body");

pub(super) fn expectation(entry: Entry, policy: Policy) -> Expectation {
    match policy {
        Policy::Revocation | Policy::AddressLimit => revocation(entry),
        Policy::ModelLimit => model_limit(entry),
        Policy::RouteLimit | Policy::BackendLimit => route_limit(entry),
        Policy::ExtAuth => ext_auth(entry),
        Policy::Processor => processor(entry),
        Policy::RequestBudget | Policy::TokenBudget | Policy::CostBudget | Policy::SessionBudget => {
            budget(entry)
        }
        Policy::Capacity => capacity(entry),
        Policy::GuardrailBlock | Policy::GuardrailMask => guardrail(entry),
        Policy::ResponseBlock => response_guardrail(entry),
        Policy::RateLimit => rate_limit(entry),
        Policy::EndUserBudget => end_user_budget(entry),
        Policy::Concurrency => concurrency(entry),
        Policy::Memory => memory(entry),
        Policy::Ledger => ledger(entry),
        Policy::AccessLog | Policy::RequestLog => access_log(entry),
        Policy::ContentLog => content_log(entry),
        Policy::Cache => cache(entry),
    }
}

#[rustfmt::skip]
fn revocation(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse
        | RealtimeAudio | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | ObjectWrite(_) | ObjectRead(_)
        | HttpRequest | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream | ToolCall | McpBatch
        | ModelList | KeyInfo | DryRun => Applies,
        UploadPart => KEYLESS,
    }
}

#[rustfmt::skip]
fn model_limit(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse | RealtimeAudio
        | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | ObjectWrite(_) | ObjectRead(_) | HttpRequest
        | HttpStream | TunnelHandshake | TunnelBytes | ToolCall | McpBatch | ModelList | DryRun => Applies,
        ResponsesHandshake => Exempt("each turn names its own model"),
        McpMessage | McpStream => Exempt("it names no tool"),
        KeyInfo => Exempt("any valid key may ask about itself"),
        UploadPart => KEYLESS,
    }
}

#[rustfmt::skip]
fn route_limit(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse | RealtimeAudio
        | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | ObjectWrite(_) | ObjectRead(_) | HttpRequest
        | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream | ToolCall | McpBatch | ModelList
        | DryRun => Applies,
        ResponsesHandshake => Exempt("each turn is routed by its own model"),
        KeyInfo => Exempt("any valid key may ask about itself"),
        UploadPart => KEYLESS,
    }
}

#[rustfmt::skip]
fn ext_auth(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse
        | RealtimeAudio | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | UploadPart | ObjectWrite(_)
        | ObjectRead(_) | HttpRequest | HttpStream | TunnelHandshake | McpMessage | McpStream | ToolCall | McpBatch
        | ModelList | KeyInfo | DryRun => Applies,
        TunnelBytes => Exempt("the gateway does not know the tunnel's protocol"),
    }
}

#[rustfmt::skip]
fn processor(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse | RealtimeAudio
        | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | UploadPart | ObjectWrite(_) | ObjectRead(_)
        | HttpRequest | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream | ToolCall
        | McpBatch => Applies,
        ResponsesHandshake => Exempt("each turn passes the processors of its own model"),
        ModelList | KeyInfo => Exempt("it reaches no backend"),
        DryRun => Exempt("it names the processor, and does not call it"),
    }
}

/// Whether a processor cannot get the call, which is therefore refused whatever it contains.
#[rustfmt::skip]
pub(super) const fn is_unprocessable(entry: Entry) -> bool {
    match entry {
        RealtimeHandshake | RealtimeResponse | RealtimeAudio | RealtimeEvent | BatchCreation | BatchLine(_) | Upload
        | UploadPart | ObjectWrite(_) | ObjectRead(_) | TunnelHandshake | TunnelBytes => true,
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | HttpRequest | HttpStream | McpMessage
        | McpStream | ToolCall | McpBatch | ModelList | KeyInfo | DryRun => false,
    }
}

/// An exhausted budget also refuses the calls that would spend nothing of its unit, such as token counts.
#[rustfmt::skip]
fn budget(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | RealtimeHandshake | RealtimeResponse | RealtimeAudio | BatchLine(_)
        | Upload | ObjectWrite(_) | HttpRequest | HttpStream | TunnelHandshake | ToolCall | McpBatch
        | DryRun => Applies,
        ResponsesHandshake | RealtimeEvent => Exempt("only the turns of a connection count"),
        WarmUp | ModelList | KeyInfo => Exempt("it reaches no backend"),
        BatchCreation => Exempt("each of its lines is a call"),
        UploadPart | TunnelBytes => Exempt("the request that started it was counted"),
        ObjectRead(_) => Exempt("a caller must be able to fetch, stop and delete what it has paid for"),
        McpMessage | McpStream => Exempt("it costs nothing, and a client cannot connect without it"),
    }
}

#[rustfmt::skip]
fn rate_limit(entry: Entry) -> Expectation {
    match entry {
        BatchLine(_) => Exempt("the provider decides when the lines run"),
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse
        | RealtimeAudio | RealtimeEvent | BatchCreation | Upload | UploadPart | ObjectWrite(_) | ObjectRead(_)
        | HttpRequest | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream | ToolCall | McpBatch
        | ModelList | KeyInfo | DryRun => budget(entry),
    }
}

#[rustfmt::skip]
fn end_user_budget(entry: Entry) -> Expectation {
    use Endpoint::{
        ChatCompletions, CohereChat, Compact, Completions, CountContents, CountTokens, CreateCache, Decisions,
        Embeddings, GenerateContent, ImageEdits, ImageGenerations, ImageVariations, InputTokens, Interactions, Messages,
        Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions, Translations,
    };
    match entry {
        Model(
            ChatCompletions | Completions | Embeddings | Responses | Messages | ImageGenerations | InputTokens
            | Tokenize | Speech | Transcriptions | Translations | ImageEdits | ImageVariations | SystemOne | Compact
            | Moderations | Decisions,
        )
        | Cloud(Sdk::AzureChat | Sdk::AzureForm | Sdk::VertexMessages | Sdk::BedrockInvoke)
        | BatchLine(Batch::OpenAiFile | Batch::AnthropicInline) | ResponsesTurn => Applies,
        Model(GenerateContent | CountContents | CreateCache | Interactions | CountTokens | Rerank | CohereChat)
        | Cloud(Sdk::BedrockEmbedding | Sdk::BedrockConverse | Sdk::GeminiEmbedding) | BatchLine(Batch::GeminiInline)
        | RealtimeHandshake | RealtimeResponse | RealtimeAudio | Upload | ObjectWrite(_) | HttpRequest | HttpStream
        | TunnelHandshake | ToolCall | McpBatch
        | DryRun => Exempt("it cannot name an end user, so the consumer is one"),
        ResponsesHandshake | WarmUp | RealtimeEvent | BatchCreation | UploadPart | ObjectRead(_)
        | TunnelBytes | McpMessage | McpStream | ModelList | KeyInfo => budget(entry),
    }
}

#[rustfmt::skip]
fn concurrency(entry: Entry) -> Expectation {
    match entry {
        DryRun => Exempt("it ignores running requests"),
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse
        | RealtimeAudio | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | UploadPart | ObjectWrite(_)
        | ObjectRead(_) | HttpRequest | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream
        | ToolCall | McpBatch | ModelList | KeyInfo => rate_limit(entry),
    }
}

#[rustfmt::skip]
fn capacity(entry: Entry) -> Expectation {
    match entry {
        Model(endpoint) if endpoint.only_counts() => Exempt("token counting has rate limits of its own"),
        Model(_) | Cloud(_) | ResponsesTurn => Applies,
        BatchCreation | BatchLine(_) => Exempt("the provider queues batches, with limits of their own"),
        RealtimeHandshake | RealtimeResponse | RealtimeAudio | RealtimeEvent => Exempt("a live conversation cannot wait"),
        HttpRequest | HttpStream | TunnelHandshake | TunnelBytes => Exempt("only a route to a pool has a Capacity"),
        DryRun => Exempt("it reports the queue"),
        ResponsesHandshake | WarmUp | Upload | UploadPart | ObjectWrite(_) | ObjectRead(_) | McpMessage | McpStream
        | ToolCall | McpBatch | ModelList | KeyInfo => Exempt("it runs no model"),
    }
}

#[rustfmt::skip]
fn guardrail(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeResponse | RealtimeAudio | RealtimeEvent | BatchCreation
        | BatchLine(_) | Upload | UploadPart | ObjectWrite(_) | HttpRequest | McpMessage | ToolCall | McpBatch => Applies,
        TunnelBytes => Exempt("the gateway does not know the tunnel's protocol, so its handshake counts as unreadable"),
        ResponsesHandshake | RealtimeHandshake | ObjectRead(_) | HttpStream | TunnelHandshake | McpStream | ModelList
        | KeyInfo | DryRun => NO_BODY,
    }
}

#[rustfmt::skip]
fn response_guardrail(entry: Entry) -> Expectation {
    match entry {
        Model(Endpoint::Speech) => Exempt("audio is unreadable"),
        Model(_) | Cloud(_) | ResponsesTurn | RealtimeResponse | RealtimeAudio | RealtimeEvent | BatchCreation
        | BatchLine(_) | Upload | UploadPart | ObjectWrite(_) | ObjectRead(_) | HttpRequest | McpMessage | ToolCall
        | McpBatch => Applies,
        TunnelBytes => Exempt("the gateway does not know the tunnel's protocol, so its handshake counts as unreadable"),
        ResponsesHandshake | RealtimeHandshake | TunnelHandshake | HttpStream | McpStream => Exempt("it has no content yet"),
        WarmUp | ModelList | KeyInfo | DryRun => Exempt("the gateway responds by itself"),
    }
}

#[rustfmt::skip]
fn cache(entry: Entry) -> Expectation {
    use Endpoint::{
        ChatCompletions, CohereChat, Compact, Completions, CountContents, CountTokens, CreateCache, Decisions,
        Embeddings, GenerateContent, ImageEdits, ImageGenerations, ImageVariations, InputTokens, Interactions, Messages,
        Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions, Translations,
    };
    match entry {
        Model(ChatCompletions | Completions | Embeddings | Responses | Messages | GenerateContent | CohereChat | Rerank)
        | Cloud(
            Sdk::AzureChat | Sdk::VertexMessages | Sdk::BedrockInvoke | Sdk::BedrockEmbedding | Sdk::BedrockConverse
            | Sdk::GeminiEmbedding,
        )
        | ResponsesTurn => Applies,
        Model(InputTokens | CountTokens | Tokenize | CountContents | Moderations) => Exempt("it is free"),
        Model(ImageGenerations | ImageEdits | ImageVariations | Speech | Transcriptions | Translations)
        | Cloud(Sdk::AzureForm) => Exempt("it makes or reads media"),
        Model(Compact | CreateCache | Interactions | SystemOne | Decisions) => Exempt("it may create a stored object"),
        BatchCreation | BatchLine(_) => Exempt("the provider writes the results of a batch"),
        RealtimeHandshake | RealtimeResponse | RealtimeAudio | RealtimeEvent => Exempt("the provider keeps the conversation"),
        ResponsesHandshake | WarmUp | Upload | UploadPart | ObjectWrite(_) | ObjectRead(_) | HttpRequest | HttpStream
        | TunnelHandshake | TunnelBytes | McpMessage | McpStream | ToolCall | McpBatch | ModelList | KeyInfo
        | DryRun => Exempt("it runs no model"),
    }
}

#[rustfmt::skip]
fn memory(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeResponse | RealtimeAudio | RealtimeEvent
        | BatchCreation | BatchLine(_) | ObjectWrite(_) | McpMessage | ToolCall | McpBatch => Applies,
        Upload | UploadPart | HttpRequest | TunnelBytes => Exempt("it is streamed, so only fixed buffers count"),
        ResponsesHandshake | RealtimeHandshake | ObjectRead(_) | HttpStream | TunnelHandshake | McpStream
        | ModelList | KeyInfo | DryRun => NO_BODY,
    }
}

#[rustfmt::skip]
fn ledger(entry: Entry) -> Expectation {
    match entry {
        DryRun => Exempt("it sends nothing"),
        RealtimeHandshake => Exempt("it checks that a turn would be admitted, but only the turns are charged"),
        Model(_) | Cloud(_) | ResponsesHandshake | ResponsesTurn | WarmUp | RealtimeResponse
        | RealtimeAudio | RealtimeEvent | BatchCreation | BatchLine(_) | Upload | UploadPart | ObjectWrite(_)
        | ObjectRead(_) | HttpRequest | HttpStream | TunnelHandshake | TunnelBytes | McpMessage | McpStream
        | ToolCall | McpBatch | ModelList | KeyInfo => budget(entry),
    }
}

#[rustfmt::skip]
fn access_log(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeHandshake | RealtimeResponse
        | RealtimeAudio | BatchCreation | BatchLine(_) | Upload | ObjectWrite(_) | ObjectRead(_) | HttpRequest
        | HttpStream | TunnelHandshake | McpMessage | McpStream | ToolCall | McpBatch | ModelList | KeyInfo => Applies,
        ResponsesHandshake => Exempt("it reaches no backend, and each turn has a line"),
        RealtimeEvent | TunnelBytes => Exempt("its connection has the line"),
        UploadPart => Exempt("a part carries no key, so its line names no consumer"),
        DryRun => Exempt("it is a request to the admin API"),
    }
}

#[rustfmt::skip]
fn content_log(entry: Entry) -> Expectation {
    match entry {
        Model(_) | Cloud(_) | ResponsesTurn | WarmUp | RealtimeResponse | RealtimeEvent | BatchLine(_) | ToolCall
        | McpBatch => Applies,
        BatchCreation => Exempt("each of its lines is a call"),
        RealtimeAudio => Exempt("audio is no text"),
        Upload | UploadPart | ObjectWrite(_) => Exempt("a file is no prompt until a call names it"),
        HttpRequest | TunnelBytes | McpMessage => Exempt("it has no prompt"),
        ResponsesHandshake | RealtimeHandshake | ObjectRead(_) | HttpStream | TunnelHandshake | McpStream | ModelList
        | KeyInfo | DryRun => NO_BODY,
    }
}
